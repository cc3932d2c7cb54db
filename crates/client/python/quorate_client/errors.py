"""The exceptions of this package, and explanations of error codes."""

from __future__ import annotations

from typing import Self

from .discretion import without_secrets

# The codes that have no class of their own.
NO_ENDPOINT, BAD_INPUT, IO_FAILED, WRONG_CLOCK, BAD_KEY, WRONG_LEDGER = "Q0104", "Q0106", "Q0204", "Q0206", "Q0301", "Q0303"
TOO_LARGE, NO_APPLICATION, UNKNOWN, NOT_FOUND = "Q0404", "Q0414", "Q0504", "Q0506"
INVALID_RECEIPT, UNREADABLE_PROOF = "Q0601", "Q0605"


class QuorateError(Exception):
    """The base of all exceptions of this package. `code` is an error code, which `quorate explain` explains.

    Operating system errors for files or the network are not wrapped. They keep their own class,
    such as `FileNotFoundError`.
    """

    code = "Q0505"

    def __init__(self, *args: object) -> None:
        super().__init__(*(without_secrets(one) if isinstance(one, str) else one for one in args))

    def _coded(self, code: str) -> Self:
        """Gives this error another code than that of its class."""
        self.code = code
        return self


class ClientError(QuorateError):
    """Raised when a client cannot connect, or a call gets no answer.

    If a transaction does not commit, the client returns an `Outcome` and does not raise this error.
    """


class InputError(ClientError, ValueError, TypeError):
    """Raised if an argument has the wrong type, or a value that the ledger would refuse.

    The client has not signed or sent anything.
    """

    code = "Q0415"


class SignerError(ClientError):
    """Raised if a signer outside the process gives no valid signature. The client has not sent the request."""

    code = BAD_KEY


class TooOldError(ClientError):
    """Raised if a read needs a more recent block than any gateway has.

    This can happen on an idle ledger, because an idle ledger makes no blocks.
    """

    code = "Q0510"


class RemovedError(ClientError):
    """Raised if a read needs a block that the gateways have pruned.

    `first_kept` is the first block that one of them claims to have, if they name one.
    """

    code = "Q0509"
    first_kept: int | None = None


class ReadDeniedError(ClientError):
    """Raised if the gateways of a private ledger refuse a read.

    Either the key is not registered, or its roles lack a right. `missing_right` names it, if the gateways do.
    """

    code = "Q0304"
    missing_right: str | None = None

    def __str__(self) -> str:
        need = f", which needs the right to {self.missing_right}" if self.missing_right else ""
        return f"the gateways refuse the read{need}: {super().__str__()}"


class BlocksError(QuorateError):
    """Raised if no gateway sends valid blocks. If one has sent a false block, this is a `ProofError` too.

    Otherwise `is_removed` says that no gateway that answers has the next block, and that f + 1 of them, or all
    that the client knows, have pruned it. `code` is then Q0509. `removed_by` counts the gateways that
    say so, and `first_kept` is the first block that one of them claims to have.
    """

    is_removed = False
    removed_by = 0
    first_kept: int | None = None


class IncompleteWarning(RuntimeWarning):
    """Warns that a list mixes several moments, a history lacks old writes, or a stream may miss expiries."""


# The error codes with which a transaction can fail. Each code maps to two texts: its meaning, as in
# docs/reference/errors.md, and advice for programmers.
_CODES = {
    "Q0401": ("the signature is not valid", "sign the transaction with the sender's key"),
    "Q0402": ("the sender is not registered", "sign with a registered key that is not frozen, removed or replaced: see `rights`"),
    "Q0403": ("the transaction is for another ledger", "use the genesis of this ledger"),
    "Q0404": ("the transaction is too large", "split it"),
    "Q0405": ("the transaction has expired", "submit the operations in a new transaction"),
    "Q0406": ("the transaction is valid for too long", "connect with a shorter `valid_for`"),
    "Q0407": ("the transaction is malformed", "see docs/reference/formats.md"),
    "Q0408": ("the transaction's number is already used", "ask for the outcome of the transaction by its id"),
    "Q0409": (
        "the transaction's number is too high for its session",
        "the client has begun a new session for later transactions",
    ),
    "Q0410": (
        "the sender has too many sessions",
        "connect with `sessions=DIRECTORY`, so that all runs of a program share one; the ledger removes idle ones",
    ),
    "Q0412": ("compare-and-set did not match", "read the new value and decide again"),
    "Q0413": ("the key already exists", "read the value, or use `put`"),
    "Q0414": ("the operations are malformed", "an operation may need newer rules: quorate rules show"),
    "Q0415": ("an operation exceeds a limit", "see 'Transactions' in docs/reference/limits.md"),
    "Q0416": ("another transaction took its number", "see the receipt of the other transaction"),
    "Q0417": ("the application refused the transaction", "see the application's documentation"),
    "Q0418": ("another client has the lease", "wait until the lease ends or is released"),
    "Q0419": ("the lease has ended", "acquire it again, then repeat the work that depends on it"),
    "Q0502": ("the replica is busy", "try again later"),
    "Q0503": ("the replica is not ready", "use another replica, or wait"),
    "Q0504": ("the outcome is not known yet", "ask for the outcome of the transaction by its id"),
    "Q0509": ("the block was removed", "ask a replica that keeps all blocks"),
}


