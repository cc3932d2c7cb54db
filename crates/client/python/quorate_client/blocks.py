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
from typing import TYPE_CHECKING, Any

import grpc

from .errors import ClientError, QuorateError
from .gateway import Gateway, NoAnswer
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
from .trust import MAX_LINKED_WINDOWS, Header, ProofError
from .wire import message

if TYPE_CHECKING:
    from .reading import Reading

# After this time without a block, the client asks the other gateways whether they have more blocks.
_SILENCE_LIMIT_S = 2.0
# The pause before all gateways are asked again.
_RETRY_DELAY_S = 0.2
# If a stream ends within this time after it was opened, the client assumes that the gateway has
# failed.
_SHORT_STREAM_S = 10.0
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
        return list(self._committed)

    @cached_property
    def _committed(self) -> list[tuple[int, bytes, Operation, Output]]:
        """The cached result of `committed`."""
        return list(self._decode())

    def _decode(self) -> Iterator[tuple[int, bytes, Operation, Output]]:
        for index, (txid, signed, result) in enumerate(self.transactions):
            if result.kind != "committed" or signed.transaction.app != "kv":
                continue
            try:
                pairs = list(zip(operations(signed.transaction.payload), outputs(result.output), strict=True))
            except (LayoutError, ValueError):
                continue
            yield from ((index, txid, operation, output) for operation, output in pairs)

    def changes(self) -> list[Change]:
        """The keys that this block set or deleted, in order.

        If a transaction changes a key several times, only the last change counts. Keys that
        expired are not in this list; see `expired`.
        """
        found: list[Change] = []
        for index, txid, operation, output in self._committed:
            if isinstance(operation, (Put, PutIfAbsent, Cas)):
                change = Change(operation.key, operation.value, txid, index)
            elif isinstance(operation, Delete) and output == Done(True):
                change = Change(operation.key, None, txid, index)
            else:
                continue
            found = [one for one in found if (one.index, one.key) != (index, change.key)]
            found.append(change)
        return found

    def appended(self) -> list[Entry]:
        """The entries that this block appended to topics, in order."""
        return [
            Entry(operation.topic, output.index, operation.entry, txid)
            for _, txid, operation, output in self._committed
            if isinstance(operation, Append) and isinstance(output, Appended)
        ]


class _Expiries:
    """The keys that will expire, as far as this client knows."""

    def __init__(self) -> None:
        self._due: dict[bytes, int] = {}
        # A heap of expiry times. If a key's expiry time changes, the old entry stays in the heap.
        # `follow` skips an old entry, which it recognises by comparing the entry's time with the
        # key's current expiry time in `_due`.
        self._order: list[tuple[int, bytes]] = []

    def add(self, key: bytes, due_ms: int) -> None:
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
        for _, _, operation, output in block._committed:
            if isinstance(operation, Expire) and output == Done(True):
                self.add(operation.key, time_ms + operation.lasts_ms)
            elif isinstance(operation, (Put, PutIfAbsent, Cas, Delete)):
                self._due.pop(operation.key, None)
        return tuple(expired)


