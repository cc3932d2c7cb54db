"""Lets a program fork after it has created clients, as gunicorn and multiprocessing do.

If a process forks while gRPC is running, gRPC calls in the child hang for ever. So this module
stops gRPC before each fork: every idle `Client` closes its connections. Parent and child each
reconnect on their next call.

gRPC cannot be stopped while an `AsyncClient` is open or a call is in progress. If the process forks
then, every client in the child raises an exception immediately instead of hanging.
"""

from __future__ import annotations

import gc
import threading
import time
from typing import Protocol
from weakref import WeakSet

from . import system
from .errors import ClientError


class _Suspendable(Protocol):
    def suspend(self) -> bool:
        """Closes all connections and stops the client's thread. Returns false and does nothing if a call is running."""


# Held during a fork, so that no client opens a connection meanwhile.
LOCK = threading.RLock()
_clients: WeakSet[_Suspendable] = WeakSet()
# `_runs`: whether gRPC is running during the current fork. `_ran`: whether gRPC was running during
# the fork that created this process.
_runs = _ran = False
# How the names of the threads of gRPC's C++ core begin, and how long they get to end.
_CORE_THREADS = ("event_engine", "lifeguard", "grpc_")
_CORE_TIMEOUT_S = 5.0
# Threads of the core that did not end in that time. The program itself must be using gRPC.
_lasting: set[str] = set()


def watch(client: _Suspendable) -> None:
    """Registers `client`, so that its connections are closed before each fork."""
    with LOCK:
        _clients.add(client)


def is_usable() -> bool:
    """Whether gRPC can work in this process."""
    return not _ran


def check() -> None:
    """Raises `ClientError` if gRPC cannot work in this process."""
    if not is_usable():
        raise ClientError(
            "this process was forked while gRPC was running, so gRPC cannot work in it: fork while no call is running "
            "and no AsyncClient is open, or start the process with the method 'spawn'"
        )


def _is_running() -> bool:
    """Whether gRPC is running. Looks for the polling thread that gRPC starts for asyncio."""
    return any("_poll_wrapper" in thread.name for thread in threading.enumerate())


def _core_threads() -> set[str]:
    """The ids of the threads of gRPC's core. Only Linux lists them."""
    return {thread for thread, name in system.thread_names().items() if name.startswith(_CORE_THREADS)}


def _await_core() -> None:
    """Waits until gRPC's core has stopped, which it does in the background after its last connection closes.

    A child that is forked earlier inherits locks that nobody will release.
    """
    end = time.monotonic() + _CORE_TIMEOUT_S
    while (threads := _core_threads()) and not threads & _lasting:
        if time.monotonic() > end:
            _lasting.update(threads)
        time.sleep(0.001)


def _before() -> None:
    global _runs
    LOCK.acquire()
    suspended = [client.suspend() for client in list(_clients)]
    if suspended and all(suspended) and _is_running():
        # An exception and its traceback can form a reference cycle that holds a closed connection.
        # That connection keeps gRPC running until the garbage collector frees the cycle.
        gc.collect()
    _runs = not all(suspended) or _is_running()
    if not _runs:
        _await_core()


def _in_parent() -> None:
    LOCK.release()


def _in_child() -> None:
    global _ran
    _ran = _ran or _runs
    LOCK.release()


system.around_forks(_before, _in_parent, _in_child)
