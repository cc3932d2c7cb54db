"""Asks one gateway after another, until an answer is valid. A slow gateway gets a rival, but may still finish."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, TypeVar

import grpc

from .errors import TooOldError
from .failures import BehindError, conclusion
from .gateway import METER, REQUEST_TIMEOUT_S, Gateway, Meter, NoAnswer
from .layout import LayoutError
from .trust import ProofError

if TYPE_CHECKING:
    from .reading import Reading

# If a gateway has not answered a single request after this time, the next one is asked too.
_HEDGE_DELAY_S = 0.3
# The status codes with which a gateway says that it cannot or will not give an answer.
_REFUSALS = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.UNAUTHENTICATED)
# How long gateways may be behind, and the pause before such a gateway is asked again.
_BEHIND_LIMIT_S, _RETRY_DELAY_S = 2.0, 0.05
# A gateway delivers if it sends this many bytes within the caller's patience.
_LEAST_BYTES = 8 << 10
# A liar could deliver for ever. So it gets a rival after this time anyway, and then after twice that.
_LONGEST_ALONE_S = 120.0
_Found = TypeVar("_Found")


async def first_valid(reading: Reading, ask: Callable[[Gateway], Awaitable[_Found]], wait: float) -> _Found:
    """Returns the first answer to a request that verifies. `wait` is how long `ask` lets a gateway wait for a block.

    Once all gateways have been asked and f + 1 have refused, the rest have little time to finish.
    Otherwise a gateway that sends an endless answer could hold back the refusal.
    """
    others, asked = iter(reading.honest_first()), dict[asyncio.Future[_Found], Gateway]()
    refusals, end, errors = 0, None, list[Exception]()
    try:
        while (another := next(others, None)) is not None or asked:
            pause = None
            if another is not None:
                asked[asyncio.ensure_future(ask(another))], pause = another, _HEDGE_DELAY_S
            elif refusals > reading.trust.members.faults:
                end = end or time.monotonic() + wait + REQUEST_TIMEOUT_S
                pause = max(end - time.monotonic(), 0)
            done, late = await asyncio.wait(asked, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                for task in late:
                    asked[task].silent = True
                if end is not None:
                    break
            for task in done:
                gateway = asked.pop(task)
                try:
                    return task.result()
                except (TooOldError, NoAnswer) as error:
                    refusals += isinstance(error, (TooOldError, BehindError)) or error.code in _REFUSALS
                    errors.append(error)
                except (ProofError, LayoutError) as error:
                    errors.append(gateway.caught(error))
        raise conclusion(reading, "no gateway answers", errors, lie=ProofError)
    finally:
        await cancel(asked)


async def race(
    gateways: Iterable[Gateway],
    ask: Callable[[Gateway], Awaitable[_Found]],
    errors: list[Exception],
    patience: float,
    *,
    most_bytes: float = float("inf"),
    is_hopeless: Callable[[], bool] = lambda: False,
) -> _Found | None:
    """Returns the first result of `ask`, which may make many calls. If there is none, `errors` says why.

    Another gateway joins if almost nothing has arrived for `patience` seconds, or more than `most_bytes`
    in all. Both figures then double.
    """
    meter = Meter()

    async def ask_after(pause: float, gateway: Gateway) -> _Found:
        METER.set(meter)
        await asyncio.sleep(pause)
        return await ask(gateway)

    waiting = deque((0.0, gateway) for gateway in gateways)
    asked: dict[asyncio.Future[_Found], Gateway] = {}
    begun, scale, behind_until, delivers = time.monotonic(), 1, None, False
    try:
        while (waiting or asked) and not is_hopeless():
            if waiting and not delivers:
                pause, gateway = waiting.popleft()
                asked[asyncio.ensure_future(ask_after(pause, gateway))] = gateway
            least = meter.size + _LEAST_BYTES
            done, _ = await asyncio.wait(asked, timeout=scale * patience, return_when=asyncio.FIRST_COMPLETED)
            is_endless = meter.size > scale * most_bytes or time.monotonic() > begun + scale * _LONGEST_ALONE_S
            delivers = not done and meter.size >= least and not is_endless
            if not done:
                scale *= 1 if delivers else 2
                continue
            task = done.pop()
            gateway = asked.pop(task)
            try:
                return task.result()
            except BehindError as error:
                behind_until = behind_until or time.monotonic() + _BEHIND_LIMIT_S
                if time.monotonic() < behind_until:
                    waiting.append((_RETRY_DELAY_S, gateway))
                else:
                    errors.append(error)
            except NoAnswer as error:
                errors.append(error)
            except (ProofError, LayoutError) as error:
                errors.append(gateway.caught(error))
        return None
    finally:
        await cancel(asked)


async def cancel(tasks: Iterable[asyncio.Future[_Found]]) -> None:
    """Cancels the tasks, and waits until they have ended."""
    tasks = list(tasks)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
