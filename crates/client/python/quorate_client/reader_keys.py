"""The keys that open sealed values, and their files."""

from __future__ import annotations

import hashlib
import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import _native
from .files import read_text
from .keys import KeyFileError, passphrase_for

_SECRET_BYTES, _PUBLIC_BYTES = 32, 1_216


@dataclass(frozen=True, repr=False)
class Reader:
    """The public half of a reader key, for which anybody can seal values. `key` has its 1,216 bytes."""

    key: bytes

    def __post_init__(self) -> None:
        if not isinstance(self.key, bytes) or len(self.key) != _PUBLIC_BYTES:
            raise KeyFileError(f"a public reader key has {_PUBLIC_BYTES} bytes")
        _native.check_reader(self.key)

    @classmethod
    def read(cls, path: str | Path) -> Reader:
        """Reads the `.pub` file that `quorate reader new` writes."""
        return cls(_native.reader_from_pem(read_text(path, KeyFileError), str(path)))

    def to_pem(self) -> str:
        """The text of a file, which `read` reads."""
        return _native.reader_to_pem(self.key)

    def __repr__(self) -> str:
        return f"Reader({hashlib.sha256(self.key).hexdigest()[:16]})"


class ReaderKey:
    """A secret that opens the values that were sealed for its `public`. It cannot sign."""

    def __init__(self, secret: bytes) -> None:
        if not isinstance(secret, bytes) or len(secret) != _SECRET_BYTES:
            raise KeyFileError(f"the secret of a reader key has {_SECRET_BYTES} bytes")
        self._key = _native.ReaderKey(secret)
        self.public = Reader(self._key.public())

    @classmethod
    def generate(cls) -> ReaderKey:
        """Generates a random key."""
        return cls(secrets.token_bytes(_SECRET_BYTES))

    @classmethod
    def read(cls, path: str | Path, passphrase: str | None = None) -> ReaderKey:
        """Reads the file that `quorate reader new` writes. See `Key.read` for `passphrase`."""
        return cls._from_pem(read_text(path, KeyFileError), path, passphrase)

    @classmethod
    def _from_pem(cls, text: str, name: str | Path, passphrase: str | None = None) -> ReaderKey:
        key = cls.__new__(cls)
        key._key = _native.ReaderKey.from_pem(text, str(name), passphrase_for(text, name, passphrase))
        key.public = Reader(key._key.public())
        return key

    def __reduce__(self) -> tuple[Any, ...]:
        return self._from_pem, (self.to_pem(), "")

    def to_pem(self) -> str:
        """The text of a file, which `read` reads. It has the secret, so let nobody else read the file."""
        return self._key.to_pem()

    def __repr__(self) -> str:
        return f"ReaderKey({self.public!r})"
