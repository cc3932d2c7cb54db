"""The proofs that a program can save, and that anyone who has the genesis can verify offline."""

from __future__ import annotations

import pathlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Self, Union

from . import _native
from .changes import KeyRights
from .errors import UNREADABLE_PROOF, ProofError
from .files import read_text, text_from
from .sealed import Kind, ledger_ids
from .transaction import Free, Lease, Result, SignedTransaction
from .trust import Certificate, Handover, Header, ProvenState, Trust, root_of

# A statement may have 32 MiB of rows, in hex.
_MAX_BYTES = 80 << 20


def _unreadable(why: str) -> ProofError:
    return ProofError(why)._coded(UNREADABLE_PROOF)


class _Portable:
    @classmethod
    def read(cls, path: str | pathlib.Path) -> Self:
        """Reads a file that `to_json` or `quorate … --receipt FILE` wrote.

        Also accepts the file after an editor or JSON tool has reformatted it. Call `verify` to check the proof.
        """
        return cls.from_json(read_text(path, _unreadable, _MAX_BYTES))

    @classmethod
    def from_json(cls, text: str | bytes) -> Self:
        """Parses the text of such a file."""
        if not isinstance(proof := _native.proof_from_json(text_from(text, _unreadable, _MAX_BYTES)), cls):
            kind = type(proof).__name__
            raise _unreadable(f"this is no {cls.__name__}, but another proof: read it as {kind}, or with `read_proof`")
        return proof


class _WithHandovers(_Portable):
    def to_json(self, *, from_epoch: int = 0) -> str:
        """The proof as the text of a file, which `from_json` reads.

        from_epoch: Leaves out the handovers that lead to this epoch. The file then verifies only with a
            `Trust` that has followed them.
        """
        return _native.proof_to_json(self, from_epoch)


@dataclass(frozen=True)
class Path:
    """An inclusion proof: the leaf's position, and the sibling hashes from the leaf to the root."""

    index: int
    count: int
    siblings: tuple[bytes, ...]


@dataclass(frozen=True)
class Verified:
    """The contents of a valid receipt."""

    txid: bytes
    height: int
    index: int
    time_ms: int
    result: Result
    signers: tuple[int, ...]


@dataclass(frozen=True)
class Receipt(_WithHandovers):
    """The proof of a transaction's outcome, for anyone who has the genesis."""

    transaction: SignedTransaction
    transaction_path: Path
    result: Result
    result_path: Path
    header: Header
    certificate: Certificate
    links: tuple[Header, ...] = ()
    handovers: tuple[Handover, ...] = ()

    def verify(self, trust: Trust) -> Verified:
        """Checks the receipt. Raises `ProofError` if a check fails."""
        return root_of(trust).verify(self, ())


@dataclass(frozen=True)
class VerifiedExpiry:
    """The contents of a valid proof: the transaction's id, and the block's height, time and signers."""

    txid: bytes
    height: int
    time_ms: int
    signers: tuple[int, ...]


@dataclass(frozen=True)
class Expiry(_WithHandovers):
    """A proof that a transaction was never executed and never will be. Anyone who has the genesis can check it."""

    transaction: SignedTransaction
    state: ProvenState
    handovers: tuple[Handover, ...] = ()

    def verify(self, trust: Trust) -> VerifiedExpiry:
        """Checks the proof. Raises `ProofError` if a check fails."""
        return root_of(trust).verify(self, ())


@dataclass(frozen=True)
class Disclosed:
    """The contents of a valid disclosure.

    `author` has sealed `value` for the key or topic `name`, on the ledger with the id `sealed_on`. A transaction
    of `sender` in the block at `height` has written it, or has only read it if `was_read` is true.
    """

    kind: Kind
    name: bytes
    value: bytes = field(repr=False)
    author: bytes
    sender: bytes
    height: int
    was_read: bool
    sealed_on: bytes


