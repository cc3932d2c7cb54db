"""Tests the writer on a testnet."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent import futures
from typing import Any

import pytest
from conftest import Net, running_net, until
from relay import Relay

from quorate_client import (
    AsyncClient,
    Client,
    ClientError,
    Genesis,
    IgnoredOutcomeWarning,
    InputError,
    Key,
    NotCommittedError,
    NotSentError,
    Put,
    Refused,
    Unknown,
    WriteError,
)
from quorate_client.joining import MAX_BYTES
from quorate_client.transaction import operations

pytestmark = pytest.mark.filterwarnings("error::quorate_client.IgnoredOutcomeWarning")


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    with running_net(tmp_path_factory.mktemp("writer"), "--registry=closed") as net:
        yield net


def arguments(net: Net, **others: Any) -> dict[str, Any]:
    return {"genesis": net.directory / "genesis.toml", "key": net.directory / "keys/client.pem", "timeout": 60, **others}


@pytest.fixture
def client(net: Net) -> Iterator[Client]:
    with Client(**arguments(net)) as client:
        yield client


@pytest.fixture
def relay(net: Net) -> Iterator[Relay]:
    target = Genesis.read(net.directory / "genesis.toml").members[0].api.removeprefix("http://")
    with contextlib.closing(Relay(target)) as relay:
        yield relay


def entries(client: Client, topic: str) -> list[str]:
    return [one.entry.decode() for one in client.entries(topic)]


def start(net: Net, program: str, *more: str) -> subprocess.Popen[str]:
    """Starts a program in which `ledger` is a client. `more` names its gateways."""
    head = """
import os, signal, sys
from quorate_client import *
signal.signal(signal.SIGINT, signal.default_int_handler)
ledger = Client("genesis.toml", key="keys/client.pem", endpoints=sys.argv[1:], timeout=600)
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen([sys.executable, "-c", head + program, *more], cwd=net.directory, env=environment, text=True, **pipes)


def finish(process: subprocess.Popen[str]) -> tuple[int, str]:
    try:
        _, errors = process.communicate(timeout=60)
    finally:
        process.kill()
    return process.returncode, errors


def test_each_write_gets_its_own_result(client: Client) -> None:
    with client.writer() as writer:
        writes = [writer.put("ü", "1"), writer.put_for("ü".encode(), b"2", 600), writer.append("ü", "e"), writer.delete("none")]
        assert not writes[0].cancel()
        writer.flush()
        assert not futures.wait(writes, timeout=0).not_done
        results = [one.result() for one in writes]
        assert [(one.existed, one.index) for one in results] == [(False, None), (True, None), (None, 0), (False, None)]
    put = results[1]
    assert put.receipt.verify(client.trust).height == put.height
    assert operations(put.receipt.transaction.transaction.payload)[put.position] == Put("ü", "2")
    assert client.value("ü") == b"2"
    with pytest.raises(ClientError, match="was closed"):
        writer.put("k", "v")


def test_threads_share_transactions_and_keep_their_order(client: Client) -> None:
    def work(thread: int) -> list[Any]:
        writes = []
        for number in range(100):
            writer.put(f"thread/{thread}", str(number))
            writes.append(writer.append("threads", f"{thread} {number}"))
            if number % 40 == 0:
                writer.flush()
                assert writes[-1].done()
        return [one.result() for one in writes]

    with client.writer() as writer, futures.ThreadPoolExecutor(16) as pool:
        results = list(pool.map(work, range(16)))
    found = entries(client, "threads")
    assert len(found) == 1_600
    for thread, written in enumerate(results):
        assert [found[one.index] for one in written] == [f"{thread} {number}" for number in range(100)]
        assert [one.index for one in written] == sorted(one.index for one in written)
    assert list(client.items("thread/").values()) == [b"99"] * 16
    assert len({one.outcome.txid for written in results for one in written}) < 400


def test_asyncio_keeps_the_order_of_the_calls(net: Net) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(**arguments(net)) as client:
            async with client.writer() as writer:
                written = await asyncio.gather(*(writer.append("gathered", str(number)) for number in range(2_500)))
            assert [one.index for one in written] == list(range(2_500))
            assert len({one.outcome.txid for one in written}) == 3
            left_open = client.writer().put("left open", "v")
        assert left_open.done() and (await left_open).existed is False

    asyncio.run(run())


def test_bad_input_fails_alone_and_at_the_call(net: Net, client: Client) -> None:
    most = client.trust.genesis.max_transaction_bytes
    empty = client.sign([Put("large", "")])
    fits = most - len(empty.transaction.signed_bytes()) - len(empty.signature)
    with client.writer() as writer:
        writes = [writer.put("before", "v")]
        for call, message in (
            (lambda: writer.put("large", bytes(fits + 1)), f"may have {most} bytes, .* it has {most + 1}; split"),
            (lambda: writer.put("", "v"), "the key is empty"),
            (lambda: writer.delete("k" * 1_025), "the key is 1025 bytes"),
            (lambda: writer.append("t" * 256, "e"), "the topic's name is 256 bytes"),
            (lambda: writer.put("k", 7), "the value must be str or bytes, not int"),
            (lambda: writer.put("k", "\ud800"), "the value is not valid text"),
            (lambda: writer.put_for("k", "v", 0), "lasts_ms is 0"),
            (lambda: writer.put_for("k", "v", float("nan")), "a number of seconds"),
        ):
            with pytest.raises(InputError, match=message):
                call()
        writes += [writer.put("large", bytes(fits)), writer.put("after", "v")]
    assert [one.result().existed for one in writes] == [False] * 3
    with Client(**arguments(net, key=None)) as reader, pytest.raises(ClientError, match=r"no key.*key="):
        reader.writer()


