"""Writers: they join writes into shared transactions, so that many writes cost one signature and one receipt."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar
from weakref import WeakKeyDictionary

from . import system
from .checks import as_bytes, check_operations, milliseconds
from .errors import InputError
from .joining import Joiner, is_interrupt
from .transaction import Append, Delete, Expire, Put
from .write_queue import Write
from .written import Failures, Subject, WriteError, Written

if TYPE_CHECKING:
    from .client import _Loop


class _Pending(ABC):
    """Tells the writer whether the program has seen a write's failure."""

    def __init__(self, failures: Failures) -> None:
        self._failures = failures
        self._unreported: list[tuple[int, WriteError, object]] = []

    def _deliver(self, number: int, result: Written | WriteError) -> None:
        if isinstance(result, WriteError):
            self._unreported.append((number, result, self._failures.add(number, result)))
        self._set(result)

    @abstractmethod
    def _set(self, result: Written | WriteError) -> None: ...

    def _report(self) -> None:
        with contextlib.suppress(IndexError):
            self._failures.reported(*self._unreported.pop())


class PendingWrite(_Pending, Future[Written]):
    """The future of a write. `result()` waits for it, and returns a `Written` or raises a `WriteError`.

    The write goes on whether or not the program keeps the future, and cannot be cancelled.
    Callbacks run on the client's thread. They may hand over writes, but cannot wait for the client.
    """

    def __init__(self, failures: Failures, loop: _Loop) -> None:
        _Pending.__init__(self, failures)
        Future.__init__(self)
        self._loop = loop
        self.set_running_or_notify_cancel()

    def _set(self, result: Written | WriteError) -> None:
        if isinstance(result, WriteError):
            self.set_exception(result)
        else:
            self.set_result(result)

    def result(self, timeout: float | None = None) -> Written:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if timeout is None and not self.done():
            self._loop.check_may_wait()
            system.wait_for(self)
        error = super().exception(timeout)
        if error is not None:
            self._report()
        return error


class AsyncPendingWrite(_Pending):
    """A write that has its place in the order. `await` returns a `Written` or raises a `WriteError`.

    The write goes on whether or not the program awaits it. A cancellation ends only the wait, and
    the program may await the write again.
    """

    def __init__(self, failures: Failures) -> None:
        super().__init__(failures)
        self._result: Written | WriteError | None = None
        self._has_result: asyncio.Event | None = None

    def _set(self, result: Written | WriteError) -> None:
        self._result = result
        if self._has_result is not None:
            self._has_result.set()

    def done(self) -> bool:
        """Whether `await` would end at once."""
        return self._result is not None

    def __await__(self) -> Generator[Any, None, Written]:
        while self._result is None:
            self._has_result = self._has_result or asyncio.Event()
            yield from self._has_result.wait().__await__()
        if isinstance(self._result, WriteError):
            self._report()
            raise self._result
        return self._result


_Handle = TypeVar("_Handle", bound=_Pending)


class _Writes(ABC, Generic[_Handle]):
    """The calls that both kinds of writer have."""

    def __init__(self, joiner: Joiner) -> None:
        self._joiner = joiner

    def put(self, key: str | bytes, value: str | bytes) -> _Handle:
        """Sets a key."""
        return self._write(lambda: [Put(as_bytes(key, "the key"), as_bytes(value, "the value"))])

    def put_for(self, key: str | bytes, value: str | bytes, lasts: float) -> _Handle:
        """Sets a key that expires `lasts` seconds after the time of the transaction's block."""

        def operations() -> list[Put | Expire]:
            name = as_bytes(key, "the key")
            return [Put(name, as_bytes(value, "the value")), Expire(name, milliseconds(lasts))]

        return self._write(operations)

    def delete(self, key: str | bytes) -> _Handle:
        """Deletes a key. The write commits even if the key is absent."""
        return self._write(lambda: [Delete(as_bytes(key, "the key"))])

    def append(self, topic: str | bytes, entry: str | bytes) -> _Handle:
        """Appends an entry to a topic. The result has the `index` of the entry."""
        return self._write(lambda: [Append(as_bytes(topic, "the topic's name"), as_bytes(entry, "the entry"))])

    def _write(self, build: Callable[[], Sequence[Put | Expire | Delete | Append]]) -> _Handle:
        try:
            operations = build()
            check_operations(operations)
            data = b"".join([operation.encode() for operation in operations])
            self._joiner.check_size(data)
        except InputError as error:
            self._joiner.on_bad_input(error)
            raise
        first = operations[0]
        subject = Subject(first.topic, True) if isinstance(first, Append) else Subject(first.key, False)
        pending = self._admit()
        self._joiner.hand_over(Write(subject, data, len(operations), pending._deliver))
        return pending

    @abstractmethod
    def _admit(self) -> _Handle:
        """Returns the handle for a new write, once the write may be handed over."""

    @contextlib.contextmanager
    def _closing(self, error: BaseException | None) -> Iterator[None]:
        """Surrounds the last wait, and then tells of unreported failures. `error` has ended the body of `with`."""
        failures = self._joiner.failures
        self._joiner.refuse_writes()
        try:
            yield
        except BaseException:
            failures.warn()
            raise
        # A program that leaves by `sys.exit()` must not end with success if its writes have failed.
        if (error is None or isinstance(error, SystemExit)) and not self._joiner.is_inherited:
            failures.raise_unreported()
        failures.warn(error)


