"""Input validation.

The checks run before the client signs. Invalid input therefore wastes neither a transaction nor a
transaction number.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Sequence
from dataclasses import fields
from typing import SupportsIndex

from .errors import InputError
from .transaction import (
    Acquire,
    Append,
    Cas,
    Delete,
    Expire,
    Get,
    Guard,
    Holds,
    Operation,
    Put,
    PutIfAbsent,
    Release,
)

BUILT_IN = ("members", "kv", "coord")
# The limits that apply under every version of the ledger's rules. See docs/reference/limits.md.
_MAX_OPERATIONS, _MAX_KEY_BYTES, _MAX_NAME_BYTES, _MAX_APP_BYTES = 1_024, 1_024, 255, 32
_LEASE_MS, _EXPIRE_MS = (1_000, 86_400_000), (1, 315_360_000_000)
_MAX_INTEGER = (1 << 64) - 1
_OPERATIONS = (Put, Delete, Get, Cas, PutIfAbsent, Append, Acquire, Release, Guard, Holds, Expire)
# Maps each field that holds a name or description to a pair: the field's label in error messages,
# and its maximum size in bytes.
_NAMES = {
    "key": ("the key", _MAX_KEY_BYTES),
    "topic": ("the topic's name", _MAX_NAME_BYTES),
    "name": ("the lease's name", _MAX_NAME_BYTES),
    "about": ("the description of the holder", _MAX_NAME_BYTES),
}
# The operations that can create a key, topic or lease. This client refuses to create one with an
# empty name: the ledger would accept it, but some API calls could not refer to it afterwards. Reads
# and deletions may use an empty name, because another client may have created such an entry.
_CREATING = (Put, PutIfAbsent, Cas, Append, Acquire)


def as_bytes(data: str | bytes, what: str = "the argument") -> bytes:
    """Encodes a `str` as UTF-8, and returns bytes unchanged."""
    if isinstance(data, str):
        try:
            return data.encode()
        except UnicodeEncodeError as error:
            raise InputError(f"{what} is not valid text: {error.reason} at position {error.start}") from error
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise InputError(f"{what} must be str or bytes, not {type(data).__name__}")


def milliseconds(seconds: float, what: str = "a duration") -> int:
    """Converts `seconds` to a whole number of milliseconds."""
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)) or not math.isfinite(seconds):
        raise InputError(f"{what} must be a number of seconds, not {seconds!r}")
    return round(seconds * 1_000)


def check_number(number: int, what: str) -> None:
    if type(number) is not int or not 0 <= number <= _MAX_INTEGER:
        raise InputError(f"{what} must be an integer from 0 to 2^64 - 1, not {number!r}")


def transaction_id(txid: str | bytes) -> bytes:
    """Returns a transaction id as bytes. Also accepts the hex form that the command line prints."""
    try:
        found = bytes.fromhex(txid) if isinstance(txid, str) else as_bytes(txid, "the transaction id")
    except ValueError:
        found = b""
    if len(found) != 32:
        raise InputError(f"the transaction id must be 32 bytes, or 64 hex digits, not {txid!r}")
    return found


def check_length(data: bytes | bytearray | memoryview, what: str, most: int) -> None:
    if len(data) > most:
        raise InputError(f"{what} is {len(data)} bytes; at most {most} are allowed")


def key_bytes(key: str | bytes) -> bytes:
    """Checks a key that a caller wants to read. Returns it as bytes."""
    found = as_bytes(key, "the key")
    check_length(found, "the key", _MAX_KEY_BYTES)
    return found


def topic_bytes(topic: str | bytes) -> bytes:
    """Checks the name of a topic that a caller wants to read. Returns it as bytes."""
    found = as_bytes(topic, "the topic's name")
    check_length(found, "the topic's name", _MAX_NAME_BYTES)
    return found


def check_application(name: str) -> None:
    if not isinstance(name, str):
        raise InputError(f"the application's name must be str, not {type(name).__name__}")
    check_length(as_bytes(name, "the application's name"), "the application's name", _MAX_APP_BYTES)


def check_contract(name: str) -> None:
    if not isinstance(name, str) or not re.fullmatch("[a-z][a-z0-9-]*", name) or len(name) > _MAX_APP_BYTES:
        rule = f"1 to {_MAX_APP_BYTES} of the characters a-z, 0-9 and -, and begin with a letter"
        raise InputError(f"the contract's name must have {rule}, unlike {name!r}")
    if name in BUILT_IN or name.startswith("quorate-"):
        raise InputError(f"no contract can have the name {name!r}: {', '.join(BUILT_IN)} and quorate-* are reserved")


def hash_bytes(found: bytes, what: str) -> bytes:
    if not isinstance(found, bytes) or len(found) != 32:
        raise InputError(f"{what} must be the 32 bytes of a SHA-256 hash")
    return found


def check_operations(operations: Sequence[Operation]) -> None:
    """Raises `InputError` if an operation has a wrong type, or violates the ledger's limits on lengths and durations."""
    if isinstance(operations, _OPERATIONS) or not isinstance(operations, Iterable):
        raise InputError(f"the operations must be a list of operations, not {type(operations).__name__}")
    if len(operations) > _MAX_OPERATIONS:
        raise InputError(f"the number of operations is {len(operations)}; at most {_MAX_OPERATIONS} are allowed")
    for operation in operations:
        if not isinstance(operation, _OPERATIONS):
            raise InputError(f"{type(operation).__name__} is not an operation such as Put(b'key', b'value')")
        for field in fields(operation):
            _check_field(operation, field.name, getattr(operation, field.name))


def _check_field(operation: Operation, name: str, value: object) -> None:
    place = f"{type(operation).__name__}.{name}"
    if name in ("lasts_ms", "fence"):
        _check_integer(operation, name, place, value)
    elif value is None and name == "expected":
        return
    elif not isinstance(value, (bytes, bytearray, memoryview)):
        raise InputError(f"{place} must be bytes, not {type(value).__name__}")
    elif name in _NAMES:
        what, most = _NAMES[name]
        if not value and isinstance(operation, _CREATING) and name != "about":
            raise InputError(f"{what} is empty; 1 to {most} bytes are allowed")
        check_length(value, what, most)


def _check_integer(operation: Operation, name: str, place: str, value: object) -> None:
    if isinstance(value, bool) or not isinstance(value, SupportsIndex):
        raise InputError(f"{place} must be int, not {type(value).__name__}")
    least, most = (0, _MAX_INTEGER) if name == "fence" else _EXPIRE_MS if isinstance(operation, Expire) else _LEASE_MS
    if not least <= value.__index__() <= most:
        raise InputError(f"{place} is {value}; {least} to {most} are allowed")
