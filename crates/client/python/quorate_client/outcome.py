"""The outcome of a transaction. All outcomes except `Refused` and `Unknown` are final and proven.

Only `Committed` is truthy. So `if ledger.put_if_absent("owner", "alice"):` runs its body only if
the transaction committed.
"""

from __future__ import annotations

import dis
import sys
import textwrap
import warnings
from dataclasses import dataclass, field
from types import FrameType
from typing import Any, Literal, NoReturn, Self, Union

from .checks import BUILT_IN, check_operations
from .errors import InputError, QuorateError, advice, meaning, refusal
from .expiry import Expiry
from .grants import Need
from .layout import LayoutError, u32
from .payloads import json_of
from .receipt import Receipt, Verified
from .transaction import (
    FAIL_REASONS,
    Acquire,
    Cas,
    Expire,
    Get,
    Guard,
    Operation,
    Output,
    PutIfAbsent,
    SignedTransaction,
    Transaction,
    operations,
    outputs,
)

_KV, _MEMBERS = "kv", "members"
_FAIL_CODES = {1: "Q0414", 2: "Q0412", 3: "Q0413", 4: "Q0415", 5: "Q0417", 6: "Q0418", 7: "Q0419"}
# Advice for the failures of contracts, and of other applications that are not built in.
_CALL_ADVICE = {"Q0414": "`applications` lists the ledger's applications and contracts", "Q0415": "see docs/reference/limits.md"}
_SUPERSEDED, _EXPIRED, _UNKNOWN = "Q0416", "Q0405", "Q0504"
# The outputs of a transaction that lacks a right, or whose sender has exhausted its budget. For `kv`, both are an empty list.
_NO_CALL, _NO_OUTPUTS = b"the sender's roles lack the right to call this application", u32(0)
OVER_BUDGET = "the sender has exhausted its budget"
# The output of a contract's call that needed more than the guaranteed fuel while a reserve was in debt.
_BUSY = b"busy"
# How many characters of a key, name or answer appear in a message.
_SHOWN_CHARS = 80
# How much of an outcome's description appears in its `repr`.
_BRIEF_CHARS = 300
# The bytecode instructions that end a call or an `await`. If the next instruction is POP_TOP, the
# program ignores the result.
_ENDS_OF_CALLS = ("CALL", "CALL_KW", "CALL_FUNCTION_EX", "JUMP_BACKWARD_NO_INTERRUPT", "END_SEND")


class IgnoredOutcomeWarning(RuntimeWarning):
    """Warns that a transaction did not commit and that the program ignored this outcome."""


class NotCommittedError(QuorateError):
    """A transaction did not commit, or it is not known yet whether it did.

    `outcome` holds the transaction's outcome, which is never `Committed`. `code` holds the error
    code of that outcome.
    """

    def __init__(self, outcome: Failed | Superseded | Expired | Rejected | Refused | Unknown) -> None:
        super().__init__(outcome)
        self.outcome, self.code = outcome, outcome.code

    @property
    def may_still_commit(self) -> bool:
        """Whether the transaction may still commit.

        If so, repeating the change in a new transaction could apply it twice.
        """
        return not isinstance(self.outcome, FINAL)

    def __str__(self) -> str:
        if isinstance(self.outcome, Unknown):
            todo = f"it may still commit: ask for its outcome before you repeat it (id {self.outcome.txid.hex()})"
        elif isinstance(self.outcome, Expired):
            todo = "it is safe to submit the same operations again"
        else:
            todo = self._advice()
        return f"the transaction {self.outcome}; {todo}"

    def _advice(self) -> str:
        if isinstance(self.outcome, Failed) and self.outcome.busy:
            return "it is safe to make the call again"
        if isinstance(self.outcome, Failed) and self.outcome._transaction.app not in BUILT_IN:
            return _CALL_ADVICE.get(self.code) or advice(self.code)
        return advice(self.code)


