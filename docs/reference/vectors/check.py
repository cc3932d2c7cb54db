#!/usr/bin/env python3
"""Checks the test vectors in this directory with a second implementation, written from docs/reference/formats.md alone.

It does not check signatures, because Python's standard library has no Ed25519.
"""

import json
import re
import struct
import tomllib
from hashlib import sha256
from pathlib import Path

HERE = Path(__file__).parent


def load(name):
    return json.loads((HERE / name).read_text())


def h(data):
    return sha256(data).digest()


def tag(text):
    return text.encode() + b"\0"


def u16(number):
    return struct.pack(">H", number)


def u32(number):
    return struct.pack(">I", number)


def u64(number):
    return struct.pack(">Q", number)


def short(data):
    return u16(len(data)) + data


def long(data):
    return u32(len(data)) + data


def d(byte):
    return bytes([byte]) * 32


def equal(what, ours, theirs):
    ours = ours.hex() if isinstance(ours, bytes) else ours
    if ours != theirs:
        raise SystemExit(f"{what} differs:\n  from the page {ours}\n  the vector    {theirs}")


KEY, VALUE = b"k", b"value"
HOLDER = bytes([7] * 16)


def statements():
    file = load("statements.json")
    head = bytes.fromhex(file["ledger"]) + u64(file["epoch"])
    slot = u64(3) + u64(258)
    expected = [
        ("pre-prepare", slot + d(0xA1)),
        ("prepare", slot + d(0xA1)),
        ("commit", slot + d(0xA1)),
        ("attest", u64(258) + d(0xA2)),
        ("checkpoint", u64(256) + d(0xA3)),
        ("view-change", u64(3) + u64(256) + d(0xA4) + d(0xA5)),
        (
            "new-view",
            u64(3) + u32(2) + u16(0) + d(0xA6) + u16(2) + d(0xA7) + u64(256) + u32(1) + d(0xA8),
        ),
    ]
    for (kind, fields), vector in zip(expected, file["statements"], strict=True):
        equal(kind, tag(f"quorate/{kind}/v1") + head + fields, vector["signed_bytes"])


def transactions():
    file = load("transactions.json")
    ops = [
        b"\1" + short(KEY) + long(VALUE),
        b"\2" + short(KEY),
        b"\3" + short(KEY),
        b"\4" + short(KEY) + b"\1" + long(b"old") + long(VALUE),
        b"\4" + short(KEY) + b"\0" + long(VALUE),
        b"\5" + short(KEY) + long(VALUE),
        b"\6" + short(b"t") + long(b"entry"),
        b"\7" + short(b"job") + HOLDER + u64(15_000) + short(b"host-a"),
        b"\x08" + short(b"job") + HOLDER,
        b"\x09" + short(b"job") + u64(1 << 20),
        b"\x0a" + short(b"job"),
        b"\x0b" + short(KEY) + u64(60_000),
    ]
    payloads = [u32(1) + op for op in ops] + [u32(0), u32(len(ops)) + b"".join(ops)]
    head = tag("quorate/tx/v1") + bytes.fromhex(file["ledger"]) + bytes.fromhex(file["sender"])
    head += u64(file["session"]) + u64(file["number"]) + u64(file["valid_until_ms"]) + short(b"kv")
    for payload, vector in zip(payloads, file["transactions"], strict=True):
        equal(vector["what"], head + long(payload), vector["signed_bytes"])
        equal(vector["what"] + ": id", h(head + long(payload)), vector["id"])


def results():
    file = load("results.json")
    head = bytes.fromhex(file["id"])
    stored = u64(12) + u32(3) + long(VALUE)
    sender = bytes.fromhex(load("transactions.json")["sender"])
    lease = u64(1 << 20) + sender + HOLDER + u64(1_700_000_000_000) + short(b"host-a")
    outputs = u32(7) + b"\0\0" + b"\0\1" + b"\1" + b"\2" + stored + b"\3" + u64(4) + b"\4" + b"\5" + lease
    equal("outputs", outputs, file["outputs"])
    found = u32(1) + b"\2" + stored
    expected = [head + b"\0" + long(outputs), head + b"\0" + long(b"")]
    expected += [head + b"\1" + bytes([reason]) + u32(1) + long(found) for reason in range(1, 8)]
    expected += [head + b"\2" + bytes([reason]) for reason in range(1, 8)]
    for leaf, vector in zip(expected, file["leaves"], strict=True):
        equal(vector["what"], leaf, vector["bytes"])


