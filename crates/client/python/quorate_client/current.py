"""Lets concurrent linearizable reads share one query for the members' block heights."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable


class ReadBatcher:
    """Lets the concurrent reads of one client share a call of `read_index`.

    Each such call is a round. Only one round runs at a time.
    """

    def __init__(self, read_index: Callable[[], Awaitable[int]]) -> None:
        self._read_index, self._round = read_index, asyncio.Lock()
        self._begun = self._ended = self._height = 0

    async def height(self) -> int:
        """Returns the read index from a round that begins after this call.

        The read index is a height at which the state includes every acknowledged write.
        """
        wanted = self._begun + 1
        async with self._round:
            # The first caller to get the lock fetches the read index, and the callers that were
            # waiting with it reuse the result. If the first caller is cancelled, the next one
            # fetches the index instead.
            if self._ended < wanted:
                self._begun += 1
                self._height = await self._read_index()
                self._ended = self._begun
            return self._height


# An alias for older code: the first release called this class `Rounds`.
Rounds = ReadBatcher
