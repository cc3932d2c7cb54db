"""A list or a query is agreed once f + 1 members have signed it. One member cannot change it, even with its keys."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
import wasmtime
from quorate_client import Append, Key, Put

from driver import DRIVERS
from forging import fit
from gateway import OPTIONS, Gateways, OldNodeError
from layouts import access_token, answer_statement, kv_key, tag, u64
from ledger import PATIENCE_S, ROOT, until
from truth import differences
from wire import SERVICE, message

pytestmark = pytest.mark.parametrize("call", DRIVERS, indirect=True)

LIST, KEYS, QUERY = ("agreed_list", "ship/"), ("agreed_keys", "counter"), ("agreed_query", "counter", "x")
ENTRIES = ("agreed_entries", "log")
SHIPS = [["ship/1", "LOADED"], ["ship/2", "BOOKED"]]
MANY = [[f"many/{index:04}", str(index)] for index in range(1010)]
# The first three fill a page.
LARGE = [[f"large/{index}", str(index) * size] for index, size in enumerate([90_000] * 3 + [1])]


class Member:
    """The first member, gone bad. It has its real keys."""

    def __init__(self, ledger, old_state):
        self.id, self.nodes = bytes.fromhex(ledger.run("genesis", "hash", "genesis.toml")), ledger.nodes
        self.transport, self.vote = (Key.read(ledger.folder / f"node0/{name}.pem") for name in ("transport", "vote"))
        self.old_state, self.old_height = old_state, old_state.header.height

    def sign(self, passing, content=None, **fields):
        """Changes the `Answer` with `content`, sets `fields` of the `SignedAnswer`, and signs it anew."""
        signed, answer = passing.answer, message("Answer").FromString(passing.answer.answer)
        if content:
            content(answer)
        for name, value in {"answer": answer.SerializeToString(), **fields}.items():
            setattr(signed, name, value)
        signed.signature = self.transport.sign(answer_statement(self.id, request_of(passing).question, signed))

    def replay(self, passing, change, token=()):
        """Sends the true answer that the gateway's node gives to another question."""
        request = request_of(passing)
        question = message("Question").FromString(request.question)
        change(question)
        request.question = question.SerializeToString()
        passing.answer = ask(self.nodes[passing.gateway], "ReadSigned", request, token)


def ask(node, method, request, token=()):
    with grpc.insecure_channel(node, OPTIONS) as channel:
        data = channel.unary_unary(f"/{SERVICE.full_name}/{method}")(request.SerializeToString(), metadata=token)
    return message(SERVICE.methods_by_name[method].output_type.name).FromString(data)


def request_of(passing):
    return message(SERVICE.methods_by_name[passing.method].input_type.name).FromString(passing.request)


@pytest.fixture(scope="module")
def member(ledger, other):
    """Fills the ledger."""
    with ledger.client("operator") as operator:
        module = wasmtime.wat2wasm((ROOT / "crates/simulator/src/counter.wat").read_text())
        operator.contract("counter").deploy(bytes(module)).committed()
        height = other.put("ship/1", "BOOKED").committed().height
        until(lambda: all(status.certified >= height for status in other.status().values()))
        old_state = ask(ledger.nodes[0], "ProveState", message("ProveStateRequest")(keys=[kv_key(b"ship/1")]))
        other.contract("counter").call("x").committed()
        other.execute([Put(*item) for item in MANY]).committed()
        other.execute([Append(key, "") for key, _ in MANY]).committed()
        for item in LARGE:
            other.execute([Put(*item), Append("large", item[1])]).committed()
        last = other.execute([Put(*item) for item in SHIPS] + [Append("log", "LOADED")]).committed().height
        until(lambda: all(status.certified >= last for status in other.status().values()))
    return Member(ledger, old_state)


def in_parallel(attempt, cases):
    # All mocks share one interpreter. On a busy machine, more clients would outlast the 2 s that a start allows.
    with ThreadPoolExecutor(2) as pool:
        return dict(zip(cases, pool.map(attempt, cases), strict=True))


