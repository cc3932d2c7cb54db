"""Reads applications and roles with proofs.

A proof needs the keys of the leaves, so a gateway first lists them. A role's own leaf counts its
grants, and another leaf counts the contracts, so that gateway can neither add nor hide one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any, TypeVar

from .changes import KeyRecord, registry_mode
from .errors import ClientError, InputError
from .gateway import Gateway, NoAnswer
from .grants import Grant, KeyRange
from .lists import access_pages, from_one
from .modules import TOTALS_KEY, ContractRecord, contract_count
from .names import name_leaves
from .roles import (
    DEFAULT,
    ClientRights,
    Role,
    application_key,
    client_roles_key,
    grant_key,
    role_key,
    role_names,
    role_record,
    usage_key,
    used_bytes,
)
from .snapshots import Listing
from .state import REGISTRY_LEAF
from .trust import ProofError
from .unproven import COMPLETENESS

if TYPE_CHECKING:
    from .reading import Reading

# How many leaves one request can prove.
_LEAVES_AT_ONCE = 64
# A ledger has up to 1,000 contracts, and a few built-in applications.
_MAX_APPLICATIONS = 1_024
# Operators may change a role between its list and its proof, so a gateway gets this many attempts.
_ATTEMPTS = 3
_BLOCK_WAIT_S = 0.5
# The least budget of an operator, in bytes per day.
_OPERATOR_BUDGET = 64 << 20
_Found = TypeVar("_Found")


class _MismatchError(ProofError):
    """A gateway's list differs from the certified state."""


async def _leaves(reading: Reading, keys: list[bytes], at_least: int) -> tuple[int, list[bytes | None]]:
    """Proves up to `_LEAVES_AT_ONCE` leaves. Returns the height of their block too."""
    state = (await reading._read(keys, at_least, 0, _BLOCK_WAIT_S)).state
    return state.header.height, [leaf for leaf, _ in state.leaves]


async def many_leaves(reading: Reading, keys: list[bytes], height: int, at_once: int = _LEAVES_AT_ONCE) -> Listing[bytes | None]:
    """Proves any number of leaves at `height` or later. None comes from an older block than the one before it."""
    found, heights = Listing[bytes | None](), set[int]()
    for start in range(0, len(keys), at_once):
        height, leaves = await _leaves(reading, keys[start : start + at_once], height)
        found.extend(leaves)
        heights.add(height)
    return found._at(height, len(heights) == 1)


async def _from_a_list(reading: Reading, prove: Callable[[Gateway], Awaitable[_Found]]) -> _Found:
    """Returns the first result of `prove`, which takes a gateway's list and checks it."""

    async def ask(gateway: Gateway) -> _Found:
        left = _ATTEMPTS
        while True:
            try:
                return await prove(gateway)
            except ClientError as error:
                if isinstance(error, ProofError):
                    raise
                # The list may claim a future block, or have keys that no gateway accepts.
                raise NoAnswer(f"{gateway.address}: no gateway proves its list: {error}") from error
            except _MismatchError:
                if not (left := left - 1):
                    raise

    return await from_one(reading, ask)


async def has_added(reading: Reading, app: str, height: int) -> bool:
    """Whether operators have added the application `app`."""
    return (await _leaves(reading, [application_key(app)], height))[1][0] is not None


async def added(reading: Reading, height: int) -> Listing[tuple[str, ContractRecord | None]]:
    """All applications that operators have added, sorted by name. Those that are contracts come with their record."""

    async def prove(gateway: Gateway) -> Listing[tuple[str, ContractRecord | None]]:
        page = (await access_pages(gateway, None, "", height))[0]
        # Always ask for the built-in ones, so that the gateway cannot hide them.
        names = sorted({"coord", "kv", *page.applications} - {reading.trust.genesis.app})
        if len(names) > _MAX_APPLICATIONS:
            raise ProofError("it lists too many applications")
        # The totals come last. Otherwise a contract from a later block could stand in for a hidden one.
        leaves = await many_leaves(reading, [*map(application_key, names), TOTALS_KEY], height)
        count = contract_count(leaves.pop())
        found = [(name, ContractRecord.from_leaf(name, leaf)) for name, leaf in zip(names, leaves, strict=True) if leaf]
        if sum(record is not None for _, record in found) != count:
            raise _MismatchError("it leaves out a contract that the certified state has")
        return Listing(found)._at(leaves.height, leaves.is_snapshot)

    return await _from_a_list(reading, prove)


