"""The released clients. Each writes the numbers from 0 on, one after another, and notes which are acknowledged."""

import os
import subprocess
import sys
import threading
from base64 import b64decode
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

from .installation import PATIENCE_S, Installation, ask, until

# These append to a topic of their name. `etcd` sets a key for each number.
TOPICS = ["command", "python", "javascript"]
MOST_WRITES = 20_000

# For each number on stdin, these write it, see it in a watch and in a read, and print it.
PYTHON = """
import os, sys
import quorate_client as sdk

assert sdk.__file__.startswith(os.environ["PYTHONPATH"]), sdk.__file__
with sdk.Client("genesis.toml", key="keys/client.pem", timeout=120) as ledger:
    changes = ledger.watch("python", 1)
    for number in map(str.strip, sys.stdin):
        ledger.execute([sdk.Append(b"python", number.encode()), sdk.Put(b"python", number.encode())]).committed()
        assert next(changes)[1].value == ledger.value("python") == number.encode()
        print(number, flush=True)
"""
JAVASCRIPT = """
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
const { connect, fromUtf8, op, readKey } = await import(`${process.argv[1]}/src/node.js`);

const genesis = await readFile("genesis.toml", "utf8");
const ledger = await connect({ genesis, key: await readKey("keys/client.pem"), timeoutMs: 120_000 });
const changes = ledger.watch("javascript", { from: 1n })[Symbol.asyncIterator]();
for await (const number of createInterface(process.stdin)) {
  await ledger.execute([op.append("javascript", number), op.put("javascript", number)]);
  assert.equal(fromUtf8((await changes.next()).value.value), number);
  assert.equal(fromUtf8(await ledger.value("javascript")), number);
  console.log(number);
}
await ledger.close();
"""


class Load:
    """A client stops at its first failure, except that a put at the proxy may fail while `proxy_restarts` is set."""

    def __init__(self, site: Installation) -> None:
        self.site, self.proxy_restarts = site, threading.Event()
        self.acknowledged: dict[str, list[int]] = {name: [] for name in (*TOPICS, "etcd")}
        # The revision with which the proxy acknowledged each number.
        self.revisions: dict[int, int] = {}
        self._workers: list[Future[None]] = []
        self._scripts: list[subprocess.Popen[bytes]] = []
        self._done = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        python, javascript = (os.path.abspath(os.environ[f"QUORATE_OLD_{sdk}"]) for sdk in ("PYTHON", "JS"))
        writes: dict[str, Callable[[int], bool]] = {
            "command": self._append,
            "python": self._script("python", [sys.executable, "-c", PYTHON], PYTHONPATH=python),
            "javascript": self._script("javascript", ["node", "--input-type=module", "-e", JAVASCRIPT, javascript]),
            "etcd": self._put,
        }
        with ThreadPoolExecutor(len(writes)) as pool:
            self._workers = [pool.submit(self._work, name, write) for name, write in writes.items()]
            try:
                yield
                self._done.set()
                for worker in self._workers:
                    worker.result(2 * PATIENCE_S)
            finally:
                self._done.set()
                for script in self._scripts:
                    self.site.old.kill(script)

    def goes_on(self, phase: str) -> None:
        """Waits until each client has had several more writes acknowledged, and the follower has copied them."""
        goals = {name: len(numbers) + 5 for name, numbers in self.acknowledged.items()}

        def has_written() -> bool:
            self.site.check_running()
            for worker in self._workers:
                assert not worker.done(), f"a client has ended {phase}: {worker.exception()}"
            return all(len(self.acknowledged[name]) >= goal for name, goal in goals.items())

        until(f"all clients write {phase}", has_written)
        until(f"the follower copies {phase}", lambda: all(len(self.copied(one)) >= goals[one] for one in TOPICS))
        print(f"{phase}:", ", ".join(f"{name} {len(some)}" for name, some in self.acknowledged.items()), flush=True)

    def copied(self, topic: str) -> list[int]:
        return list(map(int, self.site.select("select value from appends where topic = ? order by number", topic)))

    def check_each_write_counts_once(self) -> None:
        for topic in TOPICS:
            read = ask(self.site.new, f"topic read {topic} --consistency current --no-authors")
            assert [int(one["entry"]) for one in read["entries"]] == self.acknowledged[topic], f"the topic {topic}"
            until(f"the copy has the topic {topic}", partial(self._is_copied, topic))
        pairs = self.site.etcdctl("get", "--prefix", "etcd/")["kvs"]
        assert {pair["version"] for pair in pairs} == {1}, "a put at the proxy has counted twice"
        found = {int(b64decode(pair["value"])): pair["mod_revision"] for pair in pairs}
        assert self.revisions.items() <= found.items(), "a put at the proxy is lost, or has another revision"

    def _is_copied(self, topic: str) -> bool:
        return self.copied(topic) == self.acknowledged[topic]

    def _work(self, name: str, write: Callable[[int], bool]) -> None:
        for number in range(MOST_WRITES):
            if write(number):
                self.acknowledged[name].append(number)
            if self._done.wait(0.02):
                return

    def _append(self, number: int) -> bool:
        ask(self.site.old, f"topic append command {number}")
        return True

    def _put(self, number: int) -> bool:
        may_fail = self.proxy_restarts.is_set()
        if answer := self.site.etcdctl("put", f"etcd/{number}", str(number)):
            self.revisions[number] = answer["header"]["revision"]
        assert answer or may_fail or self.proxy_restarts.is_set(), f"the put of etcd/{number} has failed"
        return bool(answer)

    def _script(self, name: str, command: list[str], **variables: str) -> Callable[[int], bool]:
        log, pipe, env = self.site.folder / f"{name}.log", subprocess.PIPE, self.site.old.environment | variables
        with log.open("wb") as errors:
            script = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, cwd=log.parent, env=env)
        self._scripts.append(script)

        def write(number: int) -> bool:
            assert script.stdin and script.stdout
            script.stdin.write(b"%d\n" % number)
            script.stdin.flush()
            assert script.stdout.readline() == b"%d\n" % number, f"{name}: {log.read_text(encoding='utf-8')}"
            return True

        return write
