"""Stands in for images, with programs of this machine."""

import json
import os
import re
import shutil
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from .tools import DEPLOY, run

# The libraries of glibc and GCC, which distroless/cc has.
DISTROLESS = re.compile(r"/(ld-linux[^/]*|lib(c|m|dl|rt|pthread|gcc_s)\.so[.\d]*)$")


@dataclass
class Image:
    # Maps each path in the image to one on this machine.
    files: dict
    entrypoint: list
    command: list
    user: str
    directory: str
    environment: dict = field(default_factory=dict)
    # Folders that belong to the user. Docker passes that on to an empty volume.
    owned: tuple = ()


@cache
def libraries(program):
    return {path: path for path in re.findall(r"(/\S+) \(0x", run("ldd", program))}


def installed(*names):
    files = {}
    for name in names:
        files |= {f"/bin/{name}": shutil.which(name)} | libraries(shutil.which(name))
    return files


def built(target):
    """The image that the Dockerfile describes in the stage `target`."""
    stages = (DEPLOY / "docker/Dockerfile").read_text().split("\nFROM ")
    [stage] = [stage for stage in stages if f" AS {target}\n" in stage]
    said = dict(re.findall(r"^([A-Z]+) (.*)", stage, re.MULTILINE))
    program = os.environ["QUORATE"]
    files = {path: path for path in libraries(program) if DISTROLESS.search(path)}
    files[re.search(r"/release/bin/quorate (\S+)", stage)[1]] = program
    if stage.startswith("debian:"):
        files |= debian().files
    entrypoint, command = (json.loads(said.get(key, "[]")) for key in ("ENTRYPOINT", "CMD"))
    return Image(files, entrypoint, command, said.get("USER", "0:0"), said.get("WORKDIR", "/"))


def debian():
    programs = "sh cat chown cmp cp date find flock mkdir mv rm sleep sync tar touch true"
    return Image(installed(*programs.split()), [], [], "0:0", "/")


def prometheus():
    return Image(installed("prometheus"), ["/bin/prometheus"], [], "0:0", "/prometheus")


def postgres(directory):
    """Debian's PostgreSQL, with the user and the folders of the official image. Writes into `directory`."""
    servers = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    assert servers, "PostgreSQL is missing: install Debian's package postgresql"
    programs = servers[-1].parent
    users = directory / "passwd"
    users.write_text("postgres:x:999:999::/var/lib/postgresql:/bin/sh\n")
    folders = ["/usr/lib/postgresql", "/usr/share/postgresql", "/usr/share/zoneinfo", "/usr/lib/locale"]
    files = debian().files | installed("locale") | {folder: folder for folder in folders}
    files["/etc/passwd"] = str(users)
    for name in ["initdb", "pg_isready", "postgres", "psql"]:
        files |= libraries(programs / name)
    owned = ("/var/lib/postgresql/data", "/var/run/postgresql")
    return Image(files, [], [], "0:0", "/", {"PATH": f"/bin:{programs}"}, owned)
