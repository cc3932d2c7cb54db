"""The messages of `proto/quorate/v1/ledger.proto`, and conversions from and to this package's types.

`ledger.binpb` is the compiled form of that file. If the compiled form is out of date,
`tests/test_wire.py` fails and prints the command that regenerates it.
"""

from __future__ import annotations

from importlib.resources import files
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from .layout import LayoutError
from .merkle import Path
from .receipt import Receipt
from .state import ProvenState, StatePath
from .transaction import Result, SignedTransaction, Transaction
from .trust import Certificate, Handover, Header, MemberSet, ProofError

_POOL = descriptor_pool.DescriptorPool()
for _file in descriptor_pb2.FileDescriptorSet.FromString((files(__package__) / "ledger.binpb").read_bytes()).file:
    _POOL.Add(_file)
SERVICE = _POOL.FindServiceByName("quorate.v1.Ledger")
# Protobuf makes classes on demand, and lets unused ones be collected. If threads meet in that, the process can crash.
_CLASSES = message_factory.GetMessageClassesForFiles([SERVICE.file.name], _POOL)
_NESTED = [message_factory.GetMessageClass(inner) for outer in _CLASSES.values() for inner in outer.DESCRIPTOR.nested_types]
_KINDS = {1: "attest", 2: "checkpoint"}
# Size limits for the fields of a gateway's answer. An honest gateway never exceeds them.
_MAX_APP_BYTES, _MAX_VOTES, _MAX_SIBLINGS, _MAX_LINKS = 32, 100, 32, 1_024


def message(name: str) -> Any:
    """Returns the Python class of the protobuf message `quorate.v1.<name>`."""
    return message_factory.GetMessageClass(_POOL.FindMessageTypeByName(f"quorate.v1.{name}"))


def transaction_to(signed: SignedTransaction) -> Any:
    inner = signed.transaction
    return message("Transaction")(
        ledger_id=inner.ledger,
        sender=inner.sender,
        session=inner.session,
        number=inner.number,
        valid_until_ms=inner.valid_until_ms,
        app=inner.app,
        payload=inner.payload,
        signature=signed.signature,
    )


def transaction_from(wire: Any) -> SignedTransaction:
    if len(wire.app.encode()) > _MAX_APP_BYTES:
        raise LayoutError("the application's name is too long")
    inner = Transaction(
        _exactly(wire.ledger_id, 32),
        _exactly(wire.sender, 32),
        wire.session,
        wire.number,
        wire.valid_until_ms,
        wire.app,
        wire.payload,
    )
    return SignedTransaction(inner, _exactly(wire.signature, 64))


def _exactly(data: bytes, length: int) -> bytes:
    if len(data) != length:
        raise LayoutError(f"{len(data)} bytes instead of {length}")
    return data


def header_from(wire: Any) -> Header:
    return Header(
        ledger=_exactly(wire.ledger_id, 32),
        epoch=wire.epoch,
        height=wire.height,
        parent=_exactly(wire.parent, 32),
        time_ms=wire.time_ms,
        batch_digest=_exactly(wire.batch_digest, 32),
        transactions_root=_exactly(wire.tx_root, 32),
        results_root=_exactly(wire.result_root, 32),
        state_root=_exactly(wire.state_root, 32),
        members_hash=_exactly(wire.members_hash, 32),
        transaction_count=wire.tx_count,
    )


def certificate_from(wire: Any) -> Certificate:
    if wire.kind not in _KINDS or len(wire.votes) > _MAX_VOTES or any(vote.member >> 16 for vote in wire.votes):
        raise LayoutError("this is not a certificate")
    signatures = tuple((vote.member, _exactly(vote.signature, 64)) for vote in wire.votes)
    return Certificate(wire.epoch, wire.height, _exactly(wire.header_hash, 32), _KINDS[wire.kind], signatures)


def handover_from(wire: Any) -> Handover:
    MemberSet.from_leaf(wire.next_members)
    return Handover(header_from(wire.header), certificate_from(wire.certificate), wire.next_members)


def state_from(wire: Any) -> ProvenState:
    """Converts a protobuf answer to a `ProvenState`. Does not verify its proofs."""

    def leaf(of: Any) -> tuple[bytes | None, StatePath]:
        end = _exactly(of.terminal, 64) if of.terminal else None
        path = StatePath(tuple(_exactly(one, 32) for one in of.siblings), None if end is None else (end[:32], end[32:]))
        return of.value if of.HasField("value") else None, path

    try:
        if len(wire.links) > _MAX_LINKS:
            raise LayoutError("the certified block is too far away")
        return ProvenState(
            header_from(wire.header),
            tuple(header_from(link) for link in wire.links),
            certificate_from(wire.certificate),
            tuple(map(leaf, wire.leaves)),
        )
    except LayoutError as error:
        raise ProofError(f"this is not a proven state: {error}") from error


def receipt_from(wire: Any) -> Receipt:
    """Converts a protobuf answer to a `Receipt`. Does not verify its proofs."""

    def path(of: Any) -> Path:
        if len(of.siblings) > _MAX_SIBLINGS:
            raise LayoutError("a path is too long")
        return Path(of.index, of.count, tuple(_exactly(one, 32) for one in of.siblings))

    try:
        if len(wire.links) > _MAX_LINKS:
            raise LayoutError("the certified block is too far away")
        signed, (txid, result) = transaction_from(wire.tx), Result.from_leaf(wire.result)
        if txid != signed.transaction.id:
            raise LayoutError("its result belongs to another transaction")
        return Receipt(
            transaction=signed,
            transaction_path=path(wire.tx_path),
            result=result,
            result_path=path(wire.result_path),
            header=header_from(wire.header),
            certificate=certificate_from(wire.certificate),
            links=tuple(header_from(link) for link in wire.links),
        )
    except LayoutError as error:
        raise ProofError(f"this is not a receipt: {error}") from error