def test_a_refused_key_fails_its_writes(net: Net) -> None:
    with Client(**arguments(net, key=Key.generate())) as stranger:
        with pytest.raises(NotSentError, match=r"'second' was not sent.*not registered") as caught, stranger.writer() as writer:
            first = writer.put("first", "v").exception()
            writer.put("second", "v")
        assert isinstance(first.outcome, Refused) and first.may_still_commit
        assert caught.value.code == first.code == "Q0402" and not caught.value.may_still_commit


def test_lost_connections_repeat_no_write(net: Net, client: Client, relay: Relay) -> None:
    with Client(**arguments(net, endpoints=[relay.address])) as far, far.writer() as writer:
        relay.drops_after = 1_000
        for number in range(3_000):
            write = writer.append("relayed", f"{number:100}")
            if number == 1_500:
                until(lambda: relay.drops_after is None)
            if number == 2_000:
                write.result()
            if number == 2_500:
                relay.reset()
    assert entries(client, "relayed") == [f"{number:100}" for number in range(3_000)]


def test_an_unknown_transaction_is_settled_before_later_writes(net: Net, client: Client, relay: Relay) -> None:
    with Client(**arguments(net, endpoints=[relay.address])) as far, far.writer() as writer:
        relay.cut("refused")
        far._client.timeout = 0.3
        unknown = writer.append("outage", "unknown").exception()
        assert isinstance(unknown, NotCommittedError) and isinstance(unknown.outcome, Unknown) and unknown.may_still_commit
        with pytest.raises(NotSentError, match=f"{unknown.outcome.txid.hex()} has no final outcome"):
            writer.append("outage", "not sent").result()
        far._client.timeout = 60
        relay.restore()
        assert writer.append("outage", "later").result().index == 1
    assert entries(client, "outage") == ["unknown", "later"]


def test_a_full_queue_blocks(net: Net, relay: Relay) -> None:
    value, writes = bytes(200_000), []
    fit = MAX_BYTES // len(value) + 1
    with Client(**arguments(net, endpoints=[relay.address])) as far, far.writer() as writer:
        relay.cut("refused")
        thread = threading.Thread(target=lambda: writes.extend(writer.put(f"full/{one}", value) for one in range(fit + 2)))
        thread.start()
        until(lambda: writer._joiner._waiters)
        assert len(writes) == fit
        relay.restore()
        thread.join()
    assert [one.result().existed for one in writes] == [False] * (fit + 2)


def test_a_callback_may_write_but_not_wait(net: Net, relay: Relay) -> None:
    found: futures.Future[Any] = futures.Future()

    def callback(_: object) -> None:
        again, errors = writer.append("callback", "again"), []
        for wait in (again.result, writer.flush, far.status, far.close):
            try:
                wait()
            except ClientError as error:
                errors.append(str(error))
        found.set_result((again, errors))

    with Client(**arguments(net, endpoints=[relay.address])) as far, far.writer() as writer:
        relay.cut("refused")
        writer.append("callback", "first").add_done_callback(callback)
        relay.restore()
        again, errors = found.result(60)
        assert again.result().index == 1
        assert ["a callback cannot wait" in error for error in errors] == [True] * 4


def test_closing_the_client_in_an_outage_tells_of_every_write(net: Net, relay: Relay) -> None:
    far = Client(**arguments(net, endpoints=[relay.address]))
    writer = far.writer()
    relay.cut("swallowed")
    far._client.timeout = 0.3
    writes = [writer.put("closed", bytes(200_000)) for _ in range(5)]
    with pytest.warns(IgnoredOutcomeWarning, match="4 had no effect and 1 may still commit"):
        far.close()
    assert all(one.done() for one in writes)
    for call in (lambda: writer.put("k", "v"), far.writer):
        with pytest.raises(ClientError, match="was closed"):
            call()
    with pytest.raises(WriteError, match="may still commit"):
        writer.close()


@pytest.mark.parametrize("block", ["with ledger.writer() as writer:", "writer = ledger.writer()\nif True:"])
def test_ctrl_c_ends_a_stream_and_tells_of_its_writes(net: Net, relay: Relay, block: str) -> None:
    program = f"""
{block}
    print(flush=True)
    input()
    for _ in range(20):
        writer.put("interrupted", bytes(200_000))
    print(flush=True)
    while True:
        writer.put("interrupted", bytes(200_000))
"""
    process = start(net, program, relay.address)
    assert process.stdout.readline()
    relay.cut("refused")
    print(file=process.stdin, flush=True)
    assert process.stdout.readline()
    process.send_signal(signal.SIGINT)
    code, errors = finish(process)
    assert code == -signal.SIGINT, errors
    assert "IgnoredOutcomeWarning: of the writer's unchecked writes" in errors and "KeyboardInterrupt" in errors


def test_a_program_that_forks_and_never_closes_writes_once(net: Net, client: Client) -> None:
    program = """
writer = ledger.writer()
writer.append("forked", "before")
writer.flush()
if os.fork() == 0:
    try:
        writer.append("forked", "inherited")
    except ClientError:
        with ledger.writer() as own:
            own.append("forked", "child")
    sys.exit()
assert os.wait()[1] == 0
writer.append("forked", "at exit")
"""
    code, errors = finish(start(net, program))
    assert code == 0, errors
    assert entries(client, "forked") == ["before", "child", "at exit"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists the threads of a process")
def test_no_thread_of_grpc_runs_during_a_fork(net: Net) -> None:
    program = """
from quorate_client import forks
for _ in range(30):
    with ledger.writer() as writer:
        writer.put("forked", "again")
    assert forks._core_threads()
    if os.fork() == 0:
        os._exit(0)
    assert not forks._core_threads()
    os.wait()
"""
    code, errors = finish(start(net, program))
    assert code == 0, errors
