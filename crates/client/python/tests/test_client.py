"""Tests the client against real replicas. Some tests stop replicas."""

from __future__ import annotations

import asyncio
import time
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
import pytest
from conftest import Net

from quorate_client import (
    Absent,
    Appended,
    AsyncClient,
    Client,
    ClientError,
    Committed,
    Done,
    Expired,
    Expiry,
    Failed,
    Genesis,
    Key,
    Put,
    Receipt,
    Rejected,
    SignedTransaction,
    Superseded,
    TooOldError,
    Unknown,
    Value,
)
from quorate_client.wire import SERVICE


def connect(net: Net, **options: Any) -> Client:
    return Client(net.directory / "genesis.toml", key=net.directory / "keys/client.pem", **options)


def test_operations_and_their_proofs(net: Net) -> None:
    with connect(net) as client:
        put = client.put("greeting", "hello")
        assert isinstance(put, Committed) and put.outputs == [Done(existed=False)]
        assert client.get("greeting").outputs == [Value(b"hello", put.height, put.verified.index)]
        failed = client.cas("greeting", "other", "new")
        assert isinstance(failed, Failed) and failed.reason == "cas-mismatch"
        assert isinstance(client.cas("greeting", "hello", "new"), Committed)
        assert isinstance(client.put_if_absent("greeting", "again"), Failed)
        assert client.delete("greeting").outputs == [Done(existed=True)]
        assert client.get("greeting").outputs == [Absent()]
        assert [client.append("log", entry).outputs for entry in "ab"] == [[Appended(0)], [Appended(1)]]
        # Compare only the results, because a receipt from another gateway may carry different
        # signatures.
        assert client.outcome(put.txid).verified.result == put.verified.result
        assert put.txid in [txid for txid, _, _ in client.block(put.height).transactions]


def test_the_command_and_the_client_read_each_others_receipts(net: Net, tmp_path: Path) -> None:
    ours, theirs = tmp_path / "ours.json", tmp_path / "theirs.json"
    with connect(net) as client:
        ours.write_text(client.put("from", "python").receipt.to_json(), encoding="utf-8")
        net.run("receipt", "verify", str(ours))
        net.run("kv", "put", "from", "rust", "--receipt", str(theirs))
        assert Receipt.from_json(theirs.read_text(encoding="utf-8")).verify(client.trust).result.kind == "committed"


def test_the_same_bytes_are_executed_once(net: Net) -> None:
    with connect(net) as client:
        signed = client.sign([Put(b"once", b"1")])
        first, again = client.submit(signed), client.submit(signed)
        assert isinstance(first, Committed) and first.verified == again.verified
        number = signed.transaction.session, signed.transaction.number
        cancelled = client.cancel(*number)
        assert isinstance(cancelled, Superseded) and cancelled.receipt.transaction == signed
        forged = SignedTransaction(client.sign([Put(b"once", b"2")]).transaction, signed.signature)
        assert isinstance(client.submit(forged), Rejected)


def test_a_session_in_a_directory_continues_in_the_next_process(net: Net, tmp_path: Path) -> None:
    with connect(net, sessions=tmp_path) as client:
        first = client.sign([Put(b"kept", b"1")])
    with connect(net, sessions=tmp_path) as client:
        assert client.session.pending() == [first], "a signed transaction is kept until its outcome is known"
        assert isinstance(client.submit(first), Committed)
        assert client.session.pending() == []
        second = client.sign([Put(b"kept", b"2")]).transaction
        assert (second.session, second.number) == (first.transaction.session, first.transaction.number + 1)
        (tmp_path / "pending" / f"{'0' * 64}.tx").write_text("cut o")
        assert [kept.transaction for kept in client.session.pending()] == [second]
    with Client(net.directory / "genesis.toml", key=Key.generate(), sessions=tmp_path) as another:
        assert another.session.pending() == [], "the stored transactions belong to the first key"


