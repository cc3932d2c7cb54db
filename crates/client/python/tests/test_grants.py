"""Checks grants, permissions and the results of refused transactions against the test vectors. Needs no ledger."""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable

import pytest
from conftest import ROOT
from test_vectors import payload, proven

from quorate_client import (
    AccessProposal,
    Acquire,
    AddApplication,
    AddGrant,
    Append,
    Cas,
    ClientRights,
    Delete,
    Expire,
    Failed,
    Get,
    GiveRole,
    Grant,
    Guard,
    Holds,
    InputError,
    KeyRange,
    MissingRightError,
    NotCommittedError,
    Operation,
    OverBudgetError,
    Permission,
    Put,
    PutIfAbsent,
    Release,
    Result,
    Role,
    SetApprovals,
    SetBudget,
    TakeRole,
    allow,
    revoke,
)

VECTORS = json.loads((ROOT / "docs/reference/vectors/roles.json").read_text(encoding="utf-8"))
CLIENT, OUTPUTS = bytes.fromhex(VECTORS["client"]), {name: bytes.fromhex(one) for name, one in VECTORS["outputs"].items()}
ACME = Permission("write", "acme/*")


def test_ranges() -> None:
    for vector in VECTORS["ranges"]:
        found = KeyRange.parse(vector["text"])
        assert (found.start.hex(), None if found.end is None else found.end.hex()) == (vector["from"], vector["to"])
        assert str(found) == vector["shown"]
    for text in [*VECTORS["bad_ranges"], "\ud800"]:
        with pytest.raises(InputError, match=r"is not a range|must be valid text"):
            KeyRange.parse(text)


def test_permissions_and_their_grants() -> None:
    for vector in VECTORS["permissions"]:
        if vector["grants"] is None:
            with pytest.raises(InputError):
                Permission(vector["verb"], vector["range"], app=vector["app"])
            continue
        permission = Permission(vector["verb"], vector["range"], app=vector["app"])
        assert [grant.encode().hex() for grant in permission.grants] == [one["bytes"] for one in vector["grants"]]
        odd = Grant("kv", KeyRange(b"\1a", b"\2b"), True, False)
        role = Role("r", 0, (odd, *permission.grants))
        assert (role.permissions, role.other_grants) == ((permission,), (odd,))
        assert eval(repr(permission)) == permission
    words = [ACME, Permission("call", app="tokens"), Permission("read", app=None), Permission("lock", KeyRange.key("a\n*"))]
    assert list(map(str, words)) == ["write acme/*", "call --app tokens", "read --all-apps", r"lock a\x0a\x2a"]


def test_needs() -> None:
    operations: list[Operation] = [Put(b"k", b""), Delete(b"k"), Get(b"k"), Cas(b"k", None, b""), PutIfAbsent(b"k", b"")]
    operations += [Append(b"t", b""), Acquire(b"job", bytes(16), 1_000, b""), Release(b"job", bytes(16))]
    operations += [Guard(b"job", 1), Holds(b"job"), Expire(b"k", 1)]
    for operation, vector in zip(operations, VECTORS["needs"], strict=True):
        assert failed(5, operation).missing_right == vector["text"]
        role = Role("r", None, (Grant("kv", KeyRange.key(bytes.fromhex(vector["key"])), vector["read"], vector["write"]),))
        assert ClientRights(CLIENT, 1, (role,), None, 0).may(operation)
        assert not ClientRights(CLIENT, 1, (), None, 0).may(operation)


def test_changes_and_refusals() -> None:
    changes = [AddApplication("kv"), *allow("acme", ACME), *revoke("default", Permission("write", app=None))]
    changes += [GiveRole("acme", CLIENT), TakeRole("acme", CLIENT), SetBudget("acme", 10 << 20), SetBudget("acme", None)]
    assert ["0600000001" + change.encode().hex() for change in changes] == [one["payload"] for one in VECTORS["changes"]]
    assert AccessProposal.from_leaf(b"", bytes.fromhex(VECTORS["pending"]["bytes"])).changes == (SetApprovals(2), *changes)
    for vector in VECTORS["refusals"]:
        assert proven(Failed, Result("failed", bytes([vector["code"]]), 5), app="members").refusal.endswith(f": {vector['text']}")


@pytest.mark.parametrize(
    "mistake",
    [
        lambda: Permission("delete", "a"),
        lambda: Permission("read", b"a"),
        lambda: allow("acme", "write acme/*"),
        lambda: AddGrant("acme", ACME).encode(),
        lambda: AddGrant("acme", Grant("kv", KeyRange(), False, False)).encode(),
        lambda: AddGrant("acme", Grant("kv", KeyRange(bytes(70_000)), True, False)).encode(),
        lambda: GiveRole("", CLIENT).encode(),
        lambda: GiveRole("r" * 65, CLIENT).encode(),
        lambda: SetBudget("acme", -1).encode(),
        lambda: SetBudget("acme", "1MiB").encode(),
    ],
)
def test_mistakes_raise_an_input_error(mistake: Callable[[], object]) -> None:
    with pytest.raises(InputError):
        mistake()


def failed(reason: int, *operations: Operation, index: int = 0) -> Failed:
    return proven(Failed, Result("failed", OUTPUTS["kv"], reason, index), payload=payload(list(operations)))


def error_of(outcome: Failed) -> NotCommittedError:
    with pytest.raises(NotCommittedError) as raised:
        outcome.committed()
    return raised.value


def test_failures_name_the_right_or_the_budget() -> None:
    put = Put(b"a", b"")
    error = error_of(failed(5, put, Append(b"\x1b[2J", b""), index=1))
    assert r"""operation 1 (Append): the sender's roles lack the right to append to the topic "\x1b[2J" (Q0417)""" in str(error)
    assert type(error) is type(pickle.loads(pickle.dumps(error))) is MissingRightError
    call = proven(Failed, Result("failed", OUTPUTS["no_call"], 5), app="tokens")
    assert call.missing_right == "call the application 'tokens'"
    assert proven(Failed, Result("failed", b"too poor", 5), app="tokens").missing_right is None
    for outcome in (failed(4, put), failed(4), proven(Failed, Result("failed", OUTPUTS["over_budget"], 4), app="members")):
        assert isinstance(error := error_of(outcome), OverBudgetError) and not error.may_still_commit
        assert "the sender has exhausted its budget (Q0415)" in str(error)
    too_long = b"\0\0\0\1" + put.encode()[:1] + (2_000).to_bytes(2) + bytes(2_004)
    for outcome in (proven(Failed, Result("failed", OUTPUTS["kv"], 4), payload=too_long), failed(4, put, Get(b"a"), index=1)):
        assert type(error := error_of(outcome)) is NotCommittedError and "budget" not in str(error)
    unclear = failed(4, Get(b"a"))
    assert not unclear.over_budget and "exceeds a limit (Q0415), or the sender has exhausted its budget" in str(unclear)
