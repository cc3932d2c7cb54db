"""The value of a key, as a read returns it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from .layout import Reader

# `current`: the read is linearizable and proven. `proven`: the key had the value at a block
# that a quorum signed. `local`: only one node says that the key has the value.
Guarantee = Literal["current", "proven", "local"]


@dataclass(frozen=True)
class LocalValue:
    """The value of a key on one node. The node may be behind, and the value is not proven.

    `silent_ms` is how long the node had been out of contact with a quorum, by its own report.
    """

    node: str
    height: int
    value: bytes | None
    silent_ms: int
    guarantee: Literal["local"] = "local"


@dataclass(frozen=True)
class ProvenValue:
    """The value of a key at one block, which `signers` signed.

    `value` is `None` if the key was absent.

    `written` is the height of the block that set the key. The guarantee `proven` means that the
    value was right at that block; `current` means that the read is linearizable. `silent_ms` is how
    long the node had been out of contact with a quorum, by its own report.
    """

    height: int
    time_ms: int
    signers: tuple[int, ...]
    value: bytes | None
    written: int | None
    silent_ms: int
    guarantee: Literal["proven", "current"] = "proven"


def stored(leaf: bytes, time_ms: int) -> tuple[bytes | None, int | None]:
    """Decodes a key's state leaf. Returns the value and the height of the block that set it, or
    `(None, None)` if the key has expired by `time_ms`.
    """
    reader = Reader(leaf)
    written, _, value = reader.number(8), reader.number(4), reader.long()
    expires = None if reader.is_at_end() else reader.number(8)
    reader.end()
    return (None, None) if expires is not None and time_ms >= expires else (value, written)