class MissingRightError(NotCommittedError):
    """The transaction failed, because the sender's roles lack the right that `outcome.missing_right` names."""

    def _advice(self) -> str:
        return "an operator can grant it with `quorate role allow`, and `rights_of` shows the sender's roles"


class OverBudgetError(NotCommittedError):
    """The sender has exhausted its budget. If only gateways say so, `may_still_commit` is true."""

    def _advice(self) -> str:
        return "wait until the usage has drained (see `rights_of`), or ask an operator for `quorate role budget`"


def error_for(outcome: Failed | Superseded | Expired | Rejected | Refused | Unknown) -> NotCommittedError:
    """The most specific error for an outcome."""
    if isinstance(outcome, Failed) and outcome.missing_right:
        return MissingRightError(outcome)
    if isinstance(outcome, (Failed, Refused)) and outcome.over_budget:
        return OverBudgetError(outcome)
    return NotCommittedError(outcome)


def _is_ignored(frame: FrameType) -> bool:
    """Whether `frame` is discarding the result of a call, because the call is a statement by itself."""
    before = [one.opname for one in dis.get_instructions(frame.f_code) if one.offset <= frame.f_lasti]
    return before[-1:] == ["POP_TOP"] and before[-2:-1] != [] and before[-2] in _ENDS_OF_CALLS


class _NotCommitted:
    """The base class of every outcome except `Committed`."""

    def __bool__(self) -> Literal[False]:
        return False

    def committed(self) -> NoReturn:
        """Raises `NotCommittedError`, which says why the transaction did not commit."""
        raise error_for(self)  # type: ignore[arg-type]

    def json(self) -> NoReturn:
        """Raises `NotCommittedError`, so that the text of a failure never passes for an answer."""
        self.committed()

    def __del__(self) -> None:
        # Python warns about a coroutine that is never awaited, but not about an ignored result. So
        # this method warns if the program discards an outcome that is not `Committed`.
        caller = sys._getframe().f_back  # None at the end of a thread
        if caller is not None and not sys.is_finalizing() and _is_ignored(caller):
            warnings.warn(f"the transaction {self}; call .committed() to get an exception", IgnoredOutcomeWarning, stacklevel=2)


def _quoted(data: bytes) -> str:
    """Formats `data` as one line of quoted text, and truncates the text if it is long."""
    text = data.decode(errors="replace")
    return repr(text if len(text) <= _SHOWN_CHARS else text[:_SHOWN_CHARS] + "…")


def _brief(outcome: _Proven | Expired | Unknown) -> str:
    """The `repr` of an outcome. It leaves out the proofs and the payload, so that it fits into a log line."""
    return f"<{type(outcome).__name__} {outcome.txid.hex()}: {textwrap.shorten(str(outcome), _BRIEF_CHARS, placeholder='…')}>"


@dataclass(frozen=True, repr=False)
class _Proven:
    receipt: Receipt
    verified: Verified

    __repr__ = _brief

    @property
    def _transaction(self) -> Transaction:
        return self.receipt.transaction.transaction

    @property
    def txid(self) -> bytes:
        return self.verified.txid

    @property
    def height(self) -> int:
        """The height of the block that the receipt proves."""
        return self.verified.height

    @property
    def output(self) -> bytes:
        """The answer of the application, in its own encoding."""
        return self.verified.result.output

    @property
    def outputs(self) -> list[Output]:
        """The outputs of the operations; empty if the transaction was not for the application `kv`."""
        if self._transaction.app != _KV:
            return []
        try:
            return outputs(self.output)
        except LayoutError:  # A failed transaction may have no output.
            return []

    @property
    def refusal(self) -> str | None:
        """Why the ledger refused a change that operators asked for. `None` if it did not.

        A committed approval can have a refusal too: it has found that a contract's module is bad, and
        ended the proposal without any change.
        """
        return refusal(self.output) if self._transaction.app == _MEMBERS and len(self.output) == 1 else None


