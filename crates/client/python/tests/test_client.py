"""Tests the client against real replicas. The last tests change the members and stop replicas."""

from __future__ import annotations

import asyncio
import copy
import pickle
from concurrent import futures
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any

import grpc
import pytest
from conftest import Net, until
from test_vectors import payload

from quorate_client import (
    Absent,
    Append,
    Appended,
    AsyncClient,
    Cas,
    Change,
    Client,
    ClientError,
    Committed,
    Done,
    Entry,
    Expired,
    Failed,
    Free,
    Genesis,
    Get,
    Guard,
    InputError,
    Key,
    NotCommittedError,
    ProofError,
    Put,
    PutIfAbsent,
    ReaderKey,
    Receipt,
    Rejected,
    SetApprovals,
    SignedTransaction,
    Superseded,
    TooOldError,
    Trust,
    Unknown,
    Value,
    read_proof,
)


def connect(net: Net, **options: Any) -> Client:
    return Client(net.directory / "genesis.toml", **{"key": net.directory / "keys/client.pem", "timeout": 60, **options})


def test_operations_and_their_proofs(net: Net) -> None:
    with connect(net) as client:
        put = client.put("greeting", "hello")
        assert isinstance(put, Committed) and put.outputs == [Done(existed=False)]
        assert client.get("greeting").outputs == [Value(b"hello", put.height, put.verified.index)]
        failed = client.attempt([Cas("greeting", "other", "new")])
        assert isinstance(failed, Failed) and failed.reason == "cas-mismatch"
        assert isinstance(client.cas("greeting", "hello", "new"), Committed)
        assert client.delete("greeting").outputs == [Done(existed=True)]
        assert client.get("greeting").outputs == [Absent()]
        assert [client.append("log", entry).outputs for entry in "ab"] == [[Appended(0)], [Appended(1)]]
        # Compare only the results, because a receipt from another gateway may carry different
        # signatures.
        assert client.outcome(put.txid).verified.result == client.outcome(put.txid.hex()).verified.result == put.verified.result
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


def test_many_writes_at_once(net: Net) -> None:
    async def run() -> None:
        genesis, key = Genesis.read(net.directory / "genesis.toml"), Key.generate()
        async with await AsyncClient.connect(genesis, key=key, timeout=60) as client:
            outcomes = await asyncio.gather(*(client.append("many", str(number)) for number in range(100)))
            places = sorted(outcome.outputs[0].index for outcome in outcomes)
            assert places == list(range(100)), "each is executed once"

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


def test_one_call_reads_a_value_a_list_or_a_topic(net: Net) -> None:
    with connect(net) as client:
        assert (client.value("colour"), client.keys("colour"), client.entries("colours")) == (None, [], [])
        client.put("colour", "red").committed()
        assert [client.value("colour", guarantee) for guarantee in ("current", "proven", "local")] == [b"red"] * 3
        assert client.get_current("colour")
        assert client.get_current("color").value is None
        with pytest.raises(InputError, match="not 'newest'"):
            client.value("colour", "newest")  # type: ignore[arg-type]

        keys = [f"many/{number:04}".encode() for number in range(1_400)]
        for first in range(0, len(keys), 700):
            client.execute([Put(key, key[5:]) for key in keys[first : first + 700]]).committed()
        assert client.keys("many/") == keys
        assert client.items(b"many/") == {key: key[5:] for key in keys}
        assert set(keys) < set(client.keys())
        for read in (client.keys, client.items, client.topics):
            found = [read("many/"), read("many/", guarantee="agreed"), read("many/", guarantee="local")]
            assert [one.unproven for one in found] == [[], [], ["*"]]
            assert found[0] == found[1] and found[0].height >= client.get_current(keys[-1]).written
            with pytest.raises(InputError, match="not 'newest'"):
                read(guarantee="newest")  # type: ignore[arg-type]

        for _ in range(2):
            client.execute([Append(b"colours", str(number).encode()) for number in range(700)]).committed()
        last = client.append("colours", "blue").committed()
        entries = client.entries("colours")
        assert [entry.entry for entry in entries] == [str(number).encode() for number in range(700)] * 2 + [b"blue"]
        assert client.entries("colours", 1_400) == entries[1_400:] == [Entry(b"colours", 1_400, b"blue", last.txid)]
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


def test_payloads_for_an_application(net: Net) -> None:
    with connect(net) as client:
        assert client.execute_payload("kv", payload([Put(b"raw", b"1")]))
        assert client.value("raw") == b"1"
        # The transaction must fail, because this ledger does not run an application named "tokens".
        foreign = client.attempt_payload("tokens", b"\1\2")
        assert isinstance(foreign, Failed)
        assert (foreign.code, foreign.outputs, foreign.output) == ("Q0414", [], b"")
        signed = client.sign_payload("tokens", b"")
        assert (signed.transaction.app, signed.transaction.payload) == ("tokens", b"")
        with pytest.raises(InputError, match="at most 32"):
            client.sign_payload("t" * 33, b"")
        assert isinstance(client.put("still", "works"), Committed)