class Blocks:
    """A stream of blocks without gaps or repetitions, whatever the gateways do. Use `async for`.

    The client checks that each block links to the previous one, and that a quorum signed the block
    or a later one. If a wait is cancelled, no block is lost.
    """

    def __init__(self, client: Reading, start: int, *, follows_expiries: bool = True) -> None:
        self._client = client
        # The height of the next block for the caller, and the hash of the block before it.
        self._next, self._parent = max(start, 1), b""
        # Blocks that came without a certificate. The certificate of a later block will prove them.
        self._unproven: list[Block] = []
        self._proven: deque[Block] = deque()
        self._stream: Any = None
        self._reading: asyncio.Future[Any] | None = None
        self._gateway, self._opened, self._had_token = client.honest_first()[0], 0.0, False
        # A key that was set before the stream's first block can expire during the stream. To report
        # that expiry, the stream needs the key's expiry time. So `begin` fetches these times from
        # the ledger, unless `_knows_expiries` is true.
        self._expiries, self._knows_expiries = _Expiries(), self._next == 1 or not follows_expiries
        self._asking: asyncio.Future[list[tuple[bytes, int]]] | None = None
        self._asking_until = 0.0

    def __aiter__(self) -> Blocks:
        return self

    async def __anext__(self) -> Block:
        """Waits for the next block.

        Raises `BlocksError` if no gateway sends the block. It is safe to retry after that error.
        """
        await self.begin()
        failed: list[Gateway] = []
        begun, may_return, is_removed = time.monotonic(), False, True
        while not self._proven:
            try:
                await self._receive()
                continue
            except NoAnswer as error:
                why = str(error)
                may_return |= error.code not in _LASTING
                is_removed &= error.code is grpc.StatusCode.OUT_OF_RANGE
            except (ProofError, LayoutError) as error:
                self._gateway.invalid_answers += 1
                why, is_removed = f"{self._gateway.address}: {error}", False
            # `close` also drops the blocks that no certificate has proven yet, since the failed
            # gateway may have invented them.
            self.close()
            failed.append(self._gateway)
            others = [gateway for gateway in self._client.honest_first() if gateway not in failed]
            if not others:
                # Nodes end all streams when the members change, and accept new streams a moment
                # later. All gateways can therefore fail briefly at once, so the client retries
                # until its timeout elapses.
                if not may_return or time.monotonic() > begun + self._client.timeout:
                    ended = BlocksError(f"no gateway sends block {self._next}: {why}")
                    ended.is_removed = is_removed
                    raise ended
                await asyncio.sleep(_RETRY_DELAY_S)
                failed.clear()
                others, may_return, is_removed = self._client.honest_first(), False, True
            self._gateway = others[0]
        block = self._proven.popleft()
        self._next, self._parent = block.header.height + 1, block.header.hash
        expired = self._expiries.follow(block)
        return replace(block, expired=expired) if expired else block

    async def begin(self) -> None:
        """Fetches the expiry times of the keys that were set before the stream's first block.

        Gives up after a short wait, so that a slow gateway cannot hold up the stream.
        """
        if self._knows_expiries:
            return
        if self._asking is None:
            self._asking = asyncio.ensure_future(self._client.expiring(self._next))
            self._asking_until = time.monotonic() + _SILENCE_LIMIT_S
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
        if self._reading is not None:
            self._reading.cancel()
        if self._stream is not None:
            self._stream.cancel()
        self._stream = self._reading = None
        self._unproven.clear()

    async def _receive(self) -> None:
        """Receives one block, if the gateway has a new one.

        Raises `NoAnswer`, `ProofError` or `LayoutError` if the gateway has failed.
        """
        gateway = self._gateway
        height, parent = self._next, self._parent
        if self._unproven:
            height, parent = self._unproven[-1].header.height + 1, self._unproven[-1].header.hash
        if self._stream is None:
            self._stream = gateway.stream("Subscribe", message("SubscribeRequest")(from_height=height))
            self._opened = time.monotonic()
            self._had_token = gateway.access is not None and gateway.access.is_needed
        if self._reading is None:
            self._reading = asyncio.ensure_future(self._stream.read())
        # If the caller stops waiting, the read continues in the background. The next call of
        # `_receive` picks up the block.
        await asyncio.wait([self._reading], timeout=_SILENCE_LIMIT_S)
        if not self._reading.done():
            if await self._client.others_have(gateway, height):
                raise NoAnswer(f"{gateway.address}: other gateways have more blocks")
            return
        if self._reading.cancelled():
            raise NoAnswer(f"{gateway.address}: the connection was closed")
        error = self._reading.exception()
        if isinstance(error, grpc.aio.AioRpcError):
            ended = NoAnswer(f"{gateway.address}: {error.details() or error.code()}")
            ended.code = error.code()
            if gateway.sends_token_next(ended, self._had_token):
                return self.close()
            return self._end(ended)
        wire = self._reading.result()
        if wire is grpc.aio.EOF:
            return self._end(NoAnswer(f"{gateway.address}: it ended the stream"))
        if wire is None:
            raise ProofError("an answer that cannot be read")
        block = await self._client.checked_block(gateway, wire, height)
        if parent and parent != block.header.parent:
            raise ProofError(f"its block {height} does not follow the previous one")
        self._reading = None
        self._unproven.append(block)
        if block.signers:
            self._proven.extend(self._unproven)
            self._unproven.clear()
        elif len(self._unproven) > MAX_LINKED_WINDOWS * self._client.trust.genesis.window:
            raise ProofError("it sends blocks without certificates")

    def _end(self, why: NoAnswer) -> None:
        """Handles the end of a stream. Raises `why` if the stream ran for less than `_SHORT_STREAM_S`.

        A stream that ran longer can end even if the gateway works correctly. For example, on a
        private ledger a stream ends when its access token expires. The client then opens a new
        stream at the same block.
        """
        if time.monotonic() < self._opened + _SHORT_STREAM_S:
            raise why
        self.close()


class Changes:
    """A stream of key changes, each with the height of its block. Use `async for`.

    Like `Blocks`, this stream has no gaps or repetitions. After a `BlocksError`, the caller can
    keep reading from it.
    """

    def __init__(self, client: Reading, prefix: bytes, start: int | None) -> None:
        self._client, self._prefix, self._start = client, prefix, start
        self._blocks: Blocks | None = None
        self._found: deque[tuple[int, Change]] = deque()

    def __aiter__(self) -> Changes:
        return self

    async def begin(self) -> Blocks:
        """Chooses the block at which the stream starts, and returns the underlying stream of blocks."""
        if self._blocks is None:
            start = (await self._client.block()).header.height + 1 if self._start is None else self._start
            self._blocks = self._client.blocks(start)
            await self._blocks.begin()
        return self._blocks

    async def __anext__(self) -> tuple[int, Change]:
        """Waits for the next change. Raises the same exceptions as `Blocks`."""
        blocks = await self.begin()
        while not self._found:
            block = await anext(blocks)
            changes = (change for change in (*block.expired, *block.changes()) if change.key.startswith(self._prefix))
            self._found.extend((block.header.height, change) for change in changes)
        return self._found.popleft()

    def close(self) -> None:
        """Closes the stream."""
        if self._blocks is not None:
            self._blocks.close()