@dataclass(frozen=True)
class Disclosure(_Portable):
    """Shows one sealed value of a transaction, and opens no other. Its receipt shows the whole transaction."""

    receipt: Receipt
    operation: int
    salt: bytes = field(repr=False)
    value: bytes = field(repr=False)

    def verify(self, trust: Trust, sealed_on: Iterable[bytes | str] = ()) -> Disclosed:
        """Checks the disclosure, without any key. Raises `ProofError` if a check fails.

        sealed_on: The ids of further ledgers on which the value may have been sealed, as before a reopening.
        """
        return root_of(trust).verify(self, ledger_ids(sealed_on))

    def to_json(self) -> str:
        """The text of a file, which `from_json` reads. Whoever has it can read the value."""
        return _native.proof_to_json(self, 0)


@dataclass(frozen=True)
class VerifiedState:
    """What the key `key` of the application `app` held after the block at `height`.

    `value` is `None` if the key was absent. In the proof of a lease, `key` is its name, and `lease` is not `None`.
    """

    app: str
    key: bytes
    value: bytes | None
    lease: Lease | Free | None
    height: int
    time_ms: int
    signers: tuple[int, ...]


@dataclass(frozen=True)
class StateProof(_WithHandovers):
    """The proof of a key's value or absence, or of a lease. `key` is its place in the ledger's state."""

    key: bytes
    state: ProvenState
    handovers: tuple[Handover, ...] = ()

    def verify(self, trust: Trust) -> VerifiedState:
        """Checks the proof. Raises `ProofError` if a check fails."""
        return root_of(trust).verify(self, ())


@dataclass(frozen=True)
class RightsProof(_WithHandovers):
    """The proof of what the public key `key` may do."""

    key: bytes
    state: ProvenState
    handovers: tuple[Handover, ...] = ()

    def verify(self, trust: Trust) -> KeyRights:
        """Checks the proof. Raises `ProofError` if a check fails."""
        return root_of(trust).verify(self, ())


@dataclass(frozen=True)
class StatedRow:
    """One row of `Stated`. A field is `None` if the statement does not have it.

    - `name`: the key, topic or lease.
    - `value`: the value, entry or output. For a list of topics or leases, the encoded leaf.
    - `event`: `put`, `put-if-absent`, `cas`, `delete`, `lifetime` or `append`. For a query, `committed` or `failed`.
    - `height`, `index`, `time_ms`: the transaction's block, its position there, and the block's time.
    - `expires_ms`: when the key expires.
    """

    name: bytes
    value: bytes | None
    event: str | None
    height: int | None
    index: int | None
    time_ms: int | None
    txid: bytes | None
    sender: bytes | None
    expires_ms: int | None


@dataclass(frozen=True)
class Stated:
    """What the members `signed_by` have stated for the block at `height`. Check its subject and its bounds.

    - `kind`: `keys`, `topics` or `leases` for a list; `entries` of a topic; `query`; `history` or `value` of a key.
    - `app`: the application or contract. Empty for the ledger's own records.
    - `name`: the prefix of a list, the topic, the request of a query, or the key.
    - `start`: the name at which a list begins, if it leaves out earlier ones.
    - `rest`: the name with which a list goes on, if it has ended at a limit.
    - `first`: the first block of a history, or the index of the first entry.
    - `until_ms`: for a value, the time of the next block, if the statement has it.
    - `rows`: all rows within these bounds. A query has one, and so has a value unless the key was absent.
    """

    kind: str
    app: str
    name: bytes
    height: int
    time_ms: int
    start: bytes | None
    rest: bytes | None
    first: int | None
    until_ms: int | None
    rows: tuple[StatedRow, ...]
    signed_by: tuple[str, ...]


@dataclass(frozen=True)
class Statement(_Portable):
    """A list, query, history or past value that a quorum has signed with its transport keys. It has no Merkle proof."""

    text: str = field(repr=False)

    def verify(self, trust: Trust) -> Stated:
        """Checks the statement. Raises `ProofError` if a check fails."""
        return root_of(trust).verify(self, ())

    def to_json(self) -> str:
        """The text of a file, which `from_json` reads."""
        return self.text


Proof = Union[Receipt, Expiry, StateProof, RightsProof, Disclosure, Statement]


def read_proof(path: str | pathlib.Path) -> Proof:
    """Reads a proof of any kind that `quorate receipt verify` takes. Call its `verify` to check it."""
    return _native.proof_from_json(read_text(path, _unreadable, _MAX_BYTES))
