"""Measures the CPU time that each call costs a Python program, with all of its threads.

    quorate dev -- python cost.py RUNS PYTHON...

Each PYTHON has a release of the package. They run in turns on one ledger, whose genesis all must be able to read.
The table has the median in microseconds for each item, and the lowest and highest run.
"""

import asyncio
import itertools
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from quorate_client import AsyncClient, Client, Put, ReaderKey, Receipt

GENESIS, KEY = os.environ["QUORATE_GENESIS"], os.environ["QUORATE_KEY"]
VALUE, MANY = bytes(128), 10_000


def measure() -> dict[str, float]:
    costs, prefix = dict[str, float](), f"{os.getpid()}/"

    def timed(name: str, items: int, work: Callable[[], object], calls: int = 1) -> None:
        start = time.process_time()
        for _ in range(calls):
            work()
        costs[name] = (time.process_time() - start) * 1e6 / (items * calls)

    async def concurrent() -> None:
        async with await AsyncClient.connect(GENESIS, key=KEY) as ledger:

            async def lane(number: int) -> None:
                for _ in range(30):
                    (await ledger.put(f"lane/{number}", VALUE)).committed()

            await asyncio.gather(*map(lane, range(64)))

    def write() -> None:
        with ledger.writer() as writer:
            for number in range(MANY):
                writer.put(f"{prefix}{number}", VALUE)

    def append() -> None:
        with ledger.writer() as writer:
            for _ in range(MANY):
                writer.append(prefix, VALUE)

    timed("put, 64 tasks", 64 * 30, lambda: asyncio.run(concurrent()))
    timed("connect and close", 1, lambda: Client(GENESIS, key=KEY).close(), 10)
    with Client(GENESIS, key=KEY) as ledger, ThreadPoolExecutor(64) as pool:
        timed("put, 64 threads", 640, lambda: list(pool.map(lambda n: ledger.put(f"lane/{n % 64}", VALUE), range(640))))
        timed("put", 1, lambda: ledger.put("one", VALUE).committed(), 50)
        timed("put of 200 kB", 1, lambda: ledger.put("large", bytes(200_000)).committed(), 10)
        timed("value", 1, lambda: ledger.value("one"), 100)
        timed("get_proven", 1, lambda: ledger.get_proven("one"), 100)
        timed("get_local", 1, lambda: ledger.get_local("one"), 100)
        first = ledger.put("one", VALUE).committed()
        timed("put through a writer", MANY, write)
        last = ledger.put("one", VALUE).committed().height
        timed("append through a writer", MANY, append)
        timed("an entry of items", MANY, lambda: ledger.items(prefix))
        timed("an entry of local items", MANY, lambda: ledger.items(prefix, guarantee="local"))
        timed("an entry of a topic", MANY, lambda: ledger.entries(prefix))
        timed("an entry of a topic's history", MANY, lambda: list(ledger.topic_history(prefix)))
        timed("a change of a watch", MANY, lambda: list(itertools.islice(ledger.watch(prefix, first.height), MANY)))
        blocks = itertools.islice(ledger.blocks(first.height), last - first.height)
        timed("a change of blocks", MANY, lambda: [block.changes() for block in blocks])
        timed("a write of a history", 50, lambda: list(itertools.islice(ledger.history("one"), 50)))
        for name in ("status", "roles", "clients", "settings", "applications"):
            timed(name, 1, getattr(ledger, name), 10)
        timed("sign", 1, lambda: ledger.sign([Put("one", VALUE)]), 200)
        text, reader = first.receipt.to_json(), ReaderKey.generate()
        timed("read and verify a receipt", 1, lambda: Receipt.from_json(text).verify(ledger.trust), 100)
        timed("outputs", 1, lambda: first.outputs, 1_000)
        timed("a transaction's id", 1, lambda: first.receipt.transaction.transaction.id, 1_000)
        timed("seal", 1, lambda: ledger.seal(VALUE, key="one", readers=[reader.public]), 50)
        sealed = ledger.seal(VALUE, key="one", readers=[reader.public])
        unchecked = getattr(ledger, "unseal_unchecked", ledger.unseal)
        timed("unseal without a check of the author", 1, lambda: unchecked(sealed, [reader], key="one"), 50)
        timed("unseal", 1, lambda: ledger.unseal(sealed, [reader], key="one"), 50)
    return costs


def compare(runs: int, pythons: list[str]) -> None:
    rounds = [[json.loads(subprocess.check_output([one, __file__])) for one in pythons] for _ in range(runs)]
    print("| µs of CPU |", " | ".join(pythons), "| last / first |")
    for name in rounds[0][0]:
        columns = [[one[at][name] for one in rounds] for at in range(len(pythons))]
        cells = [f"{statistics.median(column):.1f} ({min(column):.1f}–{max(column):.1f})" for column in columns]
        print(f"| {name} |", " | ".join(cells), f"| {statistics.median(columns[-1]) / statistics.median(columns[0]):.2f} |")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        compare(int(sys.argv[1]), sys.argv[2:])
    else:
        print(json.dumps(measure()))