class Writer(_Writes[PendingWrite]):
    """Joins writes into shared transactions. Create a writer with `Client.writer`. Threads may share it.

    `put`, `put_for`, `delete` and `append` hand a write over and return its future. They block only
    while the queue is full, and raise `InputError` if the write is invalid or too large.
    """

    def __init__(self, joiner: Joiner, loop: _Loop) -> None:
        super().__init__(joiner)
        self._loop = _BLOCKING[joiner] = loop

    def _admit(self) -> PendingWrite:
        # A callback must not wait: only its own thread can make room.
        while self._joiner.is_full and not self._loop.is_current():
            self._joiner.check_open()
            self._loop.run(self._joiner.wait_for_room())
        return PendingWrite(self._joiner.failures, self._loop)

    def flush(self) -> None:
        """See `AsyncWriter.flush`."""
        if self._joiner.is_inherited:
            self._joiner.check_open()
        if self._joiner.is_busy:
            self._loop.run(self._joiner.wait_for_results())
        self._joiner.failures.raise_first()

    def close(self) -> None:
        """See `AsyncWriter.close`."""
        self.__exit__(None, None, None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._closing(error):
            if self._joiner.is_busy:
                self._loop.run(self._joiner.close(is_interrupt(error)))


class AsyncWriter(_Writes[AsyncPendingWrite]):
    """Joins writes into shared transactions. Create a writer with `AsyncClient.writer`. Tasks may share it.

    `put`, `put_for`, `delete` and `append` are not coroutines: a write takes its place in the order
    at the call. They return an awaitable, and raise `InputError` if the write is invalid or too
    large. They never wait, so a loop that does not await its writes must await `drain`.
    """

    def _admit(self) -> AsyncPendingWrite:
        asyncio.get_running_loop()  # Without a loop, fail before the write is in the queue.
        return AsyncPendingWrite(self._joiner.failures)

    async def drain(self) -> None:
        """Waits while the queue is full."""
        if self._joiner.is_full:
            await self._joiner.wait_for_room()

    async def flush(self) -> None:
        """Waits for all earlier writes. If any write has failed since the last flush, raises the first `WriteError`."""
        await self._joiner.wait_for_results()
        self._joiner.failures.raise_first()

    async def close(self) -> None:
        """Refuses new writes, and waits for the others. The end of `with` does the same.

        Raises a `WriteError` if a write has failed and the program has not learned of that, from
        the write itself or from `flush`.
        """
        await self.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._closing(error):
            await self._joiner.close(is_interrupt(error))


Writer.flush.__doc__, Writer.close.__doc__ = AsyncWriter.flush.__doc__, AsyncWriter.close.__doc__

_BLOCKING: WeakKeyDictionary[Joiner, _Loop] = WeakKeyDictionary()


@atexit.register
def _finish_at_exit() -> None:
    """Finishes the writers that a program has left open. A client's thread would die with their writes."""
    is_interrupted = is_interrupt(getattr(sys, "last_value", None)) and not hasattr(sys, "ps1")
    for joiner, loop in list(_BLOCKING.items()):
        try:
            if joiner.is_busy:
                loop.run(joiner.close(is_interrupted))
        except KeyboardInterrupt:
            is_interrupted = True
        joiner.failures.warn()
