"""A TCP relay on loopback that can have an outage."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from collections.abc import Coroutine
from typing import Any


class Relay:
    """Forwards connections from `address` to `target`."""

    def __init__(self, target: str) -> None:
        self.target = target
        self._sockets: list[socket.socket] = []
        self._tasks: list[asyncio.Task[None]] = []
        # This socket never listens. It keeps the port during an outage.
        self._holder = _bound(0)
        self._port = self._holder.getsockname()[1]
        self.address = f"127.0.0.1:{self._port}"
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self.restore()

    def cut(self) -> None:
        """Closes all connections, and refuses new ones."""

        async def cut() -> None:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            for one in self._sockets:
                one.close()
            self._tasks, self._sockets = [], []

        self._run(cut())

    def restore(self) -> None:
        """Ends the outage."""

        async def restore() -> None:
            self._sockets.append(listener := _bound(self._port))
            listener.listen(128)
            self._tasks.append(asyncio.create_task(self._accept(listener)))

        self._run(restore())

    def close(self) -> None:
        self.cut()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._holder.close()

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            near, _ = await self._loop.sock_accept(listener)
            host, _, port = self.target.rpartition(":")
            self._sockets += [near, far := socket.create_connection((host, int(port)))]
            for source, sink in ((near, far), (far, near)):
                source.setblocking(False)
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._tasks.append(asyncio.create_task(self._pump(source, sink)))

    async def _pump(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := await self._loop.sock_recv(source, 65_536):
                await self._loop.sock_sendall(sink, data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)


def _bound(port: int) -> socket.socket:
    bound = socket.socket()
    bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    bound.bind(("127.0.0.1", port))
    bound.setblocking(False)
    return bound
