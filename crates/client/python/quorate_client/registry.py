"""Reads and changes who may send transactions, read the ledger, or administer it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from . import role_proofs, snapshots
from .changes import MODES, AccessProposal, KeyRecord, KeyRights, LedgerChange, Mode, encode_changes, role_bytes
from .checks import as_bytes, transaction_id
from .errors import ClientError, InputError
from .keys import Signer
from .layout import tag, u8
from .lists import read_access
from .modules import ContractRecord
from .names import name_leaves
from .outcome import Outcome
from .reading import Reading
from .roles import ClientRights, Role
from .signing import Signing
from .snapshots import Listing
from .state import REGISTRY_LEAF
from .trust import ProofError
from .unproven import Reported

# The built-in application that executes access changes. The first byte of its payload selects one
# of the actions below.
_APP = "members"
_APPROVE, _WITHDRAW, _PROPOSE, _ROTATE = 2, 3, 6, 7
# If a gateway lacks the block that a read asks for, it waits up to this many seconds for the block.
_BLOCK_WAIT_S = 0.5
# How long the client tries to find out why the ledger refuses a key.
_EXPLAIN_LIMIT_S = 2.0
_Item = TypeVar("_Item")


@dataclass(frozen=True)
class Settings(Reported):
    """Who may do what on a ledger, as one node reports it.

    If `registry` is `open`, every key may send transactions and read. If it is `closed`, only
    clients and operators may send transactions. If it is `private`, only they may send transactions
    or read. `approvals` is the number of operators that must approve a change. `rules` is the
    version of the ledger's rules. Changing clients, operators or settings requires version 3 or
    later.
    """

    height: int
    registry: Mode
    approvals: int
    rules: int


@dataclass(frozen=True)
class RegisteredClient(Reported):
    """A key of a client. `record` says whether the key was ever replaced, frozen or removed."""

    key: bytes
    name: str
    record: KeyRecord | None


@dataclass(frozen=True)
class Operator(Reported):
    """A key of an operator.

    One person may have several operator keys. `person` is the first of these keys, and identifies
    the owner of `key`. If a person approves with several keys, only one approval counts.
    """

    key: bytes
    name: str
    person: bytes


def _settings(wire: Any) -> Settings:
    if wire.registry not in MODES:
        raise ProofError("it reports an unknown registry mode")
    return Settings(wire.height, wire.registry, wire.approvals, wire.rules)


def _client(wire: Any) -> RegisteredClient:
    return RegisteredClient(wire.key, wire.name, KeyRecord.from_leaf(wire.record) if wire.record else None)


def _public(key: Signer | bytes) -> bytes:
    public = key.public if isinstance(key, Signer) else as_bytes(key, "the key")
    if len(public) != 32:
        raise InputError("a public key has 32 bytes: Key.public, or public_key_from_text")
    return public


class Registry(Reading):
    """The methods of `AsyncClient` that inspect and change clients, operators, settings and roles."""

    async def settings(self) -> Settings:
        """The settings of the ledger, as one node reports them."""
        return _settings((await read_access(self, None, "", await self._known_height(), _settings))[0])

    async def clients(self, name: str = "") -> Listing[RegisteredClient]:
        """Lists the clients' keys in sorted order. Unless `name` is empty, lists only clients of that name.

        If this client has the addresses of a quorum of gateways, the list includes every change
        that was acknowledged before this call. The list comes from one gateway, without a proof
        that it is complete. To get a proof of what one key may do, call `rights`.
        """
        return await self._access("clients", name, lambda page: map(_client, page.clients))

    async def former_clients(self, name: str = "") -> Listing[RegisteredClient]:
        """The former keys of clients. A former key is one that was replaced, or whose client was removed."""
        return await self._access("former_clients", name, lambda page: map(_client, page.clients))

    async def operators(self) -> Listing[Operator]:
        """The keys of all operators."""
        return await self._access("operators", "", lambda page: (Operator(o.key, o.name, o.person) for o in page.operators))

    async def proposals(self) -> Listing[AccessProposal]:
        """Lists the proposals that still need approvals.

        These are proposals to change clients, operators, settings, applications, contracts or roles.
        """
        return await self._access(
            "proposals", "", lambda page: (AccessProposal.from_leaf(p.id, p.pending) for p in page.proposals)
        )

    async def _access(self, kind: str, name: str, decode: Callable[[Any], Iterable[_Item]]) -> Listing[_Item]:
        return await snapshots.access(self, kind, name, await self._known_height(), decode)

    async def _why_barred(self, sender: bytes) -> str:
        """Says what has ended the right of `sender` to send transactions. Empty if no proof shows that."""
        try:
            async with asyncio.timeout(_EXPLAIN_LIMIT_S):
                rights = await self.rights(sender)
        except (ClientError, ProofError, TimeoutError):
            # A private ledger shows nothing to such a key.
            return "the key may also be frozen, removed or replaced" if self._trust.genesis.private else ""
        record = rights.record
        if record is None or rights.may_send:
            return ""
        if record.removed:
            return f"operators have removed the client {record.name!r}"
        if record.frozen:
            return f"the client {record.name!r} is frozen until an operator unfreezes it"
        return f"the client {record.name!r} has replaced this key: connect with its newest key"

    async def rights(self, key: Signer | bytes) -> KeyRights:
        """Returns the rights of a public key, verified by a proof.

        This also works for the key of a removed client. If this client has the addresses of a
        quorum of gateways, the answer includes every change that was acknowledged before this call.
        """
        public = _public(key)
        keys = [*name_leaves(public), REGISTRY_LEAF]
        state = (await self._read(keys, await self._known_height(), 0, _BLOCK_WAIT_S)).state
        place = (state.header.height, state.header.time_ms)
        leaves = [leaf for leaf, _ in state.leaves]
        return KeyRights.from_leaves(public, place, self._trust.genesis.registry, leaves)

    async def applications(self) -> Listing[str]:
        """The application of the genesis, followed by those that operators have added, contracts included, with a proof.

        If this client has the addresses of a quorum of gateways, the answer includes every change that
        was acknowledged before this call. The same holds for `contracts`, `roles`, `role` and `rights_of`.
        """
        added = await role_proofs.added(self, await self._known_height())
        return Listing([self._trust.genesis.app, *(name for name, _ in added)])._at(added.height, added.is_snapshot, ())

    async def contracts(self) -> Listing[ContractRecord]:
        """The records of all contracts, sorted by name, with a proof that none is missing."""
        added = await role_proofs.added(self, await self._known_height())
        return Listing(record for _, record in added if record is not None)._at(added.height, added.is_snapshot, ())

    async def roles(self) -> Listing[Role]:
        """All roles, sorted by name. Each is proven like the answer of `role`, but nothing proves that none is missing."""
        return await role_proofs.all_roles(self, await self._known_height())

    async def role(self, name: str) -> Role:
        """A role, with a proof of its budget and of all its grants. A role that operators have never named is empty.

        More than 63 grants need several proofs, which may be of different blocks.
        """
        role_bytes(name)
        return (await role_proofs.named_roles(self, [name], await self._known_height()))[0]

    async def rights_of(self, key: Signer | bytes) -> ClientRights:
        """The roles, the budget and the usage of the client that has `key`, with proofs.

        Whether the key may send transactions at all is another question, which `rights` answers.
        """
        return await role_proofs.rights_of(self, _public(key), await self._known_height())

    async def propose(self, changes: Sequence[LedgerChange]) -> Outcome:
        """Proposes `changes`, which the ledger applies atomically. The client must sign with an operator's key.

        If the proposal needs more approvals, it appears in `proposals`. Other operators approve it
        by passing the outcome's `txid` to `approve`.
        """
        return await self.execute_payload(_APP, u8(_PROPOSE) + encode_changes(changes))

    async def approve(self, proposal: bytes | str) -> Outcome:
        """Approves a proposal. The client must sign with the key of an operator other than the proposer.

        If the last approval finds that a contract's module is bad, it commits, but ends the proposal
        without any change. The outcome's `refusal` then says why.
        """
        return await self.execute_payload(_APP, u8(_APPROVE) + transaction_id(proposal) + u8(0))

    async def withdraw(self, proposal: bytes | str) -> Outcome:
        """Withdraws a proposal. The client must sign with the proposer's key."""
        return await self.execute_payload(_APP, u8(_WITHDRAW) + transaction_id(proposal))

    async def rotate(self, next_key: Signer | str | Path, *, at_once: bool = False) -> Outcome:
        """Replaces this client's registered key with `next_key`, which is a signer or the path
        of a key file.

        The old key can send transactions for one more hour. With `at_once`, the old key becomes
        invalid immediately. This client keeps signing with the old key. To sign with the new key,
        connect a new client.
        """
        following = Signing(next_key)
        old = self._own_key().public
        if following.public == old:
            raise InputError("the next key must differ from the present key")
        proof = await following.sign_async(tag("quorate/rotation/v1") + self._trust.ledger + old + following.public, self.timeout)
        return await self.execute_payload(_APP, u8(_ROTATE) + following.public + proof + u8(at_once))

    # The methods below are stubs, which the subclass `AsyncClient` overrides.

    def _own_key(self) -> Signing:
        raise NotImplementedError

    async def execute_payload(self, app: str, payload: bytes, timeout: float | None = None) -> Outcome:
        raise NotImplementedError
