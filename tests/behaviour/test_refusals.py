"""A private ledger that was reopened, and has pruned blocks since: what clients say about all that they cannot get."""

import re

import pytest
from quorate_client import Append

from gateway import Gateways, OldNodeError
from ledger import running, until

ORIGIN = {"height", "sender"}


def other_words(text, details):
    return "x" * len(text), details.replace(text.encode(), b"x" * len(text.encode()))


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    pruning = "[storage]\nretain-blocks = 1\nblock-file-mib = 1"
    with running(tmp_path_factory.mktemp("ledger"), "--private", "--checkpoint-every", "16", settings=pruning) as net:
        net.run("client", "add", "narrow", net.new_key("narrow"))
        net.run("role", "allow", "wide", "write", "--all-apps")
        net.run("role", "give", "wide", "client")
        net.run("role", "revoke", "default", "all")
        net.run("role", "allow", "default", "read", "log")
        net.run("topic", "append", "mixed", "inherited")
        net.run("testnet", "reopen", "--yes")
        yield net


@pytest.fixture(scope="module", autouse=True)
def pruned(ledger, other):
    """The height of a pruned block."""
    height = other.append("cut", "gone").committed().height
    oldest = list(ledger.folder.glob("node?/data/blocks/*.blk"))
    for _ in range(7):
        other.put("large", bytes(200_000)).committed()
    until(lambda: other.put("small", "").committed() and not any(file.exists() for file in oldest))
    other.execute([Append(topic, "kept") for topic in ("cut", "log", "mixed")]).committed()
    return height


@pytest.fixture(scope="module")
def kept(ledger, pruned, drivers):
    return int(drivers("javascript")(ledger, "headers", 0, via=ledger.nodes[:1]).whole["oldest"])


def marks(answer):
    entries = answer.whole["entries"] if isinstance(answer.whole, dict) else answer.whole
    return [set(entry.get("unproven", ())) & {"entry", *ORIGIN} for entry in entries]


def test_a_pruned_block_comes_with_the_first_kept_one(call, ledger, pruned, kept):
    with Gateways(ledger, alike=True) as gateways:
        gateways.reword = other_words
        watch = ("watch", "small", pruned, 1)
        for words in (("block", pruned), ("blocks", pruned, 1), watch, (*watch, "proven")):
            answer = call(ledger, *words, via=gateways.addresses)
            assert (answer.error, answer.first_kept) == ("Q0509", kept), (words, answer)
        assert call(ledger, "entries", "cut", 0, via=gateways.addresses).error == "Q0509"


def test_a_missing_right_is_named(call, ledger):
    with Gateways(ledger) as gateways:
        gateways.reword = other_words
        for words in (
            ("get", "secret", "proven"),
            ("list", "secret"),
            ("list", "secret", "local"),
            ("entries", "secret", 0),
        ):
            answer = call(ledger, *words, via=gateways.addresses, key="narrow")
            assert answer.error == "Q0304" and re.search("read .*secret", answer.text), (words, answer)


@pytest.mark.parametrize("details", [b"", b"\x1a\xff\xff"], ids=["no details", "broken details"])
def test_a_bare_status_keeps_its_meaning(call, ledger, pruned, details):
    """A load balancer may pass on no more than that."""
    with Gateways(ledger, alike=True) as gateways:
        gateways.reword = lambda *_: ("refused", details)
        assert call(ledger, "get", "secret", "proven", via=gateways.addresses, key="narrow").error == "Q0304"
        assert call(ledger, "blocks", pruned, 1, via=gateways.addresses).error == "Q0509"


def test_entries_after_the_pruned_ones_are_proven(call, ledger):
    answer = call(ledger, "entries", "cut", 1)
    assert answer.value == [["kept", ledger.public("client")]] and marks(answer) == [set()]


def without_pages(passing):
    if passing.method == "ReadPages":
        raise OldNodeError


def one_false_page(passing):
    if passing.gateway == 0 and passing.method == "ReadPages":
        passing.answer.pages[0].rows += b"false"
    else:
        without_pages(passing)


def test_receipts_prove_the_entries_if_no_member_signs_them(call, ledger):
    with Gateways(ledger, one_false_page) as gateways:
        answer = call(ledger, "entries", "cut", 1, via=gateways.addresses)
        assert answer.value == [["kept", ledger.public("client")]] and marks(answer) == [set()]
    with Gateways(ledger, without_pages) as gateways:
        answer = call(ledger, "entries", "log", 0, key="narrow", via=gateways.addresses)
        assert answer.error and "upgrade the node" in answer.text, answer


@pytest.mark.parametrize(("topic", "key", "count"), [("log", "narrow", 1), ("mixed", "client", 2)])
def test_an_entry_without_a_receipt_has_a_proven_author(call, ledger, topic, key, count):
    answer = call(ledger, "entries", topic, 0, key=key)
    assert answer.value[-1] == ["kept", ledger.public("client")] and marks(answer) == [set()] * count

    def forge(passing):
        for page in getattr(passing.answer, "pages", ()):
            page.rows = page.rows.replace(bytes.fromhex(ledger.public("client")), bytes(32))

    with Gateways(ledger, forge) as gateways:
        assert call(ledger, "entries", topic, 0, key=key, via=gateways.addresses).error == "Q0602"