def test_more_transactions_at_once_than_the_window_of_a_session(net: Net) -> None:
    async def run() -> None:
        genesis, key = Genesis.read(net.directory / "genesis.toml"), Key.generate()
        async with await AsyncClient.connect(genesis, key=key, timeout=60) as client:
            outcomes = await asyncio.gather(*(client.append("many", str(number)) for number in range(1_500)))
            places = sorted(outcome.outputs[0].index for outcome in outcomes)
            assert places == list(range(1_500)), "each is executed once"

    asyncio.run(run())


def test_a_proven_read_makes_no_block(net: Net) -> None:
    with connect(net) as client:
        put = client.put("seen", "1")
        read = client.get_proven("seen", at_least=put.height)
        assert (read.value, read.height, read.written) == (b"1", put.height, put.height)
        assert len(read.signers) >= 3
        assert client.get_proven("unseen").value is None
        current = client.get_current("seen")
        assert (current.value, current.height) == (read.value, read.height)
        assert (read.guarantee, current.guarantee) == ("proven", "current")
        with pytest.raises(TooOldError):
            client.get_proven("seen", at_least=put.height + 1, wait=0)


def wait_for(moment_ms: int) -> None:
    while time.time() * 1_000 <= moment_ms:
        time.sleep(0.01)


def test_an_expired_transaction_gets_a_proof_of_expiry(net: Net, tmp_path: Path) -> None:
    with connect(net, valid_for=0.2) as late, connect(net) as client:
        signed = late.sign([Put(b"late", b"1")])
        wait_for(signed.transaction.valid_until_ms)
        assert isinstance(client.put("another", "1"), Committed)
        outcome = client.submit(signed)
        assert isinstance(outcome, Expired) and outcome.txid == signed.transaction.id
        text = outcome.expiry.to_json()
        (tmp_path / "expiry.json").write_text(text, encoding="utf-8")
        net.run("receipt", "verify", str(tmp_path / "expiry.json"), "--expect", "any")
        assert Expiry.from_json(text).verify(client.trust).txid == outcome.txid
        assert client.get_proven("late").value is None


def test_on_an_idle_ledger_an_empty_transaction_uses_the_number(net: Net) -> None:
    with connect(net, valid_for=0.5) as late:
        late.put("busy", "1")
        signed = late.sign([Put(b"late", b"2")])
        # The empty transaction must not expire too.
        late._client.valid_for = 60
        wait_for(signed.transaction.valid_until_ms)
        outcome = late.submit(signed)
        assert isinstance(outcome, Superseded)
        theirs, ours = outcome.receipt.transaction.transaction, signed.transaction
        assert (theirs.session, theirs.number) == (ours.session, ours.number) and theirs != ours
        assert late.get_proven("late").value is None


@pytest.mark.parametrize("nodes", ["0123", "3"], ids=["all", "its gateway"])
def test_an_operation_that_expired_in_an_outage_is_executed_once(net: Net, nodes: str) -> None:
    with connect(net) as others:
        gateway = list(others.status())[3]
        with connect(net, endpoints=[gateway], valid_for=0.5, timeout=60) as client, futures.ThreadPoolExecutor(1) as pool:
            for node in nodes:
                net.run("testnet", "pause", node)
            waiting = pool.submit(client.append, f"outage {nodes}", "entry")
            time.sleep(1)
            if nodes == "3":
                assert isinstance(others.put("meanwhile", "1"), Committed)
            for node in nodes:
                net.run("testnet", "resume", node)
            outcome = waiting.result()
        assert isinstance(outcome, Committed), outcome
        assert outcome.receipt.transaction.transaction.number > 0, "the first transaction expired, and the client signed it again"
        assert others.append(f"outage {nodes}", "next").outputs == [Appended(1)]