def split_tree(leaves):
    if not leaves:
        return h(b"")
    if len(leaves) == 1:
        return h(b"\0" + leaves[0])
    half = 1
    while half * 2 < len(leaves):
        half *= 2
    return h(b"\1" + split_tree(leaves[:half]) + split_tree(leaves[half:]))


def merkle_root(leaves):
    return h(tag("quorate/merkle/v1") + u32(len(leaves)) + split_tree(leaves))


def blocks():
    file = load("blocks.json")
    equal("null batch", h(tag("quorate/null-batch/v1")), file["null_batch_digest"])
    first = load("transactions.json")["transactions"][:2]
    leaves = [bytes.fromhex(one["id"]) + bytes.fromhex(one["signature"]) for one in first]
    time = u64(file["batch"]["time_ms"])
    batch = tag("quorate/batch/v1") + time + u32(2) + b"".join(leaves)
    equal("batch", h(batch), file["batch"]["digest"])
    equal("transactions root", merkle_root(leaves), file["batch"]["transactions_root"])
    header = tag("quorate/header/v1") + d(0x11) + u64(0) + u64(2) + d(0xC1) + u64(1_700_000_000_000)
    header += b"".join(d(byte) for byte in range(0xC2, 0xC7)) + u32(2)
    equal("header", h(header), file["header"]["hash"])
    for vector in load("merkle.json"):
        leaves = [bytes.fromhex(leaf) for leaf in vector["leaves"]]
        equal(f"tree of {len(leaves)}", merkle_root(leaves), vector["root"])


def signatures(count):
    return u32(count) + b"".join(u16(one) + bytes([0xD0 + one]) * 64 for one in range(count))


def view_changes():
    file = load("view-changes.json")
    equal("genesis as base", tag("quorate/base-proof/v1") + b"\0", file["genesis_base_proof"]["bytes"])
    base = tag("quorate/base-proof/v1") + b"\1" + u64(0) + u64(256) + d(0xD8) + b"\1" + signatures(3)
    equal("base proof", base, file["base_proof"]["bytes"])
    entry = u64(0) + u64(1) + u64(257) + d(0xD9) + bytes([0xDA]) * 64 + signatures(2)
    prepared = tag("quorate/prepared-set/v1") + u32(1) + entry
    equal("prepared set", prepared, file["prepared"]["bytes"])
    signed = tag("quorate/view-change/v1") + d(0x11) + u64(0) + u64(2) + u64(256) + h(base) + h(prepared)
    name = tag("quorate/view-change-digest/v1") + u16(1) + long(signed)
    equal("name of a view change", name, file["name"]["bytes"])


def state():
    file = load("state.json")
    key = d(0xE1)
    keys = [
        b"\0\1" + key,
        b"\0\2" + key,
        b"\0\3" + key + u64(7),
        b"\0\4" + key,
        b"\0\5" + u64(99) + key + u64(7),
        b"\2kv\1k",
        b"\2kv\2t",
    ]
    for ours, vector in zip(keys, file["keys"], strict=True):
        equal(vector["what"], ours, vector["bytes"])
        equal(vector["what"] + ": place", h(tag("quorate/state-key/v1") + ours), vector["place"])
    equal("session", u64(3) + u64(44) + short(bytes([2, 1])), file["session"])
    entry = tag("quorate/topic/v1") + bytes(32) + u64(0) + h(b"entry")
    equal("topic", u64(1) + h(entry), file["topic"])
    equal("stored value", u64(12) + u32(3) + long(VALUE), file["stored_value"])
    left = h(tag("quorate/state-leaf/v1") + d(0xE2) + d(0xE3))
    right = h(tag("quorate/state-leaf/v1") + d(0xE4) + d(0xE5))
    equal("leaf", left, file["leaves"][0]["hash"])
    equal("node", h(tag("quorate/state-node/v1") + left + right), file["node_of_both"])


def is_quorum(signers, members):
    """For a ledger with `standby = true` and f = 0."""
    return 0 in signers if members == 2 else len(set(signers)) > members // 2


