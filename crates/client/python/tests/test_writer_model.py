"""Runs the writer against a model of a ledger behind a bad network. These tests need no testnet."""

from __future__ import annotations

import asyncio
import gc
import pickle
import random
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import example_genesis

from quorate_client import (
    Append,
    AsyncClient,
    AsyncPendingWrite,
    Committed,
    Delete,
    Expire,
    Expired,
    Failed,
    IgnoredOutcomeWarning,
    InputError,
    Key,
    NotCommittedError,
    NotSentError,
    Operation,
    Outcome,
    Put,
    Refused,
    Result,
    Session,
    SignedTransaction,
    Superseded,
    Trust,
    Unknown,
    Verified,
    WriteError,
    Written,
    joining,
    write_queue,
)
from quorate_client import outcome as outcome_module
from quorate_client.layout import u8, u32, u64
from quorate_client.transaction import operations

pytestmark = pytest.mark.filterwarnings("error")
_MALFORMED, _LIMIT, _APPLICATION = 1, 4, 5
_GENESIS, _KEY = replace(example_genesis(), app="kv", max_transaction_bytes=4_096), Key.generate()


class Model(AsyncClient):
    """A client whose transactions go to a ledger in memory. A value that begins with `!` or `?` fails its transaction."""

    def __init__(self, seed: int = 0, *, faults: float = 0.0) -> None:
        super().__init__([], Trust.of(_GENESIS), _KEY, Session())
        self.random, self.faults = random.Random(seed), faults
        # A day ahead of the machine's clock, so that only the model moves the client's time.
        self.time_ms = int(time.time() + 86_400) * 1_000
        self.observe_ledger_time(self.time_ms)
        self.used: dict[tuple[int, int], Committed | Failed] = {}
        # Transactions that the network has swallowed, and may deliver at any time.
        self.lost: list[SignedTransaction] = []
        self.keys: set[bytes] = set()
        self.lengths: Counter[bytes] = Counter()
        # Each operation that took effect, with its height, index, and whether its key existed.
        self.effects: list[tuple[Operation, tuple[int, int | None, bool | None]]] = []
        self.seen: Counter[str] = Counter()
        self.sent: list[int] = []
        self.in_flight = 0
        self.flows = asyncio.Event()
        self.flows.set()

    async def _submit(self, signed: SignedTransaction, timeout: float | None) -> Outcome:
        assert not self._is_too_large(signed.transaction)
        self.sent.append(len(operations(signed.transaction.payload)))
        self.in_flight += 1
        self.seen[f"{self.in_flight} in flight"] += 1
        try:
            await self.pause()
            await self.flows.wait()
            fault = self.random.choice(["request", "answer", "refusal"]) if self.random.random() < self.faults else None
            if fault in ("request", "refusal"):
                self.lost.append(signed)
            else:
                outcome = self.run(signed)
            await self.pause()
        finally:
            self.in_flight -= 1
        if fault == "refusal":
            return Refused(signed.transaction.id, "Q0410", ("a", "b"))
        return Unknown(signed.transaction.id, "it is lost", signed) if fault else outcome

    async def pause(self) -> None:
        for _ in range(self.random.choice([0, 1, 3, 20])):
            await asyncio.sleep(0)
        if self.lost and self.random.random() < 0.15:
            late = self.lost.pop(self.random.randrange(len(self.lost)))
            before = len(self.effects)
            _ = self.run(late)
            self.seen["late commit"] += len(self.effects) > before
        if self.faults and self.random.random() < 0.05:
            # The client's clock jumps past the validity of all transactions. The ledger's time may lag behind it.
            self.observe_ledger_time(self._ledger_ms + 70_000)
        if self.random.random() < 0.3:
            self.time_ms = self._ledger_ms

    def run(self, signed: SignedTransaction) -> Outcome:
        inner = signed.transaction
        earlier = self.used.get((inner.session, inner.number))
        if earlier is not None:
            self.seen["resent" if earlier.txid == inner.id else "superseded"] += 1
            return earlier if earlier.txid == inner.id else Superseded(earlier.receipt, earlier.verified)
        if self.time_ms > inner.valid_until_ms:
            self.seen["expired"] += 1
            return Expired(inner.id, SimpleNamespace(state=SimpleNamespace(header=SimpleNamespace(height=0))))
        height = len(self.used) + 1
        result = self.apply(operations(inner.payload), height)
        kind = Committed if result.kind == "committed" else Failed
        outcome = kind(SimpleNamespace(transaction=signed), Verified(inner.id, height, 0, self.time_ms, result, ()))
        self.used[inner.session, inner.number] = outcome
        return outcome

    def apply(self, some: list[Operation], height: int) -> Result:
        if self.random.random() < self.faults / 10:
            return Result("failed", reason=_MALFORMED)
        for position, one in enumerate(some):
            if data_of(one).startswith(b"!"):
                return Result("failed", reason=_APPLICATION, operation=position)
            if data_of(one).startswith(b"?"):
                return Result("failed", reason=_LIMIT, operation=position)
        output = u32(len(some))
        for one in some:
            if isinstance(one, Append):
                self.effects.append((one, (height, self.lengths[one.topic], None)))
                output += u8(3) + u64(self.lengths[one.topic])
                self.lengths[one.topic] += 1
                continue
            output += u8(0) + u8(one.key in self.keys)
            if not isinstance(one, Expire):
                self.effects.append((one, (height, None, one.key in self.keys)))
                (self.keys.discard if isinstance(one, Delete) else self.keys.add)(one.key)
        return Result("committed", output)