def test_the_repr_of_an_outcome_fits_into_a_line(net: Net) -> None:
    with connect(net) as client:
        signed = client.sign([Put("k", "v" * 5_000)])
        committed, failed = client.submit(signed), client.attempt([PutIfAbsent("k", "v" * 5_000)])
        superseded = client.cancel(signed.transaction.session, signed.transaction.number)
    assert repr(committed) == f"<Committed {committed.txid.hex()}: committed in block {committed.height}>"
    for outcome in (failed, superseded, Unknown(committed.txid, "why " * 1_000, signed)):
        assert repr(outcome).startswith(f"<{type(outcome).__name__} ") and len(repr(outcome)) < 400


def test_a_write_raises_unless_it_took_effect_and_an_attempt_does_not(net: Net) -> None:
    with connect(net) as client:
        done = client.put("taken", "1")
        assert done.committed() is done
        for write, code in [
            (lambda: client.put_if_absent("taken", "2"), "Q0413"),
            (lambda: client.cas("taken", "0", "2"), "Q0412"),
            (lambda: client.execute([Guard("free", 1), Put("taken", "2")]), "Q0419"),
            (lambda: client.execute_payload("tokens", b"a"), "Q0414"),
            (lambda: client.contract("tokens").call("a"), "Q0414"),
            (lambda: client.propose([SetApprovals(1)]), "Q0417"),
            (lambda: client.approve(bytes(32)), "Q0417"),
            (lambda: client.withdraw(bytes(32)), "Q0417"),
            (lambda: client.rotate(Key.read(net.directory / "keys/operator.pem")), "Q0417"),
        ]:
            with pytest.raises(NotCommittedError) as raised:
                write()
            assert (raised.value.code, type(raised.value.outcome), raised.value.may_still_commit) == (code, Failed, False)
        attempts = [client.attempt([PutIfAbsent("taken", "2")]), client.attempt_payload("tokens", b"a")]
        attempts += [client.contract("tokens").attempt("a"), client.submit(client.sign([PutIfAbsent("taken", "2")]))]
        assert all(isinstance(outcome, Failed) for outcome in [*attempts, client.outcome(attempts[0].txid)])
        assert client.attempt([Get("taken")]).outputs[0].value == b"1"


