"""Types for access control: the changes that operators can propose, and the rights of a key."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, Union, get_args

from .checks import as_bytes, check_application, check_contract, check_length, hash_bytes
from .errors import InputError
from .grants import Grant, Permission
from .layout import LayoutError, Reader, short, u8, u16, u32, u64
from .modules import Module
from .roles import UNLIMITED, limit_of
from .unproven import Reported

Mode = Literal["closed", "open", "private"]
MODES: tuple[Mode, ...] = ("closed", "open", "private")
_MAX_CHANGES, _MAX_APPROVALS, _MAX_INTEGER = 10_000, 10_000, (1 << 64) - 1
_MAX_ROLE_BYTES = 64


def _key(key: bytes, what: str = "the key") -> bytes:
    if not isinstance(key, bytes) or len(key) != 32:
        raise InputError(f"{what} must be the 32 bytes of a public key: Key.public, or public_key_from_text")
    return key


def _text(text: str, what: str) -> bytes:
    if not isinstance(text, str):
        raise InputError(f"{what} must be str, not {type(text).__name__}")
    return short(as_bytes(text, what))


def role_bytes(role: str) -> bytes:
    """Checks the name of a role, and encodes it."""
    if not isinstance(role, str) or not role:
        raise InputError(f"the role's name must be a str that is not empty, not {role!r}")
    check_length(as_bytes(role, "the role's name"), "the role's name", _MAX_ROLE_BYTES)
    return short(role.encode())


def _grant(grant: Grant) -> bytes:
    if not isinstance(grant, Grant):
        raise InputError(f"the grant must be a Grant, not {type(grant).__name__}; for a Permission, call `allow` or `revoke`")
    return grant.encode()


def _contract(name: str) -> bytes:
    check_contract(name)
    return short(name.encode())


def _optional(data: bytes | None) -> bytes:
    return u8(0) if data is None else u8(1) + data


def _integer(number: int, what: str, most: int = _MAX_INTEGER) -> int:
    if type(number) is not int or not 0 <= number <= most:
        raise InputError(f"{what} must be an integer from 0 to {most}, not {number!r}")
    return number


@dataclass(frozen=True)
class AddClient:
    """Registers a client, so that it may send transactions."""

    name: str
    key: bytes

    def encode(self) -> bytes:
        return u8(1) + _text(self.name, "the client's name") + _key(self.key)


@dataclass(frozen=True)
class RemoveClient:
    """Permanently bars a client from sending transactions. `key` can be any of the client's keys."""

    key: bytes

    def encode(self) -> bytes:
        return u8(2) + _key(self.key)


@dataclass(frozen=True)
class FreezeClient:
    """Bars a client from sending transactions until an operator unfreezes the client."""

    key: bytes

    def encode(self) -> bytes:
        return u8(3) + _key(self.key)


@dataclass(frozen=True)
class UnfreezeClient:
    """Lets a frozen client send transactions again, even transactions that it signed while frozen."""

    key: bytes

    def encode(self) -> bytes:
        return u8(4) + _key(self.key)


@dataclass(frozen=True)
class AddOperator:
    """Adds an operator, or gives an operator a spare key.

    To add a spare key, set `spare_of` to one of that operator's existing keys.
    """

    name: str
    key: bytes
    spare_of: bytes | None = None

    def encode(self) -> bytes:
        other = None if self.spare_of is None else _key(self.spare_of, "the other key")
        return u8(5) + _text(self.name, "the operator's name") + _key(self.key) + _optional(other)


@dataclass(frozen=True)
class RemoveOperator:
    """Removes an operator's key, and cancels the proposals that this key has signed."""

    key: bytes

    def encode(self) -> bytes:
        return u8(6) + _key(self.key)


@dataclass(frozen=True)
class SetApprovals:
    """Sets how many operators must approve each change."""

    number: int

    def encode(self) -> bytes:
        return u8(7) + u16(_integer(self.number, "the number of approvals", 0xFFFF))


