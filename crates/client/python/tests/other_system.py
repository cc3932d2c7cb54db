"""Runs a scenario on Linux as if on Windows or macOS: `python other_system.py PLATFORM SCENARIO DIRECTORY`.

`PLATFORM` is a value of `sys.platform`, and `DIRECTORY` is that of a testnet.
"""

from __future__ import annotations

import _thread
import asyncio
import errno
import fcntl
import importlib
import json
import os
import select
import signal
import socket
import sys
import tempfile
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path

import pytest

# On Linux, these packages need the names that this program hides.
_DEPENDENCIES = "grpc.aio nacl.signing google.protobuf.descriptor_pool importlib.resources secrets ssl statistics"
_NOT_ON_MACOS = {os: "O_DIRECT O_TMPFILE fdatasync pipe2 sched_getaffinity", select: "epoll", time: "CLOCK_BOOTTIME"}
_NOT_ON_WINDOWS = {
    os: "fork register_at_fork fchmod getuid geteuid uname pread pwrite O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK",
    select: "poll",
    signal: "SIGALRM SIGHUP SIGKILL SIGPIPE alarm pthread_sigmask",
    socket: "AF_UNIX",
    time: "CLOCK_MONOTONIC clock_gettime",
}
PLATFORM, SCENARIO, NET = sys.argv[1], sys.argv[2], Path(sys.argv[3])
_locked: set[int] = set()
_full_syncs: list[int] = []


def _locking(descriptor: int, mode: int, length: int) -> None:
    """Stands in for `msvcrt.locking`, which applies to the bytes at the file's position."""
    assert (os.lseek(descriptor, 0, os.SEEK_CUR), length) == (0, 1)
    try:
        fcntl.flock(descriptor, {0: fcntl.LOCK_UN, 2: fcntl.LOCK_EX | fcntl.LOCK_NB}[mode])
    except BlockingIOError:
        raise PermissionError(errno.EACCES, "Permission denied") from None
    (_locked.add if mode else _locked.remove)(descriptor)


def _pretend() -> None:
    for name in _DEPENDENCIES.split():
        importlib.import_module(name)
    # So does asyncio, for the pair of sockets that wakes its loop.
    socket.socketpair = partial(socket.socketpair, socket.AF_UNIX)
    for missing in (_NOT_ON_MACOS, _NOT_ON_WINDOWS) if PLATFORM == "win32" else (_NOT_ON_MACOS,):
        for module, names in missing.items():
            for name in names.split():
                delattr(module, name)
    if PLATFORM == "win32":
        sys.modules.update(dict.fromkeys(("fcntl", "grp", "pwd", "resource", "termios")))
        sys.modules["msvcrt"] = types.SimpleNamespace(locking=_locking, LK_UNLCK=0, LK_NBLCK=2)
        os.O_BINARY = 0
    else:
        fcntl.F_FULLFSYNC, fcntl.fcntl = 51, lambda descriptor, command: _full_syncs.append(command)
    sys.platform = PLATFORM


_pretend()

from quorate_client import Client, Key, LeaseLostError, SignerError, system  # noqa: E402
from quorate_client.agent import AgentKey  # noqa: E402


def _client(**options: object) -> Client:
    return Client(NET / "genesis.toml", key=NET / "keys" / "client.pem", **options)


def clients_share_a_session() -> None:
    with tempfile.TemporaryDirectory() as sessions, _client(sessions=sessions) as one, _client(sessions=sessions) as other:
        one.put("by", "one").committed()
        [file] = Path(sessions).glob("*.json")
        with ThreadPoolExecutor() as pool:
            with system.open_locked(file):
                second = pool.submit(other.put, "by", "other")
                assert not wait([second], timeout=0.5).done
                assert json.loads(file.read_bytes())["next"] == 1, "the second client has ignored the lock"
            second.result().committed()
        assert one.value("by") == b"other" and json.loads(file.read_bytes())["next"] == 2
        assert not one.session.pending() and not _locked
        assert bool(_full_syncs) == (PLATFORM == "darwin")


def a_file_in_use_loses_no_outcome() -> None:
    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(errno.EACCES, "The process cannot access the file because it is being used by another process")

    with tempfile.TemporaryDirectory() as sessions, _client(sessions=sessions) as client, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "unlink", refuse)
        client.put("in", "use").committed()


def an_agent_is_refused_with_advice() -> None:
    key = AgentKey(NET / "agent.sock", Key.generate().public)
    with pytest.raises(SignerError, match=r"agent\.sock .* no Unix sockets on Windows.*: use a key file"):
        key.sign(b"message")


def ctrl_c_ends_a_wait() -> None:
    # A script's background job starts with this signal ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with _client() as client, pytest.raises(KeyboardInterrupt):
        # As on Windows, this interrupt does not wake a thread that waits for a lock.
        threading.Timer(0.5, _thread.interrupt_main).start()
        next(client.watch("never written"))


def a_lease_follows_the_wall_clock() -> None:
    right, wrong_by = time.time, 0.0
    time.time = lambda: right() + wrong_by
    with _client() as client:
        with pytest.raises(LeaseLostError), client.lock(f"{PLATFORM}/forward", lasts=600) as held:
            until = held.until
            wrong_by = 100
            assert held.until == pytest.approx(until - 100, abs=5)
            wrong_by = 0
            assert held.until == pytest.approx(until - 100, abs=5), "a clock that is set back lengthens the lease"
            wrong_by = 400
            assert not held.holds()
            wrong_by = 0
            assert not held.holds()
        with pytest.raises(LeaseLostError), client.lock(f"{PLATFORM}/back", lasts=600) as held:
            # Neither the body nor the task that renews looks at the lease between the two jumps.
            client._loop.run(asyncio.sleep(0.1))
            wrong_by = -600
            client._loop.run(asyncio.sleep(0.5))
            wrong_by = 0
            assert not held.holds(), "a clock that was set back hides the suspension"


globals()[SCENARIO]()
