"""Proofs of expiry, which show that a transaction was not executed and never will be.

Such a proof shows that the transaction has expired while its number in the session is still unused.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path as FilePath
from typing import Any

from .errors import INVALID_RECEIPT
from .genesis import Genesis
from .layout import LayoutError, Reader
from .portable import (
    canonical,
    chain_from_file,
    chain_to_file,
    check_signed,
    read_bytes,
    read_portable,
    read_proof_file,
    signed_from_file,
    signed_to_file,
)
from .state import ProvenState, StatePath, session_key
from .transaction import SignedTransaction, Transaction
from .trust import Handover, ProofError, Trust

_SCHEMA = "quorate.expiry.v1"
_MAX_PATH = 256


@dataclass(frozen=True)
class VerifiedExpiry:
    """The contents of a valid proof: the transaction's id, and the block's height, time and signers."""

    txid: bytes
    height: int
    time_ms: int
    signers: tuple[int, ...]


@dataclass(frozen=True)
class Expiry:
    """A proof that a transaction was never executed and never will be. Anyone who has the genesis can check it."""

    transaction: SignedTransaction
    state: ProvenState
    handovers: tuple[Handover, ...] = ()

    def verify(self, trust: Trust) -> VerifiedExpiry:
        """Checks the proof. Raises `ProofError` if a check fails."""
        try:
            trust = trust.follow(self.handovers)
            check_signed(self.transaction, trust)
            transaction, header = self.transaction.transaction, self.state.header
            signers = self.state.verify(trust, [session_key(transaction.sender, transaction.session)])
            _check_never(transaction, header.time_ms, self.state.leaves[0][0], trust.genesis)
        except ProofError as error:
            error.code = INVALID_RECEIPT
            raise
        return VerifiedExpiry(transaction.id, header.height, header.time_ms, tuple(signers))

    @classmethod
    def read(cls, path: str | FilePath) -> Expiry:
        """Reads a file that `quorate … --receipt FILE` wrote.

        Also accepts the file after an editor or JSON tool has reformatted it. Call `verify` to
        check the proof.
        """
        return cls.from_json(read_proof_file(path))

    @classmethod
    def from_json(cls, text: str | bytes) -> Expiry:
        """Parses the text of a file that `to_json` or `quorate … --receipt FILE` wrote."""
        return read_portable(text, "certificate of expiry", _from_file)

    def to_json(self, *, from_epoch: int = 0) -> str:
        """The proof as the text of a file, which `from_json` reads.

        from_epoch: Leaves out the handovers that lead to this epoch. The file then verifies only with a
            `Trust` that has followed them.
        """
        ((session, path),) = self.state.leaves
        state = self.state
        return canonical(
            {
                "schema": _SCHEMA,
                **signed_to_file(self.transaction),
                "session": None if session is None else session.hex(),
                "session_path": [one.hex() for one in path.siblings],
                "path_end": None if path.end is None else {"key_hash": path.end[0].hex(), "value_hash": path.end[1].hex()},
                **chain_to_file(state.header, state.links, state.certificate, self.handovers, from_epoch),
            }
        )


def _check_never(transaction: Transaction, time_ms: int, leaf: bytes | None, genesis: Genesis) -> None:
    if time_ms <= transaction.valid_until_ms:
        raise ProofError("at the time of the proof's block, the transaction was still valid")
    if not genesis.remembers(transaction.valid_until_ms, time_ms):
        raise ProofError("the proof's block is so late that the ledger may have forgotten that the transaction was executed")
    if leaf is None:
        return
    reader = Reader(leaf)
    low, _, used = reader.number(8), reader.number(8), reader.short()
    reader.end()
    above = transaction.number - low
    if above < 0 or (above < 8 * len(used) and used[above // 8] >> above % 8 & 1):
        raise ProofError("at the proof's block, the transaction's number was already used")


def _from_file(file: Mapping[str, Any]) -> Expiry:
    if len(file["session_path"]) > _MAX_PATH:
        raise LayoutError("session_path is too long")
    header, links, certificate, handovers = chain_from_file(file)
    end, session = file["path_end"], file["session"]
    path = StatePath(
        tuple(read_bytes(one, 32) for one in file["session_path"]),
        None if end is None else (read_bytes(end["key_hash"], 32), read_bytes(end["value_hash"], 32)),
    )
    leaf = None if session is None else read_bytes(session)
    return Expiry(signed_from_file(file), ProvenState(header, links, certificate, ((leaf, path),)), handovers)
