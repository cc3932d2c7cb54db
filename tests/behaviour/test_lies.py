"""Under a lying gateway, each call gives the true result or an error. The security model lists the exceptions."""

import json
import os
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import cache
from hashlib import sha256
from queue import SimpleQueue

import pytest
import wasmtime
from quorate_client import Acquire, Append, Cas, Key, Put, public_key_to_text

from driver import COMMANDS, DRIVERS
from forging import fit
from gateway import Gateways
from ledger import HOST, PATIENCE_S, ROOT, digits, running, until
from lies import COVERS, Lie, all_fields, lies_about, name_of, paths
from pages import change_rows, of_pages
from truth import differences, unproven_fields
from wire import SERVICE

# Many lies end in a timeout, so several calls run at once.
LANES = 10
# All calls handle these answers in one place.
GREETING = ("GetStatus", "GetMark", "RelayMark", "GetHandovers")
# The calls that only some clients offer.
ONLY = {
    "members": "rust javascript command",
    "by id": "rust javascript command",
    "headers": "javascript command",
    "lease": "javascript command",
    "recent_calls": "javascript",
    "state": "rust",
    "leases": "rust command",
    "transaction": "command",
    "why": "command",
    "signed_entries": "proxy",
}
OWN_LISTS = ("roles", "clients", "operators", "proposals", "contracts")
OF_PROXY = "committed failed superseded current watch proven_watch list contract_keys signed_entries query"


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger"), "-n", "5", "--checkpoint-every", "16") as ledger:
        # So every proof needs a handover.
        ledger.run("member", "remove", "node4", "--wait")
        yield ledger


@pytest.fixture(scope="module")
def calls(ledger, other):
    """Gives the ledger something of everything, and returns the calls that read it. None of them adds a block."""
    with ledger.client("operator") as operator:
        module = wasmtime.wat2wasm((ROOT / "crates/simulator/src/counter.wat").read_text())
        operator.contract("counter").deploy(bytes(module)).committed()
    ledger.run("role", "allow", "port", "write", "ship/*")
    ledger.run("role", "give", "port", "client")
    ledger.run("role", "budget", "unused", "1GiB")
    ledger.run("operator", "add", "second", ledger.new_key("second"))
    ledger.run("operator", "approvals", "2")
    ledger.run("client", "add", "proposed", ledger.new_key("proposed"))
    ledger.run("member", "address", "node3", "--api", f"http://{HOST}:1")
    other.contract("counter").call("x").committed()
    other.put_for("ship/2", "BOOKED", 86_400).committed()
    other.execute([Acquire("crane", bytes(16), 3_600_000, b"")]).committed()
    signed, failing = other.sign([Put("ship/1", "LOADED"), Append("log", "LOADED")]), other.sign([Cas("a", "b", "c")])
    twin = replace(signed.transaction, payload=failing.transaction.payload).sign(Key.read(ledger.key("client")))
    first = other.submit(signed).committed()
    other.execute([Put("ship/1", "DAMAGED"), Append("log", "DAMAGED")]).committed()
    last = other.submit(failing).height
    until(lambda: all(status.certified >= last for status in other.status().values()))
    return {
        "committed": ("submit", digits(signed)),
        "failed": ("submit", digits(failing)),
        "superseded": ("submit", digits(twin)),
        "absent": ("get", "nothing", "proven"),
        "newest": ("block", 0),
        "later entries": ("entries", "log", 1),
        "by id": ("get", "ship/1", "proven"),
        "signed_entries": ("entries", "log", 0),
        "proven_watch": ("watch", "ship/", first.height, 2, "proven"),
        "local list": ("list", "ship/", "local"),
        "local query": ("query", "counter", "x", "local"),
        **{guarantee: ("get", "ship/2", guarantee) for guarantee in ("current", "proven", "local")},
        **{
            words[0]: words
            for words in [
                *((call, first.txid.hex()) for call in ("outcome", "transaction")),
                *((call, first.height) for call in ("block", "headers")),
                *((call, "counter") for call in ("recent_calls", "contract_keys")),
                ("query", "counter", "x"),
                ("topics", "lo"),
                ("list", "ship/"),
                ("entries", "log", 0),
                ("history", "ship/1", first.height),
                ("topic_history", "log"),
                ("blocks", first.height, 2),
                ("watch", "ship/", first.height, 2),
                ("lease", "crane"),
                ("rights", public_key_to_text(signed.transaction.sender)),
                *zip(["leases", "members", "state", "why", *OWN_LISTS]),
            ]
        },
    }


