"""What an opened value holds, and the checks that need no reader key."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal

from . import _native
from .errors import BAD_INPUT, InputError, QuorateError

Kind = Literal["key", "topic"]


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


def is_sealed(value: bytes | None) -> bool:
    """Whether a value or entry has the tag and the least length of a sealed one. This checks nothing else."""
    return isinstance(value, (bytes, bytearray, memoryview)) and _native.is_sealed(bytes(value))


def ledger_ids(sealed_on: Iterable[bytes | str]) -> list[bytes]:
    """The ids of further ledgers on which a value may have been sealed."""
    with contextlib.suppress(TypeError, ValueError):
        found = [bytes.fromhex(one) if isinstance(one, str) else bytes(memoryview(one)) for one in sealed_on]
        if all(len(one) == 32 for one in found):
            return found
    raise InputError("sealed_on must be a list of ledger ids, each of 32 bytes or 64 hex digits")._coded(BAD_INPUT)
