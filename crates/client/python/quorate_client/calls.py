"""Streams the calls of one contract from verified blocks."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from .blocks import Block, Blocks
from .errors import TooOldError
from .payloads import json_of
from .reading import Reading
from .transaction import FAIL_REASONS


@dataclass(frozen=True)
class Call:
    """A call of a contract that the ledger has executed. All fields are proven.

    `index` is the call's zero-based position in the block at `height`, and `sender` the key that signed
    it. `reason` is `None` if it committed. Otherwise it is one of `FAIL_REASONS`, and `output` is the
    text of the failure.
    """

    height: int
    index: int
    time_ms: int
    txid: bytes
    sender: bytes
    payload: bytes
    reason: str | None
    output: bytes

    def json(self) -> Any:
        """`output`, decoded as JSON; `None` if it is empty."""
        return json_of(self.output)


class Calls:
    """A stream of a contract's calls, without gaps or repetitions. Use `async for`.

    After a `BlocksError`, the caller can keep reading from it.
    """

    def __init__(self, client: Reading, name: str, start: int | None, failed: bool) -> None:
        self._client, self._name, self._start, self._failed = client, name, start, failed
        self._blocks: Blocks | None = None
        self._found: deque[Call] = deque()

    def __aiter__(self) -> Calls:
        return self

    async def begin(self) -> Blocks:
        """Chooses the block at which the stream starts, and returns the underlying stream of blocks."""
        if self._blocks is None:
            client, start = self._client, await self._newest() + 1 if self._start is None else self._start
            self._blocks = Blocks(client, start, follows_expiries=False, shared=client._subscriptions)
            client._streams.add(self._blocks)
        return self._blocks

    async def _newest(self) -> int:
        # Only a certified height counts. A gateway could invent a block, to make the watch skip those before it.
        try:
            return (await self._client._current_header() or await self._client._proven_header(0)).height
        except TooOldError:
            # A new ledger has no block yet.
            if await self._client._current_height():
                raise
            return 0

    async def __anext__(self) -> Call:
        """Waits for the next call. Raises the same exceptions as `Blocks`."""
        blocks = await self.begin()
        while not self._found:
            self._found.extend(self._calls_in(await anext(blocks)))
        return self._found.popleft()

    def _calls_in(self, block: Block) -> Iterator[Call]:
        header = block.header
        for index, (txid, signed, result) in enumerate(block.transactions):
            sent, has_failed = signed.transaction, result.kind == "failed"
            if sent.app == self._name and (result.kind == "committed" or (has_failed and self._failed)):
                reason = FAIL_REASONS.get(result.reason, "unknown") if has_failed else None
                yield Call(header.height, index, header.time_ms, txid, sent.sender, sent.payload, reason, result.output)

    def close(self) -> None:
        """Closes the stream."""
        if self._blocks is not None:
            self._blocks.close()
