"""Tests the writer on a testnet."""

from __future__ import annotations

import asyncio
import pickle
import sys
import threading
from collections.abc import Iterator
from concurrent import futures
from typing import Any

import pytest
from conftest import Net, entries, running_net, until
from relay import Relay

from quorate_client import (
    AsyncClient,
    Client,
    ClientError,
    IgnoredOutcomeWarning,
    InputError,
    Key,
    NotCommittedError,
    NotSentError,
    Put,
    Refused,
    SignerError,
    Unknown,
    WriteError,
)

pytestmark = pytest.mark.filterwarnings("error::quorate_client.IgnoredOutcomeWarning")
BAD = b"a bad value"


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    with running_net(tmp_path_factory.mktemp("writer"), "--registry=closed") as net:
        yield net


class Picky:
    """A signer that fails the transactions which contain `BAD`, and signs only while `flows` is set."""

    def __init__(self, net: Net) -> None:
        self._key, self.asked, self.flows = Key.read(net.options()["key"]), threading.Event(), threading.Event()
        self.public = self._key.public
        self.flows.set()

    def sign(self, message: bytes) -> bytes:
        self.asked.set()
        assert self.flows.wait(60)
        if BAD in message:
            raise OSError("this is not signed")
        return self._key.sign(message)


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
    operations = [operation for _, txid, operation, _ in client.block(put.height).committed() if txid == put.outcome.txid]
    assert operations[put.position] == Put("ü", "2")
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
        async with await AsyncClient.connect(**net.options()) as client:
            async with client.writer() as writer:
                written = await asyncio.gather(*(writer.append("gathered", str(number)) for number in range(2_500)))
            assert [one.index for one in written] == list(range(2_500))
            assert len({one.outcome.txid for one in written}) < 250
            left_open = client.writer().put("left open", "v")
        assert left_open.done() and (await left_open).existed is False

    asyncio.run(run())


def test_bad_input_fails_alone_and_at_the_call(net: Net, client: Client) -> None:
    most = client.trust.genesis.max_transaction_bytes
    empty = client.sign([Put("large", "")])
    fits = most - len(empty.transaction.signed_bytes()) - len(empty.signature)
    with client.writer(stop_on_failure=False) as writer:
        writes = [writer.put("before", "v")]
        for call, message in (
            (lambda: writer.put("large", bytes(fits + 1)), f"is {most + 1} bytes; at most {most} are allowed; split"),
            (lambda: writer.put("", "v"), "the key.* is empty"),
            (lambda: writer.delete("k" * 1_025), "the key.* is 1025 bytes"),
            (lambda: writer.append("t" * 256, "e"), "the topic.* is 256 bytes"),
            (lambda: writer.put("k", 7), "the value must be str or bytes, not int"),
            (lambda: writer.put("k", "\ud800"), "the value is not valid text"),
            (lambda: writer.put_for("k", "v", 0), "is 0"),
            (lambda: writer.put_for("k", "v", float("nan")), "a number of seconds"),
        ):
            with pytest.raises(InputError, match=message):
                call()
        writes += [writer.put("large", bytes(fits)), writer.put("after", "v")]
    assert [one.result().existed for one in writes] == [False] * 3
    with Client(**net.options(key=None)) as reader, pytest.raises(ClientError, match=r"no key.*key="):
        reader.writer()


def test_a_refused_key_fails_its_writes(net: Net) -> None:
    with Client(**net.options(key=Key.generate())) as stranger:
        writer = stranger.writer(stop_on_failure=False)
        with pytest.raises(NotSentError, match=r"'second' was not sent.*not registered") as caught, writer:
            first = writer.put("first", "v").exception()
            writer.put("second", "v")
        assert isinstance(first.outcome, Refused) and first.may_still_commit
        assert caught.value.code == first.code == "Q0402" and not caught.value.may_still_commit


def test_a_full_queue_blocks(net: Net, relay: Relay) -> None:
    value, writes = bytes(200_000), []
    fit = (8 << 20) // len(value) + 1
    with Client(**net.options(endpoints=[relay.address])) as far, far.writer() as writer:
        relay.cut()
        thread = threading.Thread(target=lambda: writes.extend(writer.put(f"full/{one}", value) for one in range(fit + 2)))
        thread.start()
        until(lambda: len(writes) >= fit)
        thread.join(0.3)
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

    with Client(**net.options(endpoints=[relay.address])) as far, far.writer() as writer:
        relay.cut()
        writer.append("callback", "first").add_done_callback(callback)
        relay.restore()
        again, errors = found.result(60)
        assert again.result().index == 1
        assert ["a callback cannot wait" in error for error in errors] == [True] * 4


def test_drain_waits_for_room(net: Net) -> None:
    async def run(signer: Picky) -> None:
        async with await AsyncClient.connect(**net.options(key=signer)) as client, client.writer() as writer:
            signer.flows.clear()
            writes = [writer.put("drained", "") for _ in range(8_191)]
            await writer.drain()
            writer.put("drained", "")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(writer.drain(), 0.05)
            signer.flows.set()
            await writer.drain()
            assert writes[0].done()

    asyncio.run(run(Picky(net)))


