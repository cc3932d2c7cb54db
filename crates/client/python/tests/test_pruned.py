"""Tests histories, streams and reads on a ledger that has pruned its old blocks, while gateways are down or lie."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import Net, running_net
from relay import Outage, Relay
from test_lies import connect, gateways, lying

from quorate_client import Append, BlocksError, Client, ClientError, IncompleteWarning, Put, Refused, RemovedError

pytestmark = pytest.mark.filterwarnings("error::quorate_client.IncompleteWarning")


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """Nodes 1 to 3 have pruned the first write to `doc` and `log`, and have the last. Node 0 keeps all blocks."""

    def prepare(directory: Path) -> None:
        for node in (1, 2, 3):
            with (directory / f"node{node}/quorate.toml").open("a") as config:
                config.write("\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n")

    with running_net(tmp_path_factory.mktemp("pruned"), "--open", prepare, ["--checkpoint-every", "16"]) as net:
        with connect(net, timeout=60) as client:
            client.execute([Put("doc", "first"), Append("log", "first")]).committed()
            for _ in range(8):
                client.put("large", bytes(200_000)).committed()
            end = time.monotonic() + 120
            while any(net.directory.glob("node[123]/data/blocks/0000000000000001.blk")):
                assert time.monotonic() < end, "the nodes do not prune"
                client.put("small", "").committed()
            client.execute([Put("doc", "last"), Append("log", "last")]).committed()
        yield net


@contextlib.contextmanager
def without_the_archive(net: Net, outage: Outage, pruning: int = 3, **options: Any) -> Iterator[Client]:
    archive, *others = gateways(net)
    with (
        contextlib.closing(Relay(archive)) as relay,
        connect(net, endpoints=[relay.address, *others[:pruning]], **options) as client,
    ):
        relay.cut(outage)
        yield client


@pytest.mark.parametrize("outage", ["refused", "swallowed"])
def test_a_history_gives_what_there_is_and_says_where_it_ends(net: Net, outage: Outage) -> None:
    with without_the_archive(net, outage) as client:
        for history, where in ((client.history("doc"), "block"), (client.topic_history("log"), "entry")):
            with pytest.warns(IncompleteWarning, match=f"lacks what was written before {where}") as caught:
                assert [one.value for one in history] == [b"last"]
            assert history.is_cut_short and f"{where} {history.complete_from}:" in str(caught[0].message)


def test_removed_blocks_have_their_own_error(net: Net) -> None:
    with without_the_archive(net, "refused") as client:
        with pytest.raises(BlocksError, match=r"Q0509.*has removed block 1") as ended:
            next(client.watch("doc", start=1))
        assert (ended.value.is_removed, ended.value.code) == (True, "Q0509")
        for read in (lambda: client.block(1), lambda: client.entries("log")):
            with pytest.raises(RemovedError, match="Q0509"):
                read()
        with pytest.raises(ClientError, match="has no block") as missing:
            client.block(1_000_000)
        assert not isinstance(missing.value, RemovedError)


def test_a_transaction_in_a_removed_block_is_refused_as_such(net: Net) -> None:
    # A node keeps recent receipts in memory, so these gateways only pretend.
    def removed(answer: Any) -> None:
        answer.refused.code = "Q0509"

    with contextlib.ExitStack() as stack:
        pruning = [stack.enter_context(lying(node, "SubmitAndWait", removed)).address for node in gateways(net)[1:]]
        outcome = stack.enter_context(connect(net, endpoints=["127.0.0.1:1", *pruning], timeout=30)).put("a", "1")
    assert isinstance(outcome, Refused) and outcome.code == "Q0509"


def test_a_watch_starts_although_earlier_blocks_are_gone(net: Net) -> None:
    with without_the_archive(net, "refused") as client:
        height = client.get_current("doc").written
        changes = client.watch("doc", height, look_back=0)
        assert next(changes)[1].value == b"last"


def test_the_word_of_one_gateway_does_not_end_a_history(net: Net) -> None:
    with without_the_archive(net, "refused", pruning=1, timeout=1) as client:
        for history in (client.history("doc"), client.topic_history("log")):
            assert next(history).value == b"last"
            with pytest.raises((BlocksError, ClientError), match="removed"):
                next(history)
            assert not history.is_cut_short


def test_one_archive_is_enough_for_a_whole_history(net: Net) -> None:
    with connect(net, endpoints=gateways(net)[::-1]) as client:
        for history in (client.history("doc"), client.topic_history("log")):
            assert [one.value for one in history] == [b"last", b"first"]
            assert not history.is_cut_short
