"""Follows the ledger: streams all blocks in order, and verifies each one."""

from __future__ import annotations

import asyncio
import heapq
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING
from weakref import WeakSet

from .breaks import Breaks
from .errors import BlocksError, ClientError
from .expiring import Report, expiry_times, reports
from .layout import LayoutError
from .resuming import ExpiryTimes, LookBack
from .subscriptions import Cursor, Subscription
from .transaction import (
    Append,
    Appended,
    Cas,
    Delete,
    Done,
    Expire,
    Operation,
    Output,
    Put,
    PutIfAbsent,
    Result,
    SignedTransaction,
    operations,
    outputs,
)
from .trust import Header
from .unproven import ALL, COMPLETENESS

if TYPE_CHECKING:
    from .reading import Reading

# How long a new watch waits for the expiry times before it chooses its first block: if the program
# awaits `begin`, and otherwise.
_BEGIN_WAIT_S, _IMPLICIT_BEGIN_WAIT_S = 2.0, 0.3
# The blocks before a stream's first may take half of the client's timeout, but at least this long.
_MIN_LOOK_BACK_S = 5.0


@dataclass(frozen=True)
class Change:
    """A change to a key. `value` is the new value, or `None` if the key was deleted or expired.

    `txid` identifies the committed transaction that made the change, and `index` is that
    transaction's zero-based position in the block. If the key expired, `expired` is true, `txid` is
    empty and `index` is -1. `unproven` is `["*"]` if the expiry time was set before the stream's first
    block, and is the word of so few gateways that all of them may lie.
    """

    key: bytes
    value: bytes | None
    txid: bytes
    index: int
    expired: bool = False
    unproven: list[str] = field(default_factory=list, compare=False, kw_only=True)


@dataclass(frozen=True)
class Entry:
    """An entry that a committed transaction appended to a topic.

    `place` is the entry's zero-based position in the topic. `txid`, `height` and `sender` are the id of the
    transaction, its block, and the key that signed it. `unproven` names the fields that are only a gateway's word.
    """

    topic: bytes
    place: int
    entry: bytes
    txid: bytes
    height: int = field(default=0, compare=False)
    sender: bytes = field(default=b"", compare=False)
    unproven: list[str] = field(default_factory=list, compare=False, kw_only=True)


@dataclass(frozen=True)
class Block:
    """A proven block. The members in `signers` have signed it, or a later block that proves it."""

    header: Header
    transactions: tuple[tuple[bytes, SignedTransaction, Result], ...]
    signers: tuple[int, ...]
    # The keys that expired between the previous block and this one. `Client.blocks` fills this in.
    expired: tuple[Change, ...] = ()

    def committed(self) -> list[tuple[int, bytes, Operation, Output]]:
        """The committed operations of the application `kv`, in order.

        Each item is a tuple: the transaction's position in the block, the transaction's id, the
        operation, and the operation's output.
        """
        return list(chain.from_iterable(self._by_transaction()))

    @cached_property
    def _decoded(self) -> dict[int, list[tuple[int, bytes, Operation, Output]]]:
        """The results of `_decode` so far, by the position of the transaction."""
        return {}

    def _by_transaction(self) -> Iterator[list[tuple[int, bytes, Operation, Output]]]:
        """The items of `committed`, one transaction at a time. Decodes each transaction only once."""
        for index in range(len(self.transactions)):
            if index not in self._decoded:
                self._decoded[index] = self._decode(index)
            yield self._decoded[index]

    def _decode(self, index: int) -> list[tuple[int, bytes, Operation, Output]]:
        txid, signed, result = self.transactions[index]
        if result.kind != "committed" or signed.transaction.app != "kv":
            return []
        try:
            pairs = zip(operations(signed.transaction.payload), outputs(result.output), strict=True)
            return [(index, txid, operation, output) for operation, output in pairs]
        except (LayoutError, ValueError):
            return []

    def _with_expired(self, expired: tuple[Change, ...]) -> Block:
        block = replace(self, expired=expired)
        block._decoded.update(self._decoded)
        return block

    def changes(self) -> list[Change]:
        """The keys that this block set or deleted, in order.

        If a transaction changes a key several times, only the last change counts. Keys that
        expired are not in this list; see `expired`.
        """
        return list(chain.from_iterable(self._changes_under(b"")))

    def _changes_under(self, prefix: bytes) -> Iterator[list[Change]]:
        """The changes to keys that begin with `prefix`, one transaction at a time."""
        for committed in self._by_transaction():
            found: dict[bytes, Change] = {}
            for index, txid, operation, output in committed:
                value: bytes | None
                if isinstance(operation, (Put, PutIfAbsent, Cas)):
                    value = operation.value
                elif isinstance(operation, Delete) and output == Done(True):
                    value = None
                else:
                    continue
                if operation.key.startswith(prefix):
                    # Remove an earlier change first, so that the last one also decides the order.
                    found.pop(operation.key, None)
                    found[operation.key] = Change(operation.key, value, txid, index)
            yield list(found.values())

    def appended(self) -> list[Entry]:
        """The entries that this block appended to topics, in order."""
        senders = [signed.transaction.sender for _, signed, _ in self.transactions]
        return [
            Entry(operation.topic, output.index, operation.entry, txid, self.header.height, senders[index])
            for index, txid, operation, output in self.committed()
            if isinstance(operation, Append) and isinstance(output, Appended)
        ]


