"""Tests how a node behaves when clients keep connections and streams open."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator

import grpc
import pytest
from conftest import Net

from quorate_client import Client, Committed, Genesis


def test_an_open_stream_does_not_delay_an_epoch(net: Net) -> None:
    """A node must close all streams at the end of an epoch, so that it can start the next epoch."""
    genesis, done = Genesis.read(net.directory / "genesis.toml"), threading.Event()

    def no_requests() -> Iterator[bytes]:
        done.wait()
        yield from ()

    channels = [grpc.insecure_channel(member.api.removeprefix("http://")) for member in genesis.members]
    method = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
    streams = [channel.stream_stream(method)(no_requests()) for channel in channels]
    try:
        net.run("--timeout", "60s", "member", "rotate", "--dir", "node1", "--key", "keys/operator.pem")
        with Client(genesis, key=net.directory / "keys" / "client.pem") as client:
            deadline = time.monotonic() + 30
            while {getattr(status, "epoch", 0) for status in client.status().values()} != {1}:
                assert time.monotonic() < deadline, client.status()
                # The epoch ends at the next checkpoint. Keep writing, so that the ledger reaches
                # the checkpoint.
                client.put("on", "")
    finally:
        done.set()
        for stream in streams:
            stream.cancel()


def test_health_follows_the_grpc_protocol(net: Net) -> None:
    address = Genesis.read(net.directory / "genesis.toml").members[0].api.removeprefix("http://")
    with grpc.insecure_channel(address) as channel:
        check, watch = channel.unary_unary("/grpc.health.v1.Health/Check"), channel.unary_stream("/grpc.health.v1.Health/Watch")
        serving = b"\x08\x01"
        # Wait for the status SERVING. A node that has just entered an epoch reports that status
        # only after its peers have answered.
        assert serving in watch(b"", timeout=30, wait_for_ready=True)
        assert check(b"") == serving
        assert check(b"\x0a\x11quorate.v1.Ledger") == serving
        assert next(iter(watch(b""))) == serving
        with pytest.raises(grpc.RpcError) as refused:
            check(b"\x0a\x05other")
        assert refused.value.code() is grpc.StatusCode.NOT_FOUND


def test_reflection_lists_the_services(net: Net) -> None:
    address = Genesis.read(net.directory / "genesis.toml").members[0].api.removeprefix("http://")
    with grpc.insecure_channel(address) as channel:
        ask = channel.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
        # The two requests are `list_services: "*"` and `file_containing_symbol`.
        services, file = ask(iter([b"\x3a\x01*", b"\x22\x11quorate.v1.Ledger"]))
    assert b"quorate.v1.Ledger" in services
    assert b"grpc.health.v1.Health" in services
    assert b"SubscribeRequest" in file


def test_a_slow_reader_gets_every_block(net: Net) -> None:
    """A node buffers only two blocks for each reader. It must read any further blocks from disk."""
    genesis = Genesis.read(net.directory / "genesis.toml")
    with Client(genesis, key=net.directory / "keys" / "client.pem") as client:
        first = client.put("slow", "0")
        assert isinstance(first, Committed)
        blocks = client.blocks(first.height)
        heights = [next(blocks).header.height]
        for value in range(100):
            last = client.put("slow", f"{value} " + "x" * 10_000)
            assert isinstance(last, Committed)
        while heights[-1] < last.height:
            heights.append(next(blocks).header.height)
        blocks.close()
        assert heights == list(range(first.height, last.height + 1))
