"""Tests how the client handles invalid arguments and wrong types. These tests need no ledger."""

from __future__ import annotations

import re
from typing import Any

import pytest
from conftest import answering, example_genesis

from quorate_client import (
    Acquire,
    Append,
    AsyncClient,
    Client,
    ClientError,
    Delete,
    Expire,
    Get,
    Guard,
    InputError,
    Key,
    Put,
    Trust,
)
from quorate_client.checks import as_bytes, check_operations, key_bytes, milliseconds, transaction_id
from quorate_client.endpoint import Tls, connect
from quorate_client.session import Session


@pytest.mark.parametrize(
    ("operations", "why"),
    [
        ([Put(b"k" * 70_000, b"")], "the key is 70000 bytes; at most 1024 are allowed"),
        ([Put(b"", b"")], "the key is empty; 1 to 1024 bytes are allowed"),
        ([Append(b"t" * 256, b"")], "the topic's name is 256 bytes; at most 255 are allowed"),
        ([Guard(b"n" * 256, 1)], "the lease's name is 256 bytes; at most 255 are allowed"),
        ([Acquire(b"", bytes(16), 1_000)], "the lease's name is empty"),
        ([Acquire(b"n", bytes(16), 10)], "Acquire.lasts_ms is 10; 1000 to 86400000 are allowed"),
        ([Expire(b"k", 0)], "Expire.lasts_ms is 0; 1 to 315360000000 are allowed"),
        ([Put(b"k", 5)], "Put.value must be bytes, not int"),  # type: ignore[arg-type]
        ([Put("k" * 1_025, "")], "the key is 1025 bytes; at most 1024 are allowed"),
        ([Get(b"k")] * 1_025, "the number of operations is 1025; at most 1024 are allowed"),
        (Put(b"k", b"v"), "the operations must be a list of operations, not Put"),
        (["put"], "str is not an operation such as Put(b'key', b'value')"),
        ([Put(b"k", bytes(300_000))], "the transaction has more than 262144 bytes"),
    ],
)
def test_an_error_names_the_limit_before_a_number_is_taken(operations: Any, why: str) -> None:
    client = AsyncClient([], Trust.of(example_genesis()), Key.generate(), Session())
    with pytest.raises(InputError, match=re.escape(why)):
        client.sign(operations)
    assert client.sign([]).transaction.number == 0


def test_an_empty_key_can_be_read_and_deleted() -> None:
    """This client refuses to write an empty key, but the ledger may hold one written by another client."""
    check_operations([Get(b""), Delete(b"")])
    assert key_bytes("") == b""


def test_text_and_bytes_are_taken() -> None:
    assert as_bytes("ü") == "ü".encode()
    assert as_bytes(bytearray(b"a")) == as_bytes(memoryview(b"a")) == b"a"
    for wrong, why in ((5, "the value must be str or bytes, not int"), (None, "not NoneType"), ("\ud800", "not valid text")):
        with pytest.raises(InputError, match=why):
            as_bytes(wrong, "the value")  # type: ignore[arg-type]


def test_durations_are_numbers_of_seconds() -> None:
    assert milliseconds(1.5) == 1_500
    for wrong in ("5s", True, float("nan"), None):
        with pytest.raises(InputError, match="number of seconds"):
            milliseconds(wrong)  # type: ignore[arg-type]


def test_a_transaction_id_may_be_hex() -> None:
    assert transaction_id("ab" * 32) == transaction_id(b"\xab" * 32) == b"\xab" * 32
    for wrong in ("ab", b"ab", "zz" * 32, 5):
        with pytest.raises(InputError):
            transaction_id(wrong)  # type: ignore[arg-type]


def test_addresses_of_gateways() -> None:
    tls = Tls(None, None)
    for given, used in (
        ("127.0.0.1:80", "127.0.0.1:80"),
        ("http://127.0.0.1:80/", "127.0.0.1:80"),
        (" node.example ", "node.example:7238"),
        ("::1", "[::1]:7238"),
        ("[::1]", "[::1]:7238"),
        ("[::1]:80", "[::1]:80"),
    ):
        assert connect(given, tls)[0] == used
    for wrong in ("", "http://", "ftp://a:1", "a b:1", "127.0.0.1:99999", "127.0.0.1:x", "[::1]:0", 7238):
        with pytest.raises(ClientError, match=r"endpoint|HOST:PORT"):
            connect(wrong, tls)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"timeout": "5"}, "the timeout must be a number of seconds, not '5'"),
        ({"valid_for": 0}, "valid_for must be more than 0 s, not 0 s"),
    ],
)
def test_options_of_a_client(options: Any, why: str) -> None:
    genesis = example_genesis()
    with answering(genesis.ledger) as address, pytest.raises(InputError, match=re.escape(why)):
        Client(genesis, endpoints=[address], **options)