class _Expiries:
    """The keys that begin with `prefix` and will expire, as far as this client knows."""

    def __init__(self, prefix: bytes = b"") -> None:
        self.prefix = prefix
        self._due: dict[bytes, int] = {}
        # The keys whose times no honest gateway need have confirmed.
        self.hearsay: set[bytes] = set()
        # A heap of expiry times. If a key's expiry time changes, the old entry stays in the heap
        # for a while. `follow` skips an old entry, which it recognises by comparing the entry's
        # time with the key's current expiry time in `_due`.
        self._order: list[tuple[int, bytes]] = []

    def add(self, key: bytes, due_ms: int) -> None:
        if key.startswith(self.prefix):
            self._due[key] = due_ms
            heapq.heappush(self._order, (due_ms, key))

    def follow(self, block: Block) -> tuple[Change, ...]:
        """Applies `block`, the next block of the stream, to the expiry times. Returns the keys that
        expired between the previous block and `block`.
        """
        time_ms, expired = block.header.time_ms, []
        while self._order and self._order[0][0] <= time_ms:
            due, key = heapq.heappop(self._order)
            if self._due.get(key) == due:
                del self._due[key]
                expired.append(Change(key, None, b"", -1, expired=True, unproven=[ALL] if key in self.hearsay else []))
        for _, _, operation, output in chain.from_iterable(block._by_transaction()):
            if isinstance(operation, Expire) and output == Done(True):
                self.add(operation.key, time_ms + operation.lasts_ms)
                self.hearsay.discard(operation.key)
            elif isinstance(operation, (Put, PutIfAbsent, Cas, Delete)):
                self._due.pop(operation.key, None)
        # An old entry may not be due for years, so rebuild the heap once most of its entries are old.
        if len(self._order) > 2 * len(self._due):
            self._order = [(due, key) for key, due in self._due.items()]
            heapq.heapify(self._order)
        return tuple(expired)


class Blocks:
    """A stream of blocks without gaps or repetitions, whatever the gateways do. Use `async for`.

    The client checks that each block links to the previous one, and that a quorum signed the block
    or a later one. If a wait is cancelled, no block is lost. If a gateway falls behind the others,
    the client moves to a faster one within seconds.
    """

    def __init__(
        self,
        client: Reading,
        start: int,
        *,
        follows_expiries: bool = True,
        look_back: int | None = None,
        shared: WeakSet[Subscription] | None = None,
    ) -> None:
        self._client = client
        self._start = max(start, 1)
        self._cursor = Cursor(client, self._start, WeakSet() if shared is None else shared)
        # The next block, while it is being decoded.
        self._proven: deque[Block] = deque()
        self._breaks = Breaks()
        # A key that was set before the stream's first block can expire during the stream. To report
        # that expiry, the stream needs the key's expiry time. So `begin` plans how to learn these
        # times, unless `_knows_expiries` is true.
        self._expiries, self._knows_expiries = _Expiries(), self._start == 1 or not follows_expiries
        self._asking: asyncio.Future[ExpiryTimes] | None = None
        # The gateways' reports of expiry times, if they were asked before `start` was chosen.
        self._early: asyncio.Future[list[Report]] | None = None
        self._earlier_blocks = look_back
        self._look_back: LookBack | None = None
        self._has_warned = False

    @property
    def may_miss_expiries(self) -> bool:
        """Whether the stream may miss the expiry of a key that was set before its first block.

        The answer is final once the stream has delivered something.
        """
        return self._look_back is not None and self._look_back.may_miss

    @property
    def unproven(self) -> list[str]:
        """`["completeness"]` if the stream may miss an expiry, or the gateways could hide one."""
        return [COMPLETENESS] if self.may_miss_expiries or (self._look_back is not None and self._look_back.is_hearsay) else []

    def __aiter__(self) -> Blocks:
        return self

    async def __anext__(self) -> Block:
        """Waits for the next block.

        Raises `BlocksError` if no gateway sends the block. It is safe to retry after that error.
        """
        await self.begin()
        if self._look_back is not None and not self._has_warned:
            await self._read_earlier(self._look_back)
            self._has_warned = True
            self._look_back.warn()
        return await self._next()

    async def _next(self) -> Block:
        if not self._proven:
            self._proven.append(await self._cursor.next())
        # Decoding a full block takes long. Do it now, with breaks, while the block is still queued.
        for _ in self._proven[0]._by_transaction():
            await self._breaks.take()
        block = self._proven.popleft()
        expired = self._expiries.follow(block)
        return block._with_expired(expired) if expired else block

    async def _read_earlier(self, look_back: LookBack) -> None:
        """Follows the blocks before the stream's first, for the expiry times that they set."""
        while (height := self._cursor.height - len(self._proven)) < self._start:
            begun = time.monotonic()
            try:
                await self._next()
            except BlocksError as error:
                if not error.removed_by or (error.first_kept or 0) > self._start:
                    # The same fault may have kept the expiry times away, so the next call asks again.
                    self._knows_expiries = not look_back.may_miss
                    raise
                look_back.skip(height, error.first_kept if error.is_removed else None)
                self._restart(look_back)
                continue
            if look_back.is_late(time.monotonic() - begun) and height + 1 < self._start:
                look_back.skip(height, None)
                self._restart(look_back)

    def _restart(self, look_back: LookBack) -> None:
        # Forget what earlier blocks have shown, since the skipped blocks may have changed it.
        self._cursor.move_to(look_back.first)
        self._proven.clear()
        self._expiries = _Expiries(self._expiries.prefix)
        for key, due_ms in look_back.known():
            self._expiries.add(key, due_ms)
            if look_back.is_hearsay:
                self._expiries.hearsay.add(key)

    async def begin(self) -> None:
        """Fetches the expiry times of the keys that were set before the stream's first block.

        If too few gateways send them within the client's timeout, the stream relies on earlier blocks.
        """
        if self._knows_expiries:
            return
        if self._asking is None or self._asking.cancelled():
            early, self._early = self._early, None
            self._asking = asyncio.ensure_future(expiry_times(self._client, self._expiries.prefix, self._start, early))
        asking = self._asking
        # If the caller is cancelled here, the request continues in the background. The next call of
        # `begin` picks up the answer.
        if not asking.done():
            await asyncio.wait([asking])
        if asking.cancelled():
            raise ClientError("the stream was closed")
        limit_s = max(self._client.timeout / 2, _MIN_LOOK_BACK_S)
        self._look_back = LookBack(self._start, self._earlier_blocks, asking.result(), limit_s)
        self._asking, self._knows_expiries = None, True
        self._restart(self._look_back)

    def close(self) -> None:
        """Closes the stream. The next call of `anext` opens it again at the same block."""
        if self._asking is not None:
            self._asking.cancel()
        self._cursor.close()


