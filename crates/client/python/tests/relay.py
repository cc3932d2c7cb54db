"""A TCP relay on loopback that fails as networks do."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from collections.abc import Coroutine
from typing import Any, Literal

# `refused`: nothing listens. `swallowed`: connections open, but nothing passes. `unanswered`: not even
# the first packet of a connection gets an answer.
Outage = Literal["refused", "swallowed", "unanswered"]


class Relay:
    """Forwards connections from `address` to `target`. `rate` limits the bytes per second of all answers together."""

    def __init__(self, target: str, rate: float | None = None) -> None:
        self.target, self.rate = target, rate
        # How many connections the relay has accepted.
        self.accepted = 0
        # If set, the connection that next carries a request of at least this size is dropped after it.
        self.drops_after: int | None = None
        # For how long a new connection carries nothing, as if it were slow to open.
        self.opens_in = 0.0
        # While cleared, the relay holds back all bytes, as a node that is too busy to answer.
        self._flows = asyncio.Event()
        self._flows.set()
        self._link = asyncio.Lock()
        self._swallows = False
        self._live: set[socket.socket] = set()
        self._sockets: list[socket.socket] = []
        self._tasks: set[asyncio.Task[None]] = set()
        # This socket never listens. It keeps the port during an outage.
        self._holder = _bound(0)
        self._port = self._holder.getsockname()[1]
        self.address = f"127.0.0.1:{self._port}"
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._listener: socket.socket | None = None
        self._accepting: asyncio.Task[None] | None = None
        self.restore()

    def drop(self) -> None:
        """Forgets all connections without closing them."""
        self._live = set()

    def reset(self) -> None:
        """Closes all connections."""
        self._run(self._reset())

    def hold(self, seconds: float) -> None:
        async def hold() -> None:
            self._flows.clear()
            self._loop.call_later(seconds, self._flows.set)

        self._run(hold())

    def cut(self, outage: Outage) -> None:
        async def cut() -> None:
            self.drop()
            self._swallows = True
            if outage != "swallowed":
                await self._stop_listening()
            if outage == "refused":
                await self._reset()
            if outage == "unanswered":
                # Linux ignores new connections while the listener's queue is full.
                self._listener = _bound(self._port)
                self._listener.listen(0)
                self._sockets.append(filler := socket.socket())
                filler.setblocking(False)
                filler.connect_ex(("127.0.0.1", self._port))

        self._run(cut())

    def restore(self) -> None:
        """Lets new connections work. Dropped ones stay dead."""

        async def restore() -> None:
            await self._stop_listening()
            self._swallows, self._listener = False, _bound(self._port)
            self._listener.listen(128)
            self._accepting = asyncio.create_task(self._accept(self._listener))

        self._run(restore())

    def close(self) -> None:
        self._run(self._stop_listening())
        self.reset()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._holder.close()

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def _stop_listening(self) -> None:
        if self._accepting is not None:
            self._accepting.cancel()
            await asyncio.wait([self._accepting])
        if self._listener is not None:
            self._listener.close()
        self._listener = self._accepting = None

    async def _reset(self) -> None:
        tasks, sockets, self._sockets = list(self._tasks), self._sockets, []
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for one in sockets:
            one.close()

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            near, _ = await self._loop.sock_accept(listener)
            self.accepted += 1
            self._sockets.append(near)
            if self._swallows:
                continue
            host, _, port = self.target.rpartition(":")
            try:
                far = socket.create_connection((host, int(port)))
            except OSError:
                near.close()
                continue
            self._sockets.append(far)
            for source, sink in ((near, far), (far, near)):
                source.setblocking(False)
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._live.add(source)
                self._tasks.add(task := asyncio.create_task(self._pump(source, sink, is_request=source is near)))
                task.add_done_callback(self._tasks.discard)

    async def _pump(self, source: socket.socket, sink: socket.socket, is_request: bool) -> None:
        await asyncio.sleep(self.opens_in)
        with contextlib.suppress(OSError):
            while data := await self._loop.sock_recv(source, 8_192):
                await self._flows.wait()
                if source not in self._live:
                    continue
                if self.rate and not is_request:
                    async with self._link:
                        await asyncio.sleep(len(data) / self.rate)
                if is_request and self.drops_after is not None and len(data) >= self.drops_after:
                    self.drops_after = None
                    self._live -= {source, sink}
                await self._loop.sock_sendall(sink, data)
        if source in self._live:
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_WR)


def _bound(port: int) -> socket.socket:
    bound = socket.socket()
    bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    bound.bind(("127.0.0.1", port))
    bound.setblocking(False)
    return bound
