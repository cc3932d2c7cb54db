"""The client for asyncio.

`quorate_client.Client` has the same calls for programs without asyncio.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from . import _native
from .checks import as_bytes, check_number, counted, key_bytes, milliseconds, time_limit, topic_bytes, transaction_id
from .contracts import AsyncContract
from .genesis import Genesis
from .history import KeyHistory, TopicHistory
from .keys import Signer, signer_in
from .lease import Held, lock
from .link import Link
from .options import Options, endpoints_in, file_in, following_in, genesis_in, variable
from .outcome import Committed, Outcome
from .sealing import Sealing
from .session import Session
from .transaction import Append, Cas, Delete, Expire, Get, Operation, Put, PutIfAbsent, SignedTransaction
from .write_queue import WriteQueue, queues_of
from .writer import AsyncWriter


def _key(key: str | bytes) -> bytes:
    return as_bytes(key, "the key")


def _value(value: str | bytes) -> bytes:
    return as_bytes(value, "the value")


def link_for(
    genesis: Genesis | str | Path | None,
    key: Signer | str | Path | None,
    endpoints: Sequence[str],
    sessions: str | Path | None,
    times: tuple[float, float],
    tls: tuple[str | Path | None, str | Path | None],
    follow_members: bool | None,
) -> Link:
    files = file_in(tls[0], "TLS_TRUST"), file_in(tls[1], "TLS_IDENTITY")
    known, addresses = genesis_in(genesis), endpoints_in(endpoints)
    if not addresses and any(files) and not any(tls) and isinstance(known, _native.Root):
        # The variables may be meant for another ledger. So unlike the options, they refuse no plain genesis.
        addresses = [member.api for member in known.genesis()["members"] if member.api]
    options = Options(known, addresses, sessions, *times, *files, following_in(follow_members))
    key = variable("KEY") if key is None else key
    return Link(options, None if key is None or key == "" else signer_in(key))


class AsyncClient(Sealing):
    """A client that talks to several gateways and trusts none of them. Create a client with `connect`."""

    def __init__(self, link: Link) -> None:
        super().__init__(link)
        self.session = Session()
        self.session._get = lambda: _native.Session(link.connected_now())

    @classmethod
    async def connect(
        cls,
        genesis: Genesis | str | Path | None = None,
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

        An option that you leave out takes the variable of the command line, if that is set: QUORATE_GENESIS,
        QUORATE_KEY, QUORATE_ENDPOINTS, QUORATE_TLS_TRUST, QUORATE_TLS_IDENTITY or QUORATE_FOLLOW_MEMBERS.
        To have no key, endpoints or TLS file in spite of a variable, pass an empty string.

        genesis: The genesis that answers are checked against, its file, or the ledger's id in hex with `endpoints`.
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
        link = link_for(genesis, key, endpoints, sessions, (timeout, valid_for), (tls_trust, tls_identity), follow_members)
        return await cls._over(link)

    @classmethod
    async def _over(cls, link: Link) -> AsyncClient:
        try:
            await link.connected()
        except BaseException:
            link.close()
            raise
        return cls(link)

    async def close(self) -> None:
        """Waits for the writes of open writers, then closes all connections.

        Raises a `WriteError` if such a write has failed, and the program has not learned of that.
        """
        await self._close(None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        await self._close(error)

    async def _close(self, error: BaseException | None) -> None:
        """`error` is on its way, so no other is raised."""
        raised = None
        for queue in queues_of(self._link):
            if queue.failures.has_warned and not queue.is_busy:
                queue.end()
                continue
            try:
                await queue.close(raised or error, self._link.blocks)
            except BaseException as failure:
                raised = failure
        self._link.close()
        if raised is not None:
            raise raised

    async def disconnect(self) -> None:
        """Closes all connections, and ends the calls and writers that use them.

        The client's next request opens the connections again.
        """
        self._link.disconnect()

    # Signing.

    def sign(self, operations: Sequence[Operation]) -> SignedTransaction:
        """Signs a transaction with the session's next number.

        Pass the result to `submit`, now or later. This blocks while a signer outside the process works.
        """
        return self._link.block(_native.sign(self._link.connection, operations))

    def sign_payload(self, app: str, payload: bytes) -> SignedTransaction:
        """Like `sign`, but signs an arbitrary `payload` for the application `app`."""
        return self._link.block(_native.sign_payload(self._link.connection, app, as_bytes(payload, "the payload")))

    async def sign_async(self, operations: Sequence[Operation]) -> SignedTransaction:
        """Like `sign`, but never blocks the event loop."""
        return await self._link.result(_native.sign(self._link.connection, operations))

    async def sign_payload_async(self, app: str, payload: bytes) -> SignedTransaction:
        """Like `sign_payload`, but never blocks the event loop."""
        return await self._link.result(_native.sign_payload(self._link.connection, app, as_bytes(payload, "the payload")))

    # Submitting.

    async def submit(self, signed: SignedTransaction, timeout: float | None = None) -> Outcome:
        """Submits a signed transaction, and returns any outcome, like `attempt`.

        Submitting the same transaction again is always safe: it is executed at most once.
        """
        return await self._outcome(_native.submit(self._link.connection, signed, time_limit(timeout)), signed.transaction.sender)

    async def execute(self, operations: Sequence[Operation], timeout: float | None = None) -> Committed:
        """Signs operations and submits them as one transaction: all take effect, or none.

        Like every write, this raises `NotCommittedError` unless it took effect. The error says whether it still may.

        If the transaction expires, the client signs and submits the operations again. The client
        first obtains a proof that the expired transaction was never executed, so the operations are
        executed at most once.
        """
        return (await self.attempt(operations, timeout)).committed()

    async def execute_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Committed:
        """Like `execute`, but submits an arbitrary `payload` to the application `app`.

        The outcome's `output` holds the application's answer.
        """
        return (await self.attempt_payload(app, payload, timeout)).committed()

    async def attempt(self, operations: Sequence[Operation], timeout: float | None = None) -> Outcome:
        """Like `execute`, but returns any outcome."""
        return await self._outcome(_native.execute(self._link.connection, operations, time_limit(timeout)))

    async def attempt_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Outcome:
        """Like `execute_payload`, but returns any outcome."""
        return await self._outcome(
            _native.execute_payload(self._link.connection, app, as_bytes(payload, "the payload"), time_limit(timeout))
        )

    async def cancel(self, session: int, number: int) -> Outcome:
        """Cancels the transaction numbered `number` in `session`, by submitting an empty
        transaction with that number.

        Once the empty transaction is executed, the original can never be executed. If the original
        was executed first, this method returns the original's receipt as `Superseded`.
        """
        check_number(session, "the session")
        check_number(number, "the number")
        return await self._outcome(_native.cancel(self._link.connection, session, number))

    async def outcome(self, txid: bytes | str, wait: float = 0.0) -> Outcome:
        """Asks all gateways for the outcome of a transaction that any client submitted earlier."""
        milliseconds(wait, "the wait")
        return await self._link.result(_native.outcome(self._link.connection, transaction_id(txid), wait))

    def history(self, key: str | bytes, *, before: tuple[int, int | None] | None = None, down_to: int = 1) -> KeyHistory:
        """Returns the writes to `key`, newest first, each with its author and time.

        f + 1 members sign the writes, so no gateway can leave one out or invent one. The client needs only
        the right to read the key. It reads no block below the height `down_to`.

        To continue where an earlier call stopped, set `before` to the `height` and `index`
        of the last write that you received. If the gateways have pruned older blocks, the history ends
        there, sets its `is_cut_short`, and issues an `IncompleteWarning`.
        """
        return KeyHistory(self._link, "kv", key_bytes(key), before, down_to)

    def topic_history(self, topic: str | bytes, *, before: int | None = None) -> TopicHistory:
        """Returns the entries of `topic`, newest first, each with its author and time.

        Each entry is proven by the receipt of its transaction. To continue where an earlier call
        stopped, set `before` to the `place` attribute of the last entry that you received.
        """
        return TopicHistory(self._link, topic_bytes(topic), counted(before, "before"))

    # Methods for keys and topics. Each call submits one transaction.

    async def put(self, key: str | bytes, value: str | bytes) -> Committed:
        """Sets a key."""
        return (await self._outcome(_native.put(self._link.connection, _key(key), _value(value)))).committed()

    async def put_for(self, key: str | bytes, value: str | bytes, lasts: float) -> Committed:
        """Sets a key that expires `lasts` seconds after the time of the transaction's block."""
        return await self.execute([Put(_key(key), _value(value)), Expire(_key(key), milliseconds(lasts))])

    async def put_if_absent(self, key: str | bytes, value: str | bytes) -> Committed:
        """Sets a key if it is absent, and else raises `NotCommittedError`."""
        return await self.execute([PutIfAbsent(_key(key), _value(value))])

    async def get(self, key: str | bytes) -> Committed:
        """Submits a transaction that reads a key.

        The receipt proves the value. To read without a transaction, use `get_current`.
        """
        return await self.execute([Get(_key(key))])

    async def cas(self, key: str | bytes, expected: str | bytes | None, value: str | bytes) -> Committed:
        """Sets `key` if its current value equals `expected`.

        If the value differs, raises `NotCommittedError`. An `expected` of `None` requires the key to
        be absent.
        """
        return await self.execute(
            [Cas(_key(key), None if expected is None else as_bytes(expected, "the expected value"), _value(value))]
        )

    async def delete(self, key: str | bytes) -> Committed:
        """Deletes a key. The transaction commits even if the key is absent."""
        return await self.execute([Delete(_key(key))])

    async def append(self, topic: str | bytes, entry: str | bytes) -> Committed:
        """Appends an entry to a topic. The output is the index of the entry."""
        return await self.execute([Append(as_bytes(topic, "the topic's name"), as_bytes(entry, "the entry"))])

    # Contracts.

    def contract(self, name: str) -> AsyncContract:
        """Returns a handle that calls, queries, reads and deploys the contract `name`, which need not exist yet."""
        return AsyncContract(self, name)

    # Writers.

    def writer(self, *, stop_on_failure: bool = True) -> AsyncWriter:
        """Returns a writer, which joins many writes into few transactions. Use it in a `with` statement.

        Each write takes effect at most once, and the writes to one key or topic take effect in the
        order of their calls. Writes that share a transaction also share its receipt, which shows
        the keys and values of all of them.

        stop_on_failure: After the first write that does not commit, send no later write, so that no topic has a gap.
        """
        return AsyncWriter(WriteQueue(self._link, stop_on_failure))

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
        return lock(self._link, as_bytes(name, "the lease's name"), lasts, about, wait)
