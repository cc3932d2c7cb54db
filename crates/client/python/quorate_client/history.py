"""Lists who wrote a key or a topic, and when. The newest write comes first.

The ledger's state holds only the last write of a key. To find the earlier writes, the client scans
the blocks backwards from that write. A topic needs no scan: nodes know which transaction appended
each entry, so the client asks directly for the receipts of those transactions.
"""

from __future__ import annotations

import warnings
from collections import deque
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from .authors import Authored, Authors, NoProofError
from .blocks import Block, Blocks
from .errors import BlocksError, IncompleteWarning, RemovedError
from .failures import conclusion, says_removed
from .layout import Reader
from .predecessor import Predecessor, agreed
from .state import kv_key
from .topic_pages import PAGE, TopicPages, topic_key
from .transaction import Cas, Delete, Done, Expire, Put, PutIfAbsent
from .unproven import COMPLETENESS

if TYPE_CHECKING:
    from .aio import AsyncClient

# The client scans blocks in chunks, and the first chunk has `_FIRST_RUN` blocks. If a chunk
# contains no write to the key, the next chunk is twice as large, up to `_LONGEST_RUN` blocks.
_FIRST_RUN, _LONGEST_RUN = 16, 256
# How many entries of a topic the client asks for at first. The number doubles after a page below this size.
_PAGE, _PAGE_BYTES = 64, 1 << 20
_KINDS = {Put: "put", PutIfAbsent: "put-if-absent", Cas: "cas"}


@dataclass(frozen=True)
class PastWrite:
    """One write of a key or a topic, proven by a certified block.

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
class Step:
    """The net effect of one transaction on a key.

    `write` is the transaction's last write to the key. `lasts_ms` is the time-to-live, if the
    transaction set one after that write. `created` says that the key was absent before the transaction.
    """

    index: int
    txid: bytes
    sender: bytes
    write: tuple[str, bytes | None] | None = None
    lasts_ms: int | None = None
    created: bool = False


def steps(block: Block, key: bytes) -> list[Step]:
    """What each transaction of a block did to a key."""
    found: dict[int, Step] = {}
    for index, txid, operation, output in block.committed():
        if getattr(operation, "key", None) != key:
            continue
        sender = block.transactions[index][1].transaction.sender
        step = found.get(index, Step(index, txid, sender, created=output == Done(False)))
        if isinstance(operation, (Put, PutIfAbsent, Cas)):
            found[index] = replace(step, write=(_KINDS[type(operation)], operation.value), lasts_ms=None)
        elif isinstance(operation, Delete) and output == Done(True):
            found[index] = replace(step, write=("delete", None), lasts_ms=None)
        elif isinstance(operation, Expire) and output == Done(True):
            found[index] = replace(step, lasts_ms=operation.lasts_ms)
    return list(found.values())


class Walk:
    """Turns a key's `Step`s into `PastWrite`s. Pass it the blocks from newest to oldest."""

    def __init__(self) -> None:
        # The heights and times of the blocks visited so far, newest first. `writes` searches this
        # list for the block in which a value expired. When `writes` finds a write, it removes all
        # newer blocks from the list. The write replaced the previous value, so that value cannot
        # have expired in those blocks.
        self._times: list[tuple[int, int]] = []
        # Whether the current value's expiry time is known. Several transactions may set an expiry
        # time for the same value. Only the newest counts, which is the first that `writes` sees.
        self._is_decided = False

    def writes(self, height: int, time_ms: int, steps: list[Step]) -> list[PastWrite]:
        """Returns the writes of the block at `height`, newest first.

        This block may have set an expiry time for the key. If the key then expired in a later
        block, the result also includes that expiry.
        """
        self._times.append((height, time_ms))
        found = []
        for step in reversed(steps):
            if step.lasts_ms is not None and not self._is_decided:
                self._is_decided = True
                expired = [one for one in self._times if one[1] >= time_ms + step.lasts_ms]
                if expired:
                    found.append(PastWrite("expire", None, expired[-1][0], None, expired[-1][1], step.sender, step.txid))
            if step.write is not None:
                how, value = step.write
                found.append(PastWrite(how, value, height, step.index, time_ms, step.sender, step.txid, created=step.created))
                self._times, self._is_decided = [(height, time_ms)], False
        return found


def last_write(leaf: bytes) -> int | None:
    """Returns the height of the block that last wrote a key, as recorded in its state tree `leaf`.

    Returns `None` if the key has an expiry time.
    """
    reader = Reader(leaf)
    height, _, _ = reader.number(8), reader.number(4), reader.long()
    return height if reader.is_at_end() else None


class History:
    """Iterates over past writes with `async for`, newest first.

    After an error, it is safe to continue the iteration. `is_cut_short` becomes true if the history
    ends because the gateways have pruned older blocks, or because the ledger was reopened. In the
    second case, `predecessor` names the ledger that has the older blocks.
    """

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._found: deque[PastWrite] = deque()
        # The highest block height or entry index that has not been read yet; `None` before the
        # first call.
        self._top: int | None = None
        self._is_over = self.is_cut_short = False
        self.predecessor: Predecessor | None = None

    @property
    def unproven(self) -> list[str]:
        """`["completeness"]` once the history is cut short, since only the gateways say that they lack the rest."""
        return [COMPLETENESS] if self.is_cut_short else []

    def __aiter__(self) -> History:
        return self

    async def __anext__(self) -> PastWrite:
        """Searches for the next older write."""
        while not self._found:
            if self._top is None:
                self._top = await self._begin()
            if self._is_over or not await self._read(self._top):
                raise StopAsyncIteration
        return self._found.popleft()

    def close(self) -> None:
        """Ends the history."""
        self._is_over = True

    def _cut_short(self, where: str, why: Exception | str) -> None:
        if (old := self.predecessor) is not None:
            why = f"this ledger was reopened after block {old.end_height} of ledger {old.ledger.hex()}; ask its archive"
        self._is_over = self.is_cut_short = True
        warnings.warn(f"the history lacks what was written before {where}: {why}", IncompleteWarning, stacklevel=1)

    async def _begin(self) -> int:
        raise NotImplementedError

    async def _read(self, top: int) -> bool:
        """Reads further writes, going backwards from the block height or entry index `top`.

        Returns whether there was anything to read.
        """
        raise NotImplementedError


