"""Tests streams of blocks, changes and past writes on a testnet."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from concurrent import futures
from itertools import islice
from typing import Any

import pytest
from conftest import Net, until
from relay import Relay

from quorate_client import (
    AsyncClient,
    BlocksError,
    Cas,
    Client,
    Committed,
    Delete,
    Entry,
    Expire,
    Genesis,
    InputError,
    Put,
    Receipt,
    Trust,
)

pytestmark = pytest.mark.filterwarnings("error::quorate_client.IncompleteWarning")


def test_changes_and_entries_in_order(net: Net, relay: Relay) -> None:
    genesis = Genesis.read(net.directory / "genesis.toml")
    # Nothing listens at the first endpoint, so the client must fall back to the others.
    relay.cut()
    endpoints = [relay.address, *(member.api for member in genesis.members)]
    with Client(genesis, key=net.directory / "keys" / "client.pem", endpoints=endpoints) as client:
        first = client.put("watched", "1")
        assert isinstance(first, Committed)
        client.execute([Put(b"watched", b"2"), Put(b"watched", b"3")])
        client.append("log", "entry")
        client.delete("watched")
        client.execute([Delete(b"watched")])
        last = client.put("end", "")
        assert isinstance(last, Committed)
        found, entries, heights = [], [], []
        for block in client.blocks(first.height):
            heights.append(block.header.height)
            found += [change.value for change in block.changes() if change.key == b"watched"]
            entries += block.appended()
            if block.header.height == last.height:
                break
        assert found == [b"1", b"3", None], "the last change of each transaction; deleting an absent key changes nothing"
        assert heights == list(range(first.height, last.height + 1))
        assert [entry for entry in entries if entry.topic == b"log"] == [Entry(b"log", 0, b"entry", entries[0].txid)]


def test_a_waiting_reader_gets_the_next_block(net: Net) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(net.directory / "genesis.toml", key=net.directory / "keys" / "client.pem") as client:
            newest = (await client.block()).header.height
            blocks = client.blocks(newest + 1)
            # A cancelled wait must not lose the next block.
            with pytest.raises(TimeoutError):
                while True:
                    async with asyncio.timeout(0.5):
                        await anext(blocks)
            waiting = asyncio.ensure_future(anext(blocks))
            put = await client.put("later", "1")
            assert isinstance(put, Committed)
            assert (await waiting).header.height <= put.height
            blocks.close()

    asyncio.run(run())


def test_the_last_change_of_a_key_decides_its_place(client: Client) -> None:
    found = client.block(client.execute([Put(b"a", b"1"), Put(b"b", b"1"), Delete(b"a")]).height).changes()
    assert [(change.key, change.value) for change in found] == [(b"b", b"1"), (b"a", None)]


def test_cancelled_waits_and_closing_lose_no_change(net: Net) -> None:
    async def run() -> None:
        async with await AsyncClient.connect(**net.options()) as client, asyncio.timeout(60):
            changes, found = await client.watch("cancelled").begin(), []

            async def write() -> None:
                for number in range(20):
                    await client.put("cancelled", str(number))

            writing = asyncio.create_task(write())
            while len(found) < 20:
                waiting = asyncio.ensure_future(anext(changes))
                await asyncio.wait([waiting], timeout=0.001)
                if not waiting.cancel():
                    found.append(int(waiting.result()[1].value))
                    if len(found) % 7 == 0:
                        changes.close()
            await writing
            assert found == list(range(20))

    asyncio.run(run())


def test_a_watch_and_a_write_outlast_an_outage_within_the_timeout(net: Net, relay: Relay) -> None:
    with Client(**net.options(endpoints=[relay.address])) as far, futures.ThreadPoolExecutor(2) as pool:
        changes = far.watch("brief")
        relay.cut()
        change, write = pool.submit(next, changes), pool.submit(far.put, "brief", "during")
        assert not futures.wait([change, write], timeout=0.5).done
        relay.restore()
        assert change.result(60)[1].txid == write.result(60).txid


def test_a_loop_goes_on_after_an_outage(net: Net, client: Client, relay: Relay) -> None:
    with Client(**net.options(endpoints=[relay.address], timeout=3)) as far:
        changes = far.watch("outage", client.put("outage", "before").height)
        assert next(changes)[1].value == b"before"
        relay.cut()
        client.put("outage", "during")
        with pytest.raises(BlocksError, match=relay.address):
            next(changes)
        relay.restore()
        far.execute([Put(b"outage", b"after")], timeout=60)
        assert [change.value for _, change in islice(changes, 2)] == [b"during", b"after"]
        changes.close()
        assert list(changes) == []


def test_a_watch_that_starts_in_the_past_has_the_expiry_of_an_earlier_key(client: Client) -> None:
    start = client.put_for("w/dead", "", 0.001).height + 1
    until(lambda: client.value("w/dead") is None)
    back = client.put("w/dead", "back")
    changes = client.watch("w/", start)
    (height, expiry), (_, put) = islice(changes, 2)
    assert (expiry.key, expiry.expired, put.txid, changes.unproven) == (b"w/dead", True, back.txid, [])
    assert next(client.blocks(height)).expired == (expiry,)

    proven = client.watch("w/", start, guarantee="proven")
    assert (next(proven), proven.unproven) == ((back.height, put), ["completeness"])
    assert next(client.blocks(height, guarantee="proven")).expired == ()
    with pytest.raises(InputError, match="'current' or 'proven'"):
        client.watch("w/", guarantee="local")


@pytest.mark.parametrize("guarantee", ["current", "proven"])
def test_a_watch_of_a_topic_has_its_new_entries(client: Client, guarantee: Any) -> None:
    client.append(guarantee, "old")
    entries = client.watch_topic(guarantee, guarantee=guarantee)
    client.append(f"{guarantee} too", "other")
    new = client.append(guarantee, "new")
    entry, sender = next(entries), new.receipt.transaction.transaction.sender
    assert (entry, entry.height, entry.sender) == (Entry(guarantee.encode(), 1, b"new", new.txid), new.height, sender)


def test_who_wrote_what(net: Net) -> None:
    genesis = Genesis.read(net.directory / "genesis.toml")
    with Client(genesis, key=net.directory / "keys" / "client.pem") as ledger:
        ledger.put("priced", "1").committed()
        ledger.execute([Cas(b"priced", b"1", b"2"), Expire(b"priced", 1)]).committed()
        ledger.put_if_absent("unpriced", "1").committed()
        while ledger.value("priced") is not None:
            time.sleep(0.02)
        ledger.execute([Put(b"priced", b"3")]).committed()
        ledger.delete("priced").committed()
        every = list(ledger.history("priced"))
        assert [one.how for one in every] == ["delete", "put", "expire", "cas", "put"]
        assert [one.value for one in every] == [None, b"3", None, b"2", b"1"]
        assert [one.created for one in every] == [False, True, False, False, True]
        assert ledger.names([every[0].sender, bytes(32)]) == {every[0].sender: "client"}
        for position, one in enumerate(every):
            assert list(ledger.history("priced", before=(one.height, one.index))) == every[position + 1 :]

        for entry in ("a", "b", "c"):
            ledger.append("told", entry).committed()
        told = list(ledger.topic_history("told"))
        assert [(one.place, one.value) for one in told] == [(2, b"c"), (1, b"b"), (0, b"a")]
        assert list(ledger.topic_history("told", before=1)) == told[2:]
        outcome = ledger.outcome(told[0].txid).committed()
        assert Receipt.from_json(outcome.receipt.to_json()).verify(Trust.of(genesis)).height == told[0].height


@pytest.fixture(scope="module")
def long_topic(net: Net) -> int:
    """Fills the topic `long`, and returns its length."""
    with Client(**net.options()) as client, client.writer() as writer:
        for number in range(6_000):
            writer.append("long", str(number))
    return 6_000


@pytest.mark.parametrize("kind", [KeyboardInterrupt, TimeoutError])
def test_an_exception_at_any_step_of_a_stream_loses_no_page(client: Client, long_topic: int, kind: type[BaseException]) -> None:
    """The handler of a signal can raise after any call. Only an item that is being returned may then get lost."""
    steps = 0

    def interrupt(frame: Any, event: str, function: Any) -> None:
        nonlocal steps
        if event == "c_return" and function.__name__ in ("page", "result") and frame.f_code.co_name in ("_ask", "_take"):
            steps += 1
            if steps in (3, 5, 9):
                raise kind

    entries, found = client.iter_entries("long"), []
    while len(found) < long_topic:
        with contextlib.suppress(kind):
            sys.setprofile(interrupt)
            try:
                found.append(next(entries).place)
            finally:
                sys.setprofile(None)
    assert found == list(range(long_topic)) and steps > 5


def test_threads_that_share_a_stream_get_each_item_once(client: Client, long_topic: int) -> None:
    entries, usual = client.iter_entries("long"), sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with futures.ThreadPoolExecutor(4) as pool:
            shares = list(pool.map(lambda _: [entry.place for entry in entries], range(4)))
    finally:
        sys.setswitchinterval(usual)
    assert sorted(place for share in shares for place in share) == list(range(long_topic))
