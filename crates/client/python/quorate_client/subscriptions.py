"""Lets the streams of one client share their blocks.

A subscription receives blocks only while a stream waits for one, and keeps the latest. For each block,
a stream picks the subscription that is furthest ahead among those that can serve it, or opens another.
So streams gather on one subscription as they catch up, and a slow stream holds nobody back.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import time
from collections import deque
from typing import TYPE_CHECKING
from weakref import WeakSet

import grpc

from .errors import BlocksError, ReadDeniedError
from .failures import blocks_error
from .feeds import Feeds
from .gateway import NoAnswer
from .trust import ProofError

if TYPE_CHECKING:
    from .blocks import Block
    from .reading import Reading

# How much memory the blocks of a subscription may take, beside those that have just arrived.
_KEPT_BYTES = 16 << 20
# About how much memory a header or a transaction takes beside its bytes, and a decoded operation.
_OBJECT_BYTES, _OPERATION_BYTES = 1_000, 400
# A stream would rather advance a subscription by this many blocks than open another.
_NEAR = 16
# If gateways have pruned or denied a block, those that cannot be reached have this long to return with it.
_GRACE_S = 1.0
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


def _memory(block: Block) -> int:
    size = _OBJECT_BYTES
    for _, signed, result in block.transactions:
        size += _OBJECT_BYTES + 2 * (len(signed.transaction.payload) + len(result.output))
        if result.kind == "committed" and signed.transaction.app == "kv":
            size += _OPERATION_BYTES * int.from_bytes(signed.transaction.payload[:4], "big")
    return size


class Subscription:
    """The proven blocks from some height on. `blocks` are those just below `feeds.height`."""

    def __init__(self, client: Reading, height: int) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._client, self.feeds = client, Feeds(client, height)
        self.cursors: WeakSet[Cursor] = WeakSet()
        self.blocks: deque[Block] = deque()
        self._size = 0
        # Set while one stream receives for all. It tells the others of a failure.
        self.receiving: asyncio.Future[BlocksError | None] | None = None

    def __del__(self) -> None:
        # A program may drop its last stream without closing it, on any thread.
        if self._loop is not None:
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self.feeds.close)

    async def advance(self) -> BlocksError | None:
        """Waits until blocks arrive, all gateways fail, or the stream that receives for all is cancelled."""
        if self.receiving is not None:
            return await asyncio.shield(self.receiving)
        self._loop, failure = asyncio.get_running_loop(), None
        self.receiving = self._loop.create_future()
        try:
            failure = await self._receive()
        finally:
            self.receiving.set_result(failure)
            self.receiving = None
        return failure

    async def _receive(self) -> BlocksError | None:
        begun, lies = time.monotonic(), dict[str, ProofError]()
        while True:
            failures: dict[str, NoAnswer | ProofError] = {}
            if blocks := await self.feeds.receive(failures):
                while self._size > _KEPT_BYTES:
                    self._size -= _memory(self.blocks.popleft())
                self.blocks.extend(blocks)
                self._size += sum(map(_memory, blocks))
                return None
            lies.update((address, why) for address, why in failures.items() if isinstance(why, ProofError))
            error = blocks_error(self._client, self.feeds.height, list((failures | lies).values()))
            # Nodes end all streams when the members change, and accept new streams a moment later.
            # All gateways can therefore fail briefly at once, so the client retries until its
            # timeout elapses.
            may_return = any(isinstance(why, NoAnswer) and why.code not in _LASTING for why in failures.values())
            is_refused = error.is_removed or error.code == ReadDeniedError.code
            limit = min(self._client.timeout, _GRACE_S) if is_refused else self._client.timeout
            if not may_return or time.monotonic() > max(begun, self.feeds.served) + limit:
                return error
            await asyncio.sleep(_RETRY_DELAY_S)


class Cursor:
    """The place of one stream: `height` is that of its next block. It uses and adds to the subscriptions in `shared`."""

    def __init__(self, client: Reading, height: int, shared: WeakSet[Subscription]) -> None:
        self._client, self._shared = client, shared
        self._source: Subscription | None = None
        self.move_to(height)

    def move_to(self, height: int) -> None:
        self.height = height
        self._choose(_NEAR)

    async def next(self) -> Block:
        """Waits for the next block, or raises `BlocksError`. If the wait is cancelled, no block is lost."""
        near = _NEAR
        while (source := self._choose(near)).feeds.height <= self.height:
            if (error := await source.advance()) is not None:
                if source.feeds.height >= self.height or not (error.removed_by or isinstance(error, ProofError)):
                    raise copy.copy(error)
                near = 0  # The trouble is with a block that this stream does not need.
        self.height += 1
        return source.blocks[self.height - 1 - source.feeds.height]

    def close(self) -> None:
        """Leaves the subscription, which ends with its last stream. `next` finds one again."""
        source, self._source = self._source, None
        if source is not None:
            source.cursors.discard(self)
            if not source.cursors:
                source.feeds.close()

    def _choose(self, near: int) -> Subscription:
        def rank(one: Subscription) -> tuple[int, bool, int]:
            return one.feeds.height, one.receiving is not None, len(one.cursors)

        able = (one for one in self._shared if -len(one.blocks) <= self.height - one.feeds.height <= near)
        best = max(able, key=rank, default=None) or Subscription(self._client, self.height)
        if best is not self._source:
            self.close()
            self._source = best
            self._shared.add(best)
            best.cursors.add(self)
        return best
