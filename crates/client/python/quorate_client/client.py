"""The client for programs without asyncio. Each call blocks until it has its result."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from concurrent.futures import CancelledError, Future
from pathlib import Path
from typing import Any, Protocol, TypeVar

from . import forks, system
from .aio import AsyncClient
from .blocks import Block, Blocks, Change, Changes, Entry
from .changes import AccessProposal, KeyRights, LedgerChange
from .checks import as_bytes
from .contracts import Contract
from .disclosure import Disclosure
from .errors import ClientError
from .expiry import Expiry
from .genesis import Genesis
from .helptext import documented_like
from .history import PastWrite
from .joining import is_interrupt
from .keys import Signer
from .lease import Held
from .modules import ContractRecord
from .outcome import Outcome
from .predecessor import Predecessor
from .reader_keys import Reader, ReaderKey
from .receipt import Receipt
from .registry import Operator, RegisteredClient, Settings
from .roles import ClientRights, Role
from .sealed import Opened
from .sealing import Detached
from .session import Session
from .snapshots import Items, Listing
from .transaction import Operation, SignedTransaction
from .trust import Trust
from .unproven import Statuses
from .values import Guarantee, ListGuarantee, LocalValue, ProvenValue
from .writer import Writer

_Found = TypeVar("_Found")
_Item = TypeVar("_Item", covariant=True)
# How long a cancelled call may take to clean up, for example to release a lease.
_CANCEL_TIMEOUT_S = 3.0


class _Stream(Protocol[_Item]):
    def __anext__(self) -> Coroutine[Any, Any, _Item]: ...

    def close(self) -> None: ...


class _Loop:
    """An event loop on its own thread. The thread starts when the first coroutine is submitted."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread = threading.Thread()
        self._running: set[Future[Any]] = set()
        self._is_closed = False

    def _started(self) -> asyncio.AbstractEventLoop:
        forks.check()
        if self._is_closed:
            raise ClientError("the client was closed")
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            self._thread = threading.Thread(target=self._loop.run_forever, name="quorate-client", daemon=True)
            self._thread.start()
        return self._loop

    def is_current(self) -> bool:
        """Whether the caller runs on the loop's thread, as the callbacks of a writer's futures do."""
        return threading.current_thread() is self._thread

    def check_may_wait(self) -> None:
        if self.is_current():
            raise ClientError("a callback cannot wait for the client, whose thread it runs on: pass the work to another thread")

    def schedule(self, call: Callable[[], None]) -> None:
        """Has the loop's thread call a function soon, unless the loop was closed."""
        with forks.LOCK:
            if not self._is_closed:
                self._started().call_soon_threadsafe(call)

    def start(self, work: Coroutine[Any, Any, _Found]) -> Future[_Found]:
        with forks.LOCK:
            try:
                loop = self._started()
            except ClientError:
                work.close()
                raise
            future = asyncio.run_coroutine_threadsafe(work, loop)
            self._running.add(future)
        future.add_done_callback(self._running.discard)
        return future

    def iterate(self, stream: _Stream[_Found], ready: deque[_Found]) -> StreamIterator[_Found]:
        """Lets other threads read a stream that runs on this loop."""
        return StreamIterator(self, stream, ready)

    def run(self, work: Coroutine[Any, Any, _Found]) -> _Found:
        ended = threading.Event()
        # Pass the result through this list, not through the future. If the future held the result,
        # the loop's thread might drop the last reference, and the result's `__del__` would run on
        # that thread. An `Outcome` needs its `__del__` to run on the caller's thread, the only
        # place where it can emit `IgnoredOutcomeWarning`.
        found: list[_Found] = []

        async def watched() -> None:
            try:
                found.append(await work)
            finally:
                ended.set()

        try:
            self.check_may_wait()
            future = self.start(watched())
        except ClientError:
            work.close()
            raise
        try:
            system.wait_for(future)
            future.result()
        except CancelledError:
            raise ClientError("the client was closed") from None
        except BaseException:
            # On Ctrl-C, cancel the work on the loop's thread too. Then give the work time to clean
            # up, for example to release a lease.
            if future.cancel():
                ended.wait(_CANCEL_TIMEOUT_S)
            raise
        finally:
            # Remove the future from `_running` now, without waiting for its callback to do so.
            # Otherwise, if the caller forked right away, this finished call could still count as
            # running.
            self._running.discard(future)
        return found.pop()

    def suspend(self, finish: Callable[[], Coroutine[Any, Any, None]], is_busy: Callable[[], bool]) -> bool:
        """If the event loop is idle, runs the coroutine `finish` and then stops the loop's thread.

        If other work is running, or `is_busy` says so, does nothing and returns false. A stopped
        thread starts again when new work arrives.
        """
        if self._loop is None:
            return True
        if self._running or is_busy():
            return False
        self.run(finish())
        self._end()
        return True

    def close(self) -> None:
        """Cancels all work, and refuses later work.

        Calls that wait in other threads raise a `ClientError`.
        """
        self._is_closed = True
        self._end()

    def _end(self) -> None:
        with forks.LOCK:
            loop, self._loop = self._loop, None
        if loop is None or not forks.is_usable():
            return

        async def cancel_all() -> None:
            others = asyncio.all_tasks() - {asyncio.current_task()}
            for task in others:
                task.cancel()
            await asyncio.gather(*others, return_exceptions=True)

        asyncio.run_coroutine_threadsafe(cancel_all(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        self._thread.join()
        loop.close()


class StreamIterator(Iterator[_Found]):
    """A stream of blocks, changes, calls or entries, in order. A `for` loop waits for the next item.

    After a `BlocksError`, calling `next` or starting a new `for` loop resumes the stream where it
    stopped.
    """

    def __init__(self, loop: _Loop, stream: _Stream[_Found], ready: deque[_Found] | None = None) -> None:
        self._loop, self._stream, self._is_closed = loop, stream, False
        # The items that the stream has already. Fetching each from the loop's thread would take far longer.
        self._ready = ready

    @property
    def unproven(self) -> list[str]:
        """`["completeness"]` if a gateway could have withheld an item. Items have an `unproven` of their own."""
        return getattr(self._stream, "unproven", [])

    @property
    def may_miss_expiries(self) -> bool:
        """For a watch or a stream of blocks: whether it may miss the expiry of a key that was set before its start."""
        return bool(getattr(self._stream, "may_miss_expiries", False))

    @property
    def is_cut_short(self) -> bool:
        """For a history: whether it has ended because the gateways lack older blocks."""
        return bool(getattr(self._stream, "is_cut_short", False))

    @property
    def predecessor(self) -> Predecessor | None:
        """For a history that has ended at the opening of a reopened ledger: the ledger that has the older blocks."""
        return getattr(self._stream, "predecessor", None)

    @property
    def complete_from(self) -> int | None:
        """For a history: the lowest block, or index of a topic's entry, that it has read."""
        return getattr(self._stream, "complete_from", None)

    def __next__(self) -> _Found:
        if self._is_closed:
            raise StopIteration
        if self._ready:
            return self._ready.popleft()
        try:
            return self._loop.run(self._stream.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None

    def close(self) -> None:
        """Ends the stream."""
        self._is_closed = True

        async def close() -> None:
            self._stream.close()

        with contextlib.suppress(ClientError):
            self._loop.run(close())


@documented_like(AsyncClient)
class Client:
    """A client that talks to several gateways and trusts none of them.

    Threads may share a client. A client also works in a forked child process, provided that no call
    was running during the fork.
    """

    def __init__(
        self,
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
    ) -> None:
        """See `AsyncClient.connect`."""
        self._loop = _Loop()
        try:
            connecting = AsyncClient.connect(
                genesis,
                key=key,
                endpoints=endpoints,
                sessions=sessions,
                timeout=timeout,
                valid_for=valid_for,
                tls_trust=tls_trust,
                tls_identity=tls_identity,
                follow_members=follow_members,
            )
            self._client = self._loop.run(connecting)
        except BaseException:
            self._loop.close()
            raise
        forks.watch(self)

    def suspend(self) -> bool:
        """Closes all connections, so that the process can fork.

        Does nothing if a client call is running, or a writer has unfinished writes. Returns whether
        the connections are now closed. The client reopens them when it is next used.
        """
        with forks.LOCK:
            return self._loop.suspend(self._client.disconnect, lambda: any(one.is_busy for one in self._client._joiners))

    def close(self) -> None:
        """See `AsyncClient.close`."""
        self._loop.check_may_wait()
        try:
            with contextlib.suppress(ClientError):
                self._loop.run(self._client.close())
        finally:
            self._loop.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        try:
            if any(map(is_interrupt, exception)):
                with contextlib.suppress(ClientError):
                    self._loop.run(self._client._close_writers(is_interrupted=True))
        finally:
            self.close()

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
        return self._loop.run(self._client.status())

    def sign(self, operations: Sequence[Operation]) -> SignedTransaction:
        """See `AsyncClient.sign`."""
        return self._loop.run(self._client.sign_async(operations))

    def submit(self, signed: SignedTransaction, timeout: float | None = None) -> Outcome:
        """See `AsyncClient.submit`."""
        return self._loop.run(self._client.submit(signed, timeout))

    def execute(self, operations: Sequence[Operation], timeout: float | None = None) -> Outcome:
        """See `AsyncClient.execute`."""
        return self._loop.run(self._client.execute(operations, timeout))

    def sign_payload(self, app: str, payload: bytes) -> SignedTransaction:
        """See `AsyncClient.sign_payload`."""
        return self._loop.run(self._client.sign_payload_async(app, payload))

    def execute_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Outcome:
        """See `AsyncClient.execute_payload`."""
        return self._loop.run(self._client.execute_payload(app, payload, timeout))

    def cancel(self, session: int, number: int) -> Outcome:
        """See `AsyncClient.cancel`."""
        return self._loop.run(self._client.cancel(session, number))

    def outcome(self, txid: bytes | str, wait: float = 0.0) -> Outcome:
        """See `AsyncClient.outcome`."""
        return self._loop.run(self._client.outcome(txid, wait))

    def put(self, key: str | bytes, value: str | bytes) -> Outcome:
        """See `AsyncClient.put`."""
        return self._loop.run(self._client.put(key, value))

    def put_for(self, key: str | bytes, value: str | bytes, lasts: float) -> Outcome:
        """See `AsyncClient.put_for`."""
        return self._loop.run(self._client.put_for(key, value, lasts))

    def put_if_absent(self, key: str | bytes, value: str | bytes) -> Outcome:
        """See `AsyncClient.put_if_absent`."""
        return self._loop.run(self._client.put_if_absent(key, value))

    def get(self, key: str | bytes) -> Outcome:
        """See `AsyncClient.get`."""
        return self._loop.run(self._client.get(key))

    def cas(self, key: str | bytes, expected: str | bytes | None, value: str | bytes) -> Outcome:
        """See `AsyncClient.cas`."""
        return self._loop.run(self._client.cas(key, expected, value))

    def delete(self, key: str | bytes) -> Outcome:
        """See `AsyncClient.delete`."""
        return self._loop.run(self._client.delete(key))

    def append(self, topic: str | bytes, entry: str | bytes) -> Outcome:
        """See `AsyncClient.append`."""
        return self._loop.run(self._client.append(topic, entry))

    def writer(self, *, stop_on_failure: bool = False) -> Writer:
        """See `AsyncClient.writer`."""

        async def begin() -> Writer:
            await self._client._look_for_kv()
            # Only the loop's thread changes the client's set of writers.
            return Writer(self._client._joiner(stop_on_failure, self._loop.schedule), self._loop)

        return self._loop.run(begin())

    def value(self, key: str | bytes, guarantee: Guarantee = "current") -> bytes | None:
        """See `AsyncClient.value`."""
        return self._loop.run(self._client.value(key, guarantee))

    def keys(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "local") -> Listing[bytes]:
        """See `AsyncClient.keys`."""
        return self._loop.run(self._client.keys(prefix, guarantee=guarantee))

    def items(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "local") -> Items:
        """See `AsyncClient.items`."""
        return self._loop.run(self._client.items(prefix, guarantee=guarantee))

    def topics(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "local") -> Listing[bytes]:
        """See `AsyncClient.topics`."""
        return self._loop.run(self._client.topics(prefix, guarantee=guarantee))

    def entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> list[Entry]:
        """See `AsyncClient.entries`."""
        return self._loop.run(self._client.entries(topic, start, authors=authors))

    def iter_entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> StreamIterator[Entry]:
        """See `AsyncClient.iter_entries`."""
        entries = self._client.iter_entries(topic, start, authors=authors)
        return StreamIterator(self._loop, entries, entries._found)

    def get_local(self, key: str | bytes) -> LocalValue:
        """See `AsyncClient.get_local`."""
        return self._loop.run(self._client.get_local(key))

    def get_proven(self, key: str | bytes, *, at_least: int = 0, max_age: float | None = None, wait: float = 0.5) -> ProvenValue:
        """See `AsyncClient.get_proven`."""
        return self._loop.run(self._client.get_proven(key, at_least=at_least, max_age=max_age, wait=wait))

    def get_current(self, key: str | bytes) -> ProvenValue:
        """See `AsyncClient.get_current`."""
        return self._loop.run(self._client.get_current(key))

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
        held = Held(self._client, as_bytes(name, "the lease's name"), lasts, about)
        self._loop.run(held.take(wait))
        keeping = self._loop.start(held.keep(lambda until: None))
        # A wall clock that is set back must be seen before the next suspension, or the two would cancel out.
        watching = self._loop.start(held.notice_suspensions(lambda until: None))
        try:
            yield held
            if not held.holds():
                raise held._lost("was lost before the body ended")
        finally:
            keeping.cancel()
            watching.cancel()
            self._loop.run(held.give_back())

    def blocks(self, start: int = 1, *, look_back: int | None = None) -> StreamIterator[Block]:
        """See `AsyncClient.blocks`."""

        async def begin() -> Blocks:
            return self._client.blocks(start, look_back=look_back)

        return StreamIterator(self._loop, self._loop.run(begin()))

    def watch(
        self, prefix: str | bytes = b"", start: int | None = None, *, look_back: int | None = None
    ) -> StreamIterator[tuple[int, Change]]:
        """See `AsyncClient.watch`."""

        async def begin() -> Changes:
            changes = self._client.watch(prefix, start, look_back=look_back)
            await changes.begin()
            return changes

        return StreamIterator(self._loop, self._loop.run(begin()))

    def history(
        self, key: str | bytes, *, before: tuple[int, int | None] | None = None, down_to: int = 1
    ) -> StreamIterator[PastWrite]:
        """See `AsyncClient.history`."""
        return StreamIterator(self._loop, self._client.history(key, before=before, down_to=down_to))

    def topic_history(self, topic: str | bytes, *, before: int | None = None) -> StreamIterator[PastWrite]:
        """See `AsyncClient.topic_history`."""
        return StreamIterator(self._loop, self._client.topic_history(topic, before=before))

    def names(self, keys: Iterable[bytes]) -> dict[bytes, str]:
        """See `AsyncClient.names`."""
        return self._loop.run(self._client.names(keys))

    def settings(self) -> Settings:
        """See `AsyncClient.settings`."""
        return self._loop.run(self._client.settings())

    def clients(self, name: str = "") -> Listing[RegisteredClient]:
        """See `AsyncClient.clients`."""
        return self._loop.run(self._client.clients(name))

    def former_clients(self, name: str = "") -> Listing[RegisteredClient]:
        """See `AsyncClient.former_clients`."""
        return self._loop.run(self._client.former_clients(name))

    def operators(self) -> Listing[Operator]:
        """See `AsyncClient.operators`."""
        return self._loop.run(self._client.operators())

    def proposals(self) -> Listing[AccessProposal]:
        """See `AsyncClient.proposals`."""
        return self._loop.run(self._client.proposals())

    def rights(self, key: Signer | bytes) -> KeyRights:
        """See `AsyncClient.rights`."""
        return self._loop.run(self._client.rights(key))

    def applications(self) -> Listing[str]:
        """See `AsyncClient.applications`."""
        return self._loop.run(self._client.applications())

    def contract(self, name: str) -> Contract:
        """See `AsyncClient.contract`."""
        return Contract(self._client.contract(name), self._loop)

    def contracts(self) -> Listing[ContractRecord]:
        """See `AsyncClient.contracts`."""
        return self._loop.run(self._client.contracts())

    def roles(self) -> Listing[Role]:
        """See `AsyncClient.roles`."""
        return self._loop.run(self._client.roles())

    def role(self, name: str) -> Role:
        """See `AsyncClient.role`."""
        return self._loop.run(self._client.role(name))

    def rights_of(self, key: Signer | bytes) -> ClientRights:
        """See `AsyncClient.rights_of`."""
        return self._loop.run(self._client.rights_of(key))

    def propose(self, changes: Sequence[LedgerChange]) -> Outcome:
        """See `AsyncClient.propose`."""
        return self._loop.run(self._client.propose(changes))

    def approve(self, proposal: bytes | str) -> Outcome:
        """See `AsyncClient.approve`."""
        return self._loop.run(self._client.approve(proposal))

    def withdraw(self, proposal: bytes | str) -> Outcome:
        """See `AsyncClient.withdraw`."""
        return self._loop.run(self._client.withdraw(proposal))

    def rotate(self, next_key: Signer | str | Path, *, at_once: bool = False) -> Outcome:
        """See `AsyncClient.rotate`."""
        return self._loop.run(self._client.rotate(next_key, at_once=at_once))

    def publish_reader(self, reader: Reader) -> None:
        """See `AsyncClient.publish_reader`."""
        self._loop.run(self._client.publish_reader(reader))

    def reader(self, client_key: Signer | bytes | str) -> Reader:
        """See `AsyncClient.reader`."""
        return self._loop.run(self._client.reader(client_key))

    def seal(
        self,
        value: str | bytes,
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        readers: Iterable[Reader | Signer | bytes | str],
    ) -> bytes:
        """See `AsyncClient.seal`."""
        return self._loop.run(self._client.seal(value, key=key, topic=topic, readers=readers))

    def seal_detached(
        self,
        value: str | bytes,
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        readers: Iterable[Reader | Signer | bytes | str],
    ) -> Detached:
        """See `AsyncClient.seal_detached`."""
        return self._loop.run(self._client.seal_detached(value, key=key, topic=topic, readers=readers))

    def unseal(
        self,
        stored: bytes | None,
        keys: Iterable[ReaderKey],
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Opened:
        """See `AsyncClient.unseal`."""
        return self._client.unseal(stored, keys, key=key, topic=topic, box=box, sealed_on=sealed_on)

    def disclose(
        self,
        receipt: Receipt,
        keys: Iterable[ReaderKey],
        operation: int | None = None,
        *,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Disclosure:
        """See `AsyncClient.disclose`."""
        return self._client.disclose(receipt, keys, operation, box=box, sealed_on=sealed_on)

    def expiry(self, signed: SignedTransaction) -> Expiry:
        """See `AsyncClient.expiry`."""
        return self._loop.run(self._client.expiry(signed))

    def block(self, height: int = 0) -> Block:
        """See `AsyncClient.block`."""
        return self._loop.run(self._client.block(height))
