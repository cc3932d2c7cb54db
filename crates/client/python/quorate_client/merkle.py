"""Merkle trees as in RFC 6962, except that the root also covers the number of leaves."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from .layout import digest, tag, u32

_ROOT = tag("quorate/merkle/v1")


def _leaf(data: bytes) -> bytes:
    return digest(b"\0" + data)


def _node(left: bytes, right: bytes) -> bytes:
    return digest(b"\1" + left + right)


def _bind(count: int, top: bytes) -> bytes:
    return digest(_ROOT + u32(count) + top)


def _split(count: int) -> int:
    """The largest power of two below `count`."""
    return 1 << (count - 1).bit_length() - 1


def _top(hashes: Sequence[bytes]) -> bytes:
    if not hashes:
        return digest(b"")
    if len(hashes) == 1:
        return hashes[0]
    half = _split(len(hashes))
    return _node(_top(hashes[:half]), _top(hashes[half:]))


def root(leaves: Sequence[bytes]) -> bytes:
    """Computes the root hash of the Merkle tree that has these leaves."""
    return _bind(len(leaves), _top([_leaf(leaf) for leaf in leaves]))


@dataclass(frozen=True)
class Path:
    """An inclusion proof: the leaf's position, and the sibling hashes from the leaf to the root."""

    index: int
    count: int
    siblings: tuple[bytes, ...]

    def holds(self, leaf: bytes, expected: bytes) -> bool:
        """Whether this path leads from `leaf` to the root `expected`."""
        if not 0 <= self.index < self.count < 1 << 32:
            return False
        # Walk from the root down to the leaf. At each level, record whether the leaf lies in the
        # right subtree.
        sides = []
        index, count = self.index, self.count
        while count > 1:
            half = _split(count)
            right = index >= half
            sides.append(right)
            index, count = (index - half, count - half) if right else (index, half)
        if len(sides) != len(self.siblings):
            return False
        found = _leaf(leaf)
        for right, sibling in zip(reversed(sides), self.siblings, strict=True):
            found = _node(sibling, found) if right else _node(found, sibling)
        return _bind(self.count, found) == expected
