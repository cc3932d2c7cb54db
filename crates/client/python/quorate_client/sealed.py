"""The stored form of a sealed value, and the checks of it that need no reader key."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal

from .errors import BAD_INPUT, InputError, QuorateError
from .keys import verify_strict
from .layout import digest, long, short, tag, u8

Kind = Literal["key", "topic"]

_TAG = tag("quorate/sealed/v1")
# The tag, the author's key, the commitment, the box's hash and the signature.
_HEAD_BYTES = len(_TAG) + 3 * 32 + 64
SALT_BYTES, MAX_VALUE_BYTES = 32, 16 << 20


class SealedError(QuorateError, ValueError):
    """Why a value cannot be sealed or opened. The code is Q0301 if the cause is a reader key."""

    code = BAD_INPUT


@dataclass(frozen=True)
class Opened:
    """A sealed value's contents. Anybody can seal, so check `author`, the public key that has signed it.

    `commitment` differs each time that a value is sealed, so a repeated one shows a replay.
    """

    value: bytes = field(repr=False)
    author: bytes
    commitment: bytes


@dataclass(frozen=True)
class Context:
    """Where and by whom a value is sealed. It opens nowhere else."""

    ledger: bytes
    kind: Kind
    name: bytes
    author: bytes

    def encode(self) -> bytes:
        return self.ledger + u8(1 if self.kind == "key" else 2) + short(self.name) + self.author

    def commitment(self, salt: bytes, value: bytes) -> bytes:
        return digest(tag("quorate/sealed-value/v1") + salt + self.encode() + long(value))

    def signed_bytes(self, commitment: bytes, box_hash: bytes, is_detached: bool) -> bytes:
        return _TAG + self.encode() + commitment + box_hash + u8(is_detached)


@dataclass(frozen=True)
class Stored:
    """What the ledger holds of a sealed value. `box` is empty if the value is detached."""

    author: bytes
    commitment: bytes
    box_hash: bytes
    signature: bytes
    box: bytes

    @classmethod
    def decode(cls, data: bytes) -> Stored:
        if not is_sealed(data):
            raise SealedError("the value is not sealed")
        head = data[len(_TAG) : _HEAD_BYTES]
        return cls(head[:32], head[32:64], head[64:96], head[96:], data[_HEAD_BYTES:])

    def encode(self) -> bytes:
        return _TAG + self.author + self.commitment + self.box_hash + self.signature + self.box

    def verify(self, ledgers: Iterable[bytes], kind: Kind, name: bytes) -> Context:
        """Checks the signature and any stored box. Returns the context with the first ledger id that fits."""
        if self.box and digest(self.box) != self.box_hash:
            raise SealedError("the sealed value is damaged: its box has another hash")
        for ledger in ledgers:
            context = Context(ledger, kind, name, self.author)
            if verify_strict(self.author, context.signed_bytes(self.commitment, self.box_hash, not self.box), self.signature):
                return context
        raise SealedError(
            f"the author's signature is not valid: the value is damaged, or was sealed for another {kind} or ledger; "
            "after a reopening, name the earlier ledger in sealed_on"
        )


def is_sealed(value: bytes | None) -> bool:
    """Whether a value or entry has the tag and the least length of a sealed one. This checks nothing else."""
    return value is not None and len(value) >= _HEAD_BYTES and value[: len(_TAG)] == _TAG


def ledger_ids(own: bytes, sealed_on: Iterable[bytes | str]) -> list[bytes]:
    """The ids of the ledgers on which a value may have been sealed, in the order in which to try them."""
    with contextlib.suppress(TypeError, ValueError):
        found = [own, *(bytes.fromhex(one) if isinstance(one, str) else bytes(memoryview(one)) for one in sealed_on)]
        if all(len(one) == 32 for one in found):
            return found
    raise InputError("sealed_on must be a list of ledger ids, each of 32 bytes or 64 hex digits")._coded(BAD_INPUT)
