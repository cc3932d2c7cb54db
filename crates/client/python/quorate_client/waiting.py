"""Waits for a lease by reading, so that a waiter adds nothing to the ledger."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .blocks import Block
from .errors import BlocksError, ClientError, ReadDeniedError
from .layout import Reader
from .outcome import Committed, Failed
from .state import lease_key
from .subscriptions import Cursor
from .transaction import Lease, Release
from .trust import ProofError

if TYPE_CHECKING:
    from .aio import AsyncClient

# How often the lease is read while the client gets no blocks, and in case its blocks are late.
_POLL_S, _SLOW_POLL_S = 0.5, 5.0
# The shortest pause before an attempt at a lease that seems to expire just now.
_LEAST_PAUSE_S = 0.05
# How long a gateway may wait for the block that a read asks for.
_BLOCK_WAIT_S = 0.5


class Line:
    """The tasks of one client that want the lease `name`. Only the one that has the `turn` reads and signs."""

    def __init__(self, client: AsyncClient, name: bytes) -> None:
        self._client, self._name = client, name
        self.turn, self.tasks = asyncio.Lock(), 0
        # Whether somebody held the lease at `_height`, and that lease, if the client may read it.
        self.is_held, self._height = False, 0
        self.lease: Lease | None = None
        # Ledger time minus `time.monotonic`. Unlike this machine's clock, it cannot make the waiter early.
        self._ahead = 0.0
        self._cursor: Cursor | None = None
        self._may_read_blocks, self._blind_pause = True, _POLL_S

    def note(self, outcome: Committed | Failed) -> None:
        """Learns from an attempt that has taken the lease, or has found it taken."""
        self.is_held, self._height = True, max(self._height, outcome.height)
        self.lease = next((one for one in outcome.outputs if isinstance(one, Lease)), None)
        self._ahead = outcome.verified.time_ms / 1_000 - time.monotonic()

    async def wait(self, holder: bytes, lasts: float) -> None:
        """Returns when an attempt by `holder` is likely to succeed.

        An idle ledger's time stands still, so only an attempt can show that the lease has expired. A key
        that may not read the lease can only try too, after pauses that grow to `lasts`.
        """
        self._blind_pause = min(2 * self._blind_pause, lasts)
        blind_until, has_read = time.monotonic() + self._blind_pause, self.lease is not None
        while self.is_held:
            await self._sleep(min(max(self._left(blind_until), _LEAST_PAUSE_S), _SLOW_POLL_S if has_read else _POLL_S))
            try:
                self.lease, has_read = await self._read(), True
                self.is_held = self.lease is not None and self.lease.holder != holder
            except (ClientError, ProofError) as error:
                if self._client._is_closed:
                    raise
                has_read = False
                if isinstance(error, ReadDeniedError) or self._client._lockout():
                    self.lease = None
            self.is_held &= self._left(blind_until) > 0

    def close(self) -> None:
        if self._cursor is not None:
            self._cursor.close()

    def _left(self, blind_until: float) -> float:
        return (blind_until if self.lease is None else self.lease.expires_ms / 1_000 - self._ahead) - time.monotonic()

    async def _read(self) -> Lease | None:
        state = (await self._client._read([lease_key(self._name)], self._height, 0, _BLOCK_WAIT_S)).state
        self._height, leaf = state.header.height, state.leaves[0][0]
        self._ahead = max(self._ahead, state.header.time_ms / 1_000 - time.monotonic())
        return None if leaf is None else Lease.decode(Reader(leaf))

    async def _sleep(self, most: float) -> None:
        """Waits up to `most` seconds for a block that may have ended the lease. Advances the height for the next read."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(most):
                if self._may_read_blocks and await self._follow():
                    return
                await asyncio.sleep(_POLL_S)
        # One gateway must not keep the waiter in an old state.
        if (newest := await self._client._current_header()) is not None:
            self._height = max(self._height, newest.height)

    async def _follow(self) -> bool:
        self._cursor = self._cursor or Cursor(self._client, self._height + 1, self._client._subscriptions)
        self._cursor.move_to(self._height + 1)
        try:
            while True:
                block = await self._cursor.next()
                self._height = max(self._height, block.header.height)
                if self._may_end(block):
                    return True
        except BlocksError as error:
            self._may_read_blocks = error.code != ReadDeniedError.code
            return False

    def _may_end(self, block: Block) -> bool:
        """Whether the holder or the operators may have ended the lease. Decoding each block would cost too much."""
        release = self._name if self.lease is None else Release(self._name, self.lease.holder).encode()
        sent = (signed.transaction for _, signed, result in block.transactions if result.kind == "committed")
        return any(one.app == "members" or release in one.payload for one in sent)


@contextlib.contextmanager
def line_for(client: AsyncClient, name: bytes) -> Iterator[Line]:
    """Joins the line for `name`, which exists as long as it has a task."""
    line = client._lines.setdefault(name, Line(client, name))
    line.tasks += 1
    try:
        yield line
    finally:
        line.tasks -= 1
        if not line.tasks:
            client._lines.pop(name).close()
