"""Deploys, calls and queries contracts on a running ledger. `counter.wat` explains its payloads."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from hashlib import sha256
from typing import Any

import pytest
from conftest import Net, counter_module
from test_lies import Change, gateways, lying
from test_roles import TIMEOUT, connect

from quorate_client import (
    AddOperator,
    AsyncClient,
    Client,
    ClientError,
    DeployContract,
    GiveRole,
    InputError,
    Key,
    LayoutError,
    Module,
    NotCommittedError,
    PauseContract,
    ProofError,
    QueryFailedError,
    ResumeContract,
    SetApprovals,
    TooOldError,
    contract_keys,
)
from quorate_client.layout import u32, u64
from quorate_client.modules import upload_payload


@pytest.fixture(scope="module", autouse=True)
def operator(net: Net) -> Iterator[Client]:
    """An operator that has deployed `counter`, and given the client the role `shop`."""
    with connect(net, "operator") as operator:
        role = GiveRole("shop", Key.read(net.directory / "keys/client.pem").public)
        operator.contract("counter").deploy(counter_module(), [role]).committed()
        yield operator


def test_calls_and_queries(net: Net, operator: Client) -> None:
    with connect(net, "client") as client:
        counter, changes = client.contract("counter"), client.watch()
        count = counter.call("p").json()
        assert counter.query({"a": 1}).json() == counter.query(b"p").json() == count + 1
        assert not operator.contract("counter").query("p")
        assert counter.call('o{"ü":[1]}').json() == {"ü": [1]} and counter.query("o").json() is None
        done = counter.call("i").committed()
        place = u64(done.height) + u32(done.receipt.transaction_path.index) + u64(done.verified.time_ms)
        assert (
            done.output
            == b"counter".ljust(32, b"\0") + 2 * done.receipt.transaction.transaction.sender + place + done.txid + b"i"
        )
        with pytest.raises(LayoutError, match="not JSON"):
            done.json()
        client.put("after", "the calls").committed()
        assert next(changes)[1].key == b"after"


def test_keys_are_proven_and_a_list_stays_in_one_state(net: Net, operator: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    keys = sorted(Key.read(net.directory / f"keys/{name}.pem").public for name in ("client", "operator"))
    with connect(net, "client") as client:
        counter = client.contract("counter")
        operator.contract("counter").call("x").committed()
        done = counter.call("x").committed()
        own = done.receipt.transaction.transaction.sender
        assert counter.get(own) == counter.get(own, at_least=done.height) == done.json().to_bytes(8, "little")
        assert counter.get("absent") is None and counter.keys(own[:8]) == {own: counter.get(own)}
        with pytest.raises(TooOldError):
            counter.keys(at_least=1 << 40)
        before, read_page = [(key, counter.get(key)) for key in keys], contract_keys._page

        async def before_calls(reading: AsyncClient, *arguments: Any) -> Any:
            page = await read_page(reading, *arguments)
            for caller in (client, operator):
                (await asyncio.to_thread(caller.contract("counter").call, "x")).committed()
            return page

        monkeypatch.setattr(contract_keys, "_PAGE", 1)
        monkeypatch.setattr(contract_keys, "_page", before_calls)
        with connect(net, "client", endpoints=gateways(net)[:1], follow_members=False) as alone:
            listed = alone.contract("counter").keys(at_least=done.height)
        assert (list(listed.items()), listed.is_snapshot, listed.unproven) == (before, True, ["completeness"])


def test_a_watch_yields_the_calls_of_its_contract(net: Net) -> None:
    async def first_since(height: int) -> Any:
        async with await AsyncClient.connect(net.directory / "genesis.toml", timeout=TIMEOUT) as client:
            return await anext(client.contract("counter").watch(height, failed=True))

    with connect(net, "client") as client:
        counter = client.contract("counter")
        calls, put = counter.watch(), client.put("no", "call").committed()
        assert not counter.call("r")
        done = counter.call("o[1]").committed()
        seen, sender = next(calls), done.receipt.transaction.transaction.sender
        assert (seen.txid, seen.height, seen.sender, seen.payload, seen.json()) == (done.txid, done.height, sender, b"o[1]", [1])
    failed = asyncio.run(first_since(put.height))
    assert (seen.reason, failed.output) == (None, b"no") and failed.reason


def test_failures_say_why(net: Net) -> None:
    with connect(net, "client") as client:
        counter, missing = client.contract("counter"), client.contract("missing")
        for request, words in (("r", "'no'"), ("t", "trap: unreachable"), ("e", "out of fuel")):
            with pytest.raises(NotCommittedError, match=words):
                counter.call(request).json()
            with pytest.raises(QueryFailedError, match=words):
                counter.query(request).json()
        assert missing.record() is None and "no application or contract 'missing'" in str(missing.call({}))
        with pytest.raises(ClientError, match="has no contract missing"):
            missing.query({})
        with pytest.raises(InputError, match="the request is 300000 bytes"):
            counter.query("a" * 300_000)
        with pytest.raises(NotCommittedError, match="not an operator"):
            missing.deploy(counter_module(step=7))
    with Client(net.directory / "genesis.toml") as reader, pytest.raises(ClientError, match="no key"):
        reader.contract("counter").query({})


def test_a_busy_call_is_signed_again_and_counts_once(net: Net) -> None:
    async def was_busy() -> bool:
        async with await AsyncClient.connect(net.directory / "genesis.toml", key=Key.generate(), timeout=TIMEOUT) as client:
            # Two calls put the large reserve into debt, and two more the small one.
            wasted = await asyncio.gather(*(client.execute_payload("counter", b"e") for _ in range(4)))
            done = await client.contract("counter").call("h")
            assert done.json() == 1
            return any("is busy" in str(one) for one in wasted) and done.receipt.transaction.transaction.number > len(wasted)

    # On a slow machine, the debt may end before the call arrives.
    deadline = time.monotonic() + TIMEOUT
    while not asyncio.run(was_busy()):
        assert time.monotonic() < deadline


def test_an_upgrade_resumes_its_upload_and_keeps_data_and_pause(operator: Client) -> None:
    contract, wasm = operator.contract("upgraded"), counter_module(step=10, padding=70_000)
    contract.deploy(counter_module()).committed()
    assert contract.call({}).json() == 1
    operator.propose([PauseContract("upgraded")]).committed()
    begun = operator.execute_payload("members", upload_payload(wasm[: 64 << 10])).committed()
    done = contract.deploy(wasm).committed()
    assert done.receipt.transaction.transaction.number == begun.receipt.transaction.transaction.number + 2
    record = contract.record()
    assert (record.paused, record.deployed, record.module.hash) == (True, done.height, sha256(wasm).digest())
    assert "the contract is paused" in str(contract.call({}))
    caller = next(contract.watch(1)).sender
    assert contract.keys() == {caller: contract.get(caller)} == {caller: (1).to_bytes(8, "little")}
    assert "another module" in operator.propose([ResumeContract("upgraded", bytes(32))]).refusal
    operator.propose([ResumeContract("upgraded", record.module.hash)]).committed()
    assert contract.call({}).json() == 11


def test_the_last_approval_reports_a_bad_module(net: Net, operator: Client) -> None:
    key, empty = Key.generate(), b"\0asm\1\0\0\0"
    operator.propose([AddOperator("second", key.public), SetApprovals(2)]).committed()
    with connect(net, key) as second:
        proposed = operator.contract("empty").deploy(empty).committed()
        assert [one.changes for one in second.proposals()] == [(DeployContract("empty", Module.of([empty])),)]
        approved = second.approve(proposed.txid).committed()
        assert second.approve(operator.propose([SetApprovals(1)]).txid).committed().refusal is None
        assert "the module is invalid" in approved.refusal and approved.refusal in str(approved)
        assert second.proposals() == [] and second.contract("empty").record() is None


def test_lists_have_more_contracts_than_one_proof_covers(operator: Client) -> None:
    module, names = operator.contract("counter").record().module, [f"many-{number:02}" for number in range(64)]
    for name in names:
        operator.propose([DeployContract(name, module)]).committed()
    listed = [record.name for record in operator.contracts()]
    assert set(names) < set(listed) and operator.applications() == ["kv", "coord", *listed]


def test_a_gateway_cannot_hide_a_contract(net: Net) -> None:
    def swap(answer: Any) -> None:
        answer.applications.remove("counter")
        answer.applications.append("invented")

    honest = gateways(net)
    with lying(honest[0], "GetAccess", swap) as liar:
        with connect(net, "client", endpoints=[liar.address, *honest[1:]]) as client:
            assert client.contract("counter").record() in client.contracts()
        with connect(net, "client", endpoints=[liar.address]) as client, pytest.raises(ClientError, match="leaves out"):
            client.contracts()


@pytest.mark.parametrize("lie", [lambda answer: setattr(answer, "height", 1), lambda answer: setattr(answer, "reason", 261)])
def test_a_stale_or_malformed_answer_is_refused(net: Net, lie: Change) -> None:
    honest = gateways(net)
    with lying(honest[0], "QueryContract", lie) as liar:
        with connect(net, "client", endpoints=[liar.address]) as client:
            count = client.contract("counter").call({}).json()
            with pytest.raises(ProofError, match=r"older than asked for|reason of failure is unknown"):
                client.contract("counter").query({})
        with connect(net, "client", endpoints=[liar.address, *honest[1:]]) as client:
            answer = client.contract("counter").query({})
            assert answer.json() == count + 1 and answer.node != liar.address


def _unordered(answer: Any) -> None:
    answer.page.entries.append(answer.page.entries[0])
    answer.proof.leaves.append(answer.proof.leaves[0])


def _endless(answer: Any) -> None:
    del answer.page.entries[:], answer.proof.leaves[:]
    answer.page.more = True


@pytest.mark.parametrize("lie", [lambda answer: setattr(answer.proof.leaves[0], "value", b"9"), _unordered, _endless])
def test_a_gateway_cannot_forge_a_list_of_keys(net: Net, operator: Client, lie: Change) -> None:
    honest, height = gateways(net), operator.contract("counter").call("x").committed().height
    with lying(honest[0], "ReadList", lie) as liar:
        with connect(net, "client", endpoints=[liar.address]) as client, pytest.raises(ProofError):
            client.contract("counter").keys(at_least=height)
        with connect(net, "client", endpoints=[liar.address, *honest[1:]]) as client:
            assert client.contract("counter").keys() == operator.contract("counter").keys()
