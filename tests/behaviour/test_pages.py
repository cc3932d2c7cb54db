"""Lists, queries and watches are pages that f + 1 members sign for one block.

The last test takes the ledger's quorum away.
"""

import json
import threading
from functools import partial

import grpc
import pytest
import wasmtime
from quorate_client import Append, Key, Put

from driver import DRIVERS, in_parallel
from forging import fit
from gateway import OPTIONS, Gateways, OldNodeError, RefusedError, request_of
from layouts import kv_key, tag, u64
from ledger import PATIENCE_S, ROOT, settle
from pages import CALL, CHANGES, Signers, change_rows, changed, of_pages
from wire import SERVICE, message

pytestmark = pytest.mark.parametrize("call", DRIVERS, indirect=True)

LIST, LONG, KEYS = ("list", "ship/"), ("list", "large/"), ("contract_keys", "counter")
ENTRIES, QUERY, TWO = ("entries", "log", 0), ("query", "counter", "x"), [True, b"2".hex()]
SHIPS = [["ship/1", "LOADED"], ["ship/2", "BOOKED"]]
# The first three fill a page.
LARGE = [[f"large/{index}", str(index) * size] for index, size in enumerate([90_000] * 3 + [1, 1])]


def ask(node, method, request):
    with grpc.insecure_channel(node, OPTIONS) as channel:
        data = channel.unary_unary(f"/{SERVICE.full_name}/{method}")(request.SerializeToString())
    return message(SERVICE.methods_by_name[method].output_type.name).FromString(data)


@pytest.fixture(scope="module", autouse=True)
def old_state(ledger, other):
    """Fills the ledger. Returns the proof of an earlier value of `ship/1`."""
    with ledger.client("operator") as operator:
        module = wasmtime.wat2wasm((ROOT / "crates/simulator/src/counter.wat").read_text())
        operator.contract("counter").deploy(bytes(module)).committed()
    settle(other, other.put("ship/1", "BOOKED").committed().height)
    old_state = ask(ledger.nodes[0], "ProveState", message("ProveStateRequest")(keys=[kv_key(b"ship/1")]))
    other.contract("counter").call("x").committed()
    for item in LARGE:
        other.execute([Put(*item), Append("large", item[1])]).committed()
    settle(other, other.execute([Put(*item) for item in SHIPS] + [Append("log", "LOADED")]).committed().height)
    return old_state


@pytest.fixture(scope="module")
def signers(ledger):
    return Signers(ledger)


def behind(call, ledger, lie, words, **options):
    """The answer if `lie` changes the pages at all four gateways, so that no true page can hide a missing check."""

    def alter(passing):
        # Receipts would prove a topic's entries.
        if words[0] == "entries" and passing.method == "ReadLocal":
            refuse("BUSY")(passing)
        of_pages(lie)(passing)

    with Gateways(ledger, alter) as gateways:
        return call(ledger, *words, via=gateways.addresses, **options)


def at_once(call, ledger, lie):
    """A client that waited for this timeout would outlast the test's patience."""
    with Gateways(ledger, of_pages(lie)) as gateways:
        return call.start(ledger, *LIST, via=gateways.addresses, timeout=10 * PATIENCE_S).result(PATIENCE_S)


def steal(passing):
    for page in passing.answer.pages:
        page.rows = page.rows.replace(b"LOADED", b"STOLEN") if len(page.rows) > 2 else b"\0001000"


def first_page_only(passing):
    """This is no lie: the client must ask for the rest."""
    del passing.answer.pages[1:]


def refuse(reason, code=grpc.StatusCode.UNAVAILABLE, text="it cannot be helped"):
    def alter(_):
        raise RefusedError(code, reason, text)

    return alter


lose_the_state = refuse("STATE_GONE", grpc.StatusCode.NOT_FOUND)


