"""Tests clients in a process that forks after creating them."""

from __future__ import annotations

from pathlib import Path

import pytest
from conftest import Net, entries

from quorate_client import Client

_FORK = """
import warnings
warnings.filterwarnings("ignore", ".*multi-threaded", DeprecationWarning)

def is_child():
    if (child := os.fork()) == 0:
        signal.alarm(60)
        return True
    children.append(child)

def join_children():
    while children:
        assert os.waitpid(children.pop(), 0)[1] == 0

def raises(kind, call):
    try:
        call()
    except kind:
        return True

children = []
"""
# Each child leaves by `sys.exit`, and so runs the ends of `with` and the handlers of `atexit`.
_BUSY = """
name, sessions = sys.argv[1:]
options = {"key": InPython(), "sessions": sessions} if sessions else {}
end, counts = threading.Event(), [0, 0]

def append(thread):
    while not end.is_set():
        ledger.append(name, f"thread {thread} {counts[thread]}")
        counts[thread] += 1

def read():
    while not end.is_set():
        ledger.value(name)

def is_locked():
    return raises(LeaseHeldError, ledger.lock(name, wait=0).__enter__)

with Client(timeout=60, **options) as ledger, ledger.lock(name, lasts=300) as held, ledger.writer() as writer:
    session = ledger.put("session", "").receipt.transaction.transaction.session
    changes = ledger.watch(name)
    threads = [threading.Thread(target=work) for work in (lambda: append(0), lambda: append(1), read)]
    for thread in threads:
        thread.start()
    for number in range(8):
        ledger.put(name, str(number))
        writer.append(name, f"writer {number}")
        if is_child():
            assert raises(ClientError, lambda: writer.append(name, "inherited"))
            own = ledger.append(name, f"child {number}").receipt.transaction.transaction.session
            assert (own == session) == bool(sessions)
            assert next(changes)[1].value == b"%d" % number
            assert is_locked()
            ledger.writer().append(name, f"child's writer {number}")
            sys.exit()
        assert next(changes)[1].value == b"%d" % number
    join_children()
    end.set()
    for thread in threads:
        thread.join()
    assert held.holds() and is_locked()
    assert ledger.execute([held.guard]).receipt.transaction.transaction.session == session
print(*counts)
"""


@pytest.mark.parametrize("name", ["plain", "with a signer and a session folder"])
def test_parent_and_children_go_on_after_forks_amid_calls(net: Net, client: Client, tmp_path: Path, name: str) -> None:
    with net.python(_FORK + _BUSY, name, "" if name == "plain" else str(tmp_path)) as process:
        counts, errors = process.communicate()
    assert (errors, process.returncode) == ("", 0)
    expected = [f"{who} {number}" for who in ("writer", "child", "child's writer") for number in range(8)]
    expected += [f"thread {thread} {number}" for thread, count in enumerate(counts.split()) for number in range(int(count))]
    assert sorted(entries(client, name)) == sorted(expected)


def test_an_async_client_works_in_a_child(net: Net, client: Client) -> None:
    program = """
async def begin():
    ledger = await AsyncClient.connect(timeout=60)
    changes = await ledger.watch("async").begin()
    await ledger.put("async", "before")
    return ledger, changes

async def go_on(who):
    await ledger.append("async", who)
    assert (await anext(changes))[1].value == b"before"

ledger, changes = asyncio.run(begin())
asyncio.run(go_on("child" if is_child() else "parent"))
join_children()
"""
    with net.python(_FORK + program) as process:
        assert (process.communicate()[1], process.returncode) == ("", 0)
    assert sorted(entries(client, "async")) == ["child", "parent"]
