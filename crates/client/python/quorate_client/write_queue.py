"""The rules of a writer: which writes share a transaction, and what its outcome means for each.

Nothing here waits or sends. `quorate_client.joining` does that.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from operator import attrgetter

from .checks import _MAX_OPERATIONS
from .layout import u32
from .outcome import Committed, Failed, Outcome, Refused, Unknown
from .transaction import Appended, Done, SignedTransaction
from .written import NotSentError, Obstacle, Subject, WriteError, Written, write_error

MAX_IN_FLIGHT = 4
# While a transaction is in flight, another one leaves only with this many operations or bytes.
# Smaller ones would cost more in signatures and receipts than they save in waiting.
_ENOUGH_OPERATIONS, _ENOUGH_BYTES = 64, 32 * 1_024


@dataclass(eq=False, slots=True)
class Write:
    """One call of a writer. `data` holds its encoded operations, and `deliver` takes its result."""

    subject: Subject
    data: bytes
    operations: int
    deliver: Callable[[int, Written | WriteError], None]
    # The place of the call in the order of all calls.
    number: int = 0


@dataclass(eq=False)
class Run:
    """The writes of one transaction. `signed` is set before the transaction is sent."""

    writes: list[Write]
    signed: SignedTransaction | None = None

    def payload(self) -> bytes:
        return u32(sum(write.operations for write in self.writes)) + b"".join(write.data for write in self.writes)


@dataclass(eq=False)
class Doubt:
    """A transaction without a final outcome. It could still commit, after a later write to one of its keys."""

    signed: SignedTransaction
    is_refused: bool


class WriteQueue:
    """The writes that have no result yet. `room` is how many bytes of operations fit into a transaction."""

    def __init__(self, room: int, stop_on_failure: bool) -> None:
        self._room, self._stop_on_failure = room, stop_on_failure
        # Always in the order of the calls.
        self._waiting: deque[Write] = deque()
        self._flying: set[Run] = set()
        self._touched: set[Subject] = set()
        self._most_operations = _MAX_OPERATIONS
        self.doubts: list[Doubt] = []
        # No write with a number above `_stops_after` is sent, because of `obstacle`.
        self.obstacle: Obstacle | None = None
        self._stops_after = 0
        self.finished = self.finished_bytes = 0

    @property
    def has_waiting(self) -> bool:
        return bool(self._waiting)

    def has_finished(self, count: int) -> bool:
        """Whether all writes with a number below `count` have their result."""
        firsts = [run.writes[0] for run in self._flying] + ([self._waiting[0]] if self._waiting else [])
        return all(write.number >= count for write in firsts)

    def add(self, write: Write) -> None:
        self._waiting.append(write)
        self._drop_stopped()

    def next_run(self) -> Run | None:
        """Takes the writes of the next transaction, if one may leave."""
        if self.doubts or len(self._flying) >= MAX_IN_FLIGHT:
            return None
        writes: list[Write] = []
        operations = size = 0
        is_full = False
        for write in self._waiting:
            # The ledger may execute transactions in flight in any order.
            if write.subject in self._touched:
                break
            if writes:
                is_full = operations + write.operations > self._most_operations or size + len(write.data) > self._room
                if is_full:
                    break
            writes.append(write)
            operations, size = operations + write.operations, size + len(write.data)
        if not writes or (self._flying and not is_full and operations < _ENOUGH_OPERATIONS and size < _ENOUGH_BYTES):
            return None
        for _ in writes:
            self._touched.add(self._waiting.popleft().subject)
        self._flying.add(run := Run(writes))
        return run

    def conclude(self, run: Run, outcome: Outcome | Obstacle) -> None:
        """Takes the outcome of a transaction, or the reason why it was never signed."""
        self._flying.remove(run)
        self._touched.difference_update(write.subject for write in run.writes)
        if isinstance(outcome, Obstacle):
            self._give_up(run.writes, outcome)
        elif isinstance(outcome, Committed):
            self._commit(run.writes, outcome)
        elif isinstance(outcome, Failed) and (culprit := _culprit(run.writes, outcome)):
            self._retry_without(culprit, run.writes, outcome)
        else:
            if isinstance(outcome, (Unknown, Refused)):
                assert run.signed is not None
                self.doubts.append(Doubt(run.signed, isinstance(outcome, Refused)))
            for write in run.writes:
                self._finish(write, write_error(write.subject, outcome))
        self._drop_stopped()

    def give_up_waiting(self, obstacle: Obstacle) -> None:
        """Fails the writes that wait. Later ones get their own chance."""
        writes, self._waiting = self._waiting, deque()
        self._give_up(writes, obstacle)

    def stop(self, obstacle: Obstacle) -> None:
        """Sends no further transaction."""
        self.obstacle, self._stops_after = obstacle, -1
        self.give_up_waiting(obstacle)

    def _commit(self, writes: list[Write], outcome: Committed) -> None:
        self._most_operations = min(2 * self._most_operations, _MAX_OPERATIONS)
        outputs, height, position = outcome.outputs, outcome.height, 0
        for write in writes:
            output = outputs[position] if position < len(outputs) else None
            index = output.index if isinstance(output, Appended) else None
            existed = output.existed if isinstance(output, Done) else None
            self._finish(write, Written(height, index, existed, position, outcome))
            position += write.operations

    def _retry_without(self, culprit: Write, writes: list[Write], outcome: Failed) -> None:
        # If every write fails, transactions of the same length would send n writes n times.
        self._most_operations = max(sum(write.operations for write in writes) // 2, 1)
        again = [write for write in writes if write is not culprit]
        self._finish(culprit, write_error(culprit.subject, outcome))
        # Writes of another failed transaction may have returned first.
        while self._waiting and self._waiting[0].number < writes[-1].number:
            again.append(self._waiting.popleft())
        self._waiting.extendleft(sorted(again, key=attrgetter("number"), reverse=True))

    def _give_up(self, writes: Iterable[Write], obstacle: Obstacle) -> None:
        for write in writes:
            self._finish(write, NotSentError(write.subject, obstacle))

    def _drop_stopped(self) -> None:
        if self.obstacle is not None:
            later = []
            while self._waiting and self._waiting[-1].number > self._stops_after:
                later.append(self._waiting.pop())
            self._give_up(reversed(later), self.obstacle)

    def _finish(self, write: Write, result: Written | WriteError) -> None:
        if self._stop_on_failure and isinstance(result, WriteError) and (not self.obstacle or write.number < self._stops_after):
            self.obstacle, self._stops_after = stopped_by(result), write.number
        write.deliver(write.number, result)
        self.finished += 1
        self.finished_bytes += len(write.data)


def stopped_by(error: BaseException) -> Obstacle:
    return Obstacle("the writer has stopped at an earlier failure", "deal with that, then go on with a new writer", error)


def _culprit(writes: list[Write], outcome: Failed) -> Write | None:
    """The write for which the ledger failed a transaction, or `None` if it failed the payload as a whole."""
    if outcome.reason == "malformed" or outcome.over_budget:
        return None
    end = 0
    for write in writes:
        end += write.operations
        if outcome.verified.result.operation < end:
            return write
    return None
