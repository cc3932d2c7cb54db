"""Roles, the rights of a client, and the state leaves that record them."""

from __future__ import annotations

from dataclasses import dataclass

from .checks import check_application, check_operations
from .grants import Grant, KeyRange, Need, Permission, permissions_of
from .layout import Reader, short
from .transaction import Operation

# The role that every key has.
DEFAULT = "default"
# The budget that stands for no limit.
UNLIMITED = (1 << 64) - 1
_DAY_MS = 86_400_000


def application_key(name: str) -> bytes:
    return b"\0\x11" + name.encode()


def role_key(name: str) -> bytes:
    return b"\0\x12" + name.encode()


def grant_key(role: str, grant: Grant) -> bytes:
    return b"\0\x13" + short(role.encode()) + grant.encode()


def client_roles_key(client: bytes) -> bytes:
    return b"\0\x14" + client


def usage_key(client: bytes) -> bytes:
    return b"\0\x15" + client


def limit_of(budget: int) -> int | None:
    return None if budget == UNLIMITED else budget


def role_record(leaf: bytes) -> tuple[int | None, int]:
    """Decodes a role's leaf into its budget and its number of grants."""
    reader = Reader(leaf)
    found = limit_of(reader.number(8)), reader.number(2)
    reader.end()
    return found


def role_names(leaf: bytes) -> list[str]:
    """Decodes the leaf that lists a client's roles."""
    reader, names = Reader(leaf), []
    while not reader.is_at_end():
        names.append(reader.text())
    return names


def used_bytes(leaf: bytes, budget: int, time_ms: int) -> int:
    """What is left at `time_ms` of the usage in `leaf`, which drains by one budget per day."""
    reader = Reader(leaf)
    charged_ms, total = reader.number(8), reader.number(16)
    reader.end()
    return max(total - budget * max(time_ms - charged_ms, 0), 0) // _DAY_MS


@dataclass(frozen=True)
class Role:
    """A role with all its grants. `budget` is in bytes per day, and `None` if there is no limit."""

    name: str
    budget: int | None
    grants: tuple[Grant, ...]

    @classmethod
    def unchanged(cls, name: str) -> Role:
        """The role `name` until operators change it."""
        return cls(name, None, (Grant(None, KeyRange(), True, True),)) if name == DEFAULT else cls(name, 0, ())

    @property
    def permissions(self) -> tuple[Permission, ...]:
        """The grants in the words of the command line, except for `other_grants`."""
        return permissions_of(self.grants)[0]

    @property
    def other_grants(self) -> tuple[Grant, ...]:
        """The grants that are part of no permission. Only a program can have proposed them."""
        return permissions_of(self.grants)[1]


@dataclass(frozen=True)
class ClientRights:
    """The roles and the budget of a client, according to the certified state after the block at `height`.

    `client` is the client's first key. `roles` begins with `default`. `budget` is in bytes per day, and
    `None` if there is no limit. `used` is what counts against it at the time of the call.
    """

    client: bytes
    height: int
    roles: tuple[Role, ...]
    budget: int | None
    used: int

    @property
    def is_over_budget(self) -> bool:
        """Whether the ledger refuses the client's transactions for now."""
        return self.budget is not None and self.used >= self.budget

    def may(self, operation: Operation) -> bool:
        """Whether the roles allow this operation of `kv`."""
        check_operations([operation])
        need = Need.of(operation)
        grants = [grant for grant in self._grants("kv") if need.key in grant.range]
        return (not need.read or any(one.read for one in grants)) and (not need.write or any(one.write for one in grants))

    def may_call(self, app: str) -> bool:
        """Whether the roles allow transactions for `app`, an application other than `kv` and `members`."""
        check_application(app)
        return any(grant.write and grant.range == KeyRange() for grant in self._grants(app))

    def _grants(self, app: str) -> list[Grant]:
        return [grant for role in self.roles for grant in role.grants if grant.app in (None, app)]