def test_max_age_on_an_idle_ledger_reads_from_a_quorum(net: Net) -> None:
    with connect(net) as client:
        height = client.put("idle", "1").height
        assert client.get_proven("idle", max_age=60).guarantee == "proven"
        time.sleep(0.3)
        read = client.get_proven("idle", max_age=0.2, wait=0)
        assert (read.value, read.height, read.guarantee) == (b"1", height, "current")
        with pytest.raises(TooOldError):
            client.get_proven("idle", at_least=height + 1, max_age=0.2, wait=0)
        gateways = list(client.status())
    with connect(net, endpoints=gateways[:2], follow_members=False) as client:
        assert client.get_proven("idle", max_age=0.2, wait=0).guarantee == "current"


def test_an_answer_that_cannot_be_decoded_is_skipped(net: Net) -> None:
    def lie(request: bytes, _: Any) -> bytes:
        return b"\xff\xff"

    server = grpc.server(futures.ThreadPoolExecutor(2))
    handlers = {name: grpc.unary_unary_rpc_method_handler(lie) for name in SERVICE.methods_by_name}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE.full_name, handlers)])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    try:
        with connect(net) as honest:
            addresses = list(honest.status())
        with connect(net, endpoints=[address, *addresses]) as client:
            assert isinstance(client.put("a", "b"), Committed)
        with pytest.raises(ClientError, match="cannot be read"):
            connect(net, endpoints=[address])
    finally:
        server.stop(0).wait()


def test_closing_the_client_ends_calls_in_other_threads(net: Net) -> None:
    client = connect(net, timeout=60)
    for node in "0123":
        net.run("testnet", "pause", node)
    with futures.ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(client.put, "a", "b")
        while client._client._in_flight._value == 1_024:
            time.sleep(0.01)
        client.close()
        client.close()
        with pytest.raises(ClientError, match="closed"):
            waiting.result(timeout=10)
    for node in "0123":
        net.run("testnet", "resume", node)


def test_a_dead_gateway_loses_no_transaction(net: Net) -> None:
    with connect(net, timeout=60) as client:
        net.run("testnet", "kill", "0")
        assert all(isinstance(client.put("during", str(number)), Committed) for number in range(10))
        net.run("testnet", "start", "0")


def test_receipts_verify_with_the_genesis_after_the_members_change(net: Net) -> None:
    with connect(net, timeout=60) as client:
        before = client.put("epoch", "0")
        net.run("--timeout", "60s", "member", "rotate", "--dir", "node1", "--key", "keys/operator.pem")
        after = before
        while after.receipt.header.epoch == 0:
            after = client.put("epoch", "1")
            assert isinstance(after, Committed)
        assert client.trust.epoch == 1
        genesis = Genesis.read(net.directory / "genesis.toml")
        read = Receipt.from_json(after.receipt.to_json())
        assert read.verify(type(client.trust).of(genesis)) == after.verified


def test_without_a_quorum_the_outcome_is_unknown_until_it_returns(net: Net) -> None:
    with connect(net) as client:
        for node in "23":
            net.run("testnet", "pause", node)
        signed = client.sign([Put(b"later", b"1")])
        unknown = client.submit(signed, timeout=1)
        client._client.timeout = 1
        with pytest.raises(ClientError, match="fewer than 3 members"):
            client.get_current("later")
        assert isinstance(unknown, Unknown)
        # The node reports how long it has been out of contact with a quorum.
        local = client.get_local("later")
        assert local.guarantee == "local" and local.silent_ms >= 500
        for node in "23":
            net.run("testnet", "resume", node)
        assert isinstance(client.submit(signed, timeout=60), Committed)


def test_another_genesis_is_refused(net: Net) -> None:
    text = (net.directory / "genesis.toml").read_text(encoding="utf-8")
    other = Genesis.parse(text.replace('name = "net"', 'name = "other"'))
    addresses = [member.api for member in other.members]
    with pytest.raises(ClientError, match="no gateway of ledger"):
        Client(other, endpoints=addresses)
    with pytest.raises(ClientError, match=r"127\.0\.0\.1:9"):
        Client(other, endpoints=["127.0.0.1:9"])
