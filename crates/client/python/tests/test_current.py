"""Tests the batching of linearizable reads.

A linearizable read first asks the members for their block heights. Concurrent reads share one such
request, called a round.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

from conftest import Net

from quorate_client import AsyncClient, Genesis, Trust
from quorate_client.current import ReadBatcher
from quorate_client.reading import Reading


class Members:
    """Stand-ins for the members.

    They answer a request for their height only when the test allows it. They report height 1 for
    the first request, height 2 for the second, and so on.
    """

    def __init__(self) -> None:
        self.asked, self.may_answer = 0, asyncio.Semaphore(0)

    async def read_index(self) -> int:
        self.asked += 1
        number = self.asked
        await self.may_answer.acquire()
        return number

    async def are_asked(self, times: int) -> None:
        while self.asked < times:
            await asyncio.sleep(0)


def test_a_read_during_a_round_gets_the_next_round() -> None:
    async def run() -> None:
        members = Members()
        batcher = ReadBatcher(members.read_index)
        reads = [asyncio.ensure_future(batcher.height())]
        await members.are_asked(1)
        reads += [asyncio.ensure_future(batcher.height()) for _ in range(5)]
        await asyncio.sleep(0)
        for _ in reads:
            members.may_answer.release()
        assert await asyncio.gather(*reads) == [1, 2, 2, 2, 2, 2]

    asyncio.run(run())


def test_a_cancelled_read_does_not_stop_the_others() -> None:
    async def run() -> None:
        members = Members()
        batcher = ReadBatcher(members.read_index)
        first, second, *others = [asyncio.ensure_future(batcher.height()) for _ in range(4)]
        await members.are_asked(1)
        members.may_answer.release()
        await members.are_asked(2)
        # The second read is now asking the members for their heights, on behalf of all waiting
        # reads. Once it is cancelled, the third read must ask in its place.
        second.cancel()
        members.may_answer.release()
        async with asyncio.timeout(5):
            assert await asyncio.gather(first, *others) == [1, 3, 3]

    asyncio.run(run())


def test_concurrent_reads_share_rounds_on_a_ledger(net: Net) -> None:
    async def run() -> None:
        genesis, key = Genesis.read(net.directory / "genesis.toml"), net.directory / "keys" / "client.pem"
        async with await AsyncClient.connect(genesis, key=key) as client:
            await client.put("read", "often")
            asked, ask = 0, client._mark

            async def count(*question: Any) -> Any:
                nonlocal asked
                asked += len(question) == 2  # A slow round also asks for relayed marks.
                return await ask(*question)

            client._mark = count  # type: ignore[method-assign]
            reads = await asyncio.gather(*(client.get_current("read") for _ in range(50)))
            assert {(read.value, read.guarantee) for read in reads} == {(b"often", "current")}
            assert asked <= 2 * len(genesis.members), "one round for the first read, and one for all others"

    asyncio.run(run())


def test_marks_of_two_epochs_make_no_quorum(net: Net) -> None:
    class EpochEnds(Reading):
        """Simulates an epoch change while a read is asking the members for their heights.

        The first answer comes from the old epoch, and all later answers from the next epoch.
        """

        marks = 0

        async def _mark(self, *_: Any) -> tuple[int, int]:
            self.marks += 1
            if self.marks == 2:
                self._trust = replace(self._trust, sets=self._trust.sets * 2)
            return self.marks % 4, self._trust.epoch

    async def run() -> None:
        trust = Trust.of(Genesis.read(net.directory / "genesis.toml"))
        reading: Any = EpochEnds([None] * 4, trust)  # type: ignore[list-item]
        assert await reading._read_index() == 1
        assert reading.marks == 8

    asyncio.run(run())


def test_a_claimed_height_that_does_not_exist_is_outvoted(net: Net) -> None:
    class OneClaimsTooMuch(Reading):
        marks = 0

        async def _mark(self, *_: Any) -> tuple[int, int]:
            self.marks += 1
            member = self.marks % 4
            # Turns of the event loop order the answers, however slow the machine is.
            for _turn in range(20 * member):
                await asyncio.sleep(0)
            return member, 2**64 - 1 if member == 1 else 7

    async def run() -> None:
        trust = Trust.of(Genesis.read(net.directory / "genesis.toml"))
        reading: Any = OneClaimsTooMuch([None] * 4, trust)  # type: ignore[list-item]
        assert await reading._read_index() == 2**64 - 1
        reading._wait_for_all = True
        assert await reading._read_index() == 7

    asyncio.run(run())
