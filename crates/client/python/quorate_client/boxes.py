"""Makes and opens the box of a sealed value: a wrapped key for each reader, and the encrypted value."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterable
from itertools import pairwise

from . import ciphers
from .errors import BAD_INPUT, BAD_KEY, InputError
from .layout import digest, long, tag, u32
from .reader_keys import Reader, ReaderKey
from .sealed import MAX_VALUE_BYTES, SALT_BYTES, Context, SealedError, Stored

_MAX_READERS, _WRAP_BYTES = 32, 1_168
_KEY_BYTES, _NONCE_BYTES, _GCM_BYTES, _PADDED_TO = 32, 12, 16, 256


def _info(context: Context, commitment: bytes) -> bytes:
    return digest(tag("quorate/sealed-key/v1") + context.encode() + commitment)


def _padded(salt: bytes, value: bytes) -> bytes:
    plain = salt + long(value)
    return plain + bytes(-len(plain) % _PADDED_TO)


def make(context: Context, value: bytes, readers: Collection[Reader]) -> tuple[bytes, bytes]:
    """Returns the commitment and the box."""
    ciphers.require()
    if not 1 <= len(readers) <= _MAX_READERS:
        raise SealedError(f"a sealed value has 1 to {_MAX_READERS} readers, not {len(readers)}")
    if len(value) > MAX_VALUE_BYTES:
        raise SealedError(f"a sealed value has at most {MAX_VALUE_BYTES >> 20} MiB, but this one has {len(value)} bytes")
    salt, key = secrets.token_bytes(SALT_BYTES), secrets.token_bytes(_KEY_BYTES)
    commitment = context.commitment(salt, value)
    wraps = sorted(ciphers.wrap(key, reader.key, _info(context, commitment)) for reader in readers)
    return commitment, b"".join([u32(len(wraps)), *wraps, ciphers.encrypt(key, commitment[:_NONCE_BYTES], _padded(salt, value))])


def contents(stored: Stored, context: Context, keys: Iterable[ReaderKey], box: bytes | None) -> tuple[bytes, bytes]:
    """Returns the salt and the value. `context` must come from `stored.verify`."""
    own = list(keys) if isinstance(keys, Iterable) else None
    if own is None or not all(isinstance(key, ReaderKey) for key in own):
        raise InputError("the keys must be a list of ReaderKey")._coded(BAD_INPUT)
    wraps, body = _parts(stored.box or _detached(stored, box))
    info = _info(context, stored.commitment)
    key = next((found for wrap in wraps for one in own if (found := one._kem.unwrap(wrap, info))), None)
    if key is None:
        raise SealedError("none of the reader keys opens the value: it was sealed for others")._coded(BAD_KEY)
    opened = _decrypted(key, body, context, stored.commitment)
    if opened is None:
        raise SealedError("the box does not hold the value that its author has signed")
    return opened


def _detached(stored: Stored, box: bytes | None) -> bytes:
    if box is None:
        raise SealedError("the value is detached, so opening it needs its box")
    if not isinstance(box, (bytes, bytearray, memoryview)):
        raise InputError(f"the box must be bytes, not {type(box).__name__}")._coded(BAD_INPUT)
    if digest(found := bytes(box)) != stored.box_hash:
        raise SealedError("the box is damaged, or belongs to another value")
    return found


def _parts(box: bytes) -> tuple[list[bytes], bytes]:
    count = int.from_bytes(box[:4], "big")
    if not 1 <= count <= _MAX_READERS:
        raise SealedError(f"the box is malformed: it must have 1 to {_MAX_READERS} readers")
    end = 4 + count * _WRAP_BYTES
    padded_bytes = len(box) - end - _GCM_BYTES
    if not 0 < padded_bytes <= MAX_VALUE_BYTES + _PADDED_TO or padded_bytes % _PADDED_TO:
        raise SealedError("the box is malformed: it has a wrong length")
    wraps = [box[at : at + _WRAP_BYTES] for at in range(4, end, _WRAP_BYTES)]
    if any(one >= following for one, following in pairwise(wraps)):
        raise SealedError("the box is malformed: its wraps are not in order")
    return wraps, box[end:]


def _decrypted(key: bytes, body: bytes, context: Context, commitment: bytes) -> tuple[bytes, bytes] | None:
    """Raises nothing, so that no traceback keeps bytes that have failed a check."""
    plain = ciphers.decrypt(key, commitment[:_NONCE_BYTES], body)
    if plain is None:
        return None
    salt, start = plain[:SALT_BYTES], SALT_BYTES + 4
    value = plain[start : start + int.from_bytes(plain[SALT_BYTES:start], "big")]
    is_right = len(value) <= MAX_VALUE_BYTES and _padded(salt, value) == plain and context.commitment(salt, value) == commitment
    return (salt, value) if is_right else None
