"""The keys that open sealed values, and their files."""

from __future__ import annotations

import base64
import re
import secrets
import textwrap
from dataclasses import dataclass
from pathlib import Path

from .ciphers import ML_KEM_BYTES, KemSecret
from .keys import KeyFileError, key_file_text
from .layout import digest

_SECRET_BYTES, _PUBLIC_BYTES = 32, 1_216
_SECRET, _PUBLIC = "PRIVATE KEY", "PUBLIC KEY"
# For each label of PEM: the DER before the key, and the key's length.
_FILES = {
    _SECRET: (bytes.fromhex("3034020100300d060b2b0601040183e62d81c87a0420"), _SECRET_BYTES),
    _PUBLIC: (bytes.fromhex("308204d4300d060b2b0601040183e62d81c87a038204c100"), _PUBLIC_BYTES),
}
_ED25519 = b"\x06\x03\x2b\x65\x70"
# An ML-KEM key begins with 768 coefficients of 12 bits, each of which must be below the modulus.
_COEFFICIENT_BYTES, _MODULUS = 1_152, 3_329
# The prime of Curve25519, and the u of each point of small order on the curve and its twist.
_P = 2**255 - 19
_SMALL_ORDER = (
    0,
    1,
    _P - 1,
    325606250916557431795983626356110631294008115727848805560023387167927233504,
    39382357235489614581723060781553021112529911719440698176882885853963445705823,
)


@dataclass(frozen=True, repr=False)
class Reader:
    """The public half of a reader key, for which anybody can seal values. `key` has its 1,216 bytes."""

    key: bytes

    def __post_init__(self) -> None:
        if not isinstance(self.key, bytes) or len(self.key) != _PUBLIC_BYTES:
            raise KeyFileError(f"a public reader key has {_PUBLIC_BYTES} bytes")
        pairs = (int.from_bytes(self.key[at : at + 3], "little") for at in range(0, _COEFFICIENT_BYTES, 3))
        if any(max(pair & 0xFFF, pair >> 12) >= _MODULUS for pair in pairs):
            raise KeyFileError("the reader key is malformed: its ML-KEM half has a coefficient out of range")
        if int.from_bytes(self.key[ML_KEM_BYTES:], "little") % 2**255 % _P in _SMALL_ORDER:
            raise KeyFileError("the reader key is weak: its X25519 half has small order")

    @classmethod
    def read(cls, path: str | Path) -> Reader:
        """Reads the `.pub` file that `quorate reader new` writes."""
        key = _read(path, _PUBLIC)
        try:
            return cls(key)
        except KeyFileError as error:
            raise KeyFileError(f"{path}: {error}") from None

    def to_pem(self) -> str:
        """The text of a file, which `read` reads."""
        return _pem(_PUBLIC, self.key)

    def __repr__(self) -> str:
        return f"Reader({digest(self.key)[:8].hex()})"


class ReaderKey:
    """A secret that opens the values that were sealed for its `public`. It cannot sign."""

    def __init__(self, secret: bytes) -> None:
        if not isinstance(secret, bytes) or len(secret) != _SECRET_BYTES:
            raise KeyFileError(f"the secret of a reader key has {_SECRET_BYTES} bytes")
        self._secret, self._kem = secret, KemSecret(secret)
        self.public = Reader(self._kem.public)

    @classmethod
    def generate(cls) -> ReaderKey:
        """Generates a random key."""
        return cls(secrets.token_bytes(_SECRET_BYTES))

    @classmethod
    def read(cls, path: str | Path) -> ReaderKey:
        """Reads the file that `quorate reader new` writes, also after an editor has changed its encoding."""
        return cls(_read(path, _SECRET))

    def to_pem(self) -> str:
        """The text of a file, which `read` reads. It has the secret, so let nobody else read the file."""
        return _pem(_SECRET, self._secret)

    def __repr__(self) -> str:
        return f"ReaderKey({self.public!r})"


def _pem(label: str, key: bytes) -> str:
    lines = textwrap.wrap(base64.b64encode(_FILES[label][0] + key).decode(), 64)
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def _read(path: str | Path, label: str) -> bytes:
    """The key in the first block of PEM that has this label. No error quotes the file."""
    blocks = dict(reversed(re.findall(r"-----BEGIN ([A-Z ]+)-----([^-]*)-----END ", key_file_text(path))))
    documents = {name: _decoded(digits) for name, digits in blocks.items()}
    start, length = _FILES[label]
    document = documents.get(label, b"")
    if document.startswith(start) and len(document) == len(start) + length:
        return document[len(start) :]
    if any(_ED25519 in one[:16] for one in documents.values()):
        why = "has a signing key, not a reader key: make one with `quorate reader new`"
    elif label in documents:
        why = "is damaged, or has another kind of key than a reader key"
    elif _PUBLIC in documents:
        why = "has a public key, but opening needs the secret: name the file without .pub"
    elif _SECRET in documents:
        why = "has a secret, but a public reader key is needed: name the .pub file"
    elif f"ENCRYPTED {_SECRET}" in documents:
        why = "is encrypted, but reader keys have no passphrase: it may be a signing key"
    else:
        why = "is not the PEM file of a reader key"
    raise KeyFileError(f"{path} {why}")


def _decoded(digits: str) -> bytes:
    try:
        return base64.b64decode("".join(digits.split()), validate=True)
    except ValueError:
        return b""
