"""Drives a writer's queue: takes writes from any thread, and sends transactions on the client's event loop."""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from .errors import TOO_LARGE, ClientError, InputError
from .outcome import FINAL, Committed, Failed, Outcome, Refused, Superseded, Unknown, error_for
from .transaction import SignedTransaction
from .write_queue import Doubt, Run, Write, WriteQueue, stopped_by
from .written import Failures, NotSentError, Obstacle

if TYPE_CHECKING:
    from .aio import AsyncClient

# The queue is full with this many writes or bytes that have no result yet.
MAX_WRITES, MAX_BYTES = 8_192, 8 * 1_024 * 1_024
# How long an interrupted writer waits for the outcomes of the transactions in flight.
_GRACE_S = 2.0
_INTERRUPTED = Obstacle("the writer was interrupted", "it is safe to repeat the write")


def is_interrupt(error: object) -> bool:
    """Whether `error` asks the program to end soon."""
    return isinstance(error, (KeyboardInterrupt, asyncio.CancelledError))


class Joiner:
    """The part of a writer that the blocking and the asyncio interface share.

    Only the event loop touches the queue. Callers leave their writes in an inbox, and the loop
    never waits for their lock. So Ctrl-C or a signal handler can come at any point of a call.
    """

    def __init__(self, client: AsyncClient, stop_on_failure: bool, schedule: Callable[[Callable[[], None]], object]) -> None:
        """`schedule` has the client's event loop call a function soon."""
        self._client, self._stop_on_failure, self._schedule = client, stop_on_failure, schedule
        self._most_bytes = client._most_bytes()
        self._room = self._most_bytes - client._empty_size()
        self._queue = WriteQueue(self._room, stop_on_failure)
        self.failures = Failures()
        self._process = os.getpid()
        self._callers = threading.RLock()
        self._inbox: deque[Write] = deque()
        self._taken = self._taken_bytes = 0
        self._is_scheduled = self._is_closed = False
        self._bad_input: Obstacle | None = None
        self._sending: dict[asyncio.Task[Outcome], Run] = {}
        self._settling: dict[Doubt, asyncio.Task[None]] = {}
        self._waiters: set[asyncio.Future[None]] = set()

    # For callers on any thread.

    @property
    def is_inherited(self) -> bool:
        """Whether this is a copy in a forked process. The writes in it are the parent's."""
        return self._process != os.getpid()

    @property
    def is_busy(self) -> bool:
        return not self.is_inherited and (self._taken > self._queue.finished or bool(self._settling))

    @property
    def is_full(self) -> bool:
        """Whether a caller should wait before it hands over another write."""
        queue = self._queue
        is_full = self._taken - queue.finished >= MAX_WRITES or self._taken_bytes - queue.finished_bytes >= MAX_BYTES
        return is_full and not self._is_closed

    def check_open(self) -> None:
        if self.is_inherited:
            raise ClientError("the writer belongs to the process that forked this one: call `writer()` again in this process")
        if self._is_closed:
            raise ClientError("the writer or its client was closed: write inside the `with` statement, or make a new writer")

    def check_size(self, data: bytes) -> None:
        if len(data) > self._room:
            raise InputError(
                f"the write is too large: a transaction may have {self._most_bytes} bytes, and with this write alone it has "
                f"{self._most_bytes - self._room + len(data)}; split the value, or store it elsewhere and write its hash"
            )._coded(TOO_LARGE)

    def on_bad_input(self, error: InputError) -> None:
        if self._stop_on_failure and self._bad_input is None:
            self._bad_input = stopped_by(error)

    def hand_over(self, write: Write) -> None:
        """Gives `write` its place in the order."""
        self.check_open()
        if obstacle := self._queue.obstacle or self._bad_input:
            raise NotSentError(write.subject, obstacle)
        size = len(write.data)
        with self._callers:
            # Python runs signal handlers only around calls and loops, so none comes between these lines.
            write.number = self._taken
            self._taken += 1
            self._taken_bytes += size
            self._inbox.append(write)
            if self._is_closed and self._take_back(write):
                self.check_open()
        if not self._is_scheduled:
            try:
                self._is_scheduled = True
                self._schedule(self._advance)
            except BaseException:
                self._is_scheduled = False
                raise

    def _take_back(self, write: Write) -> bool:
        """Removes a write that came while the writer closed. Returns false if the loop has already taken it."""
        try:
            self._inbox.remove(write)
        except ValueError:
            return False
        self._taken -= 1
        self._taken_bytes -= len(write.data)
        return True

    def refuse_writes(self) -> None:
        self._is_closed = True

    # For the event loop.

    async def wait_for_room(self) -> None:
        await self._until(lambda: not self.is_full)

    async def wait_for_results(self) -> None:
        """Waits until all writes that were handed over so far have their result."""
        count = self._taken
        await self._until(lambda: self._queue.has_finished(count))

    async def close(self, is_interrupted: bool) -> None:
        """Refuses new writes, and gives all others a result, even if this call is cancelled."""
        self.refuse_writes()
        try:
            if not is_interrupted:
                await self.wait_for_results()
        finally:
            self._queue.stop(_INTERRUPTED)
            try:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_GRACE_S):
                        await self.wait_for_results()
            finally:
                self._abandon()

    async def _until(self, holds: Callable[[], bool]) -> None:
        self._send_more()
        while not holds():
            self._waiters.add(waiter := asyncio.get_running_loop().create_future())
            try:
                await waiter
            finally:
                self._waiters.discard(waiter)

    def _advance(self) -> None:
        self._is_scheduled = False
        self._send_more()

    def _send_more(self) -> None:
        queue, finished = self._queue, self._queue.finished
        # Other threads may fill the inbox as fast as this loop empties it, or take a write back.
        with contextlib.suppress(IndexError):
            for _ in range(len(self._inbox)):
                queue.add(self._inbox.popleft())
        while run := queue.next_run():
            task = asyncio.create_task(self._client._execute("kv", run.payload(), None, partial(setattr, run, "signed")))
            self._sending[task] = run
            task.add_done_callback(self._on_sent)
        for doubt in queue.doubts:
            if queue.has_waiting and doubt not in self._settling:
                self._settling[doubt] = asyncio.create_task(self._settle(doubt))
                self._settling[doubt].add_done_callback(partial(self._on_tried, doubt))
        if queue.finished > finished:
            self._wake()

    def _wake(self) -> None:
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)

    def _on_sent(self, task: asyncio.Task[Outcome]) -> None:
        if not self._has_ended(task) or task not in self._sending:
            return
        run, error = self._sending.pop(task), task.exception()
        if error is None:
            self._queue.conclude(run, task.result())
        else:
            self._break_off(run, Obstacle("the client could not sign", "remove the cause, then repeat the write", error))
        self._send_more()
        self._wake()

    def _on_tried(self, doubt: Doubt, task: asyncio.Task[None]) -> None:
        if not self._has_ended(task) or doubt not in self._settling:
            return
        error = self._settling.pop(doubt).exception()
        if error is None:
            self._queue.doubts.remove(doubt)
        else:
            why = f"the earlier transaction {doubt.signed.transaction.id.hex()} has no final outcome and could overtake it"
            self._queue.give_up_waiting(Obstacle(why, "it is safe to repeat the write with this writer", error))
        self._send_more()
        self._wake()

    def _has_ended(self, task: asyncio.Task[Any]) -> bool:
        """Whether `task` ran to its end. If somebody else has cancelled it, the event loop is ending, and so must the writer."""
        if not task.cancelled():
            task.exception()  # Keeps asyncio from logging the error of a task that was abandoned.
            return True
        if task in self._sending or task in self._settling.values():
            self._abandon()
            self.failures.warn()
        return False

    def _break_off(self, run: Run, obstacle: Obstacle) -> None:
        """Concludes a transaction whose submission has ended without an outcome."""
        if run.signed is None:
            self._queue.conclude(run, obstacle)
        else:
            self._queue.conclude(run, Unknown(run.signed.transaction.id, str(obstacle.cause or obstacle.why), run.signed))

    def _abandon(self) -> None:
        self.refuse_writes()
        self._queue.stop(_INTERRUPTED)
        sending, settling, self._sending, self._settling = self._sending, self._settling, {}, {}
        for task in (*sending, *settling.values()):
            task.cancel()
        for run in sending.values():
            self._break_off(run, _INTERRUPTED)
        self._send_more()
        self._wake()

    async def _settle(self, doubt: Doubt) -> None:
        """Makes sure that a transaction cannot execute any more. Raises an exception if that fails."""
        client, transaction = self._client, doubt.signed.transaction
        if client._now_ms() > transaction.valid_until_ms and await self._is_past(doubt.signed):
            return
        if not doubt.is_refused:
            outcome = await client.submit(doubt.signed)
            if isinstance(outcome, FINAL):
                return
            if not isinstance(outcome, Refused):
                raise error_for(outcome)
        # If this outcome has a receipt, whichever transaction it shows has used up the number.
        outcome = await client.cancel(transaction.session, transaction.number)
        if not isinstance(outcome, (Committed, Failed, Superseded)):
            raise error_for(outcome)

    async def _is_past(self, signed: SignedTransaction) -> bool:
        """Whether a new block proves that it is too late for `signed`. The ledger's time may be behind all clocks."""
        outcome = await self._client.execute([])
        if not isinstance(outcome, (Committed, Failed)):
            raise error_for(outcome)
        return outcome.verified.time_ms > signed.transaction.valid_until_ms
