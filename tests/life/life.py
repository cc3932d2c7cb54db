"""Runs the steps of one life, and the checks after each."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from .clients import Clients, Task
from .founding import found
from .machines import Site, is_healthy
from .plan import Step
from .program import Answer, Refused, attempts
from .promises import Broken, Check

# These steps are transactions. Nobody would try them on a ledger that cannot commit.
DECISIONS = ("add", "replace", "remove", "move", "promote", "revoke", "propose", "approve")
# These begin on a ledger that is healthy, apart from its stalled members.
CAREFUL = ("reopen-running", "stall-disk", "stall-add", "retire", "follow-sql", "watch")


@dataclass
class Story:
    """What has happened so far."""

    lines: list[str] = field(default_factory=list)
    effective: list[str] = field(default_factory=list)
    # The steps that took effect, and came while a stalled member had a gap.
    during_repairs: list[str] = field(default_factory=list)
    # How often all clients have worked, and have read all that is owed.
    full_checks: int = 0
    writes: int = 0

    def check_effect(self, steps: int) -> None:
        if len(self.effective) < steps // 4:
            raise Broken(Check.EFFECT, f"only {len(self.effective)} of {steps} did")


def check_clients(tasks: dict[str, Task], why: Answer, ask_why: Callable[[], Answer], patience: float) -> bool:
    """Returns whether every task has succeeded. One may keep failing only if `why` admits that something is wrong."""
    for _ in attempts(patience):
        failures = {}
        for name, task in tasks.items():
            try:
                task(10 if is_healthy(why) else 2)
            except Refused as refusal:
                failures[name] = f"{name}: {refusal}"
        if not failures or not is_healthy(why) or not is_healthy(why := ask_why()):
            return not failures
        tasks = {name: tasks[name] for name in failures}
    raise Broken(Check.CLIENTS, "\n    ".join(failures.values()))


class Life:
    def __init__(self, site: Site, steps: list[Step], story: Story) -> None:
        self.site, self.steps, self.story = site, steps, story
        self.clients = Clients(site)
        self.operator = found(site, self.clients, sum(step.kind == "revoke" for step in steps))
        self.commits = self.healthy = True

    def run(self) -> None:
        self.settle(self.operator.adviser.follow())
        for at, step in enumerate(self.steps, 1):
            if at % 5 == 0:
                self.clients.topics.append(f"topic{at}")
            self.take(step)
        self.story.lines.append("the end")
        self.site.make_room()
        self.settle(self.operator.adviser.follow(), everywhere=True)
        self.site.program.check_crashes()
        self.story.check_effect(len(self.steps))

    def take(self, step: Step) -> None:
        site, story, adviser = self.site, self.story, self.operator.adviser
        story.lines.append(f"{step!s:20}")
        site.program.note(f"==== {step}")
        if (step.kind in DECISIONS and not self.commits) or (step.kind in CAREFUL and not self.healthy):
            self.settle(adviser.follow())
        ledger = site.ledger
        repairing = bool(ledger.repairing) or step.kind == "retire"
        ledger.marks.append(max(ledger.owed.height(), ledger.listed))
        with self.clients.working():
            if self.commits:
                self.clients.pad(5 if ledger.depth and len(ledger.marks) == 2 else 1)
            try:
                story.lines[-1] += self.operator.take(step)[:200]
                story.effective.append(step.kind)
                story.during_repairs += [step.kind] * repairing
            except Refused as refusal:
                story.lines[-1] += f"no effect: {refusal}"[:300]
            overlaps = step.overlaps and site.ledger is ledger
            ledger = site.ledger
            why = site.why() if overlaps else adviser.follow()
        if site.ledger is not ledger:
            story.lines[-1] += f"; the advice leads to {site.ledger.dir}"
        if overlaps:
            story.lines[-1] += f"; `why` exits with {why.exit}"
            self.check(why)
        else:
            self.settle(why)

    def settle(self, why: Answer, everywhere: bool = False) -> None:
        """Insists on a full check. Gives a new ledger its first backup, so that there is always a way on."""
        for _ in attempts(self.site.program.patience):
            ledger = self.site.ledger
            self.clients.start_proxy()
            ledger.marks = ledger.marks or [ledger.listed]
            if self.check(why, everywhere):
                with suppress(Refused):
                    if not ledger.backups:
                        self.operator.backups.begin(self.operator.member(0))
                    return
            why = self.operator.adviser.follow()
        raise Broken(Check.CLIENTS, "`why` exits with 0 again and again, but clients or the first backup fail")

    def check(self, why: Answer, everywhere: bool = False) -> bool:
        """What cannot be read while `why` reports a fault stays owed, so a later check reads it."""
        site, clients, operator = self.site, self.clients, self.operator
        self.commits, self.healthy = why.exit in (0, 10), is_healthy(why) and not site.ledger.changing
        if not self.commits:
            return False
        touched = [node for node in site.ledger.members if (everywhere or not node.whole) and not node.stalled]
        tasks = clients.writers() | clients.readers(touched if self.healthy else []) | operator.followers.checks()
        if self.healthy:
            tasks |= operator.backups.repetitions()
        is_full = check_clients(tasks, why, site.why, site.program.patience)
        if is_full and self.healthy:
            site.note_health()
        self.story.full_checks += is_full
        self.story.writes = clients.acknowledged
        return is_full
