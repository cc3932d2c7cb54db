"""The client for programs without asyncio. Each call blocks until it has its result."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from .aio import AsyncClient, link_for
from .blocks import Block, Change, Entry
from .changes import AccessProposal, KeyRights, LedgerChange
from .checks import as_bytes
from .contracts import Contract
from .genesis import Genesis
from .helptext import documented_like
from .history import PastWrite
from .keys import Signer
from .lease import Held
from .listing import Items, Listing
from .modules import ContractRecord
from .outcome import Committed, Outcome
from .proofs import Disclosure, Expiry, Receipt, RightsProof, StateProof
from .reader_keys import Reader, ReaderKey
from .registry import Operator, RegisteredClient, Settings
from .roles import ClientRights, Role
from .sealed import Opened
from .sealing import Detached
from .session import Session
from .streams import StreamIterator
from .transaction import Operation, SignedTransaction
from .trust import Trust
from .unproven import Statuses
from .values import Guarantee, ListGuarantee, LocalValue, ProvenValue, WatchGuarantee
from .waiting import check_may_wait, run
from .write_queue import WriteQueue, queues_of
from .writer import Writer


@documented_like(AsyncClient)
class Client:
    """A client that talks to several gateways and trusts none of them.

    Threads may share a client. A client also works in a forked child process, where it connects again.
    """

    def __init__(
        self,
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
    ) -> None:
        """See `AsyncClient.connect`."""
        self._link = link_for(genesis, key, endpoints, sessions, (timeout, valid_for), (tls_trust, tls_identity), follow_members)
        self._link.blocks = True
        self._client = run(AsyncClient._over(self._link))

    def suspend(self) -> bool:
        """Closes all connections, so that a forked child inherits none. Writers and locks end with them.

        Does nothing if a client call is running, or a writer has unfinished writes. Returns whether
        the connections are now closed. The client reopens them when it is next used.
        """
        if self._link.is_busy or any(queue.is_busy for queue in queues_of(self._link)):
            return False
        self._link.disconnect()
        return True

    def close(self) -> None:
        """See `AsyncClient.close`."""
        self.__exit__(None, None, None)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        check_may_wait()
        run(self._client._close(error))

    @property
    def trust(self) -> Trust:
        """See `AsyncClient.trust`."""
        return self._client.trust

    @property
    def session(self) -> Session:
        """The session that numbers this client's transactions."""
        return self._client.session

    @property
    def endpoints(self) -> list[str]:
        """See `AsyncClient.endpoints`."""
        return self._client.endpoints

    def status(self) -> Statuses:
        """See `AsyncClient.status`."""
        return run(self._client.status())

    def sign(self, operations: Sequence[Operation]) -> SignedTransaction:
        """See `AsyncClient.sign`."""
        return run(self._client.sign_async(operations))

    def submit(self, signed: SignedTransaction, timeout: float | None = None) -> Outcome:
        """See `AsyncClient.submit`."""
        return run(self._client.submit(signed, timeout))

    def execute(self, operations: Sequence[Operation], timeout: float | None = None) -> Committed:
        """See `AsyncClient.execute`."""
        return run(self._client.execute(operations, timeout))

    def sign_payload(self, app: str, payload: bytes) -> SignedTransaction:
        """See `AsyncClient.sign_payload`."""
        return run(self._client.sign_payload_async(app, payload))

    def execute_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Committed:
        """See `AsyncClient.execute_payload`."""
        return run(self._client.execute_payload(app, payload, timeout))

    def attempt(self, operations: Sequence[Operation], timeout: float | None = None) -> Outcome:
        """See `AsyncClient.attempt`."""
        return run(self._client.attempt(operations, timeout))

    def attempt_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Outcome:
        """See `AsyncClient.attempt_payload`."""
        return run(self._client.attempt_payload(app, payload, timeout))

    def cancel(self, session: int, number: int) -> Outcome:
        """See `AsyncClient.cancel`."""
        return run(self._client.cancel(session, number))

    def outcome(self, txid: bytes | str, wait: float = 0.0) -> Outcome:
        """See `AsyncClient.outcome`."""
        return run(self._client.outcome(txid, wait))

    def put(self, key: str | bytes, value: str | bytes) -> Committed:
        """See `AsyncClient.put`."""
        return run(self._client.put(key, value))

    def put_for(self, key: str | bytes, value: str | bytes, lasts: float) -> Committed:
        """See `AsyncClient.put_for`."""
        return run(self._client.put_for(key, value, lasts))

    def put_if_absent(self, key: str | bytes, value: str | bytes) -> Committed:
        """See `AsyncClient.put_if_absent`."""
        return run(self._client.put_if_absent(key, value))

    def get(self, key: str | bytes) -> Committed:
        """See `AsyncClient.get`."""
        return run(self._client.get(key))

    def cas(self, key: str | bytes, expected: str | bytes | None, value: str | bytes) -> Committed:
        """See `AsyncClient.cas`."""
        return run(self._client.cas(key, expected, value))

    def delete(self, key: str | bytes) -> Committed:
        """See `AsyncClient.delete`."""
        return run(self._client.delete(key))

    def append(self, topic: str | bytes, entry: str | bytes) -> Committed:
        """See `AsyncClient.append`."""
        return run(self._client.append(topic, entry))

    def writer(self, *, stop_on_failure: bool = True) -> Writer:
        """See `AsyncClient.writer`."""
        return Writer(WriteQueue(self._link, stop_on_failure))

    def value(self, key: str | bytes, guarantee: Guarantee = "current") -> bytes | None:
        """See `AsyncClient.value`."""
        return run(self._client.value(key, guarantee))

    def keys(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "current") -> Listing[bytes]:
        """See `AsyncClient.keys`."""
        return run(self._client.keys(prefix, guarantee=guarantee))

    def items(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "current") -> Items:
        """See `AsyncClient.items`."""
        return run(self._client.items(prefix, guarantee=guarantee))

    def topics(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "current") -> Listing[bytes]:
        """See `AsyncClient.topics`."""
        return run(self._client.topics(prefix, guarantee=guarantee))

    def entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> list[Entry]:
        """See `AsyncClient.entries`."""
        return run(self._client.entries(topic, start, authors=authors))

    def iter_entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> StreamIterator[Entry]:
        """See `AsyncClient.iter_entries`."""
        return StreamIterator(self._client.iter_entries(topic, start, authors=authors))

    def get_local(self, key: str | bytes) -> LocalValue:
        """See `AsyncClient.get_local`."""
        return run(self._client.get_local(key))

    def get_proven(self, key: str | bytes, *, at_least: int = 0, max_age: float | None = None, wait: float = 0.5) -> ProvenValue:
        """See `AsyncClient.get_proven`."""
        return run(self._client.get_proven(key, at_least=at_least, max_age=max_age, wait=wait))

    def get_current(self, key: str | bytes) -> ProvenValue:
        """See `AsyncClient.get_current`."""
        return run(self._client.get_current(key))

    def prove(self, key: str | bytes) -> StateProof:
        """See `AsyncClient.prove`."""
        return run(self._client.prove(key))

    def prove_lease(self, name: str | bytes) -> StateProof:
        """See `AsyncClient.prove_lease`."""
        return run(self._client.prove_lease(name))

    @contextlib.contextmanager
    def lock(self, name: str | bytes, *, lasts: float = 15.0, about: str = "", wait: float | None = None) -> Iterator[Held]:
        """Runs the body of `with` while this process holds a lease on a name.

        Use this as a lock, or to elect a leader. The client renews the lease, which `lasts` that many
        seconds, while the body runs. If another process still holds the lease after `wait` seconds,
        `with` raises `LeaseHeldError`. `about` is a human-readable description of this process.

        Unlike `AsyncClient`, this client cannot interrupt the body of the `with` statement when the
        lease is lost. So the body must check `held.holds()` before each step, or begin its
        transactions with `held.guard`. If the lease is lost, `lock` raises `LeaseLostError` after
        the body has ended.
        """
        held = Held(self._link, as_bytes(name, "the lease's name"), lasts, about)
        run(held.take(wait))
        try:
            yield held
            run(held._check_kept())
        finally:
            run(held.give_back())

    def blocks(self, start: int = 1, *, guarantee: WatchGuarantee = "current") -> StreamIterator[Block]:
        """See `AsyncClient.blocks`."""
        return StreamIterator(self._client.blocks(start, guarantee=guarantee))

    def watch(
        self, prefix: str | bytes = b"", start: int | None = None, *, guarantee: WatchGuarantee = "current"
    ) -> StreamIterator[tuple[int, Change]]:
        """See `AsyncClient.watch`."""
        return StreamIterator(run(self._client.watch(prefix, start, guarantee=guarantee).begin()))

    def watch_topic(
        self, topic: str | bytes, start: int | None = None, *, guarantee: WatchGuarantee = "current"
    ) -> StreamIterator[Entry]:
        """See `AsyncClient.watch_topic`."""
        return StreamIterator(run(self._client.watch_topic(topic, start, guarantee=guarantee).begin()))

    def history(
        self, key: str | bytes, *, before: tuple[int, int | None] | None = None, down_to: int = 1
    ) -> StreamIterator[PastWrite]:
        """See `AsyncClient.history`."""
        return StreamIterator(self._client.history(key, before=before, down_to=down_to))

    def topic_history(self, topic: str | bytes, *, before: int | None = None) -> StreamIterator[PastWrite]:
        """See `AsyncClient.topic_history`."""
        return StreamIterator(self._client.topic_history(topic, before=before))

    def names(self, keys: Iterable[bytes]) -> dict[bytes, str]:
        """See `AsyncClient.names`."""
        return run(self._client.names(keys))

    def settings(self) -> Settings:
        """See `AsyncClient.settings`."""
        return run(self._client.settings())

    def clients(self, name: str = "", *, guarantee: ListGuarantee = "current") -> Listing[RegisteredClient]:
        """See `AsyncClient.clients`."""
        return run(self._client.clients(name, guarantee=guarantee))

    def former_clients(self, name: str = "", *, guarantee: ListGuarantee = "current") -> Listing[RegisteredClient]:
        """See `AsyncClient.former_clients`."""
        return run(self._client.former_clients(name, guarantee=guarantee))

    def operators(self, *, guarantee: ListGuarantee = "current") -> Listing[Operator]:
        """See `AsyncClient.operators`."""
        return run(self._client.operators(guarantee=guarantee))

    def proposals(self, *, guarantee: ListGuarantee = "current") -> Listing[AccessProposal]:
        """See `AsyncClient.proposals`."""
        return run(self._client.proposals(guarantee=guarantee))

    def rights(self, key: Signer | bytes) -> KeyRights:
        """See `AsyncClient.rights`."""
        return run(self._client.rights(key))

    def prove_rights(self, key: Signer | bytes) -> RightsProof:
        """See `AsyncClient.prove_rights`."""
        return run(self._client.prove_rights(key))

    def applications(self, *, guarantee: ListGuarantee = "current") -> Listing[str]:
        """See `AsyncClient.applications`."""
        return run(self._client.applications(guarantee=guarantee))

    def contract(self, name: str) -> Contract:
        """See `AsyncClient.contract`."""
        return Contract(self._client.contract(name))

    def contracts(self, *, guarantee: ListGuarantee = "current") -> Listing[ContractRecord]:
        """See `AsyncClient.contracts`."""
        return run(self._client.contracts(guarantee=guarantee))

    def roles(self, *, guarantee: ListGuarantee = "current") -> Listing[Role]:
        """See `AsyncClient.roles`."""
        return run(self._client.roles(guarantee=guarantee))

    def role(self, name: str) -> Role:
        """See `AsyncClient.role`."""
        return run(self._client.role(name))

    def rights_of(self, key: Signer | bytes) -> ClientRights:
        """See `AsyncClient.rights_of`."""
        return run(self._client.rights_of(key))

    def propose(self, changes: Sequence[LedgerChange]) -> Committed:
        """See `AsyncClient.propose`."""
        return run(self._client.propose(changes))

    def approve(self, proposal: bytes | str) -> Committed:
        """See `AsyncClient.approve`."""
        return run(self._client.approve(proposal))

    def withdraw(self, proposal: bytes | str) -> Committed:
        """See `AsyncClient.withdraw`."""
        return run(self._client.withdraw(proposal))

    def rotate(self, next_key: Signer | str | Path, *, at_once: bool = False) -> Committed:
        """See `AsyncClient.rotate`."""
        return run(self._client.rotate(next_key, at_once=at_once))

    def publish_reader(self, reader: Reader) -> None:
        """See `AsyncClient.publish_reader`."""
        run(self._client.publish_reader(reader))

    def reader(self, client_key: Signer | bytes | str) -> Reader:
        """See `AsyncClient.reader`."""
        return run(self._client.reader(client_key))

    def seal(
        self,
        value: str | bytes,
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        readers: Iterable[Reader | Signer | bytes | str],
    ) -> bytes:
        """See `AsyncClient.seal`."""
        return run(self._client.seal(value, key=key, topic=topic, readers=readers))

    def seal_detached(
        self,
        value: str | bytes,
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        readers: Iterable[Reader | Signer | bytes | str],
    ) -> Detached:
        """See `AsyncClient.seal_detached`."""
        return run(self._client.seal_detached(value, key=key, topic=topic, readers=readers))

    def open(
        self, key: str | bytes, keys: Iterable[ReaderKey], *, box: bytes | None = None, sealed_on: Iterable[bytes | str] = ()
    ) -> Opened | None:
        """See `AsyncClient.open`."""
        return run(self._client.open(key, keys, box=box, sealed_on=sealed_on))

    def unseal(
        self,
        stored: bytes | None,
        keys: Iterable[ReaderKey],
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        index: int | None = None,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Opened:
        """See `AsyncClient.unseal`."""
        return self._client.unseal(stored, keys, key=key, topic=topic, index=index, box=box, sealed_on=sealed_on)

    def unseal_unchecked(
        self,
        stored: bytes | None,
        keys: Iterable[ReaderKey],
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Opened:
        """See `AsyncClient.unseal_unchecked`."""
        return self._client.unseal_unchecked(stored, keys, key=key, topic=topic, box=box, sealed_on=sealed_on)

    def disclose(
        self,
        receipt: Receipt,
        keys: Iterable[ReaderKey],
        operation: int | None = None,
        *,
        whole_transaction: bool = False,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Disclosure:
        """See `AsyncClient.disclose`."""
        return self._client.disclose(receipt, keys, operation, whole_transaction=whole_transaction, box=box, sealed_on=sealed_on)

    def expiry(self, signed: SignedTransaction) -> Expiry:
        """See `AsyncClient.expiry`."""
        return run(self._client.expiry(signed))

    def block(self, height: int = 0) -> Block:
        """See `AsyncClient.block`."""
        return run(self._client.block(height))
