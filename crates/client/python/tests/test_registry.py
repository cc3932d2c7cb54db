"""Tests changes to the registered clients and operators of a running ledger."""

from __future__ import annotations

import pytest
from conftest import Net

from quorate_client import (
    AccessProposal,
    AddClient,
    AddOperator,
    Client,
    Committed,
    EndLease,
    FreezeClient,
    Key,
    KeyRecord,
    KeyRights,
    LayoutError,
    NotCommittedError,
    ReadDeniedError,
    RemoveClient,
    RemoveOperator,
    SetApprovals,
    SetMemberAddress,
    SetRegistry,
    SetViewTimeouts,
    UnfreezeClient,
)

ONE, TWO = bytes([1]) * 32, bytes([2]) * 32


def u64(number: int) -> bytes:
    return number.to_bytes(8)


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
    encoded = len(changes).to_bytes(4) + b"".join(change.encode() for change in changes)
    assert encoded.startswith(b"\0\0\0\x0c\1\0\4shop" + ONE + b"\2" + ONE + b"\3" + ONE)
    assert encoded.endswith(b"\x0a" + u64(500) + u64(60_000) + b"\x0b\0\3job")
    leaf = ONE + u64(9) + b"\0\0\0\1" + TWO + encoded
    assert AccessProposal.from_leaf(b"id", leaf) == AccessProposal(b"id", ONE, 9, (TWO,), changes)
    for bad in (leaf[:-1], leaf + b"\0", leaf.replace(b"\x0b\0\3job", b"\x12\0\3job")):
        with pytest.raises(LayoutError):
            AccessProposal.from_leaf(b"id", bad)


def record(*, ends: int | None = None, frozen: bool = False, removed: bool = False) -> bytes:
    end = b"\0" if ends is None else b"\1" + u64(ends)
    return ONE + ONE + b"\0" + u64(7) + u64(0) + end + bytes([frozen, removed]) + b"\0\4shop"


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


def test_operators_change_who_may_write(private_net: Net) -> None:
    genesis, keys = private_net.directory / "genesis.toml", private_net.directory / "keys"
    shop, following, stranger = Key.generate(), Key.generate(), Key.generate()
    with Client(genesis, key=keys / "operator.pem") as operator:
        assert operator.settings().registry == "private"
        assert [one.name for one in operator.operators()] == ["operator"]
        assert not operator.rights(shop).may_send
        added = operator.propose([AddClient("shop", shop.public)]).committed()
        lists = operator.clients, operator.operators, operator.proposals, operator.roles, operator.contracts
        for read in (*lists, operator.former_clients, operator.applications):
            listed = read()
            assert listed.height >= added.height and (listed.unproven, read(guarantee="local").unproven) == ([], ["*"])
        assert [one.unproven for one in operator.operators(guarantee="local")] == [["*"]]
        assert [one.unproven for one in (*operator.clients("shop"), *operator.operators())] == [[], []]
        assert operator.rights(shop).client == "shop"
        assert [one.key for one in operator.clients("shop")] == [shop.public]

        with Client(genesis, key=shop) as ledger:
            ledger.put("a", "1").committed()
            with pytest.raises(NotCommittedError, match="not an operator"):
                ledger.propose([RemoveClient(shop.public)])
            ledger.rotate(following).committed()
        with Client(genesis, key=following) as ledger:
            assert isinstance(ledger.put("a", "2"), Committed)
            removed = operator.propose([RemoveClient(shop.public)]).committed()
            for write in (ledger.put, ledger.append, lambda key, _: ledger.get(key), lambda key, _: ledger.delete(key)):
                with pytest.raises(NotCommittedError):
                    write("a", "3")
            with pytest.raises(NotCommittedError):
                ledger.put_for("a", "3", 60)
        rights = operator.rights(following)
        assert (rights.may_send, rights.may_read) == (False, False)
        assert rights.record is not None and rights.record.changed == removed.height
        assert {one.key for one in operator.former_clients("shop")} == {shop.public, following.public}
        assert operator.rights(stranger).record is None
        assert operator.names([shop.public, stranger.public]) == {shop.public: "shop"}


def test_a_private_ledger_answers_only_registered_keys(private_net: Net) -> None:
    genesis = private_net.directory / "genesis.toml"
    with Client(genesis, key=private_net.directory / "keys" / "client.pem") as ledger:
        put = ledger.put("a", "1")
        assert isinstance(put, Committed)
        assert ledger.get_proven("a", at_least=put.height).value == b"1"
        assert ledger.get_current("a").value == b"1"
        assert ledger.block(put.height).header.height == put.height
        assert next(ledger.blocks(put.height)).header.height == put.height
    for key in (None, Key.generate()):
        with Client(genesis, key=key) as stranger:
            for ask in (stranger.get_local, stranger.get_proven, stranger.get_current):
                with pytest.raises(ReadDeniedError):
                    ask("a")
