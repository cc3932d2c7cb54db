"""The calls that differ between Linux, macOS and Windows."""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any

if sys.platform == "win32":
    import msvcrt

    _LOCK_RETRY_S, _SIGNAL_CHECK_S = 0.002, 0.1

    @contextlib.contextmanager
    def open_locked(path: Path) -> Iterator[int]:
        """Opens or creates a file, and waits until no other holder has it locked. A crash releases the lock."""
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_BINARY, 0o644)
        try:
            # The lock covers the first byte, which need not exist. `LK_LOCK` would try only once a
            # second, and give up after ten attempts.
            while True:
                try:
                    msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
                    break
                except PermissionError:
                    time.sleep(_LOCK_RETRY_S)
            try:
                yield descriptor
            finally:
                # Windows may take its time to release the lock of a closed file.
                os.lseek(descriptor, 0, os.SEEK_SET)
                msvcrt.locking(descriptor, msvcrt.LK_UNLCK, 1)
        finally:
            os.close(descriptor)

    def discard(path: Path) -> None:
        """Deletes a file if it exists. The file stays if another process has it open."""
        with contextlib.suppress(PermissionError):
            path.unlink(missing_ok=True)

    def wait_for(future: Future[Any]) -> None:
        """Waits until `future` is done. On Windows, Ctrl-C cannot interrupt a wait, so this function makes short ones."""
        while not future.done():
            with contextlib.suppress(TimeoutError):
                Future.exception(future, _SIGNAL_CHECK_S)

    def around_forks(before: Callable[[], None], in_parent: Callable[[], None], in_child: Callable[[], None]) -> None:
        """Does nothing, since Windows cannot fork."""

    def connect_unix(path: Path, timeout: float) -> socket.socket:
        raise OSError(
            "Python has no Unix sockets on Windows, so it cannot reach an SSH agent: "
            "use a key file that holds the key, pass a `Signer` of your own, or run the program in WSL"
        )

    def clock_with_suspensions() -> float:
        return time.time()

else:
    import fcntl

    @contextlib.contextmanager
    def open_locked(path: Path) -> Iterator[int]:
        """Opens or creates a file, and waits until no other holder has it locked. A crash releases the lock."""
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o644)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            yield descriptor
        finally:
            os.close(descriptor)

    def discard(path: Path) -> None:
        """Deletes a file if it exists."""
        path.unlink(missing_ok=True)

    def wait_for(future: Future[Any]) -> None:
        """Waits until `future` is done. Ctrl-C interrupts the wait."""
        Future.exception(future)

    def around_forks(before: Callable[[], None], in_parent: Callable[[], None], in_child: Callable[[], None]) -> None:
        """Registers the functions to call before and after each fork."""
        os.register_at_fork(before=before, after_in_parent=in_parent, after_in_child=in_child)

    def connect_unix(path: Path, timeout: float) -> socket.socket:
        """Connects to the Unix socket at `path`."""
        link = socket.socket(socket.AF_UNIX)
        try:
            # With Python's own timeout, `connect` would not wait for room in the listener's backlog.
            microseconds = max(int(timeout * 1e6), 1)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", *divmod(microseconds, 10**6)))
            link.connect(str(path))
        except BaseException:
            link.close()
            raise
        return link

    def clock_with_suspensions() -> float:
        """Reads a clock that keeps running while the machine is suspended. Except on Linux, that is the wall clock."""
        clock = getattr(time, "CLOCK_BOOTTIME", None)
        return time.time() if clock is None else time.clock_gettime(clock)


def sync(descriptor: int) -> None:
    """Makes a file's contents durable."""
    if sys.platform == "darwin":
        # On macOS, `fsync` leaves the data in the drive's cache. But some file systems offer nothing else.
        with contextlib.suppress(OSError):
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return
    os.fsync(descriptor)


def thread_names() -> dict[str, str]:
    """The names of all threads of this process, by id, including those of C libraries. Only Linux lists them."""
    found = {}
    for task in Path("/proc/self/task").glob("*"):
        with contextlib.suppress(OSError):
            found[task.name] = (task / "comm").read_text(errors="replace")
    return found
