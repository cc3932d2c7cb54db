"""Converts the test vectors of docs/reference/vectors to Python's classes and back. These tests need no ledger."""

from __future__ import annotations

import copy
import functools
import json
import pickle
import tomllib
from dataclasses import replace
from typing import Any

import pytest
from conftest import ROOT

from quorate_client import (
    Absent,
    Acquire,
    Append,
    Appended,
    Block,
    Cas,
    Committed,
    Delete,
    Done,
    Expire,
    Expiry,
    Failed,
    Free,
    Genesis,
    GenesisError,
    Get,
    Guard,
    Holds,
    InputError,
    Key,
    KeyFileError,
    Lease,
    Operation,
    ProofError,
    Put,
    PutIfAbsent,
    ReaderKey,
    Receipt,
    Release,
    Result,
    Transaction,
    Trust,
    Value,
    Verified,
    public_key_from_text,
    public_key_to_text,
)

VECTORS = ROOT / "docs/reference/vectors"


def vectors(name: str) -> Any:
    return json.loads((VECTORS / name).read_text(encoding="utf-8"))


def holds(kind: type[Receipt] | type[Expiry], trust: Trust, text: str) -> bool:
    try:
        kind.from_json(text).verify(trust)
    except ProofError:
        return False
    return True


def payload(operations: list[Operation]) -> bytes:
    return len(operations).to_bytes(4) + b"".join(operation.encode() for operation in operations)


def proven(kind: type[Any], result: Result, **transaction: Any) -> Any:
    """Builds an outcome of class `kind` from a valid receipt, with another result and other fields of its transaction."""
    receipt, verified = _valid_receipt()
    signed = replace(receipt.transaction, transaction=replace(receipt.transaction.transaction, **transaction))
    return kind(replace(receipt, transaction=signed), replace(verified, result=result))


@functools.cache
def _valid_receipt() -> tuple[Receipt, Verified]:
    file = vectors("receipts.json")
    receipt = Receipt.from_json(next(vector["text"] for vector in file["receipts"] if vector["valid"]))
    return receipt, receipt.verify(Trust.of(Genesis.parse(file["genesis"])))


@pytest.mark.parametrize(("kind", "many"), [(Receipt, "receipts"), (Expiry, "expiries")])
def test_portable_files(kind: type[Receipt] | type[Expiry], many: str) -> None:
    file = vectors(f"{many}.json")
    trust = Trust.of(Genesis.parse(file["genesis"]))
    for vector in file[many]:
        assert holds(kind, trust, vector["text"]) == vector["valid"], vector["what"]
        if vector["valid"]:
            assert json.loads(kind.from_json(vector["text"]).to_json()) == json.loads(vector["text"]), vector["what"]


def test_effects() -> None:
    for vector in vectors("effects.json"):
        result = Result("committed", bytes.fromhex(vector["output"]))
        receipt = proven(Committed, result, app="kv", payload=bytes.fromhex(vector["payload"])).receipt
        block = Block(receipt.header, ((bytes(32), receipt.transaction, result),), ())
        assert [[one.key.decode(), one.value and one.value.decode()] for one in block.changes()] == vector["changes"]
        assert [[one.topic.decode(), one.place, one.entry.decode()] for one in block.appended()] == vector["appended"]
        assert payload([operation for _, _, operation, _ in block.committed()]).hex() == vector["payload"]


def test_genesis() -> None:
    file = vectors("genesis.json")
    genesis = Genesis.parse(file["file"])
    assert genesis.ledger.hex() == file["ledger"]
    for member, written in zip(genesis.members, tomllib.loads(file["file"])["member"], strict=True):
        assert (member.name, member.peer, member.api) == (written["name"], written["peer"], written["api"])
    assert Trust.of(genesis).members.hash(genesis.ledger, 0).hex() == file["members_hash"]
    with pytest.raises(GenesisError, match="windw"):
        Genesis.parse(file["file"].replace("window =", "windw ="))


def test_a_short_receipt_verifies_with_the_handovers_of_a_whole_one() -> None:
    file = vectors("receipts.json")
    trust = Trust.of(Genesis.parse(file["genesis"]))
    whole = Receipt.from_json(next(one["text"] for one in file["receipts"] if one["what"] == "of the third epoch"))
    for epoch, why in [(1, "known only up to epoch 0"), (2, "no handovers that prove"), (9, "no handovers that prove")]:
        short = Receipt.from_json(whole.to_json(from_epoch=epoch))
        assert short == replace(whole, handovers=whole.handovers[epoch:])
        assert short.verify(trust.follow(whole.handovers)) == whole.verify(trust)
        with pytest.raises(ProofError, match=why):
            short.verify(trust)
    with pytest.raises(InputError, match="from_epoch"):
        whole.to_json(from_epoch=-1)


