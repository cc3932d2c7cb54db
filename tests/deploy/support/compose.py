"""Runs the services that `docker compose config` prints."""

import json

from . import images
from .container import Container
from .tools import DEPLOY, run, until


def services():
    config = run("docker-compose", "-f", DEPLOY / "compose/compose.yaml", "--profile=*", "config", "--format=json")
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

    def run(self, name, command=""):
        self._run_dependencies([name])
        return self._start(name, self.network.host(), command.split()).output()

    def check_health(self, name):
        kind, *command = self.services[name]["healthcheck"]["test"]
        assert kind == "CMD", "the image has no shell"
        return self.running[name].exec(command)

    def wait(self, *names):
        until(f"{names} are healthy", lambda: all(map(self.check_health, names)))

    def _run_dependencies(self, names):
        needed = {other: how for name in names for other, how in self.services[name].get("depends_on", {}).items()}
        for other, how in needed.items():
            assert how["condition"] == "service_completed_successfully"
            self.run(other)

    def _image(self, service):
        name = service.get("image")
        if name and name.startswith("prom/prometheus:"):
            return images.prometheus()
        [build] = [
            other["build"] for other in self.services.values() if "build" in other and other.get("image") == name
        ]
        return images.built(build["target"])

    def _start(self, name, host, command):
        service = self.services[name]
        image = self._image(service)
        image.directory = service.get("working_dir", image.directory)
        image.user = service.get("user", image.user)
        mounts = []
        for mount in service["volumes"]:
            source = mount["source"] if mount["type"] == "bind" else self.volume(mount["source"])
            mounts.append((mount["target"], source, mount.get("read_only", False)))
        command = (service["entrypoint"] or image.entrypoint) + (command or service["command"] or image.command)
        return Container(self.network, host, name, image, command, service.get("environment", {}), mounts)
