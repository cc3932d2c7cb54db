"""Fetches the pages of a topic, and chooses the gateway for each step of a long read."""

from __future__ import annotations

import math
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, TypeVar

from .failures import BehindError
from .gateway import Gateway
from .racing import race
from .trust import ProofError

if TYPE_CHECKING:
    from .reading import Reading

PAGE = 1_000
# How long a gateway may send nothing before it gets a rival: twice as long as the last step took, within these limits.
PATIENCE_S, _MAX_PATIENCE_S = 2.0, 30.0
# If a gateway needs longer than this for each entry, the next step goes to one that may be faster.
_SLOW_S = 0.005
# Gateways that have failed or were slow get another chance after this time, and whenever the read's time has doubled.
_SECOND_CHANCE_S = 10.0
_Item = TypeVar("_Item")


def topic_key(topic: bytes) -> bytes:
    """The key under which the state stores a topic's number of entries and their running hash."""
    return b"\2kv\2" + topic


class TopicPages:
    """The unproven pages of `topic`, whose wanted entries lie in the blocks up to `height`."""

    def __init__(self, reading: Reading, topic: bytes, height: int) -> None:
        self.reading, self.topic, self.height = reading, topic, height
        # The seconds for each entry in the last step of each gateway. Infinite if it did not finish that step.
        self._paces: dict[str, float] = {}
        self._patience, self._spent, self._chance_at = PATIENCE_S, 0.0, _SECOND_CHANCE_S

    async def page(self, gateway: Gateway, start: int, end: int) -> list[Any]:
        """The first of the entries from `start` to `end - 1`: at least one."""
        limit = min(end - start, PAGE)
        answer = await self.reading.ask_local(gateway, topic_read={"topic": self.topic, "from": start, "limit": limit})
        if not (entries := answer.topic_entries[:limit]):
            raise BehindError(f"{gateway.address}: it does not have entry {start} yet")
        if any(one.index != index for index, one in enumerate(entries, start)):
            raise ProofError("it sends other entries than requested")
        return list(entries)

    async def step(
        self,
        ask: Callable[[Gateway], Awaitable[list[_Item]]],
        errors: list[Exception],
        is_hopeless: Callable[[], bool] = lambda: False,
    ) -> list[_Item]:
        """The entries that `ask` gets from the first gateway that delivers. If there are none, `errors` says why."""

        async def timed(gateway: Gateway) -> list[_Item]:
            begun, self._paces[gateway.address] = time.monotonic(), math.inf
            found = await ask(gateway)
            took = time.monotonic() - begun
            self._spent += took
            if self._spent > self._chance_at:
                self._paces = {one.address: _SLOW_S for one in gateways}
                self._chance_at = 2 * self._spent
            self._paces[gateway.address] = took / len(found)
            self._patience = min(max(2 * took, PATIENCE_S), _MAX_PATIENCE_S)
            return found

        def rank(gateway: Gateway) -> tuple[int, float]:
            return gateway.invalid_answers, self._paces.get(gateway.address, math.inf if gateway.silent else _SLOW_S)

        gateways = sorted(self.reading.honest_first(), key=rank)
        return await race(gateways, timed, errors, self._patience, is_hopeless=is_hopeless) or []
