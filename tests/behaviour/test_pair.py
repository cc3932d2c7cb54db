"""A primary and a standby. The tests run in order, and one client of each SDK lives through them all."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from driver import DRIVERS, SDKS
from gateway import Gateways
from ledger import HOST, PATIENCE_S, running, until
from pages import Signers, of_pages


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger"), "--open", "--standby") as ledger:
        wait_until_in_step(ledger)
        yield ledger


@pytest.fixture(scope="module")
def clients(ledger, drivers):
    """The standby comes first, so the order of the endpoints does not lead to the primary."""
    with ExitStack() as stack:
        yield {
            sdk: stack.enter_context(drivers(sdk).client(ledger, via=ledger.nodes[::-1], follows=True)) for sdk in SDKS
        }


@pytest.fixture(scope="module")
def lone(ledger, drivers):
    """Clients that know only the first standby."""
    with ExitStack() as stack:
        yield {sdk: stack.enter_context(drivers(sdk).client(ledger, via=ledger.nodes[1:])) for sdk in SDKS}


def wait_until_in_step(ledger):
    until(lambda: ledger.attempt("status").returncode == 0)


def all_work(clients, value):
    """Each client writes under a lock, and sees the write by a watch, a current read and a list."""

    def works(sdk):
        done = clients[sdk]("guarded", sdk, value).value
        assert (done["signers"], done["seen"]) == ([0], [done["height"], value])
        assert clients[sdk]("get", sdk, "current").value == value
        assert clients[sdk]("list", sdk).value == [[sdk, value]]

    with ThreadPoolExecutor() as pool:
        list(pool.map(works, clients))


def ask_the_primary_first(clients, ledger, node):
    """The Rust client does not show the order of its gateways, so Python tells only who the primary is."""
    for sdk in clients.keys() - {"rust"}:
        is_pair, epoch, primary, first = clients[sdk]("primary").value
        assert (is_pair, epoch, primary) == (True, node, f"node{node}"), sdk
        assert sdk == "python" or first.endswith(ledger.nodes[node]), sdk


def watched(client, sdk):
    return client("next", sdk, 1).value[1]


def test_a_list_needs_no_earlier_write(sdk, clients):
    assert clients[sdk.name]("list", "nothing").value == []


def list_signed_by(call, ledger, node, member, epoch, timeout=PATIENCE_S):
    """A list that only `node` signs, with its real key, and the methods that the client has called."""
    signers = Signers(ledger)
    with Gateways(ledger, of_pages(lambda one: signers.sign(one, [node], [member], epoch=epoch))) as gateways:
        return call(ledger, "list", "nothing", via=gateways.addresses, timeout=timeout), gateways.requests


@pytest.mark.parametrize("call", DRIVERS, indirect=True)
def test_the_primary_signs_a_list_and_its_standby_cannot(call, ledger):
    assert list_signed_by(call, ledger, 0, 0, 0)[0].value == []
    assert list_signed_by(call, ledger, 1, 1, 0)[0].error == "Q0602"


def test_a_client_that_knows_only_the_standby_writes_but_has_too_few_gateways(sdk, lone, name):
    client = lone[sdk.name]
    height = client("commit", name, "forwarded").value
    why = "is a standby" if sdk.name == "javascript" else "the gateway of the primary"
    sdk.fails(client("get", name, "current"), "Q0510", f"too few gateways.*{why}", "ClientError")
    assert client("get", name, "proven", height).value == "forwarded"
    assert client("past", "key", name).value["writes"] == [[height, "forwarded"]]
    if sdk.name == "javascript":
        assert client("members").whole.items() >= {"isPair": True, "quorum": 1}.items()


def test_all_calls_go_on_while_the_standby_hangs(ledger, clients):
    wait_until_in_step(ledger)
    all_work(clients, "together")
    ask_the_primary_first(clients, ledger, 0)
    ledger.run("testnet", "pause", "1")
    try:
        all_work(clients, "alone")
        for sdk, client in clients.items():
            assert [watched(client, sdk) for _ in range(2)] == ["together", "alone"]
    finally:
        ledger.run("testnet", "resume", "1")


def test_a_client_and_its_watch_follow_a_promotion_and_outlast_the_former_primary(ledger, clients, lone):
    wait_until_in_step(ledger)
    with ThreadPoolExecutor() as pool:
        # Both gateways end their streams. A Rust watch that waits at that moment may report an outage.
        waiting = pool.submit(watched, clients["javascript"], "javascript")
        ledger.run("member", "promote", "--dir", "node1", "--key", "keys/operator.pem")
        all_work(clients, "promoted")
        assert [waiting.result(), *(watched(clients[sdk], sdk) for sdk in ("rust", "python"))] == ["promoted"] * 3
    ask_the_primary_first(clients, ledger, 1)
    assert [client("get", sdk, "current").value for sdk, client in lone.items()] == ["promoted"] * 3
    ledger.run("testnet", "kill", "0")
    all_work(clients, "alone again")
    assert list(map(watched, clients.values(), clients)) == ["alone again"] * 3


@pytest.mark.parametrize("call", DRIVERS, indirect=True)
def test_the_former_primary_cannot_sign_a_list_in_its_epoch(call, ledger):
    def is_refused():
        answer, requests = list_signed_by(call, ledger, 0, 0, 0, timeout=2)
        # An honest gateway may be in an earlier epoch, so a client may wait for a better answer.
        assert answer.error and not answer.crash, answer
        return "ReadPages" in requests and answer.error in ("Q0510", "Q0602")

    assert list_signed_by(call, ledger, 1, 0, 1)[0].value == []
    until(is_refused)


def test_a_new_client_asks_the_primary_first_while_the_former_one_is_silent(sdk, ledger):
    with socket.create_server((HOST, 0)) as silent:
        via = [f"{HOST}:{silent.getsockname()[1]}", ledger.nodes[1]]
        with sdk.client(ledger, via=via, follows=True) as client:
            # Python learns the epoch when it connects, and JavaScript from the first proof.
            if sdk.name == "python":
                ask_the_primary_first({sdk.name: client}, ledger, 1)
            all_work({sdk.name: client}, "later")
            ask_the_primary_first({sdk.name: client}, ledger, 1)
