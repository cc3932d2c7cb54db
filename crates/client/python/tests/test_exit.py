"""Tests that a program which closes nothing exits cleanly, and loses no write that a writer has taken."""

from __future__ import annotations

import itertools

import pytest
from conftest import Net, entries

from quorate_client import Client

_PROGRAM = """
topic, kind, signer, threads = sys.argv[1:]
options = {"key": InPython() if signer == "python" else None, "timeout": 60}
kept = []

def fill(writer):
    for number in range(50):
        writer.append(topic, str(number))

async def leave_open():
    ledger = await AsyncClient.connect(**options)
    kept.extend([ledger, await ledger.watch().begin(), writer := ledger.writer()])
    fill(writer)

def forever(call):
    def repeat():
        while True:
            call()
            ran.set()

    ran = threading.Event()
    threading.Thread(target=repeat, daemon=True).start()
    ran.wait()

if threads == "daemons":
    busy = Client(**options)
    other = asyncio.run(AsyncClient.connect(**options))
    threading.Thread(target=next, args=[busy.watch("never")], daemon=True).start()
    forever(lambda: busy.put("busy", ""))
    forever(lambda: busy.get_local("busy"))
    forever(lambda: asyncio.run(other.value("busy")))
if kind == "async":
    asyncio.run(leave_open())
else:
    ledger = Client(**options)
    changes, writer = ledger.watch(), ledger.writer()
    fill(writer)
# Nothing refers to this client or its writer any more.
Client(**options).writer().put(topic, "dropped")
"""
_CASES = list(itertools.product(("blocking", "async"), ("rust", "python"), ("none", "daemons")))


def exits_cleanly(net: Net, client: Client, topic: str, case: tuple[str, ...]) -> None:
    with net.python(_PROGRAM, topic, *case) as process:
        assert (process.communicate()[1], process.returncode) == ("", 0), case
    assert client.value(topic) == b"dropped"
    assert entries(client, topic) == [str(number) for number in range(50)]


@pytest.mark.parametrize("case", _CASES, ids="-".join)
def test_a_program_exits_cleanly_and_loses_no_write(net: Net, client: Client, case: tuple[str, ...]) -> None:
    exits_cleanly(net, client, "-".join(case), case)


@pytest.mark.long
def test_200_programs_in_a_row_exit_cleanly(net: Net, client: Client) -> None:
    for run in range(200):
        exits_cleanly(net, client, f"run {run}", _CASES[run % len(_CASES)])


def test_a_failure_at_the_exit_is_a_warning(net: Net) -> None:
    program = """
InPython.sign = lambda self, message: 1 / 0
Client(key=InPython()).writer().put("unsigned", "")
"""
    with net.python(program) as process:
        errors = process.communicate()[1]
    assert process.returncode == 0 and "Traceback" not in errors, errors
    assert errors.count("IgnoredOutcomeWarning: of the writer's unchecked writes, 1 had no effect") == 1, errors
