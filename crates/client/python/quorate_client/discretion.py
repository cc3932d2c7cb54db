"""Keeps secret keys out of errors, which end up in logs."""

from __future__ import annotations

import os
import re
from pathlib import Path

# How a secret key begins: in PEM, in PEM that is in Base64 again, and as PKCS#8 in Base64 or hex.
_BEGINNING = r"-----BEGIN [A-Z\d ]{0,20}PRIVATE KEY|LS0tLS1CRUdJTi|M..CAQ[AE]w|30..02010[01]30(?:0506|0d06)"
_KEY = re.compile(rf"(?:{_BEGINNING})(?:[\w\s+/=-]|\\[rn])*")
# The secret bytes alone, in hex or Base64.
_BARE = re.compile(r"(?:0x)?[\da-f]{64,}|[\w+/-]{43,}==?|[\w-]{43}", re.IGNORECASE)

NOT_A_PATH = "no such file; pass the path of a file, not its contents"


def without_secrets(message: str) -> str:
    return _KEY.sub("<a secret key>", message)


def is_contents(path: str | Path) -> bool:
    """Whether a key may have been passed in place of its path, which the system's error would quote."""
    text = os.fsdecode(path)
    return bool(_KEY.search(text) or _BARE.fullmatch(text.strip()) or not text.isprintable()) and not os.path.exists(path)
