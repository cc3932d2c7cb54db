"""Lists who wrote a key or a topic, and when. The newest write comes first."""

from __future__ import annotations

import warnings
from abc import abstractmethod
from dataclasses import dataclass
from typing import Any

from . import _native
from .checks import check_number, position
from .errors import IncompleteWarning, InputError
from .link import Link
from .streams import Stream
from .unproven import COMPLETENESS, Reported


@dataclass(frozen=True)
class PastWrite:
    """One write of a key or a topic.

    - `how`: the kind of write: `put`, `put-if-absent`, `cas`, `delete`, `expire` or `append`.
    - `value`: the new value or topic entry; `None` if the key was deleted or has expired.
    - `txid`: the id of the transaction that made the write.
    - `sender`: the public key that signed the transaction.
    - `index`: the position of the transaction in its block.
    - `place`: for an `append`, the index of the new entry in its topic.
    - `created`: whether the key was absent before this transaction. Any older writes belong to a key of the same name
      that was deleted or has expired. Stop here unless you need those: the search for them may read back to block 1.

    When a key expires, the ledger removes it without a transaction. For such a write, `index` is
    `None`, and `sender` and `txid` refer to the transaction that set the expiry time.
    """

    how: str
    value: bytes | None
    height: int
    index: int | None
    time_ms: int
    sender: bytes
    txid: bytes
    place: int | None = None
    created: bool = False


@dataclass(frozen=True)
class Predecessor(Reported):
    """The ledger from whose last state a ledger began. Nothing proves this report.

    - `ledger`: the id of the old ledger.
    - `end_height`: the last block of the old ledger.
    - `opening_height`: the first block of the new ledger.
    """

    ledger: bytes
    end_height: int
    opening_height: int


class History(Stream[PastWrite]):
    """Iterates over past writes with `async for`, newest first.

    After an error, it is safe to continue the iteration. `is_cut_short` becomes true if the history
    ends because the gateways have pruned older blocks, or because the ledger was reopened. In the
    second case, `predecessor` names the ledger that has the older blocks.
    """

    def __init__(self, link: Link, unit: str, lowest: int) -> None:
        super().__init__(link)
        self._unit, self._lowest = unit, lowest
        self._complete_from: int | None = None
        self.is_cut_short = self._is_stale = False
        self.predecessor: Predecessor | None = None

    @property
    def complete_from(self) -> int | None:
        return self._complete_from

    @property
    def unproven(self) -> list[str]:
        """`["completeness"]` once the history is cut short, or if no quorum has confirmed where it begins."""
        return [COMPLETENESS] if self.is_cut_short or self._is_stale else []

    @abstractmethod
    def _go_on_before(self, write: PastWrite) -> None: ...

    def _accept(self, page: Any) -> None:
        writes, end, self.predecessor, self._is_stale = page
        self._complete_from, self._is_over = end, not writes
        if writes:
            self._go_on_before(writes[-1])
            self._found.extend(writes)
        elif end > self._lowest:
            self.is_cut_short, why = True, "the gateways have removed the older blocks"
            if (old := self.predecessor) is not None:
                why = f"this ledger was reopened after block {old.end_height} of ledger {old.ledger.hex()}; ask its archive"
            warnings.warn(f"the history lacks what was written before {self._unit} {end}: {why}", IncompleteWarning, stacklevel=1)


def _place(before: tuple[int, int | None]) -> tuple[int, int | None]:
    if not isinstance(before, (tuple, list)) or len(before) != 2:
        raise InputError(f"before must be the `height` and the `index` of a write, not {type(before).__name__}")
    check_number(before[0], "the height in before")
    return before[0], position(before[1], "the index in before")


class KeyHistory(History):
    """The writes of one key.

    `complete_from` is the lowest block height that the history has reached so far.
    """

    def __init__(self, link: Link, app: str, key: bytes, before: tuple[int, int | None] | None, down_to: int) -> None:
        check_number(down_to, "down_to")
        super().__init__(link, "block", max(down_to, 1))
        self._app, self._key, self._before = app, key, None if before is None else _place(before)

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.history(connection, self._app, self._key, self._before, self._lowest)

    def _go_on_before(self, write: PastWrite) -> None:
        self._before = write.height, write.index


class TopicHistory(History):
    """The entries of one topic. `complete_from` is the index of the oldest entry that the client has read."""

    def __init__(self, link: Link, topic: bytes, before: int | None) -> None:
        super().__init__(link, "entry", 0)
        self._topic, self._before = topic, before

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.topic_history(connection, self._topic, self._before)

    def _go_on_before(self, write: PastWrite) -> None:
        self._before = write.place
