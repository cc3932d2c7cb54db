"""The genesis file: the first members, the parameters, and the id of the ledger."""

from __future__ import annotations

import re
import struct
import tomllib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import chain
from pathlib import Path
from typing import Any, Literal

from .errors import QuorateError
from .keys import check_public_key, public_key_from_text, public_key_to_text, public_keys_from_texts
from .layout import digest, long, short, tag, u8, u16, u32, u64
from .textfile import TextFileError, read_text, text_from

# The second format is the first with `standby`. Only the third has rules and changes.
_FIRST_FORMAT, _STANDBY_FORMAT, _FORMAT = 1, 2, 3
_MAX_CHANGES_BYTES = 256 << 10
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MAX_MEMBERS, _MAX_NAME_BYTES, _MAX_APP_BYTES = 100, 64, 32
_MAX_KEYS = {"client": 100_000, "operator": 10_000}
# Matches a whole `[[client]]` table in the format that `quorate` writes. For 100,000 clients, this
# regular expression is many times faster than `tomllib`.
_CLIENT = re.compile(
    r'^\[\[client\]\]\nname = "([^"\\\x00-\x08\x0a-\x1f\x7f]*)"\nkey = "(\w*)"\n\n*(?=\[|\Z)', re.MULTILINE | re.ASCII
)
_UNITS_MS = {
    "ms msec millis": 1,
    "s sec secs second seconds": 1_000,
    "m min mins minute minutes": 60_000,
    "h hr hrs hour hours": 3_600_000,
    "d day days": 86_400_000,
    "w week weeks wk wks": 604_800_000,
    "M month months": 2_630_016_000,
    "y year years yr yrs": 31_557_600_000,
}
_SIZES = {"": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20}
_REGISTRY = {"closed": 0, "open": 1, "private": 2}
# Each parameter's default, and the size of its encoding in bytes. The genesis hash covers the
# encoded parameters in this order.
_PARAMETERS: dict[str, tuple[Any, int]] = {
    "block-max-txs": (2_000, 4),
    "block-max-bytes": ("1MiB", 4),
    "max-tx-bytes": ("256KiB", 4),
    "checkpoint-every": (128, 8),
    "window": (256, 8),
    "depth": (8, 8),
    "view-timeout": ("1s", 8),
    "view-timeout-max": ("8s", 8),
    "max-clock-skew": ("500ms", 8),
    "tick": ("500ms", 8),
    "max-validity": ("1h", 8),
    "evict-after": ("1day", 8),
    "session-window": (1_024, 4),
    "sessions-per-client": (1_024, 4),
}


class GenesisError(QuorateError, ValueError):
    """Why a file is not a valid genesis."""

    code = "Q0103"


@dataclass(frozen=True)
class Member:
    """A member of the ledger, with its keys and addresses.

    No signature covers the addresses, so they are only hints about where to find the member.
    """

    name: str
    vote: bytes
    transport: bytes
    store: bytes | None = None
    peer: str = ""
    api: str = ""


def strong_quorum(members: int, faults: int) -> int:
    """How many members a quorum has. Two quorums of this size share a correct member."""
    return (members + faults) // 2 + 1