@dataclass(frozen=True)
class SetRegistry:
    """Sets who may send transactions and read the ledger: see `Settings.registry`."""

    mode: Mode

    def encode(self) -> bytes:
        if self.mode not in MODES:
            raise InputError(f"the mode must be one of {', '.join(MODES)}, not {self.mode!r}")
        return u8(8) + u8(MODES.index(self.mode))


@dataclass(frozen=True)
class SetMemberAddress:
    """Sets the addresses at which a member can be reached.

    An address given as `None` stays unchanged.
    """

    member: str
    peer: str | None = None
    api: str | None = None

    def encode(self) -> bytes:
        addresses = [None if one is None else _text(one, "the address") for one in (self.peer, self.api)]
        return u8(9) + _text(self.member, "the member's name") + b"".join(map(_optional, addresses))


@dataclass(frozen=True)
class SetViewTimeouts:
    """Sets how long members wait for the primary before they start a view change.

    The timeout starts at `first_ms`, and doubles with each failed view change, up to `longest_ms`.
    """

    first_ms: int
    longest_ms: int

    def encode(self) -> bytes:
        return u8(10) + u64(_integer(self.first_ms, "the first timeout")) + u64(_integer(self.longest_ms, "the longest timeout"))


@dataclass(frozen=True)
class EndLease:
    """Ends the lease with this name, whichever client holds it."""

    name: bytes

    def encode(self) -> bytes:
        return u8(11) + short(as_bytes(self.name, "the lease's name"))


@dataclass(frozen=True)
class AddApplication:
    """Adds the built-in application with this name, for good."""

    name: str

    def encode(self) -> bytes:
        check_application(self.name)
        return u8(12) + short(self.name.encode())


@dataclass(frozen=True)
class UpgradeApplication:
    """Lets `coord` accept its newer requests, for good. Needs rules of version 7."""

    name: str

    def encode(self) -> bytes:
        check_application(self.name)
        return u8(21) + short(self.name.encode())


@dataclass(frozen=True)
class AddGrant:
    """Adds a grant to a role, unless the role has it. See also `allow`."""

    role: str
    grant: Grant

    def encode(self) -> bytes:
        return u8(13) + role_bytes(self.role) + _grant(self.grant)


@dataclass(frozen=True)
class RemoveGrant:
    """Removes a grant from a role, which must have exactly this grant. See also `revoke`."""

    role: str
    grant: Grant

    def encode(self) -> bytes:
        return u8(14) + role_bytes(self.role) + _grant(self.grant)


@dataclass(frozen=True)
class GiveRole:
    """Gives a role to a client or operator. `key` can be any of the client's keys."""

    role: str
    key: bytes

    def encode(self) -> bytes:
        return u8(15) + role_bytes(self.role) + _key(self.key)


@dataclass(frozen=True)
class TakeRole:
    """Takes a role from a client or operator, which must have it. `key` can be any of the client's keys."""

    role: str
    key: bytes

    def encode(self) -> bytes:
        return u8(16) + role_bytes(self.role) + _key(self.key)


@dataclass(frozen=True)
class SetBudget:
    """Sets how many bytes per day each client with this role may add to the ledger. `None` means no limit."""

    role: str
    budget: int | None

    def encode(self) -> bytes:
        return u8(17) + role_bytes(self.role) + u64(UNLIMITED if self.budget is None else _integer(self.budget, "the budget"))


@dataclass(frozen=True)
class DeployContract:
    """Adds a contract, or replaces its module, whose hash must then be `replaces`. See also `Contract.deploy`.

    An upgrade keeps the contract's data, and a pause.
    """

    name: str
    module: Module
    replaces: bytes | None = None

    def encode(self) -> bytes:
        if not isinstance(self.module, Module):
            raise InputError(f"the module must be a Module, not {type(self.module).__name__}; to upload one, call `deploy`")
        replaces = None if self.replaces is None else hash_bytes(self.replaces, "the replaced module's hash")
        return u8(18) + _contract(self.name) + self.module.encode() + _optional(replaces)


