"""The client for asyncio.

`quorate_client.Client` has the same calls for programs without asyncio.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakSet

from . import forks, role_proofs
from .access import Access
from .causes import printable
from .certificates import TlsFiles
from .checks import (
    as_bytes,
    check_application,
    check_number,
    check_operations,
    key_bytes,
    milliseconds,
    topic_bytes,
    transaction_id,
)
from .contracts import AsyncContract
from .endpoint import connect
from .errors import BAD_KEY, NO_APPLICATION, NO_ENDPOINT, TOO_LARGE, ClientError, InputError, SignerError, TooOldError
from .failures import is_agreed, is_silence, mistakes, stalls
from .following import Follower
from .gateway import REQUEST_TIMEOUT_S, Gateway, NoAnswer
from .genesis import Genesis
from .handshake import mistake
from .history import KeyHistory, TopicHistory
from .joining import Joiner, is_interrupt
from .keys import Signer, verify_client
from .layout import LayoutError
from .lease import Held, lock
from .outcome import (
    _NO_CALL,
    _NO_OUTPUTS,
    FINAL,
    OVER_BUDGET,
    Committed,
    Expired,
    Failed,
    Outcome,
    Refused,
    Rejected,
    Superseded,
    Unknown,
)
from .receipt import Receipt
from .sealing import Sealing
from .session import Session, SessionWindow, StoredSession
from .signing import Signing
from .transaction import (
    Append,
    Cas,
    Delete,
    Expire,
    Get,
    Operation,
    Put,
    PutIfAbsent,
    Result,
    SignedTransaction,
    Transaction,
    payload,
)
from .trust import ProofError, Trust
from .waiting import Line
from .wire import message, receipt_from, transaction_to
from .writer import AsyncWriter

_KV = "kv"
_NOT_AN_OPERATOR = b"\x01"
# How long the client waits for an outcome before it also sends the transaction to another gateway.
# The delay doubles with each attempt, up to `_MAX_RETRY_DELAY_S`.
_RETRY_DELAY_S, _MAX_RETRY_DELAY_S = 1.0, 8.0
# If transactions usually take longer, copies would only load slow links further. The first delay is
# then twice that time, up to this limit.
_MAX_FIRST_DELAY_S = 4.0
# How long the client keeps retrying when gateways say that a transaction's number is out of range.
# Retrying can help, because a lagging gateway refuses even a valid number until it has executed the
# session's earlier transactions.
_WINDOW_DOUBT_S = 2.0
# A gateway that refuses a transaction can ask the client to pause before it retries. The client
# pauses for at most this long.
_MAX_REFUSAL_PAUSE_S = 1.0
# How many transactions may be in flight at a time.
_MAX_IN_FLIGHT = 1_024
_OTHER_LEDGER, _BAD_SIGNATURE = "Q0403", "Q0401"
_EXPIRED, _NOT_REGISTERED = "Q0405", "Q0402"
_BUSY, _NOT_READY, _OUTSIDE_WINDOW, _PRUNED = "Q0502", "Q0503", "Q0409", "Q0509"
# The length of a signature. It counts towards the size of a transaction.
_SIGNATURE_BYTES = 64
# From this version of the rules on, operators can add `kv` to a ledger of another application.
_ADDS_APPLICATIONS = 4
# How long the client tries to find out whether they have.
_LOOK_FOR_KV_S = 2.0


def _key(key: str | bytes) -> bytes:
    return as_bytes(key, "the key")


def _value(value: str | bytes) -> bytes:
    return as_bytes(value, "the value")


def _checked(app: str, payload: bytes) -> tuple[str, bytes]:
    check_application(app)
    return app, as_bytes(payload, "the payload")


def _false_receipt(gateway: Gateway, error: ProofError) -> str:
    gateway.caught(error)
    return f"{gateway.address} sent a receipt that does not verify ({ProofError.code}): {error}"


def _forbidden_result(refused: Any, txid: bytes, app: str) -> Result | None:
    """The failure that a refusal names for the transaction `txid` to `app`, if it is one that a gateway may decide.

    No block proves it, so its output may say nothing else. Only proxies read that of `coord`.
    """
    try:
        named, result = Result.from_leaf(refused.result)
    except LayoutError:
        return None
    if (result.reason, refused.code) == (1, "Q0414"):
        is_of_gateways = not result.output or (app, result.output) == (_KV, _NO_OUTPUTS)
    else:
        usual = {_KV: _NO_OUTPUTS, "members": _NOT_AN_OPERATOR, "coord": result.output}.get(app, _NO_CALL)
        is_of_gateways = (result.reason, refused.code, result.output) == (5, "Q0417", usual)
    return result if named == txid and result.kind == "failed" and is_of_gateways else None


@dataclass
class _Submission:
    """A pending transaction, and the gateways to which it was sent."""

    signed: SignedTransaction
    txid: bytes
    waiting: dict[asyncio.Task[Any], Gateway] = field(default_factory=dict)
    attempts: Counter[str] = field(default_factory=Counter)
    refused: dict[str, str] = field(default_factory=dict)
    # The gateways whose last answer was that they are busy, and those that could not be reached.
    busy: set[str] = field(default_factory=set)
    unreachable: set[str] = field(default_factory=set)
    # The gateways whose last answer was that the sender has exhausted its budget.
    over_budget: dict[str, Gateway] = field(default_factory=dict)
    # The gateways that refuse it for a missing right, by the failure that they name, and the one on which enough agree.
    forbidding: dict[Result, list[Gateway]] = field(default_factory=dict)
    forbidden: Result | None = None
    next_attempt: float = 0.0
    delay: float = _RETRY_DELAY_S
    problem: str = "no gateway has answered"
    # The last false answer, which later failures must not hide.
    lie: str = ""
    started: float = field(default_factory=time.monotonic)


class AsyncClient(Sealing):
    """A client that talks to several gateways and trusts none of them. Create a client with `connect`."""

    def __init__(self, gateways: list[Gateway], trust: Trust, key: Signer | None, session: Session) -> None:
        super().__init__(gateways, trust)
        self._key, self.session = key if key is None or isinstance(key, Signing) else Signing(key), session
        self._in_flight, self._window = asyncio.Semaphore(_MAX_IN_FLIGHT), SessionWindow(trust.genesis.session_window)
        self.valid_for = 60.0
        # The `time.monotonic()` at which this client last saw one of its transactions executed.
        self._last_used = time.monotonic()
        # The highest block in which it has seen one.
        self._own_height = 0
        # The smoothed seconds from a transaction's first attempt to its outcome.
        self._usual_s = 0.0
        self._joiners: WeakSet[Joiner] = WeakSet()
        self._lines: dict[bytes, Line] = {}
        self._is_closed = False
        # Whether the ledger is known to run `kv`, and why the last attempt to find out failed.
        self._has_kv, self._kv_doubt = trust.genesis.app == _KV, ""

    @classmethod
    async def connect(
        cls,
        genesis: Genesis | str | Path,
        *,
        key: Signer | str | Path | None = None,
        endpoints: Sequence[str] = (),
        sessions: str | Path | None = None,
        timeout: float = 10.0,
        valid_for: float = 60.0,
        tls_trust: str | Path | None = None,
        tls_identity: str | Path | None = None,
        follow_members: bool | None = None,
    ) -> AsyncClient:
        """Connects to the gateways. Succeeds if at least one gateway of this ledger answers.

        genesis: The genesis that answers are checked against, or its file.
        key: What signs transactions, or a key file. Without it, the client can only read.
        endpoints: Gateways, HOST:PORT or https://HOST:PORT, as a list or one string with commas;
            by default those in the genesis.
        sessions: A directory in which to store the session, so that later processes can continue it.
            By default, each client that writes starts a new session. A key may have 1,024 sessions at a time.
        timeout: How many seconds a call waits for an outcome, or for connections to open.
        valid_for: How many seconds a transaction stays valid after it is signed. The client caps this at nine
            tenths of the ledger's `max-validity`.
        tls_trust: A PEM file with the certificate authorities for https gateways.
        tls_identity: A PEM file with the client's certificate and key, for gateways that demand a client certificate.
            The client reads both files again for each new connection.
        follow_members: Whether to connect to the present members, at the addresses that the ledger proves.
            By default the client does, unless no endpoint is a member's own address, as with a load balancer.
        """
        forks.check()
        if follow_members is not None and not isinstance(follow_members, bool):
            raise InputError(f"follow_members must be True, False or None, not {follow_members!r}")
        genesis = genesis if isinstance(genesis, Genesis) else Genesis.read(genesis)
        key = None if key is None else Signing(key, timeout)
        if timeout != float("inf"):
            milliseconds(timeout, "the timeout")
        if milliseconds(valid_for, "valid_for") <= 0:
            raise InputError(f"valid_for must be more than 0 s, not {valid_for} s")
        addresses = list(filter(None, map(str.strip, endpoints.split(","))) if isinstance(endpoints, str) else endpoints)
        addresses = addresses or [member.api for member in genesis.members if member.api]
        if not addresses:
            raise ClientError("no endpoint was given, and the genesis names none")._coded(NO_ENDPOINT)
        tls = TlsFiles(tls_trust, tls_identity)
        access = None if key is None else Access(key, genesis.ledger, genesis.private)
        if access is not None and access.is_needed:
            await access.header_async(None)  # So that a signer's failure is told as such.

        def gateway_at(endpoint: str) -> Gateway:
            address, opens = connect(endpoint, tls)
            return Gateway(address, opens, access, find_mistake=partial(mistake, address, tls))

        gateways = list(map(gateway_at, addresses))
        session = Session() if key is None or sessions is None else StoredSession(sessions, genesis.ledger, key.public)
        client = cls(gateways, Trust.of(genesis), key, session)
        client.timeout, client.valid_for = timeout, valid_for
        for gateway in gateways:
            gateway.patience = client._patience
        try:
            statuses = await client._handshake()
            if follow_members is not False:
                client._follower = Follower(client, addresses, gateway_at, is_forced=bool(follow_members))
                client._follower.start()
                if client.trust.epoch:
                    await client._follower.find(client.trust.members)
            if any(status.rules and status.rules[0].active >= _ADDS_APPLICATIONS for status in statuses):
                await client._look_for_kv()
        except BaseException:
            await client.close()
            raise
        return client

    async def close(self) -> None:
        """Waits for the writes of open writers, then closes all connections."""
        try:
            await self._close_writers(is_interrupted=False)
        finally:
            await super().close()

    async def __aexit__(self, *exception: object) -> None:
        try:
            if any(map(is_interrupt, exception)):
                await self._close_writers(is_interrupted=True)
        finally:
            await self.close()

    async def disconnect(self) -> None:
        await super().disconnect()
        self._in_flight, self._window = asyncio.Semaphore(_MAX_IN_FLIGHT), self._window.on_another_loop()

    # Signing.

    def _now_ms(self) -> int:
        return max(int((time.time() + self._clock_ahead) * 1_000), self._ledger_ms)

    def _build(self, key: Signing, data: bytes, session: int, number: int, app: str = _KV) -> Transaction:
        # Start the transaction's validity period at the ledger's time or the local time, whichever
        # is later. The ledger's time never goes back, so it can be ahead of all clocks if the
        # members' clocks were set back.
        now_ms = self._now_ms()
        # The ledger refuses a transaction that expires more than `max-validity` after the ledger's
        # time. That time may be a little behind the local clock. To leave a margin, use at most
        # nine tenths of `max-validity`.
        most = self._trust.genesis.max_validity_ms * 9 // 10
        until = now_ms + min(int(self.valid_for * 1_000), most)
        return Transaction(self._trust.ledger, key.public, session, number, until, app, data)

    def _own_key(self) -> Signing:
        if self._key is None:
            raise ClientError("no key was given to sign with; create the client with key=, the path of a key file")._coded(
                BAD_KEY
            )
        return self._key

    def _is_too_large(self, transaction: Transaction) -> bool:
        return len(transaction.signed_bytes()) + _SIGNATURE_BYTES > self._trust.genesis.max_transaction_bytes

    def _most_bytes(self) -> int:
        """The size of the largest transaction that the ledger takes and the key signs."""
        return min(self._trust.genesis.max_transaction_bytes, self._own_key().max_bytes + _SIGNATURE_BYTES)

    def _empty_size(self) -> int:
        """The size of a transaction without operations. Raises `ClientError` if this client cannot send operations."""
        return len(self._build(self._own_key(), self._payload([]), 0, 0).signed_bytes()) + _SIGNATURE_BYTES

    def _room(self, app: str) -> int:
        """The size of the largest payload for `app`. Raises `ClientError` if this client has no key."""
        empty = self._build(self._own_key(), b"", 0, 0, app)
        return self._most_bytes() - len(empty.signed_bytes()) - _SIGNATURE_BYTES

    def sign(self, operations: Sequence[Operation]) -> SignedTransaction:
        """Signs a transaction with the session's next number.

        Pass the result to `submit`, now or later. This blocks while a signer outside the process works.
        """
        return self.sign_payload(_KV, self._payload(operations))

    def sign_payload(self, app: str, payload: bytes) -> SignedTransaction:
        """Like `sign`, but signs an arbitrary `payload` for the application `app`."""
        signed = self._draft(*_checked(app, payload), None).sign(self._own_key())
        self.session.keep(signed)
        return signed

    async def sign_async(self, operations: Sequence[Operation]) -> SignedTransaction:
        """Like `sign`, but never blocks the event loop."""
        await self._look_for_kv()
        return await self.sign_payload_async(_KV, self._payload(operations))

    async def sign_payload_async(self, app: str, payload: bytes) -> SignedTransaction:
        """Like `sign_payload`, but never blocks the event loop."""
        signed = await self._signed(self._draft(*_checked(app, payload), None), self.timeout)
        self.session.keep(signed)
        return signed

    async def _signed(self, transaction: Transaction, timeout: float) -> SignedTransaction:
        return SignedTransaction(transaction, await self._own_key().sign_async(transaction.signed_bytes(), timeout))

    def _payload(self, operations: Sequence[Operation]) -> bytes:
        check_operations(operations)
        if not self._has_kv:
            app = self._trust.genesis.app
            advice = f"use execute_payload({app!r}, …){self._kv_doubt}"
            raise ClientError(f"this ledger runs the application {app!r}, not {_KV!r}: {advice}")._coded(NO_APPLICATION)
        return payload(operations)

    async def _look_for_kv(self) -> None:
        """Finds out whether operators have added `kv`. They can never remove it."""
        if self._has_kv:
            return

        async def look() -> bool:
            return await role_proofs.has_added(self, _KV, await self._known_height())

        doubt = "; operators may have added `kv`, but no gateway proves it: "
        try:
            is_added = await self._patience.briefly(look, _LOOK_FOR_KV_S, self.timeout)
            self._has_kv, self._kv_doubt = self._has_kv or is_added, ""
        except TooOldError:
            self._kv_doubt = ""  # The ledger has no block yet.
        except (ClientError, ProofError, TimeoutError) as error:
            self._kv_doubt = doubt + (str(error) or stalls(self.gateways) or "too few answer in time")

    def _draft(self, app: str, data: bytes, number: tuple[int, int] | None) -> Transaction:
        key = self._own_key()
        # Check the size before taking a transaction number. Otherwise an oversized transaction
        # would leave its number unused. That would eventually block the session, because the ledger
        # accepts only numbers within a fixed window above the lowest unused number.
        size = len(self._build(key, data, 0, 0, app).signed_bytes()) + _SIGNATURE_BYTES
        most = self._trust.genesis.max_transaction_bytes
        if size > most:
            raise InputError(f"the transaction has more than {most} bytes: it has {size}")._coded(TOO_LARGE)
        key.check_size(size - _SIGNATURE_BYTES)
        # The window learns of the number first, so that it notices the gap if the signer fails.
        self._window.take(draft := self._build(key, data, *(number or self._take()), app))
        return draft

    def _take(self) -> tuple[int, int]:
        """Takes a transaction number.

        The ledger accepts only numbers within a fixed window above the session's lowest unused
        number. If this client has left a number unused and the next one falls outside that window,
        this method first starts a new session.
        """
        session, number = self.session.take()
        if self._window.has_gap(self._own_key().public, session, number):
            self.session.renew(session)
            return self.session.take()
        return session, number

    async def _number(self) -> tuple[int, int]:
        """Takes a transaction number that the ledger will accept, in a new session if necessary.

        The client must find out before signing whether the current session is still usable. It
        would be unsafe to send the transaction and, after a refusal, sign it again in a new
        session. The refused transaction might still be executed, so the operations could run twice.
        """
        session, number = self._take()
        if number >= self._trust.genesis.session_window and await self._is_blocked(session, number):
            self.session.renew(session)
            return self._take()
        return session, number

    async def _is_blocked(self, session: int, number: int) -> bool:
        # The ledger forgets a session that is idle for `evict_after_ms`. It then expects the
        # numbers to start at 0 again, and refuses a high `number`. To be safe, treat the session as
        # blocked after half of that time.
        if time.monotonic() > self._last_used + self._trust.genesis.evict_after_ms / 2_000:
            return True
        # A `StoredSession` can be blocked for two reasons that this process cannot see, so ask the
        # ledger. Another process that shares the session may have left a number unused. Or the
        # ledger may have forgotten the session before this process started.
        return isinstance(self.session, StoredSession) and await self._window.is_blocked(
            self._own_key().public, session, number, lambda: self._lowest_unused(self._own_key().public, session, number)
        )

    async def _lowest_unused(self, sender: bytes, session: int, number: int) -> int | None:
        """The session's lowest unused transaction number, or `None` if no answer comes in time."""

        async def ask(gateway: Gateway) -> int:
            return int((await self.ask_local(gateway, session={"sender": sender, "session": session})).session.low)

        async def ask_patiently(gateway: Gateway) -> int:
            try:
                return await ask(gateway)
            except (NoAnswer, ProofError):
                return 0

        try:
            async with asyncio.timeout(self.timeout / 2):
                low = await self._first_valid(ask)
                if number < low + self._trust.genesis.session_window:
                    return low
                # By this answer, `number` is too high for the ledger to accept. But the gateway
                # that answered may just be lagging. So ask all gateways, and take the highest
                # answer.
                return max(await asyncio.gather(*map(ask_patiently, self.gateways)))
        except (ClientError, ProofError, TimeoutError):
            return None

    def _fault(self, signed: SignedTransaction) -> str | None:
        """Returns an error code if `signed` can never be valid on this ledger, or else `None`."""
        inner = signed.transaction
        if inner.ledger != self._trust.ledger:
            return _OTHER_LEDGER
        if self._is_too_large(inner):
            return TOO_LARGE
        return None if verify_client(inner.sender, inner.signed_bytes(), signed.signature) else _BAD_SIGNATURE

    # Submitting.

    async def submit(self, signed: SignedTransaction, timeout: float | None = None) -> Outcome:
        """Submits a signed transaction and waits for its outcome.

        Submitting the same transaction again is always safe: it is executed at most once.
        """
        if not isinstance(signed, SignedTransaction):
            raise InputError(f"the transaction must be a SignedTransaction from `sign`, not {type(signed).__name__}")
        async with self._in_flight:
            return await self._submit(signed, timeout)

    async def _submit(self, signed: SignedTransaction, timeout: float | None) -> Outcome:
        self._follow()
        submission = _Submission(signed, signed.transaction.id)
        try:
            async with asyncio.timeout(self.timeout if timeout is None else timeout), self._window.enter(signed.transaction):
                outcome = await self._send(submission)
                if isinstance(outcome, Refused) and outcome.code == _EXPIRED:
                    outcome = await self._settle_expired(signed, outcome)
                elif submission.forbidden is not None:
                    # The refusal leaves a gap in the session, and a faulty gateway could still pass the transaction on.
                    outcome = await self._use_up(signed, outcome, submission.forbidden)
        except TimeoutError:
            outcome = Unknown(submission.txid, self._problem(submission), signed)
        finally:
            # The gateways in `submission.waiting` got the transaction but have not answered. The
            # client avoids them for a while, so that other gateways get the next transactions.
            now = asyncio.get_running_loop().time()
            for task, gateway in submission.waiting.items():
                task.cancel()
                gateway.avoid(now)
        if isinstance(outcome, (Committed, Failed, Superseded)):
            self._window.forget(signed.transaction)
            self._last_used, self._own_height = time.monotonic(), max(self._own_height, outcome.height)
            self.observe_ledger_time(outcome.verified.time_ms)
        elif isinstance(outcome, Expired):
            self.observe_ledger_time(outcome.expiry.state.header.time_ms)
        if isinstance(outcome, FINAL):
            self.session.forget(submission.txid)
        elif isinstance(outcome, Refused) and outcome.code == _OUTSIDE_WINDOW:
            # Start a new session for later transactions. The old session is stuck: one of its
            # numbers was never used, and the ledger accepts only numbers within a fixed window
            # above the lowest unused number.
            self.session.renew(signed.transaction.session)
        elif isinstance(outcome, Refused) and outcome.code == _NOT_REGISTERED:
            return replace(outcome, why=await self._why_barred(signed.transaction.sender))
        return outcome

    def _problem(self, submission: _Submission) -> str:
        """Why a submission has no outcome. Lasting causes come first, whichever gateway failed last."""
        refusals = [f"{address} refuses it: {code}" for address, code in submission.refused.items()]
        refusals += [f"{address} says that {OVER_BUDGET}" for address in submission.over_budget]
        is_told = any(why and why in submission.problem for one in self.gateways for why in (one.mistake, one.stall))
        last = "" if is_told else submission.problem
        causes = [submission.lie, mistakes(self.gateways), *refusals, stalls(self.gateways), last]
        return "; ".join(dict.fromkeys(filter(None, causes)))

    async def _send(self, submission: _Submission) -> Outcome:
        loop = asyncio.get_running_loop()
        begun = loop.time()
        submission.delay = min(max(2 * self._usual_s, _RETRY_DELAY_S), _MAX_FIRST_DELAY_S)
        while True:
            if loop.time() >= submission.next_attempt:
                self._send_to_another(submission, loop.time())
            pause = max(submission.next_attempt - loop.time(), 0)
            if not submission.waiting:
                await asyncio.sleep(pause)
                continue
            done, _ = await asyncio.wait(submission.waiting, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                outcome = await self._on_answer(submission, submission.waiting.pop(task), task)
                if outcome is not None:
                    self._usual_s += (loop.time() - begun - self._usual_s) / 4
                    return outcome

    async def _settle_expired(self, signed: SignedTransaction, refused: Outcome) -> Outcome:
        """Finds the final outcome of a transaction that gateways refuse as expired.

        The client first tries to prove the expiry, which needs a block whose time is after
        `valid_until_ms`. If there is no such block yet, the client submits an empty transaction
        with the same session and number. The ledger executes at most one transaction for each
        number, so the receipt shows whether it executed the original or the empty one.
        """
        transaction = signed.transaction
        try:
            return Expired(transaction.id, await self.expiry(signed))
        except TooOldError:
            return await self._use_up(signed, refused)
        except ProofError:
            # A new view may have executed the transaction since the refusals. Then the gateways have its receipt.
            again = await self._send(_Submission(signed, transaction.id))
            return again if isinstance(again, FINAL) else refused
        except ClientError:
            return refused

    async def _use_up(self, signed: SignedTransaction, refused: Outcome, forbidden: Result | None = None) -> Outcome:
        """Makes a refusal final with an empty transaction that has the same number, if this key has signed `signed`.

        `forbidden` is the failure, if gateways refuse the transaction for a missing right.
        """
        transaction = signed.transaction
        if self._key is None or self._key.public != transaction.sender or self._fault(signed):
            return refused
        try:
            empty = await self._signed(self._build(self._key, payload([]), transaction.session, transaction.number), self.timeout)
        except SignerError:
            return refused
        outcome = await self._send(_Submission(empty, empty.transaction.id))
        if isinstance(outcome, Superseded) and outcome.txid == transaction.id:
            committed = outcome.verified.result.kind == "committed"
            return (Committed if committed else Failed)(outcome.receipt, outcome.verified)
        if not isinstance(outcome, (Committed, Failed, Superseded)):
            return refused
        if not self._trust.genesis.excludes(transaction.valid_until_ms, outcome.verified.time_ms):
            return refused
        if forbidden is None:
            return Superseded(outcome.receipt, outcome.verified)
        return Failed(outcome.receipt, replace(outcome.verified, txid=transaction.id, result=forbidden), withheld=transaction)

    def _send_to_another(self, submission: _Submission, now: float) -> None:
        """Sends the transaction to one more gateway.

        Skips gateways that the client is avoiding, and picks the one with the fewest attempts for
        this transaction.
        """
        busy = {gateway.address for gateway in submission.waiting.values()} | submission.refused.keys()
        free = [gateway for gateway in self.gateways if gateway.address not in busy]
        ready = [gateway for gateway in free if gateway.avoid_until <= now]
        if not ready and all(gateway.silent for gateway in submission.waiting.values()):
            ready = [gateway for gateway in free if gateway.last_resort_from <= now]
        if not ready:
            soonest = min((gateway.avoid_until for gateway in free), default=now + _MAX_REFUSAL_PAUSE_S)
            submission.next_attempt = min(soonest, now + _MAX_REFUSAL_PAUSE_S)
            return
        attempts = submission.attempts
        best = min(ready, key=lambda one: (attempts[one.address], one.invalid_answers, one.silent, not one.is_primary))
        submission.attempts[best.address] += 1
        submission.next_attempt = now + submission.delay
        submission.delay = min(2 * submission.delay, _MAX_RETRY_DELAY_S)
        wait = int(_MAX_RETRY_DELAY_S * 1_000)
        request = message("SubmitAndWaitRequest")(tx=transaction_to(submission.signed), wait_ms=wait)
        task = asyncio.ensure_future(best.call("SubmitAndWait", request, _MAX_RETRY_DELAY_S + REQUEST_TIMEOUT_S))
        submission.waiting[task] = best

    async def _on_answer(self, submission: _Submission, gateway: Gateway, task: asyncio.Task[Any]) -> Outcome | None:
        """Returns the outcome if the gateway's answer proves one."""
        if task.cancelled():
            raise ClientError("the client was closed")
        submission.over_budget.pop(gateway.address, None)
        try:
            outcome = await self._read_answer(submission, gateway, task.result())
        except NoAnswer as error:
            submission.problem, outcome = str(error), None
            submission.unreachable.update([gateway.address] if is_silence(error) else [])
        except ProofError as error:
            submission.problem = submission.lie = _false_receipt(gateway, error)
            outcome = None
        now = asyncio.get_running_loop().time()
        if outcome is None:
            gateway.avoid(now, is_busy=gateway.address in submission.busy)
            submission.busy.discard(gateway.address)
            submission.next_attempt = now
            outcome = self._pruned(submission)
        else:
            gateway.record_success()
        return outcome

    def _pruned(self, submission: _Submission) -> Refused | None:
        """The refusal of a transaction whose block f + 1 gateways have removed, if the others are down."""
        agreeing = tuple(address for address, code in submission.refused.items() if code == _PRUNED)
        is_all = {one.address for one in self.gateways} <= submission.refused.keys() | submission.unreachable
        return Refused(submission.txid, _PRUNED, agreeing) if is_all and len(agreeing) > self._trust.members.faults else None

    async def _read_answer(self, submission: _Submission, gateway: Gateway, answer: Any) -> Outcome | None:
        kind = answer.WhichOneof("result")
        if kind in ("receipt", "superseded"):
            receipt = getattr(answer, kind)
            await self._learn(gateway, receipt.certificate.epoch)
            return self._outcome_from(submission, receipt_from(receipt), kind == "superseded")
        if kind == "refused" and re.fullmatch("Q[0-9]{4}", answer.refused.code):
            return await self._on_refused(submission, gateway, answer.refused)
        if kind != "unknown":
            raise ProofError("it has no outcome")
        submission.problem = printable(answer.unknown.why)
        return None

    def _outcome_from(self, submission: _Submission, receipt: Receipt, supersedes: bool) -> Outcome:
        """Checks a receipt, and returns the outcome that it proves."""
        verified = receipt.verify(self._trust)
        certificate = receipt.certificate._only(verified.signers)
        receipt = replace(receipt, certificate=certificate, handovers=self._trust.handovers[: certificate.epoch])
        if supersedes:
            ours, theirs = submission.signed.transaction, receipt.transaction.transaction
            same = (ours.sender, ours.session, ours.number) == (theirs.sender, theirs.session, theirs.number)
            if verified.txid == submission.txid or not same:
                raise ProofError("it does not show another transaction with the same number")
            if not self._trust.genesis.excludes(ours.valid_until_ms, verified.time_ms):
                raise ProofError("its block is so late that the ledger may have forgotten the transaction")
            return Superseded(receipt, verified)
        if verified.txid != submission.txid:
            raise ProofError("it is for another transaction")
        return Committed(receipt, verified) if verified.result.kind == "committed" else Failed(receipt, verified)

    async def _on_refused(self, submission: _Submission, gateway: Gateway, refused: Any) -> Outcome | None:
        """Handles a gateway's refusal.

        A single gateway may be lying. So the client gives up on the transaction only if it can
        confirm the reason for the refusal itself, or if enough gateways refuse.
        """
        if self._fault(submission.signed) == refused.code:
            return Rejected(submission.txid, refused.code)
        if refused.code == _BUSY and refused.over_budget:
            return self._on_over_budget(submission, gateway)
        submission.problem = f"{gateway.address} refuses it: {refused.code}"
        behind = refused.code == _OUTSIDE_WINDOW and time.monotonic() < submission.started + _WINDOW_DOUBT_S
        if refused.code in (_BUSY, _NOT_READY) or behind:
            submission.busy.update([gateway.address] if refused.code == _BUSY else [])
            await asyncio.sleep(min(refused.retry_after_ms / 1_000, _MAX_REFUSAL_PAUSE_S))
            return None
        submission.refused[gateway.address] = refused.code
        if result := _forbidden_result(refused, submission.txid, submission.signed.transaction.app):
            return self._on_forbidden(submission, gateway, result)
        forbidding = {one.address for some in submission.forbidding.values() for one in some}
        agreeing = tuple(one for one, code in submission.refused.items() if code == refused.code and one not in forbidding)
        # The client normally gives up after f + 1 matching refusals. But `_PRUNED` only means that
        # a gateway has removed the transaction's block, which another gateway may still have. For
        # that code, the client gives up only when all gateways have refused or are down.
        enough = len(self.gateways) if refused.code == _PRUNED else self._trust.members.faults + 1
        if len(agreeing) >= enough or all(one.address in submission.refused for one in self.gateways):
            return Refused(submission.txid, refused.code, agreeing)
        return None

    def _on_forbidden(self, submission: _Submission, gateway: Gateway, result: Result) -> Refused | None:
        """Handles a gateway's claim that the sender lacks a right. Gateways agree only if they blame the same operation."""
        agreeing = submission.forbidding.setdefault(result, [])
        agreeing.append(gateway)
        if is_agreed(len(agreeing), len(self.gateways), self._trust.members.faults):
            submission.forbidden = result
            for one in agreeing:
                one.record_success()
        elif not all(one.address in submission.refused for one in self.gateways):
            return None
        return Refused(submission.txid, submission.refused[gateway.address], tuple(one.address for one in agreeing))

    def _on_over_budget(self, submission: _Submission, gateway: Gateway) -> Refused | None:
        """Handles a gateway's claim that the budget is exhausted. That may last for hours, so the client does not wait."""
        submission.over_budget[gateway.address] = gateway
        submission.problem = f"{gateway.address} says that {OVER_BUDGET}"
        if not is_agreed(len(submission.over_budget), len(self.gateways), self._trust.members.faults):
            return None
        # These gateways have done nothing wrong, and the next refusal should be as prompt.
        for agreeing in submission.over_budget.values():
            agreeing.record_success()
        return Refused(submission.txid, _BUSY, tuple(submission.over_budget), over_budget=True)

    async def execute(self, operations: Sequence[Operation], timeout: float | None = None) -> Outcome:
        """Signs operations and submits them as one transaction: all take effect, or none.

        If the transaction expires, the client signs and submits the operations again. The client
        first obtains a proof that the expired transaction was never executed, so the operations are
        executed at most once.
        """
        await self._look_for_kv()
        return await self._execute(_KV, self._payload(operations), timeout)

    async def execute_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Outcome:
        """Like `execute`, but submits an arbitrary `payload` to the application `app`.

        The outcome's `output` holds the application's answer.
        """
        return await self._execute(*_checked(app, payload), timeout)

    async def _execute(
        self, app: str, data: bytes, timeout: float | None, on_signed: Callable[[SignedTransaction], None] = lambda signed: None
    ) -> Outcome:
        # Wait for a turn to send before signing, because signing fixes the transaction's expiry
        # time. Otherwise, if a program starts many calls, the last transactions would expire in the
        # queue.
        async with self._in_flight:
            end = time.monotonic() + (self.timeout if timeout is None else timeout)
            while True:
                signed = await self._signed(self._draft(app, data, await self._number()), end - time.monotonic())
                self.session.keep(signed)
                on_signed(signed)
                outcome = await self._submit(signed, end - time.monotonic())
                if not isinstance(outcome, (Expired, Superseded)) or time.monotonic() >= end:
                    return outcome

    async def cancel(self, session: int, number: int) -> Outcome:
        """Cancels the transaction numbered `number` in `session`, by submitting an empty
        transaction with that number.

        Once the empty transaction is executed, the original can never be executed. If the original
        was executed first, this method returns the original's receipt as `Superseded`.
        """
        key = self._own_key()
        check_number(session, "the session")
        check_number(number, "the number")
        return await self.submit(await self._signed(self._build(key, payload([]), session, number), self.timeout))

    async def outcome(self, txid: bytes | str, wait: float = 0.0) -> Outcome:
        """Asks all gateways for the outcome of a transaction that any client submitted earlier."""
        txid = transaction_id(txid)
        request = message("GetOutcomeRequest")(txid=txid, wait_ms=milliseconds(wait, "the wait"))

        async def ask(gateway: Gateway) -> Outcome:
            answer = await gateway.call("GetOutcome", request, wait + REQUEST_TIMEOUT_S)
            if answer.WhichOneof("result") != "receipt":
                raise NoAnswer(printable(answer.unknown.why or f"{gateway.address} says {answer.refused.code}"))
            await self._learn(gateway, answer.receipt.certificate.epoch)
            try:
                receipt = receipt_from(answer.receipt)
                return self._outcome_from(_Submission(receipt.transaction, txid), receipt, supersedes=False)
            except ProofError as error:
                lies.append(_false_receipt(gateway, error))
                raise

        why, lies = "no gateway has answered", list[str]()
        asked = [asyncio.ensure_future(ask(gateway)) for gateway in self.gateways]
        # A receipt may take long to arrive. But once f + 1 gateways have none, a gateway that is
        # still sending must finish by `end`, or it could hold this call.
        end, lacking = asyncio.get_running_loop().time() + wait + 2 * REQUEST_TIMEOUT_S, 0
        try:
            for next_one in asyncio.as_completed(asked):
                try:
                    async with asyncio.timeout_at(end if lacking > self._trust.members.faults else None):
                        found = await next_one
                except TimeoutError:
                    break
                except (NoAnswer, ProofError) as error:
                    # A gateway that is down must not hide what the others say.
                    why = why if lacking and is_silence(error) else str(error)
                    lacking += isinstance(error, NoAnswer) and error.code is None
                    continue
                self.session.forget(txid)
                return found
        finally:
            for task in asked:
                task.cancel()
            await asyncio.gather(*asked, return_exceptions=True)
        return Unknown(txid, "; ".join(lies) or why)

    def history(self, key: str | bytes, *, before: tuple[int, int | None] | None = None, down_to: int = 1) -> KeyHistory:
        """Returns the writes to `key`, newest first, each with its author and time.

        The client finds the writes by scanning all blocks backwards, but not below the height
        `down_to`. A quorum of members has signed each block, so no gateway can leave out or invent
        a write. To continue where an earlier call stopped, set `before` to the `height` and `index`
        of the last write that you received. If the gateways have pruned older blocks, the history ends
        there, sets its `is_cut_short`, and issues an `IncompleteWarning`.
        """
        return KeyHistory(self, key_bytes(key), before, down_to)

    def topic_history(self, topic: str | bytes, *, before: int | None = None) -> TopicHistory:
        """Returns the entries of `topic`, newest first, each with its author and time.

        Each entry is proven by the receipt of its transaction. To continue where an earlier call
        stopped, set `before` to the `place` attribute of the last entry that you received.
        """
        return TopicHistory(self, topic_bytes(topic), before)

    # Methods for keys and topics. Each call submits one transaction.

    async def put(self, key: str | bytes, value: str | bytes) -> Outcome:
        """Sets a key."""
        return await self.execute([Put(_key(key), _value(value))])

    async def put_for(self, key: str | bytes, value: str | bytes, lasts: float) -> Outcome:
        """Sets a key that expires `lasts` seconds after the time of the transaction's block."""
        return await self.execute([Put(_key(key), _value(value)), Expire(_key(key), milliseconds(lasts))])

    async def put_if_absent(self, key: str | bytes, value: str | bytes) -> Outcome:
        """Sets a key if it is absent; else the outcome is `Failed`."""
        return await self.execute([PutIfAbsent(_key(key), _value(value))])

    async def get(self, key: str | bytes) -> Outcome:
        """Submits a transaction that reads a key.

        The receipt proves the value. To read without a transaction, use `get_current`.
        """
        return await self.execute([Get(_key(key))])

    async def cas(self, key: str | bytes, expected: str | bytes | None, value: str | bytes) -> Outcome:
        """Sets `key` if its current value equals `expected`.

        If the value differs, the outcome is `Failed`. An `expected` of `None` requires the key to
        be absent.
        """
        return await self.execute(
            [Cas(_key(key), None if expected is None else as_bytes(expected, "the expected value"), _value(value))]
        )

    async def delete(self, key: str | bytes) -> Outcome:
        """Deletes a key. The transaction commits even if the key is absent."""
        return await self.execute([Delete(_key(key))])

    async def append(self, topic: str | bytes, entry: str | bytes) -> Outcome:
        """Appends an entry to a topic. The output is the index of the entry."""
        return await self.execute([Append(as_bytes(topic, "the topic's name"), as_bytes(entry, "the entry"))])

    # Contracts.

    def contract(self, name: str) -> AsyncContract:
        """Returns a handle that calls, queries, reads and deploys the contract `name`, which need not exist yet."""
        return AsyncContract(self, name)

    # Writers.

    def writer(self, *, stop_on_failure: bool = False) -> AsyncWriter:
        """Returns a writer, which joins many writes into few transactions. Use it in a `with` statement.

        Each write takes effect at most once, and the writes to one key or topic take effect in the
        order of their calls. Writes that share a transaction also share its receipt, which shows
        the keys and values of all of them.

        stop_on_failure: After the first write that does not commit, send no later write.
        """
        return AsyncWriter(self._joiner(stop_on_failure, lambda call: asyncio.get_running_loop().call_soon(call)))

    def _joiner(self, stop_on_failure: bool, schedule: Callable[[Callable[[], None]], object]) -> Joiner:
        if self._is_closed:
            raise ClientError("the client was closed")
        self._joiners.add(joiner := Joiner(self, stop_on_failure, schedule))
        return joiner

    async def _close_writers(self, is_interrupted: bool) -> None:
        self._is_closed = True
        joiners = [joiner for joiner in self._joiners if not joiner.is_inherited]
        try:
            async with asyncio.TaskGroup() as group:
                for joiner in joiners:
                    group.create_task(joiner.close(is_interrupted))
        finally:
            for joiner in joiners:
                joiner.failures.warn()

    # Leases.

    def lock(
        self, name: str | bytes, *, lasts: float = 15.0, about: str = "", wait: float | None = None
    ) -> contextlib.AbstractAsyncContextManager[Held]:
        """Runs the body of `async with` while this process holds a lease on a name.

        Use this as a lock, or to elect a leader. `lasts` is the duration of the lease in seconds.
        The client renews the lease while the body runs. If the lease is lost, the body is cancelled
        and `async with` raises `LeaseLostError`. If another process still holds the lease after
        `wait` seconds, `async with` raises `LeaseHeldError`. `about` is a human-readable
        description of this process.
        """
        return lock(self, as_bytes(name, "the lease's name"), lasts, about, wait)


__all__ = ["AsyncClient"]
