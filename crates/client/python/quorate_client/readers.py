"""Publishes a client's reader key in the ledger, and looks up those of others."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from .changes import KeyRecord, KeyRights
from .errors import BAD_KEY
from .keys import KeyFileError, public_key_to_text, verify_strict
from .layout import digest, tag, u64
from .names import name_leaves
from .reader_keys import Reader
from .sealed import SealedError
from .state import REGISTRY_LEAF, kv_key
from .values import stored

if TYPE_CHECKING:
    from .reading import Reading
    from .sealing import Sealing

_CACHED_S, _MAX_CACHED = 60.0, 1_024
# If a gateway lacks the block that a read asks for, it waits up to this many seconds for the block.
_BLOCK_WAIT_S = 0.5


class ReaderCache:
    """The readers of the last minute. A replaced or withdrawn key stays in use for no longer than that."""

    def __init__(self) -> None:
        self._found: dict[bytes, tuple[Reader, float, float]] = {}

    async def reader(self, reading: Reading, key: bytes) -> Reader:
        # The monotonic clock stops while the machine sleeps, and the other can be set back.
        steady, wall = time.monotonic(), time.time()
        known = self._found.get(key)
        if known is not None and max(steady - known[1], wall - known[2]) < _CACHED_S:
            return known[0]
        self._found.pop(key, None)
        reader = await reading._at_read_index(partial(_look_up, reading, key))
        self._found[key] = reader, steady, wall
        if len(self._found) > _MAX_CACHED:
            del self._found[next(iter(self._found))]
        return reader


def signed_bytes(ledger: bytes, first: bytes, height: int, public: bytes) -> bytes:
    return tag("quorate/reader/v1") + ledger + first + u64(height) + digest(public)


def _places(first: bytes) -> list[bytes]:
    return [f"readers/{public_key_to_text(first)}/{part}".encode() for part in ("key", "signature")]


def _history(key: bytes) -> bytes:
    return b"\0\x0b" + key


def _newest(first: bytes, history: bytes | None) -> bytes:
    return first if history is None else KeyRecord.from_leaf(history).newest


async def _leaves(reading: Reading, keys: Sequence[bytes], height: int) -> tuple[tuple[int, int], list[bytes | None]]:
    """The height and time of a block from `height` on, and its leaves."""
    state = (await reading._read(list(keys), height, 0, _BLOCK_WAIT_S)).state
    return (state.header.height, state.header.time_ms), [leaf for leaf, _ in state.leaves]


async def _first_and_newest(reading: Reading, key: bytes, height: int) -> tuple[bytes, bytes]:
    # A ledger without blocks has no proofs, and no key has a history yet.
    history = (await _leaves(reading, [_history(key)], height))[1][0] if height else None
    first = key if history is None else KeyRecord.from_leaf(history).first
    if first != key:
        # Only the first key's history follows every later replacement.
        _, [history] = await _leaves(reading, [_history(first)], height)
    return first, _newest(first, history)


async def _look_up(reading: Reading, key: bytes, height: int) -> Reader:
    def refusal(why: str) -> SealedError:
        return SealedError(f"the client {public_key_to_text(key)} {why}")._coded(BAD_KEY)

    unpublished = "has published no reader key"
    if not height:
        raise refusal(unpublished)
    first, newest = await _first_and_newest(reading, key, height)
    while True:
        keys = [_history(first), *map(kv_key, _places(first)), *name_leaves(newest), REGISTRY_LEAF]
        (height, time_ms), [history, key_leaf, signature_leaf, *rights] = await _leaves(reading, keys, height)
        if newest == _newest(first, history):
            break
        newest = _newest(first, history)
    if not KeyRights.from_leaves(newest, (height, time_ms), reading.trust.genesis.registry, rights).may_send:
        raise refusal("may not send transactions, so nothing is sealed for it: it is frozen, removed or not registered")
    (public, written), (signature, _) = (
        (None, None) if leaf is None else stored(leaf, time_ms) for leaf in (key_leaf, signature_leaf)
    )
    if public is None or written is None:
        raise refusal(unpublished)
    if signature is None or not verify_strict(newest, signed_bytes(reading.trust.ledger, first, written, public), signature):
        raise refusal("has not signed the published reader key with its newest key: it must publish again")
    try:
        return Reader(public)
    except KeyFileError as error:
        raise refusal(f"has published a key that cannot be used: {error}") from None


async def publish(client: Sealing, reader: Reader) -> None:
    own = client._own_key()
    first, newest = await client._at_read_index(partial(_first_and_newest, client, own.public))
    if newest != own.public:
        why = f"the key {public_key_to_text(own.public)} was replaced: publish with the client's newest key"
        raise SealedError(why)._coded(BAD_KEY)
    key_place, signature_place = _places(first)
    height = (await client.put(key_place, reader.key)).committed().height
    signature = await own.sign_async(signed_bytes(client.trust.ledger, first, height, reader.key), client.timeout)
    (await client.put(signature_place, signature)).committed()
