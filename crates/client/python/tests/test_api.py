"""Checks that the package keeps the interface of release 0.4.0, and that the stub of its Rust module is true.

`api-0.4.0.txt` is the output of this file as a script, with that release installed.
"""

from __future__ import annotations

import dataclasses
import inspect
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import quorate_client

# These took internal types.
GONE = {"Grant.decode", "Lease.decode", "Module.decode"}
# A list is always the state after one block.
GONE |= {"Items.is_snapshot", "Listing.is_snapshot"}
# A watch misses no expiry.
GONE |= {"Blocks.may_miss_expiries", "Changes.may_miss_expiries", "StreamIterator.may_miss_expiries"}
# Members sign these by default. In 0.4.0, the default was `local`.
NOW_CURRENT = {"Client.items", "Client.keys", "Client.topics", "Contract.query"}
NOW_CURRENT |= {"Async" + one.replace(".", ".~") for one in NOW_CURRENT}
# Only a client makes these, so their constructors are not listed.
MADE_BY_CLIENTS = "Appends AsyncClient AsyncContract AsyncPendingWrite AsyncWriter Blocks Calls Changes Contract Entries Held"
MADE_BY_CLIENTS += " KeyHistory PendingWrite StreamIterator TopicHistory Writer"
PROTOCOLS = {"__aenter__", "__aiter__", "__anext__", "__await__", "__bool__", "__contains__", "__enter__", "__iter__", "__next__"}


def parameters(function: Any) -> str:
    signature = inspect.signature(function)
    bare = [one.replace(annotation=one.empty) for one in signature.parameters.values() if one.name != "self"]
    return str(inspect.Signature(bare)).replace(" ", "")


def members(name: str, kind: type) -> Iterator[str]:
    """The constructor, and what `help` shows of the class, unless a base outside the package defines it."""
    ours = {member for base in kind.__mro__ if base.__module__.startswith("quorate_client") for member in vars(base)}
    if "__init__" in ours and name not in MADE_BY_CLIENTS.split() and name != "Signer":
        yield f"__init__{parameters(kind.__init__)}"
    fields = {field.name for field in dataclasses.fields(kind)} if dataclasses.is_dataclass(kind) else set()
    for member in sorted(ours.intersection(dir(kind)) - fields):
        if member in PROTOCOLS or not member.startswith("_"):
            found = getattr(kind, member)
            yield "~" * inspect.iscoroutinefunction(found) + member + (parameters(found) if inspect.isroutine(found) else "")


def interface() -> Iterator[list[str]]:
    """Each public name with its public bases and its members. `~` marks a coroutine."""
    for name in quorate_client.__all__:
        found = getattr(quorate_client, name)
        if inspect.isclass(found):
            bases = [
                base.__name__
                for base in found.__mro__[1:]
                if base.__name__ in quorate_client.__all__ or base.__module__ == "builtins"
            ]
            yield [name, *(f":{base}" for base in bases if base not in ("object", "BaseException")), *members(name, found)]
        else:
            yield [name, f"__call__{parameters(found)}"] if inspect.isfunction(found) else [name]


def takes_all_calls(new: str, old: str) -> bool:
    """Whether a list of parameters differs from an old one only by optional ones that move no other."""
    ours, theirs = (re.findall(r"(?:[^,()]|\(\))+", one.partition("(")[2][:-1]) for one in (new, old))
    added = [one for one in ours if one not in theirs]
    positional = theirs[: theirs.index("*")] if "*" in theirs else theirs
    return ours[: len(positional)] == positional and set(theirs) <= set(ours) and all("=" in one or one == "*" for one in added)


def test_the_interface_of_the_last_release_is_kept() -> None:
    present = {name: {one.partition("(")[0]: one for one in rest} for name, *rest in interface()}
    text = Path(__file__).with_name("api-0.4.0.txt").read_text(encoding="utf-8")
    text = text.replace("stop_on_failure=False", "stop_on_failure=True").replace("(genesis,", "(genesis=None,")
    text = text.replace("__init__(genesis=None,sets", "__init__(genesis,sets")
    text = text.replace(",*,look_back=None", "")
    lost = set()
    for name, *rest in map(str.split, text.splitlines()):
        assert name in present
        for old in rest:
            member = old.partition("(")[0]
            expected = old.replace("'local'", "'current'") if f"{name}.{member}" in NOW_CURRENT else old
            if member not in present[name] or not takes_all_calls(present[name][member], expected):
                lost.add(f"{name}.{member}")
    assert lost == GONE


def test_the_stub_agrees_with_the_rust_module(tmp_path: Path) -> None:
    (tmp_path / "allowed").write_text("quorate_client._native.__all__\nquorate_client._native.Opening\n")
    command = [sys.executable, "-m", "mypy.stubtest", "quorate_client._native", "--concise", "--allowlist", tmp_path / "allowed"]
    done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


if __name__ == "__main__":
    for line in interface():
        print(*line)
