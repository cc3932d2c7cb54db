"""Tests calls through slow links, and through gateways that are slow on purpose."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent import futures
from typing import Any

import grpc
import pytest
import relay as tcp
from conftest import Net

from quorate_client import AsyncClient, Client, ClientError, Genesis, Unknown
from quorate_client.gateway import Gateway

_LARGE = ("GetBlock", "GetOutcome", "ProveState", "ReadLocal", "Subscribe")


class Relay(grpc.GenericRpcHandler):
    """Forwards calls to a node. Sends the headers of a large answer at once, and each message after `pause`.

    The client sees no difference between that and a message whose bytes arrive slowly.
    """

    def __init__(self, node: str, pause: float) -> None:
        self._channel, self._pause, self._ended = grpc.insecure_channel(node), pause, threading.Event()
        self._server = grpc.server(futures.ThreadPoolExecutor(32), [self])
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def service(self, details: Any) -> Any:
        def forward(request: bytes, context: Any) -> Iterator[bytes]:
            pause = self._pause if details.method.endswith(_LARGE) else 0
            context.send_initial_metadata(())
            try:
                self._ended.wait(pause)
                for answer in self._channel.unary_stream(details.method)(request):
                    yield answer
                    if details.method.endswith("Subscribe"):
                        self._ended.wait(pause)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())

        return grpc.unary_stream_rpc_method_handler(forward)

    def close(self) -> None:
        self._server.stop(0).wait()
        self._ended.set()
        self._channel.close()


@pytest.fixture(scope="module")
def newest(net: Net) -> int:
    """Writes 40 blocks, and returns the last height."""
    with Client(net.directory / "genesis.toml", key=net.directory / "keys/client.pem") as client:
        return [client.put("a", "1").committed().height for _ in range(40)][-1]


def through(net: Net, pauses: list[float], work: Callable[[AsyncClient], Awaitable[None]]) -> None:
    """Runs `work` with a client whose first gateways have these pauses. Fails if a gateway holds it."""
    genesis = Genesis.read(net.directory / "genesis.toml")
    nodes = [member.api.removeprefix("http://") for member in genesis.members]

    async def run(endpoints: list[str]) -> None:
        async with await AsyncClient.connect(genesis, endpoints=endpoints, timeout=50) as client, asyncio.timeout(50):
            await work(client)

    with contextlib.ExitStack() as stack:
        relays = [stack.enter_context(contextlib.closing(Relay(*one))) for one in zip(nodes, pauses, strict=False)]
        asyncio.run(run([relay.address for relay in relays] + nodes[len(relays) :]))


def test_large_answers_arrive_through_slow_links(net: Net, newest: int) -> None:
    async def work(client: AsyncClient) -> None:
        streamed, read, listed = await asyncio.gather(anext(client.blocks(1)), client.block(1), client.items())
        assert (streamed.header, listed) == (read.header, {b"a": b"1"})

    through(net, [5, 5, 5, 5], work)


def test_a_stream_leaves_a_gateway_that_drips_blocks(net: Net, newest: int) -> None:
    """The caller keeps cancelling its wait, which must neither lose blocks nor put off the comparison."""

    async def work(client: AsyncClient) -> None:
        blocks, heights = client.blocks(1), list[int]()
        while len(heights) < newest:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.2):
                    heights.append((await anext(blocks)).header.height)
        assert heights == list(range(1, newest + 1))

    through(net, [1.5], work)


def test_a_stream_leaves_it_for_a_gateway_whose_connection_opens_slowly(net: Net, newest: int) -> None:
    genesis = Genesis.read(net.directory / "genesis.toml")
    first, *others = (member.api.removeprefix("http://") for member in genesis.members)

    async def run(dripping: Relay, rivals: list[tcp.Relay]) -> None:
        endpoints = [one.address for one in (dripping, *rivals)]
        async with await AsyncClient.connect(genesis, endpoints=endpoints, timeout=50) as client:
            await client.status()
            for rival in rivals:
                rival.opens_in = 2.5
            async with asyncio.timeout(50):
                async for block in client.blocks(1):
                    if block.header.height == newest:
                        return

    with contextlib.ExitStack() as stack:
        dripping = stack.enter_context(contextlib.closing(Relay(first, 1.5)))
        asyncio.run(run(dripping, [stack.enter_context(contextlib.closing(tcp.Relay(one))) for one in others]))


def test_an_endless_answer_holds_no_read(net: Net, newest: int) -> None:
    async def missing(client: AsyncClient) -> None:
        with pytest.raises(ClientError, match="no block"):
            await client.block(1_000_000)

    async def work(client: AsyncClient) -> None:
        streamed, listed, outcome, _ = await asyncio.gather(
            anext(client.blocks(1)), client.items(), client.outcome(bytes(32)), missing(client)
        )
        assert (streamed.header.height, listed, type(outcome)) == (1, {b"a": b"1"}, Unknown)

    through(net, [1_000], work)


def test_writes_that_are_always_slow_go_to_one_gateway_each(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    call, submissions = Gateway.call, []

    async def slowly(gateway: Gateway, method: str, *others: Any) -> Any:
        if method == "SubmitAndWait":
            submissions.append(gateway)
            await asyncio.sleep(1.3)
        return await call(gateway, method, *others)

    async def run() -> None:
        async with await AsyncClient.connect(net.directory / "genesis.toml", key=net.directory / "keys/client.pem") as client:
            monkeypatch.setattr(Gateway, "call", slowly)
            async with asyncio.timeout(50):
                while len(submissions) != 1:
                    submissions.clear()
                    (await client.put("a", "1")).committed()

    asyncio.run(run())
