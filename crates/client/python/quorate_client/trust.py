"""The trust root: the genesis, and the members of the later epochs that handovers have proven."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from .errors import QuorateError
from .genesis import Genesis, Member, strong_quorum
from .keys import verify_strict
from .layout import Reader, digest, short, tag, u8, u16, u32, u64

_MAX_MEMBERS = 100
# A later block's certificate can prove an earlier block. The two blocks may be at most
# `MAX_LINKED_WINDOWS * window` heights apart, where `window` is the genesis parameter.
MAX_LINKED_WINDOWS = 4
_TAGS = {"attest": tag("quorate/attest/v1"), "checkpoint": tag("quorate/checkpoint/v1")}


class ProofError(QuorateError, ValueError):
    """Why an answer or a proof does not verify."""

    code = "Q0602"


@dataclass(frozen=True)
class Header:
    """The header of a block. The members sign its hash."""

    ledger: bytes
    epoch: int
    height: int
    parent: bytes
    time_ms: int
    batch_digest: bytes
    transactions_root: bytes
    results_root: bytes
    state_root: bytes
    members_hash: bytes
    transaction_count: int

    @property
    def hash(self) -> bytes:
        return digest(
            tag("quorate/header/v1")
            + self.ledger
            + u64(self.epoch)
            + u64(self.height)
            + self.parent
            + u64(self.time_ms)
            + self.batch_digest
            + self.transactions_root
            + self.results_root
            + self.state_root
            + self.members_hash
            + u32(self.transaction_count)
        )


@dataclass(frozen=True)
class Certificate:
    """Signatures of members on the hash of one header; `kind` is `attest` or `checkpoint`."""

    epoch: int
    height: int
    header_hash: bytes
    kind: str
    signatures: tuple[tuple[int, bytes], ...]

    def _only(self, signers: Sequence[int]) -> Certificate:
        """Drops whatever a gateway has added to the signatures that `Trust.signers` has verified."""
        first = dict(reversed(self.signatures))
        return replace(self, signatures=tuple((member, first[member]) for member in signers))


@dataclass(frozen=True)
class MemberSet:
    """The members of an epoch. The first block that they sign has the height `after + 1`.

    After the first epoch, their addresses come from a `Handover`, which does not prove them.
    """

    after: int
    faults: int
    members: tuple[Member, ...]
    # The genesis's `standby`. The leaf does not have it, so `Trust` sets it.
    has_standby: bool = False
    unproven: list[str] = field(default_factory=list, compare=False, kw_only=True)

    @classmethod
    def from_leaf(cls, data: bytes) -> MemberSet:
        """Reads the members from their leaf in the state tree."""
        reader = Reader(data)
        after, faults = reader.number(8), reader.number(2)
        members = []
        for _ in range(reader.count(_MAX_MEMBERS)):
            name, vote, transport = reader.text(), reader.fixed(32), reader.fixed(32)
            store = reader.fixed(16) if reader.flag() else None
            members.append(Member(name, vote, transport, store, reader.text(), reader.text()))
        reader.end()
        return cls(after, faults, tuple(members))

    @property
    def is_pair(self) -> bool:
        """Whether the first member is a primary that signs alone, and the second its standby."""
        return self.has_standby and len(self.members) == 2

    @property
    def quorum(self) -> int:
        """How many signatures make a quorum. Only those of members that `counts` accepts count."""
        return 1 if self.is_pair else strong_quorum(len(self.members), self.faults)

    def counts(self, member: int) -> bool:
        """Whether a signature of the member with this index counts. A standby's does not (P2)."""
        return 0 <= member < (1 if self.is_pair else len(self.members))

    def hash(self, ledger: bytes, epoch: int) -> bytes:
        """The hash of this member set, as it appears in a header's `members_hash`."""
        hashed = tag("quorate/members/v1") + ledger + u64(epoch) + u16(self.faults) + u16(len(self.members))
        for member in self.members:
            store = u8(0) if member.store is None else u8(1) + member.store
            hashed += short(member.name.encode()) + member.vote + member.transport + store
        return digest(hashed)


@dataclass(frozen=True)
class Handover:
    """The end of an epoch: its last header, the signatures on it, and the next members.

    The signatures cover the names and keys in `next_members`, but not the addresses.
    """

    header: Header
    certificate: Certificate
    next_members: bytes
    unproven: list[str] = field(default_factory=lambda: ["next_members"], compare=False, kw_only=True)


