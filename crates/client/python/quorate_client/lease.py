"""Leases: named locks that expire. A lease has one holder at a time, so it can elect a leader.

A lease ends when the ledger's time reaches its deadline, or when the holder releases it. The ledger
decides who holds a lease. A holder may use the lease to protect work outside the ledger. It must
then watch its own clock, and stop that work before the ledger grants the lease to another process.
The holder is safe if it stops no later than `Held.until`, provided that clocks differ by less than
the ledger's `max-clock-skew`.

A lease can also end while the holder's machine is suspended. On Linux, the holder notices the
suspension. But a process that was stopped, or whose virtual machine was paused, may keep working
after its lease has expired. Only a fencing token can stop that process from doing harm. The token
is a number that grows with each new holder. The protected resource remembers the highest token so
far, and refuses lower ones. If the resource is the ledger itself, `Held.guard` makes the ledger
check the token.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Protocol

from .checks import check_operations, milliseconds
from .errors import InputError, QuorateError
from .genesis import Genesis
from .outcome import Committed, Failed, MissingRightError, Outcome, Refused, Rejected, Unknown, error_for
from .transaction import Acquire, Guard, Lease, Operation, Release
from .trust import Trust

# Ledger time may run ahead of real time by up to `_SKEW_FACTOR` * `max-clock-skew`. A holder
# therefore stops at least that long before its lease would end.
_SKEW_FACTOR = 4
# A process that waits for a lease asks every `_POLL_INTERVAL_S` whether the lease is free. After an
# attempt without a final outcome, the process pauses for `_RETRY_DELAY_S`. It gives up after
# `_MAX_REFUSALS` refusals in a row.
_POLL_INTERVAL_S, _RETRY_DELAY_S, _MAX_REFUSALS = 1.0, 0.2, 3
_MAX_ABOUT_BYTES = 255
# Every `_CLOCK_INTERVAL_S`, the holder of a lease checks whether the machine was suspended. It
# compares two clocks, of which only one keeps running during a suspension. It cannot read both at
# the same instant, and the delay between the readings looks like a short suspension. The holder
# therefore ignores differences below `_SHORTEST_SUSPENSION_S`.
_CLOCK_INTERVAL_S, _SHORTEST_SUSPENSION_S = 0.2, 0.05


class LeaseHeldError(QuorateError, TimeoutError):
    """Another process still held the lease when the `wait` time ran out.

    `by` is that process's lease, or `None` if the client's roles lack the right to read it.
    """

    def __init__(self, name: bytes, by: Lease | None) -> None:
        holder = "another process" if by is None else f"{by.about.decode(errors='replace')!r} with fence {by.fence}"
        super().__init__(f"{name!r} is held by {holder}")
        self.by = by


class LeaseLostError(QuorateError):
    """The lease could not be renewed in time, or another process has it.

    `AsyncClient` cancels the body of the `async with` statement before it raises this error.
    `Client` raises it only after the body of the `with` statement has run to its end.
    """


class LeaseTimeoutError(QuorateError, TimeoutError):
    """The `wait` time ran out before the ledger granted or refused the lease."""


class LeaseRefusedError(QuorateError, ValueError):
    """The ledger refuses to grant the lease to this client, or the gateways refuse its connections."""


_known_suspended_s = 0.0


def _suspended() -> float:
    """The total time that this machine has spent suspended since boot, in seconds.

    A holder needs this figure because `time.monotonic` stands still during a suspension, while the
    lease's time keeps running. Only Linux has a clock that measures suspensions; elsewhere the
    result is 0. Jitter is filtered out, so the result changes only after another suspension.
    """
    global _known_suspended_s
    clock = getattr(time, "CLOCK_BOOTTIME", None)
    awake = time.monotonic()
    reading = 0.0 if clock is None else time.clock_gettime(clock) - awake
    if reading - _known_suspended_s > _SHORTEST_SUSPENSION_S:
        _known_suspended_s = reading
    return _known_suspended_s


class _Ledger(Protocol):
    @property
    def trust(self) -> Trust: ...

    def now(self) -> float: ...

    def _lockout(self) -> str: ...

    async def execute(self, operations: Sequence[Operation], timeout: float | None = None) -> Outcome: ...


class Held:
    """A lease that this process holds or is trying to acquire."""

    def __init__(self, ledger: _Ledger, name: bytes, lasts: float, about: str) -> None:
        least, most = max(2 * _margin(ledger.trust.genesis), 1.0), 86_400.0
        if not least <= milliseconds(lasts, "the time that a lease lasts") / 1_000 <= most:
            raise InputError(f"a lease must last {least} s to {most} s here")
        self.name, self.fence = name, 0
        self._until, self._suspended_before = 0.0, _suspended()
        self._ledger, self._lasts, self._holder = ledger, lasts, secrets.token_bytes(16)
        self._about = about.encode()[:_MAX_ABOUT_BYTES]
        # Why the last renewal did not commit.
        self._problem = ""
        check_operations([self._wanted()])

    @property
    def until(self) -> float:
        """The `time.monotonic` deadline by which the holder must stop acting, unless it renews the lease.

        On Linux, each suspension of the machine makes this time earlier.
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
        why = self._ledger._lockout() or self._problem
        return LeaseLostError(f"{self.name!r} {what}: {why}" if why else f"{self.name!r} {what}")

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
        try:
            await self._take(wait)
        except BaseException as error:
            # The ledger may have granted the lease despite the error, so release the lease. That
            # needs the same right.
            if not isinstance(error.__cause__, MissingRightError):
                await self.give_back()
            raise

    async def _take(self, wait: float | None) -> None:
        end = None if wait is None else time.monotonic() + wait
        refusals = 0
        while not self.holds():
            outcome = await self._acquire()
            refusals = refusals + 1 if isinstance(outcome, Refused) else 0
            if isinstance(outcome, Failed) and outcome.reason == "lease-held":
                by = next((output for output in outcome.outputs if isinstance(output, Lease)), None)
                left = _POLL_INTERVAL_S if by is None else by.expires_ms / 1_000 - self._ledger.now()
                pause = min(max(left, 0.05), _POLL_INTERVAL_S)
                if end is not None and time.monotonic() + pause > end:
                    raise LeaseHeldError(self.name, by)
                await asyncio.sleep(pause)
            elif isinstance(outcome, (Failed, Rejected)) or (isinstance(outcome, Refused) and refusals >= _MAX_REFUSALS):
                raise LeaseRefusedError(f"the ledger refuses the lease: the transaction {outcome}") from error_for(outcome)
            elif isinstance(outcome, Unknown) and (why := self._ledger._lockout()):
                raise LeaseRefusedError(f"the gateways refuse the client: {why}")
            elif not self.holds():
                if end is not None and time.monotonic() > end:
                    late = "the lease was granted, but by this machine's clock it is nearly over"
                    why = late if isinstance(outcome, Committed) else f"the ledger did not decide: the transaction {outcome}"
                    raise LeaseTimeoutError(why)
                await asyncio.sleep(_RETRY_DELAY_S)

    async def keep(self, renewed: Callable[[float], None]) -> None:
        """Renews the lease until it is lost. Calls `renewed` with each new deadline."""
        pause = self._lasts / 3
        while self.holds():
            await asyncio.sleep(pause)
            outcome = await self._acquire(self.guard)
            self._problem = "" if outcome else f"the renewal {outcome}"
            if isinstance(outcome, Failed):
                self._until = 0.0
            pause = self._lasts / 3 if isinstance(outcome, Committed) else _RETRY_DELAY_S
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
            _ = await self._ledger.execute([Release(self.name, self._holder)], timeout=_POLL_INTERVAL_S)


def _margin(genesis: Genesis) -> float:
    return _SKEW_FACTOR * genesis.max_clock_skew_ms / 1_000


@contextlib.asynccontextmanager
async def lock(ledger: _Ledger, name: bytes, lasts: float, about: str, wait: float | None) -> AsyncIterator[Held]:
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
