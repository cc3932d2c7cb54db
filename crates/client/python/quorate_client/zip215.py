"""Verifies Ed25519 signatures by the rules of ZIP-215. Members verify clients' signatures the same way.

ZIP-215 accepts every signature that libsodium accepts, and some more. So the client asks libsodium
first, and uses this module only for signatures that libsodium refuses. This module takes
milliseconds per signature, but is rarely needed: libsodium accepts every honest signer's signature.
"""

from __future__ import annotations

from hashlib import sha512

_P = 2**255 - 19
_ORDER = 2**252 + 27742317777372353535851937790883648493
_D = -121665 * pow(121666, -1, _P) % _P
_ROOT_OF_MINUS_ONE = pow(2, (_P - 1) // 4, _P)

# Extended coordinates: x = X/Z, y = Y/Z, xy = T/Z.
_Point = tuple[int, int, int, int]
_NEUTRAL: _Point = (0, 1, 1, 0)


def _add(a: _Point, b: _Point) -> _Point:
    first = (a[1] - a[0]) * (b[1] - b[0]) % _P
    second = (a[1] + a[0]) * (b[1] + b[0]) % _P
    third = 2 * a[3] * b[3] * _D % _P
    fourth = 2 * a[2] * b[2] % _P
    e, f, g, h = second - first, fourth - third, fourth + third, second + first
    return e * f % _P, g * h % _P, f * g % _P, e * h % _P


def _times(scalar: int, point: _Point) -> _Point:
    found = _NEUTRAL
    while scalar:
        if scalar & 1:
            found = _add(found, point)
        point = _add(point, point)
        scalar >>= 1
    return found


def _decompress(data: bytes) -> _Point | None:
    """Decodes a point. ZIP-215 also accepts encodings that are not canonical."""
    number = int.from_bytes(data, "little")
    odd, y = number >> 255, (number & (1 << 255) - 1) % _P
    square = (y * y - 1) * pow(_D * y * y + 1, -1, _P) % _P
    x = pow(square, (_P + 3) // 8, _P)
    if (x * x - square) % _P:
        x = x * _ROOT_OF_MINUS_ONE % _P
    if (x * x - square) % _P:
        return None
    if x & 1 != odd:
        x = -x % _P
    return x, y, 1, x * y % _P


def is_strong(key: bytes) -> bool:
    """Whether a key is canonical and not of small order.

    A signature under a key that fails this check proves nothing.
    """
    point = _decompress(key)
    if point is None or int.from_bytes(key, "little") % (1 << 255) >= _P or (point[0] == 0 and key[31] >> 7):
        return False
    x, y, z, _ = _times(8, point)
    return not (x == 0 and y == z)


_BASE = _decompress((4 * pow(5, -1, _P) % _P).to_bytes(32, "little"))


def verify(key: bytes, message: bytes, signature: bytes) -> bool:
    """Whether the signature satisfies the equation of ZIP-215: 8·S·B = 8·R + 8·k·A."""
    scalar = int.from_bytes(signature[32:], "little")
    commitment, public = _decompress(signature[:32]), _decompress(key)
    if len(signature) != 64 or scalar >= _ORDER or commitment is None or public is None or _BASE is None:
        return False
    hashed = int.from_bytes(sha512(signature[:32] + key + message).digest(), "little") % _ORDER
    negated = (-public[0] % _P, public[1], 1, -public[3] % _P)
    difference = _add(_times(scalar, _BASE), _times(hashed, negated))
    difference = _add(difference, (-commitment[0] % _P, commitment[1], 1, -commitment[3] % _P))
    x, y, z, _ = _times(8, difference)
    return x == 0 and y == z
