"""Leases on a live ledger."""

from __future__ import annotations

import asyncio
import time

import pytest
from conftest import Net, until
from relay import Relay

from quorate_client import (
    AsyncClient,
    Client,
    Committed,
    Failed,
    LeaseHeldError,
    LeaseLostError,
    LeaseTimeoutError,
    Put,
)


def test_a_lock_has_one_holder_at_a_time(net: Net) -> None:
    genesis, key = net.directory / "genesis.toml", net.directory / "keys" / "client.pem"
    with Client(genesis, key=key) as one, Client(genesis, key=key) as other:
        with one.lock("job", about="one") as held:
            assert held.holds()
            with pytest.raises(LeaseHeldError, match="'one'"), other.lock("job", wait=0.3):
                pass
            assert isinstance(one.execute([held.guard, Put(b"by", b"one")]), Committed)
        with other.lock("job", wait=5) as later:
            assert later.fence > held.fence
            late = one.attempt([held.guard, Put(b"by", b"one, late")])
            assert isinstance(late, Failed) and late.reason == "lease-lost"


def test_a_waiting_lock_gets_the_lease_when_a_body_raises(net: Net) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(**net.options()) as client:

            async def second() -> int:
                async with client.lock("passed on", wait=60) as held:
                    return held.fence

            with pytest.raises(TimeoutError, match="of the body"):
                async with client.lock("passed on", lasts=300) as first:
                    waiting = asyncio.create_task(second())
                    assert not (await asyncio.wait([waiting], timeout=0.3))[0]
                    raise TimeoutError("of the body")
            assert not first.holds() and await waiting > first.fence

    asyncio.run(run())


def test_losing_the_lease_cancels_the_body(net: Net, relay: Relay) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(**net.options(endpoints=[relay.address])) as client:
            with pytest.raises(LeaseLostError, match="no longer held"):
                async with client.lock("short", lasts=6) as held:
                    # The body outlives its first deadline only by a renewal.
                    await asyncio.sleep(held.until - time.monotonic() + 0.2)
                    assert held.holds()
                    relay.cut()
                    is_cut = True
                    await asyncio.sleep(60)
            assert is_cut and not held.holds()

    asyncio.run(run())


def test_a_blocking_body_learns_of_the_loss_at_its_end(net: Net, relay: Relay) -> None:
    with Client(**net.options(endpoints=[relay.address], timeout=3)) as client:
        with pytest.raises(LeaseLostError, match="before the body ended"), client.lock("blocking", lasts=4.5) as held:
            relay.cut()
            until(lambda: not held.holds())
        with pytest.raises(LeaseTimeoutError), client.lock("unreachable", wait=0.3):
            pass


def test_a_lease_shorter_than_the_clock_error_is_refused(net: Net) -> None:
    with (
        Client(net.directory / "genesis.toml", key=net.directory / "keys" / "client.pem") as client,
        pytest.raises(ValueError, match="must last"),
        client.lock("short", lasts=1),
    ):
        pass


def test_a_lock_is_lost_once_its_client_closes_its_connections(client: Client) -> None:
    with pytest.raises(LeaseLostError, match="closed its connections"), client.lock("suspended") as held:
        assert held.holds() and client.suspend()
        assert not held.holds()
