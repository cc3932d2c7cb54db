"""What every client does with gateways that tell the truth, on good links and on bad ones."""

import time
from contextlib import closing
from dataclasses import replace

import pytest
from quorate_client import Append, Key, Put

from driver import SDKS, Driver
from gateway import Gateways, OldNodeError, OutageError
from layouts import tag, u64
from ledger import PATIENCE_S, digits, until
from wire import message

sdks = pytest.mark.parametrize("call", SDKS, indirect=True)


def fill(ledger, topic, count):
    ledger.run("topic", "append", topic, "--lines", lines="".join(f"{entry:040}\n" for entry in range(count)))
    return topic


def test_a_write_commits_or_fails_whole(call, ledger, other, name):
    assert call(ledger, "put", name, "größe").value == "committed"
    assert call(ledger, "cas", name, "wrong", "lost").value == "Q0412"
    assert call(ledger, "cas", name, "größe", "won").value == "committed"
    assert other.value(name) == b"won"


def test_a_number_executes_once(call, ledger, other, name):
    signed = other.sign([Append(name, "once")])
    twin = replace(signed.transaction, valid_until_ms=signed.transaction.valid_until_ms - 1)
    assert call(ledger, "outcome", signed.transaction.id.hex()).error == "Q0504"
    assert [call(ledger, "submit", digits(signed)).value for _ in range(2)] == ["committed"] * 2
    assert call(ledger, "submit", digits(twin.sign(Key.read(ledger.key("client"))))).value == "Q0416"
    assert call(ledger, "outcome", signed.transaction.id.hex()).value == "committed"
    assert len(other.entries(name)) == 1


def test_a_stranger_is_refused(call, ledger, name):
    ledger.new_key(call.name)
    assert call(ledger, "put", name, "x", key=call.name).error == "Q0402"


def test_each_read_tells_an_empty_value_from_none(call, ledger, other, name):
    other.execute([Put(name, "größe"), Put(name + "empty", "")]).committed()
    assert call(ledger, "get", name, "current").value == "größe"
    for guarantee in ("current", "proven", "local"):
        until(lambda: call(ledger, "get", name + "empty", guarantee).value == "")  # noqa: B023
        assert call(ledger, "get", name + "absent", guarantee).value is None
    assert call(ledger, "get", name + "absent", "local").whole["unproven"] == ["*"]


def test_a_list_has_the_latest_write_and_names_its_block(call, ledger, other, name):
    items = [[f"{name}{index:04}", str(index)] for index in range(1010)]
    height = other.execute([Put(*item) for item in items]).committed().height
    answer = call(ledger, "list", name)
    assert answer.value == items and int(answer.whole["height"]) >= height and not answer.whole.get("unproven")


def test_topics_and_histories_name_each_author(call, ledger, other, name):
    begun = other.block().header.height
    with ledger.client("operator") as operator:
        for client, text in ((other, "a"), (operator, "b"), (other, "c")):
            last = client.execute([Put(name, text), Append(name, text)]).committed()
    writes = [["a", ledger.public("client")], ["b", ledger.public("operator")], ["c", ledger.public("client")]]
    for start in (0, 1, 3, 9):
        assert call(ledger, "entries", name, start).value == writes[start:]
    assert call(ledger, "topic_history", name).value == call(ledger, "history", name, begun).value == writes[::-1]
    assert last.txid.hex() in call(ledger, "block", last.height).value


def test_a_watch_has_writes_deletions_and_expiries_in_order(call, ledger, other, name):
    watch = call.start(ledger, "watch", name, other.put(name + "a", "1").committed().height, 4)
    other.put("unrelated", "x").committed()
    other.delete(name + "a").committed()
    other.put_for(name + "b", "2", 0.1).committed()
    changes = [[name + "a", "1"], [name + "a", None], [name + "b", "2"], [name + "b", None]]
    assert watch.result(PATIENCE_S).value == changes


def test_a_watch_that_starts_in_the_past_has_the_expiry_of_an_earlier_key(call, ledger, other, name):
    start = other.put_for(name, "brief", 0.001).committed().height + 1
    until(lambda: other.value(name) is None)
    other.put(name, "back").committed()
    assert call(ledger, "watch", name, start, 2).value == [[name, None], [name, "back"]]
    assert call(ledger, "watch", name, start, 1, "proven").value == [[name, "back"]]