def pair():
    file = load("pair.json")
    genesis = tomllib.loads(file["genesis"])
    about, theirs = genesis["ledger"], bytes.fromhex(file["canonical_bytes"])
    start = tag("quorate/genesis/v1") + u32(2) + short(about["name"].encode()) + u64(1_790_000_000_123)
    start += short(about["app"].encode()) + u16(about["faults"]) + b"\1"
    equal("start of the genesis", start, theirs[: len(start)].hex())
    end = u16(genesis["governance"]["approvals"]) + b"\0" + b"\1"
    equal("end of the genesis", end, theirs[-len(end) :].hex())
    equal("ledger id", h(theirs), file["ledger"])
    for vector in file["receipts"]:
        receipt, members, valid = json.loads(vector["text"]), len(genesis["member"]), True
        for step in [*receipt.get("handovers", []), receipt]:
            valid &= is_quorum([one["member"] for one in step["certificate"]["signatures"]], members)
            if "next_members" in step:
                members = int.from_bytes(bytes.fromhex(step["next_members"])[10:14], "big")
        equal(vector["what"], valid, vector["valid"])


DAY = 86_400_000
# The rights of each verb, and the first bytes of its state keys in `kv`.
VERBS = {"read": (1, [1, 2, 3]), "write": (3, [1]), "append": (2, [2]), "lock": (3, [3]), "call": (2, [])}


def optional_short(data: bytes | None) -> bytes:
    return b"\0" if data is None else b"\1" + short(data)


def grant(app: str | None, rights: int, start: bytes = b"", end: bytes | None = None) -> bytes:
    return optional_short(app.encode() if app else None) + bytes([rights]) + short(start) + optional_short(end)


def bound(text: str) -> bytes:
    if not re.fullmatch(r"([^*\\]|\\x[0-9a-fA-F]{2})*", text):
        raise ValueError(text)
    return re.sub(rb"\\x(..)", lambda found: bytes([int(found[1], 16)]), text.encode())


def key_range(text: str) -> tuple[bytes, bytes | None]:
    if not text or len(re.findall(r"(?=\.\.)", text)) > 1:
        raise ValueError(text)
    if ".." in text:
        start, end = map(bound, text.split(".."))
        if end and end <= start:
            raise ValueError(text)
        return start, end or None
    if text.endswith("*"):
        stem = bound(text[:-1]).rstrip(b"\xff")
        return bound(text[:-1]), stem[:-1] + bytes([stem[-1] + 1]) if stem else None
    return bound(text), bound(text) + b"\0"


def ranges() -> None:
    file = load("roles.json")
    for vector in file["ranges"]:
        for text in (vector["text"], vector["shown"]):
            start, end = key_range(text)
            equal(f"start of {text}", start, vector["from"])
            equal(f"end of {text}", end, vector["to"])
    for text in file["bad_ranges"]:
        try:
            equal(f"the range {text}", key_range(text), "no range")
        except ValueError:
            pass


def grants_of(app: str | None, verb: str, text: str | None) -> list[bytes]:
    rights, kinds = VERBS[verb]
    if text is None:
        return [grant(app, rights)] if verb in ("read", "write", "call") else []
    start, end = key_range(text)
    if app == "kv":
        return [grant(app, rights, bytes([b]) + start, bytes([b]) + end if end else bytes([b + 1])) for b in kinds]
    return [grant(app, rights, start, end)] if app and verb in ("read", "write") else []


def permissions() -> None:
    file = load("roles.json")
    for vector in file["permissions"]:
        asked = vector["app"], vector["verb"], vector["range"]
        equal(str(asked), [one.hex() for one in grants_of(*asked)], [one["bytes"] for one in vector["grants"] or []])
    key, topic, lease = b"\1" + KEY, b"\2t", b"\3job"
    rights = [2, 2, 1, 3, 3, 2, 2, 2, 1, 1, 2]
    for right, name, vector in zip(rights, [key] * 5 + [topic] + [lease] * 4 + [key], file["needs"], strict=True):
        equal(vector["text"], (right, name.hex()), (vector["read"] + 2 * vector["write"], vector["key"]))


