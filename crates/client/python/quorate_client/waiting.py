"""Waits for the calls of the Rust client, in a thread or in an event loop.

Each method of the clients is written once, as a coroutine. In a `Client`, it blocks wherever it would await, so
`run` finishes it without an event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import threading
from collections.abc import Coroutine, Iterable
from typing import Any, TypeVar, cast

from . import _native
from .errors import ClientError

_Found = TypeVar("_Found")


class _Thread(threading.local):
    runs_callbacks = False


THREAD = _Thread()


def check_may_wait() -> None:
    if THREAD.runs_callbacks:
        raise ClientError("a callback cannot wait for the client, whose thread it runs on: pass the work to another thread")


def run(work: Coroutine[Any, Any, _Found]) -> _Found:
    """Finishes a coroutine of a blocking client."""
    try:
        work.send(None)
    except StopIteration as end:
        return cast(_Found, end.value)
    raise AssertionError("a blocking client has awaited")


def block(call: _native.Call[_Found]) -> _Found:
    """Waits in this thread. Ctrl-C ends the call."""
    try:
        call.wait()
    except BaseException:
        call.cancel()
        raise
    return call.result()


def wake(futures: Iterable[asyncio.Future[None]]) -> None:
    """Resolves futures from another thread, with one turn of each event loop."""
    of_loop: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
    for future in futures:
        of_loop.setdefault(future.get_loop(), []).append(future)
    for loop, some in of_loop.items():
        with contextlib.suppress(RuntimeError):  # The loop was closed.
            loop.call_soon_threadsafe(_resolve, some)


def _resolve(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


class _Dispatcher:
    """A thread that tells event loops which of their calls have ended."""

    def __init__(self) -> None:
        self._mailbox, self._numbers = _native.Mailbox(), itertools.count()
        self._waiting: dict[int, asyncio.Future[None]] = {}
        threading.Thread(target=self._serve, name="quorate-asyncio", daemon=True).start()

    def _serve(self) -> None:
        while True:
            wake(future for number in self._mailbox.take() if (future := self._waiting.pop(number, None)) is not None)

    async def ended(self, call: _native.Call[Any]) -> None:
        number = next(self._numbers)
        future = self._waiting[number] = asyncio.get_running_loop().create_future()
        call.notify(self._mailbox, number)
        try:
            await future
        except asyncio.CancelledError:
            # A stream's call may outlast any number of waits.
            self._waiting.pop(number, None)
            call.forget(number)
            raise


_dispatchers: list[_Dispatcher] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_dispatchers.clear)


def ended(call: _native.Call[Any]) -> Coroutine[Any, Any, None]:
    if not _dispatchers:
        _dispatchers.append(_Dispatcher())
    return _dispatchers[0].ended(call)
