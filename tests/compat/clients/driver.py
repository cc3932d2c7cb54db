"""Uses the package etcd3gw for clients_test.go: python driver.py PROXY OTHER_PROXY COMMAND [ARGUMENTS]"""

import sys
import time
from itertools import islice

import etcd3gw
from etcd3gw.client import Etcd3Client
from etcd3gw.lock import Lock

TTL = 10


def connect(address: str) -> Etcd3Client:
    host, port = address.split(":")
    return etcd3gw.client(host, int(port))


one, two = map(connect, sys.argv[1:3])


def same(got: object, want: object) -> None:
    assert got == want, f"got {got!r}, want {want!r}"


def acquire(name: str) -> Lock:
    """The package's locks do not wait."""
    lock = one.lock(name, TTL)
    while not lock.acquire():
        time.sleep(0.1)
    return lock


def keys() -> None:
    one.put("py/bytes", b"\x00\xff\n")
    same(two.get("py/bytes"), [b"\x00\xff\n"])
    same([one.create("py/k/a", "1"), two.create("py/k/a", "2")], [True, False])
    same([two.replace("py/k/a", "1", "3"), one.replace("py/k/a", "1", "4")], [True, False])
    two.put("py/k/b", "5")
    listed = one.get_prefix("py/k/", sort_order="descend")
    same([(entry["key"], value, entry["version"]) for value, entry in listed], [(b"py/k/b", b"5", "1"), (b"py/k/a", b"3", "2")])
    same([one.delete_prefix("py/k/"), two.delete("py/k/a")], [True, False])
    same([member["clientURLs"] for member in two.members()], [[two.base_url]])


def watch() -> None:
    one.put("py/w/a", "1")
    [(_, entry)] = one.get("py/w/a", metadata=True)
    events, cancel = two.watch_prefix("py/w/", start_revision=int(entry["mod_revision"]))
    try:
        one.put("py/unwatched", "2")
        one.put("py/w/b", "3")
        one.delete_prefix("py/w/")
        same(
            [(event.get("type"), event["kv"]["key"], event["kv"].get("value")) for event in islice(events, 4)],
            [(None, b"py/w/a", b"1"), (None, b"py/w/b", b"3"), ("DELETE", b"py/w/a", None), ("DELETE", b"py/w/b", None)],
        )
    finally:
        cancel()


def lease() -> None:
    revoked = one.lease(600)
    two.put("py/revoked", "1", lease=revoked)
    same(revoked.keys(), [b"py/revoked"])
    assert 500 < revoked.ttl() <= 600
    revoked.revoke()
    same(two.get("py/revoked"), [])

    expiring = one.lease(TTL)
    one.put("py/expiring", "1", lease=expiring)
    time.sleep(2)
    renewed = time.monotonic()
    assert expiring.refresh() > 0
    while two.get("py/expiring"):
        time.sleep(0.2)
    assert time.monotonic() - renewed >= TTL, "the lease ended early"
    same(expiring.refresh(), -1)


def turns(path: str, rounds: str) -> None:
    with open(path, "ab", buffering=0) as log:
        for _ in range(int(rounds)):
            lock = acquire("turns")
            log.write(b"in\n")
            time.sleep(0.1)
            log.write(b"out\n")
            assert lock.release()


def hold() -> None:
    print("asking")
    lock = acquire("throne")
    print("holding")
    while True:
        time.sleep(TTL / 5)
        assert lock.refresh() > 0


commands = {command.__name__: command for command in (keys, watch, lease, turns, hold)}
commands[sys.argv[3]](*sys.argv[4:])
print("done")
