"""Reads and changes who may send transactions, read the ledger, or administer it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from . import _native
from .changes import AccessProposal, KeyRecord, KeyRights, LedgerChange, Mode, checked
from .checks import as_bytes, is_local, transaction_id
from .errors import ClientError, InputError, ProofError
from .keys import Signer, Signing, signer_in
from .listing import Listing, listing_of
from .modules import ContractRecord
from .outcome import Committed, Outcome, Refused
from .proofs import RightsProof
from .reading import Reading
from .roles import ClientRights, Role
from .unproven import Confirmed, Reported
from .values import ListGuarantee

NOT_REGISTERED = "Q0402"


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
class RegisteredClient(Confirmed):
    """A key of a client. `record` says whether the key was ever replaced, frozen or removed."""

    key: bytes
    name: str
    record: KeyRecord | None


@dataclass(frozen=True)
class Operator(Confirmed):
    """A key of an operator.

    One person may have several operator keys. `person` is the first of these keys, and identifies
    the owner of `key`. If a person approves with several keys, only one approval counts.
    """

    key: bytes
    name: str
    person: bytes


def _public(key: Signer | bytes) -> bytes:
    public = key.public if isinstance(key, Signer) else as_bytes(key, "the key")
    if len(public) != 32:
        raise InputError("a public key has 32 bytes: Key.public, or public_key_from_text")
    return public


class Registry(Reading):
    """The methods of `AsyncClient` that inspect and change clients, operators, settings and roles."""

    async def settings(self) -> Settings:
        """The settings of the ledger, as one node reports them."""
        return await self._link.result(_native.settings(self._link.connection))

    async def clients(self, name: str = "", *, guarantee: ListGuarantee = "current") -> Listing[RegisteredClient]:
        """Lists the clients' keys in sorted order. Unless `name` is empty, lists only clients of that name.

        This and the ledger's other lists take the `guarantee` of `items`. To get a proof of what one key
        may do, call `rights`.
        """
        return listing_of(await self._link.result(_native.clients(self._link.connection, name, False, is_local(guarantee))))

    async def former_clients(self, name: str = "", *, guarantee: ListGuarantee = "current") -> Listing[RegisteredClient]:
        """The former keys of clients. A former key is one that was replaced, or whose client was removed."""
        return listing_of(await self._link.result(_native.clients(self._link.connection, name, True, is_local(guarantee))))

    async def operators(self, *, guarantee: ListGuarantee = "current") -> Listing[Operator]:
        """The keys of all operators."""
        return listing_of(await self._link.result(_native.operators(self._link.connection, is_local(guarantee))))

    async def proposals(self, *, guarantee: ListGuarantee = "current") -> Listing[AccessProposal]:
        """Lists the proposals that still need approvals.

        These are proposals to change clients, operators, settings, applications, contracts or roles.
        """
        return listing_of(await self._link.result(_native.proposals(self._link.connection, is_local(guarantee))))

    async def _why_barred(self, sender: bytes) -> str:
        """Says what has ended the right of `sender` to send transactions. Empty if no proof shows that."""
        try:
            rights = await self.rights(sender)
        except (ClientError, ProofError):
            # A private ledger shows nothing to such a key.
            return "the key may also be frozen, removed or replaced" if self.trust.genesis.private else ""
        record = rights.record
        if record is None or rights.may_send:
            return ""
        if record.removed:
            return f"operators have removed the client {record.name!r}"
        if record.frozen:
            return f"the client {record.name!r} is frozen until an operator unfreezes it"
        return f"the client {record.name!r} has replaced this key: connect with its newest key"

    async def _outcome(self, call: _native.Call[Outcome], sender: bytes | None = None) -> Outcome:
        outcome = await self._link.result(call)
        if isinstance(outcome, Refused) and outcome.code == NOT_REGISTERED and (key := sender or self._link.key):
            return replace(outcome, why=await self._why_barred(_public(key)))
        return outcome

    async def rights(self, key: Signer | bytes) -> KeyRights:
        """Returns the rights of a public key, verified by a proof.

        This also works for the key of a removed client. If this client has the addresses of a
        quorum of gateways, the answer includes every change that was acknowledged before this call.
        """
        return await self._link.result(_native.rights(self._link.connection, _public(key)))

    async def prove_rights(self, key: Signer | bytes) -> RightsProof:
        """Like `rights`, but needs a quorum, and returns the proof, which you can save."""
        return await self._link.result(_native.prove_rights(self._link.connection, _public(key)))

    async def applications(self, *, guarantee: ListGuarantee = "current") -> Listing[str]:
        """The application of the genesis, followed by those that operators have added, contracts included."""
        return listing_of(await self._link.result(_native.applications(self._link.connection, is_local(guarantee))))

    async def contracts(self, *, guarantee: ListGuarantee = "current") -> Listing[ContractRecord]:
        """The records of all contracts, sorted by name."""
        return listing_of(await self._link.result(_native.contracts(self._link.connection, is_local(guarantee))))

    async def roles(self, *, guarantee: ListGuarantee = "current") -> Listing[Role]:
        """All roles, sorted by name."""
        return listing_of(await self._link.result(_native.roles(self._link.connection, is_local(guarantee))))

    async def role(self, name: str) -> Role:
        """A role with its budget and all its grants, which members sign. A role that operators have never named is empty."""
        return await self._link.result(_native.role(self._link.connection, name))

    async def rights_of(self, key: Signer | bytes) -> ClientRights:
        """The roles, the budget and the usage of the client that has `key`, which members sign.

        Whether the key may send transactions at all is another question, which `rights` answers.
        """
        return await self._link.result(_native.rights_of(self._link.connection, _public(key)))

    async def propose(self, changes: Sequence[LedgerChange]) -> Committed:
        """Proposes `changes`, which the ledger applies atomically. The client must sign with an operator's key.

        If the proposal needs more approvals, it appears in `proposals`. Other operators approve it
        by passing the outcome's `txid` to `approve`.
        """
        return (await self._outcome(_native.propose(self._link.connection, checked(changes)))).committed()

    async def approve(self, proposal: bytes | str) -> Committed:
        """Approves a proposal. The client must sign with the key of an operator other than the proposer.

        If the last approval finds that a contract's module is bad, it ends the proposal without any
        change, and raises `NotCommittedError`. The `refusal` of its outcome says why.
        """
        return (await self._outcome(_native.approve(self._link.connection, transaction_id(proposal)))).committed()

    async def withdraw(self, proposal: bytes | str) -> Committed:
        """Withdraws a proposal. The client must sign with the proposer's key."""
        return (await self._outcome(_native.withdraw(self._link.connection, transaction_id(proposal)))).committed()

    async def rotate(self, next_key: Signer | str | Path, *, at_once: bool = False) -> Committed:
        """Replaces this client's registered key with `next_key`, which is a signer or the path
        of a key file.

        The old key can send transactions for one more hour. With `at_once`, the old key becomes
        invalid immediately. This client keeps signing with the old key. To sign with the new key,
        connect a new client.
        """
        signer, _ = Signing.start(signer_in(next_key), self._link.options.timeout)
        return (await self._outcome(_native.rotate(self._link.connection, signer, bool(at_once)))).committed()

    # The methods below are stubs, which the subclass `AsyncClient` overrides.
