"""Testnets for the scenarios."""

import contextlib
import os
import secrets
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from quorate_client import Client, SignedTransaction, read_key

ROOT = Path(__file__).parents[2]
PROGRAM = Path(os.environ.get("QUORATE", ROOT / "target/debug/quorate"))
# No scenario needs this long, even on a busy machine.
PATIENCE_S = 60.0
# A detached value is larger than any transaction. `.ci/full sizes` sets the variable.
DETACHED_BYTES = (10 if os.environ.get("QUORATE_LARGE") == "1" else 2) << 20
# This process's own address, so that no other takes the port of a replica that is down.
HOST = str(IPv4Address("127.128.0.0") + secrets.randbits(22)) if sys.platform == "linux" else "127.0.0.1"


@dataclass(frozen=True)
class Ledger:
    folder: Path

    def attempt(self, *words: str, lines: str = "") -> subprocess.CompletedProcess[str]:
        env = {**os.environ, "HOME": str(self.folder), "QUORATE_TIMEOUT": f"{PATIENCE_S:.0f}s"}
        return subprocess.run([PROGRAM, *words], cwd=self.folder, env=env, input=lines, capture_output=True, text=True)

    def run(self, *words: str, lines: str = "") -> str:
        done = self.attempt("-q", *words, lines=lines)
        assert done.returncode == 0, f"{words}: {done.stderr}"
        return done.stdout.strip()

    @property
    def nodes(self) -> list[str]:
        return [node["api"] for node in tomllib.loads((self.folder / "testnet.toml").read_text())["node"][:4]]

    def key(self, name: str) -> Path:
        return self.folder / f"keys/{name}.pem"

    def new_key(self, name: str) -> str:
        return self.run("key", "new", "--out", str(self.key(name)))

    def public(self, name: str) -> str:
        return read_key(self.key(name)).public.hex()

    def client(self, key: str = "client") -> Client:
        """A client that prepares a scenario, or looks at its effects."""
        genesis = self.folder / "genesis.toml"
        return Client(genesis, key=self.key(key), endpoints=self.nodes, timeout=PATIENCE_S, valid_for=3000)


@contextlib.contextmanager
def running(
    home: Path, *options: str, settings: str = "", prepare: Callable[[Ledger], None] | None = None
) -> Iterator[Ledger]:
    """`options` go to `testnet new`, and `settings` to the configuration of each node.

    `prepare` may change the files.
    """
    Ledger(home).run("testnet", "new", "net", "--address", HOST, "--base-port", "0", *options)
    ledger = Ledger(home / "net")
    for config in ledger.folder.glob("node*/quorate.toml"):
        config.write_text(f"{config.read_text()}\n{settings}\n")
    if prepare:
        prepare(ledger)
    try:
        ledger.run("testnet", "up", "--detach")
        yield ledger
    finally:
        ledger.run("testnet", "down")


def digits(signed: SignedTransaction) -> str:
    return (signed.transaction.signed_bytes() + signed.signature).hex()


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end, "the condition has not come true"
        time.sleep(0.02)


def settle(client: Client, height: int) -> None:
    """Waits until all nodes have certified that block."""
    until(lambda: all(getattr(one, "certified", 0) >= height for one in client.status().values()))
