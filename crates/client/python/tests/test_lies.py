"""Tests that the client rejects the answers of lying gateways, and asks honest ones instead."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent import futures
from itertools import islice, permutations
from typing import Any

import grpc
import pytest
from conftest import Net, until

from quorate_client import (
    AsyncClient,
    BlocksError,
    Client,
    ClientError,
    Committed,
    Failed,
    Genesis,
    ProofError,
    Rejected,
    TooOldError,
    Trust,
)
from quorate_client.gateway import Gateway, NoAnswer
from quorate_client.reading import Reading
from quorate_client.state import kv_key
from quorate_client.wire import SERVICE, message

Change = Callable[[Any], object]


def connect(net: Net, **options: Any) -> Client:
    return Client(net.directory / "genesis.toml", key=net.directory / "keys/client.pem", **options)


def gateways(net: Net) -> list[str]:
    return [member.api.removeprefix("http://") for member in Genesis.read(net.directory / "genesis.toml").members]


class Liar:
    """A gateway that forwards requests to an honest one, and changes the answers of one method.

    The callback `change` edits each answer in place. In a streamed response, `change` can drop a
    message by clearing all its fields.
    """

    def __init__(self, honest: str, method: str, change: Change) -> None:
        self.asked: Counter[str] = Counter()
        self._channel, self._method, self._change = grpc.insecure_channel(honest), method, change
        self._server = grpc.server(futures.ThreadPoolExecutor(8))
        handlers = {name: self._handler(name) for name in SERVICE.methods_by_name}
        self._server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE.full_name, handlers)])
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def _handler(self, name: str) -> Any:
        stream = name == "Subscribe"
        answer = message(SERVICE.methods_by_name[name].output_type.name)
        call = self._channel.unary_stream if stream else self._channel.unary_unary
        ask = call(f"/{SERVICE.full_name}/{name}", response_deserializer=answer.FromString)

        def lies(request: bytes, context: Any) -> Iterator[bytes]:
            self.asked[name] += 1
            token = [(key, value) for key, value in context.invocation_metadata() if key == "authorization"]
            try:
                for honest in ask(request, metadata=token) if stream else [ask(request, metadata=token)]:
                    if name == self._method:
                        self._change(honest)
                    if honest.ByteSize() or not stream:
                        yield honest.SerializeToString()
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())

        if stream:
            return grpc.unary_stream_rpc_method_handler(lies)
        return grpc.unary_unary_rpc_method_handler(lambda request, context: next(lies(request, context)))

    def stop(self) -> None:
        self._channel.close()
        self._server.stop(0).wait()


@contextlib.contextmanager
def lying(honest: str, method: str, change: Change) -> Iterator[Liar]:
    liar = Liar(honest, method, change)
    try:
        yield liar
    finally:
        liar.stop()


def honest_answer(address: str, method: str, **question: Any) -> Any:
    """Fetches a node's current answer, so that a test can replay it later."""
    described = SERVICE.methods_by_name[method]
    request = message(described.input_type.name)(**question).SerializeToString()
    with grpc.insecure_channel(address) as channel:
        ask = channel.unary_unary(f"/{SERVICE.full_name}/{method}")
        return message(described.output_type.name).FromString(ask(request))


def _fewer_signatures(answer: Any) -> None:
    while len(answer.receipt.certificate.votes) > 2:
        answer.receipt.certificate.votes.pop()


def _invalid_refusal(answer: Any) -> None:
    answer.ClearField("receipt")
    answer.refused.code = "Q0401"


def _always_busy(answer: Any) -> None:
    answer.ClearField("receipt")
    answer.refused.code, answer.refused.retry_after_ms = "Q0502", 2**32 - 1


def _claim_unknown(answer: Any) -> None:
    answer.ClearField("receipt")
    answer.unknown.why = "it is not known"


def _too_long(answer: Any) -> None:
    answer.receipt.tx.app = "x" * 70_000


@pytest.mark.parametrize("change", [_fewer_signatures, _invalid_refusal, _always_busy, _claim_unknown, _too_long])
def test_lies_about_an_outcome(net: Net, change: Change) -> None:
    honest, *others = gateways(net)
    with lying(honest, "SubmitAndWait", change) as liar:
        with connect(net, endpoints=[liar.address, *others]) as client:
            assert isinstance(client.put("lied", "about"), Committed)
        assert liar.asked["SubmitAndWait"] == 1, "the client asks the liar once, then other gateways"
        with connect(net, endpoints=[liar.address], timeout=1.5) as client:
            assert not isinstance(client.put("lied", "about"), (Committed, Failed, Rejected))