def test_closing_the_client_in_an_outage_tells_of_every_write(net: Net, relay: Relay) -> None:
    far = Client(**net.options(endpoints=[relay.address], timeout=3))
    writer = far.writer()
    relay.cut()
    writes = [writer.put("closed", bytes(200_000)) for _ in range(5)]
    with pytest.raises(NotCommittedError, match="4 had no effect and 1 may still commit") as caught:
        far.close()
    assert isinstance(caught.value, WriteError) and isinstance(caught.value.outcome, Unknown) and caught.value.may_still_commit
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)
    assert all(one.done() for one in writes)
    for call in (lambda: writer.put("k", "v"), far.writer):
        with pytest.raises(ClientError, match="was closed"):
            call()


def test_each_failure_reaches_the_program(net: Net) -> None:
    with Client(**net.options(key=Picky(net))) as client:
        with pytest.raises(WriteError, match="the key 'unseen'"), client.writer(stop_on_failure=False) as writer:
            assert writer.put("seen", BAD).exception().name == b"seen"
            writer.put("unseen", BAD)

        # More failures than the writer keeps, of which the program checks all, or all but one.
        with client.writer(stop_on_failure=False) as writer:
            assert all([one.exception() for one in [writer.put("k", BAD) for _ in range(40)]])
        with pytest.raises(WriteError), client.writer(stop_on_failure=False) as writer:
            writes = [writer.put("k", BAD) for _ in range(40)]
            assert all([one.exception() for one in writes[:30] + writes[31:]])

        with client.writer(stop_on_failure=False) as writer:
            assert writer.put("k", BAD).exception()
            with pytest.raises(WriteError):
                writer.flush()
            writer.flush()

        warning = pytest.warns(IgnoredOutcomeWarning, match="1 had no effect and 0 may still commit")
        with warning, pytest.raises(KeyError), client.writer(stop_on_failure=False) as writer:
            futures.wait([writer.put("k", BAD)])
            good = writer.put("after a failure", "v")
            raise KeyError
        assert good.result(0).existed is False


def test_a_writer_stops_at_its_first_failure(net: Net) -> None:
    with Client(**net.options(key=(signer := Picky(net)))) as client:
        with client.writer() as writer:
            writer.append("stopped", "before").result()
            signer.flows.clear()
            signer.asked.clear()
            first = writer.append("stopped", BAD)
            assert signer.asked.wait(60)
            second = writer.append("stopped", "after")
            signer.flows.set()
            bad, after = first.exception(), second.exception()
            assert isinstance(bad.__cause__, SignerError) and isinstance(bad.__cause__.__cause__, OSError)
            assert isinstance(after, NotSentError) and after.__cause__ is bad
            assert after.code == bad.code and "a new writer" in str(after)
            with pytest.raises(NotSentError):
                writer.append("stopped", "later")
        with client.writer() as writer:
            writer.append("stopped", "valid")
            with pytest.raises(InputError):
                writer.put("", "v")
            with pytest.raises(NotSentError, match=r"the key.* is empty"):
                writer.append("stopped", "later")
        assert entries(client, "stopped") == ["before", "valid"]


def test_cancelling_a_wait_leaves_the_write_in_its_place(net: Net) -> None:
    async def run(signer: Picky) -> None:
        async with await AsyncClient.connect(**net.options(key=signer)) as client, client.writer() as writer:
            signer.flows.clear()
            writes = [writer.append("t", str(number)) for number in range(3)]
            for waiting in (writes[0], asyncio.gather(*writes), writer.flush()):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(waiting, 0.01)
            writes.append(writer.append("t", "3"))
            signer.flows.set()
            assert [one.index for one in await asyncio.gather(*reversed(writes))] == [3, 2, 1, 0]

    asyncio.run(run(Picky(net)))


def test_a_cancelled_body_gives_up_what_is_not_in_flight(net: Net, relay: Relay) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(**net.options(endpoints=[relay.address])) as client:
            relay.cut()
            with pytest.warns(IgnoredOutcomeWarning, match="had no effect"), pytest.raises(TimeoutError):
                async with asyncio.timeout(0.1), client.writer() as writer:
                    writes = [writer.append("cancelled", bytes(200_000)) for _ in range(20)]
                    await asyncio.Event().wait()
            with pytest.raises(NotSentError, match="interrupted"):
                await writes[-1]
            relay.restore()
            results = await asyncio.gather(*writes, return_exceptions=True)
            written = [one for one in results if not isinstance(one, NotSentError)]
            assert (await client.append("cancelled", "")).outputs[0].index == len(written)

    asyncio.run(run())


def test_a_callback_that_exits_stops_no_other_write(net: Net, relay: Relay) -> None:
    with Client(**net.options(endpoints=[relay.address])) as client, client.writer() as writer:
        relay.cut()
        writer.put("exit", "1").add_done_callback(lambda _: sys.exit(1))
        relay.restore()
        assert writer.put("exit", "2").result(timeout=60).existed
