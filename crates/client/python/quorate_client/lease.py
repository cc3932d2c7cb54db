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
import os
import time
from collections.abc import AsyncIterator, Callable

from . import _native
from .checks import milliseconds, time_limit
from .errors import QuorateError
from .link import Link
from .outcome import NotCommittedError
from .registry import NOT_REGISTERED, Registry
from .transaction import Guard, Lease

# How often an `AsyncClient` looks whether the end of its lease has moved.
_INTERVAL_S = 0.1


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


class Held:
    """A lease that this process holds or is trying to acquire."""

    def __init__(self, link: Link, name: bytes, lasts: float, about: str) -> None:
        milliseconds(lasts, "the time that a lease lasts")
        self.name, self.fence = name, 0
        self._link, self._connection = link, link.connected_now()
        self._lease = _native.Lease(self._connection, name, lasts, about)
        self._process, self._has_lapsed = os.getpid(), False

    def _seconds_left(self) -> float:
        """A holder that was told to stop stays stopped, even if a late renewal commits."""
        is_renewed = self._connection is self._link.current and not self._has_lapsed
        left = self._lease.seconds_left() if is_renewed else 0.0
        self._has_lapsed = bool(self.fence) and not left
        return left

    async def _check_kept(self) -> None:
        """Raises if the body has not had the lease to its end. A forked child never had it."""
        if not self.holds() and self._process == os.getpid():
            raise await self._lost("was lost before the body ended")

    @property
    def until(self) -> float:
        """The `time.monotonic` deadline by which the holder must stop acting, unless it renews the lease.

        Each suspension of the machine makes this time earlier. Except on Linux, so does a wall clock that is set forward.
        """
        return time.monotonic() + self._seconds_left()

    def holds(self) -> bool:
        """Whether the holder may still rely on the lease, according to this machine's clock."""
        return self._seconds_left() > 0

    @property
    def guard(self) -> Guard:
        """An operation that fails if this lease has ended. Put it first in a transaction."""
        return Guard(self.name, self.fence)

    async def _lost(self, what: str) -> LeaseLostError:
        why = self._lease.why_lost() if self._connection is self._link.current else "the client has closed its connections"
        return LeaseLostError(await self._explained(f"{self.name!r} {what}: {why}"))

    async def _explained(self, message: str) -> str:
        """If the gateways refuse the key, adds what has ended its right to send."""
        if f"({NOT_REGISTERED})" not in message or (key := self._link.key) is None:
            return message
        return f"{message}: {why}" if (why := await Registry(self._link)._why_barred(key.public)) else message

    async def take(self, wait: float | None) -> None:
        """Acquires the lease, waiting up to `wait` seconds for it to become free. The client then renews it until `give_back`.

        On any error, releases the lease in case the ledger has granted it.
        """
        try:
            fence, holder = await self._link.result(self._lease.take(time_limit(wait, "the wait")))
        except NotCommittedError as error:
            if error.may_still_commit:
                await self.give_back()
            message = await self._explained(f"the ledger refuses the lease: the transaction {error.outcome}")
            raise LeaseRefusedError(message)._coded(error.code) from error
        except BaseException:
            await self.give_back()
            raise
        if fence is None:
            raise LeaseHeldError(self.name, holder)
        self.fence, self._has_lapsed = fence, False

    async def keep(self, renewed: Callable[[float], None]) -> None:
        """Waits until the lease is lost. Calls `renewed` with the present deadline now and then."""
        while self.holds():
            await asyncio.sleep(_INTERVAL_S)
            renewed(self.until)

    async def notice_suspensions(self, ends_sooner: Callable[[float], None]) -> None:
        """Like `keep`: the deadline also moves when the machine resumes from a suspension."""
        await self.keep(ends_sooner)

    async def give_back(self) -> None:
        """Releases the lease, so that others can take it at once.

        If the release fails, the lease lasts until it expires.
        """
        # A forked child must not release the lease of its parent.
        if self._connection is self._link.current:
            await self._link.wait(self._lease.give_back())


@contextlib.asynccontextmanager
async def lock(link: Link, name: bytes, lasts: float, about: str, wait: float | None) -> AsyncIterator[Held]:
    """Holds the lease during an `async with` block. Cancels the block if the lease is lost."""
    await link.connected()
    held = Held(link, name, lasts, about)
    await held.take(wait)

    def move(until: float) -> None:
        if not limit.expired():
            limit.reschedule(asyncio.get_running_loop().time() + until - time.monotonic())

    try:
        async with asyncio.timeout(held.until - time.monotonic()) as limit:
            watching = asyncio.ensure_future(held.keep(move))
            try:
                yield held
            finally:
                watching.cancel()
        # A body that has blocked the event loop could not be cancelled.
        await held._check_kept()
    except TimeoutError:
        if not limit.expired():
            raise
        raise await held._lost("is no longer held") from None
    finally:
        await held.give_back()
