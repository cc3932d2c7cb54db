"""Roles and budgets on a private ledger. The tests run in order: after the first, the role `default` allows nothing."""

import itertools
import time

import pytest
import wasmtime
from quorate_client import (
    AddClient,
    Append,
    GiveRole,
    Key,
    Permission,
    Put,
    Result,
    SetBudget,
    allow,
    public_key_to_text,
    revoke,
)

from driver import DRIVERS, Answer
from gateway import DeniedError, Gateways
from ledger import PATIENCE_S, ROOT, running, settle, until
from pages import change_rows, of_pages

EVERYTHING = Permission("write", app=None)
DEFAULT = ["default", 1_000, []]
SMALL = [Permission("write", "a"), Permission("write", "b")]


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger"), "--private") as ledger:
        yield ledger


@pytest.fixture(scope="module")
def propose(ledger):
    """Makes changes as the operator, and waits until all nodes have them. The key `client` keeps all rights."""
    with ledger.client("operator") as operator:

        def propose(*changes):
            settle(operator, operator.propose(changes).committed().height)

        propose(
            *given(ledger, "client", "all", [EVERYTHING]), *revoke("default", EVERYTHING), SetBudget("default", 1_000)
        )
        yield propose


@pytest.fixture(scope="module")
def register(ledger, propose):
    """Registers a client. Returns its name, which its key and its role have too."""
    names = (f"org{number:02}" for number in itertools.count())

    def register(*permissions, budget=None):
        ledger.new_key(name := next(names))
        propose(AddClient(name, bytes.fromhex(ledger.public(name))), *given(ledger, name, name, permissions, budget))
        return name

    return register


def given(ledger, key, name, permissions, budget=None):
    return [*allow(name, *permissions), SetBudget(name, budget), GiveRole(name, bytes.fromhex(ledger.public(key)))]


def role(name, permissions, budget=None):
    """A role as the drivers show it."""
    grants = [(one, one.range) for permission in permissions for one in permission.grants]
    return [
        name,
        budget,
        [[one.app, of.start.hex(), of.end and of.end.hex(), one.read, one.write] for one, of in grants],
    ]


def rights(sdk, ledger, of, **options):
    return sdk(ledger, "rights", public_key_to_text(bytes.fromhex(ledger.public(of))), **options).value


def test_a_ledger_without_roles_allows_everything(sdk, ledger):
    ledger.new_key(sdk.name)
    roles = [role("default", [EVERYTHING])]
    for key in ("client", sdk.name):
        found = rights(sdk, ledger, key)
        assert (found["roles"], found["budget"], found["exhausted"]) == (roles, None, False)
    assert sdk(ledger, "roles").value == roles and sdk(ledger, "role", "nobody").value == ["nobody", 0, []]
    assert sdk(ledger, "applications").value == ["kv", "coord"]


@pytest.fixture(scope="module")
def holder(register):
    return register(*SMALL)


def flipped(data):
    return data[:-1] + bytes([data[-1] ^ 1]) if data else b"\1"


# A grant is a key of the state, and a budget is part of a leaf.
LIES = {
    "hides all": lambda _: [],
    "hides one": lambda rows: rows[:-1],
    "invents one": lambda rows: [*rows, (rows[-1][0] + b"z", rows[-1][1])],
    "changes a key": lambda rows: [*rows[:-1], (flipped(rows[-1][0]), rows[-1][1])],
    "changes a leaf": lambda rows: [(key, flipped(leaf)) for key, leaf in rows],
}


@pytest.mark.parametrize("lie", LIES)
def test_gateways_cannot_change_roles_their_holders_or_applications(sdk, ledger, holder, lie):
    held = role(holder, SMALL)
    expected = {("roles",): [role("all", [EVERYTHING]), DEFAULT, held], ("role", holder): held}
    expected["applications",] = ["kv", "coord"]
    if sdk.name == "rust":
        expected["holders", holder] = [ledger.public(holder)]
    with Gateways(ledger, of_pages(lambda passing: change_rows(passing.answer, LIES[lie]))) as liars:
        via = [liars.addresses[0], *ledger.nodes[1:]]
        with sdk.client(ledger, via=liars.addresses) as deceived:
            for words, true in expected.items():
                sdk.fails(deceived(*words), "Q0602", "", "python: ProofError")
                assert sdk(ledger, *words, via=via).value == true
        assert rights(sdk, ledger, holder, via=via, key=holder)["roles"] == [DEFAULT, held]


def test_the_default_budget_needs_no_word_of_a_gateway(drivers, ledger, holder):
    def invent(passing):
        if passing.method == "GetAccess":
            passing.answer.default_budget = 7

    with Gateways(ledger, invent) as liars:
        assert drivers("rust")(ledger, "default_budget", via=liars.addresses).value == 1_000


@pytest.fixture(scope="module")
def largest(register):
    permissions = [Permission("write", f"{number:0249}/*") for number in range(256)]
    return role(register(*permissions, budget=5), permissions, 5)


