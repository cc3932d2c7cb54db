"""The value of a key, as a read returns it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from .unproven import Reported

# How far the result of a read can be trusted. A `local` value is only one node's claim. A `proven`
# value comes with a proof that the key had this value at a block that a quorum signed. A `current`
# value is proven, and the read is also linearizable.
Guarantee = Literal["current", "proven", "local"]
# Members sign a `current` list or query. `agreed` is another name for that.
ListGuarantee = Literal["current", "agreed", "local"]
# Members sign the changes of a `current` watch. A `proven` one takes them from whole blocks.
WatchGuarantee = Literal["current", "proven"]


@dataclass(frozen=True)
class LocalValue(Reported):
    """The value of a key on one node. The node may be behind, and the value is not proven.

    `silent_ms` is how long the node says it had been out of contact with a quorum.
    """

    node: str
    height: int
    value: bytes | None
    silent_ms: int
    guarantee: Literal["local"] = "local"


@dataclass(frozen=True)
class ProvenValue:
    """The value that a key had at block `height`. The members in `signers` signed that block.

    `value` is `None` if the key was absent. `written` is the height of the block that set the key.

    If `guarantee` is `proven`, the value was correct at block `height` but may be stale by now.
    If `guarantee` is `current`, the read is linearizable.

    `silent_ms` is how long the answering node says it had been out of contact with a quorum.
    """

    height: int
    time_ms: int
    signers: tuple[int, ...]
    value: bytes | None
    written: int | None
    silent_ms: int
    guarantee: Literal["proven", "current"] = "proven"
    unproven: list[str] = field(default_factory=lambda: ["silent_ms"], compare=False, kw_only=True)
