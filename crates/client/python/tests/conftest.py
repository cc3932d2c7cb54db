"""Fixtures: a testnet of four real replicas for each module that uses one."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

import pytest
import wasmtime
from relay import Relay

from quorate_client import Client, Genesis

ROOT = Path(__file__).parents[4]
# This process's own address, so that no other takes the port of a replica that is down.
HOST = str(IPv4Address("127.128.0.0") + secrets.randbits(22)) if sys.platform == "linux" else "127.0.0.1"
# Whether the machine is quiet enough for tests that depend on its speed.
IS_TIMED = os.environ.get("QUORATE_TIMED") == "1"
# A client takes the options that are left out from these variables. No test may reach the developer's own ledger.
for _option in ("GENESIS", "KEY", "ENDPOINT", "ENDPOINTS", "TLS_TRUST", "TLS_IDENTITY", "FOLLOW_MEMBERS", "PASSPHRASE_FILE"):
    os.environ.pop(f"QUORATE_{_option}", None)
# A script's background job starts with SIGINT ignored. A program that hangs prints its threads, and ends.
_PRELUDE = """
import asyncio, faulthandler, os, signal, sys, threading, time
from quorate_client import *
signal.signal(signal.SIGINT, signal.default_int_handler)
faulthandler.register(signal.SIGALRM, chain=True)
signal.alarm(100)

class InPython:
    key = Key.read("keys/client.pem")
    public, sign = key.public, key.sign
"""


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

    def options(self, **others: Any) -> dict[str, Any]:
        """The arguments for a patient client with the testnet's key."""
        return {"genesis": self.directory / "genesis.toml", "key": self.directory / "keys/client.pem", "timeout": 60, **others}

    def address(self, node: int) -> str:
        return Genesis.read(self.directory / "genesis.toml").members[node].api.removeprefix("http://")

    @contextlib.contextmanager
    def python(self, program: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Starts a program whose environment names the genesis and the key. In the end, kills it and its children."""
        environment = {**os.environ, "QUORATE_GENESIS": "genesis.toml", "QUORATE_KEY": "keys/client.pem"}
        environment["PYTHONPATH"] = os.pathsep.join(sys.path)
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command = [sys.executable, "-c", _PRELUDE + program, *arguments]
        with subprocess.Popen(command, cwd=self.directory, env=environment, text=True, process_group=0, **pipes) as process:
            try:
                yield process
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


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


@pytest.fixture
def client(net: Net) -> Iterator[Client]:
    with Client(**net.options()) as client:
        yield client


@pytest.fixture
def relay(net: Net) -> Iterator[Relay]:
    """A relay in front of the first node."""
    with contextlib.closing(Relay(net.address(0))) as relay:
        yield relay


def entries(client: Client, topic: str) -> list[str]:
    return [one.entry.decode() for one in client.entries(topic, authors=False)]


def counter_module(step: int = 1, padding: int = 0) -> bytes:
    """Assembles the simulator's contract, whose calls add `step` to a counter. A custom section holds the `padding`."""
    text = (ROOT / "crates/simulator/src/counter.wat").read_text(encoding="utf-8")
    changed = f'(@custom "padding" "{"x" * padding}") (global $step i64 (i64.const {step}))'
    return bytes(wasmtime.wat2wasm(text.replace("(global $step i64 (i64.const 1))", changed)))


def example_genesis() -> Genesis:
    """Returns the genesis that the test vectors use."""
    file = json.loads((ROOT / "docs/reference/vectors/genesis.json").read_text(encoding="utf-8"))
    return Genesis.parse(file["file"])
