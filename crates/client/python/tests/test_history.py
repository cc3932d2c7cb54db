"""Tests the history queries, which report who wrote to a key or a topic, and when."""

from __future__ import annotations

import time

from conftest import Net

from quorate_client import Cas, Client, Expire, Genesis, Put, Receipt, Trust
from quorate_client.history import Step, Walk
from quorate_client.names import names_in


def test_an_expiry_is_a_write_of_the_first_block_without_the_key() -> None:
    walk, sender = Walk(), bytes(32)
    put = ("put", b"1")
    # Each block is (height, time in ms, operations on the key), and the newest comes first. Block 1
    # writes the key at time 10 with a time to live of 5 ms, so the key expires in block 3.
    blocks = [
        (3, 15, [Step(1, b"c", sender, put)]),
        (2, 14, []),
        (1, 10, [Step(0, b"a", sender, put, lasts_ms=5)]),
    ]
    found = [one for height, time_ms, steps in blocks for one in walk.writes(height, time_ms, steps)]
    assert [(one.how, one.height, one.index, one.txid) for one in found] == [
        ("put", 3, 1, b"c"),
        ("expire", 3, None, b"a"),
        ("put", 1, 0, b"a"),
    ]


def test_keys_that_have_ended_keep_their_names() -> None:
    record = bytes(64) + b"\0" + bytes(16) + b"\0\0\1" + b"\0\4shop"
    left = bytes(32) + b"\1" + bytes(8) + b"\0\4olga"
    leaves = [b"till", None, None, None, None, None, record, None, None, None, None, left, None, None, None, None]
    assert names_in([b"1", b"2", b"3", b"4"], leaves) == {b"1": "till", b"2": "shop", b"3": "olga"}


def test_who_wrote_what(net: Net) -> None:
    genesis = Genesis.read(net.directory / "genesis.toml")
    with Client(genesis, key=net.directory / "keys" / "client.pem") as ledger:
        ledger.put("priced", "1").committed()
        ledger.execute([Cas(b"priced", b"1", b"2"), Expire(b"priced", 1)]).committed()
        ledger.put_if_absent("unpriced", "1").committed()
        while ledger.value("priced") is not None:
            time.sleep(0.02)
        ledger.execute([Put(b"priced", b"3")]).committed()
        ledger.delete("priced").committed()
        every = list(ledger.history("priced"))
        assert [one.how for one in every] == ["delete", "put", "expire", "cas", "put"]
        assert [one.value for one in every] == [None, b"3", None, b"2", b"1"]
        assert [one.created for one in every] == [False, True, False, False, True]
        assert ledger.names([every[0].sender, bytes(32)]) == {every[0].sender: "client"}
        for position, one in enumerate(every):
            assert list(ledger.history("priced", before=(one.height, one.index))) == every[position + 1 :]

        for entry in ("a", "b", "c"):
            ledger.append("told", entry).committed()
        told = list(ledger.topic_history("told"))
        assert [(one.place, one.value) for one in told] == [(2, b"c"), (1, b"b"), (0, b"a")]
        assert list(ledger.topic_history("told", before=1)) == told[2:]
        outcome = ledger.outcome(told[0].txid).committed()
        assert Receipt.from_json(outcome.receipt.to_json()).verify(Trust.of(genesis)).height == told[0].height