def data_of(operation: Operation) -> bytes:
    return getattr(operation, "value", b"") or getattr(operation, "entry", b"")


def subject_of(operation: Operation) -> tuple[str, bytes]:
    return ("topic", operation.topic) if isinstance(operation, Append) else ("key", operation.key)


@dataclass
class Call:
    operation: Operation
    pending: AsyncPendingWrite


async def result_of(pending: AsyncPendingWrite) -> Written | WriteError:
    try:
        return await pending
    except WriteError as error:
        return error


async def check(seed: int) -> Counter[str]:
    """Runs one random history, and checks it. Returns what happened in it."""
    choose = random.Random(seed)
    ledger = Model(seed, faults=choose.choice([0, 0.1, 0.4]))
    # Without time left, the client does not sign an expired transaction anew.
    ledger.timeout = choose.choice([0, float("inf")])
    stops, names, bad = choose.random() < 0.25, choose.choice([2, 10, 500]), choose.choice([0, 0.02, 0.3])
    writer, calls, deleted = ledger.writer(stop_on_failure=stops), [], set()
    for number in range(choose.randrange(20, 150)):
        name, kind = b"%d" % choose.randrange(names), choose.choice(["put", "put", "put_for", "append", "delete"])
        mark = choose.choice([b"!", b"?"]) if choose.random() < bad else b""
        data = mark + b"%d" % number + b" " * choose.choice([0, 0, 0, 300, 3_000])
        try:
            if kind == "append":
                calls.append(Call(Append(name, data), writer.append(name, data)))
            elif kind == "put_for":
                calls.append(Call(Put(name, data), writer.put_for(name, data, 5)))
            elif kind == "delete" and name not in deleted:
                # A second delete of the key would look like the first one.
                deleted.add(name)
                calls.append(Call(Delete(name), writer.delete(name)))
            else:
                calls.append(Call(Put(name, data), writer.put(name, data)))
        except NotSentError:
            assert stops
        for _ in range(choose.choice([0, 0, 0, 1, 10])):
            await asyncio.sleep(0)
    try:
        await writer.flush()
        flushed = None
    except WriteError as error:
        flushed = error
    assert all(call.pending.done() for call in calls), "flush waits"
    results = [await result_of(call.pending) for call in calls]
    assert flushed is next((one for one in results if isinstance(one, WriteError)), None), "flush raises the first failure"
    await writer.close()
    for late in ledger.lost:
        _ = ledger.run(late)

    effects = dict(ledger.effects)
    assert len(effects) == len(ledger.effects), "at most once"
    called, applied = defaultdict(list), defaultdict(list)
    for call in calls:
        called[subject_of(call.operation)].append(call.operation)
    for operation in effects:
        applied[subject_of(operation)].append(operation)
    for subject, some in applied.items():
        assert some == [one for one in called[subject] if one in effects], "call order"
        assert not stops or some == called[subject][: len(some)], "nothing after a failure"
    for call, result in zip(calls, results, strict=True):
        is_bad = data_of(call.operation)[:1] in (b"!", b"?")
        if isinstance(result, Written):
            assert effects.get(call.operation) == (result.height, result.index, result.existed), "a true result"
            assert operations(result.receipt.transaction.transaction.payload)[result.position] == call.operation
            continue
        assert result.may_still_commit or call.operation not in effects, "a true error"
        assert is_bad or stops or ledger.faults, "no failure without a reason"
        if isinstance(result, NotCommittedError) and isinstance(result.outcome, Failed):
            assert is_bad or result.outcome.reason == "malformed", "no failure for a neighbour's reason"
        ledger.seen[type(getattr(result, "outcome", result)).__name__] += 1
    return ledger.seen


