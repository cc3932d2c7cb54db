"""Gives a client its connection: at first, after `disconnect`, and in a forked child."""

from __future__ import annotations

import os
import threading
from dataclasses import replace
from typing import Any, TypeVar
from weakref import WeakSet

from . import _native, waiting
from .errors import ClientError, SignerError
from .keys import Signer, Signing
from .options import Options
from .trust import Trust

_Found = TypeVar("_Found")
# Held during a fork, so that no connection opens and no stream moves meanwhile.
LOCK = threading.RLock()
_links: WeakSet[Link] = WeakSet()
_pauses: list[_native.Pause] = []


class Link:
    """If it `blocks`, none of its coroutines ever suspends."""

    def __init__(self, options: Options, key: Signer | None) -> None:
        self.options, self.key = options, key
        self.blocks = self.is_closed = False
        self.current: _native.Connection | None = None
        self._signing: Signing | None = None
        self._trust: Trust | None = None
        self._running: set[_native.Call[Any]] = set()
        _links.add(self)

    @property
    def connection(self) -> _native.Connection:
        if (connection := self.current) is not None:
            return connection
        with LOCK:
            if self.is_closed:
                raise ClientError("the client was closed")
            if self.current is None:
                signer, self._signing = (None, None) if self.key is None else Signing.start(self.key, self.options.timeout)
                self.current = _native.Connection(self.options, signer)
            return self.current

    async def connected(self) -> _native.Connection:
        if not (connection := self.connection).is_connected():
            await self.result(connection.connect())
        return connection

    def connected_now(self) -> _native.Connection:
        """For what is no coroutine. This waits only after `disconnect` or a fork."""
        if not (connection := self.connection).is_connected():
            self.block(connection.connect())
        return connection

    async def wait(self, call: _native.Call[Any]) -> None:
        """Waits for the end of a call, which goes on if the wait is cancelled."""
        self._running.add(call)
        try:
            if self.blocks:
                waiting.check_may_wait()
                call.wait()
            elif not call.is_done():
                await waiting.ended(call)
        finally:
            self._running.discard(call)

    async def result(self, call: _native.Call[_Found]) -> _Found:
        """Waits for a call, which ends if the wait is cancelled."""
        try:
            await self.wait(call)
            return call.result()
        except BaseException as error:
            call.cancel()
            self._explain(error)
            raise

    def block(self, call: _native.Call[_Found]) -> _Found:
        try:
            return waiting.block(call)
        except SignerError as error:
            self._explain(error)
            raise

    def _explain(self, error: BaseException) -> None:
        if isinstance(error, SignerError) and self._signing is not None:
            self._signing.explain(error)

    def learn(self) -> Options:
        """The options with the members and addresses that the client has learned, from which a later connection starts."""
        if (connection := self.current) is not None and connection.is_connected():
            root, endpoints = connection.knowledge()
            self.options = replace(self.options, genesis=root, endpoints=endpoints)
        return self.options

    @property
    def trust(self) -> Trust:
        root = self.learn().genesis
        assert isinstance(root, _native.Root)
        if self._trust is None or self._trust.epoch != root.epoch():
            self._trust = Trust._of_root(root)
        return self._trust

    @property
    def is_busy(self) -> bool:
        return bool(self._running)

    def disconnect(self) -> None:
        """Ends all calls. The next one connects again."""
        with LOCK:
            self.learn()
            connection, self.current = self.current, None
        if connection is not None:
            connection.close()

    def close(self) -> None:
        self.is_closed = True
        self.disconnect()


def _before_fork() -> None:
    LOCK.acquire()
    _pauses.extend(connection.pause() for link in list(_links) if (connection := link.current) is not None)


def _after_fork() -> None:
    _pauses.clear()
    LOCK.release()


def _in_child() -> None:
    for link in list(_links):
        link.learn()
        link.current, link._running = None, set()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)
