"""The names under which the ledger registers public keys, read from state leaves."""

from __future__ import annotations

from .layout import Reader

# One request can ask for 64 leaves. The name of a key can be in any of four leaves, so one request
# is enough for 16 keys.
KEYS_AT_ONCE = 16


def name_leaves(key: bytes) -> list[bytes]:
    """The state keys that may hold the name of `key`: client, operator, key record and operator record."""
    return [kind + key for kind in (b"\0\1", b"\0\2", b"\0\x0b", b"\0\x0e")]


def names_in(keys: list[bytes], leaves: list[bytes | None]) -> dict[bytes, str]:
    """Finds the names of `keys` in `leaves`, which must be in the order of `name_leaves`."""
    found = {}
    for key, *four in zip(keys, *(leaves[kind::4] for kind in range(4)), strict=True):
        name = _name(*four)
        if name:
            found[key] = name
    return found


def _name(client: bytes | None, operator: bytes | None, record: bytes | None, left: bytes | None) -> str:
    if client is not None or operator is not None:
        return (client or operator or b"").decode("utf-8", "replace")
    # If the key was replaced or removed, only its key record or operator record still has the name.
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
