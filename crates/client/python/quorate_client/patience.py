"""Decides how long a client waits for gateways that have not answered.

A connection that is slow to open looks like a dead gateway. So the client gives up early on a gateway only
if enough others answer. Otherwise only its timeout ends the wait.
"""

from __future__ import annotations

import asyncio
import time
import weakref
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from .reading import Reading

# If enough gateways have begun to answer during a wait, the rest get this long to follow.
_GRACE_S = 0.5
_Found = TypeVar("_Found")


class Patience:
    def __init__(self, client: Reading) -> None:
        # Gateways must not keep alive a client that nobody closes.
        self._client = weakref.ref(client)

    def has_too_few(self) -> bool:
        """Whether fewer than f + 1 gateways answer. A client that knows at most 2f cannot count on so many."""
        if (client := self._client()) is None:
            return False
        faults = client.trust.members.faults
        return sum(one.is_answering for one in client.gateways) < max(min(faults + 1, len(client.gateways) - faults), 1)

    def extensions(self, begun: float, timeout: float) -> Iterator[float]:
        """The timeouts for the repetitions of a call that began at `begun`, and has exceeded `timeout`."""
        client = self._client()
        return _extensions(self.has_too_few, timeout, begun + (client.timeout if client else 0))

    async def briefly(self, work: Callable[[], Awaitable[_Found]], seconds: float, longest: float) -> _Found:
        """Raises `TimeoutError` if `work` takes more than `seconds`. Repeats it up to `longest` while connections open."""
        extensions, seconds = _extensions(self._awaits_connections, seconds, time.monotonic() + longest), min(seconds, longest)
        while True:
            try:
                async with asyncio.timeout(seconds):
                    return await work()
            except TimeoutError:
                if not (seconds := next(extensions, 0)):
                    raise

    def _awaits_connections(self) -> bool:
        return (client := self._client()) is not None and any(one.is_opening for one in client.gateways) and self.has_too_few()


def _extensions(is_needed: Callable[[], bool], timeout: float, end: float) -> Iterator[float]:
    has_waited = False
    while (left := end - time.monotonic()) > 0 and is_needed():
        has_waited, timeout = True, 2 * timeout
        yield min(timeout, left)
    if has_waited and left > 0:
        yield min(_GRACE_S, left)
