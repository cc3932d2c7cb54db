"""Draws a ledger's shape and its steps from a seed. Nothing here depends on how a run goes."""

import random
import re
from dataclasses import dataclass

# A change of the weights or of `draw` gives each seed another life. Then choose the seeds in .ci/ anew.
WEIGHTS = {
    "back-up": 4,
    "restore": 4,
    "replace-disk": 5,
    "crash": 5,
    "flip-state": 4,
    "flip-blocks": 3,
    "flip-index": 1,
    "flip-log": 1,
    "flip-topics": 2,
    "add": 3,
    "replace": 3,
    "remove": 4,
    "move": 4,
    "promote": 6,
    "revoke": 4,
    "propose": 6,
    "approve": 12,
    "reopen": 2,
    "reopen-some": 2,
    "reopen-backup": 2,
    "reopen-earlier": 2,
    "reopen-again": 3,
    "reopen-running": 2,
    "follow-why": 4,
    "stall-disk": 8,
    "stall-add": 4,
    "retire": 3,
    "follow-sql": 6,
    "watch": 6,
    "supply": 3,
    "give-up": 3,
    "make-room": 4,
}
# These steps need a stalled member: one that votes, but has no room to fetch its old blocks.
NEED_STALL = ("follow-sql", "watch", "supply", "give-up", "make-room")
# While there is one, these are likelier than the others.
MEET_STALL = (*NEED_STALL, "retire", "back-up", "add", "replace", "remove", "promote", "propose", "approve")
# After a step of the first kinds, those of the second are likelier, since they meet what it has left behind.
SEQUELS = {
    "crash": "flip-state|flip-blocks|remove|move",
    "restore|replace-disk": "remove|promote|flip-state",
    "flip-.*": "back-up|reopen|replace",
    "replace|move": "promote|approve",
    "propose": "move|replace|replace-disk",
    "revoke": "reopen-earlier|reopen-some",
    "reopen|reopen-(some|backup)": "reopen-again|reopen-running|replace-disk",
}
MOST_MEMBERS = 7


@dataclass(frozen=True)
class Shape:
    members: int
    # Whether the members are a pair whenever there are two.
    standby: bool
    prunes: bool
    private: bool
    approvals: int
    # Whether the genesis has an older format, so that the ledger must be raised first.
    raised: bool = False

    def __str__(self) -> str:
        size = "a pair" if self.members == 2 else f"{self.members} members"
        traits = {"pruned": self.prunes, "private": self.private, "two operators": self.approvals == 2}
        traits["raised"] = self.raised
        return ", ".join([size, *(name for name, has in traits.items() if has)])


@dataclass(frozen=True)
class Step:
    kind: str
    # Chooses among the members, backups or bytes that exist when the step runs.
    number: int
    # Whether the next step comes before the operator has followed `why`.
    overlaps: bool

    def __str__(self) -> str:
        return f"{self.kind}:{self.number}{'+' * self.overlaps}"

    @staticmethod
    def parse(text: str) -> "Step":
        match = re.fullmatch(r"([a-z-]+):(\d+)(\+?)", text)
        if not match or match[1] not in WEIGHTS:
            raise ValueError(text)
        return Step(match[1], int(match[2]), bool(match[3]))


def draw(seed: int, length: int) -> tuple[Shape, list[Step]]:
    """A shorter life is the beginning of a longer one with the same seed."""
    dice = random.Random(seed)
    size = dice.choices(range(2, MOST_MEMBERS + 1), [7, 4, 4, 1, 1, 1])[0]
    standby, prunes, private, two = (dice.random() < 0.5 for _ in range(4))
    shape = Shape(size, size == 2 or (size == 3 and standby), prunes, private, 1 + two, seed % 3 == 0)
    # Each life favours a few kinds, so that these meet more often than even odds would let them.
    weights = {kind: weight * dice.choices([1, 5], [3, 1])[0] for kind, weight in WEIGHTS.items()}
    steps: list[Step] = []
    waiting, reopened, stalled = 0, False, False
    for _ in range(length):
        possible = {
            "add": size < MOST_MEMBERS,
            "remove": size > 2,
            "promote": size == 2 and shape.standby,
            "propose": two and waiting < 2,
            "approve": waiting > 0 and steps[-1].kind != "propose",
            "reopen-again": reopened,
            "flip-topics": reopened,
            "follow-why": bool(steps) and steps[-1].overlaps,
            "stall-disk": not stalled and (size > 2 or shape.standby),
            "stall-add": not stalled and size < MOST_MEMBERS,
            **dict.fromkeys(NEED_STALL, stalled),
            # It takes a new disk for nearly every member.
            "retire": size <= 4 and (stalled or size > 2 or shape.standby),
        }
        likely = "|".join(then for first, then in SEQUELS.items() if steps and re.fullmatch(first, steps[-1].kind))
        favoured = [*likely.split("|"), *MEET_STALL * stalled]
        odds = [weights[kind] * possible.get(kind, True) * (4 if kind in favoured else 1) for kind in weights]
        kind = dice.choices(list(weights), odds)[0]
        overlaps = dice.random() < {"crash": 0.9, "follow-why": 0}.get(kind, 0.5)
        number = int(dice.random() * 420)
        size += (kind in ("add", "stall-add")) - (kind == "remove" or (kind == "retire" and number % 2 and size > 2))
        stalled = kind.startswith("stall") or (stalled and kind not in ("retire", "make-room"))
        waiting += (kind == "propose") - (kind == "approve")
        if kind.startswith("reopen") and kind != "reopen-running":
            waiting, reopened, stalled, overlaps = 0, True, False, False
        steps.append(Step(kind, number, overlaps))
    return shape, steps
