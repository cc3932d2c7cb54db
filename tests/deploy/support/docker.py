"""Finds a Docker engine, or boots one."""

import os
import shlex
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from .machine import BUILT, Machine
from .network import Network
from .terminal import Terminal
from .tools import ROOT, Failed, run


@dataclass
class Engine:
    # Gives the command that leads to the engine's machine.
    prefix: Callable[[], list[str]]
    sources: str
    program: str

    @contextmanager
    def checkout(self) -> Iterator[Terminal]:
        """A terminal in a copy of the sources, with an empty home. Only the build cache tells of earlier tests."""
        terminal = Terminal("docker", self.prefix)
        # A test deletes the volumes of the project, by the names that the manual prints.
        found = terminal("docker volume ls --quiet --filter label=com.docker.compose.project=quorate")
        assert not found, "this engine holds a ledger: to boot another engine, set DOCKER_HOST=unix:///none"
        home = terminal("mktemp -d -p /var/tmp").strip()
        terminal(f"""
            export DOCKER_CONFIG=${{DOCKER_CONFIG:-$HOME/.docker}} HOME={home} PATH={home}/bin:$PATH
            mkdir ~/bin ~/quorate && ln -s {shlex.quote(self.program)} ~/bin/quorate && cd ~/quorate
            tar -C {shlex.quote(self.sources)} --exclude=target --exclude=node_modules --exclude=.git \\
              --exclude=.env --exclude='.*_cache' -c . | tar -x""")
        try:
            yield terminal
        finally:
            terminal(f"""
                cd {home}/quorate/deploy/compose
                docker compose logs --tail 20
                docker compose --profile '*' down --volumes --timeout 0 2> /dev/null
                docker image rm --force quorate quorate-compose quorate-compose-shell &> /dev/null
                cd / && rm -r {home}""")


def of_this_host() -> Engine | None:
    # Each test replaces the environment.
    environment = [
        f"{name}={value}" for name, value in os.environ.items() if not name.startswith(("COMPOSE", "QUORATE"))
    ]
    try:
        run("docker", "compose", "ls")
    except (Failed, FileNotFoundError):
        return None
    return Engine(lambda: ["env", "-i", *environment], str(ROOT), os.environ["QUORATE"])


def in_a_machine(network: Network) -> Engine:
    prometheus = shutil.which("prometheus")
    machine = Machine(network, "docker", f"{BUILT}:/built", f"{prometheus}:/opt/prometheus")
    machine.terminal()("systemctl start docker && /src/tests/deploy/machine/images.sh /built /opt/prometheus")
    return Engine(machine.prefix, "/src", "/usr/local/bin/quorate")
