"""Leases on a live ledger."""

from __future__ import annotations

import asyncio
import time

import pytest
from conftest import Net

import quorate_client.lease
from quorate_client import AsyncClient, Client, Committed, Failed, LeaseHeldError, LeaseLostError, Put, Release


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
            late = one.execute([held.guard, Put(b"by", b"one, late")])
            assert isinstance(late, Failed) and late.reason == "lease-lost"


def test_losing_the_lease_cancels_the_body(net: Net) -> None:
    async def run() -> None:
        genesis, key = net.directory / "genesis.toml", net.directory / "keys" / "client.pem"
        async with await AsyncClient.connect(genesis, key=key) as client:
            began = asyncio.get_running_loop().time()
            with pytest.raises(LeaseLostError):
                async with client.lock("short", lasts=4.5) as held:
                    # The lease lasts only 4.5 s, so holding it for 5 s requires a renewal.
                    while asyncio.get_running_loop().time() < began + 5:
                        assert held.holds()
                        await asyncio.sleep(0.1)
                    await client.execute([Release(b"short", held._holder)])
                    await asyncio.sleep(60)

    asyncio.run(run())


def test_the_time_between_two_clock_readings_is_no_suspension() -> None:
    assert len({quorate_client.lease._suspended() for _ in range(10_000)}) == 1


def test_a_suspended_machine_loses_the_lease_at_once(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        genesis, key = net.directory / "genesis.toml", net.directory / "keys" / "client.pem"
        async with await AsyncClient.connect(genesis, key=key) as client:
            with pytest.raises(LeaseLostError):
                async with client.lock("suspended", lasts=300) as held:
                    assert held.holds()
                    suspended = quorate_client.lease._suspended
                    monkeypatch.setattr(quorate_client.lease, "_suspended", lambda: suspended() + 300)
                    assert not held.holds()
                    # The client must notice the lost lease and cancel this sleep, long before the
                    # next renewal is due.
                    await asyncio.sleep(60)

    asyncio.run(run())


def test_a_wrong_clock_does_not_block_forever(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    """Acquiring a lease must succeed or time out, even if this machine's clock is wrong.

    If it is over a minute off, the client uses the gateways' clocks instead, and succeeds. The
    client does not correct a smaller error. A fast local clock can then make a short lease look
    expired as soon as it is granted, so the client must give up instead of trying forever.
    """
    right = time.time
    genesis, key = net.directory / "genesis.toml", net.directory / "keys" / "client.pem"
    monkeypatch.setattr(time, "time", lambda: right() + 90)
    with Client(genesis, key=key) as client, client.lock("late", wait=5) as held:
        assert held.holds()
    monkeypatch.setattr(time, "time", lambda: right() + 20)
    with Client(genesis, key=key) as client, pytest.raises(TimeoutError, match="clock"), client.lock("late", lasts=8, wait=1):
        pass


def test_a_lease_shorter_than_the_clock_error_is_refused(net: Net) -> None:
    with (
        Client(net.directory / "genesis.toml", key=net.directory / "keys" / "client.pem") as client,
        pytest.raises(ValueError, match="must last"),
        client.lock("short", lasts=1),
    ):
        pass
