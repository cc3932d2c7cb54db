"""Submits the bundles of `coord` that version 7 of the rules adds or weighs anew, with each of their codes.

Run `wider_bundles.py PROGRAM` in the directory of a testnet whose `coord` is upgraded and empty.
"""

import hashlib
import struct
import sys

from submit import submit

DONE, OUT_OF_UNITS, LEASE_FULL, BAD_PIECE, NO_PIECE, NOT_EMPTY, BAD_ADVANCE = 0, 1, 13, 17, 18, 19, 20


def codes(requests: list[bytes], length: int = 0) -> list[int]:
    first = b"\2" if any(request[0] in (7, 8) or request[9:10] == b"\5" for request in requests) else b"\1"
    done = submit(sys.argv[1], "keys/client.pem", "coord", (first + b"".join(requests)).ljust(length, b"\0"), "--raw")
    assert done.returncode == 0, done.stderr
    return list(done.stdout[64::9])


def long(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


def txn(operation: bytes) -> bytes:
    return struct.pack(">BII", 1, 0, 1) + operation + bytes(4)


def put(key: bytes, value: bytes, lease: int) -> bytes:
    return txn(b"\1" + long(key) + b"\1" + long(value) + struct.pack(">Bq", 1, lease))


def put_pieces(key: bytes, pieces: list[bytes]) -> bytes:
    hashes = b"".join(hashlib.sha256(piece).digest() for piece in pieces)
    return txn(b"\5" + long(key) + struct.pack(">qI", 9, len(pieces)) + hashes + struct.pack(">Bq", 1, 0))


def stage(piece: bytes) -> bytes:
    return struct.pack(">Bq", 7, 9) + long(piece)


def advance(revision: int) -> bytes:
    return struct.pack(">Bq", 8, revision)


def expect(requests: list[bytes], expected: list[int], length: int = 0) -> None:
    found = codes(requests, length)
    assert found == expected, (found, expected)


grant = struct.pack(">Bqq", 2, 9, 10) + long(b"h") + b"\1" + long(b"i") + b"\0" + long(b"")
expect([advance(1 << 62), advance(1_000), grant, advance(2_000)], [BAD_ADVANCE, DONE, DONE, NOT_EMPTY], 1_000)

piece = bytes(64 << 10)
expect([stage(piece), stage(b""), put_pieces(b"ha", [b"other"])], [DONE, BAD_PIECE, NO_PIECE])
expect([put_pieces(b"ha", [piece] * 24), put_pieces(b"hb", [piece] * 25)], [DONE, BAD_PIECE], 220_000)

# Under earlier rules, 8 such keys fill a lease.
for number in range(17):
    expect([put(b"h%d" % number, bytes(248 << 10), 9)], [DONE if number < 16 else LEASE_FULL])
# Only a quarter of a deleted value counts.
delete = txn(b"\2" + long(b"ha") + b"\1" + long(b"ha\0"))
expect([delete], [OUT_OF_UNITS], 20_000)
expect([delete], [DONE], 30_000)
expect([struct.pack(">BqB", 4, 9, 0)], [DONE], 140_000)
