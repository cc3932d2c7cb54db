"""The binary layouts of docs/reference/formats.md: big-endian integers, and length-prefixed byte strings."""

from __future__ import annotations

import struct
from hashlib import sha256

from .errors import QuorateError


class LayoutError(QuorateError, ValueError):
    """The bytes do not have the expected layout."""

    code = "Q0106"


def tag(text: str) -> bytes:
    """Encodes a domain separation tag: `text` in ASCII, followed by a zero byte."""
    return text.encode("ascii") + b"\0"


def u8(number: int) -> bytes:
    return struct.pack(">B", number)


def u16(number: int) -> bytes:
    return struct.pack(">H", number)


def u32(number: int) -> bytes:
    return struct.pack(">I", number)


def u64(number: int) -> bytes:
    return struct.pack(">Q", number)


def short(data: bytes) -> bytes:
    """Encodes `data` with a 16-bit length prefix."""
    return u16(len(data)) + data


def long(data: bytes) -> bytes:
    """Encodes `data` with a 32-bit length prefix."""
    return u32(len(data)) + data


def digest(data: bytes) -> bytes:
    """SHA-256."""
    return sha256(data).digest()


class Reader:
    """Decodes the fields of a binary layout one after another, from the start of `data`."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def fixed(self, length: int) -> bytes:
        """Reads exactly `length` bytes."""
        end = self._at + length
        if end > len(self._data):
            raise LayoutError("the bytes end too early")
        found = self._data[self._at : end]
        self._at = end
        return found

    def skips(self, expected: bytes) -> bool:
        """Reads `expected` if it comes next, and returns whether it does."""
        if found := self._data.startswith(expected, self._at):
            self._at += len(expected)
        return found

    def number(self, length: int) -> int:
        """Reads an integer that is `length` bytes long."""
        return int.from_bytes(self.fixed(length), "big")

    def short(self) -> bytes:
        return self.fixed(self.number(2))

    def long(self) -> bytes:
        return self.fixed(self.number(4))

    def text(self) -> str:
        """Reads UTF-8 text with a 16-bit length prefix."""
        try:
            return self.short().decode("utf-8")
        except UnicodeDecodeError as error:
            raise LayoutError("a name is not UTF-8") from error

    def count(self, most: int) -> int:
        """Reads the item count of a list. Raises `LayoutError` if the count exceeds `most`."""
        found = self.number(4)
        if found > most:
            raise LayoutError("too many items")
        return found

    def flag(self) -> bool:
        found = self.number(1)
        if found > 1:
            raise LayoutError("neither 0 nor 1")
        return found == 1

    def is_at_end(self) -> bool:
        """Whether all bytes were read."""
        return self._at == len(self._data)

    def end(self) -> None:
        """Raises `LayoutError` if any bytes are left over."""
        if not self.is_at_end():
            raise LayoutError("bytes are left over")
