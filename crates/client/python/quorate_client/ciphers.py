"""HPKE and AES-GCM for sealed values. Only this module needs the extra `sealed`, which it imports on first use."""

from __future__ import annotations

from hashlib import shake_256
from typing import TYPE_CHECKING

from .errors import BAD_INPUT, ClientError

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.hpke import Suite

# A public key has the half of ML-KEM-768, then that of X25519.
ML_KEM_BYTES = 1_184


def require() -> None:
    """Raises `ClientError` unless a recent `cryptography` is installed."""
    try:
        from cryptography.hazmat.primitives.hpke import MLKEM768X25519PublicKey  # noqa: F401
    except ImportError as error:
        why = "sealing and opening need cryptography 51 or later: install quorate-client with its extra, quorate-client[sealed]"
        raise ClientError(why)._coded(BAD_INPUT) from error


class KemSecret:
    """A private key of MLKEM768-X25519."""

    def __init__(self, secret: bytes) -> None:
        require()
        from cryptography.hazmat.primitives import hpke
        from cryptography.hazmat.primitives.asymmetric import mlkem, x25519

        seeds = shake_256(secret).digest(96)
        lattice = mlkem.MLKEM768PrivateKey.from_seed_bytes(seeds[:64])
        curve = x25519.X25519PrivateKey.from_private_bytes(seeds[64:])
        self.public = lattice.public_key().public_bytes_raw() + curve.public_key().public_bytes_raw()
        self._key = hpke.MLKEM768X25519PrivateKey(lattice, curve)

    def unwrap(self, wrapped: bytes, info: bytes) -> bytes | None:
        """`None` if the wrap is for another key, or its X25519 share has small order."""
        from cryptography.exceptions import InvalidTag

        try:
            return _suite().decrypt(wrapped, self._key, info)
        except InvalidTag:
            return None


def _suite() -> Suite:
    from cryptography.hazmat.primitives import hpke

    return hpke.Suite(hpke.KEM.MLKEM768_X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)


def wrap(key: bytes, public: bytes, info: bytes) -> bytes:
    from cryptography.hazmat.primitives import hpke
    from cryptography.hazmat.primitives.asymmetric import mlkem, x25519

    lattice = mlkem.MLKEM768PublicKey.from_public_bytes(public[:ML_KEM_BYTES])
    curve = x25519.X25519PublicKey.from_public_bytes(public[ML_KEM_BYTES:])
    return _suite().encrypt(key, hpke.MLKEM768X25519PublicKey(lattice, curve), info)


def encrypt(key: bytes, nonce: bytes, plain: bytes) -> bytes:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    return AESGCM(key).encrypt(nonce, plain, None)


def decrypt(key: bytes, nonce: bytes, body: bytes) -> bytes | None:
    """`None` if the body was not encrypted with this key and nonce."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    try:
        return AESGCM(key).decrypt(nonce, body, None)
    except InvalidTag:
        return None
