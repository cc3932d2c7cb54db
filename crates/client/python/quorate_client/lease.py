"""Leases: named locks that expire. A lease has one holder at a time, so it can elect a leader.

A lease ends when the ledger's time reaches its deadline, or when the holder releases it. The ledger
decides who holds a lease. A holder may use the lease to protect work outside the ledger. It must
then watch its own clock, and stop that work before the ledger grants the lease to another process.
The holder is safe if it stops no later than `Held.until`, provided that clocks differ by less than
the ledger's `max-clock-skew`.

A lease can also end while the holder's machine is suspended. The holder notices the suspension.
But a process that was stopped, or whose virtual machine was paused, may keep working after its
lease has expired. Only a fencing token can stop that process from doing harm. The token is a number
that grows with each new holder. The protected resource remembers the highest token so far, and
refuses lower ones. If the resource is the ledger itself, `Held.guard` makes the ledger check the
token.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from . import system
from .checks import check_operations, milliseconds
from .errors import InputError, QuorateError
from .genesis import Genesis
from .outcome import Committed, Failed, Outcome, Refused, Rejected, Unknown, error_for
from .transaction import Acquire, Guard, Lease, Operation, Release
from .waiting import Line, line_for

if TYPE_CHECKING:
    from .aio import AsyncClient

# Ledger time may run ahead of real time by up to `_SKEW_FACTOR` * `max-clock-skew`. A holder
# therefore stops at least that long before its lease would end.
_SKEW_FACTOR = 4
# After an attempt without a final outcome, a process pauses for `_RETRY_DELAY_S`. It gives up after
# `_MAX_REFUSALS` refusals in a row.
_RETRY_DELAY_S, _MAX_REFUSALS = 0.2, 3
# How often a holder renews within the time that the lease lasts, and how long it waits for a release.
_RENEWALS, _RELEASE_WAIT_S = 6, 1.0
_MAX_ABOUT_BYTES = 255
# Every `_CLOCK_INTERVAL_S`, the holder of a lease checks whether the machine was suspended. It
# compares two clocks, of which only one keeps running during a suspension. The clocks tick at
# different moments, so the holder ignores differences below `_SHORTEST_SUSPENSION_S`.
_CLOCK_INTERVAL_S, _SHORTEST_SUSPENSION_S = 0.2, 0.05


class LeaseHeldError(QuorateError, TimeoutError):
    """Another process still held the lease when the `wait` time ran out.

    `by` is that process's lease, or `None` if the client's roles lack the right to read it.
    """

    code = "Q0418"

    def __init__(self, name: bytes, by: Lease | None) -> None:
        holder = "another process" if by is None else f"{by.about.decode(errors='replace')!r} with fence {by.fence}"
        super().__init__(f"{name!r} is held by {holder}")
        self.by = by


class LeaseLostError(QuorateError):
    """The lease could not be renewed in time, or another process has it.

    `AsyncClient` cancels the body of the `async with` statement before it raises this error.
    `Client` raises it only after the body of the `with` statement has run to its end.
    """

    code = "Q0419"


class LeaseTimeoutError(QuorateError, TimeoutError):
    """The `wait` time ran out before the ledger granted or refused the lease."""

    code = "Q0504"


class LeaseRefusedError(QuorateError, ValueError):
    """The ledger refuses to grant the lease to this client, or the gateways refuse its connections."""


# How far the clock with suspensions is known to be ahead of `time.monotonic`, and the sum of its jumps forward.
# They form one value, so that threads which notice the same jump count it once.
_known = (system.clock_with_suspensions() - time.monotonic(), 0.0)


def _suspended() -> float:
    """The total time that this machine has spent suspended since the import of this module, in seconds.

    A holder needs this figure because `time.monotonic` can stand still during a suspension, while the
    lease's time keeps running. Only Linux has a clock that measures suspensions. Elsewhere, every jump
    forward of the wall clock counts as one, and a jump back takes nothing away. Jitter is filtered out,
    so the result changes only after another suspension.
    """
    global _known
    ahead, total = _known
    # The thread may be delayed between two readings, so they give only bounds.
    before, reading, after = time.monotonic(), system.clock_with_suspensions(), time.monotonic()
    least, most = reading - after, reading - before
    if least > ahead + _SHORTEST_SUSPENSION_S or most < ahead - _SHORTEST_SUSPENSION_S:
        total += max(least - ahead, 0.0)
        _known = least, total
    return total


class Held:
    """A lease that this process holds or is trying to acquire."""

    def __init__(self, ledger: AsyncClient, name: bytes, lasts: float, about: str) -> None:
        least, most = max(2 * _margin(ledger.trust.genesis), 1.0), 86_400.0
        if not least <= milliseconds(lasts, "the time that a lease lasts") / 1_000 <= most:
            raise InputError(f"a lease must last {least} s to {most} s here")
        self.name, self.fence = name, 0
        self._until, self._suspended_before = 0.0, _suspended()
        self._ledger, self._lasts, self._holder = ledger, lasts, secrets.token_bytes(16)
        self._about = about.encode()[:_MAX_ABOUT_BYTES]
        # Why the last renewal did not commit, and since when the present one awaits its outcome.
        self._problem = ""
        self._renewing_since: float | None = None
        # How many attempts to take the lease have committed, or still may.
        self._open_attempts = 0
        check_operations([self._wanted()])

    @property
    def until(self) -> float:
        """The `time.monotonic` deadline by which the holder must stop acting, unless it renews the lease.

        Each suspension of the machine makes this time earlier. Except on Linux, so does a wall clock that is set forward.
        """
        return self._until - max(0.0, _suspended() - self._suspended_before)

    def holds(self) -> bool:
        """Whether the holder may still rely on the lease, according to this machine's clock."""
        return time.monotonic() < self.until

    @property
    def guard(self) -> Guard:
        """An operation that fails if this lease has ended. Put it first in a transaction."""
        return Guard(self.name, self.fence)

    def _lost(self, what: str) -> LeaseLostError:
        return LeaseLostError(f"{self.name!r} {what}: {self._ledger._lockout() or self._problem or self._delay()}")

    def _delay(self) -> str:
        """Why the lease was not renewed, although no renewal has failed."""
        if self._renewing_since is None or self._renewing_since >= self.until:
            return "no renewal began in time, because this process was suspended or its event loop was blocked"
        silent = ", ".join(gateway.address for gateway in self._ledger.gateways if gateway.silent)
        why = f"no answer from {silent}" if silent else "the ledger is slow or has no quorum, which `quorate why` shows"
        return f"the renewal had no known outcome after {self.until - self._renewing_since:.1f} s: {why}"

    def _wanted(self) -> Acquire:
        return Acquire(self.name, self._holder, int(self._lasts * 1_000), self._about)

    async def _acquire(self, *before: Operation) -> Outcome:
        asked, suspended, wall = time.monotonic(), _suspended(), self._ledger.now()
        outcome = await self._ledger.execute([*before, self._wanted()])
        if isinstance(outcome, Committed) and isinstance(lease := outcome.outputs[-1], Lease):
            self.fence = lease.fence
            margin = _margin(self._ledger.trust.genesis)
            # The lease starts at the timestamp of the block that grants it. If a faulty primary
            # backdates that block, the lease ends earlier than the requested duration suggests. So
            # also cap the holder's deadline by `expires_ms`, the end that the ledger recorded.
            kept = lease.expires_ms / 1_000 - wall - margin / 2
            self._until = asked + min(self._lasts - max(margin, self._lasts / 5), kept)
            self._suspended_before = suspended
        return outcome

    async def take(self, wait: float | None) -> None:
        """Acquires the lease, waiting up to `wait` seconds for it to become free.

        On any error, releases the lease in case the ledger has granted it.
        """
        end = None if wait is None else time.monotonic() + wait
        try:
            with line_for(self._ledger, self.name) as line:
                async with contextlib.AsyncExitStack() as turn:
                    # A task whose turn does not come in time still gets one attempt, unless the lease is held.
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(wait):
                            await turn.enter_async_context(line.turn)
                    await self._take(line, end)
        except BaseException:
            if self._open_attempts:
                await self.give_back()
            raise

    async def _take(self, line: Line, end: float | None) -> None:
        refusals = 0
        while not self.holds():
            if line.is_held:
                await self._wait(line, end)
            self._open_attempts += 1
            outcome = await self._acquire()
            self._open_attempts -= not isinstance(outcome, (Committed, Refused, Unknown))
            refusals = refusals + 1 if isinstance(outcome, Refused) else 0
            if (isinstance(outcome, Failed) and outcome.reason == "lease-held") or (
                isinstance(outcome, Committed) and self.holds()
            ):
                line.note(outcome)
            elif isinstance(outcome, (Failed, Rejected)) or (isinstance(outcome, Refused) and refusals >= _MAX_REFUSALS):
                refused = LeaseRefusedError(f"the ledger refuses the lease: the transaction {outcome}")
                raise refused._coded(outcome.code) from error_for(outcome)
            elif isinstance(outcome, Unknown) and (why := self._ledger._lockout()):
                raise LeaseRefusedError(f"the gateways refuse the client: {why}")
            else:
                if end is not None and time.monotonic() > end:
                    late = "the lease was granted, but by this machine's clock it is nearly over"
                    why = late if isinstance(outcome, Committed) else f"the ledger did not decide: the transaction {outcome}"
                    raise LeaseTimeoutError(why)
                await asyncio.sleep(_RETRY_DELAY_S)

    async def _wait(self, line: Line, end: float | None) -> None:
        if end is None or time.monotonic() < end:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if end is None else end - time.monotonic()):
                    return await line.wait(self._holder, self._lasts)
        raise LeaseHeldError(self.name, line.lease)

    async def keep(self, renewed: Callable[[float], None]) -> None:
        """Renews the lease until it is lost. Calls `renewed` with each new deadline."""
        pause = self._lasts / _RENEWALS
        while self.holds():
            await asyncio.sleep(pause)
            self._renewing_since, pause = time.monotonic(), _RETRY_DELAY_S
            try:
                outcome = await self._acquire(self.guard)
            except (QuorateError, OSError) as error:
                self._problem = f"the renewal could not be sent: {error}"
                continue
            self._problem = "" if outcome else f"the renewal {outcome}"
            if isinstance(outcome, Failed):
                self._until = 0.0
            elif isinstance(outcome, Committed):
                pause, self._renewing_since = self._renewing_since + self._lasts / _RENEWALS - time.monotonic(), None
            renewed(self.until)

    async def notice_suspensions(self, ends_sooner: Callable[[float], None]) -> None:
        """Calls `ends_sooner` with the new deadline whenever the machine resumes from a suspension."""
        before = self._suspended_before
        while True:
            await asyncio.sleep(_CLOCK_INTERVAL_S)
            if (suspended := _suspended()) - before > _SHORTEST_SUSPENSION_S:
                before = suspended
                ends_sooner(self.until)

    async def give_back(self) -> None:
        """Releases the lease, so that others can take it at once.

        If the release fails, the lease lasts until it expires.
        """
        self._until = 0.0
        with contextlib.suppress(Exception):
            _ = await self._ledger.execute([Release(self.name, self._holder)], timeout=_RELEASE_WAIT_S)


def _margin(genesis: Genesis) -> float:
    return _SKEW_FACTOR * genesis.max_clock_skew_ms / 1_000


@contextlib.asynccontextmanager
async def lock(ledger: AsyncClient, name: bytes, lasts: float, about: str, wait: float | None) -> AsyncIterator[Held]:
    """Holds the lease during an `async with` block. Cancels the block if the lease is lost."""
    held = Held(ledger, name, lasts, about)
    await held.take(wait)
    try:
        # `held.until` can serve as the event loop's deadline, because both use `time.monotonic`.
        async with asyncio.timeout_at(held.until) as limit:
            watching = [
                asyncio.ensure_future(held.keep(limit.reschedule)),
                asyncio.ensure_future(held.notice_suspensions(limit.reschedule)),
            ]
            try:
                yield held
            finally:
                for task in watching:
                    task.cancel()
                await asyncio.gather(*watching, return_exceptions=True)
    except TimeoutError:
        if not limit.expired():
            raise
        raise held._lost("is no longer held") from None
    finally:
        await held.give_back()
