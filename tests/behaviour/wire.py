"""The protobuf messages of the API, and their conversion to the SDK's types."""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from quorate_client import Header, Transaction

from ledger import ROOT

_POOL = descriptor_pool.DescriptorPool()
for _file in descriptor_pb2.FileDescriptorSet.FromString(
    (ROOT / "crates/api/generated/ledger.binpb").read_bytes()
).file:
    _POOL.Add(_file)
SERVICE = _POOL.FindServiceByName("quorate.v1.Ledger")
# Protobuf makes classes on demand, and lets unused ones be collected. If threads meet in that, the process can crash.
_CLASSES = message_factory.GetMessageClassesForFiles([SERVICE.file.name], _POOL)
_NESTED = [message_factory.GetMessageClass(inner) for one in _CLASSES.values() for inner in one.DESCRIPTOR.nested_types]


def message(name: str) -> Any:
    return _CLASSES[f"quorate.v1.{name}"]


def transaction_from(wire: Any) -> Transaction:
    """Raises `ValueError` for a malformed transaction, which has no id."""
    _exactly(wire.signature, 64)
    if len(wire.app.encode()) > 32:
        raise ValueError("the application's name is too long")
    ledger, sender = _exactly(wire.ledger_id), _exactly(wire.sender)
    return Transaction(ledger, sender, wire.session, wire.number, wire.valid_until_ms, wire.app, wire.payload)


def header_from(wire: Any) -> Header:
    """Raises `ValueError` for a malformed header, which has no hash."""
    return Header(
        ledger=_exactly(wire.ledger_id),
        epoch=wire.epoch,
        height=wire.height,
        parent=_exactly(wire.parent),
        time_ms=wire.time_ms,
        batch_digest=_exactly(wire.batch_digest),
        transactions_root=_exactly(wire.tx_root),
        results_root=_exactly(wire.result_root),
        state_root=_exactly(wire.state_root),
        members_hash=_exactly(wire.members_hash),
        transaction_count=wire.tx_count,
    )


def _exactly(data: bytes, length: int = 32) -> bytes:
    if len(data) != length:
        raise ValueError(f"{len(data)} bytes instead of {length}")
    return data
