"""Sessions: they give each transaction a number that no other transaction uses.

A session can be kept in a directory. Then it survives the process, and the `quorate` command and
other programs can share it. The client then syncs each number to disk before using it.
"""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import itertools
import json
import os
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from . import system
from .errors import QuorateError
from .transaction import SignedTransaction, Transaction


class SessionError(QuorateError, ValueError):
    """Why a session file cannot be used."""

    code = "Q0106"


class Session:
    """A session that is kept only in memory."""

    def __init__(self) -> None:
        self._id, self._next, self._process = secrets.randbits(64), 0, os.getpid()

    def take(self) -> tuple[int, int]:
        """Takes the next unused number. Returns the id of the session, and the number."""
        if self._process != os.getpid():
            # This process is a forked child, and its parent keeps using the session. Start a new
            # session, so that the two never take the same number.
            self._id, self._next, self._process = secrets.randbits(64), 0, os.getpid()
        number, self._next = self._next, self._next + 1
        return self._id, number

    def renew(self, full: int) -> None:
        """Starts a new session, because the ledger accepts no more numbers in the old one.

        `full` is the id of the old session. Does nothing if that session has already been replaced.
        """
        if self._id == full:
            self._id, self._next = secrets.randbits(64), 0

    def keep(self, signed: SignedTransaction) -> None:
        """Stores a transaction until its outcome is known."""

    def forget(self, txid: bytes) -> None:
        """Deletes a stored transaction whose outcome is known."""

    def pending(self) -> list[SignedTransaction]:
        """The stored transactions without a known outcome."""
        return []


class StoredSession(Session):
    """The session of one sender on one ledger, stored in a directory. The directory is created if it is missing."""

    def __init__(self, directory: str | Path, ledger: bytes, sender: bytes) -> None:
        self._directory = Path(directory)
        self._directory.mkdir(parents=True, exist_ok=True)
        self._path = self._directory / f"{ledger.hex()[:16]}-{sender.hex()[:16]}.json"
        self._owner = {"format": 1, "ledger": ledger.hex(), "sender": sender.hex()}
        self._update(lambda stored: None)

    def _update(self, change: Callable[[dict[str, Any]], None]) -> tuple[int, int]:
        """Locks the session file, applies `change` to its contents, and makes the result durable.

        Returns the session id and the next number as they were before the change.
        """
        with system.open_locked(self._path) as descriptor, open(descriptor, "r+", encoding="utf-8", closefd=False) as file:
            text = file.read()
            try:
                fresh = {**self._owner, "session": secrets.randbits(64), "next": 0}
                stored: dict[str, Any] = json.loads(text) if text else fresh
                before = int(stored["session"]), int(stored["next"])
            except (ValueError, KeyError, TypeError) as error:
                raise SessionError(f"{self._path} is not a session file: {error}") from error
            if any(stored.get(name) != value for name, value in self._owner.items()):
                raise SessionError(f"{self._path} belongs to another ledger or key")
            change(stored)
            new = json.dumps(stored, separators=(",", ":"))
            if new != text:
                file.seek(0)
                file.write(new)
                file.truncate()
                file.flush()
                system.sync(file.fileno())
            return before

    def take(self) -> tuple[int, int]:
        def next_one(stored: dict[str, Any]) -> None:
            stored["next"] += 1

        return self._update(next_one)

    def renew(self, full: int) -> None:
        def new_one(stored: dict[str, Any]) -> None:
            if stored["session"] == full:
                stored.update(session=secrets.randbits(64), next=0)

        self._update(new_one)

    def _file(self, txid: bytes) -> Path:
        return self._directory / "pending" / f"{txid.hex()}.tx"

    def keep(self, signed: SignedTransaction) -> None:
        path = self._file(signed.transaction.id)
        path.parent.mkdir(exist_ok=True)
        with path.open("w", encoding="ascii") as file:
            file.write((signed.transaction.signed_bytes() + signed.signature).hex())
            file.flush()
            system.sync(file.fileno())

    def forget(self, txid: bytes) -> None:
        system.discard(self._file(txid))

    def pending(self) -> list[SignedTransaction]:
        """The stored transactions of this ledger and sender.

        Other senders may share the directory.
        """
        found = []
        for path in sorted((self._directory / "pending").glob("*.tx")):
            try:
                data = bytes.fromhex(path.read_text(encoding="ascii").strip())
                signed = SignedTransaction(Transaction.from_signed_bytes(data[:-64]), data[-64:])
            except (OSError, ValueError):
                # It is safe to skip an unreadable file. Either another process has just deleted it,
                # or a process crashed while writing it and so never sent the transaction.
                continue
            inner = signed.transaction
            if (inner.ledger.hex(), inner.sender.hex()) == (self._owner["ledger"], self._owner["sender"]):
                found.append(signed)
        return found