class KeyHistory(History):
    """The writes of one key, found by scanning the blocks backwards.

    `complete_from` is the lowest block height that the scan has reached so far.
    """

    def __init__(self, client: AsyncClient, key: bytes, before: tuple[int, int | None] | None, down_to: int) -> None:
        super().__init__(client)
        self._key, self._before, self._from = key, before, max(down_to, 1)
        self._run, self._walk = _FIRST_RUN, Walk()
        # Whether the last attempt went by the gateways' word on where their blocks begin.
        self._took_hint = False

    @property
    def complete_from(self) -> int | None:
        return None if self._top is None else self._top + 1

    async def _begin(self) -> int:
        newest, leaf = await self._client.newest(kv_key(self._key))
        # The scan goes backwards from the block that last wrote the key. `written` is `None` if the
        # key is absent or has an expiry time; the scan then starts at the newest block.
        written = None if leaf is None else last_write(leaf)
        top = newest if written is None else written
        if self._before is None:
            return top
        height, index = self._before
        return min(top, height if index is not None else height - 1)

    async def _read(self, top: int) -> bool:
        if top < self._from:
            return False
        low = max(top - self._run + 1, self._from)
        blocks, run = Blocks(self._client, low, follows_expiries=False), []
        try:
            for _ in range(low, top + 1):
                block = await anext(blocks)
                run.append((block.header.height, block.header.time_ms, steps(block, self._key)))
        except BlocksError as error:
            if not error.removed_by:
                raise
            # The gateways lack the oldest blocks of the range `low` to `top`. The newer blocks of the
            # range may still exist, so the next attempt reads only those, or else the newer half.
            if low == top or (error.first_kept or 0) > top:
                if not error.is_removed:
                    raise
                old = await agreed(self._client)
                self.predecessor = old if old is not None and top <= old.opening_height else None
                self._cut_short(f"block {top + 1}", error)
                return False
            first = None if self._took_hint else error.first_kept
            self._run, self._took_hint = top - first + 1 if first else (top - low + 1) // 2, bool(first)
            return True
        finally:
            blocks.close()
        for height, time_ms, found in reversed(run):
            self._found.extend(one for one in self._walk.writes(height, time_ms, found) if self._is_wanted(one))
        self._top, self._run = low - 1, _FIRST_RUN if self._found else min(2 * self._run, _LONGEST_RUN)
        return True

    def _is_wanted(self, write: PastWrite) -> bool:
        # An expiry has no index. It sorts as -1, because keys expire before any transaction of the
        # block is executed.
        def place(height: int, index: int | None) -> tuple[int, int]:
            return height, -1 if index is None else index

        return self._before is None or place(write.height, write.index) < place(*self._before)


class TopicHistory(History):
    """The entries of one topic. `complete_from` is the index of the oldest entry that the client has read."""

    def __init__(self, client: AsyncClient, topic: bytes, before: int | None) -> None:
        super().__init__(client)
        self._topic, self._before, self._page = topic, before, _PAGE
        self._longest_page = PAGE

    @property
    def complete_from(self) -> int | None:
        return self._top

    async def _begin(self) -> int:
        height, leaf = await self._client.newest(topic_key(self._topic))
        self._authors = Authors(TopicPages(self._client, self._topic, height))
        length = 0 if leaf is None else Reader(leaf).number(8)
        return length if self._before is None else min(length, self._before)

    async def _read(self, top: int) -> bool:
        if top <= 0:
            return False
        low, found = max(top - self._page, 0), list[Authored]()
        while (place := low + len(found)) < top:
            errors: list[Exception] = []
            if not (proven := await self._authors.read(place, top, errors)):
                return await self._on_failure(place, top, errors)
            found += proven
        for place, entry, (header, position, txid, sender) in reversed(found):
            self._found.append(PastWrite("append", entry, header.height, position, header.time_ms, sender, txid, place))
        is_small = sum(len(entry) for _, entry, _ in found) < _PAGE_BYTES
        self._top, self._page = low, min(2 * self._page if is_small else _PAGE, self._longest_page)
        return True

    async def _on_failure(self, place: int, top: int, errors: list[Exception]) -> bool:
        # The gateways may lack the block of the entry at `place`, and still have those of newer entries.
        # The next attempt reads only the newer half.
        if top - place > 1 and any(map(says_removed, errors)):
            self._page = self._longest_page = (top - place) // 2
            return True
        error = conclusion(self._client, f"no gateway proves entry {place} of the topic", errors)
        if not isinstance(error, RemovedError):
            raise error
        # Only a reopening keeps an entry without its block.
        self.predecessor = await agreed(self._client) if any(isinstance(one, NoProofError) for one in errors) else None
        self._cut_short(f"entry {top}", error)
        return False
