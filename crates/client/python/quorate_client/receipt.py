"""Receipts: a transaction and its result, with the proof that a quorum of members signed both."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path as FilePath
from typing import Any

from .errors import INVALID_RECEIPT
from .layout import LayoutError
from .merkle import Path
from .portable import (
    canonical,
    chain_from_file,
    chain_to_file,
    check_signed,
    read_bytes,
    read_integer,
    read_portable,
    read_proof_file,
    signed_from_file,
    signed_to_file,
)
from .transaction import Result, SignedTransaction
from .trust import Certificate, Handover, Header, ProofError, Trust

_SCHEMA = "quorate.receipt.v1"
_MAX_SIBLINGS = 32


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
class Receipt:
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
        try:
            trust = trust.follow(self.handovers)
            check_signed(self.transaction, trust)
            header = self.header
            signers = trust.signers_of(header, self.links, self.certificate)
            txid = self._check_contents()
        except ProofError as error:
            error.code = INVALID_RECEIPT
            raise
        index = self.transaction_path.index
        return Verified(txid, header.height, index, header.time_ms, self.result, tuple(signers))

    def _check_contents(self) -> bytes:
        """Checks that the transaction and its result are in the block.

        Returns the id of the transaction.
        """
        txid, signature, count = self.transaction.transaction.id, self.transaction.signature, self.header.transaction_count
        at, result_at = self.transaction_path, self.result_path
        if at.count != count or not at.holds(txid + signature, self.header.transactions_root):
            raise ProofError("the transaction is not in the block")
        same_place = (result_at.index, result_at.count) == (at.index, count)
        if not same_place or not result_at.holds(self.result.leaf(txid), self.header.results_root):
            raise ProofError("the result is not the one that the members signed")
        if self.result.kind == "void":
            raise ProofError("the transaction is void in this block, which is not an outcome")
        return txid

    @classmethod
    def read(cls, path: str | FilePath) -> Receipt:
        """Reads a file that `quorate … --receipt FILE` wrote.

        Also accepts the file after an editor or JSON tool has reformatted it. Call `verify` to
        check the receipt.
        """
        return cls.from_json(read_proof_file(path))

    @classmethod
    def from_json(cls, text: str | bytes) -> Receipt:
        """Parses the text of a receipt file."""
        return read_portable(text, "receipt", _from_file)

    def to_json(self, *, from_epoch: int = 0) -> str:
        """The receipt as the text of a file, which `from_json` reads.

        from_epoch: Leaves out the handovers that lead to this epoch. The file then verifies only with a
            `Trust` that has followed them.
        """
        return canonical(
            {
                "schema": _SCHEMA,
                **signed_to_file(self.transaction),
                "result": self.result.leaf(self.transaction.transaction.id).hex(),
                "index": self.transaction_path.index,
                "transaction_path": [one.hex() for one in self.transaction_path.siblings],
                "result_path": [one.hex() for one in self.result_path.siblings],
                **chain_to_file(self.header, self.links, self.certificate, self.handovers, from_epoch),
            }
        )


def _from_file(file: Mapping[str, Any]) -> Receipt:
    header, links, certificate, handovers = chain_from_file(file)
    _, result = Result.from_leaf(read_bytes(file["result"]))

    def path(name: str) -> Path:
        if len(file[name]) > _MAX_SIBLINGS:
            raise LayoutError(f"{name} is too long")
        siblings = tuple(read_bytes(one, 32) for one in file[name])
        return Path(read_integer(file["index"], 32), header.transaction_count, siblings)

    return Receipt(
        transaction=signed_from_file(file),
        transaction_path=path("transaction_path"),
        result=result,
        result_path=path("result_path"),
        header=header,
        certificate=certificate,
        links=links,
        handovers=handovers,
    )
