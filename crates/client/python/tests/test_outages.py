"""Tests that a client returns quickly after dropped connections and outages, and is patient with slow ones.

With `-rP`, pytest shows the measured times.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, get_args
from unittest.mock import patch

import pytest
from conftest import IS_TIMED, Net, running_net, until, within
from relay import Outage, Relay

import quorate_client.endpoint
from quorate_client import AsyncClient, BlocksError, Changes, Client, Genesis
from quorate_client.gateway import MAX_AVOIDANCE_S
from quorate_client.wire import message

# The client promises to write again within this time. It needs about a third of it.
_LIMIT_S = 5.0
# The nodes behind a client's relays. Only node 3 has TLS.
_SETUPS = {"one gateway": [0], "TLS": [3], "all gateways": [0, 1, 2, 3]}


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    def prepare(directory: Path) -> None:
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=node"
        extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
        files = "-keyout tls-key.pem -out tls.pem"
        subprocess.run(f"{new} {extensions} {files}".split(), cwd=directory / "node3", check=True, capture_output=True)
        config = directory / "node3/quorate.toml"
        config.write_text(config.read_text().replace("[api]\n", '[api]\ntls-cert = "tls.pem"\ntls-key = "tls-key.pem"\n'))

    with running_net(tmp_path_factory.mktemp("outages"), "--open", prepare) as net:
        yield net


@contextlib.contextmanager
def relayed(net: Net, nodes: list[int]) -> Iterator[tuple[dict[str, Any], list[Relay]]]:
    """Puts relays before `nodes`. Yields the arguments for a client, and the relays."""
    genesis = Genesis.read(net.directory / "genesis.toml")
    with contextlib.ExitStack() as stack:
        targets = [genesis.members[node].api.removeprefix("http://") for node in nodes]
        relays = [stack.enter_context(contextlib.closing(Relay(target))) for target in targets]
        endpoints = [("https://" if node == 3 else "") + relay.address for node, relay in zip(nodes, relays, strict=True)]
        files = {"key": net.directory / "keys/client.pem", "tls_trust": net.directory / "node3/tls.pem"}
        yield {"genesis": genesis, "endpoints": endpoints, **files}, relays


@contextlib.asynccontextmanager
async def connected(net: Net, nodes: list[int], **options: Any) -> AsyncIterator[tuple[AsyncClient, list[Relay]]]:
    with relayed(net, nodes) as (arguments, relays):
        async with await AsyncClient.connect(**arguments, **options) as client:
            (await client.execute([], timeout=30)).committed()
            yield client, relays


async def timed(what: str, work: Awaitable[object], limit: float = _LIMIT_S) -> None:
    begun = time.monotonic()
    async with asyncio.timeout(30):
        await work
    within(limit, begun, what)


async def write(client: AsyncClient, key: str = "written") -> None:
    while not await client.put(key, "1"):
        pass


async def next_key(changes: Changes) -> bytes:
    while True:
        with contextlib.suppress(BlocksError):
            return (await anext(changes))[1].key


@pytest.mark.parametrize("setup", _SETUPS)
@pytest.mark.parametrize("when", ["idle", "in a call"])
def test_a_write_commits_although_its_connection_was_dropped(net: Net, setup: str, when: str) -> None:
    with relayed(net, _SETUPS[setup]) as (arguments, relays), Client(**arguments) as client:
        client.execute([], timeout=30).committed()
        for relay in relays:
            if when == "idle":
                relay.drop()
            else:
                relay.drops_after = 1_000
        begun = time.monotonic()
        outcome = client.append(f"{setup}, {when}", "x" * 2_000)
        within(_LIMIT_S, begun, f"dropped, {when}, {setup}")
        assert outcome.committed().outputs[0].index == 0, "the repeated call is executed once"
        assert when == "idle" or relays[0].drops_after is None


def test_calls_that_give_up_early_still_get_a_new_connection(net: Net) -> None:
    async def run() -> None:
        async with connected(net, [0]) as (client, [relay]):

            async def impatient() -> None:
                while True:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(0.3):
                            await client.get_local("a")
                            return

            relay.drop()
            await timed("impatient reads", impatient())

    asyncio.run(run())


@pytest.mark.parametrize("setup", ["one gateway", "all gateways"])
def test_a_watch_and_a_lock_outlive_dropped_connections(net: Net, setup: str) -> None:
    async def run() -> None:
        async with connected(net, _SETUPS[setup]) as (client, relays), client.lock(setup, lasts=15) as held:
            changes = client.watch(setup)
            await changes.begin()
            await write(client, f"{setup}/before")
            assert await next_key(changes) == f"{setup}/before".encode()
            end = held.until
            for relay in relays:
                relay.drop()
            await write(client, f"{setup}/after")
            async with asyncio.timeout(20):
                assert (await anext(changes))[1].key == f"{setup}/after".encode()
                for relay in relays:
                    relay.drop()
                while held.until == end:
                    await asyncio.sleep(0.05)

    asyncio.run(run())


async def outage(net: Net, setup: str, kind: Outage, seconds: float, is_idle: bool = False) -> None:
    """Cuts a client off, and times its first write, current read and change afterwards."""
    name = f"{seconds} s {kind}, {setup}{', idle' if is_idle else ''}"
    async with connected(net, _SETUPS[setup]) as (client, relays):
        changes = client.watch(name + "/")
        await changes.begin()
        for relay in relays:
            relay.cut(kind)
        for gateway in client.gateways:
            gateway._avoidance = MAX_AVOIDANCE_S
        writing = None if is_idle else asyncio.ensure_future(write(client, name + "/"))
        watching = None if is_idle else asyncio.ensure_future(next_key(changes))
        await asyncio.sleep(seconds)
        assert writing is None or not writing.done()
        for relay in relays:
            relay.restore()
        await timed(f"write after {name}", writing or write(client, name + "/"))
        if len(relays) > 1:
            await timed(f"read after {name}", client.get_current("a"))
        await timed(f"watch after {name}", watching or next_key(changes), limit=30)


def test_a_client_returns_after_a_short_outage(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    # Begin with the pause that gRPC reaches in a long outage.
    slow = [*quorate_client.endpoint._OPTIONS, ("grpc.initial_reconnect_backoff_ms", 100_000)]
    monkeypatch.setattr(quorate_client.endpoint, "_OPTIONS", slow)

    async def run() -> None:
        await asyncio.gather(*(outage(net, setup, kind, 3) for setup in _SETUPS for kind in get_args(Outage)))

    asyncio.run(run())


@pytest.mark.long
def test_a_client_returns_after_two_minutes(net: Net) -> None:
    async def run() -> None:
        cases = [(setup, kind, is_idle) for setup in _SETUPS for kind in get_args(Outage) for is_idle in (False, True)]
        # Each outage ends at another point of the client's timers.
        await asyncio.gather(*(outage(net, setup, kind, 120 + at, is_idle) for at, (setup, kind, is_idle) in enumerate(cases)))

    asyncio.run(run())


def test_calls_wait_for_new_connections_that_are_slow_to_open(net: Net) -> None:
    async def reopened(nodes: list[int], ending: str, call: Callable[[AsyncClient], Awaitable[object]]) -> None:
        async with connected(net, nodes, timeout=60) as (client, relays):
            for relay in relays:
                relay.opens_in = 2.5
                getattr(relay, ending)()
            assert await call(client)

    async def watch(client: AsyncClient) -> object:
        height = (await client.put("slowly", "1")).committed().height
        return await anext(client.watch("slowly", height))

    calls = [lambda client: client.get_proven("a"), watch]
    # The read of a header waits only if the client notices the stall within 2 s, which needs a quiet machine.
    if IS_TIMED:
        calls.append(AsyncClient._current_header)

    async def run() -> None:
        cases = [(nodes, ending) for nodes in ([3], [0, 1, 2, 3]) for ending in ("drop", "reset")]
        await asyncio.gather(*(reopened(*case, call) for case in cases for call in calls))

    asyncio.run(run())


@pytest.mark.parametrize("nodes", [[3], [0, 1, 2, 3]])
@pytest.mark.parametrize("ending", ["drop", "reset"])
def test_the_read_of_a_header_is_repeated_while_connections_open(
    net: Net, monkeypatch: pytest.MonkeyPatch, nodes: list[int], ending: str
) -> None:
    monkeypatch.setattr("quorate_client.reading._QUORUM_WAIT_S", 0.2)
    monkeypatch.setattr("quorate_client.patience._GRACE_S", 30)

    async def run() -> None:
        async with connected(net, nodes, timeout=60) as (client, relays):
            for relay in relays:
                relay.hold(60)
                getattr(relay, ending)()
            # Only a call reveals that a connection has ended.
            reads = [asyncio.ensure_future(one.call("GetStatus", message("GetStatusRequest")(), 30)) for one in client.gateways]
            await asyncio.to_thread(until, lambda: all(one.is_opening for one in client.gateways))
            with patch.object(client, "_at_read_index", wraps=client._at_read_index) as attempts:
                header = asyncio.ensure_future(client._current_header())
                await asyncio.to_thread(until, lambda: header.done() or attempts.call_count > 1)
                for relay in relays:
                    relay.hold(0)
                assert await header
            await asyncio.gather(*reads)

    asyncio.run(run())


def test_a_read_survives_a_connection_that_was_closed(net: Net) -> None:
    async def run() -> None:
        async with connected(net, [0]) as (client, [relay]):
            relay.drop()
            reading = asyncio.ensure_future(client.get_local("a"))
            while not any(one.calls for one in client.gateways[0]._connections):
                await asyncio.sleep(0.01)
            relay.reset()
            assert (await reading).value is None

    asyncio.run(run())


def test_a_busy_node_keeps_its_calls(net: Net) -> None:
    async def run() -> None:
        async with connected(net, [0], timeout=30) as (client, [relay]):
            relay.hold(4)
            assert (await client.append("busy", "1")).committed().outputs[0].index == 0
            assert relay.accepted <= 5

    asyncio.run(run())


def test_a_large_answer_arrives_through_a_slow_link(net: Net) -> None:
    async def run() -> None:
        async with connected(net, [0], timeout=30) as (client, [relay]):
            height = (await client.put("large", bytes(60_000))).committed().height
            relay.rate = 15_000
            async with asyncio.timeout(40):
                assert (await client.get_proven("large", at_least=height)).value == bytes(60_000)

    asyncio.run(run())
