"""Derives lies from the descriptors of the API's answers: several for each field, at any depth."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from forging import fit
from wire import SERVICE

# A number can be too high or too low, and bytes can be wrong at either end.
CHANGES = ("alter", "alter back", "drop")
LIST_CHANGES = ("drop the first", "drop the last", "repeat", "reverse")
COVERS = ("", "fitted", "fitted, without votes", "fitted, without certificate")


def name_of(field: Any) -> str:
    return f"{field.containing_type.name}.{field.name}"


def paths(descriptor: Any) -> Iterator[tuple[Any, ...]]:
    for field in descriptor.fields:
        yield (field,)
        if field.message_type:
            yield from ((field, *rest) for rest in paths(field.message_type))


def all_fields() -> set[str]:
    # Until 0.6: only the SDKs of release 0.4 call `ReadSigned`.
    methods = [method for method in SERVICE.methods if method.name != "ReadSigned"]
    return {name_of(path[-1]) for method in methods for path in paths(method.output_type)}


@dataclass(frozen=True)
class Lie:
    method: str
    path: tuple[Any, ...]
    change: str
    cover: str = ""

    def __str__(self) -> str:
        return f"{self.method}: {self.change} {'.'.join(field.name for field in self.path)} {self.cover}".strip()

    @property
    def field(self) -> str:
        return name_of(self.path[-1])

    def told(self, answer: Any) -> Any:
        """A false copy of `answer`. It equals `answer` if there is nothing to change."""
        false = type(answer)()
        false.CopyFrom(answer)
        _change(false, self.path, self.change)
        if self.cover and false != answer:
            # Some lies leave nothing that could be hashed.
            with contextlib.suppress(ValueError, OverflowError):
                fit(false, votes="votes" not in self.cover, certificate="certificate" not in self.cover)
        return false


def lies_about(method: str, answers: list[Any]) -> Iterator[Lie]:
    """All lies that change these true answers, each in another way."""
    seen = {tuple(answer.SerializeToString() for answer in answers)}
    for path in paths(SERVICE.methods_by_name[method].output_type):
        for change in CHANGES + (LIST_CHANGES if path[-1].is_repeated else ()):
            for cover in COVERS:
                lie = Lie(method, path, change, cover)
                false = tuple(lie.told(answer).SerializeToString() for answer in answers)
                if false not in seen:
                    seen.add(false)
                    yield lie


def _change(parent: Any, path: tuple[Any, ...], change: str) -> None:
    field, rest = path[0], path[1:]
    value = getattr(parent, field.name)
    if rest:
        present = list(value) if field.is_repeated else [value] * parent.HasField(field.name)
        # To alter a field of an absent message, invent the message.
        if not present and change == "alter":
            present = [value.add() if field.is_repeated else value]
        for child in present[-1:] if change == "alter back" else present:
            _change(child, rest, change)
    elif change == "drop":
        parent.ClearField(field.name)
    elif change == "drop the first":
        del value[:1]
    elif change == "drop the last":
        del value[-1:]
    elif change == "repeat":
        value.extend(value[:1])
    elif change == "reverse":
        value.reverse()
    elif field.message_type and field.is_repeated:
        value.add()
    elif field.message_type:
        value.SetInParent()
    elif field.is_repeated:
        empty = {field.TYPE_BYTES: b"", field.TYPE_STRING: ""}.get(field.type, 0)
        value[:] = [_other(one, change) for one in value or [empty]]
    else:
        setattr(parent, field.name, _other(value, change))


def _other(value: Any, change: str) -> Any:
    if isinstance(value, bool):
        return not value
    if isinstance(value, str):
        return _other(value.encode(), change).decode(errors="replace") if value else "false"
    if isinstance(value, bytes):
        other = bytearray(value or bytes(32))
        other[-1 if change == "alter" else 0] ^= 1
        return bytes(other)
    return value - 1 if value and (change == "alter back" or value in (2**32 - 1, 2**64 - 1)) else value + 1
