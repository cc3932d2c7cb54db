"""Submits bundles of `coord` with every request and every code, except the one for a full store.

Run `bundles.py PROGRAM` in the directory of a testnet whose `coord` is empty. `keys/client.pem` must be
able to write all its keys, and `acme.pem` only those that begin with `acme/`.
"""

import json
import struct
import sys
from pathlib import Path

from submit import submit

DONE, DENIED, LEASE_FULL, NO_SPACE = 0, 2, 13, 16
seen = set()


def send(key: str, payload: bytes) -> bytes:
    done = submit(sys.argv[1], key, "coord", payload, "--raw")
    assert done.returncode == 0, done.stderr
    seen.update(done.stdout[64::9])
    return done.stdout


def codes(key: str, requests: list[bytes], length: int = 0) -> list[int]:
    return list(send(key, (b"\1" + b"".join(requests)).ljust(length, b"\0"))[64::9])


def long(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


def grant(lease: int, start: bytes, end: bytes, ending: int) -> bytes:
    return struct.pack(">Bqq", 2, lease, 10) + long(start) + b"\1" + long(end) + bytes([ending]) + long(b"")


def put(key: bytes, value: bytes, lease: int) -> bytes:
    return struct.pack(">BIIB", 1, 0, 1, 1) + long(key) + b"\1" + long(value) + struct.pack(">BqI", 1, lease, 0)


def revoke(lease: int) -> bytes:
    return struct.pack(">BqB", 4, lease, 0)


vectors = json.loads((Path(__file__).parent / "../../docs/reference/vectors/coord.json").read_text())
for vector in vectors["bundles"]:
    assert send("keys/client.pem", bytes.fromhex(vector["payload"])).hex() == vector["output"], vector["what"]

# 8 keys of 498 units and one of 112 fill a lease exactly.
assert codes("keys/client.pem", [grant(9, b"h", b"i", 0)]) == [DONE]
for number, kib in enumerate([248] * 8 + [55]):
    assert codes("keys/client.pem", [put(b"h%d" % number, bytes(kib << 10), 9)]) == [DONE]
assert codes("keys/client.pem", [put(b"h", b"", 9), revoke(9)], 140_000) == [LEASE_FULL, DONE]

own = [grant(10, b"acme/", b"acme0", 1), put(b"acme/a", b"v", 10), struct.pack(">Bq", 3, 10), revoke(10), b"\6"]
# Gateways leave only the scopes of leases to execution.
wider = [put(b"acme/a", b"v", 7), revoke(7)]
assert codes("acme.pem", own + wider, 1_000) == [DONE] * 5 + [DENIED] * 2
assert b"Q0414" in submit(sys.argv[1], "acme.pem", "coord", b"\1\7").stderr
assert seen == set(range(NO_SPACE)), seen