@dataclass(frozen=True)
class Genesis:
    """A validated genesis file: the initial members and the parameters of a ledger."""

    name: str
    ledger: bytes
    members: tuple[Member, ...]
    faults: int
    checkpoint_every: int
    window: int
    max_transaction_bytes: int
    session_window: int
    max_validity_ms: int
    evict_after_ms: int
    max_clock_skew_ms: int
    private: bool = False
    registry: Literal["closed", "open", "private"] = "closed"
    app: str = "kv"
    # Whether an epoch with exactly two members is a pair of a primary and a standby.
    standby: bool = False
    format: int = _FIRST_FORMAT
    # The version of the rules with which the ledger begins.
    rules: int = 1

    @property
    def makes_block_1(self) -> bool:
        """Whether the ledger makes block 1 without waiting for a transaction. Clients then wait for that block (M9)."""
        return self.format == _FORMAT

    def remembers(self, valid_until_ms: int, time_ms: int) -> bool:
        """Whether the ledger is certain to still remember at `time_ms` that a transaction executed.

        `valid_until_ms` is the transaction's expiry time. The ledger records each execution in the
        sender's session. When the ledger removes an idle session, it forgets those executions.
        """
        return time_ms < max(valid_until_ms - self.max_validity_ms, 0) + self.evict_after_ms

    def excludes(self, valid_until_ms: int, used_at_ms: int) -> bool:
        """Whether a transaction is certain never to execute, because another one took its number.

        The first transaction expires at `valid_until_ms`. The other one has the same session and
        number, and executed at the ledger time `used_at_ms`.
        """
        return self.remembers(valid_until_ms, used_at_ms) and valid_until_ms < used_at_ms + self.evict_after_ms

    @classmethod
    def read(cls, path: str | Path) -> Genesis:
        """Reads a genesis file. Accepts UTF-8 or UTF-16, a byte-order mark, and Windows line endings."""
        try:
            return cls.parse(read_text(path))
        except (GenesisError, TextFileError) as error:
            raise GenesisError(f"{path}: {error}") from error

    @classmethod
    def parse(cls, text: str | bytes) -> Genesis:
        """Reads the text of a genesis file."""
        try:
            return _genesis(_tables(text_from(text)))
        except GenesisError:
            raise
        except (KeyError, TypeError, AttributeError, ValueError, OverflowError, RecursionError, struct.error) as error:
            missing = f"{error} is missing" if isinstance(error, KeyError) else str(error)
            raise GenesisError(f"the genesis cannot be read: {missing}") from error


def _tables(text: str) -> dict[str, Any]:
    """The tables of a genesis file, as `tomllib` reads them."""
    clients = [] if '"""' in text or "'''" in text else _CLIENT.findall(text)
    if clients:
        tables = tomllib.loads(_CLIENT.sub("", text))
        # If the regular expression missed a client, that client is now in `tables`. Merging it into
        # `clients` could change the order of the clients, so in that case fall through and let
        # `tomllib` parse the whole file.
        if "client" not in tables:
            return tables | {"client": [{"name": name, "key": key} for name, key in clients]}
    return tomllib.loads(text)


def _duration(text: str) -> int:
    parts = re.findall(r"(\d+)\s*([A-Za-z]+)", text)
    if not parts or "".join(number + unit for number, unit in parts) != "".join(text.split()):
        raise GenesisError(f"{text!r} is not a duration such as 500ms")
    units = {name: length for names, length in _UNITS_MS.items() for name in names.split()}
    if unknown := [unit for _, unit in parts if unit not in units]:
        raise GenesisError(f"{text!r}: {unknown[0]} is not a unit of time")
    return sum(int(number) * units[unit] for number, unit in parts)


def _size(text: str) -> int:
    match = re.fullmatch(r"(\d+)([A-Za-z]*)", text)
    if not match or match.group(2) not in _SIZES:
        raise GenesisError(f"{text!r} is not a size such as 256KiB")
    return int(match.group(1)) * _SIZES[match.group(2)]


def _created(text: str) -> int:
    """Parses a time into milliseconds since 1970. Avoids floats, which would not be exact."""
    try:
        return (datetime.fromisoformat(text.upper()) - _EPOCH) // timedelta(milliseconds=1)
    except (AttributeError, TypeError, ValueError) as error:
        raise GenesisError(f"ledger.created: {text!r} is not a time with its zone, such as 2026-01-31T12:00:00Z") from error


def _only(section: Mapping[str, Any], known: Collection[str], where: str) -> None:
    """Refuses unknown TOML keys. Ignoring one could mean ignoring a rule that the members follow."""
    if unknown := section.keys() - set(known):
        raise GenesisError(f"{where}.{min(unknown)} is unknown")


def _parameters(section: Mapping[str, Any]) -> dict[str, int]:
    """All parameters as numbers: sizes in bytes, durations in milliseconds."""
    _only(section, _PARAMETERS, "params")
    found = {}
    for name, (default, _) in _PARAMETERS.items():
        value = section.get(name, default)
        if type(value) is not type(default):
            kind = "text in quotes" if isinstance(default, str) else "a whole number"
            raise GenesisError(f"params.{name} must be {kind}, such as {default!r}")
        if isinstance(value, str):
            value = _size(value) if name.endswith("-bytes") else _duration(value)
        found[name] = value
    _check_parameters(found)
    return found


