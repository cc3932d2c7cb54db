#!/usr/bin/env python3
"""Prints signatures.json: Ed25519 signatures on which strict RFC 8032 and ZIP-215 agree or differ.

No library makes such signatures, so this script builds them from the curve's equation. Each verdict
follows from how the case is built. The tests of the SDKs compare their verifiers with it.
"""

import json
from collections.abc import Iterator
from hashlib import sha512
from itertools import count

Point = tuple[int, int]
Case = dict[str, str | bool]

P = 2**255 - 19
ORDER = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, -1, P) % P
NEUTRAL = (0, 1)


def add(a: Point, b: Point) -> Point:
    cross = D * a[0] * b[0] * a[1] * b[1]
    x, y = a[0] * b[1] + a[1] * b[0], a[1] * b[1] + a[0] * b[0]
    return x * pow(1 + cross, -1, P) % P, y * pow(1 - cross, -1, P) % P


def times(scalar: int, point: Point) -> Point:
    found = NEUTRAL
    for bit in bin(scalar)[2:]:
        found = add(found, found)
        found = add(found, point) if bit == "1" else found
    return found


def point_at(y: int) -> Point | None:
    """The point with this y and an even x."""
    square = (y * y - 1) * pow(D * y * y + 1, -1, P) % P
    root = pow(square, (P + 3) // 8, P)
    roots = (x for x in (root, root * pow(2, (P - 1) // 4, P) % P) if x * x % P == square)
    return next(((P - x if x % 2 else x, y) for x in roots), None)


def number(value: int) -> bytes:
    return value.to_bytes(32, "little")


def encode(point: Point) -> bytes:
    return number(point[1] | (point[0] & 1) << 255)


def hashed(data: bytes) -> int:
    return int.from_bytes(sha512(data).digest(), "little") % ORDER


BASE = point_at(4 * pow(5, -1, P) % P) or NEUTRAL
POINTS = [point for point in map(point_at, range(2, 19)) if point]
EIGHTH = next(small for small in (times(ORDER, point) for point in POINTS) if times(4, small) != NEUTRAL)
# SMALL[i] is i times a point of order 8.
SMALL = [times(i, EIGHTH) for i in range(8)]
# The other encodings of those points: y + P fits into 255 bits, or x is 0 and has a sign.
ALIASES = [
    (i, number(y | sign << 255))
    for i, (x, low) in enumerate(SMALL)
    for y in (low, low + P)
    for sign in ((x & 1,) if x else (0, 1))
    if y < 2**255 and number(y | sign << 255) != encode(SMALL[i])
]
SECRET, NONCE = hashed(b"secret"), hashed(b"nonce")


def signed(key: tuple[int, int], r: tuple[int, int], *, exact: bool = True, **encodings: bytes) -> list[bytes]:
    """A key, a message and a signature that satisfy 8·S·B = 8·R + 8·k·A.

    The pair (n, i) stands for the point n·B + SMALL[i]. `exact` says whether the equation also holds without
    the factor 8. `as_key` and `as_r` replace the canonical encodings.
    """
    canonical = [encode(add(times(n, BASE), SMALL[i])) for n, i in (key, r)]
    key_bytes, r_bytes = encodings.get("as_key", canonical[0]), encodings.get("as_r", canonical[1])
    for attempt in count():
        message = b"message %d" % attempt
        k = hashed(r_bytes + key_bytes + message)
        if ((r[1] + k * key[1]) % 8 == 0) == exact:
            break
    return [key_bytes, message, r_bytes + number((r[0] + k * key[0]) % ORDER)]


def case(what: str, parts: list[bytes], *, strict: bool = False, zip215: bool = False) -> Case:
    key, message, signature = (part.hex() for part in parts)
    return {"what": what, "key": key, "message": message, "signature": signature, "strict": strict, "zip215": zip215}


def valid_by_both() -> Iterator[Case]:
    for what, i, j in (("an ordinary signature", 0, 0), ("a key of mixed order", 1, 0), ("R and key of mixed order", 1, 3)):
        suffix = "; the equation holds without the cofactor" if i else ""
        yield case(what + suffix, signed((SECRET, i), (NONCE, j)), strict=True, zip215=True)


def valid_by_zip215() -> Iterator[Case]:
    for what, i, j in (("a key", 1, 0), ("an R", 0, 1), ("an R", 0, 4), ("R and key", 1, 3)):
        parts = signed((SECRET, i), (NONCE, j), exact=False)
        yield case(f"{what} of mixed order ({i}, {j}); the equation needs the cofactor", parts, zip215=True)
    for i in range(8):
        yield case(f"the key is point {i} of small order", signed((0, i), (NONCE, 0)), zip215=True)
        yield case(f"R is point {i} of small order", signed((SECRET, min(i, 1)), (0, i)), zip215=True)
    yield case("R and key are the neutral point, and S is 0", signed((0, 0), (0, 0)), zip215=True)
    for at, (i, alias) in enumerate(ALIASES):
        yield case(f"the key has the non-canonical encoding {at}", signed((0, i), (NONCE, 0), as_key=alias), zip215=True)
        yield case(f"R has the non-canonical encoding {at}", signed((SECRET, min(i, 1)), (0, i), as_r=alias), zip215=True)


def invalid() -> Iterator[Case]:
    key, message, signature = signed((SECRET, 0), (NONCE, 0))
    r, s = signature[:32], int.from_bytes(signature[32:], "little")
    no_point = number(next(y for y in count(2) if not point_at(y)))
    yield case("another message", [key, message + b"!", signature])
    yield case("another S", [key, message, r + number(s ^ 1)])
    yield case("another R", [key, message, encode(BASE) + number(s)])
    yield case("S is not reduced: the order is added", [key, message, r + number(s + ORDER)])
    yield case("S is not reduced: 15 times the order is added", [key, message, r + number(s + 15 * ORDER)])
    yield case("S is the order; R and key are the neutral point", [encode(NEUTRAL), message, encode(NEUTRAL) + number(ORDER)])
    yield case("R is no point", [key, message, no_point + number(s)])
    yield case("the key is no point", [no_point, message, signature])
    yield case("the key is a non-canonical encoding of a point of large order", [number(POINTS[0][1] + P), message, signature])
    key, message, signature = signed((SECRET, 0), (0, 0))
    yield case("R is not canonical, but its canonical form was hashed", [key, message, ALIASES[0][1] + signature[32:]])


print(json.dumps([*valid_by_both(), *valid_by_zip215(), *invalid()], indent=2))
