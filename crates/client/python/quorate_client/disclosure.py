"""Disclosures: proofs of what a sealed value holds, for anyone who has the genesis."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from . import boxes
from .errors import INVALID_RECEIPT
from .portable import canonical, read_bytes, read_integer, read_portable
from .reader_keys import ReaderKey
from .receipt import Receipt
from .receipt import _from_file as receipt_from_file
from .sealed import MAX_VALUE_BYTES, SALT_BYTES, Kind, SealedError, Stored, is_sealed, ledger_ids
from .transaction import Append, Cas, Delete, Get, Operation, Output, Put, PutIfAbsent, Value, operations, outputs
from .trust import ProofError, Trust

_SCHEMA = "quorate.disclosure.v1"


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
class Disclosure:
    """Shows one sealed value of a transaction, and opens no other. Its receipt shows the whole transaction."""

    receipt: Receipt
    operation: int
    salt: bytes = field(repr=False)
    value: bytes = field(repr=False)

    def verify(self, trust: Trust, sealed_on: Iterable[bytes | str] = ()) -> Disclosed:
        """Checks the disclosure, without any key. Raises `ProofError` if a check fails.

        sealed_on: The ids of further ledgers on which the value may have been sealed, as before a reopening.
        """
        ledgers = ledger_ids(trust.ledger, sealed_on)
        carried = _chosen(self.receipt, trust, self.operation)
        try:
            stored = Stored.decode(carried.stored)
            context = stored.verify(ledgers, carried.kind, carried.name)
        except SealedError as error:
            raise _invalid(str(error)) from None
        fits = len(self.salt) == SALT_BYTES and len(self.value) <= MAX_VALUE_BYTES
        if not fits or context.commitment(self.salt, self.value) != stored.commitment:
            raise _invalid("the salt and the value are not those that the author has sealed")
        sender, height = self.receipt.transaction.transaction.sender, self.receipt.header.height
        return Disclosed(carried.kind, carried.name, self.value, stored.author, sender, height, carried.was_read, context.ledger)

    @classmethod
    def from_json(cls, text: str | bytes) -> Disclosure:
        """Parses the text of a disclosure file. Call `verify` to check it."""
        return read_portable(text, "disclosure", _from_file)

    def to_json(self) -> str:
        """The text of a file, which `from_json` reads. Whoever has it can read the value."""
        file = {"schema": _SCHEMA, "receipt": json.loads(self.receipt.to_json()), "operation": self.operation}
        return canonical({**file, "salt": self.salt.hex(), "value": self.value.hex()})


def _from_file(file: Mapping[str, Any]) -> Disclosure:
    receipt = receipt_from_file(file["receipt"])
    return Disclosure(receipt, read_integer(file["operation"], 32), read_bytes(file["salt"]), read_bytes(file["value"]))


def disclose(
    trust: Trust, receipt: Receipt, keys: Iterable[ReaderKey], operation: int | None, box: bytes | None, ledgers: list[bytes]
) -> Disclosure:
    carried = _chosen(receipt, trust, operation)
    stored = Stored.decode(carried.stored)
    salt, value = boxes.contents(stored, stored.verify(ledgers, carried.kind, carried.name), keys, box)
    disclosure = Disclosure(receipt, carried.index, salt, value)
    disclosure.verify(trust, ledgers)
    return disclosure


@dataclass(frozen=True)
class _Carried:
    """What the operation at `index` has written or read."""

    index: int
    kind: Kind
    name: bytes
    stored: bytes
    was_read: bool = False


def _invalid(why: str) -> ProofError:
    return ProofError(why)._coded(INVALID_RECEIPT)


def _carried(index: int, operation: Operation, output: Output) -> _Carried | None:
    if isinstance(operation, (Put, Cas, PutIfAbsent)):
        return _Carried(index, "key", operation.key, operation.value)
    if isinstance(operation, Append):
        return _Carried(index, "topic", operation.topic, operation.entry)
    if isinstance(operation, Get) and isinstance(output, Value):
        return _Carried(index, "key", operation.key, output.value, was_read=True)
    return None


def _executed(receipt: Receipt, trust: Trust) -> list[tuple[Operation, Output]]:
    result, transaction = receipt.verify(trust).result, receipt.transaction.transaction
    if transaction.app != "kv":
        raise _invalid(f"the transaction is for the application {transaction.app!r}, not 'kv'")
    if result.kind != "committed":
        raise _invalid("the transaction has failed, so it has written nothing")
    try:
        return list(zip(operations(transaction.payload), outputs(result.output), strict=True))
    except ValueError:
        raise _invalid("the transaction's operations or outputs are malformed") from None


def _chosen(receipt: Receipt, trust: Trust, index: int | None) -> _Carried:
    """Verifies the receipt, and finds the sealed value of the operation at `index`, or else the only one."""
    executed = _executed(receipt, trust)
    carried = (_carried(at, *both) for at, both in enumerate(executed) if index in (None, at))
    sealed = [one for one in carried if one is not None and is_sealed(one.stored)]
    if not sealed:
        raise _invalid(f"the transaction has no sealed value{'' if index is None else f' in operation {index}'}")
    if len(sealed) > 1:
        raise _invalid(f"the transaction has {len(sealed)} sealed values: choose one by the index of its operation")
    [found] = sealed
    # A put, a get and a second put would prove a value that no block has held.
    for at, (operation, _) in enumerate(executed):
        sets_it = isinstance(operation, (Put, Cas, PutIfAbsent, Delete)) and operation.key == found.name
        if sets_it and found.kind == "key" and at != found.index:
            raise _invalid(f"operation {at} of the transaction also sets or deletes the key")
    return found
