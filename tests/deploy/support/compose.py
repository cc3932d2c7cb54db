"""Runs the services that `docker compose config` prints."""

import json
import os
import re
import shlex
from pathlib import Path

from . import images
from .container import Container
from .tools import DEPLOY, MEMBERS, run, until


def services(profile="*"):
    file = DEPLOY / "compose/compose.yaml"
    config = run("docker-compose", "-f", file, f"--profile={profile}", "config", "--format=json")
    return json.loads(config)["services"]


class Compose:
    def __init__(self, network):
        self.network, self.services, self.running = network, services(), {}
        for name, service in self.services.items():
            for port in service.get("ports", []):
                network.forward(int(port["published"]), name, port["target"])

    def volume(self, name):
        path = self.network.directory / "volumes" / name
        path.mkdir(parents=True, exist_ok=True)
        return path

    def up(self, *names):
        self._run_dependencies(names)
        for name in names:
            host = self.network.host()
            self.network.set_names(self.network.names | {name: host.address})
            self.running[name] = self._start(name, host, [])

    def run(self, name, command="", redirect=""):
        self._run_dependencies([name])
        return self._start(name, self.network.host(), shlex.split(command), redirect).output()

    def follow(self, commands):
        """Does what these lines of `docker compose` would do to the ledger, and answers questions with yes."""
        Path("yes").write_text("yes\n")
        output, everything = "", [*MEMBERS, "backup"]
        for line in commands.splitlines():
            words, redirect = re.fullmatch(r"docker compose ([^<>]*)(.*)", line).groups()
            match shlex.split(words):
                case ["stop", *names]:
                    for name in set(names or everything) & self.running.keys():
                        self.running.pop(name).stop()
                case ["start", *names]:
                    self.up(*names)
                case ["up", how]:
                    self.up(*(name for name in everything if name not in self.running))
                    self.wait(*(everything if how == "--wait" else []))
                case ["--profile", "sql", "up", "--wait"]:
                    self.up(*(name for name in [*everything, "postgres"] if name not in self.running))
                    self.up(*{"sql"} - self.running.keys())
                    self.wait(*everything, "postgres", "sql")
                case ["run", "--rm", "-T", name, *command] | ["run", "--rm", name, *command]:
                    output += self.run(name, shlex.join(command), redirect or "< yes")
                case ["exec", name, *command]:
                    output += self.running[name].exec(command)
                case _:
                    raise AssertionError(f"cannot follow: {line}")
        print(commands, output, sep="\n")
        return output

    def check_health(self, name):
        kind, *command = self.services[name]["healthcheck"]["test"]
        assert kind == "CMD", "the image has no shell"
        return self.running[name].exec(command)

    def wait(self, *names):
        until(f"{names} are healthy", lambda: all(map(self.check_health, names)))

    def _run_dependencies(self, names):
        needed = {other: how for name in names for other, how in self.services[name].get("depends_on", {}).items()}
        for other, how in needed.items():
            if how["condition"] == "service_healthy":
                self.wait(other)
            else:
                assert how["condition"] == "service_completed_successfully"
                self.run(other)

    def _image(self, service):
        name = service.get("image")
        if name and name.startswith("prom/prometheus:"):
            return images.prometheus()
        if name and name.startswith("postgres:"):
            return images.postgres(self.network.directory)
        same = [other for other in self.services.values() if other.get("image") == name]
        [target] = {other["build"]["target"] for other in same if "build" in other}
        return images.built(target)

    def _start(self, name, host, command, redirect=""):
        service = self.services[name]
        image = self._image(service)
        image.directory = service.get("working_dir", image.directory)
        image.user = service.get("user", image.user)
        mounts = []
        for mount in service["volumes"]:
            source = mount["source"] if mount["type"] == "bind" else self.volume(mount["source"])
            if mount["target"] in image.owned:
                os.chown(source, *map(int, image.user.split(":")))
            mounts.append((mount["target"], source, mount.get("read_only", False)))
        command = (service["entrypoint"] or image.entrypoint) + (command or service["command"] or image.command)
        return Container(self.network, host, name, image, command, service.get("environment", {}), mounts, redirect)