def test_one_address_gives_whole_lists_and_true_queries_with_nothing_unproven(call, ledger):
    author = ledger.public("client")
    counter = [bytes.fromhex(author).decode(errors="replace"), (1).to_bytes(8, "little").decode()]
    expected = {LONG: LARGE, ("list", "none/"): [], KEYS: [counter], QUERY: TWO}
    if call.name != "python":
        expected["first_keys", "large/", 4] = LARGE[:4]
    expected["entries", "large", 0] = [[value, author] for _, value in LARGE]
    if call.name != "proxy":
        expected["topics", "l"] = ["large", "log"]
    if call.name != "rust":
        expected |= {(*LIST, "agreed"): SHIPS, (*QUERY, "agreed"): TWO}
    one = partial(call, ledger, via=ledger.nodes[3:])
    for words, answer in in_parallel(lambda words: one(*words), expected).items():
        assert answer.value == expected[words], words
        assert '"unproven": ["' not in json.dumps(answer.whole), words
    assert one("query", "missing", "x").error == "Q0506"
    failed = one("query", "counter", "r")
    if call.name == "command":
        assert failed.error == "Q0417", failed
    else:
        assert failed.value == [False, b"no".hex()]


def test_a_stranger_may_query_a_ledger_that_is_not_private(call, ledger):
    ledger.new_key(call.name)
    assert call(ledger, *QUERY, key=call.name).value == [True, b"1".hex()]


def test_two_members_can_sign_anything(call, ledger, signers):
    """So the signatures that the other tests forge are well made, and a client needs no more than f + 1."""

    def lie(passing):
        steal(passing)
        signers.sign(passing, [1, 3])

    assert behind(call, ledger, lie, LIST).value == [["ship/1", "STOLEN"], SHIPS[1]]


def test_each_kind_of_false_page_is_refused(call, ledger, signers, old_state):
    watch = ("watch", "ship/", old_state.header.height + 1, 2)

    def rows(change):
        return lambda passing: change_rows(passing.answer, change)

    def pages(*places):
        def lie(passing):
            true = [type(page).FromString(page.SerializeToString()) for page in passing.answer.pages]
            del passing.answer.pages[:]
            passing.answer.pages.extend(true[place] for place in places)

        return lie

    def end_early(passing):
        first_page_only(passing)
        passing.answer.pages[0].next = b""

    def setting(**fields):
        return lambda passing: [setattr(passing.answer, name, value) for name, value in fields.items()]

    def answering(**fields):
        """Gives the members' true answer to another question."""

        def lie(passing):
            request = request_of(passing)
            request.questions[0] = changed(request.questions[0], **fields)
            passing.answer = ask(ledger.nodes[passing.gateway], "ReadPages", request)

        return lie

    def signed_by(*nodes, members=()):
        return lambda passing: (steal(passing), signers.sign(passing, nodes, members))

    def later(change):
        """Two members sign the rest of the list for another block."""

        def lie(passing):
            if request_of(passing).HasField("anchor"):
                signers.sign(passing, [0, 1], **change(passing.answer))
            first_page_only(passing)

        return lie

    cases = {
        "a changed row": (LIST, steal),
        "an added row": (LIST, rows(lambda true: [*true, (kv_key(b"ship/3"), true[0][1])])),
        "a dropped row": (KEYS, rows(lambda true: true[1:])),
        "a changed output": (QUERY, steal),
        "a dropped page": (LONG, pages(1)),
        "a page too many": (LIST, pages(0, 0)),
        "no page": (LIST, pages()),
        "a dropped end": (LONG, end_early),
        "another height": (LIST, setting(height=1 << 40)),
        "another time": (LIST, setting(block_time_ms=1)),
        "another header": (LIST, setting(header_hash=bytes(32))),
        "another height later on": (LONG, later(lambda true: {"height": true.height + 1})),
        "another header later on": (LONG, later(lambda _: {"header_hash": bytes(32)})),
        "another prefix": (LIST, answering(prefix=kv_key(b"ship/2"))),
        "another start": (LIST, answering(start=kv_key(b"ship/2"))),
        "another limit": (LIST, answering(limit=1)),
        "no values": (LIST, answering(without_values=True)),
        "another sender": (QUERY, answering(sender=bytes.fromhex(ledger.public("operator")))),
        "another payload": (QUERY, answering(payload=b"r")),
        "no signer": (LIST, signed_by()),
        "one signer": (LIST, signed_by(0)),
        "one signer of a query": (QUERY, signed_by(0)),
        "a changed entry": (ENTRIES, steal),
        "one signer of entries": (ENTRIES, signed_by(0)),
        "a topic that ends early": (("entries", "large", 0), end_early),
        "a changed event": (watch, steal),
        "a dropped event": (watch, rows(lambda true: true[1:])),
        "reordered events": (watch, rows(lambda true: true[::-1])),
        "events of other keys": (watch, answering(key=kv_key(b"ship/2"))),
        "events of other blocks": (watch, answering(first=1)),
        "events without expiries": (watch, answering(kinds=1)),
        "one signer of events": (watch, signed_by(0)),
        "a double signer": (LIST, signed_by(0, 0)),
        "one signer as two members": (LIST, signed_by(0, 0, members=[0, 1])),
        "one signer as no member": (LIST, signed_by(0, 0, members=[0, 1 << 16])),
    }
    if call.name == "proxy":
        # It keeps nothing between two pages, and `next` has only the height.
        del cases["another header later on"]
    answers = in_parallel(lambda case: behind(call, ledger, cases[case][1], cases[case][0]), cases)
    assert {case: f"{answer!r:.300}" for case, answer in answers.items() if answer.error != "Q0602"} == {}


