"""Manages the connections to one gateway, and tracks its failures and invalid answers."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import grpc

from .access import PUBLIC_METHODS, Access
from .errors import ClientError, QuorateError
from .wire import SERVICE, message

# How long a gateway is avoided after a failure. The time doubles with each failure.
MIN_AVOIDANCE_S, MAX_AVOIDANCE_S = 0.05, 8.0
# How many long-polling calls may share a connection. Nodes of earlier versions serve at most 200
# calls on a connection at a time. Without this limit, long-polling calls could take all 200 places
# and block every other call.
_WAITS_PER_CONNECTION = 100
# The methods whose answers can be as large as other clients make them. Their timeout covers only the
# wait until the answer begins. A faulty gateway can draw the rest out, so a caller must ask other
# gateways meanwhile.
_DOWNLOADS = ("GetBlock", "GetOutcome", "ProveState", "ReadLocal")
# How long a block or another large answer may take to arrive. gRPC does not tell how much of a
# message has arrived, so this limit must suit a slow link.
DOWNLOAD_LIMIT_S = 300.0
# If the client abandons a download, the bytes that are under way may occupy a slow link for this long.
_DRAIN_S = 30.0
# After a complete download, the answer that was queued behind it needs a moment to begin.
_GAP_S = 1.0

# The status codes that suggest that a gateway's machine or process is down.
_SILENCE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


class NoAnswer(QuorateError):
    """A gateway did not answer, or its answer cannot be decoded."""

    code: grpc.StatusCode | None = None


@dataclass(eq=False)
class _Connection:
    channel: grpc.aio.Channel
    # Streams of blocks have connections of their own. Otherwise a large block would hold up other
    # answers, such as the renewal of a lock.
    for_streams: bool = False
    # The number of answers that have begun to arrive, and are not complete yet.
    downloads: int = 0
    # Until when an earlier download may hold up the next answer.
    busy_until: float = 0.0
    # The number of open long-polling calls on this connection. Each awaits a block or an outcome.
    waits: int = 0

    async def download(self, call: Any, timeout: float) -> Any:
        """Returns the one answer of `call`. Raises `TimeoutError` if it does not begin within `timeout`.

        `call` must be a streaming call, because only those report when the headers have arrived.
        """
        headers = asyncio.ensure_future(call.initial_metadata())
        try:
            await asyncio.wait([headers], timeout=timeout)
            # On a slow link, the headers may be queued behind other answers.
            while not headers.done() and (self.downloads or time.monotonic() < self.busy_until):
                await asyncio.wait([headers], timeout=timeout)
            if not headers.done():
                raise TimeoutError
            self.downloads += 1
            try:
                found = await call.read()
                return found if found is not grpc.aio.EOF and await call.read() is grpc.aio.EOF else None
            finally:
                self.downloads -= 1
                is_abandoned = call.cancelled() or not call.done()
                self.busy_until = max(self.busy_until, time.monotonic() + (_DRAIN_S if is_abandoned else _GAP_S))
        finally:
            headers.cancel()
            call.cancel()
            # A traceback must not keep gRPC objects alive: see `Gateway._call`.
            del self, call, headers


@dataclass
class Gateway:
    address: str
    # Opens a connection. Call this function on the event loop that will use the connection.
    connect: Callable[[], grpc.aio.Channel]
    access: Access | None = None
    invalid_answers: int = 0
    avoid_until: float = 0.0
    # Whether the last request to this gateway went unanswered. If so, the client asks other
    # gateways first.
    silent: bool = False
    _avoidance: float = MIN_AVOIDANCE_S
    _connections: list[_Connection] = field(default_factory=list)
    _is_closed: bool = False

    def avoid(self, now: float) -> None:
        """Avoids the gateway for a while after a failure."""
        self.avoid_until = now + self._avoidance
        self._avoidance = min(2 * self._avoidance, MAX_AVOIDANCE_S)

    def record_success(self) -> None:
        """Resets the backoff. Call this after the gateway has sent an outcome."""
        self._avoidance = MIN_AVOIDANCE_S

    async def disconnect(self) -> None:
        """Closes all connections. The next call opens one again."""
        connections, self._connections = self._connections, []
        await asyncio.gather(*(one.channel.close() for one in connections))

    async def close(self) -> None:
        """Closes all connections for good."""
        self._is_closed = True
        await self.disconnect()

    def _connection(self, *, for_streams: bool = False) -> _Connection:
        """Returns a connection that has room for another long-polling call, and opens one if necessary."""
        if self._is_closed:
            raise ClientError("the client was closed")
        for one in self._connections:
            if one.for_streams == for_streams and one.waits < _WAITS_PER_CONNECTION:
                return one
        self._connections.append(_Connection(self.connect(), for_streams))
        return self._connections[-1]

    def _metadata(self, method: str) -> tuple[tuple[str, str], ...]:
        if self.access is None or not self.access.is_needed or method in PUBLIC_METHODS:
            return ()
        return (("authorization", self.access.header()),)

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
        had_token = self.access is not None and self.access.is_needed
        try:
            return await self._call(method, request, timeout)
        except NoAnswer as error:
            if not self.sends_token_next(error, had_token):
                raise
        return await self._call(method, request, timeout)

    async def _call(self, method: str, request: Any, timeout: float) -> Any:
        described = SERVICE.methods_by_name[method]
        answer = message(described.output_type.name)
        connection, waits = self._connection(), getattr(request, "wait_ms", 0) > 0
        ask = (connection.channel.unary_stream if method in _DOWNLOADS else connection.channel.unary_unary)(
            f"/{SERVICE.full_name}/{method}",
            request_serializer=lambda one: one.SerializeToString(),
            response_deserializer=answer.FromString,
        )
        connection.waits += waits
        try:
            if method in _DOWNLOADS:
                limit = timeout + DOWNLOAD_LIMIT_S
                found = await connection.download(ask(request, timeout=limit, metadata=self._metadata(method)), timeout)
            else:
                found = await ask(request, timeout=timeout, metadata=self._metadata(method))
        except TimeoutError:
            failed = NoAnswer(f"{self.address}: Deadline Exceeded")
            failed.code, self.silent = grpc.StatusCode.DEADLINE_EXCEEDED, True
            raise failed from None
        except grpc.RpcError as error:
            failed = NoAnswer(f"{self.address}: {_describe(error)}")
            failed.code = error.code() if isinstance(error, grpc.aio.AioRpcError) else None
            self.silent = failed.code in _SILENCE
            raise failed from error.with_traceback(None)
        finally:
            connection.waits -= waits
            # Drop the references to gRPC objects. A caller may store the exception raised above,
            # and its traceback would keep these local variables alive. gRPC could then not shut
            # down before a fork, and would break in the child (see forks.py).
            del connection, ask
        self.silent = False
        if found is None:
            raise NoAnswer(f"{self.address}: an answer that cannot be read")
        return found

    def stream(self, method: str, request: Any) -> Any:
        """Starts a streaming call and returns it. Await its `read()` to get the next answer."""
        described = SERVICE.methods_by_name[method]
        connection = self._connection(for_streams=True)
        ask = connection.channel.unary_stream(
            f"/{SERVICE.full_name}/{method}",
            request_serializer=lambda one: one.SerializeToString(),
            response_deserializer=message(described.output_type.name).FromString,
        )

        def ended(_: Any) -> None:
            connection.waits -= 1

        call = ask(request, metadata=self._metadata(method))
        connection.waits += 1
        call.add_done_callback(ended)
        return call


def _describe(error: Exception) -> str:
    """The message that the server sent with an error, or else the text of the error."""
    details = getattr(error, "details", None)
    return (details() if callable(details) else None) or str(error) or type(error).__name__
