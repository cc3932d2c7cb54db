"""Blocks, their changes and entries, and the streams of each."""

from __future__ import annotations

import asyncio
import contextlib
import time
from dataclasses import dataclass, field
from typing import Any, Self, TypeVar

from . import _native
from .errors import BlocksError, QuorateError
from .link import Link
from .streams import Stream
from .transaction import Operation, Output, Result, SignedTransaction
from .trust import Header
from .unproven import COMPLETENESS

_Item = TypeVar("_Item")
_UNREACHABLE, _RETRY_DELAY_S = "Q0505", 0.2
# A stream that has stayed open for this long, at gateways that answer, has ended an outage.
_STEADY_S = 1.0


@dataclass(frozen=True)
class Change:
    """A change to a key. `value` is the new value, or `None` if the key was deleted or expired.

    `txid` identifies the committed transaction that made the change, and `index` is that
    transaction's zero-based position in the block. If the key expired, `expired` is true, `txid` is
    empty and `index` is -1. `unproven` is always empty.
    """

    key: bytes
    value: bytes | None
    txid: bytes
    index: int
    expired: bool = False
    unproven: list[str] = field(default_factory=list, compare=False, kw_only=True)


@dataclass(frozen=True)
class Entry:
    """An entry that a committed transaction appended to a topic.

    `place` is the entry's zero-based position in the topic. `txid`, `height` and `sender` are the id of the
    transaction, its block, and the key that signed it. `unproven` names the fields that are only a gateway's word.
    """

    topic: bytes
    place: int
    entry: bytes
    txid: bytes
    height: int = field(default=0, compare=False)
    sender: bytes = field(default=b"", compare=False)
    unproven: list[str] = field(default_factory=list, compare=False, kw_only=True)


@dataclass(frozen=True)
class Block:
    """A proven block. The members in `signers` have signed it. If it is empty, a later block has proven this one."""

    header: Header
    transactions: tuple[tuple[bytes, SignedTransaction, Result], ...]
    signers: tuple[int, ...]
    # The keys that expired between the previous block and this one. `Client.blocks` fills this in.
    expired: tuple[Change, ...] = ()

    def committed(self) -> list[tuple[int, bytes, Operation, Output]]:
        """The committed operations of the application `kv`, in order.

        Each item is a tuple: the transaction's position in the block, the transaction's id, the
        operation, and the operation's output.
        """
        return [
            (index, txid, operation, output)
            for index, (txid, signed, result) in enumerate(self.transactions)
            if result.kind == "committed" and signed.transaction.app == "kv"
            for operation, output in zip(
                _native.operations(signed.transaction.payload), _native.outputs(result.output), strict=False
            )
        ]

    def changes(self) -> list[Change]:
        """The keys that this block set or deleted, in order.

        If a transaction changes a key several times, only the last change counts. Keys that
        expired are not in this list; see `expired`.
        """
        return list(_native.changes_in(self))

    def appended(self) -> list[Entry]:
        """The entries that this block appended to topics, in order."""
        senders = {txid: signed.transaction.sender for txid, signed, _ in self.transactions}
        return [Entry(*entry, self.header.height, senders[entry[3]]) for entry in _native.entries_in(self)]


class Following(Stream[_Item]):
    """A stream that follows the blocks from `start` on, or else from the next new one."""

    def __init__(self, link: Link, start: int | None) -> None:
        super().__init__(link)
        self._start = start
        # When the latest outage began, and since when the gateways answer again.
        self._down_at: float | None = None
        self._up_at = float("inf")

    async def _outlasts(self, error: Exception) -> bool:
        """All gateways can fail briefly at once, as when the members change. So this waits for the client's timeout."""
        if not isinstance(error, BlocksError) or error.code != _UNREACHABLE:
            return False
        now, up_at, self._up_at = time.monotonic(), self._up_at, float("inf")
        if self._down_at is None or now > up_at + _STEADY_S:
            self._down_at = now
        if now >= self._down_at + self._link.options.timeout:
            self._down_at = None
            return False
        if self._link.blocks:
            time.sleep(_RETRY_DELAY_S)
        else:
            await asyncio.sleep(_RETRY_DELAY_S)
        with contextlib.suppress(QuorateError):
            await self._link.result(_native.newest(self._link.connection))
            self._up_at = time.monotonic()
        return True

    async def __anext__(self) -> _Item:
        item = await super().__anext__()
        self._down_at = None
        return item

    async def _prepare(self) -> None:
        if self._start is None:
            newest = await self._link.result(_native.newest(self._link.connection))
            self._start = self._start or newest + 1

    async def begin(self) -> Self:
        """Chooses the block at which the stream starts, and begins to read it."""
        await self._ask()
        return self

    def close(self) -> None:
        """Closes the stream. The next call of `anext` opens it again at the same place."""
        self._release()


class _Watch(Following[_Item]):
    def __init__(self, link: Link, start: int | None, is_proven: bool) -> None:
        super().__init__(link, start)
        self._is_proven = is_proven

    def _accept(self, page: Any) -> None:
        items, self._start = page
        self._found.extend(items)


class _WithExpiries(_Watch[_Item]):
    @property
    def unproven(self) -> list[str]:
        """`["completeness"]` with the guarantee `proven`, which shows no expiries."""
        return [COMPLETENESS] if self._is_proven else []


class Blocks(_WithExpiries[Block]):
    """A stream of blocks without gaps or repetitions, whatever the gateways do. Use `async for`.

    The client checks that each block links to the previous one, and that a quorum signed the block
    or a later one. If a wait is cancelled, no block is lost. If a gateway falls behind the others,
    the client moves to a faster one within seconds.
    """

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.blocks(connection, self._start or 1, self._is_proven)


class Changes(_WithExpiries[tuple[int, Change]]):
    """A stream of key changes, each with the height of its block. Use `async for`.

    Like `Blocks`, this stream has no gaps or repetitions. After a `BlocksError`, the caller can
    keep reading from it.
    """

    def __init__(self, link: Link, contract: str | None, prefix: bytes, start: int | None, is_proven: bool) -> None:
        super().__init__(link, start, is_proven)
        self._contract, self._prefix = contract, prefix

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.watch(connection, self._contract, self._prefix, self._start or 1, self._is_proven)


class Appends(_Watch[Entry]):
    """A stream of a topic's new entries, without gaps or repetitions. Use `async for`.

    After a `BlocksError`, the caller can keep reading from it.
    """

    def __init__(self, link: Link, topic: bytes, start: int | None, is_proven: bool) -> None:
        super().__init__(link, start, is_proven)
        self._topic = topic

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.appends(connection, self._topic, self._start or 1, self._is_proven)


class Entries(Stream[Entry]):
    """The entries that a topic has when the iteration begins. Use `async for`.

    After an error or a cancelled wait, it is safe to continue the iteration.
    """

    def __init__(self, link: Link, topic: bytes, start: int, authors: bool) -> None:
        super().__init__(link)
        self._topic, self._start, self._authors = topic, start, authors

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.entries(connection, self._topic, self._start, self._authors)

    def _accept(self, page: tuple[Entry, ...]) -> None:
        self._start, self._is_over = self._start + len(page), not page
        self._found.extend(page)
