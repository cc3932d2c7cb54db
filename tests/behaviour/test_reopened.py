"""A reopened ledger: great heights, and what lies before the opening."""

import re

import pytest
from quorate_client import Append, Put

from gateway import Gateways

# No JavaScript number holds the fencing tokens of these heights.
ABOVE = 1 << 41
NEW_ENTRIES = [[4, "4"], [3, "3"], [2, "2"]]


@pytest.fixture(scope="module", autouse=True)
def old(ledger):
    """The predecessor. `doc` and `log` have writes on both sides of the opening, and `old` only before it."""
    with ledger.client() as client:
        client.execute([Put("doc", "old"), Put("old", "kept"), Append("log", "0"), Append("log", "1")]).committed()
        former = client.trust.ledger
    ledger.run("testnet", "reopen", "--yes", "--above", str(ABOVE))
    with ledger.client() as client:
        client.execute([Put("doc", "new"), *(Append("log", entry) for entry in "234")]).committed()
        old = next(one.predecessor for one in client.status().values() if not isinstance(one, str))
    assert old.ledger_id == former and old.end_height < ABOVE
    return old


@pytest.fixture(scope="module")
def new(old, other):
    """The height and the value of the write after the opening."""
    return [other.get_current("doc").written, "new"]


def test_heights_and_fencing_tokens_stay_exact(sdk, ledger, name):
    answer = sdk(ledger, "guarded", name, "done")
    done = answer.value
    assert done["height"] > ABOVE and int(done["fence"]) > ABOVE << 20 and done["stale"] == "Q0419"
    assert done["seen"] == [done["height"], "done"] and not answer.warnings
    assert sdk(ledger, "list", name).value == [[name, "done"]]
    assert [sdk(ledger, "get", key, "current").value for key in (name, "old")] == ["done", "kept"]


def test_a_history_ends_at_the_opening_and_names_the_predecessor(sdk, ledger, old, new):
    for kind, name, writes in (("key", "doc", [new]), ("key", "old", []), ("topic", "log", NEW_ENTRIES)):
        answer = sdk(ledger, "past", kind, name)
        past = answer.value
        assert (past["writes"], past["cut"], past["predecessor"]) == (
            writes,
            True,
            [old.ledger_id.hex(), old.end_height],
        )
        if sdk.name == "python":
            assert re.match(
                f"IncompleteWarning.*reopened after block .* of ledger {old.ledger_id.hex()}", *answer.warnings
            )
    assert past["from"] == 2


def test_one_gateway_cannot_move_the_end(sdk, ledger, old):
    def later(passing):
        if (passing.gateway, passing.method) == (0, "GetStatus"):
            passing.answer.predecessor.end_height = 2 * ABOVE

    with Gateways(ledger, later) as gateways:
        past = sdk(ledger, "past", "topic", "log", via=gateways.addresses).value
    assert (past["writes"], past["cut"], past["predecessor"][1]) == (NEW_ENTRIES, True, old.end_height)


def test_the_inherited_entries_of_a_topic_have_proven_authors_too(sdk, ledger):
    for start in (0, 1):
        answer = sdk(ledger, "entries", "log", start)
        assert [entry for entry, _ in answer.value] == list("01234")[start:] and not answer.warnings
        assert [int(one["place" if sdk.name == "python" else "index"]) for one in answer.whole] == list(range(start, 5))
        assert not any(one["unproven"] for one in answer.whole)


def test_a_watch_works_from_the_opening_on_and_older_blocks_are_refused_with_the_reason(sdk, ledger, old, new):
    for start in (old.opening_height, old.opening_height + 1, new[0]):
        assert sdk(ledger, "next", "doc", start).value == new
    for height in (1, old.end_height):
        sdk.fails(sdk(ledger, "watch", "doc", height, 1), "Q0509", "reopening", "removed", "python: BlocksError")
        sdk.fails(sdk(ledger, "block", height), "Q0509", "reopening", "RemovedError", "rust: removed")