def test_a_role_with_the_most_grants_is_proven_whole(sdk, ledger, largest):
    answer = sdk(ledger, "role", largest[0])
    assert answer.value == largest and largest in sdk(ledger, "roles").value
    assert sdk.name == "rust" or len(answer.whole["permissions"]) == 256
    assert rights(sdk, ledger, largest[0])["roles"] == [DEFAULT, largest]


@pytest.fixture(scope="module")
def rotated(ledger, register):
    """A client that has written, and has then changed its key to `rotated`."""
    name = register(*SMALL, budget=100_000)
    ledger.new_key("rotated")
    with ledger.client(name) as client:
        client.put("a", bytes(10_000)).committed()
        client.rotate(Key.read(ledger.key("rotated"))).committed()
    return name


def test_roles_and_their_use_survive_a_rotation_of_the_key(sdk, ledger, rotated):
    found = rights(sdk, ledger, "rotated")
    assert (found["client"], found["roles"]) == (ledger.public(rotated), [DEFAULT, role(rotated, SMALL, 100_000)])
    assert found["budget"] == 100_000 and found["used"] > 10_000
    assert [rights(sdk, ledger, key)["budget"] for key in ("operator", "client")] == [64 << 20, None]


def test_a_narrow_reader_reads_its_range_and_is_told_what_else_it_may_not_read(sdk, ledger, other, register, name):
    key = register(Permission("read", f"{name}*"), Permission("write", f"{name}*"), Permission("append", "secret"))
    secret = other.execute([Put("secret", "x"), Append(name, "entry")]).committed()
    with ledger.client(key) as client:
        own = client.put(name, "7").committed()
        settle(other, own.height)
        assert client.get_proven(name, max_age=0).value == b"7"

    def call(*words):
        return sdk(ledger, *words, key=key)

    denied = [("list", ""), ("list", "secret"), ("entries", "secret", 0), ("block", 0), ("block", own.height)]
    streams = [("blocks", 1, 1), ("watch", name, own.height, 1, "proven"), ("watch", "", own.height, 1)]
    streams += [("watch", "secret", secret.height, 1)]
    assert call("watch", name, secret.height, 1).value == [[name, "7"]]
    assert call("history", name, 1).value == [["7", ledger.public(key)]]
    for guarantee in ("current", "proven", "local"):
        assert call("get", name, guarantee).value == "7"
        denied.append(("get", "secret", guarantee))
    assert call("get", f"{name}none", "current").value is None and call("list", name).value == [[name, "7"]]
    assert call("entries", name, 0).value == [["entry", ledger.public("client")]]
    assert call("outcome", own.txid.hex()).value == "committed"
    if sdk.name == "javascript":
        assert call("get", name, "ordered").value == "7" and len(call("headers", own.height).whole["headers"]) == 1
        sdk.fails(call("outcome", secret.txid.hex()), "Q0504", "", "denied")
        denied += [("topic", "secret"), ("history", "secret", 1)]
        streams.append(("watch", "secret", None, 1))
    else:
        streams.append(("history", "secret", 1))
    for words in denied:
        sdk.fails(call(*words), "Q0304", "roles lack the right to read", "ReadDeniedError")
    for words in streams:
        sdk.fails(call(*words), "Q0304", "roles lack the right to read", "python: BlocksError")
    for words in (("contract_keys", "tokens"), ("contract_get", "tokens", name)):
        sdk.fails(call(*words), "Q0304", 'of the application "tokens"', "ReadDeniedError")
    sdk.fails(call("contract_watch", "tokens"), "Q0304", 'of the application "tokens"', "python: BlocksError")


def test_a_write_without_the_right_fails_alone_and_a_lock_gives_up(sdk, ledger, register, name, tmp_path):
    keys = [f"{name}1", f"{name}2", "other/3", f"{name}4", "other/5", f"{name}6"]
    with sdk.client(ledger, key=register(Permission("write", f"{name}*"))) as client:
        for key, result in zip(keys, client("writes", keys).value, strict=True):
            if key.startswith(name):
                assert not result
            else:
                sdk.fails(Answer(**result), "Q0417", "", f'write the key "{key}"', "WriteError")
        assert client("list", name).value == [[key, "v"] for key in keys if key.startswith(name)]
        sdk.fails(
            client("lock", "job", 60_000, tmp_path / "held"), "Q0417", 'lock the lease "job"', "LeaseRefusedError"
        )


def test_one_gateway_that_claims_an_exhausted_budget_or_a_missing_right_stops_nothing(sdk, ledger, name):
    refused = set()

    def refuse(passing):
        if passing.method == "ProveState":
            raise DeniedError
        if passing.method.startswith("Submit"):
            refusal = passing.answer.refused
            refusal.code, refusal.retry_after_ms, refusal.over_budget = "Q0502", 1_000, True
            refused.add(passing.answer.txid)

    with Gateways(ledger, refuse) as liars:
        with sdk.client(ledger, via=[liars.addresses[0], *ledger.nodes[1:]]) as client:
            # Python soon returns to a gateway that has refused. Its refusals must not add up.
            until(lambda: client("commit", name, "1").value and len(refused) >= (3 if sdk.name == "python" else 1))
            assert client("get", name, "current").value == "1"
        sdk.fails(sdk(ledger, "commit", name, "2", via=liars.addresses[:1]), "Q0502", "", "over budget", "may commit")


