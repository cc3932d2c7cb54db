"""Grants, which the ledger stores, and permissions, which state them in the words of the command line."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal, get_args

from . import _native
from .checks import as_bytes
from .errors import InputError

Verb = Literal["read", "write", "append", "lock", "call"]
_KV = "kv"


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
        return _native.prefix_range(as_bytes(prefix, "the prefix"))

    @classmethod
    def parse(cls, text: str) -> KeyRange:
        r"""Reads `KEY`, `PREFIX*` or `FROM..TO`. `TO` lies outside the range, and either end may be left out.

        `\xNN` stands for any byte. For names that come from users, call `key` or `prefix` instead.
        """
        return _native.parse_range(text)

    def __contains__(self, key: str | bytes) -> bool:
        found = as_bytes(key, "the key")
        return self.start <= found and (self.end is None or found < self.end)

    def __str__(self) -> str:
        return _native.range_text(self)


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
        return _native.encode_grant(self)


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
        if verb not in get_args(Verb):
            raise InputError(f"the verb must be one of {', '.join(get_args(Verb))}, not {verb!r}")
        keys = range if range is None or isinstance(range, KeyRange) else KeyRange.parse(range)
        vars(self).update(verb=verb, range=keys, app=app)
        if _native.grants_of(self) is None:
            raise InputError(_misfit(verb, keys))

    @property
    def grants(self) -> tuple[Grant, ...]:
        """The grants that make up this permission."""
        return _native.grants_of(self) or ()

    def __str__(self) -> str:
        words = self.verb if self.range is None else f"{self.verb} {self.range}"
        if self.app is None:
            return f"{words} --all-apps"
        return words if self.app == _KV and self.range is not None else f"{words} --app {KeyRange.key(self.app)}"

    def __repr__(self) -> str:
        keys = "" if self.range is None else f", {str(self.range)!r}"
        return f"Permission({self.verb!r}{keys}{'' if self.app == _KV else f', app={self.app!r}'})"


def _misfit(verb: Verb, keys: KeyRange | None) -> str:
    """Why a verb, a range and an application make no permission."""
    if verb in ("append", "lock"):
        return f"`{verb}` needs a range of the application `kv`; `*` stands for all names"
    if keys is not None and verb == "call":
        return "`call` takes no range: it concerns a whole application"
    return "a range belongs to one application: name it with `app`"


def permissions_of(grants: Iterable[Grant]) -> tuple[tuple[Permission, ...], tuple[Grant, ...]]:
    """States `grants` as permissions. Also returns the grants that are part of none."""
    found, others = _native.permissions_of(list(grants))
    return tuple(Permission(verb, keys, app=app) for verb, keys, app in found), others