def campaign() -> Counter[str]:
    async def run() -> Counter[str]:
        seen: Counter[str] = Counter()
        for seed in range(300):
            try:
                async with asyncio.timeout(60):
                    seen += await check(seed)
            except BaseException as error:
                error.add_note(f"seed {seed}")
                raise
        return seen

    return asyncio.run(run())


def test_writes_take_effect_at_most_once_in_order_and_as_reported() -> None:
    seen = campaign()
    for event in ("late commit", "resent", "superseded", "expired", "4 in flight"):
        assert seen[event] >= 10, (event, seen)
    for error in ("Failed", "Unknown", "Refused", "Expired", "NotSentError"):
        assert seen[error] >= 10, (error, seen)


class _Forgetful(set[Any]):
    def add(self, _: object) -> None:
        pass


@pytest.mark.parametrize("broken", ["waiting for a key", "settling", "the proof of time"])
def test_the_model_notices_a_broken_rule(broken: str, monkeypatch: pytest.MonkeyPatch) -> None:
    begin = write_queue.WriteQueue.__init__

    def forgetful(queue: write_queue.WriteQueue, *arguments: Any) -> None:
        begin(queue, *arguments)
        queue._touched = _Forgetful()

    async def agree(*_: object) -> bool:
        return True

    if broken == "waiting for a key":
        monkeypatch.setattr(write_queue.WriteQueue, "__init__", forgetful)
    else:
        monkeypatch.setattr(joining.Joiner, "_settle" if broken == "settling" else "_is_past", agree)
    with pytest.raises(AssertionError, match=r"call order|nothing after a failure"):
        campaign()


def test_work_for_a_write_is_constant(monkeypatch: pytest.MonkeyPatch) -> None:
    decoded, decode = [], outcome_module.outputs
    monkeypatch.setattr(outcome_module, "outputs", lambda data: decoded.append(data) or decode(data))

    async def run() -> None:
        ledger = Model()
        async with ledger.writer() as writer:
            written = await asyncio.gather(*(writer.append("t", "e") for _ in range(1_000)))
            assert [one.index for one in written] == list(range(1_000))
            assert len(decoded) == len(ledger.sent) == 3
            ledger.sent.clear()
            failures = [await result_of(one) for one in [writer.append("t", "!") for _ in range(1_000)]]
            assert {one.code for one in failures} == {"Q0417"}
            assert sum(ledger.sent) < 2_000

    asyncio.run(run())


def test_an_idle_writer_sends_at_once_and_a_busy_one_gathers() -> None:
    async def run() -> None:
        ledger = Model()
        ledger.flows.clear()
        async with ledger.writer() as writer:
            for number in range(300):
                writer.put(b"%d" % number, "v")
                for _ in range(3):
                    await asyncio.sleep(0)
            assert ledger.sent == [1, 64, 64, 64]
            ledger.flows.set()

    asyncio.run(run())


def test_a_stream_waits_for_room_and_keeps_no_finished_write() -> None:
    async def run() -> None:
        ledger, handed = Model(), 0
        ledger.flows.clear()

        async def stream() -> None:
            nonlocal handed
            for _ in range(joining.MAX_WRITES + 500):
                writer.append("t", "e")
                handed += 1
                await writer.drain()

        async with ledger.writer() as writer:
            task = asyncio.create_task(stream())
            while not ledger.sent:
                await asyncio.sleep(0)
            assert handed == joining.MAX_WRITES
            ledger.flows.set()
            await task
            await writer.flush()
            assert alive() <= before

    def alive() -> int:
        return sum(type(one) in (write_queue.Write, Written) for one in gc.get_objects())

    gc.collect()
    before = alive()
    asyncio.run(run())


def test_cancelling_a_wait_leaves_the_write_in_its_place() -> None:
    async def run() -> None:
        ledger = Model()
        ledger.flows.clear()
        async with ledger.writer() as writer:
            writes = [writer.append("t", str(number)) for number in range(3)]
            for waiting in (writes[0], asyncio.gather(*writes), writer.flush()):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(waiting, 0.01)
            writes.append(writer.append("t", "3"))
            ledger.flows.set()
            assert [one.index for one in await asyncio.gather(*reversed(writes))] == [3, 2, 1, 0]

    asyncio.run(run())


