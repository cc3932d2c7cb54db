"""Ed25519 keys, key files, and the text form of public keys."""

from __future__ import annotations

import base64
import re
import shlex
from collections.abc import Iterable, Sequence
from functools import reduce
from operator import xor
from pathlib import Path
from typing import Protocol, runtime_checkable

from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from . import zip215
from .errors import QuorateError
from .textfile import TextFileError, read_text

_CHARSET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_BECH32M = 0x2BC830A3
_PREFIX = "qpk"
# The text form of a key has 52 digits of 5 bits each, followed by the checksum. The key fills 256
# of these 260 bits, and the last 4 bits are zero.
_DIGITS, _PADDING_BITS, _CHECK_DIGITS = 52, 4, 6
_PADDING = (1 << _PADDING_BITS) - 1
_PREFIX_LETTERS = len(_PREFIX) + 1
_KEY_TEXT = re.compile(f"{_PREFIX}1[{_CHARSET}]{{{_DIGITS + _CHECK_DIGITS}}}")
_DIGIT_VALUES = {digit: value for value, digit in enumerate(_CHARSET)}
_TO_BASE_32 = str.maketrans(_CHARSET, "0123456789abcdefghijklmnopqrstuv")
_EXPANDED = [*(ord(letter) >> 5 for letter in _PREFIX), 0, *(ord(letter) & 31 for letter in _PREFIX)]
# An Ed25519 private key in PKCS#8: length, version, algorithm, and the 32 bytes of the key. In
# PKCS#8 version 2, the public key follows.
_PKCS8 = re.compile(rb"\x30(.)\x02\x01[\x00\x01]\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20(.{32})", re.DOTALL)
_ED25519 = b"\x06\x03\x2b\x65\x70"
_LABEL = "PRIVATE KEY"


class KeyFileError(QuorateError, ValueError):
    """Why a key or a key file cannot be used."""

    code = "Q0301"


def _reduced(top: int) -> int:
    """What one bech32m step XORs into the checksum when its five highest bits equal `top`."""
    generators = enumerate((0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3))
    return reduce(xor, (generator for bit, generator in generators if top >> bit & 1), 0)


# A lookup table speeds up the checksum, since a genesis can have thousands of keys.
_REDUCED = [_reduced(top) for top in range(32)]


def _polymod(values: Iterable[int]) -> int:
    check = 1
    for value in values:
        check = (check & 0x1FFFFFF) << 5 ^ value ^ _REDUCED[check >> 25]
    return check


def public_key_to_text(key: bytes) -> str:
    """The text form of a public key: `qpk1…`, the bech32m encoding of its 32 bytes."""
    number = int.from_bytes(key, "big") << _PADDING_BITS
    data = [number >> 5 * place & 31 for place in range(_DIGITS - 1, -1, -1)]
    check = _polymod([*_EXPANDED, *data, *bytes(_CHECK_DIGITS)]) ^ _BECH32M
    checksum = [check >> 5 * place & 31 for place in range(_CHECK_DIGITS - 1, -1, -1)]
    return f"{_PREFIX}1" + "".join(_CHARSET[value] for value in data + checksum)


def _shown(text: str) -> str:
    """Quotes only a name, or what is nearly a public key. Any other text may be a secret one."""
    is_harmless = len(text) < 32 or re.fullmatch(r"(?is)\s*qpk1.{0,66}", text)
    return repr(text) if is_harmless else f"a text of {len(text)} characters"


def public_key_from_text(text: str) -> bytes:
    """Reads a public key of the form `qpk1…`."""
    lowered = text.lower() if text.isupper() else text
    body = lowered.removeprefix(f"{_PREFIX}1")
    if body == lowered or not _DIGIT_VALUES.keys() >= set(body):
        raise KeyFileError(f"{_shown(text)} is not a public key of the form qpk1…")
    digits = [_DIGIT_VALUES[digit] for digit in body]
    if _polymod([*_EXPANDED, *digits]) != _BECH32M:
        raise KeyFileError(f"{_shown(text)} has a typing error: the checksum does not match")
    number = int(body[:-_CHECK_DIGITS].translate(_TO_BASE_32), 32)
    if len(body) != _DIGITS + _CHECK_DIGITS or number & _PADDING:
        raise KeyFileError(f"{_shown(text)} is not a public key of the form qpk1…")
    return (number >> _PADDING_BITS).to_bytes(32, "big")


