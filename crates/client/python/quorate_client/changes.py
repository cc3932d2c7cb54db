"""Types for access control: the changes that operators can propose, and the rights of a key."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, Union, get_args

from . import _native
from .checks import as_bytes, check_contract, check_name, check_role
from .errors import InputError
from .grants import Grant, Permission
from .modules import Module
from .unproven import Confirmed

Mode = Literal["closed", "open", "private"]


class _Change:
    def encode(self) -> bytes:
        _check_names(self)
        return _native.encode_change(self)


@dataclass(frozen=True)
class AddClient(_Change):
    """Registers a client, so that it may send transactions."""

    name: str
    key: bytes


@dataclass(frozen=True)
class RemoveClient(_Change):
    """Permanently bars a client from sending transactions. `key` can be any of the client's keys."""

    key: bytes


@dataclass(frozen=True)
class FreezeClient(_Change):
    """Bars a client from sending transactions until an operator unfreezes the client."""

    key: bytes


@dataclass(frozen=True)
class UnfreezeClient(_Change):
    """Lets a frozen client send transactions again, even transactions that it signed while frozen."""

    key: bytes


@dataclass(frozen=True)
class AddOperator(_Change):
    """Adds an operator, or gives an operator a spare key.

    To add a spare key, set `spare_of` to one of that operator's existing keys.
    """

    name: str
    key: bytes
    spare_of: bytes | None = None


@dataclass(frozen=True)
class RemoveOperator(_Change):
    """Removes an operator's key, and cancels the proposals that this key has signed."""

    key: bytes


@dataclass(frozen=True)
class SetApprovals(_Change):
    """Sets how many operators must approve each change."""

    number: int


@dataclass(frozen=True)
class SetRegistry(_Change):
    """Sets who may send transactions and read the ledger: see `Settings.registry`."""

    mode: Mode


@dataclass(frozen=True)
class SetMemberAddress(_Change):
    """Sets the addresses at which a member can be reached.

    An address given as `None` stays unchanged.
    """

    member: str
    peer: str | None = None
    api: str | None = None


@dataclass(frozen=True)
class SetViewTimeouts(_Change):
    """Sets how long members wait for the primary before they start a view change.

    The timeout starts at `first_ms`, and doubles with each failed view change, up to `longest_ms`.
    """

    first_ms: int
    longest_ms: int


@dataclass(frozen=True)
class EndLease(_Change):
    """Ends the lease with this name, whichever client holds it."""

    name: bytes

    def __post_init__(self) -> None:
        vars(self)["name"] = as_bytes(self.name, "the lease's name") if isinstance(self.name, str) else self.name


@dataclass(frozen=True)
class AddApplication(_Change):
    """Adds the built-in application with this name, for good."""

    name: str


@dataclass(frozen=True)
class UpgradeApplication(_Change):
    """Lets `coord` accept its newer requests, for good. Needs rules of version 7."""

    name: str


@dataclass(frozen=True)
class AddGrant(_Change):
    """Adds a grant to a role, unless the role has it. See also `allow`."""

    role: str
    grant: Grant


@dataclass(frozen=True)
class RemoveGrant(_Change):
    """Removes a grant from a role, which must have exactly this grant. See also `revoke`."""

    role: str
    grant: Grant


@dataclass(frozen=True)
class GiveRole(_Change):
    """Gives a role to a client or operator. `key` can be any of the client's keys."""

    role: str
    key: bytes


@dataclass(frozen=True)
class TakeRole(_Change):
    """Takes a role from a client or operator, which must have it. `key` can be any of the client's keys."""

    role: str
    key: bytes


@dataclass(frozen=True)
class SetBudget(_Change):
    """Sets how many bytes per day each client with this role may add to the ledger. `None` means no limit."""

    role: str
    budget: int | None


@dataclass(frozen=True)
class DeployContract(_Change):
    """Adds a contract, or replaces its module, whose hash must then be `replaces`. See also `Contract.deploy`.

    An upgrade keeps the contract's data, and a pause.
    """

    name: str
    module: Module
    replaces: bytes | None = None


@dataclass(frozen=True)
class PauseContract(_Change):
    """Makes all calls and queries of a contract fail."""

    name: str


@dataclass(frozen=True)
class ResumeContract(_Change):
    """Ends the pause of a contract, whose module must have this hash."""

    name: str
    hash: bytes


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


def _check_names(change: object) -> None:
    if isinstance(change, (AddGrant, RemoveGrant, GiveRole, TakeRole, SetBudget)):
        check_role(change.role)
    elif isinstance(change, (AddApplication, UpgradeApplication)):
        check_name(change.name, "the application's name")
    elif isinstance(change, (DeployContract, PauseContract, ResumeContract)):
        check_contract(change.name)


def checked(changes: Sequence[LedgerChange]) -> list[LedgerChange]:
    """Refuses the names that the ledger would refuse. The Rust client checks the rest."""
    if not isinstance(changes, Iterable):
        raise InputError(f"the changes must be a list, not {type(changes).__name__}")
    for change in (found := list(changes)):
        _check_names(change)
    return found


@dataclass(frozen=True)
class AccessProposal(Confirmed):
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
        return _native.proposal(proposal, leaf)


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
        return _native.key_record(leaf)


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
        mode = genesis if registry is None else get_args(Mode)[registry[0]]
        return cls(key, *place, mode, names[0], names[1], None if record is None else KeyRecord.from_leaf(record))
