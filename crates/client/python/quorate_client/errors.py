"""The exceptions of this package."""

from __future__ import annotations

import re
from typing import Self

from . import _native

# The codes that have no class of their own.
BAD_INPUT, IO_FAILED, BAD_KEY, UNREADABLE_PROOF = "Q0106", "Q0204", "Q0301", "Q0605"
# A secret key in PEM that is in Base64 again, or as PKCS#8 in Base64 or hex.
_ENCODED_KEY = re.compile(r"(?:LS0tLS1CRUdJTi|M..CAQ[AE]w|30..02010[01]30(?:0506|0d06))(?:[\w\s+/=-]|\\[rn])*")


def without_secrets(message: str) -> str:
    return _ENCODED_KEY.sub("<a secret key>", _native.without_secrets(message))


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

    A write that does not take effect raises `NotCommittedError`, and a gateway's lie `ProofError`. Neither is this error.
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
    """Raised if a read needs a more recent block than any gateway has, or if too few members confirm a list or a query.

    The first can happen on an idle ledger, because an idle ledger makes no blocks.
    """

    code = "Q0510"


class StateGoneError(ClientError):
    """Raised if the members no longer keep the state in which a list began. List again."""

    code = "Q0511"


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
    """Raised if no gateway sends a stream's next block, or its changes. A false answer raises `ProofError` instead.

    `is_removed` says that no gateway that answers has the next block, and that f + 1 of them, or all
    that the client knows, have pruned it. `code` is then Q0509. `removed_by` counts the gateways that
    say so, and `first_kept` is the first block that one of them claims to have.
    """

    is_removed = False
    removed_by = 0
    first_kept: int | None = None


class ProofError(QuorateError, ValueError):
    """Why an answer or a proof does not verify."""

    code = "Q0602"


class LayoutError(QuorateError, ValueError):
    """The bytes do not have the expected layout."""

    code = BAD_INPUT


class IncompleteWarning(RuntimeWarning):
    """Warns that a history lacks old writes."""
