"""The trust root: the genesis, and the members of the later epochs that handovers have proven."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from . import _native
from .errors import BAD_INPUT, InputError
from .genesis import Genesis, Member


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
        return _native.hash_of_header(self)


@dataclass(frozen=True)
class Certificate:
    """Signatures of members on the hash of one header; `kind` is `attest` or `checkpoint`."""

    epoch: int
    height: int
    header_hash: bytes
    kind: str
    signatures: tuple[tuple[int, bytes], ...]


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
        return _native.member_set(data)

    @property
    def is_pair(self) -> bool:
        """Whether the first member is a primary that signs alone, and the second its standby."""
        return self.has_standby and len(self.members) == 2

    @property
    def quorum(self) -> int:
        """How many signatures make a quorum. Only those of members that `counts` accepts count."""
        return 1 if self.is_pair else (len(self.members) + self.faults) // 2 + 1

    def counts(self, member: int) -> bool:
        """Whether a signature of the member with this index counts. A standby's does not (P2)."""
        return 0 <= member < (1 if self.is_pair else len(self.members))

    def hash(self, ledger: bytes, epoch: int) -> bytes:
        """The hash of this member set, as it appears in a header's `members_hash`."""
        return _native.hash_of_members(self, ledger, epoch)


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
        if not isinstance(genesis, Genesis):
            raise InputError(f"`Trust.of` needs the result of `Genesis.read`, not {type(genesis).__name__}")._coded(BAD_INPUT)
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
        return self._root.names_members(header)

    def signers_of(self, header: Header, links: Sequence[Header], certificate: Certificate) -> list[int]:
        """Checks that `certificate` proves `header`, and returns the members that signed.

        If the certificate is for a later block, `links` holds the headers up to that block.
        """
        self._root.check_state(ProvenState(header, tuple(links), certificate, ()), [])
        return self.signers(certificate)

    def signers(self, certificate: Certificate) -> list[int]:
        """Checks that a quorum of distinct members signed the certificate, and returns these
        members.
        """
        return list(self._root.signers(certificate))

    def holds_mark(self, member: int, epoch: int, nonce: bytes, executed: int, signature: bytes) -> bool:
        """Verifies a member's signed claim that it has executed the blocks up to a given height.

        `executed` is that height. The signature must also cover `nonce`. Returns False unless
        `epoch` is the last known epoch.
        """
        return self._root.holds_mark((member, epoch, executed, signature), nonce)

    def follow(self, handovers: Sequence[Handover]) -> Trust:
        """Verifies `handovers`, and returns a `Trust` that also knows the later epochs' members.

        Ignores handovers to epochs that are already known.
        """
        return self._with(self._root.follow(handovers))

    @cached_property
    def _root(self) -> _native.Root:
        return self.genesis._known().follow(self.handovers)

    @classmethod
    def _of_root(cls, root: _native.Root) -> Trust:
        return cls.of(Genesis._of_root(root.first()))._with(root)

    def _with(self, root: _native.Root) -> Trust:
        handovers = root.handovers()
        later = (MemberSet.from_leaf(one.next_members) for one in handovers)
        sets = (replace(one, has_standby=self.genesis.standby, unproven=["peer", "api"]) for one in later)
        trust = replace(self, sets=(self.sets[0], *sets), handovers=handovers)
        vars(trust)["_root"] = root
        return trust


@dataclass(frozen=True)
class StatePath:
    """A Merkle path in the state tree.

    `siblings` holds the sibling hashes from the root down. If the path ends at a leaf, `end` holds
    the hash of that leaf's key and the hash of its value. Otherwise `end` is `None`.
    """

    siblings: tuple[bytes, ...]
    end: tuple[bytes, bytes] | None

    def holds(self, root: bytes, key: bytes, value: bytes | None) -> bool:
        """Whether this path proves that `key` has `value` in the tree with `root`. A `value` of
        `None` means that the key is absent.
        """
        return _native.path_holds(self, root, key, value)


@dataclass(frozen=True)
class ProvenState:
    """The values of some keys in the state after one block, with their proof."""

    header: Header
    links: tuple[Header, ...]
    certificate: Certificate
    leaves: tuple[tuple[bytes | None, StatePath], ...]

    def verify(self, trust: Trust, keys: Sequence[bytes]) -> list[int]:
        """Verifies that each of `keys` has the value at the same position in `leaves`. Returns the
        members that signed the block.
        """
        root_of(trust).check_state(self, keys)
        return trust.signers(self.certificate)


def root_of(trust: Trust) -> _native.Root:
    if not isinstance(trust, Trust):
        raise InputError(f"a proof needs `Trust.of(Genesis.read(path))`, not {type(trust).__name__}")._coded(BAD_INPUT)
    return trust._root