def roles() -> None:
    file = load("roles.json")
    client, role, acme = bytes.fromhex(file["client"]), short(b"acme"), grant("kv", 3, b"\1acme/", b"\1acme0")
    changes = [
        b"\x0c" + short(b"kv"),
        b"\x0d" + role + acme,
        b"\x0e" + short(b"default") + grant(None, 3),
        b"\x0f" + role + client,
        b"\x10" + role + client,
        b"\x11" + role + u64(10 << 20),
        b"\x11" + role + u64(2**64 - 1),
    ]
    for change, vector in zip(changes, file["changes"], strict=True):
        equal(vector["what"], b"\6" + u32(1) + change, vector["payload"])
    pending = client + u64(99) + u32(1) + client + u32(8) + b"\7" + u16(2) + b"".join(changes)
    equal("pending proposal", pending, file["pending"]["bytes"])
    equal("refusals", list(range(64, 75)), [one["code"] for one in file["refusals"]])
    equal("refusal of kv", u32(0), file["outputs"]["kv"])
    equal("missing right", b"the sender's roles lack the right to call this application", file["outputs"]["no_call"])
    equal("exhausted budget", b"the sender has exhausted its budget", file["outputs"]["over_budget"])
    leaves = [
        (b"\0\x11kv", b"\1"),
        (b"\0\x12acme", u64(10 << 20) + u16(1)),
        (b"\0\x13" + role + acme, b""),
        (b"\0\x14" + client, role + short(b"auditor")),
        (b"\0\x15" + client, u64(99) + (1_500 * DAY).to_bytes(16, "big")),
    ]
    for (key, value), vector in zip(leaves, file["leaves"], strict=True):
        equal(vector["what"] + ": key", key, vector["key"])
        equal(vector["what"], value, vector["value"])


