"""Deploys, calls and queries contracts on a running ledger. `counter.wat` explains its payloads."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Iterator
from hashlib import sha256
from typing import Any

import pytest
from conftest import Net, counter_module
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
    QueryFailedError,
    ResumeContract,
    SetApprovals,
    TooOldError,
)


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
        signed = counter.query("p", guarantee="agreed")
        since, local = (counter.query("p", at_least=signed.height, guarantee=one) for one in ("current", "local"))
        assert [(one.json(), one.unproven, one.fuel > 0) for one in (signed, since, local)] == [
            (count + 1, [], False),
            (count + 1, [], False),
            (count + 1, ["*"], True),
        ]
        assert counter.call('o{"ü":[1]}').json() == {"ü": [1]} and counter.query("o").json() is None
        done = counter.call("i").committed()
        place = struct.pack(">QIQ", done.height, done.receipt.transaction_path.index, done.verified.time_ms)
        assert (
            done.output
            == b"counter".ljust(32, b"\0") + 2 * done.receipt.transaction.transaction.sender + place + done.txid + b"i"
        )
        with pytest.raises(LayoutError, match="not JSON"):
            done.json()
        client.put("after", "the calls").committed()
        assert next(changes)[1].key == b"after"


def test_keys_are_proven_or_signed(net: Net, operator: Client) -> None:
    keys = sorted(Key.read(net.directory / f"keys/{name}.pem").public for name in ("client", "operator"))
    with connect(net, "client") as client:
        counter = client.contract("counter")
        operator.contract("counter").call("x").committed()
        done = counter.call("x").committed()
        own = done.receipt.transaction.transaction.sender
        assert counter.get(own) == counter.get(own, at_least=done.height) == done.json().to_bytes(8, "little")
        assert counter.get("absent") is None and counter.keys(own[:8]) == {own: counter.get(own)}
        with Client(**net.options(timeout=1)) as hasty, pytest.raises(TooOldError):
            hasty.contract("counter").keys(at_least=1 << 40)
        with pytest.raises(TooOldError):
            counter.keys(at_least=1 << 40, guarantee="local")
        listed = counter.keys(at_least=done.height)
        assert list(listed.items()) == [(key, counter.get(key)) for key in keys]
        assert listed.height >= done.height and listed.unproven == counter.keys(guarantee="agreed").unproven == []
        assert counter.keys(guarantee="local").unproven == ["*"]
        shown = counter.prove(own).verify(client.trust)
        assert (shown.app, shown.key, shown.value) == ("counter", own, counter.get(own))
        assert counter.record() in client.contracts() and "counter" in client.applications()


def test_a_watch_yields_the_calls_of_its_contract(net: Net) -> None:
    async def first_since(height: int) -> Any:
        async with await AsyncClient.connect(net.directory / "genesis.toml", timeout=TIMEOUT) as client:
            return await anext(client.contract("counter").watch(height, failed=True))

    with connect(net, "client") as client:
        counter = client.contract("counter")
        calls, put = counter.watch(), client.put("no", "call").committed()
        assert not counter.attempt("r")
        done = counter.call("o[1]").committed()
        seen, sender = next(calls), done.receipt.transaction.transaction.sender
        assert (seen.txid, seen.height, seen.sender, seen.payload, seen.json()) == (done.txid, done.height, sender, b"o[1]", [1])
    failed = asyncio.run(first_since(put.height))
    assert (seen.reason, failed.output) == (None, b"no") and failed.reason


def test_the_keys_of_a_contract_have_a_watch_and_a_history(net: Net) -> None:
    with connect(net, "client") as client:
        counter = client.contract("counter")
        changes, done = counter.watch_keys(), counter.call("x")
        height, change = next(changes)
        assert (height, change.txid, change.value) == (done.height, done.txid, counter.get(change.key))
        write = next(counter.history(change.key))
        assert (write.txid, write.value) == (done.txid, change.value)
        assert next(counter.watch(height, guarantee="proven")) == next(counter.watch(height))


def test_failures_say_why(net: Net) -> None:
    with connect(net, "client") as client:
        counter, missing = client.contract("counter"), client.contract("missing")
        for request, words in (("r", "'no'"), ("t", "trap: unreachable"), ("e", "out of fuel")):
            with pytest.raises(NotCommittedError, match=words):
                counter.call(request).json()
            with pytest.raises(QueryFailedError, match=words):
                counter.query(request).json()
        assert missing.record() is None and "no application or contract 'missing'" in str(missing.attempt({}))
        with pytest.raises(ClientError, match="has no contract missing"):
            missing.query({})
        with pytest.raises(InputError, match="the payload is 300000 bytes"):
            counter.query("a" * 300_000)
        with pytest.raises(InputError, match="at most 1048576"):
            missing.deploy(b"\0asm" + bytes(1 << 20))
        with pytest.raises(NotCommittedError, match="not an operator"):
            missing.deploy(counter_module(step=7))


def test_a_query_needs_no_key(net: Net) -> None:
    with Client(**net.options(key=None)) as reader:
        # The output has the contract's name, the caller and the sender.
        assert reader.contract("counter").query("i").output[32:96] == bytes(64)


def test_an_upgrade_keeps_data_and_pause(operator: Client) -> None:
    contract, wasm = operator.contract("upgraded"), counter_module(step=10, padding=70_000)
    contract.deploy(counter_module()).committed()
    assert contract.call({}).json() == 1
    operator.propose([PauseContract("upgraded")]).committed()
    done = contract.deploy(wasm).committed()
    record = contract.record()
    assert (record.paused, record.deployed, record.module.hash) == (True, done.height, sha256(wasm).digest())
    assert "the contract is paused" in str(contract.attempt({}))
    caller = next(contract.watch(1)).sender
    assert contract.keys() == {caller: contract.get(caller)} == {caller: (1).to_bytes(8, "little")}
    with pytest.raises(NotCommittedError, match="another module"):
        operator.propose([ResumeContract("upgraded", bytes(32))])
    operator.propose([ResumeContract("upgraded", record.module.hash)]).committed()
    assert contract.call({}).json() == 11


def test_the_last_approval_reports_a_bad_module(net: Net, operator: Client) -> None:
    key, empty = Key.generate(), b"\0asm\1\0\0\0"
    operator.propose([AddOperator("second", key.public), SetApprovals(2)]).committed()
    with connect(net, key) as second:
        proposed = operator.contract("empty").deploy(empty).committed()
        assert [one.changes for one in second.proposals()] == [(DeployContract("empty", Module.of([empty])),)]
        with pytest.raises(NotCommittedError, match="the module is invalid") as raised:
            second.approve(proposed.txid)
        approved = raised.value.outcome
        assert not approved and (raised.value.code, raised.value.may_still_commit) == ("Q0417", False)
        assert second.approve(operator.propose([SetApprovals(1)]).txid).committed().refusal is None
        assert "the module is invalid" in approved.refusal and approved.refusal in str(approved)
        assert second.proposals() == [] and second.contract("empty").record() is None