def test_options_that_are_left_out_come_from_the_environment(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    file, key = net.directory / "genesis.toml", net.directory / "keys/client.pem"
    genesis, other = Genesis.read(file), Key.generate()
    first, second, third, _ = (member.api.removeprefix("http://") for member in genesis.members)

    def found(*arguments: Any, **options: Any) -> tuple[bytes, list[str]]:
        with Client(*arguments, timeout=60, **options) as client:
            assert client.trust.genesis == genesis
            return client.sign([]).transaction.sender, sorted(client.endpoints)

    with pytest.raises(InputError, match="QUORATE_GENESIS"):
        Client()
    for name, value in {"GENESIS": file, "KEY": key, "ENDPOINT": first, "FOLLOW_MEMBERS": "never"}.items():
        monkeypatch.setenv(f"QUORATE_{name}", str(value))
    assert found() == (Key.read(key).public, [first])
    monkeypatch.setenv("QUORATE_ENDPOINTS", f"{second},{third}")
    monkeypatch.setenv("QUORATE_GENESIS", genesis.ledger.hex())
    assert found() == (Key.read(key).public, sorted([second, third]))
    for name in ("GENESIS", "KEY", "FOLLOW_MEMBERS"):
        monkeypatch.setenv(f"QUORATE_{name}", str(net.directory / "missing"))
    assert found(file, key=other, endpoints=[first], follow_members=False) == (other.public, [first])
    with pytest.raises(InputError, match="QUORATE_FOLLOW_MEMBERS must be auto, always or never"):
        found(file, key=other)
    for name in ("TLS_TRUST", "TLS_IDENTITY"):
        with monkeypatch.context() as variables, pytest.raises(ClientError, match=f"no-{name}"):
            variables.setenv(f"QUORATE_{name}", str(net.directory / f"no-{name}"))
            found(file, key=other, follow_members=False)


def test_a_status_has_the_fields_of_the_api_and_can_be_copied(net: Net) -> None:
    with connect(net) as client:
        statuses = client.status()
    for copied in (statuses, copy.deepcopy(statuses), pickle.loads(pickle.dumps(statuses))):
        assert set(copied) == {member.api.removeprefix("http://") for member in client.trust.genesis.members}
        assert copied == statuses and copied.unproven == ["*"]
        for status in copied.values():
            assert status.ledger_id == client.trust.ledger and status.wall_ms > 0


def test_a_forged_answer_raises_a_proof_error(net: Net) -> None:
    with connect(net) as client:
        height, honest = client.put("word", "the truth").height, client.endpoints[0]

    class Forger(grpc.GenericRpcHandler):
        def service(self, call: Any) -> Any:
            ask = channel.unary_unary(call.method)
            return grpc.unary_unary_rpc_method_handler(lambda request, _: ask(request).replace(b"the truth", b"a big lie"))

    with grpc.insecure_channel(honest) as channel:
        server = grpc.server(futures.ThreadPoolExecutor(4), [Forger()])
        address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        try:
            with connect(net, endpoints=[address], follow_members=False) as client, pytest.raises(ProofError, match=address):
                client.get_proven("word", at_least=height, wait=30)
        finally:
            server.stop(0).wait()


def test_a_path_in_place_of_the_trust_root_is_an_input_error(client: Client) -> None:
    for mistake in (client.prove("a").verify, Trust.of):
        with pytest.raises(InputError, match=r"Genesis\.read"):
            mistake("genesis.toml")


def test_each_kind_of_proof_is_saved_and_verified(net: Net, tmp_path: Path) -> None:
    reader, path = ReaderKey.generate(), tmp_path / "proof.json"
    with connect(net, valid_for=0.2) as late, connect(net) as client:
        signed, me = late.sign([Put("late", "1")]), Key.read(net.directory / "keys/client.pem").public
        until(lambda: client.put("proven", "1").verified.time_ms > signed.transaction.valid_until_ms)
        expired = client.submit(signed)
        assert isinstance(expired, Expired) and expired.txid == signed.transaction.id
        done = client.put("sealed", client.seal("price", key="sealed", readers=[reader.public]))
        with client.lock("proven", lasts=600, about="me"):
            held = client.prove_lease("proven")
        state, rights, disclosure = client.prove("proven"), client.prove_rights(me), client.disclose(done.receipt, [reader])
        absent, free, trust = client.prove("late"), client.prove_lease("proven"), Trust.of(client.trust.genesis)
    valid = replace(signed, transaction=replace(signed.transaction, valid_until_ms=1 << 50))
    for proof, shown, altered in [
        (done.receipt, {"txid": done.txid, "height": done.height}, {"result": replace(done.receipt.result, output=b"")}),
        (expired.expiry, {"txid": expired.txid}, {"transaction": valid}),
        (state, {"app": "kv", "key": b"proven", "value": b"1", "lease": None}, {"key": absent.key}),
        (absent, {"key": b"late", "value": None}, {"key": state.key}),
        (free, {"key": b"proven", "lease": Free()}, {"key": state.key}),
        (rights, {"key": me, "may_send": True}, {"key": Key.read(net.directory / "keys/operator.pem").public}),
        (disclosure, {"kind": "key", "name": b"sealed", "value": b"price", "author": me}, {"value": b"prize"}),
    ]:
        path.write_text(proof.to_json(), encoding="utf-8")
        assert read_proof(path) == type(proof).read(path) == proof
        verified = read_proof(path).verify(trust)
        assert {name: getattr(verified, name) for name in shown} == shown
        net.run("receipt", "verify", str(path), "--expect", "any")
        path.write_text(replace(proof, **altered).to_json(), encoding="utf-8")
        with pytest.raises(ProofError):
            read_proof(path).verify(trust)
        with pytest.raises(AssertionError, match="Q060"):
            net.run("receipt", "verify", str(path), "--expect", "any")
    assert held.verify(trust).lease.about == b"me"
    with pytest.raises(ProofError, match="read it as Disclosure"):
        Receipt.read(path)


def test_another_genesis_is_refused(net: Net) -> None:
    text = (net.directory / "genesis.toml").read_text(encoding="utf-8")
    other = Genesis.parse(text.replace('name = "net"', 'name = "other"'))
    addresses = [member.api for member in other.members]
    with pytest.raises(ClientError, match="serve a ledger other than"):
        Client(other, endpoints=addresses)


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
        try:
            with pytest.raises(NotCommittedError, match="it may still commit") as raised:
                client.execute([Append("later", "1")], timeout=1)
            local = client.get_local("later")
        finally:
            for node in "23":
                net.run("testnet", "resume", node)
        unknown = raised.value.outcome
        assert isinstance(unknown, Unknown) and raised.value.may_still_commit
        assert local.guarantee == "local" and local.unproven == ["*"] and local.node in client.endpoints
        assert client.submit(unknown.signed).committed().outputs == [Appended(0)]
