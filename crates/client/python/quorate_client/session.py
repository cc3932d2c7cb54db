"""Sessions: they give each transaction a number that no other transaction uses.

A session can be kept in a directory. Then it survives the process, and the `quorate` command and
other programs can share it. The client then syncs each number to disk before using it.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from . import _native
from .checks import check_number, transaction_id
from .errors import QuorateError
from .transaction import SignedTransaction


class SessionError(QuorateError, ValueError):
    """Why a session file cannot be used."""

    code = "Q0106"


class Session:
    """Numbers transactions. A client's session is in its directory `sessions`, if it has one, and else only in memory."""

    def __init__(self) -> None:
        # A forked child gets a session of its own, so that it and its parent never take the same number.
        own: dict[int, _native.Session] = {}
        self._get: Callable[[], _native.Session] = lambda: own.setdefault(os.getpid(), _native.Session(None))

    def take(self) -> tuple[int, int]:
        """Takes the next unused number. Returns the id of the session, and the number."""
        return self._get().take()

    def renew(self, full: int) -> None:
        """Starts a new session, because the ledger accepts no more numbers in the old one.

        `full` is the id of the old session. Does nothing if that session has already been replaced.
        """
        check_number(full, "the session")
        self._get().renew(full)

    def keep(self, signed: SignedTransaction) -> None:
        """Stores a transaction until its outcome is known."""
        self._get().keep(signed)

    def forget(self, txid: bytes) -> None:
        """Deletes a stored transaction whose outcome is known."""
        self._get().forget(transaction_id(txid))

    def pending(self) -> list[SignedTransaction]:
        """The stored transactions without a known outcome."""
        return list(self._get().pending())
