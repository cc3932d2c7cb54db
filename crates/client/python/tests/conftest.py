"""Fixtures: a testnet of four real replicas for each module that uses one."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent import futures
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

import grpc
import pytest
import wasmtime

from quorate_client import Genesis
from quorate_client.wire import SERVICE, message

ROOT = Path(__file__).parents[4]
# This process's own address, so that no other takes the port of a replica that is down.
HOST = str(IPv4Address("127.128.0.0") + secrets.randbits(22)) if sys.platform == "linux" else "127.0.0.1"
# Whether the machine is quiet enough for tests that depend on its speed.
IS_TIMED = os.environ.get("QUORATE_TIMED") == "1"


def within(limit: float, begun: float, what: str) -> None:
    """Prints the seconds since `begun`. If `IS_TIMED`, they must be below `limit`."""
    took = time.monotonic() - begun
    print(f"{what}: {took:.2f} s")
    assert took < limit or not IS_TIMED, what


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


class Net:
    """A testnet."""

    def __init__(self, directory: Path, program: Path) -> None:
        self.directory, self.program = directory, program

    def run(self, *arguments: str) -> str:
        """Runs a `quorate` command in the directory of the testnet. The command must succeed."""
        done = subprocess.run([self.program, *arguments], cwd=self.directory, capture_output=True, text=True)
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        return done.stdout


def new_net(home: Path, *options: str) -> Net:
    """Creates a testnet's files with the binary given in $QUORATE, or by default with the newest build."""
    builds = [ROOT / "target" / profile / "quorate" for profile in ("debug", "release")]
    found = [Path(os.environ["QUORATE"])] if "QUORATE" in os.environ else [path for path in builds if path.exists()]
    assert found, "quorate is not built: cargo build --bin quorate, or set QUORATE"
    program = max(found, key=lambda path: path.stat().st_mtime)
    Net(home, program).run("testnet", "new", "net", "--address", HOST, "--base-port", "0", *options)
    return Net(home / "net", program)


def _wait_for_port(port: int) -> None:
    end = time.monotonic() + 60
    while True:
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection((HOST, port)):
            return
        assert time.monotonic() < end, f"no node listens on port {port}"
        time.sleep(0.02)


@contextlib.contextmanager
def running_net(
    home: Path, registry: str, prepare: Callable[[Path], None] = lambda directory: None, options: Sequence[str] = ()
) -> Iterator[Net]:
    """Runs a testnet. `prepare` may change the configuration before the replicas start. `options` go to `testnet new`."""
    net = new_net(home, registry, *options)
    prepare(net.directory)
    # Without `--only`, the command would wait half a minute for a node that refuses its certificate.
    is_guarded = any("tls-clients" in config.read_text() for config in net.directory.glob("node*/quorate.toml"))
    net.run("testnet", "up", "--detach", *(["--only", "0,1,2,3"] if is_guarded else []))
    try:
        if is_guarded:
            for member in Genesis.read(net.directory / "genesis.toml").members:
                _wait_for_port(int(member.api.rpartition(":")[2]))
            net.run("--timeout", "60s", "kv", "put", "started", "")
        yield net
    finally:
        net.run("testnet", "down")


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """A testnet that accepts transactions from every key."""
    with running_net(tmp_path_factory.mktemp("net"), "--open") as net:
        yield net


@pytest.fixture(scope="module")
def private_net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """A private testnet, which serves only clients whose keys are registered."""
    with running_net(tmp_path_factory.mktemp("private"), "--private") as net:
        yield net


def counter_module(step: int = 1, padding: int = 0) -> bytes:
    """Assembles the simulator's contract, whose calls add `step` to a counter. A custom section holds the `padding`."""
    text = (ROOT / "crates/simulator/src/counter.wat").read_text(encoding="utf-8")
    changed = f'(@custom "padding" "{"x" * padding}") (global $step i64 (i64.const {step}))'
    return bytes(wasmtime.wat2wasm(text.replace("(global $step i64 (i64.const 1))", changed)))


def example_genesis() -> Genesis:
    """Returns the genesis that the test vectors use."""
    file = json.loads((ROOT / "docs/reference/vectors/genesis.json").read_text(encoding="utf-8"))
    return Genesis.parse(file["file"])


@contextlib.contextmanager
def answering(ledger: bytes, outcomes: threading.Event | None = None) -> Iterator[str]:
    """Runs a mock gateway, and yields its address.

    The mock implements only a few methods, and serves at most 200 calls at a time on a connection.
    `GetOutcome` calls block until the event `outcomes` is set.
    """

    def status(_: Any, context: grpc.ServicerContext) -> Any:
        return message("Status")(ledger_id=ledger, wall_ms=int(time.time() * 1_000))

    def read(request: Any, context: grpc.ServicerContext) -> Any:
        return message("ReadLocalResponse")(height=7, asked_ms=request.asked_ms)

    def outcome(request: Any, context: grpc.ServicerContext) -> Any:
        assert outcomes is not None
        outcomes.wait()
        found = message("Outcome")(txid=request.txid)
        found.unknown.why = "it is not known"
        return found

    def handler(name: str, answer: Any) -> Any:
        request = message(SERVICE.methods_by_name[name].input_type.name)
        return grpc.unary_unary_rpc_method_handler(answer, request.FromString, lambda one: one.SerializeToString())

    answers = {"GetStatus": status, "ReadLocal": read, "GetOutcome": outcome}
    handlers = {name: handler(name, answer) for name, answer in answers.items()}
    server = grpc.server(futures.ThreadPoolExecutor(400), options=[("grpc.max_concurrent_streams", 200)])
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE.full_name, handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        server.stop(0).wait()