@dataclass(frozen=True, repr=False)
class Committed(_Proven):
    """The transaction committed: all of its operations took effect."""

    def __bool__(self) -> Literal[True]:
        return True

    def committed(self) -> Self:
        """Returns this outcome. On every other kind of outcome, `committed()` raises `NotCommittedError`."""
        return self

    def json(self) -> Any:
        """A contract's `output`, decoded as JSON; `None` if it is empty. Other outcomes raise `NotCommittedError`."""
        return json_of(self.output)

    def __str__(self) -> str:
        return f"committed in block {self.height}" + (f", but {self.refusal}" if self.refusal else "")


@dataclass(frozen=True, repr=False)
class Failed(_NotCommitted, _Proven):
    """The ledger executed the transaction, but it failed, so none of its operations took effect.

    `outputs` has at most one entry, which describes the state that made an operation fail.

    `withheld` is the transaction if gateways have kept it out of the ledger, because its sender lacks a
    right. The reason is then their word. `receipt` and `height` belong to the empty transaction with
    which the client has used up its number, so that it never executes.
    """

    withheld: Transaction | None = field(default=None, kw_only=True)

    @property
    def _transaction(self) -> Transaction:
        return self.withheld or self.receipt.transaction.transaction

    @property
    def reason(self) -> str:
        """Why the transaction failed: one of `FAIL_REASONS`."""
        return FAIL_REASONS[self.verified.result.reason]

    @property
    def code(self) -> str:
        """The error code. `quorate explain CODE` explains it."""
        return _FAIL_CODES[self.verified.result.reason]

    @property
    def operation(self) -> Operation | None:
        """The operation that failed, if the transaction was for the application `kv`."""
        transaction = self._transaction
        try:
            return operations(transaction.payload)[self.verified.result.operation] if transaction.app == _KV else None
        except (LayoutError, IndexError):
            return None

    @property
    def missing_right(self) -> str | None:
        """The right that the sender's roles lack, such as `write the key "a"`. `None` after any other failure."""
        app = self._transaction.app
        if self.code != "Q0417" or self.output != (_NO_OUTPUTS if app == _KV else _NO_CALL):
            return None
        if app != _KV:
            return f"call the application {app!r}"
        return None if (operation := self.operation) is None else str(Need.of(operation))

    @property
    def over_budget(self) -> bool:
        """Whether the result shows that the sender had exhausted its budget.

        If the first operation is a `Get` or an `Expire`, it cannot show that: these may exceed a limit
        of their block, which has the same result.
        """
        if self._transaction.app != _KV:
            return self.code == "Q0415" and self.output == OVER_BUDGET.encode()
        return self._may_be_over_budget() and not isinstance(self.operation, (Get, Expire))

    @property
    def busy(self) -> bool:
        """Whether this call of a contract failed only because a reserve of fuel was in debt."""
        return self.code == "Q0415" and self.output == _BUSY

    def _may_be_over_budget(self) -> bool:
        """Whether `kv` failed with an exceeded limit, although the first operation keeps the fixed limits."""
        if (self.code, self.verified.result.operation, self.output) != ("Q0415", 0, _NO_OUTPUTS):
            return False
        try:
            check_operations([] if (operation := self.operation) is None else [operation])
        except InputError:
            return False
        return True

    def __str__(self) -> str:
        why, operation, app = meaning(self.code), self.operation, self._transaction.app
        if right := self.missing_right:
            place = "" if operation is None else f"operation {self.verified.result.operation} ({type(operation).__name__}): "
            why = f"{place}the sender's roles lack the right to {right} ({self.code})"
        elif self.over_budget:
            why = f"{OVER_BUDGET} ({self.code})"
        elif operation is not None and self._may_be_over_budget():
            why = f"{why}, or {OVER_BUDGET}"
        elif self.code == "Q0412" and isinstance(operation, Cas):
            why = f"the key {_quoted(operation.key)} has another value than expected ({self.code})"
        elif self.code == "Q0413" and isinstance(operation, PutIfAbsent):
            why = f"the key {_quoted(operation.key)} already exists ({self.code})"
        elif self.code == "Q0418" and isinstance(operation, Acquire):
            why = f"another client has the lease {_quoted(operation.name)} ({self.code})"
        elif self.code == "Q0419" and isinstance(operation, Guard):
            why = f"the lease {_quoted(operation.name)} has ended ({self.code})"
        elif self.code == "Q0417" and app == _MEMBERS:
            why = refusal(self.output)
        elif self.busy:
            why = f"the call needs more than the guaranteed fuel, and the ledger is busy with such calls ({self.code})"
        elif self.code == "Q0414" and app not in BUILT_IN:
            why = f"the ledger has no application or contract {app!r}, or the payload is malformed ({self.code})"
        elif self.output and (self.code == "Q0417" or (self.code == "Q0415" and app != _KV)):
            why = f"{why}: {_quoted(self.output)}"
        return f"failed at the gateways: {why}" if self.withheld else f"failed in block {self.height}: {why}"