def test_lists_of_several_pages_and_queries_are_true_and_have_nothing_unproven(call, ledger, member):
    counter = [
        bytes.fromhex(ledger.public("client")).decode(errors="replace"),
        (1).to_bytes(8, "little").decode(),
    ]
    expected = {("agreed_list", "many/"): MANY, ("agreed_list", "large/"): LARGE, ("agreed_list", "none/"): []}
    expected |= {KEYS: [counter], QUERY: [True, b"2".hex()]}
    if call.name in ("python", "javascript", "command"):
        expected["agreed_topics", "many/"] = [key for key, _ in MANY]
    if call.name == "proxy":
        expected["agreed_entries", "large"] = [[value, ledger.public("client")] for _, value in LARGE]
    for words, answer in in_parallel(lambda words: call(ledger, *words), expected).items():
        assert answer.value == expected[words], words
        assert '"unproven": ["' not in json.dumps(answer.whole), words
    assert call(ledger, "agreed_query", "missing", "x").error == "Q0506"
    failed = call(ledger, "agreed_query", "counter", "r")
    if call.name == "command":
        assert failed.error == "Q0417" and "members agree" in failed.text, failed
    else:
        assert failed.value == [False, b"no".hex()]


def invent(answer):
    answer.entries.add(key=b"ship/3", value=b"STOLEN")
    answer.topic_entries.add(index=1, entry=b"STOLEN", sender=bytes(32))
    answer.output = b"1000"


def omit(answer):
    del answer.entries[:1], answer.topic_entries[:1]


def setting(**fields):
    return lambda answer: [setattr(answer, name, value) for name, value in fields.items()]


def test_one_member_at_every_address_makes_no_answer(call, ledger, member):
    """Marks and proofs come from all members, so only the count of the signers stops the client."""
    cases = {
        "its true answer": ("Q0510", lambda passing: None),
        "a false answer": ("Q0510", lambda passing: member.sign(passing, invent)),
        "at several heights": ("Q0510", lambda one: member.sign(one, invent, height=one.answer.height + one.gateway)),
        "in several epochs": ("Q0510", lambda passing: member.sign(passing, invent, epoch=passing.gateway)),
        "as other members": ("Q0602", lambda passing: member.sign(passing, invent, member=passing.gateway)),
        "as no member": ("Q0602", lambda passing: member.sign(passing, invent, member=passing.gateway << 16)),
    }

    def attempt(case, timeout=1.5):
        (error, lie), heard = cases[case], set()

        def alter(passing):
            if passing.method == "ReadSigned":
                lie(passing)
                heard.add(passing.gateway)

        with Gateways(ledger, alter) as gateways:
            gateways.only_first = {"ReadSigned"}
            words = QUERY if case == "a false answer" else LIST
            answer = call(ledger, *words, via=gateways.addresses, timeout=timeout)
        # On a busy machine, the time may be up before the client has seen the lies.
        if answer.error and (answer.error != error or len(heard) < 3) and timeout < PATIENCE_S / 2:
            return attempt(case, 3 * timeout)
        return answer

    for case, answer in in_parallel(attempt, cases).items():
        assert answer.error == cases[case][0], (case, answer)


def first_from(liar):
    """An `alter` in which `liar` changes the answers of the first gateway, which the others wait for."""
    told = {}

    def alter(passing):
        if passing.method == "ReadSigned":
            has_lied = told.setdefault(passing.request, threading.Event())
            if passing.gateway == 0:
                liar(passing)
                has_lied.set()
            has_lied.wait(5)  # The order only makes the lie more tempting, so no result depends on it.

    return alter


