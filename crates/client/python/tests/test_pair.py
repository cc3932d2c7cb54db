"""Tests a primary and a standby, as real replicas. The tests share one ledger, and run in order."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

import pytest
from conftest import Net, running_net
from relay import Relay
from test_lies import connect, gateways

from quorate_client import Client, ClientError, Key, ProofError, Put
from quorate_client.agreed import Agreement, signed_bytes
from quorate_client.wire import message


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    with running_net(tmp_path_factory.mktemp("pair"), "--open", options=["--standby"]) as net:
        yield net


def wait_until_in_step(client: Client) -> None:
    end = time.monotonic() + 60
    while not any(not isinstance(one, str) and one.pair.state == "in-step" for one in client.status().values()):
        assert time.monotonic() < end, "the standby does not catch up"
        time.sleep(0.05)


def works(client: Client, value: bytes) -> None:
    """Writes under a lock, and sees the write by a current read and by a watch."""
    with contextlib.closing(client.watch("doc")) as changes:
        with client.lock("job", lasts=60) as held:
            written = client.execute([held.guard, Put("doc", value)]).committed()
        assert list(written.verified.signers) == [0]
        assert client.value("doc") == value
        assert client.items("doc", guarantee="agreed") == {b"doc": value}
        assert next(changes)[1].value == value


def test_only_the_primary_counts_for_an_agreed_answer_even_before_the_first_block(net: Net) -> None:
    with connect(net, timeout=60) as client:
        assert client.keys("nothing", guarantee="agreed") == []
        trust, agreement = client.trust, Agreement(b"question", 7)

    def signed(member: int, epoch: int = 0, height: int = 7) -> object:
        answer = message("SignedAnswer")(answer=b"answer", member=member, epoch=epoch, height=height)
        key = Key.read(net.directory / f"node{member}/transport.pem")
        answer.signature = key.sign(signed_bytes(trust.ledger, b"question", answer))
        return answer

    for invalid in (signed(1), signed(0, epoch=1), signed(0, height=6)):
        with pytest.raises(ProofError):
            agreement.add(trust, invalid)
    assert [agreement.add(trust, signed(0, height=height)) for height in (8, 7, 9)] == [[False], [True], [True]]


def test_a_client_that_knows_only_the_standby_writes_but_has_too_few_gateways(net: Net) -> None:
    with connect(net, endpoints=gateways(net)[1:], follow_members=False, timeout=60) as client:
        height = client.put("doc", "forwarded").committed().height
        with pytest.raises(ClientError, match=r"too few gateways.*is a standby"):
            client.value("doc")
        assert client.get_proven("doc", at_least=height).value == b"forwarded"
        assert next(client.history("doc")).height == height


def test_all_calls_go_on_while_the_standby_hangs(net: Net) -> None:
    with connect(net, endpoints=gateways(net)[::-1], timeout=60) as client:
        wait_until_in_step(client)
        works(client, b"together")
        net.run("testnet", "pause", "1")
        try:
            works(client, b"alone")
        finally:
            net.run("testnet", "resume", "1")


def test_a_client_and_its_watch_follow_a_promotion_and_outlast_the_former_primary(net: Net) -> None:
    with connect(net, timeout=60) as client, contextlib.closing(client.watch("doc")) as changes:
        wait_until_in_step(client)
        net.run("member", "promote", "--dir", "node1", "--key", "keys/operator.pem", "--timeout", "60s")
        works(client, b"promoted")
        assert client.trust.members.is_pair and client.trust.members.members[0].name == "node1"
        net.run("testnet", "kill", "0")
        works(client, b"alone again")
        assert [next(changes)[1].value for _ in range(2)] == [b"promoted", b"alone again"]


def test_a_new_client_asks_the_primary_first_while_the_former_one_is_silent(net: Net) -> None:
    former, primary = gateways(net)
    with contextlib.closing(Relay(former)) as relay:
        relay.cut("swallowed")
        with connect(net, endpoints=[relay.address, primary], timeout=60) as client:
            assert client.trust.epoch == 1
            assert [gateway.is_primary for gateway in client._client.honest_first()] == [True, False]
            works(client, b"later")
