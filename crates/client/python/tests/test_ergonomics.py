"""Tests what a programmer meets first: text in operations, and `help`. These tests need no ledger."""

from __future__ import annotations

import pickle
import pydoc
from dataclasses import replace

import pytest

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
    Put,
    PutIfAbsent,
    Release,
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


def test_help_describes_the_calls() -> None:
    blocking, asynchronous = (pydoc.render_doc(one, renderer=pydoc.plaintext) for one in (Client, AsyncClient))
    assert "See `AsyncClient" not in blocking
    assert "Appends an entry to a topic" in blocking and "tls_trust: A PEM file" in blocking
    assert "Appends an entry to a topic" in asynchronous