def test_genesis_of_format_3() -> None:
    file = vectors("genesis-3.json")
    genesis = Genesis.parse(file["file"])
    assert (genesis.ledger.hex(), genesis.format, genesis.rules) == (file["ledger"], 3, 7)


def test_pair() -> None:
    file = vectors("pair.json")
    genesis = Genesis.parse(file["genesis"])
    assert genesis.standby and genesis.ledger.hex() == file["ledger"]
    for vector in file["receipts"]:
        assert holds(Receipt, Trust.of(genesis), vector["text"]) == vector["valid"], vector["what"]
    handovers, nonce = Receipt.from_json(file["receipts"][-1]["text"]).handovers, bytes.fromhex(file["nonce"])
    for vector in file["epochs"]:
        trust = Trust.of(genesis).follow(handovers[: vector["epoch"]])
        assert trust.members.quorum == vector["quorum"]
        for mark in vector["marks"]:
            signed = (mark["member"], vector["epoch"], nonce, mark["executed"], bytes.fromhex(mark["signature"]))
            assert trust.holds_mark(*signed) == mark["counts"], mark


def test_transactions() -> None:
    file = vectors("transactions.json")
    key = Key(bytes.fromhex(file["seed"]))
    assert key.public.hex() == file["sender"]
    operations = [
        Put(b"k", b"value"),
        Delete(b"k"),
        Get(b"k"),
        Cas(b"k", b"old", b"value"),
        Cas(b"k", None, b"value"),
        PutIfAbsent(b"k", b"value"),
        Append(b"t", b"entry"),
        Acquire(b"job", bytes([7] * 16), 15_000, b"host-a"),
        Release(b"job", bytes([7] * 16)),
        Guard(b"job", 1 << 20),
        Holds(b"job"),
        Expire(b"k", 60_000),
    ]
    lists = [[operation] for operation in operations] + [[], operations]
    ledger, until = bytes.fromhex(file["ledger"]), file["valid_until_ms"]
    for those, vector in zip(lists, file["transactions"], strict=True):
        transaction = Transaction(ledger, key.public, file["session"], file["number"], until, "kv", payload(those))
        signed = transaction.sign(key)
        assert transaction.signed_bytes().hex() == vector["signed_bytes"], vector["what"]
        assert (transaction.id.hex(), signed.signature.hex()) == (vector["id"], vector["signature"])
        assert Transaction.from_signed_bytes(transaction.signed_bytes()) == transaction
        for index, operation in enumerate(those):
            assert proven(Failed, Result("failed", b"", 1, index), app="kv", payload=transaction.payload).operation == operation


def test_results_and_outputs() -> None:
    file = vectors("results.json")
    for vector in file["leaves"]:
        txid, result = Result.from_leaf(bytes.fromhex(vector["bytes"]))
        assert (txid.hex(), result.leaf(txid).hex()) == (file["id"], vector["bytes"]), vector["what"]
        assert vector["what"].startswith(result.kind)
    result, sender = Result("committed", bytes.fromhex(file["outputs"])), bytes.fromhex(vectors("transactions.json")["sender"])
    lease = Lease(1 << 20, sender, bytes([7] * 16), 1_700_000_000_000, b"host-a")
    outputs = [Done(existed=False), Done(existed=True), Absent(), Value(b"value", 12, 3), Appended(4), Free(), lease]
    assert proven(Committed, result).outputs == outputs
    assert proven(Committed, result, app="own").outputs == proven(Failed, Result("failed", reason=1)).outputs == []


def test_keys() -> None:
    key = Key(bytes(32))
    text = public_key_to_text(key.public)
    assert public_key_from_text(text) == key.public
    with pytest.raises(KeyFileError):
        public_key_from_text(text[:-1] + ("q" if text[-1] != "q" else "p"))


@pytest.mark.parametrize("clone", [copy.copy, copy.deepcopy, lambda one: pickle.loads(pickle.dumps(one))])
def test_a_copy_of_a_genesis_a_trust_or_a_key_works(clone: Any) -> None:
    file = vectors("receipts.json")
    genesis = Genesis.parse(file["genesis"])
    whole = Receipt.from_json(next(one["text"] for one in file["receipts"] if one["what"] == "of the third epoch"))
    trust = Trust.of(genesis).follow(whole.handovers)
    for one in (genesis, trust, whole):
        assert clone(one) == one
    assert hash(clone(genesis)) == hash(genesis)
    assert clone(whole).verify(Trust.of(clone(genesis))) == replace(whole, handovers=()).verify(clone(trust))
    key, reader = Key.generate(), ReaderKey.generate()
    assert clone(key).sign(b"a") == key.sign(b"a")
    assert (clone(reader).to_pem(), clone(reader).public, clone(reader.public)) == (reader.to_pem(), reader.public, reader.public)
