"""Tests how streams handle failing gateways and expiring keys. These tests need no ledger."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import Any
from weakref import WeakSet

import grpc
import pytest
from conftest import example_genesis, within

from quorate_client import Block, BlocksError, Change, Delete, Expire, Header, Put, Result, SignedTransaction, Transaction, Trust
from quorate_client.blocks import Blocks, _Expiries
from quorate_client.client import StreamIterator, _Loop
from quorate_client.layout import u8, u32
from quorate_client.subscriptions import Cursor, Subscription
from quorate_client.transaction import Operation, payload
from quorate_client.trust import ProofError


def block(height: int, time_ms: int, *operations: Operation) -> Block:
    """A block with one transaction. The transaction's result says that every key in `operations` already existed."""
    signed = SignedTransaction(Transaction(bytes(32), bytes(32), 0, height, 0, "kv", payload(operations)), bytes(64))
    header = Header(bytes(32), 0, height, bytes(32), time_ms, *[bytes(32)] * 5, 1)
    output = u32(len(operations)) + (u8(0) + u8(1)) * len(operations)
    return Block(header, ((bytes(32), signed, Result("committed", output)),), (0, 1, 2))


def test_keys_expire_unless_they_are_set_again() -> None:
    expiries = _Expiries()

    def gone(*keys: bytes) -> tuple[Change, ...]:
        return tuple(Change(key, None, b"", -1, expired=True) for key in keys)

    def set_for(key: bytes, lasts_ms: int) -> list[Operation]:
        return [Put(key, b""), Expire(key, lasts_ms)]

    assert expiries.follow(block(1, 100, *set_for(b"a", 50), *set_for(b"b", 50), *set_for(b"c", 50), *set_for(b"d", 70))) == ()
    assert expiries.follow(block(2, 120, *set_for(b"a", 100), Put(b"b", b""), Delete(b"c"))) == ()
    assert expiries.follow(block(3, 169)) == ()
    assert expiries.follow(block(4, 170)) == gone(b"d")
    assert expiries.follow(block(5, 500, *set_for(b"a", 1))) == gone(b"a"), "it expired before this block set it"
    assert expiries.follow(block(6, 501)) == gone(b"a")


def test_expiries_keep_only_current_times_of_watched_keys() -> None:
    expiries = _Expiries(b"w/")
    for height in range(1, 200):
        expiries.follow(block(height, height, Expire(b"w/a", 10_000), Expire(b"other%d" % height, 10_000)))
        assert len(expiries._order) <= 2
    assert expiries.follow(block(200, 10_198)) == ()
    assert [change.key for change in expiries.follow(block(201, 10_199))] == [b"w/a"]


def many_puts() -> Block:
    one = block(1, 1, *(Put(b"%d" % key, b"") for key in range(1_024)))
    return replace(one, transactions=one.transactions * 16)


def test_changes_take_linear_time() -> None:
    found, begun = many_puts(), time.thread_time()
    assert len(found.committed()) == 16 * 1_024
    decoded = time.thread_time()
    assert len(found.changes()) == 16 * 1_024
    assert time.thread_time() - decoded < 30 * (decoded - begun)


def test_the_last_change_of_a_key_decides_its_place() -> None:
    found = block(1, 1, Put(b"a", b"1"), Put(b"b", b"1"), Delete(b"a")).changes()
    assert [(change.key, change.value) for change in found] == [(b"b", b"1"), (b"a", None)]


def test_other_tasks_run_while_a_block_is_decoded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate_client.breaks._TURN_S", 0)
    found = many_puts()

    async def checked_block(*_: Any) -> Block:
        return found

    monkeypatch.setattr(Ledger, "checked_block", checked_block)

    async def run() -> set[int]:
        reading, decoded = asyncio.ensure_future(anext(blocks(Gateway(1)))), set()
        while not reading.done():
            decoded.add(len(found._decoded))
            await asyncio.sleep(0)
        assert reading.result() is found
        return decoded

    assert asyncio.run(run()) == set(range(17)), "another task had a turn after each transaction"


class Gateway:
    """A fake gateway whose stream returns `answers` in order, raising any that is an exception."""

    address, invalid_answers, access, mistake = "test", 0, None, None

    def __init__(self, *answers: Any) -> None:
        self.answers = list(answers)

    def stream(self, *_: Any) -> Any:
        return self

    def sends_token_next(self, *_: Any) -> bool:
        return False

    async def read(self) -> Any:
        answer = self.answers.pop(0) if self.answers else grpc.aio.EOF
        if isinstance(answer, Exception):
            raise answer
        return answer

    def cancel(self) -> None:
        pass


class Ledger:
    """A stand-in for a client with one gateway, providing just what a stream needs."""

    def __init__(self, gateway: Gateway, timeout: float) -> None:
        self.gateway, self.timeout, self.trust = gateway, timeout, Trust.of(example_genesis())

    def honest_first(self) -> list[Gateway]:
        return [self.gateway]

    async def checked_block(self, _: Any, answer: Any, height: int) -> Block:
        if answer != height:
            raise ProofError("another block")
        before = (await self.checked_block(_, height - 1, height - 1)).header.hash if height > 1 else bytes(32)
        return replace(found := block(height, height), header=replace(found.header, parent=before))


def blocks(gateway: Gateway, timeout: float = 10) -> Blocks:
    ledger: Any = Ledger(gateway, timeout)
    return Blocks(ledger, 1)


def unavailable() -> grpc.aio.AioRpcError:
    empty = grpc.aio.Metadata()
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, empty, empty, "the members change")


def test_a_loop_goes_on_after_an_error() -> None:
    loop = _Loop()
    stream = StreamIterator(loop, blocks(Gateway(1, 7, 2, 3, 8)))
    heights = []
    for errors in (1, 2):
        with pytest.raises(BlocksError, match=f"no gateway sends block {2 * errors}: test: another block"):
            for found in stream:
                heights.append(found.header.height)
    assert heights == [1, 2, 3]
    stream.close()
    assert list(stream) == []
    loop.close()


def test_a_change_of_the_members_is_no_error() -> None:
    async def run() -> None:
        stream = blocks(Gateway(1, grpc.aio.EOF, unavailable(), unavailable(), 2))
        assert [(await anext(stream)).header.height for _ in range(2)] == [1, 2]
        begun = time.monotonic()
        with pytest.raises(BlocksError, match="it ended the stream"):
            await anext(blocks(Gateway(), timeout=0.5))
        within(5, begun, "the end of an empty stream")

    asyncio.run(run())


def test_a_stream_that_falls_behind_leaves_the_subscription_and_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate_client.subscriptions._KEPT_BYTES", 10_000)
    opened: list[int] = []

    class Endless(Gateway):
        def stream(self, *arguments: Any) -> Any:
            opened.append(arguments[1].from_height)
            return Gateway(*range(opened[-1], 100))

    async def run() -> None:
        ledger: Any = Ledger(Endless(), 10)
        shared = WeakSet[Subscription]()
        quick, slow = Cursor(ledger, 1, shared), Cursor(ledger, 1, shared)
        for cursor in (quick, slow):
            assert [(await cursor.next()).header.height for _ in range(30)] == list(range(1, 31))
            assert [len(one.blocks) for one in shared] == [5]
        first, second = asyncio.ensure_future(quick.next()), asyncio.ensure_future(slow.next())
        await asyncio.sleep(0)
        first.cancel()
        assert await second is await quick.next() and opened == [1, 1]

    asyncio.run(run())
