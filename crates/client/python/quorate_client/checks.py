"""Checks the types of arguments. The Rust client checks the limits of what is written."""

from __future__ import annotations

import math
import re
import sys
from typing import SupportsIndex

from .errors import InputError

BUILT_IN = ("members", "kv", "coord")

# See docs/reference/limits.md.
_MAX_KEY_BYTES, _MAX_NAME_BYTES, _MAX_APP_BYTES, _MAX_ROLE_BYTES = 1_024, 255, 32, 64
_MAX_INTEGER = (1 << 64) - 1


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
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)) or not abs(seconds) <= sys.float_info.max:
        raise InputError(f"{what} must be a number of seconds, not {seconds!r}")
    return round(max(-_MAX_INTEGER, min(seconds, _MAX_INTEGER)) * 1_000)


def time_limit(seconds: float | None, what: str = "the timeout") -> float | None:
    """Checks a number of seconds that may be infinite, or left out."""
    if seconds is not None and seconds != math.inf:
        milliseconds(seconds, what)
    return seconds


def check_number(number: int, what: str) -> None:
    if type(number) is not int or not 0 <= number <= _MAX_INTEGER:
        raise InputError(f"{what} must be an integer from 0 to 2^64 - 1, not {number!r}")


def counted(number: SupportsIndex | None, what: str) -> int | None:
    """Checks a height or a count that may be left out."""
    if number is None:
        return None
    check_number(found := number.__index__() if isinstance(number, SupportsIndex) else number, what)
    return found


def position(index: SupportsIndex | None, what: str) -> int | None:
    """Checks an index into a block or a transaction. One of more than 32 bits is past the end of any."""
    return None if (found := counted(index, what)) is None else min(found, (1 << 32) - 1)


def is_local(guarantee: str) -> bool:
    """Checks the guarantee of a list or a query."""
    if guarantee not in ("current", "agreed", "local"):
        raise InputError(f"the guarantee must be 'current', 'agreed' or 'local', not {guarantee!r}")
    return guarantee == "local"


def is_proven(guarantee: str) -> bool:
    """Checks the guarantee of a watch."""
    if guarantee not in ("current", "proven"):
        raise InputError(f"the guarantee must be 'current' or 'proven', not {guarantee!r}")
    return guarantee == "proven"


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


def check_name(name: object, what: str, most: int = _MAX_APP_BYTES) -> None:
    if not isinstance(name, str) or not name:
        raise InputError(f"{what} must be a str that is not empty, not {name!r}")
    check_length(as_bytes(name, what), what, most)


def check_role(name: object) -> None:
    check_name(name, "the role's name", _MAX_ROLE_BYTES)


def check_contract(name: str) -> None:
    if not isinstance(name, str) or not re.fullmatch("[a-z][a-z0-9-]*", name) or len(name) > _MAX_APP_BYTES:
        rule = f"1 to {_MAX_APP_BYTES} of the characters a-z, 0-9 and -, and begin with a letter"
        raise InputError(f"the contract's name must have {rule}, unlike {name!r}")
    if name in BUILT_IN or name.startswith("quorate-"):
        raise InputError(f"no contract can have the name {name!r}: {', '.join(BUILT_IN)} and quorate-* are reserved")
