"""What a ledger owes its clients, and the checks of their answers against that. Does no IO."""

import itertools
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any


class Check(Enum):
    WRITES = "every acknowledged write is readable, or a command has named its loss"
    TOPICS = "every acknowledged topic entry stays readable, unless retention or an operator gave it up"
    GAPS = "`why` names the old blocks that a member lacks, and some member has them unless too much has failed"
    AWAITED = "a member under repair calls nothing removed that it still wants"
    BACKUPS = "a backup that exits with 0 has all blocks"
    FOLLOWERS = "followers and watches wait for a repair, and miss nothing"
    FENCES = "fences only rise"
    REMOVALS = "removed keys stay removed, unless a command has named them"
    CLIENTS = "if `why` exits with 0, all clients work"
    ADVICE = "the advice of `why` leads to a ledger that works"
    SURVIVAL = "only more failures than it tolerates end a ledger"
    PROGRAM = "no command panics or hangs"
    EFFECT = "at least a quarter of the steps take effect"


class Broken(Exception):
    def __init__(self, check: Check, evidence: str) -> None:
        super().__init__(f"{check.value}\n    {evidence}")
        self.check = check


@dataclass(frozen=True)
class Write:
    # `keys`, `proxy`, `contract`, `removals`, or the name of a topic.
    place: str
    key: str
    value: str
    # Its block. The proxy names none, so its writes get that of the next write, which is no lower.
    height: int | None

    def is_entry(self) -> bool:
        return self.place.startswith("topic")


@dataclass(frozen=True)
class Holding:
    """What `verify` has found in a folder."""

    blocks: range = range(0)
    # Whether it has the topic entries from before a reopening.
    inherited: bool = False


@dataclass
class Owed:
    """The acknowledged writes that one ledger must hold, in their order."""

    writes: list[Write] = field(default_factory=list)
    opening: int = 0

    def add(self, write: Write) -> None:
        """`write` must have begun after all earlier ones were acknowledged."""
        self.writes = [replace(old, height=write.height) if old.height is None else old for old in self.writes]
        self.writes.append(write)

    def at(self, place: str) -> list[Write]:
        return [write for write in self.writes if write.place == place]

    def height(self) -> int:
        return max([self.opening, *(write.height or 0 for write in self.writes)])

    def entries(self, topic: str, forgone: int) -> list[list[Write]]:
        """The unbroken runs of entries that outlast the blocks up to `forgone`. Inherited ones are in no block."""
        kept = [write for write in self.at(topic) if not self.opening < (write.height or 0) <= forgone]
        runs = itertools.groupby(enumerate(kept), lambda pair: int(pair[1].key) - pair[0])
        return [[write for _, write in run] for _, run in runs]

    def check_count(self, count: int) -> None:
        """Each call of the contract returns how many it has had."""
        calls = self.at("contract")
        if calls and count <= int(calls[-1].value):
            raise Broken(Check.WRITES, f"the contract counts {count} after {calls[-1]}")

    def reopened(
        self, report: Mapping[str, Any], latest: "Owed", held: int, end_at: int | None, holdings: Sequence[Holding]
    ) -> "Owed":
        """What a successor of this ledger owes, after `reopen` has printed `report`.

        `latest` is the ledger that clients used last. The sources are known to hold the blocks up to `held`.
        A topic that the report calls incomplete keeps the entries that are in `holdings`.
        """
        end = report["end_height"]
        if end < min(held, end_at or held):
            raise Broken(Check.WRITES, f"the reopening ends at block {end}, though its sources hold block {held}")
        incomplete = {topic["topic"] for topic in report["incomplete_topics"]}
        words = set(re.findall(r"\w+", json.dumps(report)))

        def is_held(height: int) -> bool:
            return any(one.inherited if height <= self.opening else height in one.blocks for one in holdings)

        def stays(write: Write) -> bool:
            if report["lossless"] or (write.height is not None and write.height <= end):
                return write.place not in incomplete or is_held(write.height or 0)
            # The general warning covers only those removals that the command cannot see.
            return write.place == "removals" and (write.height or 0) <= held and not {write.key, write.value} & words

        writes = (latest if report["lossless"] else self).writes
        return Owed([write for write in writes if stays(write)], report["opening_height"])


def check_readable(writes: list[Write], found: Mapping[str, str]) -> None:
    if lost := [write for write in writes if found.get(write.key) != write.value]:
        first = f"{lost[0]}, which reads as {found.get(lost[0].key)}"
        check = Check.TOPICS if lost[0].is_entry() else Check.WRITES
        raise Broken(check, f"{len(lost)} of {len(writes)} writes are gone, the first being {first}")


def check_followed(name: str, writes: list[Write], found: Mapping[tuple[str, str], str], height: int) -> bool:
    """Checks a follower that has seen the block at `height`. Returns whether it has all `writes`."""
    lacking = [write for write in writes if found.get((write.place, write.key)) != write.value]
    if skipped := [write for write in lacking if (write.height or 0) <= height]:
        raise Broken(Check.FOLLOWERS, f"{name} is at block {height}, but lacks {skipped[0]}")
    return not lacking


class Fences:
    """A guarded resource. It outlives every ledger, so no reopening excuses a fence."""

    def __init__(self) -> None:
        self.highest: dict[str, int] = {}

    def see(self, giver: str, fence: int) -> None:
        if fence <= self.highest.get(giver, 0):
            raise Broken(Check.FENCES, f"{giver} gave out {self.highest.get(giver)}, and then {fence}")
        self.highest[giver] = fence
