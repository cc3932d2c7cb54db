"""The ledgers, nodes and backups of one life, and what the test knows of their condition."""

import json
import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from .plan import Shape
from .program import Answer, Program
from .promises import Broken, Check, Holding, Owed

# Below the ports that Linux hands out, so nobody takes it while a node is down.
PORT = 27238
RETAINED_BLOCKS = 16
GAP = "its history has a gap"


@contextmanager
def own_addresses() -> Iterator[Iterator[str]]:
    """Loopback addresses that no other life uses. A socket on the first of the range claims it."""
    with socket.socket() as claim:
        for net in range(256):
            try:
                claim.bind((f"127.76.{net}.1", PORT))
            except OSError:
                continue
            yield (f"127.76.{net}.{host}:{PORT}" for host in range(2, 255))
            return
    raise OSError(f"cannot bind port {PORT} anywhere in 127.76.0.0/16")


@dataclass(eq=False)
class Node:
    name: str
    dir: str
    address: str
    # None if the test has stopped it.
    process: subprocess.Popen[bytes] | None = None
    # Addresses that operators have asked for, and the ledger has not shown yet.
    destinations: set[str] = field(default_factory=set)
    # Whether nothing has happened to it since `why` last found no fault.
    whole: bool = False
    # Whether a flipped bit may still be in its files.
    flipped: bool = False
    # Whether its disk has all the old blocks that it wants, as far as the test knows.
    has_history: bool = False
    # Whether it is above `max-disk-mib`. It then votes, but fetches no old blocks, so its repair stays open.
    stalled: bool = False
    # Whether it keeps all blocks, even if the others prune.
    keeps_all: bool = False
    # The highest block that its operator has given up on this disk.
    given_up: int = 0
    new_disks: int = 0

    def runs(self) -> bool:
        return self.process is not None and self.process.poll() is None


@dataclass(eq=False)
class Ledger:
    dir: str
    members: list[Node]
    owed: Owed = field(default_factory=Owed)
    # How many reopenings its heights lie above those of the first ledger.
    depth: int = 0
    faults: int = 0
    candidates: list[Node] = field(default_factory=list)
    # The members that have left. Their directories stay.
    former: list[Node] = field(default_factory=list)
    # A list of members from below this block is out of date.
    listed: int = 0
    # Whether a change of the members may be under way.
    changing: bool = False
    # Whether more has failed at once than it tolerates.
    overtaxed: bool = False
    # The blocks that each stalled member lacks, as `why` has last shown them.
    repairing: dict[str, range] = field(default_factory=dict)
    # The highest block that the operator has given up on any disk.
    given_up: int = 0
    # The height of each backup, by its folder.
    backups: dict[str, int] = field(default_factory=dict)
    # The height before each step.
    marks: list[int] = field(default_factory=list)
    # The ids of proposals that lack an approval.
    waiting: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.genesis = f"{self.dir}/genesis.toml"
        self.first_addresses = self.addresses()

    def addresses(self) -> list[str]:
        return [node.address for node in self.members]

    def stalled(self) -> list[Node]:
        return [node for node in self.members if node.stalled]


