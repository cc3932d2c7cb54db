"""Tests a reopened ledger of real replicas: great heights, and what lies before the opening."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest
from conftest import Net, running_net
from test_lies import connect, gateways, lying

from quorate_client import Append, BlocksError, IncompleteWarning, Put, RemovedError

pytestmark = pytest.mark.filterwarnings("error::quorate_client.IncompleteWarning")
ABOVE = 1 << 41


@pytest.fixture(scope="module")
def reopened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Net, bytes]]:
    """The net, and its old id. `doc` and `log` have writes on both sides of the opening, and `old` only before it."""
    with running_net(tmp_path_factory.mktemp("reopened"), "--open") as net:
        with connect(net, timeout=60) as client:
            client.execute([Put("doc", "old"), Put("old", "kept"), Append("log", "0"), Append("log", "1")]).committed()
            old = client.trust.ledger
        net.run("testnet", "reopen", "--yes", "--above", str(ABOVE))
        with connect(net, timeout=60) as client:
            client.execute([Put("doc", "new"), *(Append("log", entry) for entry in "234")]).committed()
        yield net, old


def test_a_history_ends_at_the_opening_and_names_the_predecessor(reopened: tuple[Net, bytes]) -> None:
    net, old = reopened
    with connect(net, timeout=60) as client:
        log = client.topic_history("log")
        for history, values in ((log, [b"4", b"3", b"2"]), (client.history("doc"), [b"new"]), (client.history("old"), [])):
            with pytest.warns(IncompleteWarning, match=f"reopened after block .* of ledger {old.hex()}"):
                assert [one.value for one in history] == values
            assert history.is_cut_short and history.predecessor is not None and history.predecessor.ledger == old
        assert log.complete_from == 2
        assert [one.entry for one in client.entries("log")] == [b"0", b"1", b"2", b"3", b"4"]
        author = ["txid", "height", "sender"]
        assert [one.unproven for one in client.iter_entries("log")] == [author, author, [], [], []]
        assert [one.unproven for one in client.iter_entries("log", 1)] == [["entry", *author], [], [], []]


def test_one_gateway_cannot_move_the_end(reopened: tuple[Net, bytes]) -> None:
    def later(status: Any) -> None:
        status.predecessor.end_height = 2 * ABOVE

    net, _ = reopened
    first, *others = gateways(net)
    with lying(first, "GetStatus", later) as liar, connect(net, endpoints=[liar.address, *others], timeout=60) as client:
        history = client.topic_history("log")
        with pytest.warns(IncompleteWarning):
            assert [one.value for one in history] == [b"4", b"3", b"2"]
        assert history.predecessor is not None and history.predecessor.end_height < ABOVE


def test_locks_and_watches_work_and_older_blocks_are_refused_with_the_reason(reopened: tuple[Net, bytes]) -> None:
    with connect(reopened[0], timeout=60) as client:
        with contextlib.closing(client.watch("job")) as changes, client.lock("job", lasts=60) as held:
            assert held.fence > ABOVE << 20
            height = client.execute([held.guard, Put("job", "done")]).committed().height
            assert next(changes)[0] == height
        with pytest.raises(BlocksError, match=r"Q0509.*reopening"):
            next(client.watch("doc", start=1))
        with pytest.raises(RemovedError, match="reopening"):
            client.block(1)
