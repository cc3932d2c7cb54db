"""How a client uses the gateways' clocks, and how long it waits for slow gateways."""

from __future__ import annotations

from collections.abc import Iterable

# Once a quorum has answered, the client waits a little longer for slow gateways. The extra wait is
# the time elapsed so far multiplied by `_STRAGGLER_FACTOR`, clamped to the range
# `_STRAGGLER_WAIT_S`.
_STRAGGLER_FACTOR, _STRAGGLER_WAIT_S = 4, (0.02, 0.5)
# The client compares its clock with the median of the gateways' clocks. If the difference exceeds
# CLOCK_TOLERANCE_S, the client corrects for it. If the difference exceeds CLOCK_LIMIT_S, the client
# refuses to connect.
CLOCK_TOLERANCE_S, CLOCK_LIMIT_S = 60.0, 600.0


def reported_ledger_time(times_ms: Iterable[int], faults: int) -> int:
    """Estimates the ledger's time from the times that gateways report.

    Returns the highest time that at least `faults + 1` gateways have reached. At least one of those
    gateways is honest, so liars cannot inflate the result. If at most `faults` gateways answered,
    returns the lowest reported time.
    """
    times = sorted(times_ms, reverse=True)
    return times[min(faults, len(times) - 1)]


def straggler_wait(took: float) -> float:
    """How much longer to wait for slow gateways, once enough gateways have answered.

    `took` is the number of seconds that those answers took.
    """
    shortest, longest = _STRAGGLER_WAIT_S
    return min(max(took * _STRAGGLER_FACTOR, shortest), longest)


def is_enough(clocks: list[float], gateways: int, faults: int, quorum: int, now: float) -> bool:
    """Whether enough gateways have answered, so that the client need not wait for the others.

    `clocks` holds the times that gateways have reported so far. If `faults + 1` gateways agree with
    the local clock, at least one of them is honest, so the local clock is right. If fewer agree,
    the client waits for a quorum of answers, and corrects the local clock using the median of the
    reported times.

    A client that knows at most `2 * faults` gateways cannot count on `faults + 1` answers, because
    `faults` gateways may be down. Such a client requires only `gateways - faults` agreeing clocks,
    but at least one.
    """
    agreeing = sum(abs(clock - now) <= CLOCK_TOLERANCE_S for clock in clocks)
    return agreeing >= max(min(faults + 1, gateways - faults), 1) or len(clocks) >= quorum
