"""Reopens a ledger as docs/operate/disaster.md says."""

from dataclasses import dataclass, replace
from typing import Any

from .clients import Clients
from .machines import Ledger, Node, Site
from .program import Refused

WAIVERS = ("--accept-damage", "--accept-loss", "--again")


@dataclass(frozen=True)
class Sources:
    ledger: Ledger
    # For each folder, a block that it is known to hold.
    heights: dict[str, int]
    end_at: int | None = None


class Reopener:
    def __init__(self, site: Site, clients: Clients) -> None:
        self.site, self.clients = site, clients
        self.last: Sources | None = None

    def disks(self, nodes: list[Node]) -> Sources:
        status = self.site.ask("status", seconds=3).document
        heights = {node.get("node"): node.get("certified") or 0 for node in status.get("nodes", [])}
        nodes = [node for node in nodes if (self.site.program.folder / node.dir / "data/META.toml").exists()]
        return Sources(self.site.ledger, {node.dir: heights.get(node.name, 0) * node.whole for node in nodes})

    def everything(self) -> Sources:
        disks = self.disks(self.site.ledger.members)
        return replace(disks, heights=disks.heights | self.site.ledger.backups)

    def command(self, sources: Sources, out: str, options: list[object], waivers: tuple[str, ...]) -> Any:
        """Adds each of `waivers` only once the command has asked for it. Returns the report."""
        words = ["reopen", "all", *sources.heights, "--genesis", sources.ledger.genesis, "--out", out, "--yes"]
        while True:
            try:
                return self.site.program.run(*words, *options).accepted()
            except Refused as refusal:
                asked = [waiver for waiver in waivers if waiver in str(refusal) and waiver not in words]
                if not asked:
                    raise
                words += asked

    def reopen(self, sources: Sources) -> str:
        site, old = self.site, self.site.ledger
        for node in old.members + old.candidates:
            site.stop(node)
        site.program.kill_all(but=self.clients.proxy)
        options: list[object] = ["--end-at", sources.end_at] if sources.end_at else []
        depth = sources.ledger.depth + 1
        with self.clients.turn:
            # The manual asks for this if an abandoned successor was itself reopened.
            if old.depth > depth:
                options, depth = [*options, "--above", old.owed.height()], old.depth + 1
            out = f"ledger{len(site.ledgers)}"
            report = self.command(sources, out, options, WAIVERS)
            holdings = [site.holding(one, sources.ledger) for one in sources.heights if report["incomplete_topics"]]
            held = max(sources.heights.values())
            owed = sources.ledger.owed.reopened(report, old.owed, held, sources.end_at, holdings)
            members = [Node(seat["name"], f"{out}/{seat['name']}", seat["peer"]) for seat in report["members"]]
            self.clients.stop_proxy()
            site.ledgers.append(Ledger(out, members, owed, depth))
        self.last = sources
        for node in members:
            site.start(node)
        loss = "lossless" if report["lossless"] else f"with a loss after block {report['end_height']}"
        return f"{out} from {' '.join(sources.heights)}, {loss}"
