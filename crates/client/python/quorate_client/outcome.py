"""The outcome of a transaction. All outcomes except `Refused` and `Unknown` are final and proven.

A write raises `NotCommittedError` unless it took effect. `attempt` returns any outcome, of which only that of
such a write is true in a condition.
"""

from __future__ import annotations

import textwrap
from dataclasses import dataclass, field
from typing import Any, Literal, NoReturn, Self, Union

from . import _native
from .checks import BUILT_IN
from .errors import QuorateError
from .payloads import json_of
from .proofs import Expiry, Receipt, Verified
from .transaction import FAIL_REASONS, Acquire, Cas, Guard, Operation, Output, PutIfAbsent, SignedTransaction, Transaction

_KV, _MEMBERS = "kv", "members"
# Advice for the failures of contracts, and of other applications that are not built in.
_CALL_ADVICE = {"Q0414": "`applications` lists the ledger's applications and contracts", "Q0415": "see docs/reference/limits.md"}

# The advice for other codes is that of `quorate explain`.
_ADVICE = {
    "Q0402": "sign with a registered key that is not frozen, removed or replaced: see `rights`",
    "Q0406": "connect with a shorter `valid_for`",
    "Q0409": "the client has begun a new session for later transactions",
    "Q0410": "connect with `sessions=DIRECTORY`, so that all runs of a program share one; the ledger removes idle ones",
    "Q0412": "read the new value and decide again",
    "Q0413": "read the value, or use `put`",
    "Q0415": "see 'Transactions' in docs/reference/limits.md",
    "Q0418": "wait until the lease ends or is released",
    "Q0419": "acquire it again, then repeat the work that depends on it",
}
_SUPERSEDED, _EXPIRED, _UNKNOWN = "Q0416", "Q0405", "Q0504"
OVER_BUDGET = "the sender has exhausted its budget"
# The output of a contract's call that needed more than the guaranteed fuel while a reserve was in debt.
_BUSY = b"busy"
# How many characters of a key, name or answer appear in a message.
_SHOWN_CHARS = 80
# How much of an outcome's description appears in its `repr`.
_BRIEF_CHARS = 300


def meaning(code: str) -> str:
    """The explanation of an error code, followed by the code in parentheses."""
    return f"{known[0]} ({code})" if (known := _native.meaning(code)) else code


def advice(code: str) -> str:
    return _ADVICE.get(code) or (known[1] if (known := _native.meaning(code)) else f"see quorate explain {code}")


def refusal(output: bytes) -> str:
    return f"the ledger refuses the change (Q0417): {_native.refusal(output[0] if output else 0)}"


class NotCommittedError(QuorateError):
    """A transaction did not commit, or it is not known yet whether it did.

    `outcome` holds the transaction's outcome, and `code` its error code. The outcome is `Committed` only
    for an approval that has a `refusal`.
    """

    def __init__(self, outcome: Outcome) -> None:
        super().__init__(outcome)
        self.outcome, self.code = outcome, "Q0417" if isinstance(outcome, Committed) else outcome.code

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
        if isinstance(self.outcome, Committed):
            return "nothing has changed: mend the module, and propose it again"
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
        if isinstance(self.outcome, Refused) and self.outcome._has_no_budget:
            return "ask an operator for a budget: `quorate role budget`"
        return "wait until the usage has drained (see `rights_of`), or ask an operator for a larger budget: `quorate role budget`"


def error_for(outcome: Outcome) -> NotCommittedError:
    """The most specific error for an outcome."""
    if isinstance(outcome, Failed) and outcome.missing_right:
        return MissingRightError(outcome)
    if isinstance(outcome, (Failed, Refused)) and outcome.over_budget:
        return OverBudgetError(outcome)
    return NotCommittedError(outcome)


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
        return list(_native.outputs(self.output)) if self._transaction.app == _KV else []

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

    def __bool__(self) -> bool:
        return self.refusal is None

    def committed(self) -> Self:
        """Returns this outcome. Every other outcome, and one with a `refusal`, raises `NotCommittedError`."""
        if self.refusal:
            raise NotCommittedError(self)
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
        return _native.fail_code(self.verified.result.reason)

    @property
    def operation(self) -> Operation | None:
        """The operation that failed, if the transaction was for the application `kv`."""
        transaction, index = self._transaction, self.verified.result.operation
        found = _native.operations(transaction.payload) if transaction.app == _KV else ()
        return found[index] if index < len(found) else None

    @property
    def missing_right(self) -> str | None:
        """The right that the sender's roles lack, such as `write the key "a"`. `None` after any other failure."""
        return _native.denial(self._transaction, self.verified.result)[0]

    @property
    def over_budget(self) -> bool:
        """Whether the result shows that the sender had exhausted its budget.

        If the first operation is a `Get` or an `Expire`, it cannot show that: these may exceed a limit
        of their block, which has the same result.
        """
        return bool(_native.denial(self._transaction, self.verified.result)[1])

    @property
    def busy(self) -> bool:
        """Whether this call of a contract failed only because a reserve of fuel was in debt."""
        return self.code == "Q0415" and self.output == _BUSY

    def __str__(self) -> str:
        why, operation, app = meaning(self.code), self.operation, self._transaction.app
        if right := self.missing_right:
            place = "" if operation is None else f"operation {self.verified.result.operation} ({type(operation).__name__}): "
            why = f"{place}the sender's roles lack the right to {right} ({self.code})"
        elif self.over_budget:
            why = f"{OVER_BUDGET} ({self.code})"
        elif _native.denial(self._transaction, self.verified.result)[1] is None:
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
    gateways refuse because the sender has exhausted its budget, or has none.
    """

    txid: bytes
    code: str
    gateways: tuple[str, ...]
    why: str = field(default="", compare=False)
    over_budget: bool = field(default=False, kw_only=True)
    unproven: list[str] = field(default_factory=lambda: ["code", "over_budget"], compare=False, kw_only=True)

    @property
    def _has_no_budget(self) -> bool:
        return self.over_budget and self.code == "Q0415"

    def __str__(self) -> str:
        budget = "the sender may not write, because its budget is zero" if self._has_no_budget else OVER_BUDGET
        reason = f"{budget} ({self.code})" if self.over_budget else meaning(self.code)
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
