"""A client for the tests that need no ledger."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from concurrent import futures
from typing import Any

import grpc
from conftest import example_genesis

from quorate_client import Client


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number % 128 + 128]) + _varint(number >> 7)


def _status(ledger: bytes) -> bytes:
    """The fields `ledger_id` (3) and `wall_ms` (26) of a `Status`."""
    return _varint(3 << 3 | 2) + _varint(len(ledger)) + ledger + _varint(26 << 3) + _varint(time.time_ns() // 1_000_000)


@contextlib.contextmanager
def offline_client(**options: Any) -> Iterator[Client]:
    """A client of the vectors' ledger. Its gateway answers only `GetStatus`, with its ledger and its time."""
    genesis = example_genesis()
    status = grpc.unary_unary_rpc_method_handler(lambda request, context: _status(genesis.ledger))
    handler = grpc.method_handlers_generic_handler("quorate.v1.Ledger", {"GetStatus": status})
    server = grpc.server(futures.ThreadPoolExecutor(4), [handler])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    try:
        with Client(genesis, endpoints=[address], follow_members=False, **options) as client:
            yield client
    finally:
        server.stop(0).wait()
