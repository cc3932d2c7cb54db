"""Reads text files that people edit and share, whichever editor, shell or mail program saved them.

The text may be UTF-8 or UTF-16, with or without a byte-order mark, and its lines may end as on
Windows. Any other encoding is refused, since a wrong guess would silently change names.
"""

from __future__ import annotations

import codecs
import errno
from pathlib import Path

from .discretion import NOT_A_PATH, is_contents

_MAX_BYTES = 16 << 20
_MARK = "\ufeff"


class TextFileError(ValueError):
    """Why a file cannot be read as text. The message does not name the file."""


def read_text(path: str | Path) -> str:
    """Reads a text file of at most `_MAX_BYTES`."""
    if isinstance(path, (str, bytes, Path)) and is_contents(path):
        raise FileNotFoundError(errno.ENOENT, NOT_A_PATH)
    with open(path, "rb") as file:
        data = file.read(_MAX_BYTES + 1)
    if len(data) > _MAX_BYTES:
        raise TextFileError(f"it has more than {_MAX_BYTES >> 20} MiB, so it is not the expected file")
    return text_from(data)


def text_from(data: str | bytes) -> str:
    """Decodes a file's contents, removes any byte-order mark, and converts Windows line endings to line feeds."""
    text = data if isinstance(data, str) else _decoded(data)
    return text.removeprefix(_MARK).replace("\r\n", "\n")


def _utf16(data: bytes) -> str | None:
    """The UTF-16 codec that fits `data`; `None` if `data` is not UTF-16.

    Without a byte-order mark, this function assumes that the first character is ASCII. One of its
    two bytes is then zero, and the position of that byte shows the byte order.
    """
    if data.startswith(codecs.BOM_UTF16_LE) or (len(data) > 1 and data[0] and not data[1]):
        return "utf-16-le"
    if data.startswith(codecs.BOM_UTF16_BE) or (len(data) > 1 and not data[0] and data[1]):
        return "utf-16-be"
    return None


def _decoded(data: bytes) -> str:
    encoding = _utf16(data)
    try:
        text = data.decode(encoding or "utf-8")
    except UnicodeDecodeError as error:
        if encoding is not None:
            raise TextFileError("it is damaged UTF-16 text; save the file with the encoding UTF-8") from error
        if b"\0" in data:
            raise TextFileError("it is not a text file") from error
        line, byte = data.count(b"\n", 0, error.start) + 1, data[error.start]
        raise TextFileError(f"line {line} is not UTF-8 (byte 0x{byte:02x}); save the file with the encoding UTF-8") from error
    if "\0" in text:
        raise TextFileError("it is not a text file")
    return text
