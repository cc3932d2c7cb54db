"""Tests changes to the registered clients and operators of a running ledger."""

from __future__ import annotations

import asyncio
import time
from concurrent import futures
from typing import Any

import grpc
import pytest
from conftest import Net, example_genesis

from quorate_client import (
    AccessProposal,
    AddClient,
    AddOperator,
    AsyncClient,
    Client,
    ClientError,
    Committed,
    EndLease,
    Failed,
    FreezeClient,
    InputError,
    Key,
    KeyRecord,
    KeyRights,
    LayoutError,
    RemoveClient,
    RemoveOperator,
    SetApprovals,
    SetMemberAddress,
    SetRegistry,
    SetViewTimeouts,
    UnfreezeClient,
)
from quorate_client.changes import encode_changes
from quorate_client.layout import short, u8, u64
from quorate_client.wire import SERVICE, message

ONE, TWO = bytes([1]) * 32, bytes([2]) * 32


def test_changes_have_the_documented_layout() -> None:
    changes = (
        AddClient("shop", ONE),
        RemoveClient(ONE),
        FreezeClient(ONE),
        UnfreezeClient(ONE),
        AddOperator("ann", ONE),
        AddOperator("ann", ONE, TWO),
        RemoveOperator(ONE),
        SetApprovals(2),
        SetRegistry("private"),
        SetMemberAddress("dave", api="https://d:1"),
        SetViewTimeouts(500, 60_000),
        EndLease(b"job"),
    )
    encoded = encode_changes(changes)
    assert encoded.startswith(b"\0\0\0\x0c\1\0\4shop" + ONE + b"\2" + ONE + b"\3" + ONE)
    assert encoded.endswith(b"\x0a" + u64(500) + u64(60_000) + b"\x0b\0\3job")
    leaf = ONE + u64(9) + b"\0\0\0\1" + TWO + encoded
    assert AccessProposal.from_leaf(b"id", leaf) == AccessProposal(b"id", ONE, 9, (TWO,), changes)
    for bad in (leaf[:-1], leaf + b"\0", leaf.replace(b"\x0b\0\3job", b"\x12\0\3job")):
        with pytest.raises(LayoutError):
            AccessProposal.from_leaf(b"id", bad)


def test_mistakes_are_refused_before_anything_is_signed() -> None:
    for changes, why in (
        ([AddClient("shop", "qpk1")], "32 bytes"),
        ([SetApprovals(70_000)], "0 to 65535"),
        ([SetRegistry("secret")], "closed, open, private"),
        (RemoveClient(ONE), "must be a list"),
        ([ONE], "not a change"),
    ):
        with pytest.raises(InputError, match=why):
            encode_changes(changes)  # type: ignore[arg-type]


def record(*, ends: int | None = None, frozen: bool = False, removed: bool = False) -> bytes:
    end = u8(0) if ends is None else u8(1) + u64(ends)
    return ONE + ONE + u8(0) + u64(7) + u64(0) + end + u8(frozen) + u8(removed) + short(b"shop")


def test_the_leaves_of_a_key_say_what_it_may_do() -> None:
    def may(*leaves: bytes | None) -> tuple[bool, bool]:
        rights = KeyRights.from_leaves(ONE, (3, 50), "closed", leaves)
        return rights.may_send, rights.may_read

    nothing = (None, None, None, None)
    assert may(b"shop", None, None, None, None) == may(None, b"ann", None, None, None) == (True, True)
    assert may(*nothing, None) == (False, True)
    assert may(*nothing, b"\1") == (True, True)
    assert may(*nothing, b"\2") == (False, False)
    assert may(b"shop", None, record(ends=51), None, b"\2") == (True, True)
    for ended in (record(ends=50), record(frozen=True), record(removed=True)):
        assert may(b"shop", None, ended, None, b"\1") == (False, True)
    rights = KeyRights.from_leaves(ONE, (3, 50), "closed", (None, None, record(removed=True), None, None))
    assert rights.record == KeyRecord(ONE, ONE, None, 7, 0, None, False, True, "shop")


def test_a_list_comes_in_pages_and_with_a_token_once_the_ledger_is_private() -> None:
    """The ledger becomes private after the client has connected."""
    genesis, tokens = example_genesis(), list[bool]()

    def status(_: Any, context: grpc.ServicerContext) -> Any:
        return message("Status")(ledger_id=genesis.ledger, wall_ms=int(time.time() * 1_000))

    def access(request: Any, context: grpc.ServicerContext) -> Any:
        tokens.append(any(name == "authorization" for name, _ in context.invocation_metadata()))
        if not tokens[-1]:
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "the ledger is private")
        first = request.clients.after == b""
        client = message("AccessClient")(key=ONE if first else TWO, name="shop")
        return message("Access")(height=5, registry="private", clients=[client], next=ONE if first else b"")

    def handler(name: str, answer: Any) -> Any:
        request = message(SERVICE.methods_by_name[name].input_type.name)
        return grpc.unary_unary_rpc_method_handler(answer, request.FromString, lambda one: one.SerializeToString())

    server = grpc.server(futures.ThreadPoolExecutor(4))
    handlers = {"GetStatus": handler("GetStatus", status), "GetAccess": handler("GetAccess", access)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE.full_name, handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()

    async def list_clients(key: Key | None) -> list[bytes]:
        async with await AsyncClient.connect(genesis, key=key, endpoints=[f"127.0.0.1:{port}"]) as ledger:
            return [client.key for client in await ledger.clients()]

    try:
        assert asyncio.run(list_clients(Key.generate())) == [ONE, TWO]
        assert tokens == [False, True, True]
        with pytest.raises(ClientError, match="private"):
            asyncio.run(list_clients(None))
    finally:
        server.stop(0).wait()


def test_operators_change_who_may_write(private_net: Net) -> None:
    genesis, keys = private_net.directory / "genesis.toml", private_net.directory / "keys"
    shop, following, stranger = Key.generate(), Key.generate(), Key.generate()
    with Client(genesis, key=keys / "operator.pem") as operator:
        assert operator.settings().registry == "private"
        assert [one.name for one in operator.operators()] == ["operator"]
        assert not operator.rights(shop).may_send
        operator.propose([AddClient("shop", shop.public)]).committed()
        assert operator.rights(shop).client == "shop"
        assert [one.key for one in operator.clients("shop")] == [shop.public]

        with Client(genesis, key=shop) as ledger:
            ledger.put("a", "1").committed()
            refused = ledger.propose([RemoveClient(shop.public)])
            assert isinstance(refused, Failed)
            assert "not an operator" in str(refused)
            ledger.rotate(following).committed()
        with Client(genesis, key=following) as ledger:
            assert isinstance(ledger.put("a", "2"), Committed)
            removed = operator.propose([RemoveClient(shop.public)]).committed()
            assert not ledger.put("a", "3")
        rights = operator.rights(following)
        assert (rights.may_send, rights.may_read) == (False, False)
        assert rights.record is not None and rights.record.changed == removed.height
        assert {one.key for one in operator.former_clients("shop")} == {shop.public, following.public}
        assert operator.rights(stranger).record is None
