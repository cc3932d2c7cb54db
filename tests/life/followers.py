"""SQL followers and watches that use only one node, which lacks old blocks when they start."""

import itertools
import json
import re
import sqlite3
import subprocess
from contextlib import closing
from dataclasses import dataclass
from functools import partial

from .clients import Task
from .machines import Node, Site
from .program import Refused, attempts
from .promises import Broken, Check, Write, check_followed

# What a follower has, by place and key, and the last block that it has seen.
Progress = tuple[dict[tuple[str, str], str], int]


@dataclass(eq=False)
class Follower:
    node: Node
    # Its copy or cursor.
    file: str
    words: list[str]
    # The place that it watches. None for a copy, which has the keys and all topics.
    place: str | None
    # It owes the writes above this block. None if the copy may say where it begins.
    after: int | None
    process: subprocess.Popen[bytes] | None = None
    address: str = ""


class Followers:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.running: list[Follower] = []
        self.files = (f"follower{number}" for number in itertools.count())
        # A copy from before the latest repair.
        self.old_copy: str | None = None

    def make_copy(self) -> None:
        self.old_copy, file = None, next(self.files)
        self.site.ask("sql", "query", "--from-checkpoint", "--db", file, "select 1").accepted()
        self.old_copy = file

    def follow_sql(self, node: Node, resumes: bool) -> str:
        old, self.old_copy = (self.old_copy, None) if resumes else (None, self.old_copy)
        file = old or next(self.files)
        # A new copy begins with a checkpoint only if block 1 may be gone for good.
        late = ["--from-checkpoint"] if self.site.forgone(node) else []
        self.begin(Follower(node, file, ["sql", "follow", "--db", file, *late], None, None if old or late else 0))
        return f"{'an old' if old else 'a new'} copy at {node.name}"

    def watch(self, node: Node, of_topic: bool, resumes: bool) -> str:
        """Begins at the oldest write. To resume, the cursor first gets past that write with the other nodes' help."""
        site, file = self.site, next(self.files)
        gone = max(map(site.forgone, site.ledger.members if resumes else [node]))
        writes = [write for write in site.ledger.owed.writes if (write.height or 0) > gone]
        if not (writes := [write for write in writes if (write.is_entry() if of_topic else write.place == "keys")]):
            raise Refused("there is no write to watch")
        place, height = writes[0].place, writes[0].height or 0
        subject = ["topic", "watch", place] if of_topic else ["kv", "watch", "--prefix", "key-"]
        words = [*subject, "--from-block", str(height), "--cursor", file]
        if resumes:
            site.ask(*words, "--once").accepted()
        self.begin(Follower(node, file, words, place, height if resumes else height - 1))
        return f"{place} at {node.name}, {'with a cursor at' if resumes else 'from'} block {height}"

    def begin(self, follower: Follower) -> None:
        self.running.append(follower)
        self.start(follower)

    def start(self, follower: Follower) -> None:
        """Returns once the follower has spoken, since it need outlast an outage only after it has connected."""
        site, log = self.site, self.site.program.folder / f"{follower.file}.log"
        site.program.kill(follower.process)
        follower.address, said = follower.node.address, self.log(follower)
        ledger = ["--genesis", site.ledger.genesis, "-e", follower.address, "-k", "client.pem"]
        follower.process = site.program.start(log, "-o", "jsonl", *ledger, *follower.words)
        if not any(self.log(follower) != said for _ in attempts(site.program.patience)):
            raise Broken(Check.FOLLOWERS, f"{follower.file} neither works, nor says what it waits for")

    def stop(self, follower: Follower) -> None:
        self.site.program.kill(follower.process)
        self.running.remove(follower)

    def checks(self) -> dict[str, Task]:
        for follower in [one for one in self.running if one.node not in self.site.ledger.members]:
            self.stop(follower)
        return {f"{one.file} at {one.node.name}": partial(self.check, one) for one in self.running}

    def check(self, follower: Follower, _: int) -> None:
        """A follower must wait during the repair. Then it must catch up, and has done its job."""
        node, owed = follower.node, self.site.ledger.owed
        if follower.address != node.address and node.whole:
            self.start(follower)
        exit = follower.process and follower.process.poll()
        found, height = self.watched(follower) if follower.place else self.copied(follower)
        writes = owed.at(follower.place) if follower.place else [*owed.at("keys"), *filter(Write.is_entry, owed.writes)]
        writes = [write for write in writes if (write.height or 0) > (follower.after or 0)]
        has_all = check_followed(follower.file, writes, found, height)
        if exit is not None:
            if self.site.ledger.given_up <= max(height, follower.after or 0) or "Q0509" not in self.log(follower):
                error = re.split(r"\n(?=error|\{.error)", self.log(follower))[-1]
                raise Broken(Check.FOLLOWERS, f"{follower.file} at {node.name} has ended with {exit}: {error}")
            self.stop(follower)
        elif not node.stalled:
            if not has_all:
                raise Refused(f"it is at block {height}, and lacks {writes[-1]}")
            self.stop(follower)

    def log(self, follower: Follower) -> str:
        path = self.site.program.folder / f"{follower.file}.log"
        return path.read_text(encoding="utf-8") if path.exists() else ""

    def watched(self, follower: Follower) -> Progress:
        events = [json.loads(line) for line in re.findall(r'(?m)^\{.*"quorate\.\w+\.watch\..*\n', self.log(follower))]
        pairs = [(one["key"], one["value"]) if "key" in one else (str(one["index"]), one["entry"]) for one in events]
        found = {(str(follower.place), key): value for key, value in pairs}
        return found, max((event["height"] for event in events), default=0)

    def copied(self, follower: Follower) -> Progress:
        """Asks the copy directly. `quorate sql query` would do the follower's work."""
        rows = (
            "select 'keys', key, value from state where app = 'kv' union all select topic, number, value from appends"
        )
        try:
            with closing(sqlite3.connect(f"file:{self.site.program.folder / follower.file}?mode=ro", uri=True)) as copy:
                [(base, height)] = copy.execute("select base, height from head")
                found = {(place, str(key)): value for place, key, value in copy.execute(rows)}
        except (sqlite3.OperationalError, ValueError):
            # The follower has not written its first block yet.
            return {}, 0
        if follower.after is None or self.site.ledger.given_up:
            follower.after = base
        if base > follower.after:
            raise Broken(Check.FOLLOWERS, f"{follower.file} begins after block {base}")
        return found, height
