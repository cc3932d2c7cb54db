"""Keeps long computations from blocking the event loop, which also renews the client's locks."""

from __future__ import annotations

import asyncio
import time

# How long a computation may run before other tasks get their turn.
_TURN_S = 0.005


class Breaks:
    """The breaks of one computation. Await `take` between its steps."""

    def __init__(self) -> None:
        self._due = time.monotonic() + _TURN_S

    async def take(self) -> None:
        """Lets other tasks run, unless the last break was only a moment ago."""
        if time.monotonic() >= self._due:
            await asyncio.sleep(0)
            self._due = time.monotonic() + _TURN_S
