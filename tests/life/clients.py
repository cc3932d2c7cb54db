"""Clients of keys, topics, locks, the proxy and a contract. They take turns, so their writes have one order."""

import http.client
import itertools
import json
import subprocess
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import Any

from .machines import Node, Site
from .program import Refused
from .promises import Broken, Check, Fences, Write, check_readable

# Something that a client does, within so many seconds.
Task = Callable[[int], None]


class Clients:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.turn = threading.RLock()
        self.fences = Fences()
        self.numbers = itertools.count()
        self.acknowledged = 0
        self.topics = ["topic0"]
        self.proxy: subprocess.Popen[bytes] | None = None
        self.proxy_address = next(site.addresses)

    def start_proxy(self) -> None:
        """The proxy gets only the genesis, and runs for as long as its ledger does."""
        if not self.proxy:
            program = self.site.program
            options = ["--genesis", self.site.ledger.genesis, "-k", "client.pem", "--etcd", self.proxy_address]
            self.proxy = program.start(program.folder / "proxy.log", "proxy", *options)

    def stop_proxy(self) -> None:
        self.site.program.kill(self.proxy)
        self.proxy = None

    @contextmanager
    def working(self) -> Iterator[None]:
        """Lets the clients write in the background."""
        done = threading.Event()

        def work() -> None:
            tasks = list(self.writers().values())
            for turn in itertools.count(next(self.numbers)):
                begun = time.monotonic()
                with self.turn, suppress(Refused):
                    tasks[turn % len(tasks)](2)
                # A busy machine gets less work.
                if done.wait(min(0.2 + 2 * (time.monotonic() - begun), 3)):
                    return

        with ThreadPoolExecutor(1) as pool:
            worker = pool.submit(work)
            try:
                yield
            finally:
                done.set()
                worker.result()

    def writers(self) -> dict[str, Task]:
        return {
            "kv put": self.put,
            "a put at the proxy": self.put_by_proxy,
            "topic append": self.append,
            "lock": self.lock,
            "contract call": self.call,
        }

    def readers(self, nodes: list[Node]) -> dict[str, Task]:
        """Reads all that is owed. Each of `nodes`, or else all members together, must have the keys and topics."""
        tasks: dict[str, Task] = {"a range at the proxy": self.read_by_proxy}
        readers: list[Node | None] = [*nodes] or [None]
        for node in readers:
            at = node.address if node else ""
            tasks[f"kv list {at}"] = partial(self.read_keys, at)
            tasks |= {f"topic read {topic} {at}": partial(self.read_topic, topic, node) for topic in self.topics}
        tasks |= {
            f"topic read at {node.name}": partial(self.try_topic, node) for node in self.site.ledger.stalled()[:1]
        }
        removals = self.site.ledger.owed.at("removals")
        return tasks | {f"the refusal of {removal.key}": partial(self.use_removed, removal) for removal in removals}

    def owe(self, write: Write) -> None:
        self.site.ledger.owed.add(write)
        self.acknowledged += 1

    def fresh(self) -> tuple[str, str]:
        number = next(self.numbers)
        return f"key-{number}", f"value-{number}"

    def put(self, seconds: int) -> None:
        key, value = self.fresh()
        done = self.site.ask("kv", "put", key, value, seconds=seconds).accepted()
        self.owe(Write("keys", key, value, done["height"]))

    def append(self, seconds: int) -> None:
        topic, entry = self.topics[-1], f"entry-{next(self.numbers)}"
        done = self.site.ask("topic", "append", topic, entry, seconds=seconds).accepted()
        self.owe(Write(topic, str(done["outputs"][0]["appended"]["index"]), entry, done["height"]))

    def lock(self, seconds: int) -> None:
        options = ["--no-wait", "--ttl", f"{max(seconds, 6)}s"]
        answer = self.site.ask("lock", "job", *options, "--", "printenv", "QUORATE_FENCE", seconds=seconds)
        if answer.out or not answer.exit:
            self.fences.see("the lock", int(answer.out))
        answer.accepted()

    def call(self, seconds: int) -> None:
        done = self.site.ask("contract", "call", "counter", "1", seconds=seconds).accepted()
        self.site.ledger.owed.check_count(int(done["output"]))
        self.owe(Write("contract", "count", str(done["output"]), done["height"]))

    def pad(self, fifths: int) -> None:
        """Fills part of a block file, and leaves the state as it is. Nodes prune only whole files."""
        operations = [{"put": {"key": "pad", "value": "." * 220_000}}, {"delete": {"key": "pad"}}]
        for _ in range(fifths * self.site.shape.prunes):
            self.site.ask("tx", "submit", "--file", "-", given=json.dumps({"operations": operations}))

    def etcd(self, method: str, seconds: int, **fields: str) -> Any:
        request = json.dumps({name: b64encode(text.encode()).decode() for name, text in fields.items()})
        try:
            with closing(http.client.HTTPConnection(self.proxy_address, timeout=seconds)) as connection:
                connection.request("POST", f"/v3/kv/{method}", request)
                response = connection.getresponse()
                status, text = response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            status, text = 0, repr(error)
        self.site.program.note(f"proxy {method} {fields} -> {status}\n{text}")
        if status != 200:
            raise Refused(text)
        return json.loads(text)

    def put_by_proxy(self, seconds: int) -> None:
        key, value = self.fresh()
        self.fences.see("the proxy", int(self.etcd("put", seconds, key=key, value=value)["header"]["revision"]))
        self.owe(Write("proxy", key, value, None))

    def read_by_proxy(self, seconds: int) -> None:
        pairs = self.etcd("range", seconds, key="key-", range_end="key.").get("kvs", [])
        found = {b64decode(pair["key"]).decode(): b64decode(pair["value"]).decode() for pair in pairs}
        check_readable(self.site.ledger.owed.at("proxy"), found)

    def read_keys(self, at: str, seconds: int) -> None:
        # A read at one node checks that node's own copy.
        level = ["--consistency", "local"] if at else []
        listed = self.site.ask("kv", "list", *level, at=at, seconds=seconds).accepted()
        found = {entry["key"]: entry["value"] for entry in listed["entries"]}
        check_local(self.site.ledger.owed.at("keys"), found, listed["height"])

    def read_topic(self, topic: str, node: Node | None, seconds: int) -> None:
        """Reads at `node`, or at all members, the entries that retention and the operator have left there."""
        site, ledger = self.site, self.site.ledger
        nodes, at = ([node], node.address) if node else (ledger.members, "")
        serving = [one for one in nodes if not one.stalled] or nodes
        for run in ledger.owed.entries(topic, min(map(site.forgone, serving))):
            span = ["--from-index", run[0].key, "--limit", len(run)]
            answer = site.ask("topic", "read", topic, *span, "--consistency", "local", at=at, seconds=seconds)
            if answer.exit and "Q0509" in answer.err:
                # This answer is final. A write shows how far retention can have come.
                self.put(seconds)
                if any(run[0] in owed for owed in ledger.owed.entries(topic, max(map(site.forgone, nodes)))):
                    check = Check.AWAITED if node and node.stalled else Check.TOPICS
                    raise Broken(check, f"{run[0]} is gone at {at or 'all members'}: {answer.err}")
            listed = answer.accepted()
            found = {str(entry["index"]): entry["entry"] for entry in listed["entries"]}
            check_local(run, found, listed["height"])

    def try_topic(self, node: Node, _: int) -> None:
        """A node under repair may put a reader off, but must not call an entry removed, or leave it out."""
        with suppress(Refused):
            self.read_topic(self.topics[self.acknowledged % len(self.topics)], node, 1)

    def use_removed(self, removal: Write, seconds: int) -> None:
        answer = self.site.ask("kv", "put", "guest", "back", key=removal.key, seconds=seconds)
        if answer.exit == 0:
            raise Broken(Check.REMOVALS, f"{removal.key} was removed in block {removal.height}, and writes again")
        if "Q0402" not in answer.err and "Q0304" not in answer.err:
            raise Refused(answer.err)


def check_local(writes: list[Write], found: dict[str, str], height: int) -> None:
    """Checks the answer of one replica, which may be behind for a while."""
    reached = [write for write in writes if (write.height or 0) <= height]
    check_readable(reached, found)
    if reached != writes:
        raise Refused(f"the replica is at block {height}, and lacks {writes[-1]}")
