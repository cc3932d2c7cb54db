"""The writes that a writer has taken, and the thread that delivers their results."""

from __future__ import annotations

import asyncio
import atexit
import itertools
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, Protocol
from weakref import WeakSet

from . import _native, waiting
from .errors import BAD_KEY, ClientError, InputError
from .link import Link
from .outcome import Committed, Unknown, error_for
from .written import Failures, NotSentError, Obstacle, Subject, WriteError, Written, write_error

# The queue is full once this many writes, or bytes of them, wait for their results.
_MAX_WRITES, _MAX_BYTES = 8_192, 8 << 20
# How long the transactions in flight may take after Ctrl-C.
_LAST_WAIT_S = 2.0
# A wait without a limit cannot be interrupted on Windows.
_LONGEST_WAIT_S = 0.1
_GO_ON = "find the outcome of the failed write, and then make a new writer"
_LOST = Unknown(b"", "the client was closed while the transaction was in flight")
_queues: WeakSet[WriteQueue] = WeakSet()


class Handle(Protocol):
    def _deliver(self, number: int, result: Written | WriteError) -> list[asyncio.Future[None]]:
        """Returns the futures that wait for this write."""


def is_interrupt(error: object) -> bool:
    return isinstance(error, (KeyboardInterrupt, asyncio.CancelledError))


