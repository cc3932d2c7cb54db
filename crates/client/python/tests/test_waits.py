"""Tests many client calls that wait at the same time. These tests need no ledger."""

from __future__ import annotations

import asyncio
import socket
import threading

import pytest
from conftest import answering, example_genesis

from quorate_client import AsyncClient, Unknown


def test_300_calls_that_wait_do_not_block_others(monkeypatch: pytest.MonkeyPatch) -> None:
    known = threading.Event()

    async def run(address: str) -> None:
        async with await AsyncClient.connect(example_genesis(), endpoints=[address]) as client:
            waiting = [asyncio.ensure_future(client.outcome(bytes(32), wait=60)) for _ in range(300)]
            try:
                while sum(one.waits for one in client.gateways[0]._connections) < 300:
                    await asyncio.sleep(0.01)
                assert (await client.get_local("a")).height == 7
                assert all(not isinstance(status, str) for status in (await client.status()).values())
            finally:
                known.set()
            assert all(isinstance(outcome, Unknown) for outcome in await asyncio.gather(*waiting))

    with answering(example_genesis().ledger, known) as address, socket.create_server(("127.0.0.1", 0)) as proxy:
        # The client must ignore any HTTP proxy in its environment. The proxy in this test never
        # answers, so a request through it would fail.
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "")
        asyncio.run(run(address))
