"""Receives blocks from the gateway that delivers them soonest.

A gateway that is slow on purpose looks just like a slow link with a large block. So the client does
not interrupt a stream that is behind. It lets a second gateway race against the first, and keeps
the one that delivers sooner. A connection that a firewall has dropped looks the same, so the rival
gets a new connection, if need be to the same gateway.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import grpc

from .causes import cause_of
from .failures import lockout, says_removed
from .gateway import DOWNLOAD_LIMIT_S, Gateway, NoAnswer, describe
from .layout import LayoutError
from .trust import MAX_LINKED_WINDOWS, ProofError
from .wire import message

if TYPE_CHECKING:
    from .blocks import Block
    from .reading import Reading

# Each time the caller has waited this long for blocks in total, the client asks the gateways how far
# they are. A block that arrives does not reset this time.
_PERIOD_S = 2.0
# A race costs bandwidth. So while a stream stays behind, the number of periods between two races
# doubles, up to this limit.
_MAX_RACE_INTERVAL = 4
# If a gateway has no rival, it races against itself. Each further stream from it waits this many times
# longer. On a slow link, the first waits for up to `_MAX_PATIENCE_S`.
_PATIENCE_FACTOR, _MAX_PATIENCE_S = 16, 60.0
# If a stream ends within this time after it was opened, the client assumes that the gateway has
# failed. A stream that ran longer can end even if the gateway works correctly. For example, on a
# private ledger a stream ends when its access token expires.
_SHORT_STREAM_S = 10.0
# How long a stream's connection may ignore a probe while the gateways refuse new connections.
_LOCKED_OUT_S = 5.0
# The ways in which a stream ends when its gateway stops or cannot be reached.
_PASSING = (None, grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def others_with(client: Reading, statuses: dict[str, Any], gateway: Gateway, height: int) -> list[str]:
    """The addresses of the other gateways that claim to have the block at `height`.

    Returns no address unless f + 1 make that claim, so that at least one of them is honest. If the
    client knows fewer than f + 1 other gateways, all of them must make it.
    """
    others = {address: status for address, status in statuses.items() if address != gateway.address}
    have = [address for address, status in others.items() if not isinstance(status, str) and status.certified >= height]
    return have if len(have) >= min(client.trust.members.faults + 1, len(others)) else []


class _Feed:
    """One gateway's stream of blocks."""

    def __init__(self, client: Reading, gateway: Gateway, height: int, parent: bytes) -> None:
        self._client, self.gateway, self._height, self._parent = client, gateway, height, parent
        self.stream = gateway.stream("Subscribe", message("SubscribeRequest")(from_height=height))
        self._opened = time.monotonic()
        self._had_token = gateway.access is not None and gateway.access.is_needed
        self._reading: asyncio.Future[list[Block] | NoAnswer | ProofError] | None = None
        # For how long the gateway has owed a block that other gateways have.
        self.late_s = 0.0

    def reading(self) -> asyncio.Future[list[Block] | NoAnswer | ProofError]:
        """The task that reads the next proven blocks. It goes on if the caller stops waiting."""
        if self._reading is None:
            self._reading = asyncio.ensure_future(self._read())
        return self._reading

    def take(self) -> list[Block] | NoAnswer | ProofError | None:
        """The next proven blocks, or the reason why no more will come; `None` if the read is not done."""
        if self._reading is None or not self._reading.done():
            return None
        reading, self._reading = self._reading, None
        if reading.cancelled():
            return NoAnswer(f"{self.gateway.address}: {self.gateway.mistake or 'the connection was closed'}")
        return reading.result()

    def is_opening(self) -> bool:
        """Whether the stream waits for its connection, and has time left."""
        return not self.stream.has_begun and time.monotonic() < self._opened + self._client.timeout

    def may_reopen(self, error: NoAnswer) -> bool:
        """Whether the client should ask the same gateway again, after the stream ended with `error`."""
        if self.gateway.sends_token_next(error, self._had_token):
            return True
        return not (self.late_s or self.gateway.mistake) and time.monotonic() > self._opened + _SHORT_STREAM_S

    def close(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
        self.stream.cancel()

    async def _read(self) -> list[Block] | NoAnswer | ProofError:
        # Return errors without their tracebacks, which would keep gRPC objects alive (see forks.py).
        try:
            return await self._proven()
        except grpc.aio.AioRpcError as error:
            return NoAnswer(f"{self.gateway.address}: {describe(error)}", error.code(), cause_of("Subscribe", error))
        except NoAnswer as error:
            return error.with_traceback(None)
        except (ProofError, LayoutError) as error:
            return ProofError(f"{self.gateway.address}: {error}")

    async def _proven(self) -> list[Block]:
        """Reads blocks until one has a certificate, which also proves the blocks before it."""
        found: list[Block] = []
        while len(found) <= MAX_LINKED_WINDOWS * self._client.trust.genesis.window:
            wire = await self.stream.read()
            if wire is grpc.aio.EOF:
                raise NoAnswer(f"{self.gateway.address}: it ended the stream")
            if wire is None:
                raise ProofError("an answer that cannot be read")
            block = await self._client.checked_block(self.gateway, wire, self._height)
            if self._parent and self._parent != block.header.parent:
                raise ProofError(f"its block {self._height} does not follow the previous one")
            self._height, self._parent = self._height + 1, block.header.hash
            if block.signers:
                return [*(replace(one, signers=block.signers) for one in found), block]
            found.append(block)
        raise ProofError("it sends blocks without certificates")


class Feeds:
    """The streams that deliver the blocks from one height on."""

    def __init__(self, client: Reading, height: int) -> None:
        self._client = client
        # The height of the next block, and the hash of the block before it.
        self.height, self._parent = height, b""
        # The open streams. The one that delivered the last block comes first.
        self._feeds: list[_Feed] = []
        # When each address last got a stream, so that all gateways take their turn in the races.
        self._opened: dict[str, float] = {}
        # How long the caller has waited in this period, and whether a block has arrived.
        self._waited, self._has_advanced = 0.0, False
        # The task that asks the gateways for their heights, between two periods.
        self._statuses: asyncio.Future[dict[str, Any]] | None = None
        # How many periods lie between the last race and the next, and how many of them are left.
        self._race_interval, self._next_race = 1, 0
        # How long the caller has waited since the last block, and for how much of that time the
        # gateway in the lead has claimed to have the next.
        self._stalled_s = self._owed_s = 0.0
        # How long a gateway may owe a block before it must race against itself.
        self._patience_s = _PERIOD_S
        # When a gateway with an open stream last reported its status.
        self.served = 0.0

    async def receive(self, failures: dict[str, NoAnswer | ProofError]) -> list[Block]:
        """Waits for the next proven blocks. If the wait is cancelled, no block is lost.

        Adds the gateways that fail to `failures`, by address. Returns no block if all have failed.
        """
        while True:
            if not self._feeds:
                left = [gateway for gateway in self._client.honest_first() if gateway.address not in failures]
                if not left:
                    return []
                self._feeds.append(self._open(left[0]))
            await self._wait()
            blocks = [block for feed in list(self._feeds) for block in self._take(feed, failures)]
            if self._feeds and self._statuses is not None and self._statuses.done():
                self._compare(self._statuses, failures)
            if blocks:
                return blocks

    def close(self) -> None:
        """Closes all streams, and drops the blocks that no certificate has proven yet."""
        if self._statuses is not None:
            self._statuses.cancel()
        for feed in self._feeds:
            feed.close()
        self._feeds, self._statuses = [], None

    def _open(self, gateway: Gateway) -> _Feed:
        self._opened[gateway.address] = time.monotonic()
        return _Feed(self._client, gateway, self.height, self._parent)

    async def _wait(self) -> None:
        """Waits until a stream has news, the statuses have arrived, or the period is over."""
        if self._statuses is None and self._waited >= _PERIOD_S:
            if self._has_advanced:
                for loser in [feed for feed in self._feeds[1:] if not feed.is_opening()]:
                    loser.close()
                    self._feeds.remove(loser)
            self._has_advanced, self._next_race = False, max(self._next_race - 1, 0)
            self._statuses = asyncio.ensure_future(self._survey())
        tasks: list[asyncio.Future[Any]] = [feed.reading() for feed in self._feeds]
        pause = _PERIOD_S - self._waited if self._statuses is None else None
        if self._statuses is not None:
            tasks.append(self._statuses)
        begun = time.monotonic()
        try:
            await asyncio.wait(tasks, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._waited += time.monotonic() - begun
            self._stalled_s += time.monotonic() - begun

    async def _survey(self) -> dict[str, Any]:
        """Asks the gateways for their statuses. If they refuse the client, ends the streams that are dead."""
        statuses = await self._client.status()
        if lockout(self._client.gateways, self._client.trust.members.faults):
            for feed in list(self._feeds):
                if await feed.stream.is_dead(_LOCKED_OUT_S):
                    feed.close()
        return statuses

    def _take(self, feed: _Feed, failures: dict[str, NoAnswer | ProofError]) -> list[Block]:
        """The blocks that `feed` has received and that no other stream has delivered yet."""
        found = feed.take()
        if isinstance(found, list):
            feed.late_s = 0.0
            blocks = [block for block in found if block.header.height >= self.height]
            if not blocks:
                return []
            if not self._parent or self._parent == blocks[0].header.parent:
                self.height, self._parent, self._has_advanced = self.height + len(blocks), blocks[-1].header.hash, True
                if feed is self._feeds[0] and self._owed_s > _PERIOD_S:
                    # The connection was only slow. Spare the link a second copy of each large block.
                    self._patience_s = min(max(self._patience_s, 2 * self._owed_s), _MAX_PATIENCE_S)
                self._stalled_s = self._owed_s = 0.0
                self._feeds.sort(key=lambda other: other is not feed)
                return blocks
            found = ProofError(f"{feed.gateway.address}: its block {self.height} does not follow the previous one")
        if isinstance(found, NoAnswer) and feed.may_reopen(found):
            feed.close()
            self._feeds[self._feeds.index(feed)] = self._open(feed.gateway)
        elif found is not None:
            self._fail(feed, found, failures)
        return []

    def _fail(self, feed: _Feed, why: NoAnswer | ProofError, failures: dict[str, NoAnswer | ProofError]) -> None:
        feed.close()
        self._feeds.remove(feed)
        feed.gateway.invalid_answers += isinstance(why, ProofError)
        failures[feed.gateway.address] = why
        # If the gateway was racing, it has shown nothing about the others.
        self._next_race = 0
        if self._feeds and says_removed(why):
            self._waited = _PERIOD_S

    def _compare(self, statuses: asyncio.Future[dict[str, Any]], failures: dict[str, NoAnswer | ProofError]) -> None:
        """Begins the next period. If other gateways have the next block, one of them joins the race."""
        self._statuses, self._waited = None, 0.0
        found = {} if statuses.cancelled() else statuses.result()
        self._review(found, failures)
        if not self._feeds:
            return
        lead = self._feeds[0].gateway
        ahead = others_with(self._client, found, lead, self.height)
        if self._stalled_s >= _PERIOD_S and getattr(found.get(lead.address), "certified", 0) >= self.height:
            self._owed_s += _PERIOD_S
            own = sum(feed.gateway is lead for feed in self._feeds)
            if self._owed_s >= self._patience_s * _PATIENCE_FACTOR ** (own - 1) and not set(ahead) - failures.keys():
                self._race(lead)
        if not ahead:
            self._race_interval, self._next_race = 1, 0
            return
        for feed in list(self._feeds):
            feed.late_s += _PERIOD_S
            if feed.late_s > DOWNLOAD_LIMIT_S:
                self._fail(feed, NoAnswer(f"{feed.gateway.address}: other gateways have more blocks"), failures)
        free = set(ahead) - failures.keys() - {feed.gateway.address for feed in self._feeds}
        if free and not self._next_race:
            rivals = (gateway for gateway in self._client.honest_first() if gateway.address in free)
            self._race(min(rivals, key=lambda gateway: self._opened.get(gateway.address, 0.0)))
            self._race_interval = min(2 * self._race_interval, _MAX_RACE_INTERVAL)
            self._next_race = self._race_interval

    def _race(self, gateway: Gateway) -> None:
        gateway.retire_streams()
        self._feeds.append(self._open(gateway))
        # Only what arrives from now on decides the race.
        self._has_advanced = False

    def _review(self, statuses: dict[str, Any], failures: dict[str, NoAnswer | ProofError]) -> None:
        """Takes back the gateways that have returned, and gives up streams that will never begin."""
        up = {address for address, status in statuses.items() if not isinstance(status, str)}
        for address in up & failures.keys():
            if isinstance(why := failures[address], NoAnswer) and why.code in _PASSING:
                del failures[address]

        def silence(address: str) -> NoAnswer:
            return NoAnswer(str(statuses.get(address, f"{address}: it does not answer")), grpc.StatusCode.DEADLINE_EXCEEDED)

        for feed in list(self._feeds):
            if feed.gateway.address in up:
                self.served = time.monotonic() if feed.stream.has_begun else self.served
            elif not feed.stream.has_begun and (up or failures or not feed.is_opening()) and self._stalled_s >= _PERIOD_S:
                self._fail(feed, silence(feed.gateway.address), failures)
        if not up and not self._feeds:
            # Trying the other silent ones in turn would only delay the error.
            failures.update({address: silence(address) for address in statuses.keys() - failures.keys()})
