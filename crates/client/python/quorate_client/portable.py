"""The common parts of all proof files: headers, certificates and handovers as JSON."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, TypeVar

from .checks import check_number
from .errors import UNREADABLE_PROOF
from .keys import verify_client
from .layout import LayoutError
from .textfile import TextFileError, read_text, text_from
from .transaction import SignedTransaction, Transaction
from .trust import Certificate, Handover, Header, MemberSet, ProofError, Trust


class Portable(Protocol):
    def to_json(self) -> str: ...


P = TypeVar("P", bound=Portable)


def header_to_file(header: Header) -> dict[str, Any]:
    return {name: value.hex() if isinstance(value, bytes) else value for name, value in vars(header).items()}


def certificate_to_file(certificate: Certificate) -> dict[str, Any]:
    signatures = [{"member": member, "signature": made.hex()} for member, made in certificate.signatures]
    return {"kind": certificate.kind, "signatures": signatures}


def read_bytes(text: str, length: int | None = None) -> bytes:
    found = bytes.fromhex(text)
    if length is not None and len(found) != length:
        raise LayoutError(f"{text!r} does not have {length} bytes")
    return found


def read_integer(value: Any, bits: int) -> int:
    # Compare the exact type, because JSON's `true` becomes a `bool`, which is a subclass of `int`.
    if type(value) is not int or not 0 <= value < 1 << bits:
        raise LayoutError(f"{value!r} is not an integer of {bits} bits")
    return value


def header_from_file(file: Mapping[str, Any]) -> Header:
    numbers = {"epoch": 64, "height": 64, "time_ms": 64, "transaction_count": 32}
    fields: dict[str, Any] = {
        name: read_integer(file[name], numbers[name]) if name in numbers else read_bytes(file[name], 32)
        for name in Header.__dataclass_fields__
    }
    return Header(**fields)


def certificate_from_file(file: Mapping[str, Any], header: Header) -> Certificate:
    if file["kind"] not in ("attest", "checkpoint"):
        raise LayoutError("unknown kind of certificate")
    signatures = tuple((read_integer(one["member"], 16), read_bytes(one["signature"], 64)) for one in file["signatures"])
    return Certificate(header.epoch, header.height, header.hash, file["kind"], signatures)


def handover_from_file(file: Mapping[str, Any]) -> Handover:
    header, following = header_from_file(file["header"]), read_bytes(file["next_members"])
    MemberSet.from_leaf(following)
    return Handover(header, certificate_from_file(file["certificate"], header), following)


def handover_to_file(handover: Handover) -> dict[str, Any]:
    return {
        "header": header_to_file(handover.header),
        "certificate": certificate_to_file(handover.certificate),
        "next_members": handover.next_members.hex(),
    }


def canonical(file: Mapping[str, Any]) -> str:
    """Formats the fields of a proof file as JSON text, in the layout that `to_json` returns."""
    return json.dumps(file, indent=2, ensure_ascii=False) + "\n"


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Builds a JSON object. Refuses a repeated field, because `json` would silently keep only the last value."""
    found = dict(pairs)
    if len(found) < len(pairs):
        raise LayoutError("a field is repeated")
    return found


def read_portable(text: str | bytes, what: str, parse: Callable[[Any], P]) -> P:
    """Parses the text of a proof file.

    White space and the order of fields may differ from what `to_json` writes, since editors and
    JSON tools change them. Any other difference is an error.
    """
    try:
        file = json.loads(text_from(text).strip(), object_pairs_hook=_object)
        if isinstance(file, str):
            raise LayoutError("the proof is inside a JSON string; save only the text of the string, for example with jq -r")
        proof = parse(file)
    except (KeyError, TypeError, AttributeError, ValueError, RecursionError) as error:
        missing = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        raise ProofError(f"this does not have the form of a {what}: {missing}")._coded(UNREADABLE_PROOF) from error
    if json.loads(proof.to_json()) != file:
        raise ProofError(f"this does not have the form of a {what}: it has unknown fields, or values in another spelling")._coded(
            UNREADABLE_PROOF
        )
    return proof


def read_proof_file(path: str | Path) -> str:
    """The text of a proof file."""
    try:
        return read_text(path)
    except TextFileError as error:
        raise ProofError(f"{path}: {error}")._coded(UNREADABLE_PROOF) from error


def chain_to_file(
    header: Header, links: Sequence[Header], certificate: Certificate, handovers: Sequence[Handover], from_epoch: int
) -> dict[str, Any]:
    """Builds the JSON fields that end every proof file: a block header and its proof.

    The handovers that lead to `from_epoch` are left out, and so are the fields `links` and `handovers` if they are empty.
    """
    check_number(from_epoch, "from_epoch")
    handovers = [handover for handover in handovers if handover.header.epoch >= from_epoch]
    file: dict[str, Any] = {"header": header_to_file(header)}
    if links:
        file["links"] = [header_to_file(link) for link in links]
    if handovers:
        file["handovers"] = [handover_to_file(handover) for handover in handovers]
    return {**file, "certificate": certificate_to_file(certificate)}


def chain_from_file(file: Mapping[str, Any]) -> tuple[Header, tuple[Header, ...], Certificate, tuple[Handover, ...]]:
    header = header_from_file(file["header"])
    links = tuple(header_from_file(link) for link in file.get("links", []))
    certificate = certificate_from_file(file["certificate"], links[-1] if links else header)
    return header, links, certificate, tuple(handover_from_file(one) for one in file.get("handovers", []))


def signed_from_file(file: Mapping[str, Any]) -> SignedTransaction:
    return SignedTransaction(Transaction.from_signed_bytes(read_bytes(file["transaction"])), read_bytes(file["signature"], 64))


def signed_to_file(signed: SignedTransaction) -> dict[str, Any]:
    return {"transaction": signed.transaction.signed_bytes().hex(), "signature": signed.signature.hex()}


def check_signed(signed: SignedTransaction, trust: Trust) -> None:
    """Checks that the sender signed the transaction for this ledger."""
    transaction = signed.transaction
    if transaction.ledger != trust.ledger:
        raise ProofError("it is for another ledger than the genesis")
    if not verify_client(transaction.sender, transaction.signed_bytes(), signed.signature):
        raise ProofError("the transaction's signature is not valid")