def test_an_earlier_answer_is_refused(call, ledger, other, name):
    """A list is old after a write. A query may depend on the time, so its answer is old at once."""
    first = {}

    def replay(passing):
        question = request_of(passing).questions[0]
        passing.answer = first.setdefault(CALL if question[0] == CALL else question, passing.answer)

    with Gateways(ledger, of_pages(replay)) as gateways:
        read = partial(call, ledger, via=gateways.addresses)
        assert read("list", name).value == []
        other.put(name, "new").committed()
        assert read("list", name).error == "Q0602"
        assert read(*QUERY).value == TWO
        assert read(*QUERY).error == "Q0602"


def test_a_list_begins_again_if_its_state_is_gone(call, ledger):
    losses = []

    def lose(passing, is_lasting=False):
        if request_of(passing).HasField("anchor"):
            losses.append(passing)
            lose_the_state(passing)
        if is_lasting or not losses:
            first_page_only(passing)

    # The proxy has delivered the first page, so its caller must begin again.
    if call.name != "proxy":
        assert behind(call, ledger, lose, LONG).value == LARGE and losses
    assert behind(call, ledger, partial(lose, is_lasting=True), LONG).error == "Q0511"


def test_no_refusal_of_one_gateway_ends_a_read_that_the_others_will_answer(call, ledger):
    def attempt(refusal):
        asked = set()

        def alter(passing):
            if passing.gateway == 0:
                refusal(passing)
            if passing.gateway not in asked:
                asked.add(passing.gateway)
                refuse("TOO_FEW_SIGNERS")(passing)

        return behind(call, ledger, alter, QUERY).value

    assert attempt(refuse("NO_CONTRACT", grpc.StatusCode.NOT_FOUND)) == TWO
    assert attempt(refuse("NOT_REGISTERED", grpc.StatusCode.UNAUTHENTICATED)) == TWO


def test_a_gateway_that_is_behind_does_not_hide_a_lost_state(call, ledger):
    def alter(passing):
        if request_of(passing).HasField("anchor"):
            (lose_the_state if passing.gateway else refuse("TOO_OLD", grpc.StatusCode.FAILED_PRECONDITION))(passing)
        first_page_only(passing)

    assert behind(call, ledger, alter, LONG).error == "Q0511"


def test_a_proven_watch_needs_no_pages(call, ledger, old_state):
    def old(_):
        raise OldNodeError

    assert behind(call, ledger, old, ("watch", "ship/", old_state.header.height + 1, 2, "proven")).value == SHIPS


def test_old_nodes_must_be_upgraded(call, ledger):
    def old(count):
        def alter(passing):
            if passing.gateway < count:
                raise OldNodeError

        return alter

    assert at_once(call, ledger, old(3)).value == SHIPS
    answer = at_once(call, ledger, old(4))
    assert answer.error and "upgrade the node" in answer.text, answer
    answer = at_once(call, ledger, refuse("OLD_MEMBERS", text="node2 needs an upgrade"))
    assert answer.error == "Q0510" and "node2 needs an upgrade" in answer.text, answer


