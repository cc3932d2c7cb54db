"""Reading a ledger through gateways that may lie.

Reading needs no key, unless the ledger is private.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from . import _native
from .blocks import Appends, Block, Blocks, Changes, Entries, Entry
from .checks import as_bytes, check_number, counted, is_local, is_proven, key_bytes, time_limit, topic_bytes
from .errors import InputError
from .link import Link
from .listing import Items, Listing, items_of, listing_of
from .proofs import Expiry, StateProof
from .transaction import SignedTransaction
from .trust import Trust
from .unproven import Statuses
from .values import Guarantee, ListGuarantee, LocalValue, ProvenValue, WatchGuarantee


class Reading:
    """Asks gateways, and checks their answers against the genesis."""

    def __init__(self, link: Link) -> None:
        self._link = link

    @property
    def trust(self) -> Trust:
        """The trust root for verifying answers: the genesis, and the members of later epochs."""
        return self._link.trust

    @property
    def endpoints(self) -> list[str]:
        """The addresses to which reads and writes go now. They change with the members."""
        return [url.removeprefix("http://") for url in self._link.learn().endpoints]

    def now(self) -> float:
        """The current Unix time in seconds.

        The client corrects the local clock by the times that the gateways reported, but only if at
        least a quorum of gateways reported a time.
        """
        return time.time() + (connection.clock_ahead_ms() / 1_000 if (connection := self._link.current) else 0)

    async def status(self) -> Statuses:
        """The status that each gateway reports, or a text that says why it does not answer."""
        found = await self._link.result(_native.status(self._link.connection))
        return Statuses((url.removeprefix("http://"), status) for url, status in found)

    async def value(self, key: str | bytes, guarantee: Guarantee = "current") -> bytes | None:
        """The value of a key; `None` if the key is absent.

        By default the read is linearizable and proven, like a call to `get_current`. To also learn
        when the key was set, use `get_current`, `get_proven` or `get_local`.
        """
        if guarantee == "current":
            return await self._link.result(_native.value(self._link.connection, key_bytes(key)))
        if guarantee == "proven":
            return (await self.get_proven(key)).value
        if guarantee == "local":
            return (await self.get_local(key)).value
        raise InputError(f"the guarantee must be 'current', 'proven' or 'local', not {guarantee!r}")

    async def keys(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "current") -> Listing[bytes]:
        """All keys with this prefix, in order. See `items` for what the list guarantees."""
        asked = as_bytes(prefix, "the prefix"), is_local(guarantee)
        return listing_of(await self._link.result(_native.keys(self._link.connection, *asked)))

    async def items(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "current") -> Items:
        """All keys with this prefix and their values, in the order of the keys.

        The list is the state after the block at its `height`, and includes every write that was acknowledged
        before this call. f + 1 members sign it, so no key is false or missing. Without a quorum, the call
        raises `TooOldError`.

        guarantee: `local` takes one gateway's word. That needs no quorum, but the list may be old or false.
        `agreed` is another name for the default.
        """
        asked = as_bytes(prefix, "the prefix"), is_local(guarantee)
        return items_of(await self._link.result(_native.items(self._link.connection, *asked)))

    async def topics(self, prefix: str | bytes = b"", *, guarantee: ListGuarantee = "current") -> Listing[bytes]:
        """The names of all topics with this prefix, in order. See `items` for what the list guarantees."""
        asked = as_bytes(prefix, "the prefix"), is_local(guarantee)
        return listing_of(await self._link.result(_native.topics(self._link.connection, *asked)))

    async def entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> list[Entry]:
        """Returns the entries of `iter_entries` as a list, which may be empty."""
        return [entry async for entry in self.iter_entries(topic, start, authors=authors)]

    def iter_entries(self, topic: str | bytes, start: int = 0, *, authors: bool = True) -> Entries:
        """Streams a topic's entries from index `start` on, in constant memory.

        The stream includes every entry that was acknowledged before this call, and proves all fields
        of each entry. If the gateways have pruned an entry, the stream raises `RemovedError`.

        With `authors=False`, an entry's `unproven` may name `txid`, `height` and `sender`. The topic's hash then
        proves the entry, which needs the earlier entries too.
        """
        check_number(start, "the first index")
        return Entries(self._link, topic_bytes(topic), start, bool(authors))

    async def get_local(self, key: str | bytes) -> LocalValue:
        """Reads a key from the first node that answers.

        The node may be behind, and it may lie.
        """
        return await self._link.result(_native.get_local(self._link.connection, key_bytes(key)))

    async def get_proven(
        self, key: str | bytes, *, at_least: int = 0, max_age: float | None = None, wait: float = 0.5
    ) -> ProvenValue:
        """Reads a key as of a certified block, with a proof of the key's value or of its absence.

        The read submits no transaction.

        The block's height is at least `at_least`. Its age, measured by the local clock, is at most
        `max_age` seconds. A gateway waits up to `wait` seconds for such a block. If there is none,
        this method raises `TooOldError`.

        An idle ledger makes no blocks, so even its newest block can be older than `max_age`. In
        that case, this method falls back to `get_current`.
        """
        check_number(at_least, "at_least")
        limits = time_limit(max_age, "max_age"), time_limit(wait, "the wait") or 0.0
        return await self._link.result(_native.get_proven(self._link.connection, key_bytes(key), at_least, *limits))

    async def get_current(self, key: str | bytes) -> ProvenValue:
        """Reads a key from a state that includes every write acknowledged to any client before this call.

        The read is linearizable and proven, and submits no transaction. The client first asks a
        quorum of members which block they executed last, directly or through one correct
        gateway. In a pair, it must reach the primary's. Concurrent reads share one round of these questions.
        """
        return await self._link.result(_native.get_current(self._link.connection, key_bytes(key)))

    async def prove(self, key: str | bytes) -> StateProof:
        """Reads a key like `get_current`, and returns the proof of its value or absence, which you can save."""
        return await self._link.result(_native.prove(self._link.connection, None, key_bytes(key), False))

    async def prove_lease(self, name: str | bytes) -> StateProof:
        """Like `prove`, for who holds a lease."""
        return await self._link.result(_native.prove(self._link.connection, None, as_bytes(name, "the name"), True))

    async def names(self, keys: Iterable[bytes]) -> dict[bytes, str]:
        """Looks up the name under which the ledger registers each of the public `keys`.

        The result includes replaced and removed keys, but not keys that never had a name.
        """
        return dict(await self._link.result(_native.names(self._link.connection, keys)))

    async def expiry(self, signed: SignedTransaction) -> Expiry:
        """Proves that a transaction expired without being executed, and never will be executed.

        Raises `ProofError` if the state does not prove this, and `TooOldError` if no block has a
        time after `valid_until_ms` yet.
        """
        return await self._link.result(_native.expiry(self._link.connection, signed))

    async def block(self, height: int = 0) -> Block:
        """Reads one block, and proves it by its own certificate or by that of a later block.

        Height 0 asks for the newest block, which includes every write that was acknowledged before
        this call. If no quorum answers, it is the newest block that one gateway proves.

        The call waits briefly for the certificate of a very new block, and then raises `TooOldError`.
        """
        check_number(height, "the height")
        return await self._link.result(_native.block(self._link.connection, height))

    def blocks(self, start: int = 1, *, guarantee: WatchGuarantee = "current") -> Blocks:
        """Streams every block, beginning at height `start`.

        The stream yields existing blocks immediately, and new blocks as they are committed.
        `Block.expired` lists the keys that expired, which f + 1 members sign.

        guarantee: `proven` needs only one gateway, and leaves `Block.expired` empty.
        """
        return Blocks(self._link, counted(start, "the first height"), is_proven(guarantee))

    def watch(self, prefix: str | bytes = b"", start: int | None = None, *, guarantee: WatchGuarantee = "current") -> Changes:
        """Streams the writes, deletions and expiries of keys that begin with `prefix`, each with its block's height.

        The stream begins with the block at the height `start`; by default, with the next new block.
        f + 1 members sign the changes, so the client needs only the right to read these keys.

        guarantee: `proven` takes the changes from whole blocks, which one gateway proves. That works with an archive,
            and with nodes of release 0.4. But it needs the right to read everything, and shows no expiries.
        """
        return Changes(self._link, None, as_bytes(prefix, "the prefix"), counted(start, "the first height"), is_proven(guarantee))

    def watch_topic(self, topic: str | bytes, start: int | None = None, *, guarantee: WatchGuarantee = "current") -> Appends:
        """Streams a topic's entries from the block at the height `start` on; by default, from the next new block.

        See `watch` for `guarantee`.
        """
        return Appends(self._link, topic_bytes(topic), counted(start, "the first height"), is_proven(guarantee))
