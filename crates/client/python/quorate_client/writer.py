"""Writers: they join writes into shared transactions, so that many writes cost one signature and one receipt."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from concurrent.futures import Future, wait
from typing import Any, Generic, Self, TypeVar

from .checks import as_bytes, milliseconds
from .errors import ClientError, InputError
from .waiting import THREAD, check_may_wait, run
from .write_queue import WriteQueue
from .written import Failures, WriteError, Written


class _Pending(ABC):
    """Tells the writer whether the program has seen a write's failure."""

    def __init__(self, failures: Failures) -> None:
        self._failures = failures
        self._unreported: list[tuple[int, WriteError, object]] = []

    def _deliver(self, number: int, result: Written | WriteError) -> list[asyncio.Future[None]]:
        if isinstance(result, WriteError):
            self._unreported.append((number, result, self._failures.add(number, result)))
        return self._set(result)

    @abstractmethod
    def _set(self, result: Written | WriteError) -> list[asyncio.Future[None]]: ...

    def _report(self) -> None:
        with contextlib.suppress(IndexError):
            self._failures.reported(*self._unreported.pop())


class PendingWrite(_Pending, Future[Written]):
    """The future of a write. `result()` waits for it, and returns a `Written` or raises a `WriteError`.

    The write goes on whether or not the program keeps the future, and cannot be cancelled.
    Callbacks run on the writer's thread. They may hand over writes, but cannot wait for the client.
    """

    def __init__(self, failures: Failures) -> None:
        _Pending.__init__(self, failures)
        Future.__init__(self)
        self.set_running_or_notify_cancel()

    def _set(self, result: Written | WriteError) -> list[asyncio.Future[None]]:
        try:
            if isinstance(result, WriteError):
                self.set_exception(result)
            else:
                self.set_result(result)
        except BaseException:
            # A future passes on what is no `Exception`, such as `SystemExit`. The other writes still need this thread.
            logging.getLogger("concurrent.futures").exception("exception calling callback for %r", self)
        return []

    def result(self, timeout: float | None = None) -> Written:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        while timeout is None and not self.done():
            check_may_wait()
            if self._failures.is_inherited:
                raise ClientError("this write belongs to the process that has forked this one")
            # A wait without a limit cannot be interrupted on Windows.
            wait([self], 0.1)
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
        self._waiting: list[asyncio.Future[None]] = []

    def _set(self, result: Written | WriteError) -> list[asyncio.Future[None]]:
        self._result = result
        return self._waiting

    def done(self) -> bool:
        """Whether `await` would end at once."""
        return self._result is not None

    def __await__(self) -> Generator[Any, None, Written]:
        if self._result is None:
            self._waiting.append(future := asyncio.get_running_loop().create_future())
            # The writer's thread may have delivered the result meanwhile.
            while self._result is None:
                yield from future
        if isinstance(self._result, WriteError):
            self._report()
            raise self._result
        return self._result


_Handle = TypeVar("_Handle", bound=_Pending)


class _Writes(ABC, Generic[_Handle]):
    """The calls that both kinds of writer have."""

    def __init__(self, queue: WriteQueue) -> None:
        self._queue, self._native = queue, queue.native
        weakref.finalize(self, queue.end).atexit = False

    def put(self, key: str | bytes, value: str | bytes) -> _Handle:
        """Sets a key."""
        return self._write(self._native.put, key, value)

    def put_for(self, key: str | bytes, value: str | bytes, lasts: float) -> _Handle:
        """Sets a key that expires `lasts` seconds after the time of the transaction's block."""
        try:
            milliseconds(lasts)
        except InputError as error:
            self._queue.stop(error)
            raise
        return self._write(lambda number, key, value: self._native.put_for(number, key, value, lasts), key, value)

    def delete(self, key: str | bytes) -> _Handle:
        """Deletes a key. The write commits even if the key is absent."""
        return self._write(lambda number, key, _: self._native.delete(number, key), key, b"")

    def append(self, topic: str | bytes, entry: str | bytes) -> _Handle:
        """Appends an entry to a topic. The result has the `index` of the entry."""
        return self._write(self._native.append, topic, entry, is_topic=True)

    def _write(
        self, write: Callable[[int, bytes, bytes], None], name: str | bytes, value: str | bytes, is_topic: bool = False
    ) -> _Handle:
        try:
            name = as_bytes(name, "the topic's name" if is_topic else "the key")
            value = as_bytes(value, "the entry" if is_topic else "the value")
        except InputError as error:
            self._queue.stop(error)
            raise
        handle = self._admit()
        self._queue.hand_over(handle, write, name, value, is_topic)
        return handle

    @abstractmethod
    def _admit(self) -> _Handle:
        """Returns the handle for a new write, once the write may be handed over."""


class Writer(_Writes[PendingWrite]):
    """Joins writes into shared transactions. Create a writer with `Client.writer`. Threads may share it.

    `put`, `put_for`, `delete` and `append` hand a write over and return its future. They block only
    while the queue is full, and raise `InputError` if the write is invalid or too large.
    """

    def _admit(self) -> PendingWrite:
        queue = self._queue
        # A callback would wait for itself.
        if queue.is_full and not THREAD.runs_callbacks:
            queue.check_open()
            run(queue.until(lambda: not queue.is_full, blocks=True))
        return PendingWrite(queue.failures)

    def flush(self) -> None:
        """See `AsyncWriter.flush`."""
        run(self._queue.flush(blocks=True))
        self._queue.failures.raise_first()

    def close(self) -> None:
        """See `AsyncWriter.close`."""
        self.__exit__(None, None, None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        run(self._queue.close(error, blocks=True))


class AsyncWriter(_Writes[AsyncPendingWrite]):
    """Joins writes into shared transactions. Create a writer with `AsyncClient.writer`. Tasks may share it.

    `put`, `put_for`, `delete` and `append` are not coroutines: a write takes its place in the order
    at the call. They return an awaitable, and raise `InputError` if the write is invalid or too
    large. They never wait, so a loop that does not await its writes must await `drain`.
    """

    def _admit(self) -> AsyncPendingWrite:
        asyncio.get_running_loop()  # Without a loop, fail before the write is in the queue.
        return AsyncPendingWrite(self._queue.failures)

    async def drain(self) -> None:
        """Waits while the queue is full."""
        if self._queue.is_full:
            self._queue.check_open()
            await self._queue.until(lambda: not self._queue.is_full, blocks=False)

    async def flush(self) -> None:
        """Waits for all earlier writes. If any write has failed since the last flush, raises the first `WriteError`."""
        await self._queue.flush(blocks=False)
        self._queue.failures.raise_first()

    async def close(self) -> None:
        """Refuses new writes, and waits for the others. The end of `with` does the same.

        Raises a `WriteError` if a write has failed and the program has not learned of that, from
        the write itself or from `flush`.
        """
        await self.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        await self._queue.close(error, blocks=False)


Writer.flush.__doc__, Writer.close.__doc__ = AsyncWriter.flush.__doc__, AsyncWriter.close.__doc__
