"""Reading values, lists and changes from a live ledger."""

from __future__ import annotations

import asyncio
import json
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from conftest import Net

from quorate_client import (
    Append,
    AsyncClient,
    Change,
    Client,
    Committed,
    Entry,
    Failed,
    Genesis,
    InputError,
    Key,
    Put,
)
from quorate_client.transaction import payload


def connect(net: Net, **options: Any) -> Client:
    return Client(net.directory / "genesis.toml", key=net.directory / "keys/client.pem", **options)


def test_one_call_reads_a_value_a_list_or_a_topic(net: Net) -> None:
    with connect(net) as client:
        assert (client.value("colour"), client.keys("colour"), client.entries("colours")) == (None, [], [])
        client.put("colour", "red").committed()
        assert [client.value("colour", guarantee) for guarantee in ("current", "proven", "local")] == [b"red"] * 3
        assert client.get_current("colour")
        assert client.get_current("color").value is None
        with pytest.raises(InputError, match="not 'newest'"):
            client.value("colour", "newest")  # type: ignore[arg-type]

        keys = [f"many/{number:04}".encode() for number in range(2_100)]
        for first in range(0, len(keys), 700):
            client.execute([Put(key, key[5:]) for key in keys[first : first + 700]]).committed()
        assert client.keys("many/") == keys
        assert client.items(b"many/") == {key: key[5:] for key in keys}
        assert set(keys) < set(client.keys())

        for _ in range(3):
            client.execute([Append(b"colours", str(number).encode()) for number in range(700)]).committed()
        last = client.append("colours", "blue").committed()
        entries = client.entries("colours")
        assert [entry.entry for entry in entries] == [str(number).encode() for number in range(700)] * 3 + [b"blue"]
        assert client.entries("colours", 2_100) == entries[2_100:] == [Entry(b"colours", 2_100, b"blue", last.txid)]
        assert client.entries("colours", 9_000) == []
        assert client.topics("colour") == [b"colours"]
        client.execute([Append("mix", "a"), Put("mix", ""), Append("mix", "b")]).committed()
        client.execute([Put("mix", ""), Append("mixed", "x"), Append("mix", "c"), Append("colours", "mix")]).committed()
        assert [(one.place, one.entry) for one in client.iter_entries("mix", 1)] == [(1, b"b"), (2, b"c")]
        assert client.entries("colours", authors=False)[:-1] == entries
    with connect(net, endpoints=[Genesis.read(net.directory / "genesis.toml").members[0].api], follow_members=False) as client:
        assert client.value("colour", "proven") == b"red"
        assert client.value("colour") == b"red"


def test_an_expiry_is_a_change(net: Net) -> None:
    gone = Change(b"worker/1", None, b"", -1, expired=True)
    with connect(net) as client:
        # Set this key's time to live before `watch` starts. The stream must still report that the
        # key expires.
        while True:
            first = client.put_for("worker/1", "a", 1.5).committed().height
            live = client.watch("worker/")
            client.put_for("worker/2", "b", 600).committed()
            # On a busy machine, the key may have expired already.
            if client.value("worker/1") is not None:
                break
            live.close()
        assert [change.value for _, change in islice(live, 1)] == [b"b"]
        height, change = next(live)
        assert change == gone
        assert client.value("worker/1") is None
        live.close()
        assert next(live, None) is None

        past = client.watch("worker/", start=first)
        assert [(change.key, change.value) for _, change in islice(past, 2)] == [(b"worker/1", b"a"), (b"worker/2", b"b")]
        assert next(past) == (height, gone)
        blocks = client.blocks()
        assert gone in next(block for block in blocks if block.header.height == height).expired


def test_a_number_that_was_never_sent_blocks_nothing(net: Net) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(net.directory / "genesis.toml", key=Key.generate(), timeout=60) as client:
            unsent = client.sign([Put(b"unsent", b"1")])
            outcomes = await asyncio.gather(*(client.append("unblocked", str(number)) for number in range(1_100)))
            assert all(outcomes), next(str(outcome) for outcome in outcomes if not outcome)
            sessions = [outcome.committed().receipt.transaction.transaction.session for outcome in outcomes]
            assert len(set(sessions)) == 2
            assert await client.submit(unsent), "the transaction that was signed first can still be sent"

    asyncio.run(run())


def test_a_session_that_the_ledger_has_forgotten_is_replaced(net: Net, tmp_path: Path) -> None:
    with connect(net, sessions=tmp_path) as client:
        client.sign([])
    (path,) = tmp_path.glob("*.json")
    stored = json.loads(path.read_text())
    path.write_text(json.dumps({**stored, "next": 5_000}))
    with connect(net, sessions=tmp_path) as client:
        written = client.put("after", "a long time").committed()
        assert written.receipt.transaction.transaction.number == 0


def test_payloads_for_an_application(net: Net) -> None:
    with connect(net) as client:
        assert client.execute_payload("kv", payload([Put(b"raw", b"1")]))
        assert client.value("raw") == b"1"
        # The transaction must fail, because this ledger does not run an application named "tokens".
        foreign = client.execute_payload("tokens", b"\1\2")
        assert isinstance(foreign, Failed)
        assert (foreign.code, foreign.outputs, foreign.output) == ("Q0414", [], b"")
        signed = client.sign_payload("tokens", b"")
        assert (signed.transaction.app, signed.transaction.payload) == ("tokens", b"")
        with pytest.raises(InputError, match="at most 32"):
            client.sign_payload("t" * 33, b"")
        assert isinstance(client.put("still", "works"), Committed)