def check_caught(net: Net, method: str, change: Change, ask: Callable[[Client], object], why: str) -> None:
    """Checks that a client refuses a liar's answer.

    If the client also knows honest gateways, it must stop asking the liar after the first lie.
    """
    honest, *others = gateways(net)
    with lying(honest, method, change) as liar:
        with connect(net, endpoints=[liar.address]) as client, pytest.raises((ProofError, BlocksError), match=why):
            ask(client)

        def catches_the_liar() -> bool:
            with connect(net, endpoints=[liar.address, *others]) as client:
                first, gateway = ask(client), client._client.gateways[0]
                asked, is_caught = liar.asked[method], gateway.invalid_answers > 0
                assert ask(client) == first
                assert not is_caught or (liar.asked[method], gateway.invalid_answers) == (asked, 1)
                return is_caught

        # An honest answer can overtake the lie, so new clients try until one meets it.
        until(catches_the_liar)


def _another_echo(answer: Any) -> None:
    answer.asked_ms -= 1


def test_answers_to_another_request(net: Net) -> None:
    with connect(net) as client:
        client.put("here", "1")
    check_caught(net, "ReadLocal", _another_echo, lambda client: client.get_local("here").guarantee, "another request")
    check_caught(net, "ProveState", _another_echo, lambda client: client.get_proven("here").guarantee, "another request")


@pytest.mark.parametrize("limit", ["at_least", "max_age"])
def test_replays_of_an_old_proof(net: Net, limit: str) -> None:
    with connect(net) as client:
        client.put("moved", "before")
        old = honest_answer(gateways(net)[0], "ProveState", keys=[kv_key(b"moved")], wait_ms=500)

        def replay(answer: Any) -> None:
            asked_ms = answer.asked_ms
            answer.CopyFrom(old)
            answer.asked_ms = asked_ms

        if limit == "max_age":
            time.sleep(3)

        def ask(reader: Client) -> object:
            height = client.put("moved", "after").height
            return reader.get_proven("moved", **({"at_least": height} if limit == "at_least" else {"max_age": 3})).value

        check_caught(net, "ProveState", replay, ask, "older than asked for")


