"""Reading a ledger through gateways that may lie.

Reading needs no key, unless the ledger is private.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import statistics
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any, Self, SupportsIndex, TypeVar
from weakref import WeakSet

import grpc

from . import agreed, block_proofs, snapshots
from .blocks import Block, Blocks, Changes, Entry
from .checks import as_bytes, check_number, key_bytes, topic_bytes
from .clocks import CLOCK_LIMIT_S, CLOCK_TOLERANCE_S, is_enough, reported_ledger_time, straggler_wait
from .current import ReadBatcher
from .errors import UNKNOWN, WRONG_CLOCK, WRONG_LEDGER, ClientError, InputError, TooOldError
from .expiry import Expiry
from .failures import BadAnswerError, BehindError, lockout, mistakes, stalls, summary
from .feeds import others_with
from .following import Follower
from .gateway import REQUEST_TIMEOUT_S, Gateway, NoAnswer
from .helptext import HidesInternals
from .layout import LayoutError
from .lists import read_expiring
from .names import KEYS_AT_ONCE, name_leaves, names_in
from .patience import Patience
from .racing import first_valid
from .snapshots import Items, Listing
from .state import REGISTRY_LEAF, ProvenState, kv_key, session_key
from .subscriptions import Subscription
from .topics import Entries
from .transaction import SignedTransaction
from .trust import Header, ProofError, Trust
from .unproven import Statuses
from .values import Guarantee, ListGuarantee, LocalValue, ProvenValue, stored
from .wire import handover_from, message, state_from

# How long a gateway may delay a read while it waits for a block that is recent enough for that
# read.
_BLOCK_WAIT_S = 0.5
# The pause before all members are asked again, when too few have answered.
_RETRY_DELAY_S = 0.05
# If the gateways' own marks form no quorum within this time, the client asks them for the other members' too.
_RELAY_DELAY_S = 0.25
# How long a client with too few gateways waits to find more, since relayed marks cost the ledger more work.
_SEARCH_WAIT_S = 1.0
# How long the client waits for a quorum to say which block is the newest, if it can do without.
_QUORUM_WAIT_S = 2.0
# What the members of a pair say about themselves in their status.
_PRIMARY_STATES, _STANDBY_STATES = ("in-step", "alone", "handing-over"), ("following", "primary-away")
_Found = TypeVar("_Found")


class _OnlyStandbyError(ClientError):
    """The client's only gateway is a standby, which signs no marks."""

    code = TooOldError.code


@dataclass(frozen=True)
class _Read:
    """Values that were read from the ledger's state, and whose proof the client has verified."""

    state: ProvenState
    signers: tuple[int, ...]
    silent_ms: int


def _now_ms() -> int:
    return int(time.time() * 1_000)


def _too_few(quorum: int) -> str:
    few = "too few gateways" if quorum == 1 else f"fewer than {quorum} members"
    return f"{few} answered, so the read cannot be proven current"


def _check_echo(request: Any, answer: Any) -> None:
    """Checks that the answer echoes the request's timestamp. Otherwise it may be a replay."""
    if answer.asked_ms != request.asked_ms:
        raise ProofError("it answers another request")