def test_one_gateway_that_calls_a_write_forbidden_does_not_make_it_fail(sdk, ledger, register, name):
    refused = set()

    def forbid(passing):
        if passing.method.startswith("Submit"):
            txid, refusal = passing.answer.txid, passing.answer.refused
            refusal.code, refusal.result = "Q0417", Result("failed", bytes(4), 5).leaf(txid)
            refused.add(txid)

    key = register(Permission("write", f"{name}*"))
    with Gateways(ledger, forbid) as liars:
        with sdk.client(ledger, key=key, via=[liars.addresses[0], *ledger.nodes[1:]]) as client:

            def commits():
                answer = client("commit", name, "1")
                assert answer.error is None, answer
                return refused

            until(commits)
        # A client's only gateway passes the write on, and denies that. Without a proof, the refusal is not final.
        sdk.fails(sdk(ledger, "commit", name, "2", key=key, via=liars.addresses[:1]), "Q0417", "", "may commit")


def test_an_exhausted_budget_is_a_prompt_refusal_until_it_is_raised(
    sdk, ledger, other, propose, register, name, tmp_path
):
    key = register(Permission("write", f"{name}*"), Permission("lock", "*"), budget=20_000)
    text, traits = "exhausted its budget", ("over budget", "may commit", "python: OverBudgetError")
    advice = r" \(Q0502\).*role budget" if sdk.name == "python" else ".*larger budget"
    with sdk.client(ledger, key=key) as client:

        def write(key):
            return Answer(**client("writes", [name + key]).value[0])

        # The value counts twice: in the transaction, and in the state.
        settle(other, client("commit", f"{name}large", "x" * 40_000).value)
        found = rights(sdk, ledger, key, key=key)
        assert (found["budget"], found["exhausted"]) == (20_000, True) and 80_000 < found["used"] < 81_000
        # A client that waited for the budget would take its whole timeout. Python's backoff must not grow either.
        for limit in [5] * 30 if sdk.name == "python" else [PATIENCE_S / 2]:
            begun = time.monotonic()
            sdk.fails(client("commit", f"{name}more", ""), "Q0502", text + advice, *traits, "python: 2 gateways")
            assert time.monotonic() - begun < limit
        sdk.fails(client("lock", name, 60_000, tmp_path / "held"), "Q0502", text, "LeaseRefusedError")
        sdk.fails(write("refused"), "Q0502", text, *traits)
        sdk.fails(write("behind"), "Q0502", text, "NotSentError", "python: from OverBudgetError", "rust: not sent")

        propose(SetBudget(key, 1_000_000))
        if sdk.name == "javascript":
            assert client("resubmit").value == "committed"
        assert write("later").value is None
    assert [other.value(name + key) for key in ("refused", "behind", "later")] == [None, None, b"v"]


def test_a_zero_budget_is_a_refusal_of_its_own(sdk, ledger, propose, register, name):
    key = register(Permission("write", f"{name}*"), budget=1)
    propose(SetBudget(key, 0), SetBudget("default", 0))
    try:
        sdk.fails(sdk(ledger, "commit", name, "1", key=key), "Q0415", "its budget is zero")
    finally:
        propose(SetBudget("default", 1_000))


def test_a_gateway_cannot_put_its_own_words_into_a_failure(sdk, ledger, register, name):
    def reword(passing):
        if passing.method.startswith("Submit") and passing.answer.refused.result:
            passing.answer.refused.result = Result("failed", b"pay elsewhere", 5).leaf(passing.answer.txid)

    key = register(Permission("write", f"{name}*"))
    with Gateways(ledger, reword) as liars:
        sdk.fails(
            sdk(ledger, "commit", f"not-{name}", "1", key=key, via=liars.addresses[:1]), "Q0417", "", "may commit"
        )


@pytest.fixture(scope="module")
def readers(ledger, register):
    """Deploys a contract. Returns a client that may only read its keys, and one that may read only some of them."""
    with ledger.client("operator") as operator:
        module = wasmtime.wat2wasm((ROOT / "crates/simulator/src/counter.wat").read_text())
        operator.contract("counter").deploy(bytes(module)).committed()
    return register(Permission("read", app="counter")), register(Permission("read", "a*", app="counter"))


@pytest.mark.parametrize("call", DRIVERS, indirect=True)
def test_who_may_read_all_keys_of_a_contract_may_query_it(call, ledger, readers):
    of_all, of_some = (call(ledger, "query", "counter", "x", key=key) for key in readers)
    assert of_all.value == [True, b"1".hex()]
    assert of_some.error == "Q0417" or of_some.value[0] is False, of_some
