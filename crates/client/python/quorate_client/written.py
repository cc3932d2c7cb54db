"""What becomes of a write that a writer has taken: its result or its error, and who has heard of it."""

from __future__ import annotations

import os
import threading
import warnings
from dataclasses import dataclass

from .errors import QuorateError
from .outcome import Committed, MissingRightError, NotCommittedError, Outcome, OverBudgetError, _quoted, error_for
from .proofs import Receipt

# How many unreported errors a writer keeps. It only counts the rest, since each may hold a whole transaction.
_KEPT_ERRORS = 16


class IgnoredOutcomeWarning(RuntimeWarning):
    """Warns that writes of a writer have failed where no error could be raised, as at the end of the program."""


@dataclass(frozen=True, slots=True)
class Written:
    """A write that has committed.

    `index` is the index of an appended entry, and `existed` tells whether a key existed before.
    Each is `None` for the other kind of write. `outcome` belongs to the whole transaction, in which
    this write's operation is at `position`.
    """

    height: int
    index: int | None
    existed: bool | None
    position: int
    outcome: Committed

    @property
    def receipt(self) -> Receipt:
        """The receipt of the shared transaction. It shows the keys and values of all writes in it."""
        return self.outcome.receipt

    def __str__(self) -> str:
        return str(self.outcome)


@dataclass(frozen=True, slots=True)
class Subject:
    """The key or the topic that a write changes."""

    name: bytes
    is_topic: bool

    def __str__(self) -> str:
        return f"the {'topic' if self.is_topic else 'key'} {_quoted(self.name)}"


class WriteError(QuorateError):
    """A write of a writer did not commit, or it is not known whether it did.

    This is either a `NotCommittedError`, which has the `outcome` of the write's transaction, or a
    `NotSentError`. `name` is the write's key or topic, and `code` is the error code.
    """

    name: bytes

    @property
    def may_still_commit(self) -> bool:
        """Whether the write may have taken effect, or may yet. If so, repeating it could apply it twice."""
        return False


class WriteNotCommittedError(NotCommittedError, WriteError):
    """The transaction of a write has another outcome than `Committed`."""

    def __init__(self, subject: Subject, outcome: Outcome) -> None:
        assert not isinstance(outcome, Committed)
        super().__init__(outcome)
        self.args, self.name, self._subject = (subject, outcome), subject.name, subject

    def __str__(self) -> str:
        return f"the write to {self._subject}: {super().__str__()}"


class WriteMissingRightError(WriteNotCommittedError, MissingRightError):
    """The sender's roles lack the right to make a write."""


class WriteOverBudgetError(WriteNotCommittedError, OverBudgetError):
    """The sender of a write has exhausted its budget."""


def write_error(subject: Subject, outcome: Outcome) -> WriteNotCommittedError:
    """The most specific error for a write whose transaction has this outcome."""
    assert not isinstance(outcome, Committed)
    kinds: dict[type, type[WriteNotCommittedError]] = {
        MissingRightError: WriteMissingRightError,
        OverBudgetError: WriteOverBudgetError,
    }
    return kinds.get(type(error_for(outcome)), WriteNotCommittedError)(subject, outcome)


@dataclass(frozen=True)
class Obstacle:
    """Why writes are not sent, and what to do about it."""

    why: str
    fix: str
    cause: BaseException | None = None


class NotSentError(WriteError):
    """The writer gave up a write, which has no effect and never will.

    If an earlier failure is the reason, `__cause__` holds it, and `code` is its code.
    """

    def __init__(self, subject: Subject, obstacle: Obstacle) -> None:
        super().__init__(subject, obstacle)
        self.name, self.code, self.__cause__ = subject.name, getattr(obstacle.cause, "code", self.code), obstacle.cause

    def __str__(self) -> str:
        subject, obstacle = self.args
        cause = "" if obstacle.cause is None else f" ({obstacle.cause})"
        return f"the write to {subject} was not sent, because {obstacle.why}{cause}; {obstacle.fix}"


class Failures:
    """The failures of a writer since its last flush, in constant memory. Threads may share it.

    A failure is *reported* once the program has taken it from its write, or a flush has raised an error.
    """

    def __init__(self) -> None:
        self._lock, self._process = threading.RLock(), os.getpid()
        self._begin()

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the writer's."""
        return self._process != os.getpid()

    def _begin(self) -> None:
        # Identifies the time between two flushes.
        self._period = object()
        self._first: tuple[int, WriteError] | None = None
        self._kept: dict[int, WriteError] = {}
        # Stands for the unreported errors that are not kept.
        self._spare: WriteError | None = None
        self._unreported = self._undecided = 0
        self._has_warned = False

    def add(self, number: int, error: WriteError) -> object:
        """Records that the write with this `number` has failed. Returns a token for `reported`."""
        with self._lock:
            if self._first is None or number < self._first[0]:
                self._first = number, error
            self._kept[number] = error
            if len(self._kept) > _KEPT_ERRORS:
                self._spare = self._kept.pop(max(self._kept))
            self._unreported += 1
            self._undecided += error.may_still_commit
            self._has_warned = False
            return self._period

    def reported(self, number: int, error: WriteError, token: object) -> None:
        """Records that the program has taken `error` from its write. Call this once for a write."""
        with self._lock:
            if token is self._period:
                self._kept.pop(number, None)
                self._unreported -= 1
                self._undecided -= error.may_still_commit

    @property
    def has_warned(self) -> bool:
        """Whether a warning or a note has told of all failures so far."""
        return self._has_warned

    def raise_first(self) -> None:
        """Raises the failure of the earliest write, whether or not it was reported."""
        with self._lock:
            self._raise(None if self._first is None else self._first[1])

    def raise_unreported(self) -> None:
        with self._lock:
            self._raise(self._first_unreported())

    def warn(self, instead: BaseException | None = None, unfinished: int = 0) -> None:
        """Tells of unreported failures where they cannot be raised, and of the writes that have no result yet.

        If the exception `instead`, which is on its way, is about a write too, it gets a note.
        """
        if self.is_inherited:
            return
        with self._lock:
            error, count = self._first_unreported(), self._count(unfinished)
            if (error is None and not unfinished) or self._has_warned:
                return
            self._has_warned = True
        if isinstance(instead, WriteError):
            instead.add_note(count)
        else:
            warnings.warn(count if error is None else f"{count}; among them, {error}", IgnoredOutcomeWarning, stacklevel=2)

    def __del__(self) -> None:
        self.warn()

    def _first_unreported(self) -> WriteError | None:
        return self._kept[min(self._kept)] if self._kept else self._spare if self._unreported else None

    def _count(self, unfinished: int = 0) -> str:
        failed = self._unreported - self._undecided
        return f"of the writer's unchecked writes, {failed} had no effect and {self._undecided + unfinished} may still commit"

    def _raise(self, error: WriteError | None) -> None:
        if error is None:
            return
        if self._unreported > 1:
            error.add_note(self._count())
        self._begin()
        raise error
