"""Roles, and the rights that they give a client."""

from __future__ import annotations

from dataclasses import dataclass

from . import _native
from .grants import Grant, Permission, permissions_of
from .transaction import Operation


@dataclass(frozen=True)
class Role:
    """A role with all its grants. `budget` is in bytes per day, and `None` if there is no limit."""

    name: str
    budget: int | None
    grants: tuple[Grant, ...]

    @classmethod
    def unchanged(cls, name: str) -> Role:
        """The role `name` until operators change it."""
        return _native.unchanged_role(name)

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
    """The roles and the budget of a client, according to the state after the block at `height`.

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
        return _native.may_execute(self.roles, operation)

    def may_call(self, app: str) -> bool:
        """Whether the roles allow transactions for `app`, an application other than `kv` and `members`."""
        return _native.may_call(self.roles, app)
