"""Ed25519 keys: in a file, behind an SSH agent, or in a class of the program."""

from __future__ import annotations

import os
import secrets
import threading
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from . import _native
from .errors import BAD_KEY, InputError, QuorateError, SignerError
from .files import read_text

# How long an agent's signature may take without a client, and the longest message that any agent signs.
_DEFAULT_TIMEOUT_S, _DEFAULT_MAX_BYTES = 10.0, 10_000
# How many messages the Rust client lets a signer work on at once.
_AT_ONCE = 4


class KeyFileError(QuorateError, ValueError):
    """Why a key or a key file cannot be used."""

    code = "Q0301"


def public_key_to_text(key: bytes) -> str:
    """The text form of a public key: `qpk1…`, the bech32m encoding of its 32 bytes."""
    return _native.key_to_text(key)


def public_key_from_text(text: str) -> bytes:
    """Reads a public key of the form `qpk1…`."""
    return _native.key_from_text(text)


@runtime_checkable
class Signer(Protocol):
    """Anything that signs with an Ed25519 key, such as a `Key`, or your own class around a key service.

    It may also have `max_bytes`, the length of the longest message that it signs, and a `name` for errors.
    """

    @property
    def public(self) -> bytes:
        """The 32 bytes of the public key."""

    def sign(self, message: bytes, /) -> bytes:
        """Signs the whole message by plain Ed25519. This may block or raise. Up to four threads call it at once."""


class Key:
    """A private key that signs transactions."""

    def __init__(self, seed: bytes) -> None:
        self._key = _native.Signer.from_seed(seed)

    @classmethod
    def generate(cls) -> Key:
        """Generates a random key."""
        return cls(secrets.token_bytes(32))

    @classmethod
    def read(cls, path: str | Path, passphrase: str | None = None) -> Key:
        """Reads a PKCS#8 PEM file, as written by `quorate key new` or OpenSSL.

        Also accepts the file after an editor or mail program has changed its encoding or line endings.

        passphrase: That of an encrypted file; by default the first line of the file in QUORATE_PASSPHRASE_FILE.
        """
        text = read_text(path, KeyFileError)
        if _native.agent_in(text, str(path)):
            raise KeyFileError(
                f"{path} holds no secret, but refers to the key of an agent: call `read_key` in place of `Key.read`"
            )
        return cls._from_pem(text, path, passphrase)

    @classmethod
    def _from_pem(cls, text: str, name: str | Path, passphrase: str | None = None) -> Key:
        key = cls.__new__(cls)
        key._key = _native.Signer.from_pem(text, str(name), passphrase_for(text, name, passphrase))
        return key

    def __reduce__(self) -> tuple[Any, ...]:
        return self._from_pem, (self._key.to_pem(), ""), {name: value for name, value in vars(self).items() if name != "_key"}

    @property
    def public(self) -> bytes:
        """The 32 bytes of the public key."""
        return self._key.public()

    def sign(self, message: bytes) -> bytes:
        return self._key.sign(message)

    def __repr__(self) -> str:
        return f"Key({public_key_to_text(self.public)})"


@dataclass(frozen=True, repr=False)
class AgentKey:
    """The key `public` of the SSH agent at the Unix socket `agent`.

    A signature may take `timeout` seconds; by default as long as the client's call.
    """

    agent: Path
    public: bytes
    max_bytes: int = _DEFAULT_MAX_BYTES
    timeout: float | None = None

    @property
    def name(self) -> str:
        return f"the agent at {self.agent}"

    def sign(self, message: bytes) -> bytes:
        """Asks the agent, and verifies its signature."""
        return self._signer(_DEFAULT_TIMEOUT_S).sign(message)

    def _signer(self, timeout: float) -> _native.Signer:
        return _native.Signer.of_agent(self.agent, self.public, self.max_bytes, timeout if self.timeout is None else self.timeout)

    def __repr__(self) -> str:
        return f"AgentKey({public_key_to_text(self.public)}, {str(self.agent)!r})"


def passphrase_for(text: str, name: str | Path, given: str | None) -> str | None:
    """The passphrase for a key file with this text."""
    if given is not None or "ENCRYPTED PRIVATE KEY" not in text:
        if given is not None and not isinstance(given, str):
            raise InputError(f"the passphrase must be str, not {type(given).__name__}")._coded(BAD_KEY)
        return given
    if not (path := os.environ.get("QUORATE_PASSPHRASE_FILE")):
        how = "pass passphrase= to `read_key` or `ReaderKey.read`, or set QUORATE_PASSPHRASE_FILE"
        raise KeyFileError(f"{name} is encrypted: {how}")
    try:
        return read_text(path, KeyFileError).partition("\n")[0]
    except OSError as error:
        # The variable may hold the passphrase itself, so the error does not quote it.
        raise KeyFileError(f"QUORATE_PASSPHRASE_FILE must name a file with the passphrase: {error.strerror}") from None


def read_key(path: str | Path, passphrase: str | None = None) -> Key | AgentKey:
    """Reads any key file that `quorate key new` writes. This does not ask an agent. See `Key.read` for `passphrase`."""
    text = read_text(path, KeyFileError)
    if (reference := _native.agent_in(text, str(path))) is None:
        return Key._from_pem(text, path, passphrase)
    agent, public, max_bytes = reference
    return AgentKey(Path(path).absolute().parent / agent, public, max_bytes)


def signer_in(key: Signer | str | Path) -> Signer:
    signer = read_key(key) if isinstance(key, (str, bytes, os.PathLike)) else key
    if not isinstance(signer, Signer) or not isinstance(signer.public, bytes) or len(signer.public) != 32:
        why = "the key must be a path, or have `public` (32 bytes) and `sign`, like a `Key`"
        raise InputError(f"{why}; {type(key).__name__} does not")._coded(BAD_KEY)
    return signer


class Signing:
    """The threads on which a signer of the program answers the Rust client. They end with that client."""

    def __init__(self, signer: Signer, requests: _native.Requests) -> None:
        self._signer, self._requests = signer, requests
        # The latest exceptions, each with the text that the client got. Several calls may fail at once.
        self._failures: deque[tuple[str, BaseException]] = deque(maxlen=16 * _AT_ONCE)
        for _ in range(_AT_ONCE):
            # A signer that hangs must not keep the process alive.
            threading.Thread(target=self._serve, name="quorate-signer", daemon=True).start()

    @classmethod
    def start(cls, key: Signer, timeout: float) -> tuple[_native.Signer, Signing | None]:
        if isinstance(key, Key) and type(key).sign is Key.sign:
            return key._key, None
        if type(key) is AgentKey and key.timeout is None:
            return key._signer(timeout), None
        most, name = getattr(key, "max_bytes", None) or None, str(getattr(key, "name", "the signer"))
        signer, requests = _native.Signer.in_python(key.public, most, name)
        return signer, cls(key, requests)

    def _serve(self) -> None:
        while (request := self._requests.next()) is not None:
            try:
                request.answer(self._signer.sign(request.message))
            except BaseException as error:
                self._failures.appendleft((why := str(error) or type(error).__name__, error))
                request.fail(why)

    def explain(self, error: SignerError) -> None:
        """Makes the signer's own exception the cause of the client's error."""
        if fitting := [failure for failure in self._failures.copy() if failure[0] in str(error)]:
            error.__cause__ = max(fitting, key=lambda failure: len(failure[0]))[1]