@dataclass(frozen=True, repr=False)
class Superseded(_NotCommitted, _Proven):
    """Another transaction with the same sender, session and number was executed.

    So the submitted transaction can never be executed. `receipt` belongs to the transaction that
    was executed.
    """

    code = _SUPERSEDED

    def __str__(self) -> str:
        return (
            f"can never be executed: transaction {self.txid.hex()} in block {self.height} "
            f"has used its session number ({self.code})"
        )


@dataclass(frozen=True, repr=False)
class Expired(_NotCommitted):
    """The transaction expired before the ledger executed it, so it will never be executed.

    `expiry` proves this outcome.
    """

    txid: bytes
    expiry: Expiry
    code = _EXPIRED

    __repr__ = _brief

    def __str__(self) -> str:
        return f"expired and had no effect, as block {self.expiry.state.header.height} proves ({self.code})"


@dataclass(frozen=True)
class Rejected(_NotCommitted):
    """The transaction can never be executed. The client verified the reason locally.

    `quorate explain CODE` explains the code.
    """

    txid: bytes
    code: str

    def __str__(self) -> str:
        return f"can never be executed: {meaning(self.code)}"


@dataclass(frozen=True)
class Refused(_NotCommitted):
    """At least f + 1 gateways, or all of them, refuse the transaction.

    A refusal is only a hint, not a proof: the transaction may still be executed later. `why` adds
    what the client has found out about the cause, and may be empty. `over_budget` is true if the
    gateways refuse because the sender has exhausted its budget.
    """

    txid: bytes
    code: str
    gateways: tuple[str, ...]
    why: str = field(default="", compare=False)
    over_budget: bool = field(default=False, kw_only=True)
    unproven: list[str] = field(default_factory=lambda: ["code", "over_budget"], compare=False, kw_only=True)

    def __str__(self) -> str:
        reason = f"{OVER_BUDGET} ({self.code})" if self.over_budget else meaning(self.code)
        return f"was refused: {reason}, according to {', '.join(self.gateways)}{self.why and ': '}{self.why}"


@dataclass(frozen=True, repr=False)
class Unknown(_NotCommitted):
    """The call timed out before the client learned the outcome.

    The transaction may still commit until it expires. It is safe to submit the same signed
    transaction again. `signed` holds the transaction if the client has a copy.
    """

    txid: bytes
    why: str
    signed: SignedTransaction | None = None
    unproven: list[str] = field(default_factory=lambda: ["why"], compare=False, kw_only=True)
    code = _UNKNOWN

    __repr__ = _brief

    def __str__(self) -> str:
        return f"has no known outcome yet: {self.why} ({self.code})"


Outcome = Union[Committed, Failed, Superseded, Expired, Rejected, Refused, Unknown]
FINAL = (Committed, Failed, Superseded, Expired, Rejected)
