"""Tests that one gateway can neither hold the read of a topic, nor strip it of its proofs."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from quorate_client import ClientError, ProofError, topic_pages
from quorate_client.authors import Authors, NoProofError
from quorate_client.gateway import NoAnswer
from quorate_client.layout import u64
from quorate_client.topics import Entries

DOWN = NoAnswer("it is down", grpc.StatusCode.UNAVAILABLE)


def two_gateways() -> Mock:
    reading = Mock()
    reading.trust.members.faults = 1
    reading.honest_first.return_value = [Mock(address=name, invalid_answers=0, silent=False) for name in ("honest", "liar")]
    return reading


def test_a_gateway_that_failed_once_takes_over_from_one_that_drips(monkeypatch: pytest.MonkeyPatch) -> None:
    now, pages = 0, topic_pages.TopicPages(two_gateways(), b"log", 1)
    monkeypatch.setattr(topic_pages, "time", Mock(monotonic=lambda: now))

    async def ask(gateway: Any) -> list[str]:
        nonlocal now
        now += gateway.address == "liar"
        if now == 0:
            raise DOWN
        return [gateway.address]

    steps = [asyncio.run(pages.step(ask, [])) for _ in range(20)]
    assert (steps[0], steps[-1]) == (["liar"], ["honest"])


@pytest.mark.parametrize(("other", "raised"), [(DOWN, ClientError), (ProofError("a false receipt"), ProofError)])
def test_one_refusal_does_not_end_the_proofs(monkeypatch: pytest.MonkeyPatch, other: Exception, raised: type[Exception]) -> None:
    async def read(_: Authors, start: int, end: int, errors: list[Exception]) -> list[Any]:
        errors += [other, NoProofError(NoAnswer("no right", grpc.StatusCode.UNAUTHENTICATED), end)]
        return []

    monkeypatch.setattr(Authors, "read", read)
    reading = two_gateways()
    reading._current_leaf = AsyncMock(return_value=(1, u64(2) + bytes(32)))
    reading.ask_local = AsyncMock(return_value=Mock(topic_entries=[Mock(index=1)]))
    with pytest.raises(raised):
        asyncio.run(anext(Entries(reading, b"log", 1, True)))
