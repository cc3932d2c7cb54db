"""Lets concurrent linearizable reads share one request for the members' heights."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable


class ReadBatcher:
    """Groups the reads of one client into rounds. One round runs at a time."""

    def __init__(self, read_index: Callable[[], Awaitable[int]]) -> None:
        self._read_index, self._round = read_index, asyncio.Lock()
        self._begun = self._ended = self._height = 0

    async def height(self) -> int:
        """Returns the read index from a round that begins after this call.

        The read index is a height at which the state includes every acknowledged write.
        """
        wanted = self._begun + 1
        async with self._round:
            # The first waiting caller runs the round for all others. If that caller is cancelled,
            # the next caller runs a new round.
            if self._ended < wanted:
                self._begun += 1
                self._height = await self._read_index()
                self._ended = self._begun
            return self._height


# The name of this class in the first release.
Rounds = ReadBatcher
