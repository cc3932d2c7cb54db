"""Keeps working connections to one gateway, whatever the network does to them.

A firewall can forget a connection without closing it. From outside, that looks like a busy node, or
like a slow link with a large answer. So a silent connection is never closed under its calls. The
client opens a second one, and if only that answers, uses it from then on. The same goes for a
connection that is slow to open: it outlives the calls that give up on it, and serves the next.

The probes are ordinary calls. HTTP/2 pings would make many proxies close the connection.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from functools import partial
from typing import Any, TypeVar

import grpc

from .errors import ClientError
from .opening import look_up, trace
from .wire import SERVICE

# How many long-polling calls may share a connection. Nodes of earlier versions serve at most 200
# calls on a connection at a time. Without this limit, long-polling calls could take all 200 places
# and block every other call.
_WAITS_PER_CONNECTION = 100
# A connection is probed if it is silent for `_QUIET_S` after a request. While calls wait for
# something else, such as a block, it is probed every `_PROBE_INTERVAL_S`.
_QUIET_S, _PROBE_INTERVAL_S = 0.4, 1.0
# After `_PATIENCE_S` without an answer to a probe, the client tries a new connection. It begins
# another attempt every `_ATTEMPT_INTERVAL_S`, since TCP and gRPC take ever longer to repeat theirs.
_PATIENCE_S, _ATTEMPT_INTERVAL_S = 0.8, 1.5
# How long these attempts may take, in turn. Few are long, so that a dead gateway ties up few sockets.
_ATTEMPT_LIMITS_S = (30.0, 6.0, 6.0, 6.0)
# How long gRPC's first attempt waits for the examination of TLS, and how long an error or a known mistake does.
_HEAD_START_S, _EXAMINATION_WAIT_S = 1.0, 2.0
# A node that was only busy answers on both connections at about the same time.
_GRACE_S = 0.2
_PROBE_LIMIT_S = 10.0
# For how long calls fail at once, after an attempt to connect has failed.
_FAILURE_PAUSE_S = 0.25
# Nothing probes a connection for streams. Without streams, it is reused only for this long.
_IDLE_S = 1.0
# How gRPC describes a broken connection. A call can fail a moment before its channel shows that.
_BREAKS = (
    *("Stream removed", "Socket closed", "recvmsg", "sendmsg", "Connection reset", "Broken pipe", "GOAWAY"),
    *("IOCP/Socket", "WSA", "End of TCP stream"),  # On Windows.
)
_Found = TypeVar("_Found")


class Connection:
    """A gRPC channel that connects only once, and what the client knows of its health."""

    def __init__(self, channel: grpc.aio.Channel, for_streams: bool, ips: Sequence[str] = ()) -> None:
        self.channel: Any = channel
        # Where it leads, unless gRPC has looked that up.
        self.ips = ips
        # Streams of blocks have connections of their own. Otherwise a large block would hold up other
        # answers, such as the renewal of a lock.
        self.for_streams = for_streams
        self.opened = self.used = time.monotonic()
        # The number of open calls, and of those that await a block or an outcome.
        self.calls = self.waits = 0
        # The number of answers that have begun to arrive, and are not complete yet.
        self.downloads = 0
        # Until when an earlier download may hold up the next answer.
        self.busy_until = 0.0
        self.has_answered = False
        # Whether it ignores a probe, or is slow to open.
        self.is_stalled = False
        # Whether nothing has arrived since the last request, and when the next probe is due.
        self.owes, self.probe_at = False, 0.0
        # Done once another connection has taken this one's place.
        self.replaced: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.heard = asyncio.Event()
        self.checking: asyncio.Future[None] | None = None

    def hear(self) -> None:
        """Records that something has arrived."""
        self.has_answered, self.owes, self.probe_at = True, False, time.monotonic() + _PROBE_INTERVAL_S
        self.is_stalled = False
        self.heard.set()

    def is_up(self) -> bool:
        return self.channel is not None and self.channel.get_state() is grpc.ChannelConnectivity.READY

    def has_failed(self, code: grpc.StatusCode | None, why: str) -> bool:
        """Whether a call's error comes from the connection, and not from the gateway."""
        return code is grpc.StatusCode.UNAVAILABLE and (not self.is_up() or any(words in why for words in _BREAKS))

    async def probe(self, limit: float) -> tuple[grpc.StatusCode, str]:
        """Makes a small call, and returns its status."""
        if self.channel is None:
            return grpc.StatusCode.UNAVAILABLE, "the connection was closed"
        try:
            await self.channel.unary_unary(f"/{SERVICE.full_name}/GetStatus")(b"", timeout=limit)
        except grpc.aio.AioRpcError as error:
            # A traceback must not keep gRPC objects alive: see forks.py.
            return error.with_traceback(None).code(), error.details() or ""
        return grpc.StatusCode.OK, ""

    async def close(self) -> None:
        # Exceptions may keep this object alive, and gRPC stops only once its channels are freed.
        if self.channel is not None:
            await self.channel.close()
            self.channel = None