@dataclass(frozen=True)
class PauseContract:
    """Makes all calls and queries of a contract fail."""

    name: str

    def encode(self) -> bytes:
        return u8(19) + _contract(self.name)


@dataclass(frozen=True)
class ResumeContract:
    """Ends the pause of a contract, whose module must have this hash."""

    name: str
    hash: bytes

    def encode(self) -> bytes:
        return u8(20) + _contract(self.name) + hash_bytes(self.hash, "the module's hash")


def _grants_of(permissions: Iterable[Permission]) -> list[Grant]:
    for permission in permissions:
        if not isinstance(permission, Permission):
            raise InputError(f"{permission!r} is not a permission such as Permission('write', 'acme/*')")
    return list(dict.fromkeys(grant for permission in permissions for grant in permission.grants))


def allow(role: str, *permissions: Permission) -> list[AddGrant]:
    """The changes that add `permissions` to a role."""
    return [AddGrant(role, grant) for grant in _grants_of(permissions)]


def revoke(role: str, *permissions: Permission) -> list[RemoveGrant]:
    """The changes that remove `permissions` from a role."""
    return [RemoveGrant(role, grant) for grant in _grants_of(permissions)]


AccessChange = Union[
    AddClient,
    RemoveClient,
    FreezeClient,
    UnfreezeClient,
    AddOperator,
    RemoveOperator,
    SetApprovals,
    SetRegistry,
    SetMemberAddress,
    SetViewTimeouts,
    EndLease,
]
ContractChange = Union[DeployContract, PauseContract, ResumeContract]
# The changes that operators can propose. Those beyond `AccessChange` need rules of version 4, and a `ContractChange` version 6.
LedgerChange = Union[
    AccessChange, AddApplication, UpgradeApplication, AddGrant, RemoveGrant, GiveRole, TakeRole, SetBudget, ContractChange
]
_CHANGES = get_args(LedgerChange)


def encode_changes(changes: Sequence[LedgerChange]) -> bytes:
    """Encodes the number of changes, followed by each change."""
    if isinstance(changes, _CHANGES) or not isinstance(changes, Iterable):
        raise InputError(f"the changes must be a list of changes, not {type(changes).__name__}")
    for change in changes:
        if not isinstance(change, _CHANGES):
            raise InputError(f"{type(change).__name__} is not a change such as RemoveClient(key)")
    return u32(len(changes)) + b"".join(change.encode() for change in changes)


def _change(reader: Reader) -> LedgerChange:
    kind = reader.number(1)
    if kind == 1:
        return AddClient(reader.text(), reader.fixed(32))
    if kind == 2:
        return RemoveClient(reader.fixed(32))
    if kind == 3:
        return FreezeClient(reader.fixed(32))
    if kind == 4:
        return UnfreezeClient(reader.fixed(32))
    if kind == 6:
        return RemoveOperator(reader.fixed(32))
    if kind == 5:
        return AddOperator(reader.text(), reader.fixed(32), reader.fixed(32) if reader.flag() else None)
    if kind == 7:
        return SetApprovals(reader.number(2))
    if kind == 8:
        return SetRegistry(_mode(reader.number(1)))
    if kind == 9:
        return SetMemberAddress(reader.text(), *(reader.text() if reader.flag() else None for _ in range(2)))
    if kind == 10:
        return SetViewTimeouts(reader.number(8), reader.number(8))
    if kind == 11:
        return EndLease(reader.short())
    if kind == 12:
        return AddApplication(reader.text())
    if kind in (13, 14):
        return (AddGrant if kind == 13 else RemoveGrant)(reader.text(), Grant.decode(reader))
    if kind in (15, 16):
        return (GiveRole if kind == 15 else TakeRole)(reader.text(), reader.fixed(32))
    if kind == 17:
        return SetBudget(reader.text(), limit_of(reader.number(8)))
    if kind == 18:
        return DeployContract(reader.text(), Module.decode(reader), reader.fixed(32) if reader.flag() else None)
    if kind == 19:
        return PauseContract(reader.text())
    if kind == 20:
        return ResumeContract(reader.text(), reader.fixed(32))
    if kind == 21:
        return UpgradeApplication(reader.text())
    raise LayoutError("an unknown change")


