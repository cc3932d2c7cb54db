"""Tests that lists show one moment and that watches report every expiry, or that they say otherwise."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import time
from collections.abc import Awaitable, Callable
from itertools import islice, takewhile
from pathlib import Path
from typing import Any

import pytest
from conftest import Net, _wait_for_port, new_net
from test_lies import connect, gateways, lying

import quorate_client.lists
import quorate_client.resuming
from quorate_client import Append, AsyncClient, Client, ClientError, Delete, Expire, IncompleteWarning, Put

pytestmark = pytest.mark.filterwarnings("error::quorate_client.IncompleteWarning")


def between_pages(net: Net, change: Callable[[], object], read: Callable[[AsyncClient], Awaitable[Any]], **options: Any) -> Any:
    """Returns the result of `read`. After the first page, `change` runs, and the gateway executes it."""

    async def run() -> Any:
        async with await AsyncClient.connect(net.directory / "genesis.toml", **options) as client:
            ask, changed = client.ask_local, list[asyncio.Future[Any]]()

            async def interrupted(gateway: Any, **query: Any) -> Any:
                if not changed:
                    answer = await ask(gateway, **query)
                    changed.append(asyncio.ensure_future(asyncio.to_thread(change)))
                    return answer
                height = (await asyncio.shield(changed[0])).height
                while (answer := await ask(gateway, **query)).height < height:
                    await asyncio.sleep(0.01)
                return answer

            client.ask_local = interrupted
            return await read(client)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(quorate_client.lists, "_PAGE", 3)
        patch.setattr(quorate_client.lists, "_PATIENCE_S", 60)
        return asyncio.run(run())


def outlive(client: Client, key: str) -> None:
    """Waits until `key` has expired."""
    while client.value(key) is not None:
        time.sleep(0.05)


@pytest.mark.parametrize("call", ["items", "keys"])
def test_a_list_shows_one_moment(net: Net, call: str) -> None:
    def key(name: str) -> bytes:
        return f"{call}/{name}".encode()

    with connect(net) as writer:
        writer.execute([Put(key(name), name) for name in ("a-job", "b", "c", "d", "e", "f")]).committed()
        writer.execute([Expire(key("c"), 600_000)]).committed()

        def change() -> object:
            writer.execute([Delete(key("a-job")), Put(key("z-job"), "job"), Put("outside", ""), Expire(key("b"), 1)]).committed()
            outlive(writer, key("b").decode())
            return writer.execute([Put(key("a"), "new"), Put(key("c"), "new")]).committed()

        found = between_pages(net, change, lambda client: getattr(client, call)(key("")))
        assert list(found) == [key(name) for name in ("a", "c", "d", "e", "f", "z-job")]
        assert found == getattr(writer, call)(key(""))
        assert found.is_snapshot and found.height >= writer.get_current(key("a")).written


def test_a_list_of_topics_shows_one_moment(net: Net) -> None:
    with connect(net) as writer:
        writer.execute([Append(f"t/{name}", "") for name in "bcdef"]).committed()
        found = between_pages(net, lambda: writer.execute([Append("t/a", ""), Append("t/z", "")]), lambda one: one.topics("t/"))
    assert found == [f"t/{name}".encode() for name in "abcdefz"] and found.is_snapshot


def test_a_list_says_that_it_mixes_moments(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    def from_the_future(page: Any) -> None:
        page.height += 0 if page.more else 1_000_000

    monkeypatch.setattr(quorate_client.lists, "_PAGE", 2)
    monkeypatch.setattr(quorate_client.lists, "_PATIENCE_S", 60)
    first, *others = gateways(net)
    with connect(net) as writer:
        writer.execute([Put(f"mixed/{name}", "") for name in "abc"]).committed()
    with lying(first, "ReadLocal", from_the_future) as liar, connect(net, endpoints=[liar.address, *others], timeout=3) as client:
        monkeypatch.setattr(client._client, "honest_first", lambda: client._client.gateways[:1])
        with pytest.warns(IncompleteWarning, match="the list mixes the states of blocks"):
            found = client.keys("mixed/")
    assert len(found) == 3 and not found.is_snapshot


def test_a_list_of_clients_is_read_until_it_holds_still(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    def reads(*names: str) -> None:
        left = iter(names)

        async def read_access(*_: object) -> list[Any]:
            page = quorate_client.wire.message("Access")
            return [page(height=1), page(height=2, clients=[{"key": bytes(32), "name": next(left)}])]

        monkeypatch.setattr("quorate_client.snapshots.read_access", read_access)

    with connect(net) as client:
        assert client.clients().is_snapshot
        reads("a", "b", "b")
        found = client.clients()
        assert ([one.name for one in found], found.is_snapshot) == (["b"], True)
        reads("a", "b", "c", "d")
        with pytest.warns(IncompleteWarning, match="keeps changing"):
            assert not client.clients().is_snapshot


def stopped_watcher(client: Client, prefix: str) -> int:
    """Returns a height at which the key `dead` was alive. Its expiry was set earlier, and it has left the state."""
    client.put_for(f"{prefix}gone", "", 0.001).committed()
    outlive(client, f"{prefix}gone")
    client.put_for(f"{prefix}dead", "", 600).committed()
    client.put_for(f"{prefix}renewed", "", 600).committed()
    client.put(f"{prefix}renewed", "for ever").committed()
    while True:
        client.put_for(f"{prefix}dead", "", 1.5).committed()
        for _ in range(3):
            client.put("other", "").committed()
        start = client.put(f"{prefix}start", "").committed().height
        if client.value(f"{prefix}dead") is not None:
            break
    outlive(client, f"{prefix}dead")
    client.put(f"{prefix}dead", "back").committed()
    return start


def test_a_resumed_watch_reports_an_expiry_or_says_that_it_may_not(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    with connect(net) as client:
        start = stopped_watcher(client, "w/")

        def seen(count: int, **options: Any) -> tuple[list[tuple[bytes, bool]], bool]:
            changes = client.watch("w/", start, **options)
            found = [(change.key, change.expired) for _, change in islice(changes, count)]
            changes.close()
            return found, changes.may_miss_expiries

        every = [(b"w/start", False), (b"w/dead", True), (b"w/dead", False)]
        assert seen(3) == (every, False)
        monkeypatch.setattr(quorate_client.resuming, "LOOK_BACK", 2)
        with pytest.warns(IncompleteWarning, match=f"may miss the expiry of a key that was set before block {start - 2}"):
            assert seen(2) == (every[::2], True)
        assert seen(3, look_back=start) == (every, False)
        assert seen(2, look_back=0) == (every[::2], True)

        live = client.watch("w/")
        client.put("w/live", "").committed()
        assert (next(live)[1].key, live.may_miss_expiries) == (b"w/live", False)


def test_a_resumed_watch_needs_no_earlier_blocks_while_the_state_has_every_key(net: Net) -> None:
    with connect(net) as client:
        client.put_for("kept/a", "", 600).committed()
        start = client.put("kept/start", "").committed().height
        client.put("other", "").committed()
        changes = client.watch("kept/", start, look_back=1)
        assert (next(changes)[1].key, changes.may_miss_expiries) == (b"kept/start", False)


def test_a_watch_says_that_it_got_no_expiry_times(net: Net) -> None:
    with connect(net) as writer:
        height = [writer.put("unlisted", "").committed().height for _ in range(3)][-1]
    with (
        lying(gateways(net)[0], "ReadList", lambda answer: answer.Clear()) as liar,
        connect(net, endpoints=[liar.address]) as client,
        pytest.warns(IncompleteWarning, match="may miss"),
    ):
        assert next(client.watch("unlisted", height, look_back=1))[0] == height


def test_one_liar_can_neither_hide_nor_invent_an_expiry(net: Net) -> None:
    def swapped(page: Any) -> None:
        del page.entries[:]
        page.entries.add(key=b"lied/stays", height=stays, expires_ms=int(time.time() * 1_000) + 200)

    first, second, *_ = gateways(net)
    with (
        connect(net) as writer,
        lying(first, "ReadLocal", swapped) as liar,
        connect(net, endpoints=[liar.address, second]) as client,
    ):
        stays = writer.put("lied/stays", "").committed().height
        writer.put_for("lied/goes", "", 2).committed()
        changes = client.watch("lied/")
        is_in_time = writer.value("lied/goes") is not None
        outlive(writer, "lied/goes")
        writer.put("lied/end", "").committed()
        expired = [change.key for _, change in takewhile(lambda one: one[1].key != b"lied/end", changes) if change.expired]
        assert expired == [b"lied/goes"] or (expired == [] and not is_in_time)


def test_a_read_waits_for_block_1(tmp_path: Path) -> None:
    net = new_net(tmp_path)
    # Without their primary, these members say for some seconds that they have no block.
    run = [net.program, "node", "run", "--dir"]
    nodes = [subprocess.Popen([*run, net.directory / f"node{at}"], stderr=subprocess.DEVNULL) for at in (1, 2, 3)]
    try:
        for address in gateways(net)[1:]:
            _wait_for_port(int(address.rpartition(":")[2]))
        with connect(net, timeout=60) as client:
            assert client.get_current("a").height == 1
            assert list(client.applications()) == ["kv", "coord"]
    finally:
        for node in nodes:
            node.terminate()
            node.wait()


def test_a_watch_can_begin_before_the_first_block(tmp_path: Path) -> None:
    net = new_net(tmp_path, "-n", "1", "--allow-crash-only", "--first-rules")
    # Only a ledger of an older format runs without a block, and `testnet up` would commit a transaction.
    node = subprocess.Popen([net.program, "node", "run", "--dir", net.directory / "node0"], stderr=subprocess.DEVNULL)
    try:
        end = time.monotonic() + 60
        while True:
            with contextlib.suppress(ClientError), connect(net) as client:
                if client.get_local("a").height == 0:
                    break
            assert time.monotonic() < end, "the node does not answer"
            time.sleep(0.1)
        with connect(net, timeout=60) as client:
            changes = client.watch()
            client.put("a", "1").committed()
            assert next(changes)[1].key == b"a"
    finally:
        node.terminate()
        node.wait()
