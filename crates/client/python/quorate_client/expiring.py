"""Asks the gateways which keys have an expiry time, for a stream that begins at some block.

Nothing proves that such a list is complete, so the client joins the lists of f + 1 gateways. It
believes an entry that all of them have, and checks every other with a proof.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Awaitable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import grpc

from .errors import ClientError
from .gateway import Gateway, NoAnswer
from .layout import LayoutError, Reader
from .racing import cancel
from .resuming import LOOK_BACK, Claim, ExpiryTimes
from .state import kv_key
from .trust import Header, ProofError
from .wire import message

if TYPE_CHECKING:
    from .reading import Reading

_PAGE, _PAGE_TIMEOUT_S = 1_000, 2.0
# How many bytes of its list the client takes from one gateway.
_MAX_BYTES = 128 << 20
# How long a gateway may be behind, and the pause before it is asked again.
_BEHIND_LIMIT_S, _RETRY_DELAY_S = 2.0, 0.05
# How many blocks before its start a new watch would rather read than ask again.
_NEAR = 16
# A proof includes the keys' values, which can be large.
_KEYS_AT_ONCE = 8


@dataclass
class Report:
    """What one gateway says.

    Together with the blocks after `base`, its claims show every key that expires after the block at
    `highest`. `time_ms` is the ledger time at its first page.
    """

    base: int = 0
    highest: int = 0
    time_ms: int = 0
    claims: set[Claim] = field(default_factory=set)


async def reports(reading: Reading, prefix: bytes, since: Header | None = None) -> list[Report]:
    """The reports of the first f + 1 gateways, or of fewer if no page comes within the client's timeout.

    Once a report is complete, only the pages of f + 1 gateways prolong the wait, since a liar's may never end.
    """
    found, heard = list[Report](), dict[str, float]()
    end = (begun := time.monotonic()) + reading.timeout
    asked = left = {asyncio.ensure_future(_report(reading, gateway, prefix, since, heard)) for gateway in reading.gateways}
    try:
        while left and len(found) < _witnesses(reading) and (pause := end - time.monotonic()) > 0:
            done, left = await asyncio.wait(left, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                with contextlib.suppress(NoAnswer, ProofError):
                    found.append(task.result())
            latest = sorted(heard.values())[-(_witnesses(reading) if found else 1) :]
            end = max(end, min(latest, default=begun) + reading.timeout)
    finally:
        await cancel(asked)
    return found[: _witnesses(reading)]


async def expiry_times(reading: Reading, prefix: bytes, start: int, early: Awaitable[list[Report]] | None) -> ExpiryTimes:
    """The expiry times for a stream that begins at `start`. `early` was asked before `start` was chosen."""
    found, since = [] if early is None else await early, None
    if (base := _base(reading, found, start, _NEAR)) is None:
        since = await _certified_before(reading, start)
        found = await reports(reading, prefix, since)
        base = _base(reading, found, start, LOOK_BACK)
    counts = Counter(claim for one in found for claim in one.claims if claim.written < start)
    claims = [claim for claim, count in counts.items() if count == _witnesses(reading)]
    doubted = [claim for claim, count in counts.items() if count < _witnesses(reading)]
    at_least = start - 1 if base is None else base
    try:
        async with asyncio.timeout(reading.timeout):
            for at in range(0, len(doubted), _KEYS_AT_ONCE):
                if not await _prove(reading, doubted[at : at + _KEYS_AT_ONCE], at_least, claims):
                    base = None
    except (ClientError, ProofError, LayoutError, TimeoutError):
        base = None
    if claims and since is None:
        since = await _certified_before(reading, start)
    time_ms = min((one.time_ms for one in found), default=0) if since is None else since.time_ms
    return ExpiryTimes(claims, base, time_ms, _witnesses(reading) <= reading.trust.members.faults)


def _witnesses(reading: Reading) -> int:
    return min(reading.trust.members.faults + 1, len(reading.gateways))


def _base(reading: Reading, found: list[Report], start: int, most: int) -> int | None:
    """The block after which a stream must begin to miss nothing, if that is at most `most` blocks before `start`."""
    bases = [one.base for one in found if one.highest < start <= one.base + 1 + most]
    return min(bases) if len(bases) == _witnesses(reading) else None


async def _certified_before(reading: Reading, start: int) -> Header | None:
    """The proven header of the block before `start`, if a gateway has it."""
    with contextlib.suppress(ClientError, ProofError, TimeoutError):
        async with asyncio.timeout(reading.timeout):
            return await reading._header(start - 1)
    return None


async def _report(reading: Reading, gateway: Gateway, prefix: bytes, since: Header | None, heard: dict[str, float]) -> Report:
    """One gateway's report. Notes the time of its last page in `heard`."""
    report, after, size, end = Report(), b"", 0, time.monotonic() + _BEHIND_LIMIT_S
    heights, may_lack = list[int](), False
    while True:
        page, lacks = await _page(reading, gateway, {"prefix": prefix, "after": after, "limit": _PAGE}, since)
        if since is not None and page.height < since.height:
            if time.monotonic() > end:
                raise NoAnswer(f"{gateway.address}: it has not reached block {since.height}")
            await asyncio.sleep(_RETRY_DELAY_S)
            continue
        heights.append(page.height)
        heard[gateway.address] = time.monotonic()
        report.time_ms, may_lack, size = report.time_ms or page.block_time_ms, may_lack or lacks, size + page.ByteSize()
        report.claims.update(Claim(one.key, one.height, one.expires_ms) for one in page.entries if one.key.startswith(prefix))
        if not page.next:
            break
        if page.next <= after or size > _MAX_BYTES:
            raise ProofError("its list has no end")
        after = page.next
    report.base, report.highest = (min(heights), max(heights)) if since is None or may_lack else (since.height, since.height)
    return report


async def _page(reading: Reading, gateway: Gateway, keys: dict[str, Any], since: Header | None) -> tuple[Any, bool]:
    """A page, and whether it may lack a key that has expired after the block `since`."""
    if since is not None:
        expiring = {"keys": keys, "height": since.height, "block_time_ms": since.time_ms}
        request = message("ReadListRequest")(expiring=expiring, asked_ms=int(time.time() * 1_000))
        try:
            answer = await gateway.call("ReadList", request, _PAGE_TIMEOUT_S)
        except NoAnswer as error:
            # Nodes of earlier versions cannot tell what has left their state.
            if error.code is not grpc.StatusCode.UNIMPLEMENTED:
                raise
        else:
            if answer.page.asked_ms != request.asked_ms:
                raise ProofError("it answers another request")
            return answer.page, answer.may_lack
    return await reading.ask_local(gateway, kv_expiring=keys), True


async def _prove(reading: Reading, doubted: list[Claim], at_least: int, claims: list[Claim]) -> bool:
    """Adds what the state shows of the doubted keys to `claims`. Returns false if one may have expired and gone."""
    state = (await reading._read([kv_key(claim.key) for claim in doubted], at_least, 0, _PAGE_TIMEOUT_S)).state
    is_settled = True
    for claim, (leaf, _) in zip(doubted, state.leaves, strict=True):
        written = None
        if leaf is not None:
            reader = Reader(leaf)
            written, _index, _value = reader.number(8), reader.number(4), reader.long()
            if not reader.is_at_end():
                claims.append(Claim(claim.key, written, reader.number(8)))
        is_settled &= written == claim.written or claim.expires_ms > state.header.time_ms
    return is_settled
