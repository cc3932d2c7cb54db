"""Four nodes, a proxy and a SQL follower in one folder. Each runs the old program or the new one."""

import json
import os
import shlex
import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import closing
from typing import Any

from ..machines import is_healthy
from ..program import Program, attempts

PATIENCE_S = 120
NODES = [f"node{number}" for number in range(4)]
COPY = "copy.sqlite"


def until(what: str, holds: Callable[[], object]) -> None:
    assert any(holds() for _ in attempts(PATIENCE_S)), f"waited in vain until {what}"


def ask(program: Program, line: str, *more: object) -> Any:
    """The document of a command that must succeed."""
    return program.run("--timeout", f"{PATIENCE_S}s", *shlex.split(line), *more).accepted()


class Installation:
    def __init__(self, old: Program, new: Program, nodes_address: str, proxy_address: str) -> None:
        self.old, self.new, self.folder = old, new, old.folder
        self.nodes_address, self.proxy_address = nodes_address, proxy_address
        self.commands = {node: ["node", "run", "--dir", node] for node in NODES}
        self.commands |= {"proxy": ["proxy", "--etcd", proxy_address], "follower": ["sql", "follow", "--db", COPY]}
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def found(self) -> None:
        host, _, port = self.nodes_address.partition(":")
        ask(self.old, f"testnet new . --address {host} --base-port {port} --checkpoint-every 16")
        for node in NODES:
            self.start(node, self.old)
        self.wait_for_nodes(self.old)

    def start(self, name: str, program: Program) -> None:
        self.running[name] = program.start(self.folder / f"{name}.log", *self.commands[name])

    def stop(self, name: str) -> None:
        process = self.running.pop(name)
        assert process.poll() is None, f"{name} has ended with {process.returncode}"
        process.terminate()
        process.wait(PATIENCE_S)

    def swap(self, name: str, program: Program) -> None:
        self.stop(name)
        self.start(name, program)

    def check_running(self) -> None:
        for name, process in self.running.items():
            assert process.poll() is None, f"{name} has ended with {process.returncode}"

    def wait_for_nodes(self, program: Program) -> None:
        def all_vote() -> bool:
            self.check_running()
            return program.run("status").exit == 0

        until("`status` exits with 0", all_vote)

    def wait_for_health(self, program: Program) -> None:
        until("`why` finds nothing", lambda: is_healthy(program.run("why")))

    def etcdctl(self, *words: str) -> Any:
        """The answer of the proxy, or `None` if there is none."""
        limits = [f"--{name}-timeout={PATIENCE_S}s" for name in ("dial", "command")]
        command = ["etcdctl", f"--endpoints={self.proxy_address}", "--write-out=json", *limits, *words]
        done = subprocess.run(command, capture_output=True, text=True, env=self.old.environment)
        self.old.note(f"etcdctl {shlex.join(words)} -> {done.returncode}\n{done.stderr}")
        return None if done.returncode else json.loads(done.stdout)

    def select(self, query: str, *values: object) -> list[Any]:
        """Asks the copy directly. `quorate sql query` would do the follower's work."""
        with closing(sqlite3.connect(f"file:{self.folder / COPY}?mode=ro", timeout=PATIENCE_S, uri=True)) as copy:
            return [value for (value,) in copy.execute(query, values)]

    def build_contracts(self) -> None:
        """Compiles the old program's templates. Cargo needs the user's own environment."""
        rust = os.environ["QUORATE_WASM_RUST"]
        builder = Program(self.old.path, self.folder, 10 * PATIENCE_S)
        builder.environment = {**os.environ, "PATH": f"{rust}:{os.environ['PATH']}"}
        ask(self.old, "contract new escrow --template escrow")
        for name, source in (("escrow", "escrow"), ("token", "escrow/token")):
            (self.folder / ask(builder, f"contract build {source}")["file"]).rename(self.folder / f"{name}.wasm")