@pytest.mark.parametrize(("guarantee", "method"), [("current", "ReadPages"), ("proven", "Subscribe")])
def test_a_watch_survives_the_loss_of_its_gateway(call, ledger, other, name, guarantee, method):
    values, sent = [f"value {index}" for index in range(4)], set()
    heights = [other.put(name, value).committed().height for value in values[:2]]

    def fail(passing):
        if passing.method == method:
            sent.update(value for value in values if value.encode() in passing.answer.SerializeToString())
            if values[2] in sent and not gateways.down:
                gateways.down.add(passing.gateway)
                raise OutageError

    with Gateways(ledger, fail) as gateways:
        watch = call.start(ledger, "watch", name, heights[0], 4, guarantee, via=gateways.addresses)
        until(lambda: values[1] in sent or watch.done())
        for value in values[2:]:
            other.put(name, value).committed()
        assert watch.result(PATIENCE_S).value == [[name, value] for value in values] and gateways.down


def test_a_watch_ends_once_its_gateways_serve_another_ledger(sdk, ledger, other, name):
    height, is_replaced = other.put(name, "seen").committed().height, False

    def stray(passing):
        if is_replaced and passing.method == "GetStatus":
            passing.answer.ledger_id = bytes(32)
        elif is_replaced and passing.method == "ReadPages":
            # Signatures for another ledger do not verify.
            for vote in passing.answer.pages[0].votes:
                vote.signature = vote.signature[::-1]

    with Gateways(ledger, stray) as gateways, sdk.client(ledger, via=gateways.addresses) as client:
        assert client("next", name, height).value == [height, "seen"]
        # No connection breaks, as behind a load balancer.
        is_replaced = True
        sdk.fails(client("next", name, height), "Q0303", "", "python: BlocksError")


def test_a_proven_watch_ends_once_its_silent_gateways_name_another_ledger(sdk, ledger, other, name):
    height, methods = other.put(name, "seen").committed().height, set()

    def stray(passing):
        methods.add(passing.method)
        if "Subscribe" in methods and passing.method == "GetStatus":
            passing.answer.ledger_id = bytes(32)

    with Gateways(ledger, stray) as gateways:
        answer = sdk(ledger, "watch", name, height, 2, "proven", via=gateways.addresses)
    sdk.fails(answer, "Q0303", "", "python: BlocksError")


@sdks
@pytest.mark.parametrize("guarantee", ["current", "proven"])
def test_twenty_watches_download_a_block_once_and_only_if_proven(call, ledger, other, name, tmp_path, guarantee):
    keys, sizes, ready = [f"{name}{index:02}" for index in range(20)], [], tmp_path / "ready"
    height = other.execute([Put(key, "old") for key in keys]).committed().height
    with Gateways(ledger, lambda passing: sizes.append(passing.answer.ByteSize())) as gateways:
        watches = call.start(ledger, "watches", keys, height, ready, guarantee, via=gateways.addresses)
        until(lambda: ready.exists() or watches.done())
        before = len(sizes)
        other.put("unrelated", bytes(100_000)).committed()
        other.execute([Put(key, key) for key in keys]).committed()
        assert watches.result(PATIENCE_S).value == keys
    # On a busy machine, the other gateways may race against the first.
    assert sum(size > 100_000 for size in sizes[before:]) in (range(1, 5) if guarantee == "proven" else [0])


def test_a_waiter_writes_nothing_and_gets_the_lock_at_its_release(call, ledger, other, name, tmp_path):
    held, sent = tmp_path / "held", set()
    with Gateways(ledger, lambda one: one.method.startswith("Submit") and sent.add(one.answer.txid)) as gateways:
        with other.lock(name, lasts=600) as first:
            waiter = call.start(ledger, "lock", name, 600_000, held, via=gateways.addresses)
            until(lambda: "Subscribe" in gateways.requests)
            end = time.monotonic() + 1.5
            until(lambda: other.put(name, "no release").committed() and time.monotonic() > end)
            # A first attempt may find out that the lock is held.
            assert len(sent) <= 1 and not held.exists()
        until(held.exists)
        held.unlink()
        assert int(waiter.result(PATIENCE_S).value) > first.fence
    with other.lock(name, wait=PATIENCE_S):
        pass