def test_a_list_goes_on_at_another_gateway_in_the_same_block(call, ledger, other, name):
    """The first gateway that is asked for the rest of the list lies, or fails."""
    ended = threading.Event()
    faults = {
        "skips the rest": lambda passing: change_rows(passing.answer, lambda _: []),
        "has no signers": refuse("TOO_FEW_SIGNERS"),
        "is silent": lambda _: ended.wait(10 * PATIENCE_S),
    }

    def move_on(passing):
        """The node has sent the whole list. It keeps the state only for one that goes on."""
        request = request_of(passing)
        request.anchor, request.questions[0] = passing.answer.height, changed(request.questions[0], limit=1)
        ask(ledger.nodes[passing.gateway], "ReadPages", request)
        other.put(name, "a later block").committed()

    def attempt(fault):
        asked, once = [], threading.Lock()

        def alter(passing):
            if request_of(passing).HasField("anchor"):
                asked.append(passing.gateway)
                if passing.gateway == asked[0]:
                    faults[fault](passing)
            elif b"large/" in passing.request and once.acquire(blocking=False):
                move_on(passing)
            first_page_only(passing)

        assert behind(call, ledger, alter, LONG).value == LARGE and len({*asked}) > 1, fault

    try:
        for fault in faults:
            attempt(fault)
    finally:
        ended.set()


def test_one_forging_stale_or_silent_gateway_stops_no_call(call, ledger, signers, old_state, name):
    """It is the first gateway, which clients prefer, and has its member's keys. All routes of the proxy meet it."""
    ended, vote, old_height = threading.Event(), Key.read(ledger.folder / "node0/vote.pem"), old_state.header.height

    def forge(passing):
        if passing.method == "ReadPages":
            steal(passing)
            signers.sign(passing, [0])
        elif passing.method in ("ProveState", "Subscribe", "GetBlock") or passing.method.startswith("Submit"):
            passing.answer.ParseFromString(passing.answer.SerializeToString().replace(b"LOADED", b"STOLEN"))
            fit(passing.answer, votes=True, certificate=True)
        elif passing.method == "GetMark":
            mark(passing, 1 << 40)

    def mark(passing, height):
        statement = tag("quorate/read-mark/v1") + signers.id + u64(0) + request_of(passing).nonce + u64(height)
        passing.answer.executed, passing.answer.signature = height, vote.sign(statement)

    def be_stale(passing):
        if passing.method == "ReadPages":
            # Any member would have signed a page of that block.
            steal(passing)
            if request_of(passing).questions[0][0] == CHANGES:
                first_page_only(passing)
                passing.answer.pages[0].Clear()
            signers.sign(passing, [0, 1], height=old_height)
        elif passing.method == "GetMark":
            mark(passing, old_height)
        elif passing.method == "ProveState" and request_of(passing).keys == [kv_key(b"ship/1")]:
            passing.answer.CopyFrom(old_state)
            passing.answer.asked_ms = request_of(passing).asked_ms

    expected = {LIST: SHIPS, QUERY: TWO, ENTRIES: [["LOADED", ledger.public("client")]]}
    expected["watch", "ship/", old_height + 1, 2] = SHIPS
    if call.name == "proxy":
        expected |= {
            ("get", "ship/1", "current"): "LOADED",
            ("watch", "ship/", old_height + 1, 2, "proven"): SHIPS,
            ("put", name, "LOADED"): "committed",
            ("cas", "ship/1", "BOOKED", "LOADED"): "Q0412",
        }

    def attempt(fault):
        with Gateways(ledger, lambda passing: passing.gateway == 0 and fault(passing)) as gateways:
            return in_parallel(lambda words: call(ledger, *words, via=gateways.addresses).value, expected)

    try:
        found = [attempt(fault) for fault in (forge, be_stale, lambda _: ended.wait(10 * PATIENCE_S))]
    finally:
        ended.set()
    assert found == [expected] * 3


@pytest.fixture(scope="module")
def lone_node(ledger):
    for node in "123":
        ledger.run("testnet", "kill", node)
    return ledger.nodes[:1]


def test_without_a_quorum_a_read_names_local_which_works(call, ledger, lone_node):
    def attempt(words):
        return call(ledger, *words, via=lone_node, timeout=3), call(ledger, *words, "local", via=lone_node)

    for words, (default, local) in in_parallel(attempt, (LIST, QUERY)).items():
        assert default.error == "Q0510" and "local" in default.text, (words, default)
        assert local.value == (SHIPS if words == LIST else TWO) and local.whole["unproven"] == ["*"], words
