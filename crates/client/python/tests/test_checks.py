"""Tests how the client handles invalid arguments and wrong types. These tests need no ledger."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest
from conftest import example_genesis
from offline import offline_client
from test_vectors import proven

import quorate_client as q
from quorate_client import Acquire, Append, Client, Delete, Expire, Get, Guard, InputError, Key, Put

KEY = Key(bytes(32))


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    """Its gateway answers no call that these tests make."""
    with offline_client(key=KEY) as client:
        yield client


@pytest.mark.parametrize(
    ("operations", "why"),
    [
        ([Put(b"k" * 70_000, b"")], "the key is 70000 bytes; at most 1024 are allowed"),
        ([Put(b"", b"")], "the key: it is empty; 1 to 1024 bytes are allowed"),
        ([Append(b"t" * 256, b"")], "the topic's name is 256 bytes; at most 255 are allowed"),
        ([Guard(b"n" * 256, 1)], "the lease's name is 256 bytes; at most 255 are allowed"),
        ([Acquire(b"", bytes(16), 1_000)], "the lease's name: it is empty"),
        ([Acquire(b"n", bytes(16), 10)], "the lease lasts: it is 10 ms; 1000 to 86400000 ms are allowed"),
        ([Expire(b"k", 0)], "the key expires: it is 0 ms; 1 to 315360000000 ms are allowed"),
        ([Put(b"k", 5)], "Put.value must be bytes, not int"),
        ([Put("k" * 1_025, "")], "the key is 1025 bytes; at most 1024 are allowed"),
        ([Get(b"k")] * 1_025, "the number of operations is 1025; at most 1024 are allowed"),
        (Put(b"k", b"v"), "the operations must be a list, not Put"),
        (["put"], "must each be an operation such as Put('key', 'value'), not str"),
        ([Put(b"k", bytes(300_000))], "the transaction is 300000 bytes; at most 262144 are allowed"),
    ],
)
def test_an_error_names_the_limit_before_a_number_is_taken(client: Client, operations: Any, why: str) -> None:
    before = client.sign([]).transaction.number
    with pytest.raises(InputError, match=re.escape(why)):
        client.sign(operations)
    assert client.sign([]).transaction.number == before + 1


def test_an_empty_key_can_be_read_and_deleted(client: Client) -> None:
    """This client refuses to write an empty key, but the ledger may hold one written by another client."""
    assert client.sign([Get(b""), Delete(b"")]).transaction.payload.endswith(Get(b"").encode() + Delete(b"").encode())


@pytest.mark.parametrize("kind", [bytearray, memoryview])
def test_other_kinds_of_bytes_are_taken(client: Client, kind: Any) -> None:
    assert Put(kind(b"k"), kind(b"v")).encode() == Put("k", "v").encode()
    assert q.AddClient("shop", kind(KEY.public)).encode() == q.AddClient("shop", KEY.public).encode()
    assert client.sign_payload("own", kind(b"a")).transaction.payload == b"a"
    assert Key(kind(bytes(32))).sign(kind(b"a")) == KEY.sign(b"a")
    assert q.StatePath((), None).holds(bytes(32), kind(b"k"), None) == q.StatePath((), None).holds(bytes(32), b"k", None)
    for read in (q.KeyRecord.from_leaf, q.Result.from_leaf, q.MemberSet.from_leaf, q.Transaction.from_signed_bytes):
        with pytest.raises(q.LayoutError):
            read(kind(b"short"))


@pytest.mark.parametrize(
    ("mistake", "why"),
    [
        (lambda client: client.put("k", 5), "the value must be str or bytes, not int"),
        (lambda client: client.put("k", None), "not NoneType"),
        (lambda client: client.put("k", "\ud800"), "not valid text"),
        (lambda client: client.put_for("k", "v", "5s"), "number of seconds"),
        (lambda client: client.put_for("k", "v", True), "number of seconds"),
        (lambda client: client.put_for("k", "v", math.nan), "number of seconds"),
        (lambda client: client.outcome("zz" * 32), "32 bytes, or 64 hex digits"),
        (lambda client: client.outcome(b"ab"), "32 bytes, or 64 hex digits"),
        (lambda client: client.history("k", before=5), "the `height` and the `index` of a write"),
        (lambda client: client.propose([q.AddClient("shop", "qpk1")]), "AddClient.key must be bytes"),
        (lambda client: client.propose([q.SetApprovals(70_000)]), "0 to 65535"),
        (lambda client: client.propose([q.SetRegistry("secret")]), "closed, open, private"),
        (lambda client: client.propose(q.RemoveClient(KEY.public)), "must be a list"),
        (lambda client: client.propose([KEY.public]), "a change such as"),
        (lambda client: client.propose([q.DeployContract("tokens", b"\0asm")]), "must be a Module"),
        (lambda client: client.propose([q.ResumeContract("tokens", b"ab" * 32)]), "32 bytes"),
        (lambda client: client.contract("tokens").call(b"\0a"), "zero byte"),
        (lambda client: client.contract("tokens").call({"to": b"key"}), "as JSON"),
        (lambda client: client.contract("tokens").call({"amount": math.nan}), "as JSON"),
        (lambda client: client.contract("tokens").deploy(b"(module)"), "not binary WebAssembly"),
    ],
)
def test_a_mistake_is_named(client: Client, mistake: Callable[[Client], object], why: str) -> None:
    with pytest.raises(InputError, match=why):
        mistake(client)


@pytest.mark.parametrize("wrong", [-1, 1 << 64, 10**400, "a" * 70_000, "\ud800", object()], ids=range(6))
def test_a_wrong_argument_raises_an_error_of_the_package(client: Client, wrong: Any) -> None:
    """Any other exception, such as a panic or an `OverflowError`, fails the test."""
    receipt, members = proven(q.Committed, q.Result("committed")).receipt, client.trust.members
    refused: list[Callable[[], object]] = [
        lambda: client.put(wrong, ""),
        lambda: client.put_for("k", "", wrong),
        lambda: client.execute(wrong),
        lambda: client.execute([Guard("n", wrong)]),
        lambda: client.execute_payload(wrong, b""),
        lambda: client.submit(wrong),
        lambda: client.submit(proven(q.Committed, q.Result("committed"), app=wrong).receipt.transaction),
        lambda: client.cancel(wrong, 0),
        lambda: client.outcome(wrong),
        lambda: client.value(wrong),
        lambda: client.get_proven("k", at_least=wrong),
        lambda: client.block(wrong),
        lambda: client.blocks(wrong),
        lambda: client.entries("t", wrong),
        lambda: client.history("k", before=(wrong, None)),
        lambda: client.history("k", before=(1, wrong)),
        lambda: client.names([wrong]),
        lambda: client.clients(wrong),
        lambda: client.role(wrong),
        lambda: client.rights(wrong),
        lambda: client.reader(wrong),
        lambda: client.contract(wrong),
        lambda: client.propose([q.AddClient(wrong, KEY.public)]),
        lambda: client.propose([q.SetMemberAddress("a", wrong)]),
        lambda: client.propose([q.EndLease(wrong)]),
        lambda: client.disclose(receipt, [], wrong),
        lambda: client.session.renew(wrong),
        lambda: Key(wrong),
        lambda: q.ReaderKey(wrong),
        lambda: q.Genesis.parse(wrong),
        lambda: q.Receipt.from_json(wrong),
        lambda: q.Permission("read", app=wrong).grants[0].encode(),
        lambda: receipt.to_json(from_epoch=wrong),
        lambda: replace(receipt.transaction.transaction, app=wrong).id,
        lambda: replace(members, members=(replace(members.members[0], name=wrong),)).hash(bytes(32), 0),
    ]
    for call in refused:
        with pytest.raises(q.QuorateError):
            call()


def test_a_very_long_timeout_is_taken() -> None:
    for timeout in (1e308, math.inf):
        with offline_client(timeout=timeout) as client:
            assert client.trust.genesis == example_genesis()


@pytest.mark.parametrize("wrong", ["http://", "ftp://127.0.0.1:1", "127.0.0.1:99999", "127.0.0.1:x", 7238])
def test_a_wrong_address_of_a_gateway_is_refused(wrong: Any) -> None:
    with pytest.raises(InputError, match=r"endpoint|HOST:PORT"):
        Client(example_genesis(), endpoints=[wrong])


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"timeout": "5"}, "the timeout must be a number of seconds, not '5'"),
        ({"timeout": None}, "the timeout must be a number of seconds, not None"),
        ({"valid_for": 0}, "valid_for must be more than 0 s, not 0 s"),
    ],
)
def test_options_of_a_client(options: Any, why: str) -> None:
    with pytest.raises(InputError, match=re.escape(why)), offline_client(**options):
        pass