def _mode(number: int) -> Mode:
    if number >= len(MODES):
        raise LayoutError("an unknown registry mode")
    return MODES[number]


def registry_mode(leaf: bytes | None, genesis: Mode) -> Mode:
    """Decodes the leaf of the registry mode. Without a leaf, the mode in `genesis` applies."""
    return genesis if leaf is None else _mode(int.from_bytes(leaf, "big"))


@dataclass(frozen=True)
class AccessProposal(Reported):
    """A proposal that is awaiting approvals. It expires at the ledger time `until_ms`.

    `approvals` holds the keys of the operators that have approved the proposal.
    """

    id: bytes
    proposer: bytes
    until_ms: int
    approvals: tuple[bytes, ...]
    changes: tuple[LedgerChange, ...]

    @classmethod
    def from_leaf(cls, proposal: bytes, leaf: bytes) -> AccessProposal:
        reader = Reader(leaf)
        proposer, until = reader.fixed(32), reader.number(8)
        approvals = tuple(reader.fixed(32) for _ in range(reader.count(_MAX_APPROVALS)))
        changes = tuple(_change(reader) for _ in range(reader.count(_MAX_CHANGES)))
        reader.end()
        return cls(proposal, proposer, until, approvals, changes)


@dataclass(frozen=True)
class KeyRecord:
    """The status of a client key that was replaced, removed or frozen after its registration.

    `first` is the client's first key. `changed` is the height of the block that last changed this
    key's status. `ends_ms` is the ledger time at which a replaced key becomes invalid.
    """

    first: bytes
    newest: bytes
    previous: bytes | None
    changed: int
    since_ms: int
    ends_ms: int | None
    frozen: bool
    removed: bool
    name: str

    @classmethod
    def from_leaf(cls, leaf: bytes) -> KeyRecord:
        reader = Reader(leaf)
        found = cls(
            reader.fixed(32),
            reader.fixed(32),
            reader.fixed(32) if reader.flag() else None,
            reader.number(8),
            reader.number(8),
            reader.number(8) if reader.flag() else None,
            reader.flag(),
            reader.flag(),
            reader.text(),
        )
        reader.end()
        return found


@dataclass(frozen=True)
class KeyRights:
    """What a key may do, according to the certified state after the block at `height`.

    `client` and `operator` are the names under which the key is registered. If the client was
    removed or frozen, or has replaced this key, `record` says so and gives the block's height.
    """

    key: bytes
    height: int
    time_ms: int
    registry: Mode
    client: str | None
    operator: str | None
    record: KeyRecord | None

    @property
    def _is_usable(self) -> bool:
        record = self.record
        has_ended = record is not None and record.ends_ms is not None and self.time_ms >= record.ends_ms
        return record is None or not (record.frozen or record.removed or has_ended)

    @property
    def _is_registered(self) -> bool:
        return self._is_usable and (self.client is not None or self.operator is not None)

    @property
    def may_send(self) -> bool:
        """Whether the ledger accepts transactions that are signed with the key."""
        return self._is_registered or (self.registry == "open" and self._is_usable)

    @property
    def may_read(self) -> bool:
        """Whether nodes let the owner of the key read the ledger."""
        return self.registry != "private" or self._is_registered

    @classmethod
    def from_leaves(cls, key: bytes, place: tuple[int, int], genesis: Mode, leaves: Sequence[bytes | None]) -> KeyRights:
        """Decodes the state leaves that determine a key's rights.

        `leaves` holds the client leaf, the operator leaf, the key record, the operator record and
        the registry mode, in that order. If the state has no leaf for the registry mode, the mode
        in `genesis` applies.
        """
        client, operator, record, _, registry = leaves
        names = [None if leaf is None else leaf.decode("utf-8", "replace") for leaf in (client, operator)]
        mode = registry_mode(registry, genesis)
        return cls(key, *place, mode, names[0], names[1], None if record is None else KeyRecord.from_leaf(record))
