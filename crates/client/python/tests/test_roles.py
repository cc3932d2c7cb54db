"""Tests applications, roles and budgets on running ledgers."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import Net, running_net
from test_lies import gateways, lying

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
    ClientError,
    Failed,
    Get,
    GiveRole,
    Grant,
    Holds,
    IncompleteWarning,
    Key,
    KeyRange,
    LeaseHeldError,
    LeaseRefusedError,
    MissingRightError,
    NotSentError,
    OverBudgetError,
    Permission,
    Put,
    ReadDeniedError,
    Refused,
    Role,
    SetApprovals,
    SetBudget,
    TakeRole,
    WriteError,
    allow,
    lists,
    revoke,
)

EVERYTHING = Permission("write", app=None)
TIMEOUT = 60.0


def connect(net: Net, key: Key | str, **options: Any) -> Client:
    signer = net.directory / "keys" / f"{key}.pem" if isinstance(key, str) else key
    return Client(net.directory / "genesis.toml", key=signer, **{"timeout": TIMEOUT, **options})


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """A testnet on which every key may read, but `default` allows no operation and has a small budget."""
    with running_net(tmp_path_factory.mktemp("roles"), "--registry=closed") as net:
        with connect(net, "operator") as operator:
            assert operator.roles() == [Role("default", None, EVERYTHING.grants)]
            assert operator.rights_of(Key.generate()).budget is None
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
        committed = [bool(acme.execute([operation])) for operation in operations]
        assert committed == [rights.may(operation) for operation in operations] and committed.count(True) == 4
        with pytest.raises(MissingRightError, match=r'operation 1 \(Put\): .* lack the right to write the key "beta/a"'):
            acme.execute([Put(b"acme/b", b""), Put(b"beta/a", b"")]).committed()
        assert acme.value("acme/b") is None
        assert 2_000 < acme.rights_of(second).used < 5_000
        with connect(net, "operator") as operator:
            operator.propose([TakeRole(name, second.public)]).committed()
            assert "the client does not have this role" in str(operator.propose([TakeRole(name, second.public)]))
        assert [role.name for role in acme.rights_of(second).roles] == ["default"]


def test_a_role_with_the_most_grants_is_proven(net: Net) -> None:
    permissions = tuple(Permission("write", f"{number:03}/*") for number in range(256))
    name, key = register(net, *permissions)

    async def read() -> None:
        async with await AsyncClient.connect(net.directory / "genesis.toml", timeout=TIMEOUT) as reader:
            role = await reader.role(name)
            assert role.permissions == permissions and role in await reader.roles()
            assert (await reader.rights_of(key)).roles[1] == role

    asyncio.run(read())


def _widen(answer: Any) -> None:
    for role in answer.roles:
        for grant in role.grants:
            grant.ClearField("to")


def _hide(answer: Any) -> None:
    for role in answer.roles:
        del role.grants[1:]


def _repeat(answer: Any) -> None:
    for role in answer.roles:
        for grant in role.grants[1:]:
            grant.CopyFrom(role.grants[0])


def _stretch(answer: Any) -> None:
    for role in answer.roles:
        for grant in role.grants:
            grant.to = bytes(60_000)


def _postdate(answer: Any) -> None:
    answer.height += 1_000_000


@pytest.mark.parametrize("lie", [_widen, _hide, _repeat, _stretch, _postdate])
def test_a_gateway_cannot_change_a_role(net: Net, lie: Callable[[Any], None]) -> None:
    permissions = (Permission("write", "a"), Permission("write", "b"))
    name, key = register(net, *permissions)
    honest = gateways(net)
    with lying(honest[0], "GetAccess", lie) as liar:
        with connect(net, key, endpoints=[liar.address, *honest[1:]]) as client:
            assert client.role(name).permissions == permissions and liar.asked["GetAccess"]
        with (
            connect(net, key, endpoints=[liar.address]) as client,
            pytest.raises(ClientError, match=r"has other grants|no gateway proves"),
        ):
            client.roles()


def test_a_gateway_cannot_invent_roles_budgets_or_applications(net: Net) -> None:
    def invent(answer: Any) -> None:
        answer.applications[:] = ["tokens"]
        for role in answer.roles:
            role.budget = 7
        answer.roles.add(name="zzz")

    with lying(gateways(net)[0], "GetAccess", invent) as liar, connect(net, "client", endpoints=[liar.address]) as client:
        assert client.applications() == ["kv", "coord"] and client.role("default").budget == 1_000
        with pytest.raises(ClientError, match="a role that the certified state lacks"):
            client.roles()


def test_the_writer_isolates_a_write_without_the_right(net: Net) -> None:
    _, key = register(net, Permission("write", "mine/*"))

    async def write() -> list[Any]:
        async with await AsyncClient.connect(net.directory / "genesis.toml", key=key, timeout=TIMEOUT) as client:
            async with client.writer() as writer:
                writes = [writer.put_for("mine/a", "1", 600), writer.put("theirs", "1"), writer.put("mine/b", "1")]
                results = await asyncio.gather(*writes, return_exceptions=True)
            assert await client.keys("mine/") == [b"mine/a", b"mine/b"]
            return results

    before, error, after = asyncio.run(write())
    assert isinstance(error, MissingRightError) and isinstance(error, WriteError) and error.name == b"theirs"
    assert error.outcome.verified.result.operation == 2 and error.outcome.height < min(before.height, after.height)


def test_an_exhausted_budget_is_refused_promptly_until_it_is_raised(net: Net) -> None:
    name, key = register(net, Permission("write", "poor/*"), Permission("lock", "*"), budget=2_000)
    with connect(net, key) as poor:
        poor.put("poor/a", bytes(10_000)).committed()
        assert poor.rights_of(key).is_over_budget
        deadline = time.monotonic() + TIMEOUT
        while len({status.executed for status in poor.status().values()}) > 1:
            assert time.monotonic() < deadline
        # A backoff that grew with each refusal would take longer than this.
        for _ in range(30):
            refused = poor.execute([Put(b"poor/b", b"")], timeout=5)
            assert isinstance(refused, Refused) and refused.over_budget and len(refused.gateways) == 2
        with pytest.raises(OverBudgetError, match=r"has exhausted its budget \(Q0502\)") as raised:
            refused.committed()
        assert raised.value.may_still_commit
        with pytest.raises(LeaseRefusedError, match="exhausted its budget"), poor.lock("job"):
            pass
        with poor.writer() as writer:
            assert isinstance(writer.put("poor/c", "1").exception(), OverBudgetError)
            behind = writer.put("poor/c", "2").exception()
            assert isinstance(behind, NotSentError) and isinstance(behind.__cause__, OverBudgetError)
            with connect(net, "operator") as operator:
                operator.propose([SetBudget(name, None)]).committed()
            while len({status.executed for status in poor.status().values()}) > 1:
                assert time.monotonic() < deadline + TIMEOUT
            writer.put("poor/c", "3").result()
        assert poor.value("poor/c") == b"3"


def test_one_gateway_that_claims_an_exhausted_budget_stops_nobody(net: Net) -> None:
    def refuse(answer: Any) -> None:
        answer.refused.code, answer.refused.over_budget = "Q0502", True

    _, key = register(net, Permission("write", "rich/*"))
    honest = gateways(net)
    with lying(honest[0], "SubmitAndWait", refuse) as liar, connect(net, key, endpoints=[liar.address, honest[1]]) as rich:
        while liar.asked["SubmitAndWait"] < 3:
            rich.put("rich/a", "1").committed()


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
            blind = client.execute([Acquire(b"job", bytes(16), 10_000, b"")])
            assert isinstance(blind, Failed) and (blind.reason, blind.outputs) == ("lease-held", [])
            with pytest.raises(LeaseHeldError, match="held by another process") as held, client.lock("job", wait=0):
                pass
            assert held.value.by is None


def test_a_narrow_reader_of_a_private_ledger(private_net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    name, key = register(private_net, Permission("read", "acme/*"), Permission("write", "acme/*"))
    with connect(private_net, "operator") as operator:
        operator.execute([Put(b"acme/a", b"1"), Put(b"beta/a", b"2"), Append(b"acme/log", b"3")]).committed()
        operator.propose(revoke("default", EVERYTHING)).committed()
    with connect(private_net, key) as acme:
        written = acme.put("acme/b", "4").committed()
        assert acme.get_current("acme/b").value == acme.get_proven("acme/b", at_least=written.height).value == b"4"
        assert acme.get_proven("acme/b", max_age=0).value == b"4" and acme.value("acme/none") is None
        assert acme.items("acme/") == {b"acme/a": b"1", b"acme/b": b"4"}
        assert [one.entry for one in acme.entries("acme/log")] == [b"3"]
        assert acme.outcome(written.txid) and acme.rights_of(key).roles[1].name == name
        for read in (acme.get_current, acme.get_proven, acme.get_local, acme.items, acme.entries):
            with pytest.raises(ReadDeniedError, match="roles lack the right to"):
                read("beta/a")
        with pytest.raises(ReadDeniedError):
            acme.block()
        with pytest.raises(BlocksError, match="roles lack the right to"):
            next(acme.blocks(1))
        with pytest.raises(BlocksError, match="quorate role allow ROLE read --all-apps"):
            next(acme.contract("tokens").watch())
        for read_contract in (acme.contract("tokens").get, acme.contract("tokens").keys):
            with pytest.raises(ReadDeniedError, match='of the application "tokens"'):
                read_contract("acme/")

        # Only whole blocks could mend a list whose pages are of different moments.
        read_page = lists._page

        async def after_a_write(reading: AsyncClient, *arguments: Any, **query: Any) -> Any:
            (await reading.put("acme/a", "1")).committed()
            return await read_page(reading, arguments[0], await reading._current_height(), **query)

        monkeypatch.setattr(lists, "_PAGE", 1)
        monkeypatch.setattr(lists, "_page", after_a_write)
        with pytest.warns(IncompleteWarning, match="roles lack the right to"):
            mixed = acme.keys("acme/")
        assert mixed == [b"acme/a", b"acme/b"] and not mixed.is_snapshot


def test_kv_works_once_operators_have_added_it(net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE", str(net.program.with_name("quorate-examples")))
    with running_net(tmp_path, "--registry=closed", options=["--app", "tokens"]) as tokens, contextlib.ExitStack() as clients:
        early, operator = (clients.enter_context(connect(tokens, key)) for key in ("client", "operator"))
        for call in (lambda: early.put("a", "1"), lambda: early.sign([]), early.writer):
            with pytest.raises(
                ClientError, match=r"runs the application 'tokens', not 'kv': use execute_payload\('tokens', …\)$"
            ):
                call()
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
