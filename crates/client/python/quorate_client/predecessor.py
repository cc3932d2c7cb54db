"""The ledger from which a ledger was reopened. Older blocks and receipts belong to that one."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .gateway import Gateway, NoAnswer
from .unproven import Reported
from .wire import message

if TYPE_CHECKING:
    from .reading import Reading

# How long a gateway may take to name the predecessor.
_STATUS_TIMEOUT_S = 2.0


@dataclass(frozen=True)
class Predecessor(Reported):
    """The ledger from whose last state a ledger began. Nothing proves this report.

    - `ledger`: the id of the old ledger.
    - `end_height`: the last block of the old ledger.
    - `opening_height`: the first block of the new ledger.
    """

    ledger: bytes
    end_height: int
    opening_height: int


async def named_by(gateway: Gateway) -> Predecessor | None:
    """The predecessor by the word of one gateway. Raises `NoAnswer` if it does not answer."""
    status = await gateway.call("GetStatus", message("GetStatusRequest")(), _STATUS_TIMEOUT_S)
    if not status.HasField("predecessor"):
        return None
    return Predecessor(status.predecessor.ledger_id[:32], status.predecessor.end_height, status.predecessor.opening_height)


async def agreed(reading: Reading) -> Predecessor | None:
    """The predecessor that f + 1 gateways name, or all that the client knows."""
    asked = [asyncio.ensure_future(named_by(gateway)) for gateway in reading.gateways]
    needed, named = min(reading.trust.members.faults + 1, len(asked)), Counter[Predecessor]()
    try:
        for answered, answer in enumerate(asyncio.as_completed(asked), 1):
            try:
                one = await answer
            except NoAnswer:
                one = None
            if one is not None:
                named[one] += 1
                if named[one] >= needed:
                    return one
            if named.total() + len(asked) - answered < needed:
                break
        return None
    finally:
        for task in asked:
            task.cancel()
        await asyncio.gather(*asked, return_exceptions=True)
