"""Follows the ledger: streams all blocks in order, and verifies each one."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING

import grpc

from .breaks import Breaks
from .errors import ClientError, QuorateError
from .feeds import Feeds
from .gateway import NoAnswer
from .layout import LayoutError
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
from .trust import Header, ProofError

if TYPE_CHECKING:
    from .reading import Reading

# How long a stream waits to learn which keys will expire.
_EXPIRING_LIMIT_S = 2.0
# The pause before all gateways are asked again.
_RETRY_DELAY_S = 0.2
# Errors for which retrying the same gateway is useless. For example, the gateway has pruned the
# block, or the client's key has no right to read.
_LASTING = (
    grpc.StatusCode.OUT_OF_RANGE,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.UNIMPLEMENTED,
)


class BlocksError(QuorateError):
    """Raised if no gateway sends valid blocks. `is_removed` says whether all gateways have pruned
    the next block.
    """

    is_removed = False


@dataclass(frozen=True)
class Change:
    """A change to a key. `value` is the new value, or `None` if the key was deleted or expired.

    `txid` identifies the committed transaction that made the change, and `index` is that
    transaction's zero-based position in the block. If the key expired, `expired` is true, `txid` is
    empty and `index` is -1.
    """

    key: bytes
    value: bytes | None
    txid: bytes
    index: int
    expired: bool = False


@dataclass(frozen=True)
class Entry:
    """An entry that a committed transaction appended to a topic.

    `place` is the entry's zero-based position in the topic.
    """

    topic: bytes
    place: int
    entry: bytes
    txid: bytes


@dataclass(frozen=True)
class Block:
    """A block whose transactions and results match its header.

    If `signers` is empty, the block came without a certificate. `Client.block` returns such a block
    without proof that it belongs to the ledger. The stream `Client.blocks` instead holds the block
    back until the certificate of a later block proves it.
    """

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
        return [
            Entry(operation.topic, output.index, operation.entry, txid)
            for _, txid, operation, output in self.committed()
            if isinstance(operation, Append) and isinstance(output, Appended)
        ]


class _Expiries:
    """The keys that begin with `prefix` and will expire, as far as this client knows."""

    def __init__(self, prefix: bytes = b"") -> None:
        self.prefix = prefix
        self._due: dict[bytes, int] = {}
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
                expired.append(Change(key, None, b"", -1, expired=True))
        for _, _, operation, output in chain.from_iterable(block._by_transaction()):
            if isinstance(operation, Expire) and output == Done(True):
                self.add(operation.key, time_ms + operation.lasts_ms)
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

    def __init__(self, client: Reading, start: int, *, follows_expiries: bool = True) -> None:
        self._client = client
        self._start = max(start, 1)
        self._feeds = Feeds(client, self._start)
        self._proven: deque[Block] = deque()
        self._breaks = Breaks()
        # A key that was set before the stream's first block can expire during the stream. To report
        # that expiry, the stream needs the key's expiry time. So `begin` fetches these times from
        # the ledger, unless `_knows_expiries` is true.
        self._expiries, self._knows_expiries = _Expiries(), self._start == 1 or not follows_expiries
        self._asking: asyncio.Future[list[tuple[bytes, int]]] | None = None
        self._asking_until = 0.0

    def __aiter__(self) -> Blocks:
        return self

    async def __anext__(self) -> Block:
        """Waits for the next block.

        Raises `BlocksError` if no gateway sends the block. It is safe to retry after that error.
        """
        await self.begin()
        if not self._proven:
            self._proven.extend(await self._receive())
        # Decoding a full block takes long. Do it now, with breaks, while the block is still queued.
        for _ in self._proven[0]._by_transaction():
            await self._breaks.take()
        block = self._proven.popleft()
        expired = self._expiries.follow(block)
        return block._with_expired(expired) if expired else block

    async def _receive(self) -> list[Block]:
        """Waits for the next proven blocks."""
        begun = time.monotonic()
        while True:
            failures: dict[str, NoAnswer | ProofError] = {}
            if blocks := await self._feeds.receive(failures):
                return blocks
            # Nodes end all streams when the members change, and accept new streams a moment later.
            # All gateways can therefore fail briefly at once, so the client retries until its
            # timeout elapses.
            whys = list(failures.values())
            may_return = any(isinstance(why, NoAnswer) and why.code not in _LASTING for why in whys)
            if not may_return or time.monotonic() > begun + self._client.timeout:
                ended = BlocksError(f"no gateway sends block {self._feeds.height}: {whys[-1]}")
                ended.is_removed = all(isinstance(why, NoAnswer) and why.code is grpc.StatusCode.OUT_OF_RANGE for why in whys)
                raise ended
            await asyncio.sleep(_RETRY_DELAY_S)

    async def begin(self) -> None:
        """Fetches the expiry times of the keys that were set before the stream's first block.

        Gives up after a short wait, so that a slow gateway cannot hold up the stream.
        """
        if self._knows_expiries:
            return
        if self._asking is None:
            self._asking = asyncio.ensure_future(self._client.expiring(self._start, self._expiries.prefix))
            self._asking_until = time.monotonic() + _EXPIRING_LIMIT_S
        asking = self._asking
        # If the caller is cancelled here, the request continues in the background. The next call of
        # `begin` picks up the answer.
        await asyncio.wait([asking], timeout=max(self._asking_until - time.monotonic(), 0))
        self._asking = None
        if not asking.done():
            asking.cancel()
            self._knows_expiries = True
            return
        with contextlib.suppress(ClientError, asyncio.CancelledError):
            for key, due_ms in asking.result():
                self._expiries.add(key, due_ms)
            self._knows_expiries = True

    def close(self) -> None:
        """Closes the stream. The next call of `anext` opens it again at the same block."""
        if self._asking is not None:
            self._asking.cancel()
        self._feeds.close()


class Changes:
    """A stream of key changes, each with the height of its block. Use `async for`.

    Like `Blocks`, this stream has no gaps or repetitions. After a `BlocksError`, the caller can
    keep reading from it.
    """

    def __init__(self, client: Reading, prefix: bytes, start: int | None) -> None:
        self._client, self._prefix, self._start = client, prefix, start
        self._blocks: Blocks | None = None
        # The height of the current block, its changes that are ready for the caller, and the rest.
        self._height = 0
        self._found: deque[Change] = deque()
        self._rest: Iterator[list[Change]] = iter(())
        self._breaks = Breaks()

    def __aiter__(self) -> Changes:
        return self

    async def begin(self) -> Blocks:
        """Chooses the block at which the stream starts, and returns the underlying stream of blocks."""
        if self._blocks is None:
            start = (await self._client.block()).header.height + 1 if self._start is None else self._start
            self._blocks = self._client.blocks(start)
            self._blocks._expiries = _Expiries(self._prefix)
            await self._blocks.begin()
        return self._blocks

    async def __anext__(self) -> tuple[int, Change]:
        """Waits for the next change. Raises the same exceptions as `Blocks`."""
        blocks = await self.begin()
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