def test_one_member_that_signs_lies_changes_no_result(call, ledger, member):
    def signing(content=None, **fields):
        return lambda passing: member.sign(passing, content, **fields)

    cases = {
        "false entries": (LIST, signing(invent)),
        "omitted entries": (LIST, signing(omit)),
        "omitted keys": (KEYS, signing(omit)),
        "an early end": (("agreed_list", "many/"), signing(setting(more=False, next=b""))),
        "a false cursor": (("agreed_list", "many/"), signing(setting(more=True, next=b"many/9"))),
        "a high block": (LIST, signing(height=1 << 40)),
        "an old block": (LIST, signing(omit, height=member.old_height)),
        "no contract": (QUERY, signing(setting(no_contract=True, output=b""))),
        "a false output": (QUERY, signing(invent)),
        "a false failure": (QUERY, signing(setting(reason=5))),
    }
    if call.name == "proxy":
        cases |= {"a false topic": (ENTRIES, signing(invent)), "a short topic": (ENTRIES, signing(omit))}

    def attempt(case):
        words, liar = cases[case]
        with Gateways(ledger, first_from(liar)) as gateways:
            return call(ledger, *words, via=gateways.addresses)

    truth = in_parallel(lambda words: call(ledger, *words), {words for words, _ in cases.values()})
    for case, answer in in_parallel(attempt, cases).items():
        true = truth[cases[case][0]]
        assert answer.value == true.value and not list(differences(true.whole, answer.whole)), case


def test_answers_to_another_question_never_count(call, ledger, member):
    """All four gateways replay them, so they would agree."""
    operator = Key.read(ledger.key("operator"))
    token = [("authorization", access_token(operator, member.id))]
    cases = {
        "an earlier nonce": (LIST, setting(nonce=bytes(32)), ()),
        "another prefix": (LIST, lambda question: setattr(question.keys, "prefix", b"none/"), ()),
        "another sender": (QUERY, lambda question: setattr(question.call, "sender", operator.public), token),
    }

    def attempt(case):
        words, *replay = cases[case]
        with Gateways(ledger, lambda one: one.method == "ReadSigned" and member.replay(one, *replay)) as everywhere:
            refused = call(ledger, *words, via=everywhere.addresses)
        with Gateways(ledger, first_from(lambda one: member.replay(one, *replay))) as once:
            return refused.error, call(ledger, *words, via=once.addresses).value

    for case, found in in_parallel(attempt, cases).items():
        assert found == ("Q0602", [True, b"2".hex()] if cases[case][0] == QUERY else SHIPS), case


def test_old_nodes_do_not_count(call, ledger, member):
    def attempt(old):
        def alter(passing):
            if passing.method == "ReadSigned" and passing.gateway < old:
                raise OldNodeError

        with Gateways(ledger, alter) as gateways:
            # A client that waited for its timeout would outlast the test's patience.
            return call.start(ledger, *LIST, via=gateways.addresses, timeout=10 * PATIENCE_S).result(PATIENCE_S)

    two, three = in_parallel(attempt, (2, 3)).values()
    assert two.value == SHIPS
    assert three.error == "Q0510" and "upgrade the node" in three.text, three


def test_one_forging_stale_or_silent_gateway_stops_no_call(call, ledger, member, name):
    """It is the first gateway, which clients prefer. The proxy's other routes meet it too."""
    ended = threading.Event()

    def forge(passing):
        if passing.method == "ReadSigned":
            member.sign(passing, invent)
        elif passing.method in ("ProveState", "Subscribe", "GetBlock") or passing.method.startswith("Submit"):
            passing.answer.ParseFromString(passing.answer.SerializeToString().replace(b"LOADED", b"STOLEN"))
            fit(passing.answer, votes=True, certificate=True)
        elif passing.method == "GetMark":
            mark(passing, 1 << 40)

    def mark(passing, height):
        statement = tag("quorate/read-mark/v1") + member.id + u64(0) + request_of(passing).nonce + u64(height)
        passing.answer.executed, passing.answer.signature = height, member.vote.sign(statement)

    def be_stale(passing):
        if passing.method == "ReadSigned":
            member.sign(passing, omit, height=member.old_height)
        elif passing.method == "GetMark":
            mark(passing, member.old_height)
        elif passing.method == "ProveState" and request_of(passing).keys == [kv_key(b"ship/1")]:
            passing.answer.CopyFrom(member.old_state)
            passing.answer.asked_ms = request_of(passing).asked_ms

    expected = {LIST: SHIPS, QUERY: [True, b"2".hex()]}
    if call.name == "proxy":
        expected |= {
            ENTRIES: [["LOADED", ledger.public("client")]],
            ("get", "ship/1", "current"): "LOADED",
            ("watch", "ship/", member.old_height + 1, 2): SHIPS,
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