def test_each_failure_reaches_the_program() -> None:
    async def run() -> None:
        ledger = Model()
        with pytest.raises(NotCommittedError, match=r"the write to the key 'unseen': .*Q0417.*; see the") as caught:
            async with ledger.writer() as writer:
                seen = writer.put("seen", "!")
                writer.put("unseen", "!")
                assert (await result_of(seen)).name == b"seen"
        assert isinstance(caught.value, WriteError) and not caught.value.may_still_commit
        assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)

        # More failures than the writer keeps, of which the program checks all, or all but one.
        async with ledger.writer() as writer:
            await asyncio.gather(*(writer.put("k", "!") for _ in range(40)), return_exceptions=True)
        with pytest.raises(WriteError):
            async with ledger.writer() as writer:
                writes = [writer.put("k", "!") for _ in range(40)]
                await asyncio.gather(*writes[:30], *writes[31:], return_exceptions=True)

        async with ledger.writer() as writer:
            await result_of(writer.put("k", "!"))
            with pytest.raises(WriteError):
                await writer.flush()
            await writer.flush()

        with pytest.warns(IgnoredOutcomeWarning, match="1 had no effect and 0 may still commit"), pytest.raises(KeyError):
            async with ledger.writer() as writer:
                writer.put("k", "!")
                good = writer.put("k", "v")
                raise KeyError
        assert (await good).existed is False

        writer = ledger.writer()
        writer.put("k", "!")
        with pytest.warns(IgnoredOutcomeWarning, match="1 had no effect"):
            await ledger.close()

    asyncio.run(run())


def test_stop_on_failure() -> None:
    async def run() -> None:
        ledger = Model()
        writer = ledger.writer(stop_on_failure=True)
        before, bad, after = [await result_of(one) for one in [writer.put(key, key) for key in ("before", "!", "after")]]
        assert isinstance(before, Written) and isinstance(after, NotSentError) and after.__cause__ is bad
        assert after.code == "Q0417" and "go on with a new writer" in str(after)
        with pytest.raises(NotSentError):
            writer.put("later", "v")
        async with ledger.writer(stop_on_failure=True) as writer:
            writer.put("valid", "v")
            with pytest.raises(InputError):
                writer.put("", "v")
            with pytest.raises(NotSentError, match="the key is empty"):
                writer.put("later", "v")
        assert ledger.keys == {b"before", b"valid"}

    asyncio.run(run())


def test_the_end_of_the_event_loop_loses_no_write_silently() -> None:
    async def run() -> None:
        ledger = Model()
        ledger.flows.clear()
        writer = ledger.writer()
        writer.put("k", "sent")
        while not ledger.sent:
            await asyncio.sleep(0)
        writer.put("k", "waits")

    with pytest.warns(IgnoredOutcomeWarning, match="1 had no effect and 1 may still commit"):
        asyncio.run(run())


def test_a_cancelled_body_waits_only_for_what_is_in_flight() -> None:
    async def run() -> None:
        ledger, writes = Model(), []
        ledger.flows.clear()

        async def body() -> None:
            async with ledger.writer() as writer:
                writes.extend(writer.put("k", "v" * 3_000) for _ in range(3))

        task = asyncio.create_task(body())
        while not ledger.sent:
            await asyncio.sleep(0)
        task.cancel()
        assert isinstance(await result_of(writes[1]), NotSentError)
        ledger.flows.set()
        with pytest.warns(IgnoredOutcomeWarning, match="1 had no effect and 0 may"), pytest.raises(asyncio.CancelledError):
            await task
        assert (await writes[0]).height == 1 and ledger.sent == [1]

    asyncio.run(run())


def test_a_session_that_cannot_be_stored_fails_only_its_transaction(monkeypatch: pytest.MonkeyPatch) -> None:
    def full(_: object) -> None:
        raise OSError("the disk is full")

    async def run() -> None:
        ledger = Model()
        async with ledger.writer() as writer:
            with monkeypatch.context() as patch, pytest.raises(NotSentError, match="the disk is full"):
                patch.setattr(ledger.session, "keep", full)
                await writer.put("k", "v")
            assert (await writer.put("k", "v")).existed is False

    asyncio.run(run())
