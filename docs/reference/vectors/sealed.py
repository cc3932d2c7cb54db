#!/usr/bin/env python3
"""Prints sealed.json: sealed values that open, and others that must not. Needs `cryptography` 51.

It follows "Sealed values" in ../formats.md, and uses no SDK. Each verdict follows from how the case is built.
HPKE draws random numbers, so each run prints other wraps.
"""

import base64
import hmac
import json
import os
from collections.abc import Callable, Iterator, Sequence
from hashlib import sha3_256, sha256, shake_256
from typing import Any

from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PrivateKey, MLKEM768PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

Case = dict[str, Any]

SUITE = hpke.Suite(hpke.KEM.MLKEM768_X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
SECRET_DER = bytes.fromhex("3034020100300d060b2b0601040183e62d81c87a0420")
PUBLIC_DER = bytes.fromhex("308204d4300d060b2b0601040183e62d81c87a038204c100")
HEAD, WRAP, ML_KEM = 178, 1168, 1184
P = 2**255 - 19
# The u of each point of small order on Curve25519 and its twist, and the two other spellings below 2^255.
SMALL_ORDER = {
    "0": 0,
    "1": 1,
    "a point of order 8": 325606250916557431795983626356110631294008115727848805560023387167927233504,
    "the other point of order 8": 39382357235489614581723060781553021112529911719440698176882885853963445705823,
    "p - 1": P - 1,
    "p": P,
    "p + 1": P + 1,
}


def digest(*parts: bytes) -> bytes:
    return sha256(b"".join(parts)).digest()


def tag(name: str) -> bytes:
    return f"quorate/{name}/v1\0".encode()


def long(data: bytes) -> bytes:
    return len(data).to_bytes(4) + data


def pem(label: str, der: bytes) -> str:
    digits = base64.b64encode(der).decode()
    lines = [digits[at : at + 64] for at in range(0, len(digits), 64)]
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def public_of(secret: bytes) -> bytes:
    seeds = shake_256(secret).digest(96)
    halves = MLKEM768PrivateKey.from_seed_bytes(seeds[:64]), X25519PrivateKey.from_private_bytes(seeds[64:])
    return b"".join(half.public_key().public_bytes_raw() for half in halves)


LEDGER = digest(b"ledger")
AUTHOR, OTHER_AUTHOR = (Ed25519PrivateKey.from_private_bytes(digest(name)) for name in (b"author", b"other author"))
AUTHOR_KEY, OTHER_KEY = (key.public_key().public_bytes_raw() for key in (AUTHOR, OTHER_AUTHOR))
SECRETS = [digest(b"reader", bytes([number])) for number in range(4)]
READERS = [public_of(secret) for secret in SECRETS]


def wrap(key: bytes, reader: bytes, info: bytes) -> bytes:
    halves = MLKEM768PublicKey.from_public_bytes(reader[:ML_KEM]), X25519PublicKey.from_public_bytes(reader[ML_KEM:])
    return SUITE.encrypt(key, hpke.MLKEM768X25519PublicKey(*halves), info)


def wrap_with_share(key: bytes, reader: bytes, info: bytes, share: bytes, result: bytes = bytes(32)) -> bytes:
    """HPKE step by step, since no library sends a chosen X25519 share. It opens wherever X25519 gives `result`."""
    secret, capsule = MLKEM768PublicKey.from_public_bytes(reader[:ML_KEM]).encapsulate()
    shared = sha3_256(secret + result + share + reader[ML_KEM:] + rb"\.//^" + b"\\").digest()
    suite = b"HPKE-v1HPKE" + bytes.fromhex("647a00010002")

    def extract(salt: bytes, label: bytes, material: bytes) -> bytes:
        return hmac.digest(salt, suite + label + material, "sha256")

    def expand(label: bytes, length: int) -> bytes:
        schedule = b"\0" + extract(b"", b"psk_id_hash", b"") + extract(b"", b"info_hash", info)
        message = length.to_bytes(2) + suite + label + schedule + b"\1"
        return hmac.digest(extract(shared, b"secret", b""), message, "sha256")[:length]

    return capsule + share + AESGCM(expand(b"key", 32)).encrypt(expand(b"base_nonce", 12), key, None)


def junk(count: int) -> list[bytes]:
    """Wraps that open for nobody, and sort before real ones."""
    return [number.to_bytes(8) + os.urandom(WRAP - 8) for number in range(count)]


def padded(plain: bytes) -> bytes:
    return plain + bytes(-len(plain) % 256)


def case(
    why: str,
    opens: bool,
    value: bytes = b"price 40",
    *,
    kind: str = "key",
    name: bytes = b"deals/17",
    readers: Sequence[int] = (0,),
    keys: Sequence[int] = (0,),
    detached: bool = False,
    author: bytes = AUTHOR_KEY,
    sign: Callable[[bytes], bytes] = AUTHOR.sign,
    wrap: Callable[[bytes, bytes, bytes], bytes] = wrap,
    arrange: Callable[[list[bytes]], list[bytes]] = sorted,
    pad: Callable[[bytes], bytes] = padded,
    pack: Callable[[bytes], bytes] = bytes,
) -> Case:
    """Seals a value. The functions replace single steps, and the signature covers what they have made."""
    salt, key = os.urandom(32), os.urandom(32)
    context = LEDGER + bytes([1 if kind == "key" else 2]) + len(name).to_bytes(2) + name + author
    commitment = digest(tag("sealed-value"), salt, context, long(value))
    wraps = arrange([wrap(key, READERS[one], digest(tag("sealed-key"), context, commitment)) for one in readers])
    body = AESGCM(key).encrypt(commitment[:12], pad(salt + long(value)), None)
    box = pack(len(wraps).to_bytes(4) + b"".join(wraps) + body)
    signature = sign(tag("sealed") + context + commitment + digest(box) + bytes([detached]))
    head = tag("sealed") + author + commitment + digest(box) + signature
    return {
        "why": why,
        "ledger": LEDGER,
        "kind": kind,
        "name": name,
        "stored": head if detached else head + box,
        "box": box if detached else None,
        "keys": list(keys),
        "opens": {"value": value, "author": author, "commitment": commitment} if opens else None,
    }


def valid() -> Iterator[Case]:
    yield case("one reader", True)
    yield case("an empty value", True, b"")
    for size, zeros in ((219, "1 zero"), (220, "no zeros"), (221, "255 zeros")):
        yield case(f"{size} bytes, which need {zeros}", True, bytes(range(size)))
    yield case("a value that ends in zeros", True, b"price\0\0\0")
    three = case("", True, readers=(0, 1, 2))
    for one in range(3):
        yield three | {"why": f"three readers, opened by reader {one}", "keys": [one]}
    yield case("only the second key opens it", True, keys=(3, 0))
    yield case("a topic", True, kind="topic")
    yield case("detached", True, detached=True)
    yield case("a needless box is ignored", True) | {"box": b"needless"}
    yield case("a name that is not UTF-8", True, name=b"\xff\0\xfe")
    yield case("a junk wrap before a good one", True, arrange=lambda wraps: junk(1) + wraps)
    own = X25519PrivateKey.generate()
    share, result = own.public_key().public_bytes_raw(), own.exchange(X25519PublicKey.from_public_bytes(READERS[0][ML_KEM:]))
    yield case("a wrap made step by step", True, wrap=lambda *given: wrap_with_share(*given, share, result))


def invalid() -> Iterator[Case]:
    whole, detached = case("", False), case("", False, detached=True)
    yield whole | {"why": "another name", "name": b"deals/18"}
    yield whole | {"why": "another kind", "kind": "topic"}
    yield whole | {"why": "another ledger", "ledger": digest(b"another ledger")}
    yield whole | {"why": "another author", "stored": whole["stored"].replace(AUTHOR_KEY, OTHER_KEY)}
    start, commitment, box_hash = (whole["stored"][at:end] for at, end in ((0, 18), (50, 82), (82, 114)))
    context = LEDGER + b"\1\0\x08deals/17" + OTHER_KEY
    signature = OTHER_AUTHOR.sign(start + context + commitment + box_hash + b"\0")
    taken = start + OTHER_KEY + commitment + box_hash + signature + whole["stored"][HEAD:]
    yield whole | {"why": "another author, who has signed the same box", "stored": taken}
    yield whole | {"why": "not a reader", "keys": [3]}
    yield whole | {"why": "a plain value", "stored": b"price 40"}
    yield case("0 wraps", False, readers=())
    yield case("33 wraps", False, arrange=lambda wraps: junk(32) + wraps)
    yield case("unsorted wraps", False, readers=(0, 1), arrange=lambda wraps: sorted(wraps, reverse=True))
    yield case("a repeated wrap", False, arrange=lambda wraps: wraps * 2)
    yield case("a count beyond the box", False, pack=lambda box: (2).to_bytes(4) + box[4:])
    yield case("padding that is not zero", False, pad=lambda plain: padded(plain)[:-1] + b"\1")
    yield case("too much padding", False, pad=lambda plain: padded(plain) + bytes(256))
    yield case("no padding", False, pad=bytes)
    yield case("an empty body", False, pad=lambda _: b"")
    yield case("a length beyond the body", False, pad=lambda plain: padded(plain[:32] + b"\xff" * 4 + plain[36:]))
    yield case("a signed box with another value", False, pad=lambda plain: padded(plain[:32] + long(b"price 99")))
    yield case("a wrap of another K", False, wrap=lambda _, *rest: wrap(bytes(32), *rest))
    yield whole | {"why": "the box cut off a whole value", "stored": whole["stored"][:HEAD], "box": whole["stored"][HEAD:]}
    yield detached | {"why": "the box appended to a detached value", "stored": detached["stored"] + detached["box"], "box": None}
    yield detached | {"why": "detached, without a box", "box": None}
    yield detached | {"why": "detached, with another box", "box": whole["stored"][HEAD:]}
    # With the neutral point as the key, R = B and S = 1 satisfy the equation for every message.
    one = (1).to_bytes(32, "little")
    yield case("an author of small order", False, author=one, sign=lambda _: b"\x58" + b"\x66" * 31 + one)
    for name in ("0", "a point of order 8"):
        share = SMALL_ORDER[name].to_bytes(32, "little")
        yield case(f"a wrap whose X25519 share is {name}", False, wrap=lambda *given, u=share: wrap_with_share(*given, u))


def weak_readers() -> Iterator[Case]:
    reader = READERS[0]
    for name, u in SMALL_ORDER.items():
        for top, remark in ((0, ""), (1 << 255, ", with the top bit set")):
            yield {"why": f"the X25519 half is {name}{remark}", "public": reader[:ML_KEM] + (u | top).to_bytes(32, "little")}
    coefficients = int.from_bytes(reader[:1152], "little")
    for place, at in (("first", 0), ("last", 767 * 12)):
        changed = (coefficients & ~(0xFFF << at) | 3329 << at).to_bytes(1152, "little")
        yield {"why": f"the {place} ML-KEM coefficient is 3329", "public": changed + reader[1152:]}


def main() -> None:
    height = 258
    vectors = {
        "reader_keys": [
            {
                "secret": secret,
                "public": public,
                "secret_pem": pem("PRIVATE KEY", SECRET_DER + secret),
                "public_pem": pem("PUBLIC KEY", PUBLIC_DER + public),
            }
            for secret, public in zip(SECRETS, READERS, strict=True)
        ],
        "weak_readers": list(weak_readers()),
        "cases": [*valid(), *invalid()],
        "reader_signature": {
            "ledger": LEDGER,
            "first": AUTHOR_KEY,
            "height": height,
            "public": READERS[0],
            "signed_bytes": tag("reader") + LEDGER + AUTHOR_KEY + height.to_bytes(8) + digest(READERS[0]),
        },
    }
    print(json.dumps(vectors, indent=2, default=bytes.hex))


if __name__ == "__main__":
    main()
