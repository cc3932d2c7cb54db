"""Looks up, in the ledger's state, the name of the client or operator that owns a public key."""

from __future__ import annotations

from .layout import Reader

# One request can ask for 64 leaves. The name of a key can be in any of four leaves, so one request
# is enough for 16 keys.
KEYS_AT_ONCE = 16


def name_leaves(key: bytes) -> list[bytes]:
    """The four state keys under which the ledger may store the name of the public key `key`.

    The order is: client leaf, operator leaf, key record, operator record.
    """
    return [kind + key for kind in (b"\0\1", b"\0\2", b"\0\x0b", b"\0\x0e")]


def names_in(keys: list[bytes], leaves: list[bytes | None]) -> dict[bytes, str]:
    """Returns the name under which each public key in `keys` is registered.

    `leaves` must hold four state leaves for each key, in the order that `name_leaves` returns.
    """
    found = {}
    for key, *four in zip(keys, *(leaves[kind::4] for kind in range(4)), strict=True):
        name = _name(*four)
        if name:
            found[key] = name
    return found


def _name(client: bytes | None, operator: bytes | None, record: bytes | None, left: bytes | None) -> str:
    if client is not None or operator is not None:
        return (client or operator or b"").decode("utf-8", "replace")
    # The key belongs to no current client or operator. If it did in the past, its key record or
    # operator record still holds the name.
    name = ""
    if record is not None:
        reader = Reader(record)
        reader.fixed(64)
        reader.fixed(32 if reader.flag() else 0)
        reader.fixed(16)
        reader.fixed(8 if reader.flag() else 0)
        reader.fixed(2)
        name = reader.text()
    if not name and left is not None:
        reader = Reader(left)
        reader.fixed(32)
        reader.fixed(8 if reader.flag() else 0)
        name = reader.text()
    return name
