"""Tests streaming blocks from a live ledger."""

from __future__ import annotations

import asyncio

import pytest
from conftest import Net

from quorate_client import AsyncClient, Client, Committed, Delete, Entry, Genesis, Put


def test_changes_and_entries_in_order(net: Net) -> None:
    genesis = Genesis.read(net.directory / "genesis.toml")
    # Nothing listens at the first endpoint, so the client must fall back to the others.
    endpoints = ["127.0.0.1:1", *(member.api for member in genesis.members)]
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