class Trial:
    """Makes calls through gateways, first to learn the truth, and then under lies."""

    def __init__(self, ledger, calls, drivers):
        self.ledger, self.calls, self.drivers, self.truth = ledger, calls, drivers, cache(self._truth)
        self.id, self.lanes = ledger.run("genesis", "hash", "genesis.toml"), SimpleQueue()
        for _ in range(LANES):
            self.lanes.put(Gateways(ledger, alike=True))

    def offered(self, client):
        if client == "proxy":
            return OF_PROXY.split()
        return [call for call in self.calls if client in ONLY.get(call, client)]

    def run(self, client, call, alter, timeout=PATIENCE_S):
        gateways = self.lanes.get()
        gateways.alter, genesis = alter, self.id if call == "by id" else None
        try:
            options = {"via": gateways.addresses, "timeout": timeout, "genesis": genesis}
            return self.drivers(client)(self.ledger, *self.calls[call], **options)
        finally:
            self.lanes.put(gateways)

    def _truth(self, client, call):
        """The true result, and the answers of each method that led to it."""
        answers = defaultdict(list)
        result = self.run(client, call, lambda passing: answers[passing.method].append(passing.answer))
        assert result.whole, (client, call, result)
        return result.whole, {method: list(some) for method, some in list(answers.items())}

    def tell(self, client, call, lies, liars=range(4), timeout=1.5):
        """The result under `lies`, or None if the client has not asked for what they change."""
        told = []

        def alter(passing):
            for lie in lies:
                if passing.method == lie.method and passing.gateway in liars:
                    true, passing.answer = passing.answer, lie.told(passing.answer)
                    told.append(passing.answer != true)

        result = self.run(client, call, alter, timeout)
        if result.error and not any(told) and timeout < PATIENCE_S / 2:
            return self.tell(client, call, lies, liars, 3 * timeout)
        return result if any(told) or result.error or result.crash else None

    def faults(self, client, call, result, may_differ):
        if result is None or result.error or result.crash:
            return [result.crash] if result and result.crash else []
        true = self.truth(client, call)[0]
        # A result that is wholly a gateway's word may vary by itself, like the time since a gateway heard a quorum.
        may_differ |= isinstance(true, dict) and true.get("unproven") == ["*"]
        found = differences(true, result.whole)
        return [
            place
            for place, mark in found
            if not mark or (mark == "usual" and not may_differ and ".silent" not in place)
        ]


@pytest.fixture(scope="module")
def trial(ledger, calls, drivers):
    trial = Trial(ledger, calls, drivers)
    yield trial
    for _ in range(LANES):
        trial.lanes.get().__exit__()


def walk(trial, client, *groupings):
    """Tells one lie of each group. All four gateways tell it, so that no honest answer can hide a missing check."""
    groups, listed, seed = defaultdict(list), unproven_fields(), os.environ.get("SEED", "")
    for call in trial.offered(client):
        for method, answers in sorted(trial.truth(client, call)[1].items()):
            for lie in lies_about(method, answers[:1] if method in GREETING else answers):
                # The proxy would probe, and so add a block.
                if client == "proxy" and lie.field == "Status.not_ready":
                    continue
                if os.environ.get("LIE", "") in f"{call} under {lie}":
                    for group in groupings:
                        groups[group(call, lie)].append((call, lie))

    def lot(case):
        return sha256(f"{seed} {client} {case[0]} {case[1]}".encode()).digest()

    chosen = list(dict.fromkeys(min(some, key=lot) for some in groups.values()))

    def attempt(call, lie):
        result = trial.tell(client, call, [lie])
        faults = trial.faults(client, call, result, lie.field in listed)
        return (result.error or "result") if result else "not asked", faults and f"{call} under {lie}: {faults[0]}"

    with ThreadPoolExecutor(LANES) as pool:
        ends = list(pool.map(attempt, *zip(*chosen, strict=True)))
    print(f"{client}: {len(ends)} lies, {dict(Counter(end for end, _ in ends))}")
    if faults := sorted(fault for _, fault in ends if fault):
        pytest.fail("\n".join(faults), pytrace=False)


@pytest.mark.parametrize("client", COMMANDS)
def test_a_lie_about_each_field_and_each_part_of_each_answer(trial, client):
    walk(trial, client, lambda _, lie: lie.field, lambda _, lie: (lie.method, lie.path[0].name))


def test_a_lie_about_each_answer_in_each_call_of_the_proxy(trial):
    """The proxy checks answers with the Rust client, which has met a lie about each field."""

    def group(call, lie):
        return lie.field if lie.method == "ReadPages" else (lie.method, lie.method in GREETING or call)

    walk(trial, "proxy", group)


@pytest.mark.long
@pytest.mark.parametrize("client", DRIVERS)
def test_all_lies_and_each_field_in_each_call(trial, client):
    walk(trial, client, lambda _, lie: str(lie), lambda call, lie: lie.method in GREETING or (call, lie.field))