def usage() -> None:
    for vector in load("roles.json")["draining"]:
        leaf, budget = bytes.fromhex(vector["leaf"]), vector["budget"]
        then = int.from_bytes(leaf[:8], "big")
        now = max(then, vector["time_ms"])
        left = max(0, int.from_bytes(leaf[8:], "big") - budget * (now - then))
        equal("drained usage", u64(now) + left.to_bytes(16, "big"), vector["drained"])
        equal("used bytes", left // DAY, vector["used"])
        equal("exhaustion", left >= budget * DAY, vector["exhausted"])
        equal("wait", max(0, (left - budget * DAY) // budget + 1) if budget else None, vector["wait_ms"])


def i64(number: int) -> bytes:
    return struct.pack(">q", number)


def optional(field: bytes | None) -> bytes:
    return b"\0" if field is None else b"\1" + field


def coord_range(text: str) -> bytes:
    start, end = key_range(text)
    return long(start) + optional(end and long(end))


def coord_payloads() -> list[bytes]:
    def txn(*lists: list[bytes]) -> bytes:
        return b"".join(u32(len(one)) + b"".join(one) for one in (*lists, [], [])[:3])

    def only(*operations: bytes) -> bytes:
        return b"\1" + txn([], list(operations))

    def put(key: bytes, lease: int | None = 0, value: bytes | None = b"v") -> bytes:
        return b"\1" + long(key) + optional(value and long(value)) + optional(None if lease is None else i64(lease))

    def lease(number: int, ttl: int = 5, scope: str = "*", ending: int = 0) -> bytes:
        return b"\2" + i64(number) + i64(ttl) + coord_range(scope) + bytes([ending]) + long(b"note")

    def revoke(number: int, serial: int | None = None) -> bytes:
        return b"\4" + i64(number) + optional(serial and u64(serial))

    def bundle(*requests: bytes, length: int = 0) -> bytes:
        return (b"\1" + b"".join(requests)).ljust(length, b"\0")

    delete_all, check = b"\2" + coord_range("*"), b"\4" + i64(3)
    tests = [b"\0\0" + i64(1), b"\1\1" + i64(1), b"\2\2" + i64(4), b"\0\3" + long(b"v"), b"\3\4" + i64(7)]
    inner = b"\3" + txn([coord_range("c") + tests[0]], [], [b"\2" + coord_range("a1")])
    outer = txn([coord_range("a*") + test for test in tests], [check, put(b"c"), inner], [delete_all])
    deep = put(b"d")
    for _ in range(16):
        deep = b"\3" + txn([], [deep])
    joins = only(put(b"b1", -2), put(b"b2", 7), put(b"c", 7, None)), only(put(b"b1", None, b"w"), put(b"b2", -2))
    refused = [only(put(b"")), only(deep), only(put(b"d"), delete_all), only(put(b"d", 0, None)), lease(0)]
    refused += [lease(8, 1), b"\3" + i64(8), lease(7), revoke(7, 1), only(put(b"d", -2)), only(check), b"\5" + i64(8)]
    return [
        bundle(),
        bundle(only(put(b"a1")), only(put(b"a2"))),
        bundle(b"\1" + outer, length=640),
        bundle(lease(7), lease(-2, 60, "b*", 1), *joins, b"\3" + i64(7), length=17 * 32),
        bundle(b"\6", b"\5" + i64(4), length=32),
        bundle(*refused, length=640),
        bundle(revoke(-2), revoke(7, 3), b"\6", length=10 * 32 - 1),
        bundle(revoke(7, 3), length=4 * 32),
        bundle(lease(7), only(put(b"a2", 7)), length=4 * 32),
    ]


def coord_steps() -> list[list[tuple]]:
    """For each request of each bundle: its code, then the revision, compacted revision, serial and changes."""

    def entry(key: bytes, created: int, last: int, version: int, lease: int = 0, value: bytes = b"v") -> tuple:
        return b"\1" + key, i64(created) + i64(last) + i64(version) + i64(lease) + value

    def lease(number: int, serial: int, keys: int) -> tuple:
        weight = 2 * keys
        ttl, scope, ending = (5, "*", b"\0") if number == 7 else (60, "b*", b"\1")
        return b"\2" + i64(number), i64(ttl) + u64(serial) + u64(weight) + coord_range(scope) + ending + long(b"note")

    def listed(number: int, key: bytes, value: bytes | None = b"") -> tuple:
        return b"\3" + i64(number) + key, value

    join = [entry(b"b1", 5, 5, 1, -2), listed(-2, b"b1"), entry(b"b2", 5, 5, 1, 7), listed(7, b"b2")]
    join += [entry(b"c", 4, 5, 2, 7), listed(7, b"c"), lease(-2, 2, 1), lease(7, 1, 2)]
    move = [entry(b"b1", 5, 6, 2, -2, b"w"), entry(b"b2", 5, 6, 2, -2), listed(7, b"b2", None), listed(-2, b"b2")]
    move += [lease(-2, 2, 2), lease(7, 1, 1)]
    detach = [entry(b"b1", 5, 8, 3, 0, b"w"), listed(-2, b"b1", None), entry(b"b2", 5, 8, 3), listed(-2, b"b2", None)]
    return [
        [],
        [(0, 2, -1, 0, [entry(b"a1", 2, 2, 1)]), (0, 3, -1, 0, [entry(b"a2", 3, 3, 1)])],
        [(0, 4, -1, 0, [entry(b"c", 4, 4, 1), (b"\1a1", None)])],
        [(0, 4, -1, 1, [lease(7, 1, 0)]), (0, 4, -1, 2, [lease(-2, 2, 0)]), (0, 5, -1, 2, join), (0, 6, -1, 2, move)]
        + [(0, 6, -1, 3, [lease(7, 3, 1)])],
        [(0, 7, -1, 3, []), (0, 7, 4, 3, [])],
        [(code, 7, 4, 3, []) for code in (3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 14, 15)],
        [(0, 8, 4, 3, [*detach, (b"\2" + i64(-2), None)]), (1, 8, 4, 3, []), (1, 8, 4, 3, [])],
        [(0, 9, 4, 3, [(b"\1c", None), listed(7, b"c", None), (b"\2" + i64(7), None)])],
        [(0, 9, 4, 4, [lease(7, 4, 0)]), (0, 10, 4, 4, [entry(b"a2", 3, 10, 2, 7), listed(7, b"a2"), lease(7, 4, 1)])],
    ]


def coord() -> None:
    file = load("coord.json")
    leaves, running, numbers = {}, bytes(32), i64(1) + i64(-1) + u64(0)
    for payload, steps, vector in zip(coord_payloads(), coord_steps(), file["bundles"], strict=True):
        equal(vector["what"], payload, vector["payload"])
        outcomes = b""
        for code, revision, compacted, serial, changes in steps:
            if changes:
                written = (long(key) + optional(None if value is None else long(value)) for key, value in changes)
                running = h(tag("quorate/coord-changes/v1") + running + b"".join(written))
            leaves = {key: value for key, value in (leaves | dict(changes)).items() if value is not None}
            numbers = i64(revision) + i64(compacted) + u64(serial)
            outcomes += bytes([code]) + i64(revision)
        head = numbers + u64(sum(len(key) + len(value) + 256 for key, value in leaves.items())) + running
        equal(vector["what"] + ": output", head + outcomes, vector["output"])
    ours = [{"key": key.hex(), "value": value.hex()} for key, value in sorted((leaves | {b"\0": head}).items())]
    equal("leaves of coord", ours, file["leaves"])


def contracts() -> None:
    file = load("contracts.json")
    client, name, parts = bytes.fromhex(file["client"]), short(b"tokens"), [b"\0asm", b"\1\0\0\0"]
    equal("uploads", [{"part": part.hex(), "payload": "08" + part.hex()} for part in parts], file["uploads"])
    wasm = b"".join(parts)
    module = h(wasm) + u32(len(wasm)) + u32(len(parts)) + b"".join(map(h, parts))
    changes = [b"\x12" + name + module + optional(replaced) for replaced in (None, bytes.fromhex(file["replaced"]))]
    changes += [b"\x13" + name, b"\x14" + name + h(wasm)]
    for change, vector in zip(changes, file["changes"], strict=True):
        equal(vector["what"], b"\6" + u32(1) + change, vector["payload"])
    equal("pending proposal", client + u64(99) + u32(1) + client + u32(4) + b"".join(changes), file["pending"]["bytes"])
    equal("refusals", list(range(96, 109)), [one["code"] for one in file["refusals"]])
    for vector in file["names"]:
        reserved = 97 if re.fullmatch("members|kv|coord|quorate-.*", vector["name"]) else None
        equal(repr(vector["name"]), reserved if re.fullmatch("[a-z][a-z0-9-]{0,31}", vector["name"]) else 96, vector["refusal"])
    leaves = [
        (b"\0\x11tokens", b"\2\0" + u64(258) + module),
        (b"\0\x11tokens", b"\2\1" + u64(258) + module),
        (b"\0\x17", u32(2) + u64(8)),
        (b"\0\x18", u64(1_500) + u64(99)),
        (b"\0\x18" + client, u64(1_500) + u64(99)),
        (b"\7members" + h(parts[0]), parts[0]),
    ]
    for (key, value), vector in zip(leaves, file["leaves"], strict=True):
        equal(vector["what"] + ": key", key, vector["key"])
        equal(vector["what"], value, vector["value"])


def calls() -> None:
    file = load("contracts.json")
    call = file["input"]
    ours = call["contract"].encode().ljust(32, b"\0") + bytes.fromhex(call["client"] + call["sender"])
    ours += u64(call["height"]) + u32(call["index"]) + u64(call["time_ms"]) + bytes.fromhex(call["id"] + call["payload"])
    equal("input of a call", ours, call["bytes"])
    message = b"escrow".ljust(32, b"\0") + call["contract"].encode().ljust(64, b"\0") + ours[96:]
    equal("input of a message", message, call["message_to_escrow"])
    pruning = {"payload": "09" + file["replaced"], "outputs_for_3_parts": [u32(3).hex(), u32(3).hex() + file["replaced"]]}
    equal("pruning", pruning, file["pruning"])
    equal("keys of small reserves", ["001c", "001c" + file["client"]], file["small_reserves"])
    equal("outputs", {"busy": b"busy".hex(), "paused": b"the contract is paused".hex()}, file["outputs"])


def public_key(text: str) -> bytes:
    """Skips the checksum."""
    bits = "".join(f"{'qpzry9x8gf2tvdw0s3jn54khce6mua7l'.index(letter):05b}" for letter in text[4:-6])
    return int(bits[:256], 2).to_bytes(32, "big")


def state_root(leaves: list[tuple[bytes, bytes]], depth: int = 0) -> bytes:
    """Each leaf is a place and a value."""
    if len(leaves) < 2:
        return h(tag("quorate/state-leaf/v1") + leaves[0][0] + h(leaves[0][1])) if leaves else bytes(32)
    sides = ([leaf for leaf in leaves if leaf[0][depth // 8] >> (7 - depth % 8) & 1 == bit] for bit in (0, 1))
    return h(tag("quorate/state-node/v1") + b"".join(state_root(side, depth + 1) for side in sides))


def genesis_3() -> None:
    file = load("genesis-3.json")
    genesis, spare, created = tomllib.loads(file["file"]), bytes.fromhex(file["spare_key"]), u64(1_700_000_000_123)
    client, operator = (public_key(genesis[kind][0]["key"]) for kind in ("client", "operator"))
    members = [short(one["name"].encode()) + public_key(one["vote"]) + public_key(one["transport"]) for one in genesis["member"]]
    role, acme = short(b"acme"), grant("kv", 3, b"\1acme/", b"\1acme0")
    changes = b"\6" + u32(7) + b"\x0c" + short(b"coord") + b"\x15" + short(b"coord")
    changes += b"\x0e" + short(b"default") + grant(None, 3)
    changes += b"\x0d" + role + acme + b"\x11" + role + u64(10 << 20) + b"\x0f" + role + client
    changes += b"\5" + short(b"spare") + spare + b"\1" + operator
    equal("changes", changes, genesis["ledger"]["changes"])
    ours = tag("quorate/genesis/v1") + u32(3) + short(b"example") + created + short(b"kv") + u16(1) + b"\0"
    ours += b"".join(map(u32, (2_000, 1 << 20, 256 << 10)))
    ours += b"".join(map(u64, (128, 256, 8, 1_000, 8_000, 500, 500, 3_600_000, DAY))) + u32(1_024) + u32(1_024)
    ours += u32(4) + b"".join(members) + u32(1) + short(b"client") + client + u32(1) + short(b"operator") + operator
    ours += u16(1) + b"\2" + b"\0" + u32(7) + long(changes)
    equal("genesis of format 3", ours, file["canonical_bytes"])
    equal("its ledger id", h(ours), file["ledger"])
    leaves = {
        b"\0\1" + client: b"client",
        b"\0\2" + operator: b"operator",
        b"\0\6" + u64(0): u64(0) + u16(1) + u32(4) + b"".join(one + b"\0" + short(b"") * 2 for one in members),
        b"\0\x09": u32(7),
        b"\0\x11coord": b"\1",
        b"\0\x1bcoord": b"\2",
        b"\0\x12default": u64(2**64 - 1) + u16(0),
        b"\0\x12acme": u64(10 << 20) + u16(1),
        b"\0\x13" + role + acme: b"",
        b"\0\x14" + client: role,
        b"\0\2" + spare: b"spare",
        b"\0\x0e" + spare: operator + b"\0" + short(b"spare"),
    }
    theirs = {one["key"]: one["value"] for one in file["leaves"]}
    equal("leaves of block 0", {key.hex(): value.hex() for key, value in leaves.items()}, theirs)
    root = state_root([(h(tag("quorate/state-key/v1") + key), value) for key, value in leaves.items()])
    equal("state of block 0", root, file["state_root"])
    seats = tag("quorate/members/v1") + h(ours) + u64(0) + u16(1) + u16(4) + b"".join(one + b"\0" for one in members)
    equal("members of block 0", h(seats), file["members_hash"])
    header = tag("quorate/header/v1") + h(ours) + u64(0) + u64(0) + bytes(32) + created + h(tag("quorate/null-batch/v1"))
    equal("header of block 0", h(header + merkle_root([]) * 2 + root + h(seats) + u32(0)), file["header_hash"])


def pages() -> None:
    file, prefix = load("pages.json"), b"\2kv\1"
    equal("ledger of the pages", load("genesis.json")["ledger"], file["ledger"])
    head = tag("quorate/page/v1") + bytes.fromhex(file["ledger"]) + u64(file["epoch"])
    head += u64(file["height"]) + u64(file["time_ms"]) + bytes.fromhex(file["header_hash"])
    written, start = u64(12) + u32(3), long(prefix) + long(prefix + KEY)
    expected = [
        (b"\1\0" + u32(1) + start, long(prefix + KEY) + long(written + long(VALUE)), prefix + b"l"),
        (b"\1\1" + u32(0) + start, long(prefix + KEY) + long(written + long(b"")), b""),
        (b"\2" + d(0xB1) + d(0xB2) + long(b"tokens") + long(b"{}"), b"\x00100", b""),
    ]
    for (question, rows, following), vector in zip(expected, file["pages"], strict=True):
        for name, ours in ("question", question), ("rows", rows), ("next", following):
            equal(f"{vector['what']}: {name}", ours, vector[name])
        equal(vector["what"], head + h(question) + h(rows) + h(following), vector["signed_bytes"])


BASICS = statements, transactions, results, blocks, view_changes, state, pair
for part in (*BASICS, ranges, permissions, roles, usage, coord, contracts, calls, genesis_3, pages):
    part()
print("the vectors are what docs/reference/formats.md says")
