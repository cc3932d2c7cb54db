"""Makes backups, and checks that each one that `backup create` accepts has all blocks."""

import itertools
from functools import partial

from .clients import Task
from .machines import Node, Site
from .program import Refused
from .promises import Broken, Check


class Backups:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.numbers = itertools.count()
        # For each folder, the block after which it begins.
        self.bases: dict[str, int] = {}
        # The folders whose first run has failed during a repair. A regular job would try them again.
        self.postponed: dict[str, Node] = {}

    def begin(self, node: Node) -> str:
        folder = f"{self.site.ledger.dir}/backup{next(self.numbers)}"
        try:
            return self.create(folder, node)
        except Refused as refusal:
            if not node.stalled:
                raise
            self.postponed[folder] = node
            return f"{folder} of {node.name} has to wait: {refusal}"

    def create(self, folder: str, node: Node) -> str:
        site, ledger = self.site, self.site.ledger
        options = ["--dir", node.dir, "--timeout", "1s" if node.stalled else "10s"]
        height = site.program.run("backup", "create", folder, *options).accepted()["height"]
        if (verdict := site.program.run("backup", "verify", folder, "--genesis", ledger.genesis)).exit:
            raise Broken(Check.BACKUPS, f"`backup create` has accepted {folder}, but: {verdict.err}")
        base, end = verdict.document["pruned"], verdict.document["certified"]
        first = self.bases.get(folder, site.forgone(node, height)) + 1
        if base >= first or end < height:
            has = f"{folder} of {node.name} has the blocks {base + 1} to {end}"
            raise Broken(Check.BACKUPS, f"{has}, but needs {first} to {height}")
        self.bases[folder] = base
        if height < ledger.marks[0]:
            raise Refused(f"{node.name} has not reached block {ledger.marks[0]}, at which the steps began")
        ledger.backups[folder] = height
        return f"{folder} of {node.name}"

    def repetitions(self) -> dict[str, Task]:
        """The postponed backups of nodes that have room again."""
        due = [
            folder for folder, node in self.postponed.items() if node in self.site.ledger.members and not node.stalled
        ]
        return {f"backup create {folder}": partial(self.repeat, folder) for folder in due}

    def repeat(self, folder: str, _: int) -> None:
        self.create(folder, self.postponed[folder])
        del self.postponed[folder]