def _grants(wire: Any) -> tuple[Grant, ...]:
    """The different grants of a listed role, in the order of their leaves."""
    grants = {
        Grant(
            one.app if one.HasField("app") else None,
            KeyRange(getattr(one, "from"), one.to if one.HasField("to") else None),
            one.read,
            one.write,
        )
        for one in wire.grants
    }
    try:
        return tuple(sorted(grants, key=Grant.encode))
    except InputError as error:
        raise ProofError(f"it lists an invalid grant: {error}") from error


def _requests(listed: dict[str, tuple[Grant, ...]]) -> Iterator[dict[str, tuple[Grant, ...]]]:
    """Packs roles into requests. A role spans several only if it must, and each of them has the role's leaf."""
    request, size, step = dict[str, tuple[Grant, ...]](), 0, _LEAVES_AT_ONCE - 1
    for name, grants in listed.items():
        for part in (grants[start : start + step] for start in range(0, len(grants) or 1, step)):
            if size + 1 + len(part) > _LEAVES_AT_ONCE:
                yield request
                request, size = {}, 0
            request[name], size = part, size + 1 + len(part)
    yield request


async def _proven(reading: Reading, listed: dict[str, tuple[Grant, ...]], height: int, *, must_exist: bool) -> Listing[Role]:
    """Proves that each role has exactly the `listed` grants."""
    found, heights = dict[str, Role](), set[int]()
    for request in _requests(listed):
        keys = [role_key(name) for name in request] + [grant_key(name, one) for name, part in request.items() for one in part]
        height, leaves = await _leaves(reading, keys, height)
        heights.add(height)
        proven = dict(zip(keys, leaves, strict=True))
        for name, part in request.items():
            if (leaf := proven[role_key(name)]) is None:
                if must_exist and name != DEFAULT:
                    raise _MismatchError("it lists a role that the certified state lacks")
                found[name] = Role.unchanged(name)
                continue
            budget, count = role_record(leaf)
            if count != len(listed[name]) or any(proven[grant_key(name, grant)] is None for grant in part):
                raise _MismatchError(f"the certified state has other grants for the role {name!r}")
            found[name] = Role(name, budget, listed[name])
    return Listing(found.values())._at(height, len(heights) == 1, (COMPLETENESS,))


async def all_roles(reading: Reading, height: int) -> Listing[Role]:
    async def prove(gateway: Gateway) -> Listing[Role]:
        pages = await access_pages(gateway, "roles", "", height)
        roles = [role for page in pages for role in page.roles]
        if any(one.name >= other.name for one, other in pairwise(roles)):
            raise ProofError("its list is not in order")
        if any(len(role.name) > 0xFF for role in roles):
            raise ProofError("it lists a role with too long a name")
        listed = {DEFAULT: (), **{role.name: _grants(role) for role in roles}}
        return await _proven(reading, dict(sorted(listed.items())), pages[-1].height, must_exist=True)

    return await _from_a_list(reading, prove)


async def named_roles(reading: Reading, names: Sequence[str], height: int) -> Listing[Role]:
    async def prove(gateway: Gateway) -> Listing[Role]:
        listed, newest = dict[str, tuple[Grant, ...]](), height
        for name in names:
            page = (await access_pages(gateway, "roles", name, newest))[0]
            listed[name], newest = _grants(page.roles[0]) if page.roles else (), page.height
        return await _proven(reading, listed, newest, must_exist=False)

    return await _from_a_list(reading, prove)


async def rights_of(reading: Reading, key: bytes, height: int) -> ClientRights:
    _, operator_key, record_key, _ = name_leaves(key)

    async def read(client: bytes) -> tuple[int, list[bytes | None]]:
        return await _leaves(
            reading, [record_key, operator_key, REGISTRY_LEAF, client_roles_key(client), usage_key(client)], height
        )

    height, leaves = await read(key)
    client = key if leaves[0] is None else KeyRecord.from_leaf(leaves[0]).first
    if client != key:
        height, leaves = await read(client)
    _, operator, registry, names, usage = leaves
    roles = await named_roles(reading, [DEFAULT, *role_names(names or b"")], height)
    limits = [role.budget for role in roles if role.budget is not None]
    if len(limits) < len(roles) or registry_mode(registry, reading.trust.genesis.registry) == "open":
        return ClientRights(client, height, tuple(roles), None, 0)
    budget = max(*limits, 0 if operator is None else _OPERATOR_BUDGET)
    used = 0 if usage is None else used_bytes(usage, budget, int(reading.now() * 1_000))
    return ClientRights(client, height, tuple(roles), budget, used)