class Site:
    def __init__(self, program: Program, shape: Shape, addresses: Iterator[str]) -> None:
        self.program, self.shape, self.addresses = program, shape, addresses
        self.ledgers: list[Ledger] = []
        self.names = (f"node{number}" for number in range(255))

    @property
    def ledger(self) -> Ledger:
        return self.ledgers[-1]

    def is_pair(self) -> bool:
        return self.shape.standby and len(self.ledger.members) == 2

    def ask(self, *words: object, key: str = "client", at: str = "", seconds: int = 10, given: str = "") -> Answer:
        """Runs a command with the addresses of the present members, or with `at`."""
        ledger = ["--genesis", self.ledger.genesis, "-e", at or ",".join(self.ledger.addresses())]
        return self.program.run(*ledger, "-k", f"{key}.pem", "--timeout", f"{seconds}s", *words, given=given)

    def pruned(self, height: int = 0) -> int:
        """The highest block that a member that prunes need not keep. The ledger has reached `height`."""
        height = max(height, self.ledger.owed.height(), self.ledger.listed)
        return height - RETAINED_BLOCKS if self.shape.prunes else 0

    def forgone(self, node: Node, height: int = 0) -> int:
        """The highest block that `node` may lack for good."""
        return max(self.ledger.owed.opening, node.given_up, 0 if node.keeps_all else self.pruned(height))

    def holding(self, folder: str, ledger: Ledger) -> Holding:
        if (answer := self.program.run("verify", folder, "--genesis", ledger.genesis)).exit:
            return Holding()
        report = answer.document
        return Holding(range(report["pruned"] + 1, report["certified"] + 1), not report.get("warnings"))

    def new_node(self, folder: str) -> Node:
        name = next(self.names)
        node = Node(name, f"{folder}/{name}", next(self.addresses))
        self.program.run("key", "new", "--role", "replica", "--out", node.dir).accepted()
        return node

    def configure(self, node: Node) -> None:
        settings: dict[str, object] = {
            "api.listen": node.address,
            "peer.listen": node.address,
            "storage.block-file-mib": 1,
            "log.format": "pretty",
            "threads.runtime": 1,
            "threads.verify": 1,
        }
        if self.shape.prunes and not node.keeps_all:
            settings["storage.retain-blocks"] = RETAINED_BLOCKS
        if node.stalled:
            settings["storage.max-disk-mib"] = 0
        if set(self.ledger.addresses()) != set(self.ledger.first_addresses):
            settings["peer.gateways"] = self.ledger.addresses()
        text = "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items())
        (self.program.folder / node.dir / "quorate.toml").write_text(text, encoding="utf-8")

    def start(self, node: Node) -> None:
        self.configure(node)
        node.process = self.program.start(self.program.folder / f"{node.dir}.log", "node", "run", "--dir", node.dir)

    def stop(self, node: Node) -> None:
        self.program.kill(node.process)
        node.process, node.whole = None, False

    def make_room(self) -> list[Node]:
        """Lets the stalled nodes go on with their repairs, and returns them."""
        stalled = [node for node in self.ledger.members + self.ledger.candidates if node.stalled]
        for node in stalled:
            node.stalled = node.whole = False
            if node.runs():
                self.stop(node)
                self.start(node)
        return stalled

    def harm(self, node: Node, loses_votes: bool) -> None:
        """Stops a node whose files are about to suffer, and notes whether the ledger has to survive that."""
        self.stop(node)
        ledger, node.has_history = self.ledger, False
        whole = sum(member.whole for member in ledger.members)
        if self.is_pair():
            tolerated = whole > 0 and not (loses_votes and node is ledger.members[0])
        else:
            tolerated = 2 * whole > len(ledger.members) + ledger.faults
        ledger.overtaxed |= ledger.changing or not tolerated or not any(one.has_history for one in ledger.members)

    def follow_members(self) -> None:
        """Makes the machines match the ledger's list. So a change counts even if its command has timed out."""
        ledger, answer = self.ledger, self.ask("member", "list", seconds=5)
        listed = answer.document
        if answer.exit or listed["height"] < ledger.listed:
            ledger.changing = True
            return
        known = {node.name: node for node in ledger.members + ledger.candidates}
        if back := [seat["name"] for seat in listed["members"] if seat["name"] not in known]:
            raise Broken(Check.REMOVALS, f"{back[0]} is a member again")
        members = [known[seat["name"]] for seat in listed["members"]]
        # Whoever leaves may take the last good copy of something whose damage nobody has noticed.
        if leavers := [node for node in ledger.members if node not in members]:
            ledger.former += leavers
            ledger.overtaxed |= any(node.flipped for node in members) and not any(node.has_history for node in members)
        ledger.members, ledger.candidates = members, [node for node in ledger.candidates if node not in members]
        ledger.listed, ledger.faults = listed["height"], listed["faults"]
        ledger.changing = listed["epoch_ends_after"] is not None
        for node, seat in zip(members, listed["members"], strict=True):
            if seat["peer"] in node.destinations:
                self.stop(node)
                node.address = seat["peer"]
                node.destinations.remove(node.address)
                self.start(node)
            elif seat["peer"] != node.address:
                raise Broken(Check.WRITES, f"{node.name} has moved to {node.address}, but is listed at {seat['peer']}")

    def why(self) -> Answer:
        """Leaves out the warning and the gap of each stalled member, so the operator lets these be."""
        self.program.check_crashes()
        self.follow_members()
        why, stalled = self.ask("why"), [node.name for node in self.ledger.stalled()]
        theirs = [finding for finding in findings(why) if finding["replica"] in stalled]
        gaps = [finding for finding in theirs if GAP in finding["cause"]]
        self.ledger.repairing = {
            finding["replica"]: range(int(first), int(last) + 1)
            for finding in gaps
            for first, last in re.findall(r"blocks (\d+) to (\d+) are missing", finding["cause"])
        }
        if not (meant := gaps + [finding for finding in theirs if "max-disk-mib" in finding["cause"]]):
            return why
        return replace(why, out=json.dumps(why.document | {"findings": [f for f in findings(why) if f not in meant]}))

    def note_health(self) -> None:
        """Takes the word of `why` that all is well. It cannot know of a bit that no node has read, but `verify` can."""
        ledger = self.ledger
        for node in ledger.members:
            node.flipped = node.flipped and self.program.run("verify", node.dir, "--genesis", ledger.genesis).exit != 0
            node.whole = not node.flipped
            node.has_history = node.whole and not node.stalled
        ledger.overtaxed &= not all(node.has_history for node in ledger.members)


def findings(why: Answer) -> list[Any]:
    """What `why` has found, except that the machine of the test is busy."""
    return [finding for finding in why.document.get("findings", []) if "the disk is slow" not in finding["cause"]]


def is_healthy(why: Answer) -> bool:
    return why.exit == 0 or (why.exit == 10 and not findings(why))
