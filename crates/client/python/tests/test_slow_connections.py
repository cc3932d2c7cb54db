"""Tests the client against connections that are slow to open, or never do. These tests need no ledger."""

from __future__ import annotations

import asyncio
import contextlib
import math
import socket
import threading
from collections.abc import Iterator
from functools import partial

import grpc
import pytest
from conftest import answering, example_genesis
from relay import Relay

from quorate_client import AsyncClient, ClientError, endpoint
from quorate_client.certificates import Tls
from quorate_client.feeds import Feeds
from quorate_client.following import Follower
from quorate_client.gateway import REQUEST_TIMEOUT_S, Gateway, NoAnswer
from quorate_client.wire import message

GENESIS = example_genesis()
SLOW_S = REQUEST_TIMEOUT_S + 0.5


@pytest.fixture
def relays() -> Iterator[list[Relay]]:
    with answering(GENESIS.ledger) as target, contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(Relay(target))) for _ in range(4)]


def connect(relays: list[Relay], timeout: float):
    return AsyncClient.connect(GENESIS, endpoints=[one.address for one in relays], timeout=timeout, follow_members=False)


def run(*work) -> None:
    async def together() -> None:
        async with asyncio.timeout(60):
            await asyncio.gather(*work)

    asyncio.run(together())


def test_a_client_connects_through_slow_gateways_beside_a_refusing_and_a_silent_one(relays: list[Relay]) -> None:
    relays[0].cut("refused")
    relays[1].cut("swallowed")
    relays[2].opens_in = relays[3].opens_in = SLOW_S

    async def read() -> None:
        async with await connect(relays, math.inf) as client:
            assert (await client.get_local("a")).height == 7

    run(read())


def test_no_call_waits_for_a_silent_minority_or_for_refused_connections(relays: list[Relay]) -> None:
    relays[0].cut("swallowed")
    relays[1].cut("refused")

    async def beside_others() -> None:
        async with await connect(relays, math.inf) as client:
            assert [isinstance(one, str) for one in (await client.status()).values()] == [True, True, False, False]

    async def with_one_that_answers() -> None:
        await (await connect(relays[:3], math.inf)).close()

    async def refused() -> None:
        with pytest.raises(ClientError, match="refused"):
            await connect(relays[1:2], math.inf)

    run(beside_others(), with_one_that_answers(), refused())


def test_an_error_names_the_step_and_no_lookup_delays_the_end(relays: list[Relay], monkeypatch: pytest.MonkeyPatch) -> None:
    relays[0].cut("swallowed")
    relays[1].cut("unanswered")
    released, look_up, has_ended = threading.Event(), socket.getaddrinfo, []

    def stuck(name, *arguments, **options):
        if name != "slow.test":
            return look_up(name, *arguments, **options)
        has_ended.append(released.wait(30))
        raise socket.gaierror

    async def fails(address: str, step: str) -> None:
        gateway = Gateway(address, partial(grpc.aio.insecure_channel, relays[0].address))
        ask = partial(gateway.call, "GetStatus", message("GetStatusRequest")(), 0.2)
        while True:
            with pytest.raises(NoAnswer) as error:
                await ask()
            if f"{step} did not finish" in str(error.value):
                return await gateway.close()

    monkeypatch.setattr(socket, "getaddrinfo", stuck)
    run(
        fails("slow.test:1", "the name lookup (DNS)"),
        fails(relays[1].address, "the TCP handshake"),
        fails(f"https://{relays[0].address}", "the TLS handshake"),
    )
    assert not has_ended
    released.set()


def test_the_systems_resolver_steps_in_for_that_of_grpc(relays: list[Relay], monkeypatch: pytest.MonkeyPatch) -> None:
    relays[0].cut("swallowed")
    look_up = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda name, *rest, **more: look_up("127.0.0.1", *rest, **more))
    address, opens = endpoint.connect(relays[1].address.replace("127.0.0.1", "slow.test"), Tls(None, None))

    async def ask() -> None:
        gateway = Gateway(address, lambda ips=(): opens(ips) if ips else grpc.aio.insecure_channel(relays[0].address))
        await gateway.call("GetStatus", message("GetStatusRequest")(), 50)
        with pytest.raises(grpc.RpcError, match="UNIMPLEMENTED"):
            await gateway.stream("Subscribe", message("SubscribeRequest")()).read()
        await gateway.close()

    run(ask())


def test_reads_and_watches_say_what_they_waited_for(relays: list[Relay]) -> None:
    async def fail() -> None:
        async with await connect(relays, 3) as client:
            for relay in relays:
                relay.cut("swallowed")
                relay.reset()
            found = await asyncio.gather(
                client.get_current("a"), Feeds(client, 1).receive(failures := {}), return_exceptions=True
            )
            assert isinstance(found[0], ClientError) and found[1] == [] and len(failures) == 4
            assert all("did not finish" in str(error) for error in (found[0], *failures.values()))

    run(fail())


def test_a_client_that_lacks_signers_waits_for_a_new_address(relays: list[Relay]) -> None:
    relays[1].opens_in = SLOW_S

    async def visit() -> None:
        async with await connect(relays[:1], 60) as client:
            slow = Gateway(relays[1].address, partial(grpc.aio.insecure_channel, relays[1].address))
            with pytest.raises(NoAnswer) as error:
                await Follower(client, client.endpoints, lambda url: slow, is_forced=False)._visit("http://new")
            await slow.close()
            assert error.value.code is grpc.StatusCode.UNIMPLEMENTED, "the mock has only answered the first question"

    run(visit())
