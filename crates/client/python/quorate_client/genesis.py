"""The genesis file: the first members, the parameters, and the id of the ledger."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from . import _native
from .errors import QuorateError
from .files import read_text, text_from


class GenesisError(QuorateError, ValueError):
    """Why a file is not a valid genesis."""

    code = "Q0103"


@dataclass(frozen=True)
class Member:
    """A member of the ledger, with its keys and addresses.

    No signature covers the addresses, so they are only hints about where to find the member.
    """

    name: str
    vote: bytes
    transport: bytes
    store: bytes | None = None
    peer: str = ""
    api: str = ""


@dataclass(frozen=True)
class Genesis:
    """A validated genesis file: the initial members and the parameters of a ledger."""

    name: str
    ledger: bytes
    members: tuple[Member, ...]
    faults: int
    checkpoint_every: int
    window: int
    max_transaction_bytes: int
    session_window: int
    max_validity_ms: int
    evict_after_ms: int
    max_clock_skew_ms: int
    private: bool = False
    registry: Literal["closed", "open", "private"] = "closed"
    app: str = "kv"
    # Whether an epoch with exactly two members is a pair of a primary and a standby.
    standby: bool = False
    format: int = 1
    # The version of the rules with which the ledger begins.
    rules: int = 1

    def _known(self) -> _native.Root:
        """The whole genesis, of which the fields show only a part."""
        if (root := vars(self).get("_root")) is None:
            raise GenesisError("a genesis must come from its file, unchanged: call `Genesis.read` or `Genesis.parse`")
        assert isinstance(root, _native.Root)
        return root

    @classmethod
    def _of_root(cls, root: _native.Root) -> Genesis:
        fields = root.genesis()
        genesis = cls(**fields, private=fields["registry"] == "private")
        vars(genesis)["_root"] = root
        return genesis

    @property
    def makes_block_1(self) -> bool:
        """Whether the ledger makes block 1 without waiting for a transaction. Clients then wait for that block (M9)."""
        return self._known().makes_block_1()

    def remembers(self, valid_until_ms: int, time_ms: int) -> bool:
        """Whether the ledger is certain to still remember at `time_ms` that a transaction executed.

        `valid_until_ms` is the transaction's expiry time. The ledger records each execution in the
        sender's session. When the ledger removes an idle session, it forgets those executions.
        """
        return self._known().remembers(valid_until_ms, time_ms)

    def excludes(self, valid_until_ms: int, used_at_ms: int) -> bool:
        """Whether a transaction is certain never to execute, because another one took its number.

        The first transaction expires at `valid_until_ms`. The other one has the same session and
        number, and executed at the ledger time `used_at_ms`.
        """
        return self._known().excludes(valid_until_ms, used_at_ms)

    @classmethod
    def read(cls, path: str | Path) -> Genesis:
        """Reads a genesis file. Accepts UTF-8 or UTF-16, a byte-order mark, and Windows line endings."""
        text = read_text(path, GenesisError)
        try:
            return cls.parse(text)
        except GenesisError as error:
            raise GenesisError(f"{path}: {error}") from None

    @classmethod
    def parse(cls, text: str | bytes) -> Genesis:
        """Reads the text of a genesis file."""
        return cls._of_root(_native.Root(text_from(text, GenesisError), ()))
