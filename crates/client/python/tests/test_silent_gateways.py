"""Tests the client against gateways that accept connections and never answer, as when a machine hangs.

These tests need no ledger.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket

from conftest import answering, example_genesis

from quorate_client import AsyncClient, LocalValue
from quorate_client.reading import is_enough, straggler_wait

_NOW = 1_800_000_000.0


def test_a_silent_gateway_delays_neither_the_connection_nor_reads() -> None:
    genesis = example_genesis()

    async def run(silent: str, others: list[str]) -> LocalValue:
        async with await AsyncClient.connect(genesis, endpoints=[silent, *others]) as client:
            assert any(not task.done() for task in client._greeted), "the silent gateway still has time"
            return await client.get_local("a")

    with contextlib.ExitStack() as stack:
        others = [stack.enter_context(answering(genesis.ledger)) for _ in range(3)]
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        value = asyncio.run(run(f"127.0.0.1:{listener.getsockname()[1]}", others))
    assert value.node in others
    assert value.height == 7


def enough(clocks: list[float], gateways: int) -> bool:
    """Whether a client has heard from enough gateways to stop waiting for the others.

    `clocks` holds the time that each answering gateway reported. `gateways` is the number of
    gateways that the client asked. The ledger has four members.
    """
    return is_enough(clocks, gateways, faults=1, quorum=3, now=_NOW)


def test_a_client_does_not_wait_for_a_machine_that_is_off() -> None:
    assert not enough([], 4)
    assert not enough([_NOW], 4)
    assert enough([_NOW, _NOW + 0.8], 4)
    assert enough([_NOW], 2)


def test_a_client_whose_clock_may_be_wrong_waits_for_a_quorum() -> None:
    apart = _NOW + 300
    assert not enough([apart, apart], 4)
    assert enough([apart, apart, apart], 4)


def test_the_wait_for_slow_gateways_is_short() -> None:
    assert [straggler_wait(took) for took in (0.001, 0.05, 2.0)] == [0.02, 0.2, 0.5]
