"""Does what `why` and the errors of nodes advise, and nothing else, until the ledger is healthy."""

import re
import shutil
from typing import Any

from .machines import Node, Site, findings, is_healthy
from .program import Answer, Refused, attempts
from .promises import Broken, Check
from .reopening import Reopener

# `node supply` advises this while the node has yet to take the blocks of an earlier source.
PENDING = "and then try again"


class Adviser:
    def __init__(self, site: Site, reopener: Reopener) -> None:
        self.site, self.reopener = site, reopener
        # Which source each disk has been offered for which gap.
        self.supplied: set[tuple[str, int, str, str]] = set()

    def follow(self) -> Answer:
        """Returns the answer of `why` that finds no fault."""
        site, ledger = self.site, self.site.ledger
        for _ in attempts(site.program.patience):
            # Otherwise a stalled member could hide that no member has the blocks.
            if ledger.overtaxed:
                site.make_room()
            why = site.why()
            if is_healthy(why) and not ledger.changing:
                return why
            found = findings(why)
            # Without an answer from any node, the advice is to start them.
            down = [finding["replica"] for finding in found if finding["phase"] == "down"]
            stopped = [node for node in ledger.members if not node.runs() and (node.name in down or not why.out)]
            if not stopped and any("quorate reopen all" in finding["action"] for finding in found):
                return self.reopen(summary(why))
            try:
                for node in stopped:
                    self.revive(node)
                for finding in found:
                    self.act(finding)
            except Refused as refusal:
                if "quorate reopen all" in str(refusal):
                    return self.reopen(str(refusal))
        raise Broken(Check.ADVICE, f"after {site.program.patience:.0f} s: {summary(why)}")

    def act(self, finding: Any) -> None:
        site, action = self.site, finding["action"]
        for node in site.ledger.members:
            if node.name != finding["replica"]:
                continue
            if "move the data directory away" in action:
                self.give_up_disk(node, finding["cause"])
            elif "quorate node recover" in action:
                site.ask("node", "recover", "--dir", node.dir, seconds=5).accepted()
            elif "quorate node supply" in action:
                self.close_gap(node, finding["cause"], action)
            elif action.startswith("restart"):
                site.stop(node)
                site.start(node)
            elif "copy reopened.redb" in action and (site.ledger.overtaxed or "by itself" not in action):
                for backup in list(site.ledger.backups)[:1]:
                    site.program.note(f"copies reopened.redb from {backup} to {node.dir}")
                    shutil.copy(site.program.folder / backup / "reopened.redb", site.program.folder / node.dir / "data")

    def close_gap(self, node: Node, cause: str, action: str) -> None:
        """Supplies blocks that no member has. Gives them up only if no backup or former member has them either."""
        site, ledger = self.site, self.site.ledger
        [last], is_damaged = map(int, re.findall(r"--up-to (\d+)", action)), "damaged" in cause
        # The alarm does not say which block of a damaged file is lost.
        needed = ledger.owed.opening + 1 if is_damaged and node.flipped else last
        if needed > max(ledger.given_up, site.pruned()) and not ledger.overtaxed:
            raise Broken(Check.GAPS, f"no disk that failed had the last copy, but: {cause}")
        sources = [*(former.dir for former in ledger.former), *ledger.backups]
        if not is_damaged:
            sources = [source for source in sources if last in site.holding(source, ledger).blocks][:1]
        for source in sources:
            if (attempt := (node.dir, node.new_disks, cause, source)) not in self.supplied:
                answer = self.supply(node, source)
                if PENDING in answer.err:
                    return
                self.supplied.add(attempt)
                if answer.exit == 0:
                    return
        if is_damaged or not sources:
            self.give_up_blocks(node, last)

    def supply(self, node: Node, source: str) -> Answer:
        return self.site.program.run("node", "supply", source, "--dir", node.dir)

    def give_up_blocks(self, node: Node, last: int) -> None:
        ledger = self.site.ledger
        self.site.program.run("node", "give-up", "--dir", node.dir, "--up-to", last).accepted()
        node.given_up, ledger.given_up = max(node.given_up, last), max(ledger.given_up, last)

    def revive(self, node: Node) -> None:
        log = (self.site.program.folder / f"{node.dir}.log").read_text(encoding="utf-8")
        errors = re.findall(r"Q0\d{3}.*", log)
        if node.process and errors and errors[-1].startswith(("Q0801", "Q0806")):
            self.give_up_disk(node, errors[-1])
        else:
            self.site.start(node)

    def give_up_disk(self, node: Node, reason: str) -> None:
        if not node.flipped and not self.site.ledger.overtaxed:
            raise Broken(Check.SURVIVAL, f"nothing has damaged the disk of {node.name}, but: {reason}")
        self.site.stop(node)
        self.site.program.run("node", "set-aside", "--dir", node.dir)
        self.fill_disk(node)

    def fill_disk(self, node: Node, backup: str | None = None) -> bool:
        """Starts a node that has no data, as a learner. Returns whether `backup` was accepted."""
        program = self.site.program
        node.flipped, node.has_history, node.given_up, node.new_disks = False, False, 0, node.new_disks + 1
        self.site.configure(node)
        restored = backup is not None and program.run("backup", "restore", backup, "--dir", node.dir).exit == 0
        if not restored:
            program.run("node", "recover", "--dir", node.dir).accepted()
        self.site.start(node)
        return restored

    def reopen(self, reason: str) -> Answer:
        if not self.site.ledger.overtaxed:
            raise Broken(Check.SURVIVAL, reason)
        try:
            self.reopener.reopen(self.reopener.everything())
        except Refused as refusal:
            raise Broken(Check.ADVICE, f"{reason}\n    but `reopen` says: {refusal}") from None
        return self.follow()


def summary(why: Answer) -> str:
    lines = ["{} {phase}: {cause}; fix: {action}".format(one["replica"] or "ledger", **one) for one in findings(why)]
    return "\n    ".join([why.document.get("verdict", why.err), *lines])
