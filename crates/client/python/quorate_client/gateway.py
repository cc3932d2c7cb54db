"""Makes the calls to one gateway, and tracks its failures and invalid answers."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

import grpc

from .access import PUBLIC_METHODS, Access, is_personal
from .causes import Cause, cause_of, printable
from .connections import Connection, Connections
from .errors import QuorateError, SignerError
from .patience import Patience
from .trust import ProofError
from .wire import SERVICE, message

# How long one gateway may take to answer, or to begin an answer that can be large, if enough others answer.
REQUEST_TIMEOUT_S = 2.0
# How long a gateway is avoided after a failure. The time doubles with each failure.
MIN_AVOIDANCE_S, MAX_AVOIDANCE_S = 0.05, 8.0
# A write that has no other gateway to turn to avoids one for at most this long, unless it is busy.
_MAX_LAST_RESORT_S = 1.0
# The methods whose answers can be as large as other clients make them. Their timeout covers only the
# wait until the answer begins. A faulty gateway can draw the rest out, so a caller must ask other
# gateways meanwhile.
_DOWNLOADS = (
    "GetAccess",
    "GetBlock",
    "GetHeaders",
    "GetOutcome",
    "ProveState",
    "QueryContract",
    "ReadList",
    "ReadLocal",
    "ReadSigned",
)
# How long a block or another large answer may take to arrive. gRPC does not tell how much of a
# message has arrived, so this limit must suit a slow link.
DOWNLOAD_LIMIT_S = 300.0
# If the client abandons a download, the bytes that are under way may occupy a slow link for this long.
_DRAIN_S = 30.0
# After a complete download, the answer that was queued behind it needs a moment to begin.
_GAP_S = 1.0
# A connection with a download is more likely slow than dead, and a second download would slow it further.
_DOWNLOAD_PATIENCE_S = 15.0

# The status codes that suggest that a gateway's machine or process is down.
_SILENCE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


@dataclass
class Meter:
    """Counts the bytes of answers."""

    size: int = 0


# Measures the calls of a task and of the tasks that it starts.
METER = ContextVar[Meter | None]("meter", default=None)


class NoAnswer(QuorateError):
    """A gateway did not answer, or its answer cannot be decoded. `code` is gRPC's, so public calls never raise this."""

    code: Any

    def __init__(self, text: str, code: grpc.StatusCode | None = None, cause: Cause | None = None) -> None:
        super().__init__(text)
        self.code, self.cause = code, cause or Cause()


class _BrokenError(NoAnswer):
    """A connection that used to work has broken. A new one may work."""


async def _download(connection: Connection, call: Any, timeout: float, begun: asyncio.Event) -> Any:
    """Returns the one answer of `call`. Raises `TimeoutError` if it does not begin within `timeout`.

    `call` must be a streaming call, because only those report when the headers have arrived.
    """
    headers = asyncio.ensure_future(call.initial_metadata())
    try:
        await asyncio.wait([headers], timeout=timeout)
        # On a slow link, the headers may be queued behind other answers.
        while not headers.done() and (connection.downloads or time.monotonic() < connection.busy_until):
            await asyncio.wait([headers], timeout=timeout)
        if not headers.done():
            raise TimeoutError
        begun.set()
        connection.downloads += 1
        try:
            found = await call.read()
            return found if found is not grpc.aio.EOF and await call.read() is grpc.aio.EOF else None
        finally:
            connection.downloads -= 1
            is_abandoned = call.cancelled() or not call.done()
            connection.busy_until = max(connection.busy_until, time.monotonic() + (_DRAIN_S if is_abandoned else _GAP_S))
    finally:
        headers.cancel()
        call.cancel()
        # A traceback must not keep gRPC objects alive: see `Gateway._attempt`.
        del call, headers