class SessionWindow:
    """Tracks a session's window: the range of transaction numbers that the ledger accepts.

    The window starts at the lowest unused number, and gateways refuse numbers above the window. A
    number stays unused until its transaction executes, so a transaction in flight keeps the window
    from moving past it. The client therefore delays each transaction until its number fits in the
    window.

    A number stays unused for ever if, for example, its transaction is signed but never sent. The
    window cannot move past that gap, so the session is blocked permanently. The client then needs a
    new session.
    """

    def __init__(self, window: int) -> None:
        self._window, self._moved = window, asyncio.Event()
        self._in_flight: dict[tuple[bytes, int], list[int]] = {}
        # For each session, the numbers that this client has assigned to transactions. A number
        # stays here until the client learns that the ledger has executed a transaction with it.
        self._taken: dict[tuple[bytes, int], list[int]] = {}
        # For each session, the first number above its window, as of the last query to the gateways.
        self._open: dict[int, int] = {}
        self._blocked: set[int] = set()
        self._looking = asyncio.Lock()

    def on_another_loop(self) -> SessionWindow:
        """Returns a copy for another event loop. The copy has no transactions in flight."""
        copy = SessionWindow(self._window)
        copy._taken = self._taken
        return copy

    def take(self, transaction: Transaction) -> None:
        """Records the transaction's number, so that `has_gap` notices if the transaction is never sent."""
        bisect.insort(self._taken.setdefault((transaction.sender, transaction.session), []), transaction.number)

    def forget(self, transaction: Transaction) -> None:
        """Stops tracking the transaction's number. Call this once the ledger has used the number."""
        numbers = self._taken.get((transaction.sender, transaction.session), [])
        with contextlib.suppress(ValueError):
            numbers.remove(transaction.number)

    def has_gap(self, sender: bytes, session: int, number: int) -> bool:
        """Whether the ledger would refuse `number` because this client has left a much lower number unused.

        That happens if the client assigned the lower number to a transaction that has not executed
        and is not in flight.
        """
        in_flight = self._in_flight.get((sender, session), [])
        too_low = itertools.takewhile(lambda taken: number >= taken + self._window, self._taken.get((sender, session), []))
        return any(taken not in in_flight for taken in too_low)

    async def is_blocked(self, sender: bytes, session: int, number: int, find_low: Callable[[], Awaitable[int | None]]) -> bool:
        """Whether the ledger would refuse `number` because another process has left a much lower number unused.

        `find_low` asks the gateways for the lowest unused number of the session. The answer is
        cached, so one call covers many numbers.
        """
        async with self._looking:
            if number < self._open.get(session, self._window) or session in self._blocked:
                return session in self._blocked
            # The session is not blocked if its lowest unused number belongs to a transaction in
            # flight. The ledger will soon execute that transaction, and until then `enter` delays
            # the transactions that are too far ahead.
            lowest_in_flight = self._in_flight.get((sender, session), [number])[0]
            low = await find_low()
            if low is None:
                return False
            self._open[session] = low + self._window
            if number >= low + self._window and low < lowest_in_flight:
                self._blocked.add(session)
            return session in self._blocked

    @asynccontextmanager
    async def enter(self, transaction: Transaction) -> AsyncIterator[None]:
        """Waits until the transaction's number is in the session's window.

        The transaction counts as in flight until the `async with` block ends.
        """
        session, number = (transaction.sender, transaction.session), transaction.number
        numbers = self._in_flight.setdefault(session, [])
        bisect.insort(numbers, number)
        try:
            while number >= numbers[0] + self._window:
                await self._moved.wait()
            yield
        finally:
            place = bisect.bisect_left(numbers, number)
            del numbers[place]
            if not numbers:
                del self._in_flight[session]
            if place == 0:
                self._moved.set()
                self._moved = asyncio.Event()

    # `turn` is the name that `enter` had in the first release.
    turn = enter


# `Turns` is the name that `SessionWindow` had in the first release.
Turns = SessionWindow