def meaning(code: str) -> str:
    """Returns the explanation of an error code, followed by the code in parentheses."""
    return f"{_CODES[code][0]} ({code})" if code in _CODES else code


def advice(code: str) -> str:
    """What to do about an error code."""
    return _CODES[code][1] if code in _CODES else f"see quorate explain {code}"


# The reasons for which the ledger can refuse a change of members, clients, operators or settings.
# The output of the failed transaction gives the reason as a position in this list, starting at 1.
_REFUSALS = (
    "the sender is not an operator",
    "there is no such proposal, or it expired",
    "only the operator that proposed the change can withdraw it",
    "this operator has already approved the proposal",
    "another change takes effect at the next checkpoint: try again after that checkpoint",
    "too many proposals wait for approvals",
    "the proposal changes nothing",
    "no member has this name",
    "the name is taken, empty or too long, or has control characters",
    "a key or data directory is in use, or was used before",
    "this number of members cannot tolerate this number of faults",
    "the change tolerates no faulty member, which the genesis does not allow",
    "an address is too long or has control characters",
    "the READY of the joining member is missing, belongs to another member, or is too old",
    "the member has recovered too often: try again in an hour, or let an operator change its keys",
    "no client has this key",
    "the key also belongs to an operator: remove the operator first",
    "fewer operators would be left than must approve a change",
    "the ledger would have too many operators",
    "a client can replace its key only once an hour: try again later",
    "another key has replaced this one: sign with the client's newest key",
    "the signature of the new key does not verify",
    "too many proposals of this operator wait for approvals: withdraw one of them first",
    "the longest view timeout must be 1 s to 10 min, and at least twice the first timeout",
    "no client has a lease with this name",
    "a new key is malformed or weak: its owner must make another one",
)
# The same for changes of applications, roles and budgets. These reasons start at 64.
_ROLE_REFUSALS = (
    "the ledger's rules list no built-in application with this name",
    "the ledger already has an application with this name",
    "the ledger has no application with this name",
    "a role's name must have 1 to 64 bytes and no control characters",
    "a range is empty, has too long a bound, or belongs to no single application",
    "the role would have too many grants: put the others into a second role",
    "the role does not have this grant",
    "the client would have too many roles",
    "the client does not have this role",
    "every key has the role `default`: change its grants instead",
    "the application has no upgrade, or has had it already",
)
# The same for changes of contracts. These reasons start at 96.
_CONTRACT_REFUSALS = (
    "a contract's name has 1 to 32 of the characters a-z, 0-9 and -, and begins with a letter",
    "the names members, kv, coord, quorate-* and that of the genesis application are reserved",
    "the ledger has no contract with this name",
    "the contract has another module than the proposal expects",
    "the contract is paused already",
    "the contract is not paused",
    "a proposal may name only one module",
    "the ledger would have more than 1,000 contracts",
    "the contracts that are not paused would have more than 8 MiB of code",
    "this block has checked too many modules: try again",
    "a part of the module was never uploaded",
    "the parts do not make up the module that the proposal names",
    "the module is invalid, too large, or uses what contracts may not",
)
_REASONS = dict([*enumerate(_REFUSALS, 1), *enumerate(_ROLE_REFUSALS, 64), *enumerate(_CONTRACT_REFUSALS, 96)])


def refusal(output: bytes) -> str:
    """Explains why the ledger refused a change, given the transaction's output."""
    number = output[0] if output else 0
    reason = _REASONS.get(number, f"reason {number}")
    return f"the ledger refuses the change (Q0417): {reason}"
