"""Makes the disk that brings a node its images and the programs of Kubernetes."""

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

from .docker import Engine
from .machine import Machine
from .network import Network
from .tools import ROOT, TIME_LIMIT, run

REGISTRY = "registry.example.com"
# Unpacking takes long under emulation, so the same containerd does it outside.
UNPACK = """
containerd --root /var/lib/docker/containerd &> /dev/null &
ctr --namespace k8s.io images import /images.tar
kill $! && wait $!
"""


def save(engine: Engine, archive: Path) -> None:
    """The program under test has the tags of this chart, of a released one, and of a test's own values."""
    with engine.checkout() as terminal:
        version = terminal("quorate --version").split()[1]
        program = [f"{REGISTRY}/quorate:{tag}" for tag in {version, "0.4.0", "1"}]
        pause, shell = f"{REGISTRY}/pause:1", "debian:bookworm-slim"
        terminal(f"""
            docker build --quiet --file deploy/docker/Dockerfile --tag {" --tag ".join(program)} .
            docker image inspect {shell} &> /dev/null || docker pull {shell}
            printf 'FROM {shell}\\nENTRYPOINT ["sleep", "infinity"]' | docker build --quiet --tag {pause} -""")
        with archive.open("wb") as file:
            command = [*engine.prefix(), "docker", "save", *program, pause, shell]
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=file, check=True, timeout=TIME_LIMIT)
        terminal(f"docker image rm {' '.join(program)} {pause}")


def disk(engine: Engine, directory: Path) -> Path:
    archive = directory / "images.tar"
    save(engine, archive)
    with ExitStack() as cleanup:
        cleanup.callback(archive.unlink)
        machine = Machine(Network(directory, cleanup), "images", f"{archive}:/images.tar")
        machine.run(UNPACK)
        files = machine.disk / "docker"
        for program in [
            shutil.which("kubelet"),
            shutil.which("kube-proxy"),
            ROOT / "tests/deploy/machine/node.sh",
        ]:
            shutil.copy(program, files)
        run("mke2fs", "-q", "-t", "ext4", "-d", files, directory / "disk", "20G")
    return directory / "disk"