class Reading(metaclass=HidesInternals):
    """Asks gateways, and checks their answers against the genesis."""

    def __init__(self, gateways: list[Gateway], trust: Trust) -> None:
        self.gateways, self._trust = gateways, trust
        self._clock_ahead, self._clock_from_quorum, self.timeout = 0.0, False, 10.0
        # The handshake requests that are still unanswered.
        self._greeted: set[asyncio.Future[Any]] = set()
        # The latest known ledger time.
        self._ledger_ms = 0
        self._batcher, self._wait_for_all = ReadBatcher(self._read_index), False
        # Whether a gateway has ever relayed a valid mark. Those of releases up to 0.3.0 cannot.
        self._has_relay = False
        self._streams: WeakSet[Blocks] = WeakSet()
        self._subscriptions: WeakSet[Subscription] = WeakSet()
        self._follower: Follower | None = None
        self._patience = Patience(self)

    def _follow(self) -> None:
        """Follows the members again after `disconnect`."""
        if self._follower is not None:
            self._follower.start()

    def _signers(self) -> list[Gateway]:
        """The gateways to ask for marks and signed answers."""
        return self.gateways + (self._follower.others if self._follower else [])

    async def close(self) -> None:
        """Closes all connections."""
        if self._follower is not None:
            self._follower.is_closed = True
        await self.disconnect()
        await asyncio.gather(*(gateway.close() for gateway in self.gateways))

    async def disconnect(self) -> None:
        """Closes all connections, and detaches the client from its event loop.

        The client's next request opens the connections again, on that request's event loop.
        """
        for task in self._greeted:
            task.cancel()
        await asyncio.gather(*self._greeted, return_exceptions=True)
        self._greeted.clear()
        for blocks in self._streams:
            blocks.close()
        if self._follower is not None:
            await self._follower.stop()
        await asyncio.gather(*(gateway.disconnect() for gateway in self.gateways))
        self._batcher = ReadBatcher(self._read_index)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def trust(self) -> Trust:
        """The trust root for verifying answers: the genesis, and the members of later epochs."""
        return self._trust

    @property
    def endpoints(self) -> list[str]:
        """The addresses to which reads and writes go now. They change with the members."""
        return [gateway.address for gateway in self.gateways]

    def now(self) -> float:
        """The current Unix time in seconds.

        The client corrects the local clock by the times that the gateways reported, but only if at
        least a quorum of gateways reported a time.
        """
        return time.time() + (self._clock_ahead if self._clock_from_quorum else 0)

    def observe_ledger_time(self, time_ms: int) -> None:
        """Remembers this ledger time if it is later than the latest known one."""
        self._ledger_ms = max(self._ledger_ms, time_ms)

    async def _handshake(self) -> list[Any]:
        """Asks every gateway for its ledger, its epoch and its clock. Returns the statuses of this ledger.

        Stops waiting for slow gateways once enough others have answered.
        """
        found = await self._greet()
        right = {address: status for address, status in found.items() if not isinstance(status, str)}
        ours = [status for status in right.values() if status.ledger_id == self._trust.ledger]
        if not ours:
            others = [f"{address} has {status.ledger_id.hex()}" for address, status in right.items()]
            why = "; ".join(others) or summary(NoAnswer(status) for status in found.values() if isinstance(status, str))
            code = WRONG_LEDGER if others else ClientError.code
            raise ClientError(f"no gateway of ledger {self._trust.ledger.hex()} answers: {why}")._coded(code)
        ahead = statistics.median_high(status.wall_ms for status in ours) / 1_000 - time.time()
        if abs(ahead) > CLOCK_LIMIT_S:
            apart = f"the clock of this machine and those of the gateways are {abs(ahead):.0f} s apart"
            raise ClientError(apart)._coded(WRONG_CLOCK)
        self._clock_ahead = ahead if abs(ahead) > CLOCK_TOLERANCE_S else 0.0
        self._clock_from_quorum = len(ours) >= self._trust.members.quorum
        for gateway in self.gateways:
            if gateway.access is not None:
                gateway.access.clock_ahead = self._clock_ahead
        for gateway in self.gateways:
            if gateway.address in right:
                with contextlib.suppress(NoAnswer):
                    await self._learn(gateway, max(status.epoch for status in ours))
        await self._learn_ledger_time([status.ledger_time_ms for status in ours])
        return ours

    async def _learn_ledger_time(self, reported_ms: list[int]) -> None:
        """Takes the ledger's time from the gateways' reports, or from a proof if all of them may lie.

        Otherwise a lone gateway could choose when this client's transactions are valid.
        """
        faults = self._trust.members.faults
        time_ms = reported_ledger_time(reported_ms, faults)
        if len(reported_ms) > faults or time_ms <= (self.now() + CLOCK_TOLERANCE_S) * 1_000:
            self.observe_ledger_time(time_ms)
            return
        with contextlib.suppress(ClientError, ProofError):
            self.observe_ledger_time((await self._read([REGISTRY_LEAF], 0, 0, 0)).state.header.time_ms)

    async def _greet(self) -> dict[str, Any]:
        """Like `status`, but leaves out gateways that take much longer than the others."""
        asked = {asyncio.ensure_future(self._status_of(gateway)): gateway for gateway in self.gateways}
        begun, rest, latest, left = time.monotonic(), None, None, set(asked)
        found: dict[str, Any] = {}
        try:
            while left:
                end = min(filter(None, (rest, latest)), default=None)
                pause = None if end is None else max(end - time.monotonic(), 0)
                done, left = await asyncio.wait(left, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    break
                found.update({asked[task].address: task.result() for task in done})
                right = [status for status in found.values() if not isinstance(status, str)]
                clocks = [status.wall_ms / 1_000 for status in right if status.ledger_id == self._trust.ledger]
                members = self._trust.members
                if rest is None and is_enough(clocks, len(asked), members.faults, members.quorum, time.time()):
                    rest = time.monotonic() + straggler_wait(time.monotonic() - begun)
                # One gateway will do, if it confirms the local clock and the others have had their time.
                if latest is None and any(abs(clock - time.time()) <= CLOCK_TOLERANCE_S for clock in clocks):
                    latest = max(begun + REQUEST_TIMEOUT_S, time.monotonic() + straggler_wait(time.monotonic() - begun))
        finally:
            # Let the remaining requests finish in the background, so that the client still learns
            # which of the slow gateways are down.
            self._greeted = set(left)
        return found

    async def _learn(self, gateway: Gateway, epoch: int) -> None:
        """Learns the members of an epoch.

        If the gateway cannot prove who the members are, the trust root stays unchanged. If it does not
        answer, this raises `NoAnswer`, so that its proofs of that epoch do not pass for lies.
        """
        while (known := self._trust.epoch) < epoch:
            answer = await gateway.call("GetHandovers", message("GetHandoversRequest")(from_epoch=known), REQUEST_TIMEOUT_S)
            with contextlib.suppress(ProofError, LayoutError):
                self._trust = self._trust.follow([handover_from(one) for one in answer.handovers])
            if self._trust.epoch == known:
                return

    async def status(self) -> Statuses:
        """The status that each gateway reports, or a text that says why it does not answer."""
        gateways = self.gateways
        answers = await asyncio.gather(*map(self._status_of, gateways))
        return Statuses((gateway.address, answer) for gateway, answer in zip(gateways, answers, strict=True))

    async def _status_of(self, gateway: Gateway) -> Any:
        try:
            status = await gateway.call("GetStatus", message("GetStatusRequest")(), REQUEST_TIMEOUT_S)
        except NoAnswer as error:
            return str(error)
        gateway.is_primary = self._trust.genesis.standby and status.pair.state in _PRIMARY_STATES
        return status

    async def _knows_only_a_standby(self) -> bool:
        if len(self._signers()) != 1 or not self._trust.genesis.standby or (self._follower and self._follower.may_grow):
            return False
        status = await self._status_of(self.gateways[0])
        return not isinstance(status, str) and status.pair.state in _STANDBY_STATES

    def honest_first(self) -> list[Gateway]:
        """The gateways, sorted by the number of their invalid answers.

        Among gateways with the same number, those that do not answer come last, and a pair's
        primary comes first.
        """
        self._follow()
        return sorted(self.gateways, key=lambda gateway: (gateway.invalid_answers, gateway.silent, not gateway.is_primary))

    async def _first_valid(self, ask: Callable[[Gateway], Awaitable[_Found]], wait: float = 0.0) -> _Found:
        return await first_valid(self, ask, wait)

    async def ask_local(self, gateway: Gateway, **query: Any) -> Any:
        """Sends a ReadLocal query to one node, which answers from its own copy of the ledger."""
        request = message("ReadLocalRequest")(**query, asked_ms=_now_ms())
        answer = await gateway.call("ReadLocal", request, REQUEST_TIMEOUT_S)
        _check_echo(request, answer)
        return answer

    async def value(self, key: str | bytes, guarantee: Guarantee = "current") -> bytes | None:
        """The value of a key; `None` if the key is absent.

        By default the read is linearizable and proven, like a call to `get_current`. To also learn
        when the key was set, use `get_current`, `get_proven` or `get_local`.
        """
        if guarantee == "current":
            return (await self.get_current(key)).value
        if guarantee == "proven":
            return (await self.get_proven(key)).value
        if guarantee == "local":
            return (await self.get_local(key)).value
        raise InputError(f"the guarantee must be 'current', 'proven' or 'local', not {guarantee!r}")

    async def keys(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "local") -> Listing[bytes]:
        """All keys with this prefix, in order. See `items` for what the list guarantees."""
        if agreed.wants_agreement(guarantee, "local"):
            return await agreed.keys(self, as_bytes(prefix, "the prefix"))
        return await snapshots.keys(self, as_bytes(prefix, "the prefix"), await self._current_height())

    async def items(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "local") -> Items:
        """All keys with this prefix and their values, in the order of the keys.

        The list includes every write that was acknowledged before this call, and is the state after
        the block at its `height`. If the client cannot make it so, the list's `is_snapshot` is false,
        and the client issues an `IncompleteWarning`. One gateway sends the list, and nothing proves it.

        guarantee: With `agreed`, f + 1 members must sign each page alike, so the list is true and complete.
        Its pages come from the block at its `height` or from later ones.
        """
        if agreed.wants_agreement(guarantee, "local"):
            return await agreed.items(self, "keys", prefix=as_bytes(prefix, "the prefix"))
        return await snapshots.items(self, "kv_list", as_bytes(prefix, "the prefix"), await self._current_height())

    async def topics(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "local") -> Listing[bytes]:
        """The names of all topics with this prefix, in order. See `items` for what the list guarantees."""
        if agreed.wants_agreement(guarantee, "local"):
            return await agreed.topics(self, as_bytes(prefix, "the prefix"))
        return await snapshots.topics(self, as_bytes(prefix, "the prefix"), await self._current_height())

    async def entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> list[Entry]:
        """Returns the entries of `iter_entries` as a list, which may be empty."""
        return [entry async for entry in self.iter_entries(topic, start, authors=authors)]

    def iter_entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> Entries:
        """Streams a topic's entries from index `start` on, in constant memory.

        The stream includes every entry that was acknowledged before this call. Receipts prove all fields
        of each entry. If the gateways have pruned an entry, the stream raises `RemovedError`.

        If the key may not read the receipt, or the entry is older than a reopening, its `unproven` names
        `txid`, `height` and `sender`, and also `entry` unless `start` is 0. `authors=False` accepts that
        for all entries, which is much quicker if each has a transaction of its own.
        """
        if type(start) is not int or start < 0:
            raise InputError(f"the first index must be 0 or more, not {start!r}")
        return Entries(self, topic_bytes(topic), start, authors)

    async def _current_leaf(self, key: bytes) -> tuple[int, bytes | None]:
        """Like `newest`, but fails without a quorum."""
        state = (await self._at_read_index(lambda height: self._read([key], height, 0, _BLOCK_WAIT_S))).state
        return state.header.height, state.leaves[0][0]

    async def get_local(self, key: str | bytes) -> LocalValue:
        """Reads a key from the first node that answers.

        The node may be behind, and it may lie.
        """
        found = key_bytes(key)

        async def ask(gateway: Gateway) -> LocalValue:
            answer = await self.ask_local(gateway, kv_get=found)
            value = answer.entries[0].value if answer.entries else None
            return LocalValue(gateway.address, answer.height, value, answer.silent_ms)

        return await self._first_valid(ask)

    async def get_proven(
        self, key: str | bytes, *, at_least: int = 0, max_age: float | None = None, wait: float = _BLOCK_WAIT_S
    ) -> ProvenValue:
        """Reads a key as of a certified block, with a proof of the key's value or of its absence.

        The read submits no transaction.

        The block's height is at least `at_least`. Its age, measured by the local clock, is at most
        `max_age` seconds. A gateway waits up to `wait` seconds for such a block. If there is none,
        this method raises `TooOldError`.

        An idle ledger makes no blocks, so even its newest block can be older than `max_age`. In
        that case, this method falls back to `get_current`.
        """
        oldest = 0 if max_age is None else int((self.now() - max_age) * 1_000)
        try:
            return await self._get(key, at_least, max(oldest, 0), wait)
        except TooOldError:
            if max_age is None:
                raise
            with contextlib.suppress(ClientError, ProofError):
                current = await self.get_current(key)
                if current.height >= at_least:
                    return current
            raise

    async def _get(self, key: str | bytes, at_least: int, not_before_ms: int, wait: float) -> ProvenValue:
        read = await self._read([kv_key(key_bytes(key))], at_least, not_before_ms, wait)
        header, ((leaf, _),) = read.state.header, read.state.leaves
        value, written = (None, None) if leaf is None else stored(leaf, header.time_ms)
        return ProvenValue(header.height, header.time_ms, read.signers, value, written, read.silent_ms)

    async def get_current(self, key: str | bytes) -> ProvenValue:
        """Reads a key from a state that includes every write acknowledged to any client before this call.

        The read is linearizable and proven, and submits no transaction. The client first asks a
        quorum of members which block they executed last, directly or through one correct
        gateway. In a pair, it must reach the primary's. Concurrent reads share one round of these questions.
        """
        found = await self._at_read_index(lambda height: self._get(key, height, 0, _BLOCK_WAIT_S))
        return replace(found, guarantee="current")

    async def _at_read_index(self, read: Callable[[int], Awaitable[_Found]]) -> _Found:
        """Calls `read` with a height that includes every write that was acknowledged before this call."""
        waited_for_all = self._wait_for_all
        async with self._with_quorum():
            height = await self._batcher.height()
            # The primary's mark is true, but the block's certificate may wait for the standby (P4).
            while height and self._trust.members.is_pair:
                with contextlib.suppress(TooOldError):
                    return await read(height)
                await asyncio.sleep(_RETRY_DELAY_S)
            try:
                return await read(height)
            except TooOldError:
                if waited_for_all:
                    raise
                # No gateway has reached the read index, so a member may have lied about its height.
                # From now on, collect the heights of more members than a quorum needs. The client
                # can then ignore the highest ones, and still have a quorum.
                self._wait_for_all = True
                return await read(await self._batcher.height())

    async def _proven_header(self, at_least: int) -> Header:
        return (await self._read([REGISTRY_LEAF], at_least, 0, _BLOCK_WAIT_S)).state.header

    async def _current_header(self) -> Header | None:
        """The certified header of the newest block. `None` if there is no block, or no quorum answers soon."""

        async def read(height: int) -> Header | None:
            return await self._proven_header(height) if height else None

        with contextlib.suppress(ClientError, ProofError, TimeoutError):
            return await self._patience.briefly(lambda: self._at_read_index(read), _QUORUM_WAIT_S, self.timeout / 2)
        return None

    @contextlib.asynccontextmanager
    async def _with_quorum(self) -> AsyncIterator[None]:
        """Wraps a read that needs a quorum of answers. Raises `ClientError` if it times out."""
        quorum = self._trust.members.quorum
        too_few, begun = _too_few(quorum), time.monotonic()
        self._follow()
        try:
            async with asyncio.timeout(self.timeout):
                yield
        except TimeoutError:
            if lies := [gateway.last_lie[1] for gateway in self._signers() if gateway.last_lie[0] >= begun]:
                raise BadAnswerError(f"{too_few}: {'; '.join(lies)}") from None
            silent = ", ".join(gateway.address for gateway in self._signers() if gateway.silent)
            why = mistakes(self.gateways) or (silent and f"no answer from {silent}")
            why = "; ".join(filter(None, [why, stalls(self._signers())]))
            if why and len(self._signers()) < len(self._trust.members.members):
                why += "; the ledger has more members than this client has endpoints, so add the others"
            raise ClientError(f"{too_few}: {why}" if why else too_few)._coded(TooOldError.code) from None

    def _lockout(self) -> str:
        """Why the gateways refuse all connections for a lasting reason. Empty if they do not."""
        return lockout(self.gateways, self._trust.members.faults)

    async def _known_height(self) -> int:
        """Returns the read index: a height that includes every write acknowledged so far. The
        caller can then refuse answers from older states.

        Returns the lowest possible height if the client knows too few gateways to ask a quorum.
        """
        with contextlib.suppress(_OnlyStandbyError):
            if len(self.gateways) >= self._trust.members.quorum:
                return await self._current_height()
        return 1 if self._trust.genesis.makes_block_1 else 0

    async def newest(self, key: bytes) -> tuple[int, bytes | None]:
        """Reads `key` from the newest state. Returns that state's height, and the key's leaf.

        If the client knows fewer gateways than a quorum, it cannot tell which state is the newest.
        It then reads one gateway's state, which is proven too, but may be stale.
        """
        height = await self._known_height()
        state = (await self._read([key], height, 0, _BLOCK_WAIT_S)).state
        return state.header.height, state.leaves[0][0]

    async def names(self, keys: Iterable[bytes]) -> dict[bytes, str]:
        """Looks up the name under which the ledger registers each of the public `keys`.

        The result includes replaced and removed keys, but not keys that never had a name. The
        client looks up at most 16 keys per request.
        """
        wanted, found = list(dict.fromkeys(keys)), dict[bytes, str]()
        for start in range(0, len(wanted), KEYS_AT_ONCE):
            some = wanted[start : start + KEYS_AT_ONCE]
            read = await self._read([leaf for key in some for leaf in name_leaves(key)], 0, 0, _BLOCK_WAIT_S)
            found.update(names_in(some, [leaf for leaf, _ in read.state.leaves]))
        return found

    async def _current_height(self) -> int:
        """Returns a height that includes every write that was acknowledged before this call."""
        async with self._with_quorum():
            return await self._batcher.height()

    async def _read_index(self) -> int:
        """Asks the members for the read index: a height that includes every write that was
        acknowledged before this call. If the ledger is about to make block 1, waits for it (M9).
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_SEARCH_WAIT_S):
                while self._is_short() and self._follower and self._follower.may_grow:
                    await self._follower.changed()
        while True:
            epoch, quorum = self._trust.epoch, self._trust.members.quorum
            marks = await self._marks()
            if self._trust.epoch == epoch and len(marks) >= quorum:
                # Each mark is the executed height that one member reports. Within a quorum, the
                # highest mark is at least the height of every completed write. Choose the
                # quorum with the lowest marks: then a liar cannot inflate the index once a
                # quorum of honest members has answered.
                index = sorted(marks.values())[quorum - 1]
                if index or not self._trust.genesis.makes_block_1:
                    return index
                await asyncio.sleep(_RETRY_DELAY_S)
                continue
            if self._trust.epoch == epoch and self._is_short() and not (self._follower and self._follower.may_grow):
                advice = f"connect to at least {quorum} endpoints, or read with another guarantee"
                raise ClientError(f"{_too_few(quorum)}: {advice}")._coded(TooOldError.code)
            if self._trust.epoch == epoch and await self._knows_only_a_standby():
                advice = "connect to the primary too, or read with another guarantee"
                raise _OnlyStandbyError(f"{_too_few(1)}: {self.gateways[0].address} is a standby; {advice}")
            # This round found no quorum. Some members might still be starting, or entering a new
            # epoch. So pause, and then ask all members again.
            await asyncio.sleep(_RETRY_DELAY_S)

    def _is_short(self) -> bool:
        """Whether the client knows too few gateways for a quorum, of which none has relayed a mark."""
        return len(self._signers()) < self._trust.members.quorum and not self._has_relay

    async def _marks(self) -> dict[int, int]:
        """Asks once for the members' marks: their signed reports of the last block that they executed."""
        nonce, epoch, begun = secrets.token_bytes(32), self._trust.epoch, time.monotonic()
        members, signers = self._trust.members, self._signers()
        marks, everyone = dict[int, int](), set(range(len(members.members)))
        relay_at, rest, has_failed = begun + _RELAY_DELAY_S, None, False
        direct = {asyncio.ensure_future(self._mark(gateway, nonce)): gateway for gateway in signers}
        # The first f + 1 gateways that answer may relay, since one of them is correct.
        relays, places = list[Gateway](), 0 if members.is_pair else members.faults + 1
        asked, left = set(direct), set(direct)
        try:
            # Marks from different epochs cannot form a quorum, so a new epoch ends this round.
            while (missing := everyone - marks.keys()) and self._trust.epoch == epoch:
                now = time.monotonic()
                if len(marks) >= members.quorum and rest is None:
                    if not self._wait_for_all or members.is_pair:
                        break
                    rest = straggler_wait(now - begun)
                    relay_at = now + rest
                is_due = not left or now >= relay_at
                while is_due and relays:
                    relay = relays.pop()
                    left |= {asyncio.ensure_future(self._mark(relay, nonce, member)) for member in missing}
                    asked |= left
                if not left:
                    break
                # Silent gateways must not keep the client from asking again those that have failed.
                pause = relay_at - now if relays else rest or (REQUEST_TIMEOUT_S if has_failed else None)
                done, left = await asyncio.wait(left, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
                if not done and not relays:
                    break
                for task in done:
                    has_failed |= (mark := task.result()) is None
                    if mark is not None:
                        marks[mark[0]] = mark[1]
                        self._has_relay |= task not in direct
                        if task in direct and places:
                            relays.append(direct[task])
                            places -= 1
            return marks
        finally:
            for task in asked:
                task.cancel()
            await asyncio.gather(*asked, return_exceptions=True)

    async def _mark(self, gateway: Gateway, nonce: bytes, member: int | None = None) -> tuple[int, int] | None:
        """Asks a gateway for the last executed height of `member`, or its own. Returns `None` if no valid answer comes."""
        method, of = ("GetMark", {}) if member is None else ("RelayMark", {"member": member})
        try:
            mark = await gateway.call(method, message(f"{method}Request")(nonce=nonce, **of), REQUEST_TIMEOUT_S)
            await self._learn(gateway, mark.epoch)
        except NoAnswer:
            return None
        if self._trust.holds_mark(mark.member, mark.epoch, nonce, mark.executed, mark.signature):
            for other in self.gateways:
                other.is_primary = other is gateway and self._trust.members.is_pair
            return mark.member, mark.executed
        # Count the mark as invalid only if it is from the current epoch. The client cannot check a
        # mark from another epoch, which may well be honest.
        if mark.epoch == self._trust.epoch:
            gateway.caught("its mark has no valid signature")
        return None

    async def expiry(self, signed: SignedTransaction) -> Expiry:
        """Proves that a transaction expired without being executed, and never will be executed.

        Raises `ProofError` if the state does not prove this, and `TooOldError` if no block has a
        time after `valid_until_ms` yet.
        """
        transaction = signed.transaction
        keys = [session_key(transaction.sender, transaction.session)]
        state = (await self._read(keys, 0, transaction.valid_until_ms + 1, 0.2)).state
        expiry = Expiry(signed, state, self._trust.handovers[: state.certificate.epoch])
        try:
            expiry.verify(self._trust)
        except ProofError as error:
            error.code = UNKNOWN  # The state is proven, so nobody has lied.
            raise
        return expiry

    async def _read(self, keys: list[bytes], at_least: int, not_before_ms: int, wait: float) -> _Read:
        """Reads `keys` from a block's state, and returns the first answer with a valid proof.

        `at_least` is the block's minimum height, and `not_before_ms` is its earliest allowed time.
        """
        request = message("ProveStateRequest")(
            keys=keys, at_least=at_least, not_before_ms=not_before_ms, wait_ms=int(wait * 1_000), asked_ms=_now_ms()
        )

        async def ask(gateway: Gateway) -> _Read:
            try:
                answer = await gateway.call("ProveState", request, wait + REQUEST_TIMEOUT_S)
            except NoAnswer as error:
                if error.code is grpc.StatusCode.FAILED_PRECONDITION:
                    raise BehindError(str(error)) from error
                raise
            _check_echo(request, answer)
            await self._learn(gateway, answer.header.epoch)
            state = state_from(answer)
            signers = state.verify(self._trust, keys)
            if state.header.height < at_least or state.header.time_ms < not_before_ms:
                raise ProofError("its block is older than asked for")
            return _Read(replace(state, certificate=state.certificate._only(signers)), tuple(signers), answer.silent_ms)

        return await self._first_valid(ask, wait)

    async def block(self, height: int = 0) -> Block:
        """Reads one block, and proves it by its own certificate or by that of a later block.

        Height 0 asks for the newest block, which includes every write that was acknowledged before
        this call. If no quorum answers, it is the newest block that one gateway proves.

        The call waits briefly for the certificate of a very new block, and then raises `TooOldError`.
        """
        if height == 0:
            with contextlib.suppress(ClientError):
                height = (await self._current_header() or await self._proven_header(0)).height
        return await self._first_valid(lambda gateway: block_proofs.proven_block(self, gateway, height))

    def blocks(self, start: int = 1, *, look_back: int | None = None) -> Blocks:
        """Streams every block, beginning at height `start`.

        The stream yields existing blocks immediately, and new blocks as they are committed.
        `Block.expired` lists the keys that expired. See `watch` for `look_back`, and for when that
        list can lack a key.
        """
        if not isinstance(start, SupportsIndex):
            raise InputError(f"the first height must be int, not {type(start).__name__}")
        if look_back is not None:
            check_number(look_back, "look_back")
        blocks = Blocks(self, start.__index__(), look_back=look_back, shared=self._subscriptions)
        self._streams.add(blocks)
        return blocks

    def watch(self, prefix: str | bytes = b"", start: int | None = None, *, look_back: int | None = None) -> Changes:
        """Streams the changes to keys that begin with `prefix`, each with its block's height.

        The stream begins with the block at the height `start`; by default, with the next new block.

        If keys may have expired and left the state since `start`, the stream first reads `look_back`
        earlier blocks: by default up to 1,024, for a few seconds. If those do not reach back to block
        1, its `may_miss_expiries` becomes true, and it issues an `IncompleteWarning` unless
        `look_back` is 0.
        """
        if look_back is not None:
            check_number(look_back, "look_back")
        return Changes(self, as_bytes(prefix, "the prefix"), start, look_back)

    async def expiring(self, before: int, prefix: bytes = b"") -> list[tuple[bytes, int]]:
        """Returns the keys with `prefix` that were set before block `before`, and will expire in that
        block or later. Each key comes with its expiry time.
        """
        found, time_ms = await read_expiring(self, before - 1, prefix)
        if found:
            with contextlib.suppress(ClientError, ProofError):
                time_ms = (await self._header(before - 1)).time_ms
        # Remove duplicates: nodes of earlier versions list a key twice if its time to live was
        # shortened.
        times = {one.key: one.expires_ms for one in found if one.height < before and one.expires_ms > time_ms}
        return list(times.items())

    async def others_have(self, gateway: Gateway, height: int) -> bool:
        """Whether f + 1 other gateways claim to have the block at `height`. If they do, the block
        exists, because at least one of them is honest.

        If the client knows fewer than f + 1 other gateways, all of them must make that claim.
        """
        return bool(others_with(self, await self.status(), gateway, height))

    async def _header(self, height: int) -> Header:
        return await self._first_valid(lambda gateway: block_proofs.proven_header(self, gateway, height))

    async def checked_block(self, gateway: Gateway, answer: Any, height: int) -> Block:
        """Checks a block from a gateway. It must be at `height`, unless that is 0. Without `signers`, it is not proven."""
        return await block_proofs.checked_block(self, gateway, answer, height)

    # The names that these methods had in the first release remain as aliases.
    _barrier, _first_that_holds = _read_index, _first_valid

    @property
    def _hear_all(self) -> bool:
        return self._wait_for_all

    @_hear_all.setter
    def _hear_all(self, wait: bool) -> None:
        self._wait_for_all = wait