class WriteQueue:
    def __init__(self, link: Link, stop_on_failure: bool) -> None:
        if link.key is None:
            why = "no key was given to sign with; create the client with key=, the path of a key file, or set QUORATE_KEY"
            raise ClientError(why)._coded(BAD_KEY)
        self.link, self.failures, self._stops = link, Failures(), stop_on_failure
        self.native = _native.Writer(link.connected_now(), bool(stop_on_failure))
        self._process, self._numbers = os.getpid(), itertools.count()
        # By their numbers: the handle, the key or topic, whether it is a topic, and the size.
        self._pending: dict[int, tuple[Handle, bytes, bool, int]] = {}
        self._bytes, self._is_open = 0, True
        self._stopped_by: Exception | None = None
        # The handler of a signal may close the writer in the middle of a write.
        self._lock = threading.RLock()
        self._changed = threading.Condition(self._lock)
        self._waiting: list[asyncio.Future[None]] = []
        threading.Thread(target=self._serve, name="quorate-writer", daemon=True).start()
        _queues.add(self)

    @property
    def is_inherited(self) -> bool:
        return self._process != os.getpid()

    @property
    def is_busy(self) -> bool:
        return bool(self._pending) and not self.is_inherited

    @property
    def is_full(self) -> bool:
        return len(self._pending) >= _MAX_WRITES or self._bytes >= _MAX_BYTES

    def check_open(self) -> None:
        if self.is_inherited:
            raise ClientError("this writer belongs to the process that has forked this one: make a new writer")
        if not self._is_open:
            raise ClientError("the writer was closed")

    def stop(self, error: Exception) -> None:
        if self._stops and self._stopped_by is None:
            self._stopped_by = error

    def hand_over(
        self, handle: Handle, write: Callable[[int, bytes, bytes], None], name: bytes, value: bytes, is_topic: bool
    ) -> None:
        self.check_open()
        if self._stopped_by is not None:
            raise NotSentError(Subject(name, is_topic), Obstacle("an earlier write has failed", _GO_ON, self._stopped_by))
        with self._lock:
            # Another thread may have begun to close the writer, and would not wait for this write.
            self.check_open()
            number = next(self._numbers)
            try:
                write(number, name, value)
            except InputError as error:
                self.stop(error)
                raise
            self._pending[number] = handle, name, is_topic, (size := len(name) + len(value))
            self._bytes += size

    def _serve(self) -> None:
        waiting.THREAD.runs_callbacks = True
        try:
            while fates := waiting.block(self.native.results()):
                for fate in fates:
                    self._deliver(*fate)
        except ClientError:
            self._is_open = False
            self._deliver(True, None, [(number, None, None, 0) for number in list(self._pending)])

    def _deliver(self, is_sent: bool, fate: Any, writes: Any) -> None:
        with self._lock:
            # Ctrl-C may have come between handing a write over and noting it.
            found = [(write, entry) for write in writes if (entry := self._pending.get(write[0]))]
        futures, height = [], fate.height if isinstance(fate, Committed) else 0
        for (number, index, existed, position), (handle, name, is_topic, _) in found:
            if height:
                futures += handle._deliver(number, Written(height, index, existed, position, fate))
            else:
                self.stop(error := self._error(Subject(name, is_topic), is_sent, fate))
                futures += handle._deliver(number, error)
        with self._lock:
            self._bytes -= sum(self._pending.pop(write[0])[3] for write, _ in found)
            futures, self._waiting = futures + self._waiting, []
            self._changed.notify_all()
        waiting.wake(futures)

    def _error(self, subject: Subject, is_sent: bool, fate: Any) -> WriteError:
        if is_sent:
            return write_error(subject, _LOST if fate is None else fate)
        if fate is None:
            return NotSentError(subject, Obstacle("the writer was interrupted", "write it again"))
        if self._stopped_by is not None:
            return NotSentError(subject, Obstacle("an earlier write has failed", _GO_ON, self._stopped_by))
        if isinstance(fate, Exception):
            self.link._explain(fate)
            return NotSentError(subject, Obstacle("the client has failed", "write it again", fate))
        return NotSentError(
            subject, Obstacle("an earlier transaction could still overtake it", "write it again", error_for(fate))
        )

    async def until(self, holds: Callable[[], bool], blocks: bool, seconds: float = float("inf")) -> None:
        end = time.monotonic() + seconds
        while not holds() and (left := end - time.monotonic()) > 0:
            if blocks:
                waiting.check_may_wait()
                with self._changed:
                    self._changed.wait_for(holds, min(left, _LONGEST_WAIT_S))
                continue
            with self._lock:
                if holds():
                    return
                self._waiting.append(future := asyncio.get_running_loop().create_future())
            await asyncio.wait([future], timeout=None if seconds == float("inf") else left)

    async def flush(self, blocks: bool) -> None:
        """Waits for the results of all earlier writes."""
        if self.is_inherited:
            self.check_open()
        earlier = list(self._pending)

        def is_done() -> bool:
            while earlier and earlier[-1] not in self._pending:
                earlier.pop()
            return not earlier

        await self.until(is_done, blocks)

    def end(self) -> None:
        """Takes no more writes. The thread ends once it has delivered all results."""
        if not self.is_inherited:
            self._is_open = False
            self.native.end()

    async def close(self, error: BaseException | None, blocks: bool) -> None:
        """Finishes the writes, and tells of failures that the program has not seen. `error` is on its way."""
        if self.is_inherited:
            return
        with self._lock:
            self._is_open = False
        try:
            if is_interrupt(error):
                self.native.give_up()
            await self.until(lambda: not self._pending, blocks, _LAST_WAIT_S if is_interrupt(error) else float("inf"))
        except BaseException as interrupt:
            if is_interrupt(interrupt):
                self.native.give_up()
            error = interrupt
            raise
        finally:
            self.end()
            if error is not None and not isinstance(error, SystemExit):
                self.failures.warn(error, len(self._pending))
        if error is None or isinstance(error, SystemExit):
            self.failures.raise_unreported()


def queues_of(link: Link) -> list[WriteQueue]:
    return [queue for queue in list(_queues) if queue.link is link and not queue.is_inherited]


@atexit.register
def _finish_at_exit() -> None:
    """Finishes the writers that a program has left open. Their writes would die with the process."""
    last = getattr(sys, "last_value", None)
    error = last if is_interrupt(last) and not hasattr(sys, "ps1") else Exception()
    for queue in list(_queues):
        try:
            waiting.run(queue.close(error, blocks=True))
        except KeyboardInterrupt as interrupt:
            error = interrupt
