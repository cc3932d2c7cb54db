"""Tests what a programmer meets first: text in operations, the `repr` of outcomes, `help`, and refused keys."""

from __future__ import annotations

import pickle
import pydoc
from dataclasses import replace

import pytest
from conftest import Net

from quorate_client import (
    Acquire,
    Append,
    AsyncClient,
    Cas,
    Client,
    Delete,
    Expire,
    Get,
    Guard,
    Holds,
    InputError,
    Key,
    Put,
    PutIfAbsent,
    Release,
    Unknown,
)


def test_operations_take_text() -> None:
    holder = bytes(16)
    for kind, arguments in (
        (Put, ("ü", "v")),
        (PutIfAbsent, ("k", "v")),
        (Cas, ("k", "e", "v")),
        (Cas, ("k", None, "v")),
        (Append, ("t", "e")),
        (Delete, ("k",)),
        (Get, ("k",)),
        (Expire, ("k", 5)),
        (Acquire, ("n", holder, 5_000, "about")),
        (Release, ("n", holder)),
        (Guard, ("n", 1)),
        (Holds, ("n",)),
    ):
        encoded = kind(*(one.encode() if isinstance(one, str) else one for one in arguments))
        assert kind(*arguments) == encoded == pickle.loads(pickle.dumps(encoded))
    assert replace(Put(key="k", value="v"), value="w").value == b"w"
    with pytest.raises(InputError, match=r"Put\.value is not valid text"):
        Put("k", "\ud800")


def test_the_repr_of_an_outcome_fits_into_a_line(net: Net) -> None:
    with Client(net.directory / "genesis.toml", key=Key.generate()) as client:
        signed = client.sign([Put("k", "v" * 5_000)])
        committed, failed = client.submit(signed), client.put_if_absent("k", "v" * 5_000)
        superseded = client.cancel(signed.transaction.session, signed.transaction.number)
    assert repr(committed) == f"<Committed {committed.txid.hex()}: committed in block {committed.height}>"
    for outcome in (failed, superseded, Unknown(committed.txid, "why " * 1_000, signed)):
        assert repr(outcome).startswith(f"<{type(outcome).__name__} ") and len(repr(outcome)) < 400


def test_help_describes_the_calls_and_no_internals() -> None:
    blocking, asynchronous = (pydoc.render_doc(one, renderer=pydoc.plaintext) for one in (Client, AsyncClient))
    assert "See `AsyncClient" not in blocking
    assert "Appends an entry to a topic" in blocking and "tls_trust: A PEM file" in blocking
    for name in ("ask_local", "honest_first", "others_have"):
        assert name not in asynchronous and callable(getattr(AsyncClient, name))