@dataclass
class Gateway:
    address: str
    # Opens a connection. Call this function on the event loop that will use the connection.
    connect: Callable[..., grpc.aio.Channel]
    access: Access | None = None
    invalid_answers: int = 0
    avoid_until: float = 0.0
    # Whether the last request to this gateway went unanswered. If so, the client asks other
    # gateways first.
    silent: bool = False
    # Given gRPC's last error, explains a mistake with TLS if there is one.
    find_mistake: Callable[[str], Awaitable[str | None]] | None = None
    # Whether the gateway was last seen as the primary of a pair. If so, the client asks it first.
    is_primary: bool = field(default=False, kw_only=True)
    # From when a write may use this gateway although it is avoided, because all others are too.
    last_resort_from: float = 0.0
    # The `time.monotonic` of the gateway's last false answer, and what was wrong with it.
    last_lie: tuple[float, str] = field(default=(0.0, ""), init=False)
    # Without it, no call waits beyond its own timeout.
    patience: Patience | None = field(default=None, kw_only=True)
    _avoidance: float = MIN_AVOIDANCE_S
    _connections: Connections = field(init=False)

    def __post_init__(self) -> None:
        self._connections = Connections(self.address, self.connect, self.find_mistake, lambda: setattr(self, "silent", True))

    @property
    def is_answering(self) -> bool:
        """Whether the gateway has a connection that works, and has not lied."""
        return self._connections.is_answering and not self.invalid_answers

    @property
    def is_opening(self) -> bool:
        """Whether the client waits for a new connection, however young the attempt is."""
        return self._connections.is_opening

    @property
    def stall(self) -> str | None:
        """Which step of opening a connection has not finished, if the client is waiting for one."""
        return self._connections.stall

    @property
    def mistake(self) -> str | None:
        """The mistake with TLS that keeps the client from this gateway, with its remedy."""
        return self._connections.mistake

    def avoid(self, now: float, *, is_busy: bool = False) -> None:
        """Avoids the gateway for a while after a failure."""
        self.avoid_until = now + self._avoidance
        self.last_resort_from = self.avoid_until if is_busy else now + min(self._avoidance, _MAX_LAST_RESORT_S)
        self._avoidance = min(2 * self._avoidance, MAX_AVOIDANCE_S)

    def caught(self, why: Exception | str) -> ProofError:
        """Records a false answer, and returns the error that names this gateway."""
        self.invalid_answers += 1
        self.last_lie = time.monotonic(), f"{self.address}: {why}"
        return ProofError(self.last_lie[1])

    def record_success(self) -> None:
        """Resets the backoff. Call this after the gateway has sent an outcome."""
        self._avoidance = MIN_AVOIDANCE_S

    async def disconnect(self) -> None:
        """Closes all connections. The next call opens one again."""
        await self._connections.disconnect()

    async def close(self) -> None:
        """Closes all connections for good."""
        self._connections.is_closed = True
        await self.disconnect()

    async def _metadata(self, method: str, request: Any) -> tuple[tuple[str, str], ...]:
        if self.access is None or not (self.access.is_needed or is_personal(method, request)) or method in PUBLIC_METHODS:
            return ()
        try:
            return (("authorization", await self.access.header_async()),)
        except SignerError as error:
            raise NoAnswer(f"{self.address}: no access token: {error}", grpc.StatusCode.UNAVAILABLE) from error

    def sends_token_next(self, error: NoAnswer, had_token: bool) -> bool:
        """Whether the caller should repeat a refused request with an access token. If this method
        returns true, all later requests carry a token too.

        A gateway starts to demand tokens when operators make the ledger private.
        """
        if self.access is None or had_token or error.code is not grpc.StatusCode.UNAUTHENTICATED:
            return False
        self.access.is_needed = True
        return True

    async def call(self, method: str, request: Any, timeout: float) -> Any:
        """Returns the unverified answer. While too few gateways answer, a call that exceeds `timeout` is repeated."""
        extensions = iter(()) if self.patience is None else self.patience.extensions(time.monotonic(), timeout)
        while True:
            begun = time.monotonic()
            try:
                return await self._call_with_token(method, request, timeout)
            except NoAnswer as error:
                # A gateway could send the same status at once.
                is_late = error.code is grpc.StatusCode.DEADLINE_EXCEEDED and time.monotonic() > begun + timeout / 2
                if not is_late or self.mistake or not (timeout := next(extensions, 0)):
                    raise

    async def _call_with_token(self, method: str, request: Any, timeout: float) -> Any:
        had_token = self.access is not None and (self.access.is_needed or is_personal(method, request))
        try:
            return await self._call(method, request, timeout)
        except NoAnswer as error:
            if not self.sends_token_next(error, had_token):
                raise
        return await self._call(method, request, timeout)

    async def _connection(self, *, for_streams: bool = False) -> Connection:
        if not self._connections.is_closed and (why := await self._connections.obstacle(for_streams)):
            self.silent = True
            raise NoAnswer(f"{self.address}: {why}", grpc.StatusCode.UNAVAILABLE)
        return self._connections.take(for_streams=for_streams)

    async def _call(self, method: str, request: Any, timeout: float) -> Any:
        """Makes a call, and makes it a second time if its connection breaks or is replaced.

        That is safe for every method: the ledger executes a transaction at most once.
        """
        begun, waits = asyncio.Event(), getattr(request, "wait_ms", 0) > 0
        attempts: list[asyncio.Future[Any]] = []

        def start(connection: Connection) -> asyncio.Future[Any]:
            self._connections.begin(connection, waits)
            attempts.append(asyncio.ensure_future(self._attempt(connection, method, request, timeout, begun)))
            attempts[-1].add_done_callback(lambda _: self._connections.end(connection, waits))
            return attempts[-1]

        first = start(connection := await self._connection())
        try:
            await asyncio.wait([first, connection.replaced], return_when=asyncio.FIRST_COMPLETED)
            if not first.done() and begun.is_set():
                await asyncio.wait([first], timeout=_DOWNLOAD_PATIENCE_S)
            if first.done() and not isinstance(first.exception(), _BrokenError):
                return first.result()
            second = start(await self._connection())
            await asyncio.wait(attempts, return_when=asyncio.FIRST_COMPLETED)
            if first.done() and first.exception() is None:
                return first.result()
            return await second
        finally:
            for attempt in attempts:
                if not attempt.cancel() and not attempt.cancelled():
                    attempt.exception()  # Otherwise asyncio would log it.

    async def _attempt(self, connection: Connection, method: str, request: Any, timeout: float, begun: asyncio.Event) -> Any:
        metadata = await self._metadata(method, request)
        if connection.channel is None:
            raise NoAnswer(f"{self.address}: the connection was closed", grpc.StatusCode.UNAVAILABLE)
        described = SERVICE.methods_by_name[method]
        answer = message(described.output_type.name)
        ask = (connection.channel.unary_stream if method in _DOWNLOADS else connection.channel.unary_unary)(
            f"/{SERVICE.full_name}/{method}",
            request_serializer=lambda one: one.SerializeToString(),
            response_deserializer=answer.FromString,
        )
        try:
            if method in _DOWNLOADS:
                limit = timeout + DOWNLOAD_LIMIT_S
                found = await _download(connection, ask(request, timeout=limit, metadata=metadata), timeout, begun)
            else:
                found = await ask(request, timeout=timeout, metadata=metadata)
        except TimeoutError:
            raise await self._failure(connection, grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded") from None
        except grpc.RpcError as error:
            code, cause = (error.code(), cause_of(method, error)) if isinstance(error, grpc.aio.AioRpcError) else (None, None)
            raise await self._failure(connection, code, describe(error.with_traceback(None)), cause) from error.with_traceback(
                None
            )
        finally:
            # Drop the references to gRPC objects. A caller may store the exception raised above,
            # and its traceback would keep these local variables alive. gRPC could then not shut
            # down before a fork, and would break in the child (see forks.py).
            del ask
        connection.hear()
        self.silent = False
        if found is None:
            raise NoAnswer(f"{self.address}: an answer that cannot be read")
        if (meter := METER.get()) is not None:
            meter.size += found.ByteSize()
        return found

    async def _failure(
        self, connection: Connection, code: grpc.StatusCode | None, why: str, cause: Cause | None = None
    ) -> NoAnswer:
        """Records a failed call, and returns its error."""
        self.silent, kind = code in _SILENCE, NoAnswer
        if code is grpc.StatusCode.DEADLINE_EXCEEDED:
            why = self.mistake or self.stall or why
        elif not connection.has_failed(code, why):
            connection.hear()
        else:
            why, kind = await self._connections.failed(connection, why), _BrokenError if connection.has_answered else NoAnswer
        return kind(f"{self.address}: {why}", code, cause)

    def stream(self, method: str, request: Any) -> Stream:
        """Returns a streaming call. Await its `read()` to get the next answer."""
        return Stream(self, method, request)

    def retire(self) -> None:
        """Closes each connection after its last call."""
        for connection in list(self._connections):
            self._connections.retire(connection)

    def retire_streams(self) -> None:
        """Keeps the next stream off the connections of earlier ones, which may be dead."""
        self._connections.retire_streams()


class Stream:
    """A streaming call, which starts with its first `read`."""

    def __init__(self, gateway: Gateway, method: str, request: Any) -> None:
        self._gateway, self._method, self._request = gateway, method, request
        self._call: Any = None
        self._connection: Connection | None = None
        # Whether the gateway has begun its answer.
        self.has_begun = False

    async def read(self) -> Any:
        """The next answer, or `grpc.aio.EOF`. Raises `NoAnswer` if the gateway is unavailable."""
        if self._connection is None:
            metadata = await self._gateway._metadata(self._method, self._request)
            self._connection = await self._gateway._connection(for_streams=True)
            self._start(self._connection, metadata)
        try:
            if not self.has_begun:
                await self._call.initial_metadata()
                self.has_begun = self._connection.is_up()
                self._connection.has_answered |= self.has_begun
            return await self._call.read()
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
            why = describe(error.with_traceback(None))
        raise await self._gateway._failure(self._connection, grpc.StatusCode.UNAVAILABLE, why)

    async def is_dead(self, limit: float) -> bool:
        """Whether the stream's connection ignores a small call for `limit` seconds."""
        return self._connection is not None and (await self._connection.probe(limit))[0] is grpc.StatusCode.DEADLINE_EXCEEDED

    def cancel(self) -> None:
        if self._call is not None:
            self._call.cancel()

    def _start(self, connection: Connection, metadata: tuple[tuple[str, str], ...]) -> None:
        ask = connection.channel.unary_stream(
            f"/{SERVICE.full_name}/{self._method}",
            request_serializer=lambda one: one.SerializeToString(),
            response_deserializer=message(SERVICE.methods_by_name[self._method].output_type.name).FromString,
        )
        self._call = ask(self._request, metadata=metadata)
        connections, loop = self._gateway._connections, asyncio.get_running_loop()

        def ended(_: Any) -> None:
            # The garbage collector may end an abandoned stream, on any thread.
            if not loop.is_closed():
                loop.call_soon_threadsafe(connections.end, connection, True)

        connections.begin(connection, waits=True)
        self._call.add_done_callback(ended)


def describe(error: Exception) -> str:
    """The message that the server sent with an error, or else the text of the error. Safe for a terminal."""
    details = getattr(error, "details", None)
    return printable((details() if callable(details) else None) or str(error) or type(error).__name__)
