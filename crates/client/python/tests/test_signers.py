"""Tests signers that are written in Python."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent import futures
from pathlib import Path
from typing import Any

import pytest
from conftest import Net, entries

from quorate_client import Append, AsyncClient, Client, Key, SignerError

KEY = Key.generate()


class Service:
    public, name = KEY.public, "the key service"

    def __init__(self, sign: Callable[[bytes], Any]) -> None:
        self.sign = sign


def test_a_slow_signer_blocks_neither_the_event_loop_nor_reads(net: Net) -> None:
    asked, may_answer = threading.Semaphore(0), threading.Event()

    def sign(message: bytes) -> bytes:
        asked.release()
        assert may_answer.wait(60)
        return KEY.sign(message)

    async def run() -> None:
        async with await AsyncClient.connect(**net.options(key=Service(sign))) as client:
            writes = asyncio.gather(*(client.append("slow", "") for _ in range(10)))
            for _ in range(4):
                assert await asyncio.to_thread(asked.acquire, timeout=60)
            assert await client.value("slow") is None
            assert not asked.acquire(blocking=False), "at most four threads sign at once"
            may_answer.set()
            assert sorted(one.outputs[0].index for one in await writes) == list(range(10))

    asyncio.run(run())


def test_a_signer_that_hangs_fails_the_call_and_its_late_answer_is_not_sent(net: Net, client: Client) -> None:
    may_answer = threading.Event()
    signer = Service(lambda message: may_answer.wait(60) and KEY.sign(message))
    with Client(**net.options(key=signer, timeout=3)) as hasty:
        with pytest.raises(SignerError, match="the key service"):
            hasty.append("hung", "late")
        with pytest.raises(SignerError, match=r"the key service.*300ms"):
            hasty.execute([Append(b"hung", b"later")], timeout=0.3)
        may_answer.set()
        hasty.execute([Append(b"hung", b"next")], timeout=60)
    assert entries(client, "hung") == ["next"]


def test_a_signer_that_hangs_does_not_keep_the_process_alive(net: Net) -> None:
    program = """
InPython.sign = lambda self, message: threading.Event().wait()
with Client(key=InPython(), timeout=3) as ledger:
    try:
        ledger.execute([])
    except SignerError:
        print("failed")
"""
    with net.python(program) as process:
        assert (process.communicate(), process.returncode) == (("failed\n", ""), 0)


@pytest.mark.parametrize(
    "failure", [OSError("the service is down"), KeyError(), SystemExit(3), asyncio.CancelledError()], ids=repr
)
def test_the_exception_of_a_signer_is_the_cause(net: Net, failure: BaseException) -> None:
    def fail(_: bytes) -> bytes:
        raise failure

    def lock() -> None:
        with client.lock("raised", wait=3):
            pass

    with Client(**net.options(key=(signer := Service(fail)))) as client:
        # More failures than the signer has threads.
        for call in [lambda: client.put("raised", ""), lambda: client.sign([]), lock] * 2:
            with pytest.raises(SignerError, match="the key service") as caught:
                call()
            assert caught.value.__cause__ is failure
        signer.sign = KEY.sign
        assert client.put("raised", "")


def test_calls_that_fail_together_keep_their_own_causes(net: Net) -> None:
    together = threading.Barrier(4)

    def fail(message: bytes) -> bytes:
        together.wait(60)
        raise OSError(next(name for name in names if name.encode() in message))

    names = [f"request {number}" for number in range(4)]
    with Client(**net.options(key=Service(fail))) as client, futures.ThreadPoolExecutor(4) as pool:
        calls = [pool.submit(client.put, name, "") for name in names]
        assert [str(call.exception().__cause__) for call in calls] == names


@pytest.mark.parametrize("sign", [Key.generate().sign, lambda _: b"short", lambda _: None], ids=["other key", "short", "none"])
def test_a_wrong_signature_is_not_sent(net: Net, tmp_path: Path, sign: Callable[[bytes], Any]) -> None:
    with Client(**net.options(key=Service(sign), sessions=tmp_path)) as client:
        with pytest.raises(SignerError, match=r"the key service.*signature"):
            client.put("wrong", "")
        assert client.session.pending() == [] and client.value("wrong") is None