def test_later_blocks_prove_a_block_on_a_node_without_get_headers(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    call, shift = Gateway.call, 0

    async def earlier(gateway: Gateway, method: str, *others: Any) -> Any:
        if method == "GetHeaders":
            raise NoAnswer("unknown method", grpc.StatusCode.UNIMPLEMENTED)
        answer = await call(gateway, method, *others)
        if method == "GetBlock" and answer.header.height == header.height:
            answer.ClearField("certificate")
            answer.header.time_ms += shift
        return answer

    with connect(net) as client:
        header, _ = (client.put("a", value).committed().receipt.header for value in "12")
        monkeypatch.setattr(Gateway, "call", earlier)
        found = client.block(header.height)
        assert found.header == header and len(found.signers) >= 3
        shift = 1
        with pytest.raises(ProofError, match="not in the chain"):
            client.block(header.height)


def test_missing_blocks_in_a_stream(net: Net) -> None:
    with connect(net) as client:
        first, second, third = (client.put("a", value).height for value in "123")

    def leave_out(block: Any) -> None:
        if block.header.height == second:
            block.Clear()

    def ask(client: Client) -> list[int]:
        return [block.header.height for block in islice(client.blocks(first), third + 1 - first)]

    check_caught(net, "Subscribe", leave_out, ask, "another block")


def _replay(old: Any) -> Change:
    return lambda answer: answer.CopyFrom(old)


def test_lies_about_how_far_a_member_has_executed(net: Net) -> None:
    """A liar reports too low a height. If the client believed that height, it could mistake an old
    state for the current one.
    """
    honest = gateways(net)
    with connect(net) as client:
        client.put("now", "1")
        old = [honest_answer(address, "GetMark", nonce=bytes(32)) for address in honest]
        client.put("now", "2")
    with contextlib.ExitStack() as stack:

        def pose(address: str, change: Change) -> Liar:
            return stack.enter_context(lying(address, "GetMark", change))

        changes = [_replay(mark) for mark in old]
        liars = [pose(*one) for one in zip(honest, changes, strict=True)]
        alone = connect(net, endpoints=[liar.address for liar in liars], timeout=1.5)
        with alone as client, pytest.raises(ClientError, match="fewer than 3 members") as caught:
            client.get_current("now")
        assert caught.value.code == "Q0602"
        # Delay the honest gateways, so that the client receives the lie before it has a quorum of
        # honest answers.
        slow = [pose(one, lambda _: until(lambda: client._client.gateways[0].invalid_answers)).address for one in honest[1:]]
        with connect(net, endpoints=[liars[0].address, *slow]) as client:
            assert client.get_current("now").value == b"2"
            assert client.get_proven("now").value == b"2"
            assert liars[0].asked["ProveState"] == 0, "the liar is asked last"


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_a_liar_cannot_hide_that_no_block_is_new_enough(net: Net, order: tuple[int, ...]) -> None:
    """Three gateways fail in different ways, one of them with `TooOldError`. Callers handle that
    error specially, so the client must raise it regardless of the order of the gateways.
    """
    says = [TooOldError("older"), ProofError("forged"), NoAnswer("silent")]

    async def ask(gateway: Gateway) -> None:
        raise says[int(gateway.address)]

    async def run() -> None:
        trust = Trust.of(Genesis.read(net.directory / "genesis.toml"))
        reading = Reading([Gateway(str(which), None) for which in order], trust)
        with pytest.raises(TooOldError):
            await reading._first_valid(ask)

    asyncio.run(run())


def test_a_lone_gateway_cannot_postdate_transactions(net: Net) -> None:
    def next_year(status: Any) -> None:
        status.ledger_time_ms += 365 * 86_400_000

    with lying(gateways(net)[0], "GetStatus", next_year) as liar, connect(net, endpoints=[liar.address]) as client:
        assert client.sign([]).transaction.valid_until_ms < (time.time() + 3_600) * 1_000


def _far_ahead(block: Any) -> None:
    block.header.height += 1_000_000
    block.ClearField("certificate")


@pytest.mark.parametrize("lie", ["invented", "old"])
def test_one_gateway_does_not_decide_which_block_is_the_newest(net: Net, lie: str) -> None:
    honest, *others = gateways(net)
    with connect(net) as client:
        client.put("newest", "first")
        change = _far_ahead if lie == "invented" else _replay(honest_answer(honest, "GetBlock"))
        height = client.put("newest", "before").height
        with lying(honest, "GetBlock", change) as liar, connect(net, endpoints=[liar.address, *others]) as reader:
            changes = reader.watch("newest")
            newest = reader.block().header
            assert height <= newest.height < 1_000_000
            assert newest.hash == client.block(newest.height).header.hash
            client.put("newest", "after")
            assert next(changes)[1].value == b"after"


def test_an_only_gateway_cannot_make_a_watch_skip_blocks(net: Net) -> None:
    async def first_value(address: str) -> bytes | None:
        async with await AsyncClient.connect(
            net.directory / "genesis.toml", key=net.directory / "keys/client.pem", endpoints=[address]
        ) as client:
            await client.put("other", "key")
            changes = client.watch("skipped")
            await changes.begin()
            await client.put("skipped", "seen")
            return (await asyncio.wait_for(anext(changes), 30))[1].value

    with lying(gateways(net)[0], "GetBlock", _far_ahead) as liar:
        assert asyncio.run(first_value(liar.address)) == b"seen"


def test_a_transaction_that_was_refused_as_expired_but_has_executed_gets_its_receipt(net: Net) -> None:
    with connect(net, valid_for=2) as hasty, connect(net) as client:
        outcome = hasty.put("hasty", "1")
        signed = outcome.receipt.transaction
        while outcome.verified.time_ms <= signed.transaction.valid_until_ms:
            outcome = client.put("later", "1")
    codes = ["Q0405"]

    def refuse_once(answer: Any) -> None:
        if codes:
            answer.refused.code = codes.pop()

    with lying(gateways(net)[0], "SubmitAndWait", refuse_once) as liar, connect(net, endpoints=[liar.address]) as client:
        assert isinstance(client.submit(signed), Committed) and not codes