# For each kind of answer, a call that needs it, and its error. Without marks or a receipt, it can only wait.
NEEDED_BY = {
    "GetBlock": ("rust", "block", "Q0602"),
    "ProveState": ("rust", "proven", "Q0602"),
    "GetHandovers": ("rust", "proven", "Q0602"),
    "GetState": ("rust", "state", "Q0602"),
    "GetHeaders": ("javascript", "headers", "Q0602"),
    "GetOutcome": ("javascript", "outcome", "Q0602"),
    "GetMark": ("rust", "current", "Q0510"),
    "SubmitStream": ("rust", "superseded", "Q0504"),
    "ReadPages": ("rust", "list", "Q0602"),
}
# An honest gateway can be in another epoch, so its answer does not count, but is no lie.
IGNORED = {"Pages.epoch": "Q0510"}


def test_each_field_is_proven_or_listed(trial):
    """A field is proven if a client refuses an answer in which only that field, or a part of it, is false."""
    listed, candidates = unproven_fields(), defaultdict(list)
    assert not listed - all_fields(), "the table has fields that no answer has"
    for method, (client, call, _) in NEEDED_BY.items():
        for path in paths(SERVICE.methods_by_name[method].output_type):
            lie = Lie(method, path, "alter back")
            if any(lie.told(answer) != answer for answer in trial.truth(client, call)[1][method]):
                for field in path:
                    candidates[name_of(field)].append(lie)

    def is_refused(lie):
        client, call, error = NEEDED_BY[lie.method]
        error = IGNORED.get(lie.field, error)
        result = trial.tell(client, call, [lie], timeout=20 if error == "Q0602" else 4)
        return result and result.error == error

    def is_proven(field):
        return any(map(is_refused, candidates[field]))

    fields = sorted(all_fields() - listed)
    with ThreadPoolExecutor(LANES) as pool:
        missing = [field for field, proven in zip(fields, pool.map(is_proven, fields), strict=True) if not proven]
    assert not missing, f"verify these fields, or list them in docs/concepts/security-model.md: {missing}"


def forgeries(fields, cover):
    """Lies about these fields in all answers."""
    everywhere = ((method.name, path) for method in SERVICE.methods for path in paths(method.output_type))
    return [
        Lie(method, path, "alter back", cover) for method, path in everywhere if name_of(path[-1]) in fields.split()
    ]


FORGED = {
    "Transaction.sender": ["block", "newest", "blocks", "proven_watch"],
    # If no member signs a history, blocks or receipts prove it.
    "Page.rows Transaction.sender": ["history", "topic_history"],
    "ProvenLeaf.value": ["current", "proven", "entries", "topic_history", "history", "rights"],
    "Page.rows": ["list", "contract_keys", "topics", "leases", "query", "signed_entries", "watch", *OWN_LISTS],
    "Genesis.text": ["by id"],
    "Handover.next_members": ["proven"],
}


@pytest.mark.parametrize("client", DRIVERS)
def test_a_caught_lie_is_called_a_lie_and_one_liar_stops_no_call(trial, client):
    def attempt(field, call):
        caught = trial.tell(client, call, forgeries(field, COVERS[1]), timeout=10)
        if not caught or caught.error != "Q0602":
            return f"{call} with a false {field}: {caught!r:.400}"
        result = trial.tell(client, call, forgeries(field, COVERS[-1]), liars=[0], timeout=PATIENCE_S)
        fault = (result and result.text) or trial.faults(client, call, result, False)
        return fault and f"{call} with one liar about {field}: {fault}"

    cases = [(field, call) for field, calls in FORGED.items() for call in calls if call in trial.offered(client)]
    for _, call in cases:
        trial.truth(client, call)
    with ThreadPoolExecutor(LANES) as pool:
        if faults := list(filter(None, pool.map(attempt, *zip(*cases, strict=True)))):
            pytest.fail("\n".join(faults), pytrace=False)


@pytest.mark.parametrize("client", DRIVERS)
def test_lowered_marks_make_no_read_current(trial, client):
    """On an idle ledger, a client that believed them would still give the true result."""
    assert trial.tell(client, "current", forgeries("Mark.executed", "")).error


@pytest.mark.parametrize("client", COMMANDS)
def test_the_own_lists_of_the_ledger_have_nothing_unproven_and_no_row_can_be_hidden(trial, client):
    hide = of_pages(lambda passing: change_rows(passing.answer, lambda rows: rows[:-1]))
    for call in OWN_LISTS:
        assert '"unproven": ["' not in json.dumps(trial.truth(client, call)[0]), call
        assert trial.run(client, call, hide).error == "Q0602", call


def test_fitting_leaves_a_true_answer_as_it_is(trial):
    """Otherwise the forged hashes would be wrong, and no client would have to look at the signatures."""
    fitted = set()
    for call in ("outcome", "block", "headers", "proven"):
        for method, [answer, *_] in trial.truth("javascript", call)[1].items():
            copy = type(answer).FromString(answer.SerializeToString())
            fit(copy, votes=True, certificate=True)
            assert copy == answer
            fitted.add(method)
    assert fitted >= {"GetOutcome", "GetBlock", "GetHeaders", "ProveState", "GetHandovers"}
