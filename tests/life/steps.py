"""What the operator does, and what happens to the machines. Each step says what it did, or raises `Refused`.

The operator does not look whether a step is wise just now. To refuse a harmful one is the job of the commands.
"""

import random
import shutil
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

from .advice import Adviser
from .backups import Backups
from .clients import Clients
from .followers import Followers
from .machines import Node, Site
from .plan import MOST_MEMBERS, Step
from .program import Answer, Refused, attempts
from .promises import Broken, Check, Write
from .reopening import Reopener, Sources

T = TypeVar("T")
# A member may recover only so often in an hour.
MOST_RECOVERIES = 4
LAST_COPY = "last copy"
ADD_FIRST = "add the new member first"


def pick(things: Sequence[T], number: int, what: str) -> T:
    if not things:
        raise Refused(f"there is no {what}")
    return things[number % len(things)]


class Operator:
    def __init__(self, site: Site, clients: Clients, guests: dict[str, str]) -> None:
        """`guests` has the names and public keys of clients that are there to be removed."""
        self.site, self.clients, self.guests = site, clients, guests
        self.reopener = Reopener(site, clients)
        self.adviser = Adviser(site, self.reopener)
        self.backups, self.followers = Backups(site), Followers(site)
        # How often a command has refused to let the last copy go.
        self.waits = 0

    def take(self, step: Step) -> str:
        waits, done = self.waits, str(getattr(self, step.kind.replace("-", "_"))(step.number))
        return f"at first the {LAST_COPY}; then {done}" if self.waits > waits else done

    def member(self, number: int) -> Node:
        return pick(self.site.ledger.members, number, "member")

    def victim(self, number: int) -> Node:
        nodes = [node for node in self.site.ledger.members if node.new_disks < MOST_RECOVERIES]
        return pick(nodes, number, "member that may recover again")

    def follow_why(self, _: int) -> str:
        return str(self.adviser.follow().document["verdict"])

    def crash(self, number: int) -> str:
        node = pick([node for node in self.site.ledger.members if node.runs()], number, "running member")
        self.site.stop(node)
        return node.name

    def back_up(self, number: int) -> str:
        """Adds to the newest backup or, one time in three or if that is refused, begins another."""
        ledger, stalled = self.site.ledger, self.site.ledger.stalled()
        node = pick(stalled * 2 * len(ledger.members) + ledger.members, number // 3, "member")
        # A stalled member's first backup is the one that could begin late.
        if ledger.backups and number % 3 > node.stalled:
            with suppress(Refused):
                return self.backups.create(next(reversed(ledger.backups)), node)
        return self.backups.begin(node)

    def newest_backups(self) -> list[Sources]:
        """The three newest, which may be those of an earlier ledger."""
        return [Sources(old, {name: old.backups[name]}) for old in self.site.ledgers for name in old.backups][:-4:-1]

    def lose_disk(self, node: Node) -> Node:
        self.site.harm(node, loses_votes=True)
        shutil.rmtree(self.site.program.folder / node.dir / "data", ignore_errors=True)
        return node

    def replace_disk(self, number: int) -> str:
        node = self.lose_disk(self.victim(number))
        self.adviser.fill_disk(node)
        return node.name

    def restore(self, number: int) -> str:
        [backup] = pick(self.newest_backups()[:1] * 2 + self.newest_backups(), number // 7, "backup").heights
        node = self.lose_disk(self.victim(number))
        if not self.adviser.fill_disk(node, backup):
            raise Refused(f"{node.name} does not take {backup}, and begins with an empty disk")
        return f"{node.name} from {backup}"

    def flip(self, number: int, pattern: str, aim: bytes | None = None) -> str:
        """Most bytes of some files are unused. So this takes the last `aim`, or any byte that is no filling."""
        node, dice = self.victim(number), random.Random(number)
        self.site.harm(node, loses_votes=pattern.startswith("wal"))
        try:
            paths = sorted((self.site.program.folder / node.dir / "data").glob(pattern))
            files = [(path, content) for path in paths if (content := path.read_bytes().rstrip(b"\0."))]
            aimed = [(path, content, content.rindex(aim)) for path, content in files if aim and aim in content]
            if aimed:
                path, content, at = aimed[-1]
            else:
                path, content = pick(files, number // 7, f"{pattern} on {node.name}")
                at = dice.choice([at for at, byte in enumerate(content) if byte not in b"\0."])
            with path.open("r+b") as file:
                file.seek(at)
                file.write(bytes([content[at] ^ 1 << dice.randrange(8)]))
            node.flipped = True
            return f"byte {at} of {path.relative_to(self.site.program.folder)}"
        finally:
            self.site.start(node)

    def flip_state(self, number: int) -> str:
        return self.flip(number, "state/*.pages", b"value-")

    def flip_blocks(self, number: int) -> str:
        return self.flip(number, "blocks/*.blk")

    def flip_index(self, number: int) -> str:
        return self.flip(number, "state/*.index")

    def flip_log(self, number: int) -> str:
        return self.flip(number, "wal/0*.log")

    def flip_topics(self, number: int) -> str:
        return self.flip(number, "reopened.redb", b"entry-")

    def settle(self) -> None:
        """Follows `why` in the middle of a step."""
        ledger = self.site.ledger
        self.adviser.follow()
        if self.site.ledger is not ledger:
            raise Refused("the advice has led to a reopening")

    def submit(self, key: str, *words: object) -> Answer:
        """Repeats a command while a node is not ready, though only briefly if that may be for a good reason."""
        for _ in attempts(20 if all(node.whole for node in self.site.ledger.members) else 1):
            answer = self.site.ask(*words, key=key)
            if "Q0503" not in answer.err or LAST_COPY in answer.err:
                break
        return answer

    def sign(self, key: str, *words: object) -> Any:
        """If the change would take away the last copy of some blocks, lets the repairs end, and repeats it."""
        ledger = self.site.ledger
        for _ in attempts(self.site.program.patience):
            answer = self.submit(key, *words)
            if not answer.exit or LAST_COPY not in answer.err:
                ledger.listed = max(ledger.listed, answer.accepted()["height"])
                return answer.document
            self.waits += 1
            self.site.make_room()
            self.settle()
        raise Broken(Check.ADVICE, f"`why` finds no gap, but: {answer.err}")

    def decide(self, *words: object) -> Any:
        return self.conclude(self.sign("operator0", *words))

    def conclude(self, done: Any) -> Any:
        """Gets the second approval, if the ledger needs one."""
        self.site.ledger.listed = max(self.site.ledger.listed, done["height"])
        if self.site.shape.approvals == 1:
            return done
        try:
            return self.sign("operator1", "proposal", "approve", done["proposal"])
        except Refused:
            self.site.ask("proposal", "withdraw", done["proposal"], key="operator0", seconds=3)
            raise

    def change(self, *words: object) -> str:
        return str(self.decide("member", *words)["change"])

    def faults(self, growth: int) -> list[object]:
        faults = (len(self.site.ledger.members) + growth - 1) // 3
        return [] if faults == self.site.ledger.faults else ["--faults", faults]

    def newcomer(self, stalled: bool = False) -> list[object]:
        site = self.site
        node = site.new_node(site.ledger.dir)
        node.stalled = node.keeps_all = stalled
        site.configure(node)
        site.program.run("node", "init", "--dir", node.dir, "--join").accepted()
        site.ledger.candidates.append(node)
        site.start(node)
        return ["add", "--dir", node.dir, "--peer", node.address]

    def addition(self, _: int, stalled: bool = False) -> list[object]:
        if len(self.site.ledger.members) >= MOST_MEMBERS:
            raise Refused("there are enough members")
        return [*self.newcomer(stalled), *self.faults(1)]

    def removal(self, number: int) -> list[object]:
        return ["remove", self.member(number).name, *self.faults(-1)]

    def relocation(self, number: int) -> list[object]:
        node, address = self.member(number), next(self.site.addresses)
        node.destinations.add(address)
        return ["address", node.name, "--peer", address, "--api", f"http://{address}"]

    def promotion(self, _: int) -> list[object]:
        return ["promote", "--dir", self.member(1).dir]

    def add(self, number: int) -> str:
        return self.change(*self.addition(number))

    def replace(self, number: int) -> str:
        # To name a pair's primary is a mistake, which one time in five is enough for.
        leaver = self.member(1 if self.site.is_pair() and number % 5 else number)
        words = self.newcomer()
        if not (self.site.shape.prunes and [node for node in self.site.ledger.members if node.keeps_all] == [leaver]):
            return self.change(*words, "--replace", leaver.name)
        # No repair brings the oldest blocks to members that prune, so the command may have no one to wait for.
        answer = self.submit("operator0", "member", *words, "--replace", leaver.name)
        if LAST_COPY in answer.err and ADD_FIRST in answer.err:
            added = self.change(*words, *self.faults(1))
            self.settle()
            return f"{added}, and then {self.change('remove', leaver.name, *self.faults(-1))}"
        return str(self.conclude(answer.accepted())["change"])

    def remove(self, number: int) -> str:
        return self.change(*self.removal(number))

    def move(self, number: int) -> str:
        return self.change(*self.relocation(number))

    def promote(self, number: int) -> str:
        return self.change(*self.promotion(number))

    def propose(self, number: int) -> str:
        usual = self.promotion if self.site.is_pair() else self.removal
        words = pick([usual, usual, self.addition, self.relocation], number // 7, "change")(number)
        done = self.sign("operator0", "member", *words)
        self.site.ledger.waiting.append(done["proposal"])
        return str(done["change"])

    def approve(self, number: int) -> str:
        proposal = pick(self.site.ledger.waiting, number, "waiting proposal")
        self.site.ledger.waiting.remove(proposal)
        return str(self.sign("operator1", "proposal", "approve", proposal)["change"])

    def prepare_stall(self, number: int) -> None:
        """Ends an epoch, so that the gap will span several, and will have the next block of the old SQL copy."""
        self.followers.make_copy()
        self.change("rotate", "--dir", self.member(number).dir)
        self.settle()

    def stall(self, node: Node) -> None:
        """Gives a member a new disk that is too small. Where others prune, retention would soon close its gap."""
        self.lose_disk(node)
        node.stalled = node.keeps_all = True
        self.adviser.fill_disk(node)
        self.await_gap(node)

    def await_gap(self, node: Node) -> None:
        """Returns once `node` votes without its old blocks."""
        site = self.site
        for _ in attempts(site.program.patience):
            self.settle()
            if not node.stalled:
                raise Refused("too much has failed to leave a repair open")
            if node.name in site.ledger.repairing:
                return site.note_health()
            # Until a new disk hears of the later epoch, it executes blocks. If it gets far enough, it has no gap.
            if site.forgone(node) + 1 in site.holding(node.dir, site.ledger).blocks:
                site.make_room()
                raise Refused(f"{node.name} has caught up block by block")
        raise Broken(Check.GAPS, f"{node.name} has no room for old blocks, but shows no gap")

    def spare(self) -> list[Node]:
        """The members that could get a new disk, one at a time, while the ledger goes on."""
        members = self.site.ledger.members
        nodes = members[1:] if self.site.is_pair() else members * (len(members) > 2)
        return [node for node in nodes if not node.stalled and node.new_disks < MOST_RECOVERIES]

    def stall_disk(self, number: int) -> str:
        node = pick(self.spare(), number, "member whose disk the ledger can spare")
        self.prepare_stall(number // 7)
        self.stall(node)
        return node.name

    def stall_add(self, number: int) -> str:
        self.prepare_stall(number)
        words = self.addition(number, stalled=True)
        node = self.site.ledger.candidates[-1]
        self.change(*words)
        self.await_gap(node)
        return node.name

    def stalled(self, number: int) -> Node:
        return pick(self.site.ledger.stalled(), number, "stalled member")

    def retire(self, number: int) -> str:
        """Stalls all members but one. Then that one is to leave, although only it has the old blocks."""
        site, ledger = self.site, self.site.ledger
        holders = [node for node in ledger.members if not node.stalled]
        leaver = pick(holders[:1] if site.is_pair() else holders, number // 2, "member with old blocks")
        others = [node for node in holders if node is not leaver]
        if not set(others) <= set(self.spare()):
            raise Refused("the ledger cannot spare the disks of the other members")
        if not ledger.stalled():
            self.prepare_stall(number // 7)
        for node in others:
            self.stall(node)
        if site.is_pair() and leaver is ledger.members[0]:
            self.promote(0)
            self.settle()
        if number % 2 and len(ledger.members) > 2:
            done = self.change("remove", leaver.name, *self.faults(-1))
        else:
            done = self.change(*self.newcomer(), "--replace", leaver.name)
        self.settle()
        site.make_room()
        return done

    def follow_sql(self, number: int) -> str:
        return self.followers.follow_sql(self.stalled(number // 2), resumes=number % 2 == 0)

    def watch(self, number: int) -> str:
        return self.followers.watch(self.stalled(number // 6), of_topic=number % 2 == 0, resumes=number % 3 > 0)

    def supply(self, number: int) -> str:
        ledger, node = self.site.ledger, self.stalled(number)
        others = [other.dir for other in ledger.former + ledger.members if not other.stalled]
        source = pick([*ledger.backups, *others], number // 7, "source")
        self.adviser.supply(node, source).accepted()
        return f"{node.name} from {source}"

    def give_up(self, number: int) -> str:
        """Gives up all or a part of one member's gap, although others may have the blocks."""
        node = self.stalled(number // 2)
        missing = self.site.ledger.repairing.get(node.name, range(0))
        last = pick(missing if number % 2 else missing[-1:], number // 7, "missing block")
        self.adviser.give_up_blocks(node, last)
        return f"{node.name} up to block {last}"

    def make_room(self, _: int) -> str:
        self.stalled(0)
        return " ".join(node.name for node in self.site.make_room())

    def revoke(self, _: int) -> str:
        name, key = self.guests.popitem()
        # So a later refusal of the key is due to its removal.
        self.site.ask("kv", "put", "guest", name, key=name).accepted()
        with self.clients.turn:
            self.clients.owe(Write("removals", name, key, self.decide("client", "remove", name)["height"]))
        return name

    def reopen(self, _: int) -> str:
        return self.reopener.reopen(self.reopener.everything())

    def reopen_some(self, number: int) -> str:
        members = self.site.ledger.members
        survivors = [self.member(number + at) for at in range(1 + number // 7 % max(len(members) - 1, 1))]
        sources = self.reopener.disks(survivors)
        if not any(sources.heights.values()):
            sources = replace(sources, heights=sources.heights | self.site.ledger.backups)
        return self.reopener.reopen(sources)

    def reopen_backup(self, number: int) -> str:
        return self.reopener.reopen(pick(self.newest_backups(), number, "backup"))

    def reopen_earlier(self, number: int) -> str:
        end = pick(self.site.ledger.marks[1:][-4:], number, "earlier step")
        return self.reopener.reopen(replace(self.reopener.everything(), end_at=end))

    def reopen_again(self, _: int) -> str:
        if not self.reopener.last:
            raise Refused("there was no reopening")
        return self.reopener.reopen(self.reopener.last)

    def reopen_running(self, _: int) -> str:
        """A mistake: reopens beside a healthy ledger, from disks of its predecessor that turn up, or from a backup."""
        ledger, last = self.site.ledger, self.reopener.last
        # The command can find the successor only at an address that the old disks know, however far behind they are.
        if (
            last
            and set(last.ledger.first_addresses) & set(last.ledger.addresses()) & set(ledger.addresses())
            and (unsealed := {node.dir: 0 for node in last.ledger.members if node.dir not in last.heights})
        ):
            sources = Sources(last.ledger, unsealed)
        else:
            self.backups.begin(next(node for node in ledger.members if not node.stalled))
            sources = Sources(ledger, {next(reversed(ledger.backups)): 0})
        try:
            self.reopener.command(sources, "rival", [], ("--accept-loss",))
        except Refused as refusal:
            return f"refused, as it must be: {refusal}"
        raise Broken(Check.FENCES, f"a rival opens from {' '.join(sources.heights)}, while {ledger.dir} grants locks")