def test_a_holder_that_is_cut_off_loses_the_lock_to_a_waiter(call, ledger, name, tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    with Gateways(ledger) as gateways:
        holder = call.start(ledger, "lock", name, 5000, first, via=gateways.addresses, timeout=5)
        until(first.exists)
        waiter = call.start(ledger, "lock", name, 600_000, second)
        gateways.down = {0, 1, 2, 3}
        until(second.exists)
        second.unlink()
        assert waiter.result(PATIENCE_S).value
        lost = holder.result(PATIENCE_S)
    assert lost.error == "Q0419" and any(address in lost.text for address in gateways.addresses), lost


def test_the_writer_appends_once_and_in_order_while_answers_are_lost(call, ledger, other, name):
    lost = set()

    def lose_first(passing):
        if passing.method.startswith("Submit") and passing.answer.txid not in lost:
            lost.add(passing.answer.txid)
            raise OutageError

    with Gateways(ledger, lose_first) as gateways:
        assert call(ledger, "write", name, 1500, via=gateways.addresses).value is None
    assert [int(one.entry) for one in other.entries(name)] == list(range(1500))
    assert 2 <= len(lost) < 100


def test_each_outage_leaves_what_needs_no_more_gateways(call, ledger, name):
    with Gateways(ledger) as gateways:
        via, gateways.down = gateways.addresses, {0}
        assert call(ledger, "put", name, "x", via=via).value == "committed"
        assert call(ledger, "get", name, "current", via=via).value == "x"
        gateways.down = {0, 1, 2}
        until(lambda: call(ledger, "get", name, "proven", via=via).value == "x")
        assert call(ledger, "get", name, "current", via=via).value == "x"
        assert call(ledger, "list", name, via=via).value == [[name, "x"]]
        gateways.down = {0, 1, 2, 3}
        assert call(ledger, "get", name, "proven", via=via, timeout=1).error == "Q0505"


def test_a_write_without_an_answer_is_unknown_and_may_have_committed(call, ledger, other, name):
    def lose(passing):
        if passing.answer.DESCRIPTOR.name == "Outcome":
            raise OutageError

    with Gateways(ledger, lose) as gateways:
        assert call(ledger, "put", name, "x", via=gateways.addresses, timeout=3).error == "Q0504"
    until(lambda: other.value(name) == b"x")


@pytest.fixture(scope="module")
def long_topic(ledger):
    return fill(ledger, "long", 14_000)


def test_a_topic_may_take_longer_than_the_timeout_on_a_slow_link(call, ledger, long_topic):
    with Gateways(ledger, lambda _: time.sleep(0.2)) as gateways:
        assert call(ledger, "count", long_topic, via=gateways.addresses, timeout=5).value == 14_000
    assert gateways.requests.count("ReadLocal") < 2 * 14


@pytest.fixture(scope="module")
def longest_topics(ledger):
    return {count: fill(ledger, str(count), count) for count in (100_000, 1_000_000)}


@pytest.mark.long
@pytest.mark.parametrize("sdk", SDKS)
def test_a_million_entries_take_linear_time_and_level_memory(sdk, ledger, longest_topics, tmp_path):
    def read(count):
        with closing(Driver(sdk, tmp_path)) as call:
            assert call(ledger, "count", "absent").value == 0
            begun = time.monotonic()
            assert call.start(ledger, "count", longest_topics[count], timeout=10).result(900).value == count
            seconds, mib = time.monotonic() - begun, call.peak_mib()
        print(f"{sdk}: {count} entries in {seconds:.2f} s, with {mib:.0f} MiB")
        return seconds, mib

    runs = [[read(count) for count in longest_topics] for _ in range(3)]
    (short, small), (long, large) = (sorted(some)[1] for some in zip(*runs, strict=True))
    assert long <= 12 * short and large <= 1.25 * small


def test_a_current_read_needs_one_correct_gateway(call, ledger, name):
    earlier = {}

    def replay(passing):
        if passing.method == "RelayMark" and passing.gateway == 0:
            passing.answer = earlier.setdefault(passing.answer.member, passing.answer)

    def lack_the_method(passing):
        if passing.method == "RelayMark":
            raise OldNodeError

    with Gateways(ledger, replay) as gateways:
        liar, correct = gateways.addresses[:2]
        assert call(ledger, "put", name, "old", via=[correct]).value == "committed"
        assert call(ledger, "get", name, "current", via=[liar]).value == "old"
        assert call(ledger, "put", name, "new", via=[correct]).value == "committed"
        assert call(ledger, "get", name, "current", via=[liar, correct]).value == "new"
        assert call(ledger, "get", name, "current", via=[liar], timeout=2).error in ("Q0510", "Q0602")
    with Gateways(ledger, lack_the_method) as gateways:
        # Asking again cannot help, so the call does not wait for its timeout.
        assert call(ledger, "get", name, "current", via=gateways.addresses[:1], timeout=3_600).error == "Q0510"


def test_a_relayed_mark_outvotes_an_inflated_one(call, ledger, name):
    vote = Key.read(ledger.folder / "node0/vote.pem")
    prefix = tag("quorate/read-mark/v1") + bytes.fromhex(ledger.run("genesis", "hash", "genesis.toml"))

    def inflate(passing):
        if passing.method == "GetMark" and passing.gateway == 0:
            mark, nonce = passing.answer, message("GetMarkRequest").FromString(passing.request).nonce
            mark.executed = 1 << 40
            mark.signature = vote.sign(prefix + u64(mark.epoch) + nonce + u64(mark.executed))

    with Gateways(ledger, inflate) as gateways:
        via, gateways.down = gateways.addresses, {3}
        assert call(ledger, "put", name, "x", via=via).value == "committed"
        until(lambda: call(ledger, "get", name, "current", via=via).value == "x")
