"""Three nodes have pruned old blocks. The tests run in order: the fourth, an archive, works, hangs and is dead."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from quorate_client import Append, Put

from driver import SDKS
from gateway import Gateways
from ledger import running, settle, until

HISTORIES = [("key", "doc"), ("topic", "log")]


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    def prepare(ledger):
        for config in ledger.folder.glob("node[012]/quorate.toml"):
            config.write_text(f"{config.read_text()}\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n")

    with running(tmp_path_factory.mktemp("ledger"), "--checkpoint-every", "16", prepare=prepare) as ledger:
        yield ledger


@pytest.fixture(scope="module", autouse=True)
def writes(ledger, other):
    """The outcomes of two writes to `doc` and `log`. Only the archive has the first."""
    first = other.execute([Put("doc", "first"), Append("log", "first")]).committed()
    other.put_for("worker/1", "up", 86_400).committed()
    for _ in range(7):
        other.put("large", bytes(200_000)).committed()
    oldest = "node[012]/data/blocks/0000000000000001.blk"
    until(lambda: other.put("small", "").committed() and not any(ledger.folder.glob(oldest)))
    # Rust reads a history in runs of 16 blocks, and the first run must find them all.
    for _ in range(16):
        other.put("small", "").committed()
    last = other.execute([Put("doc", "last"), Append("log", "last")]).committed()
    settle(other, last.height)
    return first, last


@pytest.fixture(scope="module")
def kept(ledger, drivers):
    """The first block that a node other than the archive has."""
    return min(
        int(drivers("javascript")(ledger, "headers", 0, via=[node]).whole["oldest"]) for node in ledger.nodes[:3]
    )


@pytest.fixture(scope="module")
def dead_first(ledger):
    """Kills the archive. Returns all gateways, beginning with that one."""
    ledger.run("testnet", "kill", "3")
    return ledger.nodes[::-1]


def values(past):
    return [value for _, value in past["writes"]]


def histories_end(sdk, client, kept):
    for words, unit, end in zip(HISTORIES, ("block", "entry"), (kept, 1), strict=True):
        answer = client("past", *words)
        past = answer.value
        assert (values(past), past["cut"], past["from"], past["predecessor"]) == (["last"], True, end, None), sdk
        if sdk == "python":
            assert re.match(f"IncompleteWarning.*lacks what was written before {unit} {end}:", *answer.warnings)


def test_one_archive_is_enough_for_a_whole_history(sdk, ledger):
    for words in HISTORIES:
        answer = sdk(ledger, "past", *words)
        assert (values(answer.value), answer.value["cut"]) == (["last", "first"], False) and not answer.warnings


def test_one_archive_is_enough_only_for_a_proven_watch(call, ledger):
    assert call(ledger, "watch", "doc", 1, 2, "proven").value == [["doc", "first"], ["doc", "last"]]
    assert call(ledger, "watch", "doc", 1, 2, timeout=10).error == "Q0509"


def test_a_history_ends_while_the_archive_hangs(ledger, drivers, kept):
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        clients = {sdk: stack.enter_context(drivers(sdk).client(ledger, via=ledger.nodes[::-1])) for sdk in SDKS}
        ledger.run("testnet", "pause", "3")
        stack.callback(ledger.run, "testnet", "resume", "3")
        list(pool.map(lambda sdk: histories_end(sdk, clients[sdk], kept), clients))


def test_a_history_gives_what_there_is_and_says_where_it_ends(sdk, ledger, dead_first, kept):
    with sdk.client(ledger, via=dead_first) as client:
        histories_end(sdk.name, client, kept)


def test_a_history_finds_its_end_if_no_node_names_its_first_block(sdk, ledger, kept):
    with Gateways(ledger) as gateways, sdk.client(ledger, via=gateways.addresses[:3]) as client:
        gateways.reword = lambda text, details: ("gone", details.replace(b"first_kept", b"first_left"))
        histories_end(sdk.name, client, kept)


def test_the_word_of_one_gateway_does_not_end_a_history(sdk, ledger, dead_first):
    for words in HISTORIES:
        answer = sdk(ledger, "past", *words, via=dead_first[:2], timeout=2)
        assert answer.error and "removed" in answer.text and not answer.warnings, answer
        assert (values(answer.gist), answer.gist["cut"]) == (["last"], False)


def test_removed_blocks_have_their_own_error(sdk, ledger, dead_first):
    for guarantee in ("current", "proven"):
        watched = sdk(ledger, "watch", "doc", 1, 1, guarantee, via=dead_first)
        sdk.fails(watched, "Q0509", "has removed block 1", "removed", "python: BlocksError")
    for words in (("block", 1), ("entries", "log", 0)):
        answer = sdk(ledger, *words, via=dead_first)
        sdk.fails(answer, "Q0509", "", "RemovedError", "rust: removed")
        assert sdk.name != "python" or ("Q0509" in answer.text and "Q0509" in watched.text)
    missing = sdk(ledger, "block", 1_000_000, via=dead_first)
    sdk.fails(missing, "Q0506", "has no block", "python: ClientError")
    assert not {"removed", "RemovedError"} & {*missing.traits}


def test_a_watch_starts_although_earlier_blocks_are_gone(sdk, ledger, dead_first, writes):
    answer = sdk(ledger, "next", "doc", writes[1].height, via=dead_first)
    assert answer.value == [writes[1].height, "last"] and not answer.warnings


def test_a_transaction_in_a_removed_block_is_refused_as_such(sdk, ledger, dead_first):
    # A node keeps recent receipts in memory, so these gateways only pretend.
    def removed(passing):
        if passing.method.startswith("Submit"):
            passing.answer.refused.code = "Q0509"

    # Rust and Python wait for every gateway, since the last one may have the block.
    dead = dead_first[:1] if sdk.name == "javascript" else []
    with Gateways(ledger, removed) as gateways:
        sdk.fails(sdk(ledger, "put", "a", "1", via=dead + gateways.addresses[:3]), "Q0509")


def said(ledger, line):
    return json.loads(ledger.run("-o", "json", *line.split()))


def test_commands_name_pruned_blocks(ledger, dead_first, writes):
    def failure(line):
        done = ledger.attempt("-o", "json", *line.split())
        return done.returncode, json.loads(done.stderr.splitlines()[-1])["code"]

    history = json.loads(ledger.attempt("-o", "json", "kv", "history", "doc").stdout)
    assert history["writes"][0]["value"] == "last" and history["complete_from"] > 1
    for line in (
        "kv history doc",
        "block show 1",
        "block list --from-block 1",
        "block watch --from-block 1",
        "kv watch doc --from-block 2",
        "kv watch doc --from-block 2 --consistency proven",
        "topic watch log --from 1",
        "topic read log",
        "topic read log --consistency proven",
        f"tx show {writes[0].txid.hex()}",
    ):
        assert failure(line) == (3, "Q0509"), line
    assert failure("block show 100000") == (3, "Q0506")
    listed = said(ledger, "block list --limit 1000")
    heights = [one["height"] for one in listed["blocks"]]
    assert heights[0] > 1 and heights == sorted(heights) and listed["more"] is False


def test_the_command_to_watch_has_an_expiry_and_no_warning_although_blocks_are_gone(ledger, other, dead_first):
    start = other.put_for("worker/2", "up", 0.001).committed().height + 1
    until(lambda: other.value("worker/2") is None)
    other.put("other", "1").committed()
    done = ledger.attempt(*f"-o json kv watch --prefix worker/ --from-block {start} --once".split())
    event = json.loads(done.stdout)
    assert (event["key"], event["event"], done.stderr) == ("worker/2", "expire", "")