class Changes:
    """A stream of key changes, each with the height of its block. Use `async for`.

    Like `Blocks`, this stream has no gaps or repetitions. After a `BlocksError`, the caller can
    keep reading from it.
    """

    def __init__(self, client: Reading, prefix: bytes, start: int | None, look_back: int | None = None) -> None:
        self._client, self._prefix, self._start, self._look_back = client, prefix, start, look_back
        self._blocks: Blocks | None = None
        # The height of the current block, its changes that are ready for the caller, and the rest.
        self._height = 0
        self._found: deque[Change] = deque()
        self._rest: Iterator[list[Change]] = iter(())
        self._breaks = Breaks()

    def __aiter__(self) -> Changes:
        return self

    @property
    def may_miss_expiries(self) -> bool:
        """See `Blocks.may_miss_expiries`."""
        return self._blocks is not None and self._blocks.may_miss_expiries

    @property
    def unproven(self) -> list[str]:
        """See `Blocks.unproven`."""
        return [] if self._blocks is None else self._blocks.unproven

    async def begin(self) -> Blocks:
        """Chooses the block at which the stream starts, and returns the underlying stream of blocks."""
        return await self._begin(_BEGIN_WAIT_S)

    async def _begin(self, wait: float) -> Blocks:
        if self._blocks is None:
            start, asking = self._start, None
            if start is None:
                # Expiry times from before the first block are complete, and need no look back.
                asking = asyncio.ensure_future(reports(self._client, self._prefix))
                try:
                    await asyncio.wait([asking], timeout=wait)
                    start = await self._newest(asking) + 1
                except BaseException:
                    asking.cancel()
                    raise
            self._blocks = self._client.blocks(start, look_back=self._look_back)
            self._blocks._expiries, self._blocks._early = _Expiries(self._prefix), asking
            await self._blocks.begin()
        return self._blocks

    async def _newest(self, asking: asyncio.Future[list[Report]]) -> int:
        # Only a certified height counts. A gateway could invent a block, to make the watch skip those before it.
        try:
            return (await self._client._current_header() or await self._client._proven_header(0)).height
        except ClientError:
            # A new ledger has no block yet.
            if {one.highest for one in await asking} != {0}:
                raise
            return 0

    async def __anext__(self) -> tuple[int, Change]:
        """Waits for the next change. Raises the same exceptions as `Blocks`."""
        blocks = await self._begin(_IMPLICIT_BEGIN_WAIT_S)
        while True:
            await self._breaks.take()
            if self._found:
                return self._height, self._found.popleft()
            if (changes := next(self._rest, None)) is not None:
                self._found.extend(changes)
                continue
            block = await anext(blocks)
            self._height, self._rest = block.header.height, block._changes_under(self._prefix)
            self._found.extend(block.expired)

    def close(self) -> None:
        """Closes the stream."""
        if self._blocks is not None:
            self._blocks.close()
