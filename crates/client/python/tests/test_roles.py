"""Tests what only this SDK offers for applications and roles. tests/behaviour has the rest."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import Net, running_net

from quorate_client import (
    Acquire,
    AddApplication,
    AddClient,
    AddGrant,
    AddOperator,
    Append,
    AsyncClient,
    BlocksError,
    Cas,
    Client,
    Failed,
    Get,
    GiveRole,
    Grant,
    Holds,
    Key,
    KeyRange,
    LeaseHeldError,
    LeaseRefusedError,
    MissingRightError,
    NotCommittedError,
    Permission,
    Put,
    Role,
    SetApprovals,
    SetBudget,
    TakeRole,
    WriteError,
    allow,
    revoke,
)

EVERYTHING = Permission("write", app=None)
TIMEOUT = 60.0


def connect(net: Net, key: Key | str, **options: Any) -> Client:
    signer = net.directory / "keys" / f"{key}.pem" if isinstance(key, str) else key
    return Client(net.directory / "genesis.toml", key=signer, **{"timeout": TIMEOUT, **options})


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """A private testnet on which `default` allows nothing and has a small budget."""
    with running_net(tmp_path_factory.mktemp("roles"), "--private") as net:
        with connect(net, "operator") as operator:
            operator.propose([*revoke("default", EVERYTHING), SetBudget("default", 1_000)]).committed()
        yield net


def register(net: Net, *permissions: Permission, budget: int | None = None) -> tuple[str, Key]:
    """Registers a client that has a role of its own name."""
    name, key = f"org-{secrets.token_hex(4)}", Key.generate()
    changes = [AddClient(name, key.public), *allow(name, *permissions), SetBudget(name, budget), GiveRole(name, key.public)]
    with connect(net, "operator") as operator:
        operator.propose(changes).committed()
    return name, key


def test_rights_are_proven_and_predict_what_the_ledger_does(net: Net) -> None:
    permissions = (Permission("read", "prices/*"), Permission("write", "acme/*"), Permission("append", "orders"))
    name, first = register(net, *permissions, budget=100_000)
    second = Key.generate()
    with connect(net, first) as acme:
        acme.rotate(second, at_once=True).committed()
    with connect(net, second) as acme:
        role, rights = acme.role(name), acme.rights_of(second)
        assert (role.permissions, role.other_grants, role.budget) == (permissions, (), 100_000)
        assert role in acme.roles() and acme.role("nobody") == Role("nobody", 0, ())
        assert (rights.client, rights.roles, rights.budget) == (first.public, (Role("default", 1_000, ()), role), 100_000)
        assert acme.applications() == ["kv", "coord"] and not rights.may_call("tokens")
        assert acme.rights_of(Key.read(net.directory / "keys/operator.pem")).budget == 64 << 20
        operations = [Put(b"acme/a", b""), Put(b"acme0", b""), Get(b"prices/a"), Get(b"other"), Cas(b"prices/a", None, b"")]
        operations += [Append(b"orders", b""), Append(b"orders2", b""), Holds(b"prices/a"), Holds(b"acme/a")]
        committed = [bool(acme.attempt([operation])) for operation in operations]
        assert committed == [rights.may(operation) for operation in operations] and committed.count(True) == 4
        with pytest.raises(MissingRightError, match=r'operation 1 \(Put\): .* lack the right to write the key "beta/a"'):
            acme.execute([Put(b"acme/b", b""), Put(b"beta/a", b"")]).committed()
        assert acme.value("acme/b") is None
        assert 2_000 < acme.rights_of(second).used < 5_000
        with connect(net, "operator") as operator:
            operator.propose([TakeRole(name, second.public)]).committed()
            with pytest.raises(NotCommittedError, match="the client does not have this role"):
                operator.propose([TakeRole(name, second.public)])
        assert [role.name for role in acme.rights_of(second).roles] == ["default"]


def test_a_confined_client_watches_its_range_and_reads_its_history(net: Net) -> None:
    _, key = register(net, Permission("read", "own/*"), Permission("write", "own/*"))
    with connect(net, key) as client:
        changes = client.watch("own/")
        writes = [client.put("own/a", "1"), client.delete("own/a")]
        assert [next(changes)[1].txid for _ in writes] == [one.txid for one in writes]
        assert [(one.how, one.sender) for one in client.history("own/a")] == [("delete", key.public), ("put", key.public)]
        for stream in (client.watch("own", 1), client.watch("own/", 1, guarantee="proven"), client.history("other")):
            with pytest.raises(BlocksError, match="lack the right to read"):
                next(stream)


def test_the_error_of_an_async_write_has_its_key_and_its_outcome(net: Net) -> None:
    _, key = register(net, Permission("write", "mine/*"))

    async def write() -> list[Any]:
        async with await AsyncClient.connect(net.directory / "genesis.toml", key=key, timeout=TIMEOUT) as client:
            async with client.writer(stop_on_failure=False) as writer:
                writes = [writer.put_for("mine/a", "1", 600), writer.put("theirs", "1"), writer.put("mine/b", "1")]
                results = await asyncio.gather(*writes, return_exceptions=True)
            assert await client.keys("mine/") == [b"mine/a", b"mine/b"]
            return results

    before, error, after = asyncio.run(write())
    assert isinstance(error, MissingRightError) and isinstance(error, WriteError) and error.name == b"theirs"
    assert error.outcome.withheld and not error.may_still_commit
    assert error.outcome.operation == Put("theirs", "1") and error.outcome.txid not in (before.outcome.txid, after.outcome.txid)


def test_locks_without_the_right_to_lock_or_to_see_the_holder(net: Net) -> None:
    name, key = register(net)
    _, holder_key = register(net, Permission("lock", "job"))
    with connect(net, key) as client, connect(net, holder_key) as holder:
        with pytest.raises(LeaseRefusedError, match='lack the right to lock the lease "job"') as refused, client.lock("job"):
            pass
        assert isinstance(refused.value.__cause__, MissingRightError)
        assert client.sign([]).transaction.number == 1, "it has tried once, and released nothing"
        with connect(net, "operator") as operator:
            operator.propose([AddGrant(name, Grant("kv", KeyRange.key(b"\3job"), read=False, write=True))]).committed()
        with holder.lock("job", lasts=600):
            blind = client.attempt([Acquire(b"job", bytes(16), 10_000, b"")])
            assert isinstance(blind, Failed) and (blind.reason, blind.outputs) == ("lease-held", [])
            with pytest.raises(LeaseHeldError, match="held by another process") as held, client.lock("job", wait=0):
                pass
            assert held.value.by is None


def test_kv_works_once_operators_have_added_it(net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE", str(net.program.with_name("quorate-examples")))
    with running_net(tmp_path, "--registry=closed", options=["--app", "tokens"]) as tokens, contextlib.ExitStack() as clients:
        early, operator = (clients.enter_context(connect(tokens, key)) for key in ("client", "operator"))
        with pytest.raises(NotCommittedError, match="Q0414"):
            early.put("a", "1")
        assert early.applications() == ["tokens", "coord"]
        operator.propose(
            [AddApplication("kv"), *revoke("default", EVERYTHING), *allow("default", Permission("write"))]
        ).committed()
        early.put("a", "1").committed()
        assert early.applications() == ["tokens", "coord", "kv"] and early.value("a") == b"1"
        with pytest.raises(MissingRightError, match="lack the right to call the application 'tokens'"):
            early.execute_payload("tokens", b"").committed()

        async def write() -> None:
            files = tokens.directory / "genesis.toml", tokens.directory / "keys/client.pem"
            async with await AsyncClient.connect(files[0], key=files[1], timeout=TIMEOUT) as late, late.writer() as writer:
                await writer.put("b", "2")

        asyncio.run(write())

        changes = (GiveRole("late", Key.read(tokens.directory / "keys/client.pem").public), SetBudget("late", 5))
        operator.propose([AddOperator("second", Key.generate().public), SetApprovals(2)]).committed()
        operator.propose(changes).committed()
        assert [proposal.changes for proposal in early.proposals()] == [changes]
