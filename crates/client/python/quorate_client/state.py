"""Builds the keys of the ledger's state, and verifies proofs that a key has a given value or is
absent. A proof links the key to the state root in a certified header.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from .layout import digest, tag, u8, u64
from .trust import Certificate, Header, ProofError, Trust

_EMPTY = bytes(32)
_MAX_PATH = 256
# The state key of the setting that makes the ledger open, closed or private.
REGISTRY_LEAF = b"\0\x0f\2"


def kv_key(key: bytes) -> bytes:
    """The state key under which the `kv` application stores `key`."""
    return u8(2) + b"kv" + u8(1) + key


def app_key(app: str, key: bytes) -> bytes:
    """The state key under which a contract, or an application other than `kv`, stores `key`."""
    return u8(len(app.encode())) + app.encode() + key


def lease_key(name: bytes) -> bytes:
    """The state key of the lease `name`."""
    return u8(2) + b"kv" + u8(3) + name


def session_key(sender: bytes, session: int) -> bytes:
    """The state key of a session. Its leaf shows which transaction numbers the sender has used."""
    return b"\0\3" + sender + u64(session)


def _place(key: bytes) -> bytes:
    return digest(tag("quorate/state-key/v1") + key)


def _leaf(place: bytes, value_hash: bytes) -> bytes:
    return digest(tag("quorate/state-leaf/v1") + place + value_hash)


def _node(left: bytes, right: bytes) -> bytes:
    return digest(tag("quorate/state-node/v1") + left + right)


def _bit(place: bytes, depth: int) -> int:
    return place[depth // 8] >> (7 - depth % 8) & 1


@dataclass(frozen=True)
class StatePath:
    """A Merkle path in the state tree.

    `siblings` holds the sibling hashes from the root down. If the path ends at a leaf, `end` holds
    the hash of that leaf's key and the hash of its value. Otherwise `end` is `None`.
    """

    siblings: tuple[bytes, ...]
    end: tuple[bytes, bytes] | None

    def holds(self, root: bytes, key: bytes, value: bytes | None) -> bool:
        """Whether this path proves that `key` has `value` in the tree with `root`. A `value` of
        `None` means that the key is absent.
        """
        place = _place(key)
        if len(self.siblings) > _MAX_PATH:
            return False
        if self.end is None:
            found = _EMPTY
            fits = value is None
        else:
            other, value_hash = self.end
            found = _leaf(other, value_hash)
            if value is None:
                # If another key's leaf occupies the position where `key` would be, `key` is absent.
                depths = range(len(self.siblings))
                fits = other != place and all(_bit(other, depth) == _bit(place, depth) for depth in depths)
            else:
                fits = (other, value_hash) == (place, digest(value))
        for depth in range(len(self.siblings) - 1, -1, -1):
            sibling = self.siblings[depth]
            found = _node(sibling, found) if _bit(place, depth) else _node(found, sibling)
        return fits and found == root


@dataclass(frozen=True)
class ProvenState:
    """The values of some keys in the state after one block, with their proof."""

    header: Header
    links: tuple[Header, ...]
    certificate: Certificate
    leaves: tuple[tuple[bytes | None, StatePath], ...]

    def verify(self, trust: Trust, keys: Sequence[bytes]) -> list[int]:
        """Verifies that each of `keys` has the value at the same position in `leaves`. Returns the
        members that signed the block.
        """
        signers = trust.signers_of(self.header, self.links, self.certificate)
        if len(self.leaves) != len(keys):
            raise ProofError(f"it answers {len(self.leaves)} keys, {len(keys)} were requested")
        for key, (value, path) in zip(keys, self.leaves, strict=True):
            if not path.holds(self.header.state_root, key, value):
                raise ProofError("a key has another value under the state root")
        return signers
