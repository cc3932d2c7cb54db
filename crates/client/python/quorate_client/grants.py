"""Grants, which the ledger stores, and permissions, which state them in the words of the command line."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from .checks import as_bytes, check_application
from .errors import InputError
from .layout import LayoutError, Reader, short, u8
from .transaction import Acquire, Append, Cas, Get, Guard, Holds, Operation, PutIfAbsent, Release

Verb = Literal["read", "write", "append", "lock", "call"]
_KV = "kv"
# The first byte of the state keys under which `kv` stores keys, topics and leases.
_KEY, _TOPIC, _LEASE = 1, 2, 3
# For each verb: whether it reads, whether it writes, and which state keys of `kv` its range concerns.
_VERBS: dict[Verb, tuple[bool, bool, tuple[int, ...]]] = {
    "read": (True, False, (_KEY, _TOPIC, _LEASE)),
    "write": (True, True, (_KEY,)),
    "append": (False, True, (_TOPIC,)),
    "lock": (True, True, (_LEASE,)),
    "call": (False, True, ()),
}
_MAX_FIELD_BYTES = 0xFFFF
# The Hangul fillers are letters, but look like spaces.
_FILLERS = "\u115f\u1160\u3164\uffa0"


@dataclass(frozen=True)
class KeyRange:
    """The keys that are `start` or greater, and less than `end`. If `end` is `None`, the range has no end.

    `str()` gives the text that `parse` reads.
    """

    start: bytes = b""
    end: bytes | None = None

    @classmethod
    def key(cls, key: str | bytes) -> KeyRange:
        """Only `key`. Its `*`, `..` and backslashes mean nothing special."""
        found = as_bytes(key, "the key")
        return cls(found, found + b"\0")

    @classmethod
    def prefix(cls, prefix: str | bytes) -> KeyRange:
        """The keys that begin with `prefix`."""
        found = as_bytes(prefix, "the prefix")
        stem = found.rstrip(b"\xff")
        return cls(found, stem[:-1] + u8(stem[-1] + 1) if stem else None)

    @classmethod
    def parse(cls, text: str) -> KeyRange:
        r"""Reads `KEY`, `PREFIX*` or `FROM..TO`. `TO` lies outside the range, and either end may be left out.

        `\xNN` stands for any byte. For names that come from users, call `key` or `prefix` instead.
        """
        if not isinstance(text, str):
            raise InputError(f"a range must be str or KeyRange, not {type(text).__name__}")
        start, dots, end = text.partition("..")
        try:
            if not text:
                raise ValueError("it is empty; `*` stands for all keys")
            if not dots:
                return cls.prefix(_unescape(text[:-1])) if text.endswith("*") else cls.key(_unescape(text))
            if end.startswith(".") or ".." in end:
                raise ValueError(r"it is unclear which `..` parts FROM from TO; write a dot of a key as \x2e")
            found = cls(_unescape(start), _unescape(end) or None)
            if found.end is not None and found.end <= found.start:
                raise ValueError("FROM must come before TO")
        except ValueError as error:
            raise InputError(f"{text!r} is not a range: {error}") from None
        return found

    def __contains__(self, key: str | bytes) -> bool:
        found = as_bytes(key, "the key")
        return self.start <= found and (self.end is None or found < self.end)

    def __str__(self) -> str:
        if self == self.prefix(self.start):
            return _escape(self.start) + "*"
        if self.start and self == self.key(self.start):
            return _escape(self.start)
        return f"{_escape(self.start, beside_dots=True)}..{_escape(self.end or b'', beside_dots=True)}"


def _unescape(text: str) -> bytes:
    if "*" in text:
        raise ValueError(r"`*` may only end a prefix; write a star of a key as \x2a")
    if re.search(r"\\(?!x[0-9a-fA-F]{2})", text):
        raise ValueError(r"a backslash must begin a byte such as \x00; write it as \x5c")
    return re.sub(rb"\\x(..)", lambda found: u8(int(found[1], 16)), as_bytes(text, "it"))


def _escape(bound: bytes, *, beside_dots: bool = False) -> str:
    """Writes `bound` so that `_unescape` reads it back, and so that it can hide nothing on a screen."""
    text = bound.decode(errors="surrogateescape")

    def written(at: int, letter: str) -> str:
        if letter == ".":
            is_plain = text[at + 1 : at + 2] != "." and not (beside_dots and at in (0, len(text) - 1))
        else:
            is_plain = letter not in "*\\" + _FILLERS and ("!" <= letter <= "~" or letter.isalnum())
        return letter if is_plain else "".join(f"\\x{byte:02x}" for byte in letter.encode(errors="surrogateescape"))

    return "".join(written(at, letter) for at, letter in enumerate(text))


def _behind(kind: int, keys: KeyRange) -> KeyRange:
    """The same keys, each behind the byte `kind`."""
    return KeyRange(u8(kind) + keys.start, u8(kind + 1) if keys.end is None else u8(kind) + keys.end)


def _bound(data: bytes) -> bytes:
    found = as_bytes(data, "a range's bound")
    if len(found) > _MAX_FIELD_BYTES:
        raise InputError(f"a range's bound is too long: it has {len(found)} bytes")
    return short(found)


@dataclass(frozen=True)
class Grant:
    """The right to read, to write or both on a range of one application's state keys.

    If `app` is `None`, the grant covers all applications. `Permission` is the easier way to state grants.
    """

    app: str | None
    range: KeyRange
    read: bool
    write: bool

    def encode(self) -> bytes:
        if not isinstance(self.range, KeyRange):
            raise InputError(f"a grant's range must be a KeyRange, not {type(self.range).__name__}")
        if not (self.read or self.write):
            raise InputError("a grant must allow reading, writing or both")
        if self.app is not None:
            check_application(self.app)
        app = u8(0) if self.app is None else u8(1) + short(self.app.encode())
        end = u8(0) if self.range.end is None else u8(1) + _bound(self.range.end)
        return app + u8(bool(self.read) + 2 * bool(self.write)) + _bound(self.range.start) + end

    @classmethod
    def decode(cls, reader: Reader) -> Grant:
        app, rights = reader.text() if reader.flag() else None, reader.number(1)
        if not 1 <= rights <= 3:
            raise LayoutError("unknown rights")
        return cls(app, KeyRange(reader.short(), reader.short() if reader.flag() else None), rights != 2, rights != 1)


@dataclass(frozen=True, init=False)
class Permission:
    """One to three grants in the words of the command line, such as `Permission("write", "acme/*")`.

    In `kv`, the range names keys, topics or leases. In other applications it names state keys. Without
    a range, the permission covers the whole application, or with `app=None` all applications.
    """

    verb: Verb
    range: KeyRange | None
    app: str | None

    def __init__(self, verb: Verb, range: str | KeyRange | None = None, *, app: str | None = _KV) -> None:
        if not isinstance(verb, str) or verb not in _VERBS:
            raise InputError(f"the verb must be one of {', '.join(_VERBS)}, not {verb!r}")
        if app is not None:
            check_application(app)
        keys = range if range is None or isinstance(range, KeyRange) else KeyRange.parse(range)
        if why := _misfit(verb, keys, app):
            raise InputError(why)
        vars(self).update(verb=verb, range=keys, app=app)

    @property
    def grants(self) -> tuple[Grant, ...]:
        """The grants that make up this permission."""
        read, write, kinds = _VERBS[self.verb]
        if self.range is None or self.app != _KV:
            return (Grant(self.app, self.range or KeyRange(), read, write),)
        return tuple(Grant(_KV, _behind(kind, self.range), read, write) for kind in kinds)

    def __str__(self) -> str:
        words = self.verb if self.range is None else f"{self.verb} {self.range}"
        if self.app is None:
            return f"{words} --all-apps"
        return words if self.app == _KV and self.range is not None else f"{words} --app {_escape(self.app.encode())}"

    def __repr__(self) -> str:
        keys = "" if self.range is None else f", {str(self.range)!r}"
        return f"Permission({self.verb!r}{keys}{'' if self.app == _KV else f', app={self.app!r}'})"


def _misfit(verb: Verb, keys: KeyRange | None, app: str | None) -> str:
    """Why a verb, a range and an application make no permission. Empty if they do."""
    if verb in ("append", "lock") and (keys is None or app != _KV):
        return f"`{verb}` needs a range of the application `kv`; `*` stands for all names"
    if keys is not None and verb == "call":
        return "`call` takes no range: it concerns a whole application"
    return "a range belongs to one application: name it with `app`" if keys is not None and app is None else ""


def permissions_of(grants: Iterable[Grant]) -> tuple[tuple[Permission, ...], tuple[Grant, ...]]:
    """States `grants` as permissions. Also returns the grants that are part of none."""
    left, found = dict.fromkeys(grants), list[Permission]()
    for grant in list(left):
        start, end = grant.range.start, grant.range.end
        # If the range spans several kinds of state key, no permission below has this grant.
        named = KeyRange(start[1:], (end or b"")[1:] or None) if grant.app == _KV else grant.range
        keys = None if grant.range == KeyRange() else named
        for permission in (Permission(verb, keys, app=grant.app) for verb in _VERBS if not _misfit(verb, keys, grant.app)):
            if grant in permission.grants and all(part in left for part in permission.grants):
                found.append(permission)
                for part in permission.grants:
                    del left[part]
    found.sort(key=lambda one: (one.app or "", list(_VERBS).index(one.verb), one.range.start if one.range else b""))
    return tuple(found), tuple(left)


@dataclass(frozen=True)
class Need:
    """The rights that an operation of `kv` needs on the state key `key`. Operators grant them with `verb`."""

    verb: Verb
    key: bytes
    read: bool
    write: bool

    @classmethod
    def of(cls, operation: Operation) -> Need:
        if isinstance(operation, Append):
            return cls("append", u8(_TOPIC) + operation.topic, False, True)
        if isinstance(operation, (Acquire, Release)):
            return cls("lock", u8(_LEASE) + operation.name, False, True)
        if isinstance(operation, (Guard, Holds)):
            return cls("read", u8(_LEASE) + operation.name, True, False)
        if isinstance(operation, Get):
            return cls("read", u8(_KEY) + operation.key, True, False)
        return cls("write", u8(_KEY) + operation.key, isinstance(operation, (Cas, PutIfAbsent)), True)

    def __str__(self) -> str:
        what = {_KEY: "the key", _TOPIC: "to the topic", _LEASE: "the lease"}[self.key[0]]
        return f'{self.verb} {what} "{_escape(self.key[1:])}"'
