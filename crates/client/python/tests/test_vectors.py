"""Checks the test vectors in docs/reference/vectors, which the Rust code writes."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorate_client import Committed, Expiry, Failed, Genesis, GenesisError, InputError, Key, ProofError, Receipt, Trust
from quorate_client.blocks import Block, _Expiries
from quorate_client.keys import KeyFileError, public_key_from_text, public_key_to_text, verify_client, verify_strict
from quorate_client.merkle import Path as MerklePath
from quorate_client.merkle import root
from quorate_client.transaction import (
    Acquire,
    Append,
    Cas,
    Delete,
    Expire,
    Free,
    Get,
    Guard,
    Holds,
    Lease,
    Put,
    PutIfAbsent,
    Release,
    Result,
    Transaction,
    outputs,
    payload,
)
from quorate_client.trust import Trust as _Trust

VECTORS = Path(__file__).parents[4] / "docs" / "reference" / "vectors"


def vectors(name: str) -> Any:
    return json.loads((VECTORS / name).read_text(encoding="utf-8"))


def holds(kind: type[Receipt] | type[Expiry], trust: _Trust, text: str) -> bool:
    try:
        kind.from_json(text).verify(trust)
    except ProofError:
        return False
    return True


@pytest.mark.parametrize(
    ("kind", "one", "many", "min_refused"), [(Receipt, "receipt", "receipts", 200), (Expiry, "expiry", "expiries", 60)]
)
def test_portable_files(kind: type[Receipt] | type[Expiry], one: str, many: str, min_refused: int) -> None:
    file = vectors(f"{many}.json")
    trust = Trust.of(Genesis.parse(file["genesis"]))
    for vector in file[many]:
        assert holds(kind, trust, vector["text"]) == vector["valid"], vector["what"]
    refused = 0
    for change in file["changes"]:
        lines = file[many][change[one]]["text"].splitlines()
        lines[change["line"] : change["line"] + 1] = [] if change["text"] is None else [change["text"]]
        assert holds(kind, trust, "\n".join(lines) + "\n") == change["valid"], change
        refused += not change["valid"]
    assert refused >= min_refused


def test_effects() -> None:
    expiries = _Expiries()
    for vector in vectors("effects.json"):
        transaction = SimpleNamespace(app="kv", payload=bytes.fromhex(vector["payload"]), sender=b"")
        result = SimpleNamespace(kind="committed", output=bytes.fromhex(vector["output"]))
        included = (b"", SimpleNamespace(transaction=transaction), result)
        block = Block(SimpleNamespace(time_ms=vector["time_ms"], height=1), (included,), ())
        assert [change.key.decode() for change in expiries.follow(block)] == vector["expired"]
        assert [[one.key.decode(), one.value and one.value.decode()] for one in block.changes()] == vector["changes"]
        assert [[one.topic.decode(), one.place, one.entry.decode()] for one in block.appended()] == vector["appended"]


def test_genesis() -> None:
    file = vectors("genesis.json")
    genesis = Genesis.parse(file["file"])
    assert genesis.ledger.hex() == file["ledger"]
    assert Trust.of(genesis).members.hash(genesis.ledger, 0).hex() == file["members_hash"]
    with pytest.raises(GenesisError, match="windw"):
        Genesis.parse(file["file"].replace("window =", "windw ="))
    assert Genesis.parse(file["file"].replace('"1h"', '"60 mins"')).ledger == genesis.ledger
    first, second = (public_key_to_text(member.vote) for member in genesis.members[:2])
    wrong = {
        "checksum": ("qpk1gw", "qpk1gg"),
        "appears twice": (first, second),
        "weak": (first, public_key_to_text(b"\1" + bytes(31))),
        "allow-crash-only": ("faults = 1", "faults = 0"),
        "window": ("window = 256", "window = 200"),
        "ledger.fault ": ("faults = 1", "fault = 1"),
        "checkpoint-every": ("checkpoint-every = 128", "checkpoint-every = 0"),
        "cannot be read": ("[ledger]", "[" * 10_000),
    }
    for why, (good, bad) in wrong.items():
        assert good in file["file"], good
        with pytest.raises(GenesisError, match=why):
            Genesis.parse(file["file"].replace(good, bad, 1))


def test_a_short_receipt_verifies_with_the_handovers_of_a_whole_one() -> None:
    file = vectors("receipts.json")
    trust = Trust.of(Genesis.parse(file["genesis"]))
    whole = Receipt.from_json(next(one["text"] for one in file["receipts"] if one["what"] == "of the third epoch"))
    for epoch, why in [(1, "a handover of epoch 0 is missing"), (2, "no handovers prove"), (9, "no handovers prove")]:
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
    for good, bad, why in [
        ("format = 3", "format = 4", "reads 1 to 3"),
        ("format = 3", "format = 1", "must be 3 with rules or changes"),
        ("rules = 7", "", "needs ledger.rules"),
        ("rules = 7", "rules = 0", "needs ledger.rules"),
        ('changes = "', 'changes = "0', "pairs of the digits"),
        ('changes = "', 'changes = "AB', "pairs of the digits"),
        ('changes = "', 'changes = "' + "00" * (256 << 10), "at most 256KiB"),
    ]:
        with pytest.raises(GenesisError, match=why):
            Genesis.parse(file["file"].replace(good, bad))


def test_pair() -> None:
    file = vectors("pair.json")
    genesis = Genesis.parse(file["genesis"])
    assert genesis.standby and genesis.ledger.hex() == file["ledger"]
    for change in file["invalid_genesis"]:
        with pytest.raises(GenesisError, match=change["refusal_names"]):
            Genesis.parse(file["genesis"].replace(change["replace"], change["with"]))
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


def test_results() -> None:
    file = vectors("results.json")
    *_, free, lease = outputs(bytes.fromhex(file["outputs"]))
    assert free == Free()
    assert isinstance(lease, Lease)
    assert (lease.fence, lease.expires_ms, lease.about) == (1 << 20, 1_700_000_000_000, b"host-a")
    for vector in file["leaves"]:
        txid, result = Result.from_leaf(bytes.fromhex(vector["bytes"]))
        assert (txid.hex(), result.leaf(txid).hex()) == (file["id"], vector["bytes"]), vector["what"]


def test_outputs_of_an_outcome() -> None:
    file = vectors("receipts.json")
    receipt = Receipt.from_json(next(vector["text"] for vector in file["receipts"] if vector["valid"]))
    verified = receipt.verify(Trust.of(Genesis.parse(file["genesis"])))
    assert Failed(receipt, replace(verified, result=Result("failed", reason=1))).outputs == []
    output = bytes.fromhex(vectors("results.json")["outputs"])
    committed = Committed(receipt, replace(verified, result=Result("committed", output)))
    assert committed.outputs == outputs(output)
    transaction = replace(receipt.transaction.transaction, app="own")
    foreign = replace(receipt, transaction=replace(receipt.transaction, transaction=transaction))
    assert replace(committed, receipt=foreign).outputs == []


def test_merkle_trees() -> None:
    for tree in vectors("merkle.json"):
        leaves = [bytes.fromhex(leaf) for leaf in tree["leaves"]]
        assert root(leaves).hex() == tree["root"]
        for index, siblings in enumerate(tree["paths"]):
            path = MerklePath(index, len(leaves), tuple(bytes.fromhex(one) for one in siblings))
            holding = [leaf for leaf in leaves if path.holds(leaf, root(leaves))]
            assert holding == [leaves[index]]


def test_keys() -> None:
    key = Key(bytes(32))
    text = public_key_to_text(key.public)
    assert public_key_from_text(text) == key.public
    for place in range(5, len(text)):
        other = "q" if text[place] != "q" else "p"
        with pytest.raises(KeyFileError):
            public_key_from_text(text[:place] + other + text[place + 1 :])


def test_both_rules_for_signatures() -> None:
    key, message = Key(bytes(32)), b"message"
    signature = key.sign(message)
    assert verify_strict(key.public, message, signature) and verify_client(key.public, message, signature)
    assert not verify_client(key.public, b"another", signature)
    # The two rules differ if the public key is the curve's neutral element. `verify_client`
    # (ZIP-215) then accepts this signature for any message, and `verify_strict` rejects it.
    neutral, made = b"\1" + bytes(31), b"\1" + bytes(63)
    assert not verify_strict(neutral, message, made)
    assert verify_client(neutral, message, made)


def test_signatures_that_separate_the_rules() -> None:
    cases = vectors("signatures.json")
    assert any(case["strict"] != case["zip215"] for case in cases)
    for case in cases:
        claim = [bytes.fromhex(case[field]) for field in ("key", "message", "signature")]
        assert (verify_strict(*claim), verify_client(*claim)) == (case["strict"], case["zip215"]), case["what"]
