"""Tests a client in a process that forks after creating it. These tests need no ledger."""

from __future__ import annotations

import os
import subprocess
import sys

from conftest import answering, example_genesis

_PROGRAM = """
import asyncio, os, signal, sys, threading
from conftest import example_genesis
from quorate_client import Client, ClientError, Key

ledger = Client(example_genesis(), key=Key.generate(), endpoints=[sys.argv[1]], timeout=3)
session = ledger.sign([]).transaction.session

def fork(check):
    child = os.fork()
    if child == 0:
        # If the check hangs, this signal ends the child.
        signal.alarm(20)
        os._exit(0 if check() else 1)
    assert os.waitpid(child, 0)[1] == 0, check
    assert ledger.get_local("a").height == 7

def works():
    own = ledger.sign([]).transaction.session
    return ledger.get_local("a").height == 7 and own != session

def refuses():
    try:
        ledger.get_local("a")
    except ClientError as error:
        return "forked" in str(error)

try:
    ledger.get_current("a")
except ClientError as error:
    # Hold on to the exception during the forks, as a real program might. The test checks that the
    # exception's traceback does not keep the connection alive.
    kept = error
fork(works)
fork(works)
running, end = threading.Event(), threading.Event()

async def wait():
    running.set()
    while not end.is_set():
        await asyncio.sleep(0.01)

other = threading.Thread(target=lambda: ledger._loop.run(wait()))
other.start()
running.wait()
fork(refuses)
end.set()
other.join()
fork(works)
assert ledger.sign([]).transaction.session == session
ledger.close()
"""


def test_a_client_works_in_a_child_or_refuses_at_once() -> None:
    with answering(example_genesis().ledger) as address:
        program = [sys.executable, "-c", _PROGRAM, address]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        done = subprocess.run(program, capture_output=True, text=True, timeout=60, env=environment)
    assert done.returncode == 0, done.stderr
