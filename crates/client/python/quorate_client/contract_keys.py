"""Lists the keys of a contract. Each page brings its own proof."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import grpc

from .failures import BehindError
from .gateway import Gateway, NoAnswer
from .lists import _PAGE_TIMEOUT_S, from_one
from .reading import Reading, _check_echo, _now_ms
from .snapshots import Items, _warn
from .state import app_key
from .trust import ProofError
from .unproven import COMPLETENESS
from .wire import message, state_from

# How many keys the client asks for at once. 0 leaves that to the gateway.
_PAGE = 0


@dataclass(frozen=True)
class _Page:
    height: int
    items: dict[bytes, bytes]
    more: bool


async def read_keys(reading: Reading, name: str, prefix: bytes, at_least: int) -> Items:
    """The keys of the contract `name` with `prefix`, from one gateway, and proven at the height `at_least` or later."""

    async def ask(gateway: Gateway) -> tuple[Items, list[int]]:
        found, heights, after = Items(), list[int](), None
        while True:
            scan = {"app": name, "prefix": prefix, "after": after, "limit": _PAGE}
            page = await _page(reading, gateway, scan, heights[0] if heights else 0)
            if page.height < at_least:
                raise BehindError(f"{gateway.address}: its last executed block is {page.height}, not yet {at_least}")
            found.update(page.items)
            heights.append(page.height)
            if not page.more:
                return found, heights
            after = max(page.items)

    found, heights = await from_one(reading, ask)
    lowest, highest = min(heights), max(heights)
    if lowest < highest:
        _warn(lowest, highest, "the gateway could not hold the state of the first page")
    return found._at(highest, lowest == highest, (COMPLETENESS,))


async def _page(reading: Reading, gateway: Gateway, scan: dict[str, Any], first_height: int) -> _Page:
    request = message("ReadListRequest")(app=scan, height=first_height, asked_ms=_now_ms())
    try:
        answer = await gateway.call("ReadList", request, _PAGE_TIMEOUT_S)
    except NoAnswer as error:
        # An earlier node lacks the method, or finds no list in the request.
        if error.code in (grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.INVALID_ARGUMENT):
            raise NoAnswer(f"{gateway.address}: its version cannot list the keys of a contract: upgrade the node") from error
        if error.code is grpc.StatusCode.FAILED_PRECONDITION:
            raise BehindError(str(error)) from error
        raise
    _check_echo(request, answer.page)
    keys = [entry.key for entry in answer.page.entries]
    if answer.page.more and not keys:
        raise ProofError("its list does not advance")
    if any(one >= other for one, other in pairwise(keys if scan["after"] is None else [scan["after"], *keys])):
        raise ProofError("its list is not in order")
    if not all(key.startswith(scan["prefix"]) for key in keys):
        raise ProofError("it sends other names than requested")
    await reading._learn(gateway, answer.proof.header.epoch)
    state = state_from(answer.proof)
    state.verify(reading.trust, [app_key(scan["app"], key) for key in keys])
    items = {key: value for key, (value, _) in zip(keys, state.leaves, strict=True) if value is not None}
    if len(items) < len(keys):
        raise ProofError("it lists a key that the certified state lacks")
    return _Page(state.header.height, items, answer.page.more)