@dataclass(frozen=True)
class Trust:
    """The genesis and the known members of each epoch. A `Trust` never changes: `follow` returns a
    new one.
    """

    genesis: Genesis
    sets: tuple[MemberSet, ...]
    handovers: tuple[Handover, ...] = ()

    @classmethod
    def of(cls, genesis: Genesis) -> Trust:
        return cls(genesis, (MemberSet(0, genesis.faults, genesis.members, genesis.standby),))

    @property
    def ledger(self) -> bytes:
        return self.genesis.ledger

    @property
    def epoch(self) -> int:
        """The last epoch whose members are known."""
        return len(self.sets) - 1

    @property
    def members(self) -> MemberSet:
        return self.sets[-1]

    def owner(self, height: int) -> int | None:
        """The epoch of the block at `height`, according to the handovers known so far."""
        epochs = (epoch for epoch in range(self.epoch, -1, -1) if epoch == 0 or height > self.sets[epoch].after)
        return next(epochs, None)

    def names_members(self, header: Header) -> bool:
        """Whether the header's `members_hash` matches the member set for the next block.

        There is one exception. Any checkpoint may be the last block of its epoch, and its header
        then has the hash of the next epoch's members. If the client does not know those members
        yet, it cannot check the hash. In that case, this method accepts any `members_hash` in a
        checkpoint's header.
        """
        if header.epoch > self.epoch or self.owner(header.height) != header.epoch:
            return False
        following = header.epoch + 1
        if following <= self.epoch and self.sets[following].after == header.height:
            return header.members_hash == self.sets[following].hash(self.ledger, following)
        if header.members_hash == self.sets[header.epoch].hash(self.ledger, header.epoch):
            return True
        return following > self.epoch and header.height > 0 and header.height % self.genesis.checkpoint_every == 0

    def signers_of(self, header: Header, links: Sequence[Header], certificate: Certificate) -> list[int]:
        """Checks that `certificate` proves `header`, and returns the members that signed.

        If the certificate is for a later block, `links` holds the headers up to that block.
        """
        if header.ledger != self.ledger:
            raise ProofError("it is for another ledger than the genesis")
        if len(links) > MAX_LINKED_WINDOWS * self.genesis.window:
            raise ProofError("the certified block is too far away")
        last = header
        for link in links:
            if (link.ledger, link.height, link.parent) != (last.ledger, last.height + 1, last.hash):
                raise ProofError("the headers between the block and the certificate do not form a chain")
            last = link
        if last.epoch > self.epoch:
            raise ProofError(f"it belongs to epoch {last.epoch}, but no handovers prove who the members of that epoch are")
        if not all(self.names_members(one) for one in (header, *links)):
            raise ProofError("a header does not name the members of the next block")
        if (certificate.epoch, certificate.height, certificate.header_hash) != (last.epoch, last.height, last.hash):
            raise ProofError("the certificate is for another header")
        return self.signers(certificate)

    def signers(self, certificate: Certificate) -> list[int]:
        """Checks that a quorum of distinct members signed the certificate, and returns these
        members.
        """
        if certificate.epoch > self.epoch:
            raise ProofError(f"the certificate belongs to epoch {certificate.epoch}, whose members are not known")
        if self.owner(certificate.height) != certificate.epoch:
            raise ProofError(f"the certificate belongs to epoch {certificate.epoch}, but the block does not")
        owners = self.sets[certificate.epoch]
        message = _TAGS[certificate.kind] + self.ledger + u64(certificate.epoch)
        message += u64(certificate.height) + certificate.header_hash
        valid: list[int] = []
        seen: set[int] = set()
        for member, signature in certificate.signatures[: len(owners.members)]:
            if owners.counts(member) and member not in seen:
                seen.add(member)
                if verify_strict(owners.members[member].vote, message, signature):
                    valid.append(member)
        if not valid and owners.is_pair:
            raise ProofError(f"it lacks a valid signature of the primary, {owners.members[0].name!r}")
        if len(valid) < owners.quorum:
            raise ProofError(f"it has valid signatures of {len(valid)} members, but needs {owners.quorum}")
        return valid

    def holds_mark(self, member: int, epoch: int, nonce: bytes, executed: int, signature: bytes) -> bool:
        """Verifies a member's signed claim that it has executed the blocks up to a given height.

        `executed` is that height. The signature must also cover `nonce`. Returns False unless
        `epoch` is the last known epoch.
        """
        if epoch != self.epoch or not self.members.counts(member):
            return False
        signed = tag("quorate/read-mark/v1") + self.ledger + u64(epoch) + nonce + u64(executed)
        return verify_strict(self.members.members[member].vote, signed, signature)

    def follow(self, handovers: Sequence[Handover]) -> Trust:
        """Verifies `handovers`, and returns a `Trust` that also knows the later epochs' members.

        Ignores handovers to epochs that are already known.
        """
        trust = self
        for handover in handovers:
            if handover.header.epoch >= trust.epoch:
                trust = trust._follow_one(handover)
        return trust

    def _follow_one(self, handover: Handover) -> Trust:
        header, certificate = handover.header, handover.certificate
        if header.epoch != self.epoch:
            raise ProofError(f"a handover of epoch {self.epoch} is missing")
        if header.ledger != self.ledger:
            raise ProofError("a handover is for another ledger")
        of_header = (certificate.epoch, certificate.height, certificate.header_hash)
        checkpoint = header.height > 0 and header.height % self.genesis.checkpoint_every == 0
        if of_header != (header.epoch, header.height, header.hash) or not checkpoint or certificate.kind != "checkpoint":
            raise ProofError("a handover's certificate is not for the last checkpoint of its epoch")
        self.signers(certificate)
        following = replace(
            MemberSet.from_leaf(handover.next_members), has_standby=self.genesis.standby, unproven=["peer", "api"]
        )
        most = (len(following.members) - 1) // 3
        if not following.members or following.faults > most:
            raise ProofError("a handover's members are too few for their number of faults")
        if following.after != header.height or following.hash(self.ledger, self.epoch + 1) != header.members_hash:
            raise ProofError("a handover's list of members does not match its header")
        return replace(self, sets=(*self.sets, following), handovers=(*self.handovers, handover))