class Connections:
    """The connections to one gateway.

    `find_mistake` takes gRPC's last error, and explains a lasting obstacle if there is one.
    `went_silent` is called when a connection ignores a probe.
    """

    def __init__(
        self,
        address: str,
        connect: Callable[..., grpc.aio.Channel],
        find_mistake: Callable[[str], Awaitable[str | None]] | None,
        went_silent: Callable[[], None],
    ) -> None:
        self._address, self._connect, self._find_mistake, self._went_silent = address, connect, find_mistake, went_silent
        # The connections that take new calls, and all that are open.
        self._current: list[Connection] = []
        self._open: set[Connection] = set()
        self._tasks: set[asyncio.Future[Any]] = set()
        # Why the last attempt to connect failed in gRPC's words, and until when no other is made.
        self._failure, self._paused_until = "", 0.0
        # The lasting obstacle that the last examination found.
        self.mistake: str | None = None
        self._examining: asyncio.Future[None] | None = None
        self._examined_from = 0.0
        # The step at which a new connection waits, while the present one is stalled.
        self._step = ""
        self.is_closed = False

    @property
    def is_answering(self) -> bool:
        return any(not (one.for_streams or one.is_stalled) and one.has_answered and one.is_up() for one in self._current)

    @property
    def is_opening(self) -> bool:
        return any(one.is_stalled or not (one.for_streams or one.has_answered) for one in self._current)

    @property
    def stall(self) -> str | None:
        """What the client is still waiting for, if a connection is stalled."""
        is_stalled = any(one.is_stalled for one in self._current)
        return f"{self._step or 'the attempt to connect'} did not finish" if is_stalled else None

    def __iter__(self) -> Iterator[Connection]:
        return iter(self._open)

    async def obstacle(self, for_streams: bool) -> str | None:
        """Why the gateway cannot be reached at the moment. `None` if a call is worth a try."""
        if any(one.for_streams == for_streams and one.is_up() for one in self._current):
            return None
        if time.monotonic() >= self._paused_until and self.mistake:
            await self._examine()
        elif self._examining is None:
            await self._examine(_HEAD_START_S)
        elif not self._examining.done():
            await asyncio.wait([self._examining], timeout=max(self._examined_from + _HEAD_START_S - time.monotonic(), 0))
        return self.mistake or (self._failure if time.monotonic() < self._paused_until else None)

    async def failed(self, connection: Connection, why: str) -> str:
        """Gives up a connection that broke or never came about. Returns the best explanation."""
        self.retire(connection)
        if connection.has_answered:
            return why
        self._failure = why
        # An attempt that timed out, or that TCP refused, has not come as far as TLS.
        took = time.monotonic() - connection.opened
        if self._paused_until <= time.monotonic() and took < min(_ATTEMPT_LIMITS_S) and "refused" not in why:
            await self._examine(took + _EXAMINATION_WAIT_S)
        self._paused_until = time.monotonic() + _FAILURE_PAUSE_S
        return self.mistake or why

    async def _examine(self, wait: float = _EXAMINATION_WAIT_S) -> None:
        """Looks for a lasting obstacle. If that takes longer than `wait`, none is known until it ends."""

        async def examine() -> None:
            self.mistake = None if self._find_mistake is None else await self._find_mistake(self._failure)
            if self.mistake:
                self._paused_until = time.monotonic() + _FAILURE_PAUSE_S

        if self._examining is None or self._examining.done() or time.monotonic() > self._examined_from + _PROBE_LIMIT_S:
            if self._examining is not None:
                self._examining.cancel()
            self._examining, self._examined_from = self._start(examine()), time.monotonic()
        _, late = await asyncio.wait([self._examining], timeout=wait)
        if late:
            self.mistake = None

    def take(self, *, for_streams: bool = False) -> Connection:
        """Returns a connection that has room for another long-polling call, and opens one if necessary."""
        if self.is_closed:
            raise ClientError("the client was closed")
        for one in list(self._current):
            # gRPC would connect again by itself, but with the old certificates, and after pauses that
            # grow to two minutes.
            is_idle = one.for_streams and not one.calls and time.monotonic() > one.used + _IDLE_S
            if is_idle or (not one.is_up() and (one.has_answered or not (one.calls or one.owes))):
                self.retire(one)
            elif one.for_streams == for_streams and one.waits < _WAITS_PER_CONNECTION:
                return one
        # A connection that works at known addresses spares the next one a slow lookup.
        ips = next((one.ips for one in self._current if one.ips and one.is_up() and not one.is_stalled), ())
        self._current.append(self._new(for_streams, ips))
        return self._current[-1]

    def begin(self, connection: Connection, waits: bool) -> None:
        """Counts a call. Unless it is a stream, the connection is watched until it answers."""
        connection.calls, connection.waits = connection.calls + 1, connection.waits + waits
        if connection.for_streams:
            return
        if not connection.owes:
            connection.owes, connection.probe_at = True, time.monotonic() + _QUIET_S
        if connection.checking is None or connection.checking.done():
            connection.checking = self._start(self._check(connection))

    def end(self, connection: Connection, waits: bool) -> None:
        connection.calls, connection.waits = connection.calls - 1, connection.waits - waits
        connection.used = time.monotonic()
        if connection not in self._current:
            self.retire(connection)

    def retire(self, connection: Connection) -> None:
        """Gives the connection no new calls, and closes it after its last one."""
        if connection in self._current:
            self._current.remove(connection)
        if not connection.calls and connection in self._open:
            self._open.remove(connection)
            self._start(self._close(connection))

    def retire_streams(self) -> None:
        """Makes the next stream use a connection that was opened only a moment ago."""
        for one in list(self._current):
            if one.for_streams and time.monotonic() > one.opened + _IDLE_S:
                self.retire(one)

    async def disconnect(self) -> None:
        """Closes all connections, and leaves nothing on the event loop."""
        for one in self._open:
            self._start(self._close(one))
        self._current, self._open = [], set()
        if self._examining is not None:
            self._examining.cancel()
        while self._tasks:
            await asyncio.wait(self._tasks)

    def _new(self, for_streams: bool, ips: Sequence[str]) -> Connection:
        connection = Connection(self._connect(ips) if ips else self._connect(), for_streams, ips)
        self._open.add(connection)
        return connection

    def _start(self, work: Coroutine[Any, Any, _Found]) -> asyncio.Future[_Found]:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _close(self, connection: Connection) -> None:
        if connection.checking is not None:
            connection.checking.cancel()
        await connection.close()

    async def _check(self, connection: Connection) -> None:
        """Probes the connection while it is silent. Goes on if the callers give up, for the sake of the next."""
        while connection in self._current and (connection.owes or connection.calls):
            if (pause := connection.probe_at - time.monotonic()) > 0:
                await asyncio.sleep(min(pause, _QUIET_S))
                continue
            connection.heard.clear()
            tasks = [self._start(one) for one in (self._probe(connection), connection.heard.wait(), self._replace(connection))]
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()

    async def _probe(self, connection: Connection) -> None:
        while (answer := await connection.probe(_PROBE_LIMIT_S))[0] is grpc.StatusCode.DEADLINE_EXCEEDED:
            if not connection.calls and time.monotonic() > connection.used + _PROBE_LIMIT_S / 2:
                return self.retire(connection)
            # A gateway may send this status at once.
            await asyncio.sleep(_GRACE_S)
        if connection.has_failed(*answer):
            await self.failed(connection, answer[1])
        else:
            connection.hear()

    async def _replace(self, old: Connection) -> None:
        """Tries new connections until one answers, which then takes the place of `old`."""
        attempts: dict[asyncio.Future[None], Connection] = {}
        limits, tracing = itertools.cycle(_ATTEMPT_LIMITS_S), None
        # A connection that has worked answers most probes at once, and then needs no lookup.
        await asyncio.sleep(pause := _PATIENCE_S / 2 if old.has_answered else 0)
        # gRPC's own resolver drops answers that take more than a few seconds.
        looking = self._start(look_up(self._address))
        try:
            await asyncio.sleep(_PATIENCE_S - pause)
            self._went_silent()
            old.is_stalled, self._step = True, ""
            tracing = self._start(trace(self._address, partial(setattr, self, "_step")))
            while not (works := [new for new in attempts.values() if new.has_answered]):
                if self.mistake:
                    await self._examine()
                ips, is_looking = [], not looking.done()
                if not is_looking:
                    ips, looking = looking.result(), self._start(look_up(self._address))
                if not self.mistake:
                    attempts = {task: new for task, new in attempts.items() if new.has_answered or not task.done()}
                    new = self._new(False, ips)
                    attempts[self._start(self._attempt(new, next(limits)))] = new
                end = time.monotonic() + _ATTEMPT_INTERVAL_S
                while time.monotonic() < end and not any(one.has_answered for one in attempts.values()):
                    if is_looking and looking.done():
                        break
                    await asyncio.sleep(_GRACE_S / 2)
            await asyncio.sleep(_GRACE_S)
            if old in self._current:
                self._current.insert(0, works[0])
                self.retire(old)
                old.replaced.set_result(None)
        finally:
            looking.cancel()
            if tracing is not None:
                tracing.cancel()
            for task, new in attempts.items():
                task.cancel()
                if new not in self._current:
                    self.retire(new)

    async def _attempt(self, new: Connection, limit: float) -> None:
        code, why = await new.probe(limit)
        if code is grpc.StatusCode.OK:
            new.hear()
        elif new.has_failed(code, why):
            await self.failed(new, why)
        else:
            self.retire(new)
