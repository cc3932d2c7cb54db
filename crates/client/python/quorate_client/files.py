"""Reads the text files that people edit and share: keys, the genesis and proofs."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Callable
from pathlib import Path

from . import _native
from .errors import QuorateError, without_secrets

_MAX_BYTES = 16 << 20
# The secret bytes of a key alone, in hex or Base64.
_BARE = re.compile(r"(?:0x)?[\da-f]{64,}|[\w+/-]{43,}==?|[\w-]{43}", re.IGNORECASE)


def checked_path(path: str | Path) -> str:
    """Refuses a key that was passed in place of its path, which the system's error would quote."""
    text = os.fsdecode(path)
    is_contents = without_secrets(text) != text or _BARE.fullmatch(text.strip()) or not text.isprintable()
    if is_contents and not os.path.exists(path):
        raise FileNotFoundError(errno.ENOENT, "no such file; pass the path of a file, not its contents")
    return text


def read_text(path: str | Path, error: Callable[[str], QuorateError], most: int = _MAX_BYTES) -> str:
    with open(checked_path(path), "rb") as file:
        return text_from(file.read(most + 1), lambda why: error(f"{path}: {why}"), most)


def text_from(data: str | bytes, error: Callable[[str], QuorateError], most: int = _MAX_BYTES) -> str:
    """Decodes the contents of a file, whichever editor has saved it."""
    try:
        return _native.text(data.encode() if isinstance(data, str) else bytes(memoryview(data)), most)
    except (TypeError, ValueError) as why:
        raise error(str(why)) from None
