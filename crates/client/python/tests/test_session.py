"""Tests `SessionWindow`, which tracks the usable transaction numbers. No ledger runs here."""

from __future__ import annotations

import asyncio

from quorate_client.session import SessionWindow
from quorate_client.transaction import Transaction


def transaction(session: int, number: int) -> Transaction:
    return Transaction(bytes(32), bytes(32), session, number, 0, "kv", b"")


def test_a_transaction_above_the_window_waits_for_the_lowest_in_flight() -> None:
    async def run() -> None:
        window, begun, slow = SessionWindow(4), list[tuple[int, int]](), asyncio.Event()

        async def take(session: int, number: int) -> None:
            async with window.enter(transaction(session, number)):
                begun.append((session, number))
                if number == 5:
                    await slow.wait()

        tasks = [asyncio.create_task(take(*place)) for place in [(1, 5), (1, 8), (1, 9), (1, 9), (2, 9)]]
        await tasks[1]
        await tasks[4]
        assert begun == [(1, 5), (1, 8), (2, 9)]
        slow.set()
        await asyncio.gather(*tasks)
        assert begun[3:] == [(1, 9), (1, 9)]

    asyncio.run(run())


def test_a_session_is_blocked_by_a_number_that_nobody_uses() -> None:
    async def run() -> None:
        window, asked = SessionWindow(4), 0

        async def is_blocked(session: int, number: int, low: int) -> bool:
            async def find_low() -> int:
                nonlocal asked
                asked += 1
                return low

            return await window.is_blocked(bytes(32), session, number, find_low)

        assert [await is_blocked(1, number, 0) for number in range(4)] == [False] * 4
        assert asked == 0, "the first numbers are always in the window"
        assert [await is_blocked(1, number, 4) for number in range(4, 8)] == [False] * 4
        assert asked == 1
        async with window.enter(transaction(1, 7)):
            assert not await is_blocked(1, 12, 7), "the ledger will use number 7"
            assert await is_blocked(1, 12, 5), "nobody will use number 5"
        assert await is_blocked(1, 13, 13), "the client has left this session"
        assert not await is_blocked(2, 3, 0)
        assert asked == 3

        async def nobody_knows() -> None:
            return None

        assert not await window.is_blocked(bytes(32), 3, 9, nobody_knows)
        assert await is_blocked(3, 9, 0), "it asks again"

    asyncio.run(run())


def test_a_number_that_this_client_does_not_send_is_a_gap() -> None:
    async def run() -> None:
        window = SessionWindow(4)
        for number in range(3):
            window.take(transaction(1, number))

        def has_gap(number: int) -> bool:
            return window.has_gap(bytes(32), 1, number)

        assert not has_gap(3) and has_gap(4)
        window.forget(transaction(1, 0))
        assert not has_gap(4) and has_gap(5)
        async with window.enter(transaction(1, 1)):
            assert not has_gap(5), "number 1 is under way"
            assert has_gap(6), "number 2 is not"
        assert has_gap(5) and window.on_another_loop().has_gap(bytes(32), 1, 5)

    asyncio.run(run())