def _check_parameters(p: Mapping[str, int]) -> None:
    """Refuses parameters outside the limits of the protocol."""
    every, window, largest = p["checkpoint-every"], p["window"], p["max-tx-bytes"]
    rules = {
        "checkpoint-every": every >= 1,
        "window": every >= 1 and 2 * every <= window <= 256 and window % every == 0,
        "depth": 1 <= p["depth"] <= window,
        "block-max-txs": 1 <= p["block-max-txs"] <= 2_000,
        "block-max-bytes": p["block-max-bytes"] <= 1 << 20,
        "max-tx-bytes": 512 <= largest <= min(256 << 10, p["block-max-bytes"]),
        "view-timeout": p["view-timeout"] >= 1,
        "view-timeout-max": 2 * p["view-timeout"] <= p["view-timeout-max"] <= 600_000,
        "max-clock-skew": 1 <= p["max-clock-skew"] <= 60_000,
        "tick": p["tick"] >= 1,
        "max-validity": 1_000 <= p["max-validity"] <= 31_536_000_000,
        "evict-after": 2 * p["max-validity"] + p["tick"] <= p["evict-after"] <= 315_360_000_000,
        "session-window": 1 <= p["session-window"] <= 1_024,
        "sessions-per-client": 1 <= p["sessions-per-client"] <= 65_536,
    }
    for name, holds in rules.items():
        if not holds:
            raise GenesisError(f"params.{name} is outside the limits of the protocol")


def _member_key(text: str, owner: str) -> bytes:
    key = public_key_from_text(text)
    if not check_public_key(key):
        raise GenesisError(f"the key of {owner} is weak or malformed: a signature under it proves nothing")
    return key


def _members(sections: list[Mapping[str, Any]]) -> tuple[Member, ...]:
    members = []
    for one in sections:
        _only(one, ("name", "vote", "transport", "peer", "api"), "member")
        name = one["name"]
        if not 1 <= len(name.encode()) <= _MAX_NAME_BYTES:
            raise GenesisError(f"the name {name!r} must have 1 to {_MAX_NAME_BYTES} bytes")
        keys = _member_key(one["vote"], name), _member_key(one["transport"], name)
        members.append(Member(name, *keys, peer=one.get("peer", ""), api=one.get("api", "")))
    if len({member.name for member in members}) < len(members):
        raise GenesisError("two members have one name")
    if not 1 <= len(members) <= _MAX_MEMBERS:
        raise GenesisError(f"there must be 1 to {_MAX_MEMBERS} members")
    return tuple(members)


def _named_keys(sections: list[Mapping[str, Any]], what: str) -> list[tuple[bytes, bytes]]:
    """The names and keys of clients or operators."""
    if len(sections) > _MAX_KEYS[what]:
        raise GenesisError(f"more than {_MAX_KEYS[what]} {what}s")
    for one in sections:
        _only(one, ("name", "key"), what)
    # Do not check the keys of clients and operators for weakness, which would take seconds for
    # thousands of keys. Skipping the check is safe: no proof depends on these keys, and the members
    # refuse a genesis that has a weak key anyway.
    keys = public_keys_from_texts([one["key"] for one in sections])
    found = [(one.get("name", "").encode(), key) for one, key in zip(sections, keys, strict=True)]
    if any(len(name) > _MAX_NAME_BYTES for name, _ in found):
        raise GenesisError(f"the name of a {what} is too long")
    return found


def _distinct(keys: Iterable[tuple[str, bytes]]) -> None:
    """Refuses a key that appears twice: one signature would count for two owners."""
    owners: dict[bytes, str] = {}
    for owner, key in keys:
        if key in owners:
            raise GenesisError(f"a key appears twice: {owners[key]} and {owner} have {public_key_to_text(key)}")
        owners[key] = owner


