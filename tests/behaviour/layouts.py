"""The byte layouts and hashes of docs/reference/formats.md that the tests need to forge answers and values."""

from collections.abc import Sequence
from hashlib import sha256
from typing import Any


def tag(text: str) -> bytes:
    return text.encode("ascii") + b"\0"


def u32(number: int) -> bytes:
    return number.to_bytes(4, "big")


def u64(number: int) -> bytes:
    return number.to_bytes(8, "big")


def short(data: bytes) -> bytes:
    return len(data).to_bytes(2, "big") + data


def long(data: bytes) -> bytes:
    return u32(len(data)) + data


def digest(data: bytes) -> bytes:
    return sha256(data).digest()


def merkle_root(leaves: Sequence[bytes]) -> bytes:
    def top(some: Sequence[bytes]) -> bytes:
        if len(some) <= 1:
            return digest(b"\0" + some[0] if some else b"")
        half = _split(len(some))
        return digest(b"\1" + top(some[:half]) + top(some[half:]))

    return _bind(len(leaves), top(leaves))


def path_root(leaf: bytes, path: Any) -> bytes:
    """The Merkle root to which a path leads from `leaf`, even if the path is malformed."""

    def top(index: int, count: int, siblings: list[bytes]) -> bytes:
        if count <= 1 or not siblings:
            return digest(b"\0" + leaf)
        half, sibling = _split(count), siblings.pop()
        if index < half:
            return digest(b"\1" + top(index, half, siblings) + sibling)
        return digest(b"\1" + sibling + top(index - half, count - half, siblings))

    return _bind(path.count, top(path.index, path.count, list(path.siblings)))


def _split(count: int) -> int:
    """The largest power of two below `count`."""
    return 1 << (count - 1).bit_length() - 1


def _bind(count: int, top: bytes) -> bytes:
    return digest(tag("quorate/merkle/v1") + u32(count) + top)


def kv_key(key: bytes) -> bytes:
    """The state key under which the application `kv` stores `key`."""
    return b"\2kv\1" + key


def state_place(key: bytes) -> bytes:
    return digest(tag("quorate/state-key/v1") + key)


def state_leaf(place: bytes, value_hash: bytes) -> bytes:
    return digest(tag("quorate/state-leaf/v1") + place + value_hash)


def state_node(left: bytes, right: bytes) -> bytes:
    return digest(tag("quorate/state-node/v1") + left + right)


def state_bit(place: bytes, depth: int) -> int:
    return place[depth // 8] >> (7 - depth % 8) & 1


def reader_statement(ledger: bytes, first_key: bytes, height: int, reader: bytes) -> bytes:
    """What a client signs to publish a reader key."""
    return tag("quorate/reader/v1") + ledger + first_key + u64(height) + digest(reader)