def public_keys_from_texts(texts: Sequence[str]) -> list[bytes]:
    """Does the same as `public_key_from_text` for many keys, and is much faster.

    Instead of verifying each checksum, this function XORs all texts together and verifies once.
    That works because the checksum is linear: the XOR of valid texts has a predictable checksum.
    """
    if all(map(_KEY_TEXT.fullmatch, texts)):
        numbers = [int(text[_PREFIX_LETTERS:].translate(_TO_BASE_32), 32) for text in texts]
        total = reduce(xor, numbers, 0)
        digits = [total >> 5 * place & 31 for place in range(_DIGITS + _CHECK_DIGITS - 1, -1, -1)]
        right = _BECH32M if len(texts) % 2 else _polymod([*_EXPANDED, *bytes(_DIGITS + _CHECK_DIGITS)])
        padding = 5 * _CHECK_DIGITS
        if _polymod([*_EXPANDED, *digits]) == right and not any(number >> padding & _PADDING for number in numbers):
            return [(number >> padding + _PADDING_BITS).to_bytes(32, "big") for number in numbers]
    return [public_key_from_text(text) for text in texts]


def check_public_key(key: bytes) -> bool:
    """Whether `key` is safe to use. Returns false for a weak key: a curve point that has small
    order or is not canonically encoded. A signature under a weak key proves nothing, so no member
    or client may use such a key.
    """
    return zip215.is_strong(key)


def verify_strict(key: bytes, message: bytes, signature: bytes) -> bool:
    """Verifies a member's signature under libsodium's strict Ed25519 validation rules."""
    try:
        VerifyKey(key).verify(message, signature)
    except (BadSignatureError, ValueError):
        return False
    return True


def verify_client(key: bytes, message: bytes, signature: bytes) -> bool:
    """Verifies a client's signature under the Ed25519 validation rules of ZIP-215."""
    return verify_strict(key, message, signature) or zip215.verify(key, message, signature)


def _seed(text: str, name: str | Path) -> bytes:
    """Returns the seed of the first private key in the PEM `text`, or raises `KeyFileError`."""
    blocks = (block.partition("-----") for block in text.split("-----BEGIN ")[1:])
    found = next(((label, rest) for label, _, rest in blocks if label.endswith(_LABEL)), None)
    if found is None and re.search(r"^\s*agent:", text, re.MULTILINE):
        raise KeyFileError(f"{name} holds no secret, but refers to the key of an agent: call `read_key` in place of `Key.read`")
    if found is None:
        raise KeyFileError(f"{name} is not a PKCS#8 PEM file of an Ed25519 private key")
    label, rest = found
    if label == f"ENCRYPTED {_LABEL}":
        raise KeyFileError(f"{name} is encrypted: decrypt it first, openssl pkey -in {shlex.quote(str(name))} -out FILE")
    if label != _LABEL:
        raise KeyFileError(f"{name} has the format {label!r}, not PKCS#8")
    digits, end, _ = rest.partition("-----END ")
    try:
        document = base64.b64decode("".join(digits.split()), validate=True)
    except ValueError:
        document = b""
    if end and document.startswith(b"\x30") and _ED25519 not in document[:16]:
        raise KeyFileError(f"the key in {name} is not an Ed25519 key")
    match = _PKCS8.match(document)
    if not end or match is None or len(document) != 2 + match[1][0]:
        raise KeyFileError(f"the key file {name} is damaged")
    return match[2]


def key_file_text(path: str | Path) -> str:
    try:
        return read_text(path)
    except TextFileError as error:
        raise KeyFileError(f"{path}: {error}") from error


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
        self._key = SigningKey(seed)

    @classmethod
    def generate(cls) -> Key:
        """Generates a random key."""
        return cls(bytes(SigningKey.generate()))

    @classmethod
    def read(cls, path: str | Path) -> Key:
        """Reads an unencrypted PKCS#8 PEM file, as written by `quorate key new` or OpenSSL.

        Also accepts the file after an editor or mail program has changed its encoding or line
        endings.
        """
        return cls._from_pem(key_file_text(path), path)

    @classmethod
    def _from_pem(cls, text: str, name: str | Path) -> Key:
        return cls(_seed(text, name))

    @property
    def public(self) -> bytes:
        """The 32 bytes of the public key."""
        return bytes(self._key.verify_key)

    def sign(self, message: bytes) -> bytes:
        return self._key.sign(message).signature

    def __repr__(self) -> str:
        return f"Key({public_key_to_text(self.public)})"