def _beginning(about: Mapping[str, Any]) -> tuple[bool, int, bytes]:
    """Checks the format. Returns `standby`, the first rules, and the bytes that the format adds to those of format 1."""
    found, standby = about["format"], about.get("standby", False)
    if type(found) is not int or not _FIRST_FORMAT <= found <= _FORMAT:
        raise GenesisError(f"it has the format {found!r}; this program reads {_FIRST_FORMAT} to {_FORMAT}")
    if not isinstance(standby, bool):
        raise GenesisError("ledger.standby must be true or false")
    if found != _FORMAT:
        if "rules" in about or "changes" in about:
            raise GenesisError(f"ledger.format must be {_FORMAT} with rules or changes")
        if standby != (found == _STANDBY_FORMAT):
            raise GenesisError(f"ledger.format must be {_STANDBY_FORMAT} with standby = true, and {_FIRST_FORMAT} without")
        return standby, 1, u8(1) if standby else b""
    rules, digits = about.get("rules"), about.get("changes", "")
    if type(rules) is not int or not 1 <= rules < 1 << 32:
        raise GenesisError(f"format {_FORMAT} needs ledger.rules, a whole number from 1 on")
    if not isinstance(digits, str) or len(digits) % 2 or re.search("[^0-9a-f]", digits):
        raise GenesisError("ledger.changes is not pairs of the digits 0-9 and a-f: get an unchanged copy of the genesis")
    if len(digits) > 2 * _MAX_CHANGES_BYTES:
        raise GenesisError(f"ledger.changes has {len(digits) // 2} bytes, but at most 256KiB are allowed")
    return standby, rules, u8(standby) + u32(rules) + long(bytes.fromhex(digits))


def _genesis(file: Mapping[str, Any]) -> Genesis:
    # The format comes first: a newer one may have keys that this program does not know.
    standby, rules, ending = _beginning(file["ledger"])
    _only(file, ("ledger", "params", "member", "client", "operator", "governance", "registry"), "genesis")
    about = file["ledger"]
    _only(about, ("name", "created", "format", "rules", "app", "faults", "allow-crash-only", "standby", "changes"), "ledger")
    name, app = about["name"].encode(), about["app"].encode()
    if not 1 <= len(name) <= _MAX_NAME_BYTES or not 1 <= len(app) <= _MAX_APP_BYTES or app == b"members":
        raise GenesisError("ledger.name or ledger.app has a wrong length or is reserved")
    params = _parameters(file.get("params", {}))
    members = _members(file.get("member", []))
    clients, operators = (_named_keys(file.get(what, []), what) for what in ("client", "operator"))
    of_members = ((f"member {one.name!r}", key) for one in members for key in (one.vote, one.transport))
    _distinct(chain(of_members, ((f"client {name.decode()!r}", key) for name, key in clients)))
    _distinct((f"operator {name.decode()!r}", key) for name, key in operators)
    most = (len(members) - 1) // 3
    faults, crash_only = about.get("faults", most), about.get("allow-crash-only", False)
    if standby and not crash_only:
        raise GenesisError("standby needs allow-crash-only, because a pair trusts its primary")
    if standby and not operators:
        raise GenesisError("standby needs an operator, because only operators can promote the standby")
    if not 0 <= faults <= most or (faults == 0 and not crash_only):
        why = "a ledger in which none may be faulty needs allow-crash-only = true"
        raise GenesisError(f"{len(members)} members cannot tolerate f={faults}; {why}")
    approvals = file.get("governance", {}).get("approvals", strong_quorum(len(members), most))
    hashed = tag("quorate/genesis/v1") + u32(about["format"]) + short(name) + u64(_created(about["created"])) + short(app)
    hashed += u16(faults) + u8(crash_only)
    hashed += b"".join(params[name].to_bytes(width, "big") for name, (_, width) in _PARAMETERS.items())
    hashed += u32(len(members)) + b"".join(short(one.name.encode()) + one.vote + one.transport for one in members)
    for named in (clients, operators):
        hashed += u32(len(named)) + b"".join(short(name) + key for name, key in named)
    mode = file.get("registry", {"mode": "closed"})["mode"]
    if mode not in _REGISTRY:
        raise GenesisError(f"registry.mode: {mode!r} is not 'closed', 'open' or 'private'")
    hashed += u16(approvals) + u8(_REGISTRY[mode]) + ending
    return Genesis(
        name=about["name"],
        ledger=digest(hashed),
        members=members,
        faults=faults,
        checkpoint_every=params["checkpoint-every"],
        window=params["window"],
        max_transaction_bytes=params["max-tx-bytes"],
        session_window=params["session-window"],
        max_validity_ms=params["max-validity"],
        evict_after_ms=params["evict-after"],
        max_clock_skew_ms=params["max-clock-skew"],
        private=mode == "private",
        registry=mode,
        app=about["app"],
        standby=standby,
        format=about["format"],
        rules=rules,
    )
