"""Seals values step by step, so that a test can make one that no SDK would."""

import os
from dataclasses import dataclass

from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from quorate_client import Key, Reader

from layouts import digest, long, short, tag, u32

SUITE = hpke.Suite(hpke.KEM.MLKEM768_X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
ML_KEM_BYTES = 1_184


@dataclass(frozen=True)
class Context:
    """The ledger and the key of `kv` for which `author` seals a value."""

    ledger: bytes
    key: bytes
    author: Key

    def encode(self) -> bytes:
        return self.ledger + b"\1" + short(self.key) + self.author.public

    def commitment(self, salt: bytes, value: bytes) -> bytes:
        return digest(tag("quorate/sealed-value/v1") + salt + self.encode() + long(value))

    def stored(self, commitment: bytes, box: bytes) -> bytes:
        """The signed bytes for the ledger. An empty `box` makes the value detached."""
        start, hashes = tag("quorate/sealed/v1"), commitment + digest(box)
        signature = self.author.sign(start + self.encode() + hashes + bytes([not box]))
        return start + self.author.public + hashes + signature + box

    def seal(self, value: bytes, reader: Reader) -> bytes:
        salt, secret = os.urandom(32), os.urandom(32)
        commitment, plain = self.commitment(salt, value), salt + long(value)
        public = hpke.MLKEM768X25519PublicKey(
            MLKEM768PublicKey.from_public_bytes(reader.key[:ML_KEM_BYTES]),
            X25519PublicKey.from_public_bytes(reader.key[ML_KEM_BYTES:]),
        )
        wrap = SUITE.encrypt(secret, public, digest(tag("quorate/sealed-key/v1") + self.encode() + commitment))
        body = AESGCM(secret).encrypt(commitment[:12], plain + bytes(-len(plain) % 256), None)
        return self.stored(commitment, u32(1) + wrap + body)
