"""Stands in for images, with programs of this machine."""

import json
import os
import re
import shutil
from dataclasses import dataclass
from functools import cache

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
    entrypoint, command = (json.loads(said.get(key, "[]")) for key in ("ENTRYPOINT", "CMD"))
    return Image(files, entrypoint, command, said.get("USER", "0:0"), said.get("WORKDIR", "/"))


def debian():
    programs = "sh mkdir mv rm sleep sync tar"
    return Image(installed(*programs.split()), [], [], "0:0", "/")
