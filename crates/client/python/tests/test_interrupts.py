"""Tests that Ctrl-C and a cancellation end a waiting call at once."""

from __future__ import annotations

import asyncio
import signal
import time

import pytest
from conftest import Net, within
from relay import Relay

from quorate_client import AsyncClient

# The other thread speaks only once the main thread waits in the client, so it runs meanwhile.
_WAITING = """
def lock():
    with ledger.lock("interrupted"):
        pass

def announce():
    stayed = 0
    while stayed < 10:
        time.sleep(0.01)
        frame = sys._current_frames()[threading.main_thread().ident]
        stayed = stayed + 1 if "quorate_client" in frame.f_code.co_filename else 0
    print("waits", flush=True)

with Client(endpoints=sys.argv[1], timeout=600) as ledger:
    changes = ledger.watch("interrupted")
    print("connected", flush=True)
    input()
    for call in (lambda: ledger.put("a", "1"), lambda: ledger.value("a"), lambda: next(changes), lock):
        threading.Thread(target=announce).start()
        try:
            call()
        except KeyboardInterrupt:
            print("interrupted", flush=True)
    input()
    ledger.put("interrupted", "afterwards")
    assert next(changes)[1].value == b"afterwards"
"""


def test_ctrl_c_ends_a_waiting_call_while_other_threads_run(net: Net, relay: Relay) -> None:
    with net.python(_WAITING, relay.address) as process:
        assert process.stdout.readline() == "connected\n", process.stderr.read()
        relay.cut()
        print(file=process.stdin, flush=True)
        for call in ("put", "value", "watch", "lock"):
            assert process.stdout.readline() == "waits\n", process.stderr.read()
            begun = time.monotonic()
            process.send_signal(signal.SIGINT)
            assert process.stdout.readline() == "interrupted\n", process.stderr.read()
            within(1.5 if call == "lock" else 0.5, begun, call)
        relay.restore()
        assert (process.communicate("\n")[1], process.returncode) == ("", 0)


def test_cancelling_a_task_ends_a_waiting_call(net: Net, relay: Relay) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(**net.options(endpoints=[relay.address], timeout=600)) as client:
            changes = await client.watch("cancelled").begin()
            relay.cut()
            calls = {"put": client.put("a", "1"), "value": client.value("a"), "watch": anext(changes)}
            calls["lock"] = client.lock("cancelled").__aenter__()
            tasks = {name: asyncio.ensure_future(call) for name, call in calls.items()}
            assert not (await asyncio.wait(tasks.values(), timeout=0.3))[0]
            for name, task in tasks.items():
                begun = time.monotonic()
                task.cancel()
                await asyncio.wait([task], timeout=30)
                assert task.cancelled(), name
                within(1.5 if name == "lock" else 0.5, begun, name)
            relay.restore()
            await client.put("cancelled", "afterwards")
            assert (await anext(changes))[1].value == b"afterwards"

    asyncio.run(run())


@pytest.mark.parametrize("block", ["with ledger.writer() as writer:", "writer = ledger.writer()\nif True:"], ids=["with", "open"])
def test_ctrl_c_ends_a_writer_and_tells_of_its_writes(net: Net, relay: Relay, block: str) -> None:
    program = f"""
ledger = Client(endpoints=sys.argv[1], timeout=600)
{block}
    print(flush=True)
    input()
    for _ in range(20):
        writer.put("unsent", bytes(200_000))
    print(flush=True)
    while True:
        writer.put("unsent", bytes(200_000))
"""
    with net.python(program, relay.address) as process:
        assert process.stdout.readline()
        relay.cut()
        print(file=process.stdin, flush=True)
        assert process.stdout.readline()
        process.send_signal(signal.SIGINT)
        errors = process.communicate()[1]
    assert process.returncode == -signal.SIGINT, errors
    assert "IgnoredOutcomeWarning: of the writer's unchecked writes" in errors and "KeyboardInterrupt" in errors
