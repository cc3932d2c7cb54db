//! The data types of membership changes (protocol section G). Transaction payloads request the
//! changes. The built-in application `members` executes the payloads, and records the changes in
//! *leaves*, the key-value entries of the ledger's state.

use crate::bytes::{LedgerId, PublicKey, Signature, StoreId, TransactionId};
use crate::contracts::ContractRefusal;
use crate::genesis::{Genesis, GenesisMember};
use crate::header::{BlockCertificate, Header};
use crate::ids::{Epoch, Seq};
use crate::layout::{LayoutError, Reader, Writer};
use crate::limits;
use crate::members::{Member, Members};
use crate::quorum::QuorumError;
use crate::roles::RoleRefusal;
use crate::time::LedgerTime;
use bincode::{Decode, Encode};

/// The name of the built-in application that executes membership changes. No genesis may give this
/// name to another application.
pub const APP: &str = "members";

/// A request to change the membership or to replace a member's data directory. The request is sent
/// as a transaction payload to the built-in application [`APP`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Governance {
    /// An operator proposes a change, which also counts as that operator's approval (G0). The
    /// transaction's id becomes the proposal's id.
    Propose {
        /// The proposed change.
        change: Change,
        /// The joining member's [`Ready`] message, which states that the member has caught up. When
        /// a change adds a member, the last required approval must carry this message. So a
        /// proposal must carry it if the proposer's own approval is enough.
        ready: Option<Ready>,
    },
    /// An operator approves a proposed change. When enough operators have approved, the ledger
    /// makes the change.
    Approve {
        /// The id of the proposal.
        proposal: TransactionId,
        /// The joining member's [`Ready`] message, which states that the member has caught up.
        /// Required if the change adds a member and this approval is the last one needed.
        ready: Option<Ready>,
    },
    /// An operator withdraws its own proposal.
    Withdraw {
        /// The id of the proposal.
        proposal: TransactionId,
    },
    /// A member switches to a new data directory (L2). No operator has to approve, because the
    /// member authorises the switch itself: it signs the [`Ready`] message with its vote key.
    Recover {
        /// The member's READY, which names the new data directory.
        ready: Ready,
    },
}

/// A membership change (G0). Every change must state `faults`, the number of faulty members to
/// tolerate. A default value could lower the fault tolerance by accident.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    /// The name of the member that leaves, if any.
    pub remove: Option<String>,
    /// The member that joins, if any. If another member leaves in the same change, the joining
    /// member takes over that member's index.
    pub add: Option<Joiner>,
    /// How many members may be Byzantine after the change.
    pub faults: u16,
}

/// A member that is about to join. Two signatures prove that the member holds the private keys for
/// `vote` and `transport` (G5).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Joiner {
    /// The member's human-readable name.
    pub name: String,
    /// The key that verifies the member's statements.
    pub vote: PublicKey,
    /// The key that identifies the member's QUIC endpoint.
    pub transport: PublicKey,
    /// The id of the member's data directory. The member may vote only while it uses that directory
    /// (L2).
    pub store: StoreId,
    /// The `host:port` of the QUIC endpoint. Peers identify the member by its transport key, not by
    /// this address.
    pub peer: String,
    /// The URL of the client API. Clients need not trust the server at this URL.
    pub api: String,
    /// The vote key's signature on [`Joiner::signed_bytes`].
    pub vote_proof: Signature,
    /// The transport key's signature on `Joiner::signed_bytes`.
    pub transport_proof: Signature,
}

/// A READY message (G3). The owner of the key `vote` states that the data directory `store` has
/// caught up to block `height`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ready {
    /// The vote key.
    pub vote: PublicKey,
    /// The data directory.
    pub store: StoreId,
    /// The height of the last block in the data directory.
    pub height: Seq,
    /// The vote key's signature on [`Ready::signed_bytes`].
    pub signature: Signature,
}

/// Why the ledger refuses a change. The refused transaction fails, and its output is one
/// byte that encodes the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Refusal {
    /// The sender is not an operator.
    NotAnOperator,
    /// The proposal does not exist, or it expired.
    NoSuchProposal,
    /// The sender tried to withdraw a change that another operator proposed.
    NotTheProposer,
    /// This operator has already approved the proposal.
    AlreadyApproved,
    /// An earlier change is waiting to take effect at the next checkpoint. An operator can retry
    /// the refused change after that checkpoint (G1).
    ChangePending,
    /// Too many proposals are waiting for approvals.
    TooManyProposals,
    /// The proposal changes nothing.
    Empty,
    /// No member has the given name.
    NoSuchMember,
    /// The name is taken, empty or too long, or has control characters.
    BadName,
    /// The key or data directory is not new. The ledger refuses a key that has ever belonged to a
    /// member, client or operator (A3), and a data directory that has ever belonged to a member
    /// (G5).
    KeyInUse,
    /// The ledger would have too many members, or too few to tolerate `faults` faults. Or a pair
    /// would lose its primary (P6).
    BadQuorum,
    /// The change would reduce `faults` to 0, and the genesis does not set `allow_crash_only` (Q6).
    CrashOnly,
    /// An address is too long or has control characters.
    BadAddress,
    /// The [`Ready`] message is missing, belongs to another member, or is too old (G3). A member
    /// needs that message to show that it has caught up.
    NotReady,
    /// The member has changed its data directory too often in a short time (L2). The ledger limits
    /// the rate because every change of directory ends an epoch.
    RecoveredTooOften,
    /// No client has the given key.
    NoSuchClient,
    /// The change would affect a client whose key is also an operator's key. Remove the operator
    /// first.
    StillOperator,
    /// Too few operators would be left to approve a change.
    TooFewOperators,
    /// The ledger would have too many operators.
    TooManyOperators,
    /// The client replaced its key less than an hour ago, or has already tried to replace it in the
    /// same block.
    RotatedTooOften,
    /// The client tried to replace one of its older keys. Only its newest key can be replaced.
    NotNewestKey,
    /// The signature of the new key does not verify.
    BadProof,
    /// The sender already has too many proposals waiting for approvals.
    TooManyOwnProposals,
    /// A view timeout is out of range.
    BadTimeouts,
    /// Nobody holds a lease with the given name.
    NoSuchLease,
    /// A new key is cryptographically weak, so its signatures would prove nothing.
    WeakKey,
    /// A reason that only changes of applications, roles and budgets have.
    Role(RoleRefusal),
    /// A reason that only changes of contracts have.
    Contract(ContractRefusal),
}

impl Refusal {
    /// The reasons without fields, in the order of their codes.
    const ALL: [Self; 26] = [
        Self::NotAnOperator,
        Self::NoSuchProposal,
        Self::NotTheProposer,
        Self::AlreadyApproved,
        Self::ChangePending,
        Self::TooManyProposals,
        Self::Empty,
        Self::NoSuchMember,
        Self::BadName,
        Self::KeyInUse,
        Self::BadQuorum,
        Self::CrashOnly,
        Self::BadAddress,
        Self::NotReady,
        Self::RecoveredTooOften,
        Self::NoSuchClient,
        Self::StillOperator,
        Self::TooFewOperators,
        Self::TooManyOperators,
        Self::RotatedTooOften,
        Self::NotNewestKey,
        Self::BadProof,
        Self::TooManyOwnProposals,
        Self::BadTimeouts,
        Self::NoSuchLease,
        Self::WeakKey,
    ];

    /// The byte that encodes this refusal in a transaction's output.
    pub fn code(self) -> u8 {
        match self {
            Self::Role(refusal) => refusal.code(),
            Self::Contract(refusal) => refusal.code(),
            _ => {
                let index = Self::ALL.iter().position(|other| *other == self).expect("all are listed");
                u8::try_from(index + 1).expect("few")
            }
        }
    }

    /// The refusal that `code` encodes, or `None` if the code is unknown.
    pub fn from_code(code: u8) -> Option<Self> {
        let plain = Self::ALL.get(usize::from(code).checked_sub(1)?).copied();
        plain
            .or(RoleRefusal::from_code(code).map(Self::Role))
            .or(ContractRefusal::from_code(code).map(Self::Contract))
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::NotAnOperator => "the sender is not an operator",
            Self::NoSuchProposal => "there is no such proposal, or it expired",
            Self::NotTheProposer => "only the operator that proposed the change can withdraw it",
            Self::AlreadyApproved => "this operator has already approved the proposal",
            Self::ChangePending => {
                "another change takes effect at the next checkpoint: try again after that checkpoint"
            }
            Self::TooManyProposals => "too many proposals wait for approvals",
            Self::Empty => "the proposal changes nothing",
            Self::NoSuchMember => "no member has this name",
            Self::BadName => "the name is taken, empty or too long, or has control characters",
            Self::KeyInUse => "a key or data directory is in use, or was used before",
            Self::BadQuorum => "this number of members cannot tolerate this number of faults",
            Self::CrashOnly => "the change tolerates no faulty member, which the genesis does not allow",
            Self::BadAddress => "an address is too long or has control characters",
            Self::NotReady => {
                "the READY of the joining member is missing, belongs to another member, or is too old"
            }
            Self::RecoveredTooOften => {
                "the member has recovered too often: try again in an hour, or let an operator change its keys"
            }
            Self::NoSuchClient => "no client has this key",
            Self::StillOperator => "the key also belongs to an operator: remove the operator first",
            Self::TooFewOperators => "fewer operators would be left than must approve a change",
            Self::TooManyOperators => "the ledger would have too many operators",
            Self::RotatedTooOften => "a client can replace its key only once an hour: try again later",
            Self::NotNewestKey => "another key has replaced this one: sign with the client's newest key",
            Self::BadProof => "the signature of the new key does not verify",
            Self::TooManyOwnProposals => {
                "too many proposals of this operator wait for approvals: withdraw one of them first"
            }
            Self::BadTimeouts => {
                "the longest view timeout must be 1 s to 10 min, and at least twice the first timeout"
            }
            Self::NoSuchLease => "no client has a lease with this name",
            Self::WeakKey => "a new key is malformed or weak: its owner must make another one",
            Self::Role(refusal) => return refusal.fmt(f),
            Self::Contract(refusal) => return refusal.fmt(f),
        })
    }
}

fn name(reader: &mut Reader<'_>, what: &'static str) -> Result<String, LayoutError> {
    let text = std::str::from_utf8(reader.short()?).map_err(|_| LayoutError::Invalid(what))?;
    Ok(text.to_owned())
}

fn optional<T>(
    reader: &mut Reader<'_>,
    read: impl FnOnce(&mut Reader<'_>) -> Result<T, LayoutError>,
) -> Result<Option<T>, LayoutError> {
    match reader.u8()? {
        0 => Ok(None),
        1 => read(reader).map(Some),
        _ => Err(LayoutError::Invalid("option")),
    }
}

impl Joiner {
    /// The domain tag for `vote_proof` and `transport_proof`.
    pub const TAG: &'static str = "quorate/joiner/v1";

    /// The bytes that the vote key and the transport key each sign: tag ‖ ledger ‖ name ‖ vote ‖
    /// transport ‖ store.
    pub fn signed_bytes(&self, ledger: &LedgerId) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        writer.fixed(&ledger.0).short(self.name.as_bytes());
        writer.fixed(&self.vote.0).fixed(&self.transport.0).fixed(&self.store.0).finish()
    }

    fn write(&self, writer: &mut Writer) {
        writer.short(self.name.as_bytes()).fixed(&self.vote.0).fixed(&self.transport.0).fixed(&self.store.0);
        writer.short(self.peer.as_bytes()).short(self.api.as_bytes());
        writer.fixed(&self.vote_proof.0).fixed(&self.transport_proof.0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        Ok(Self {
            name: name(reader, "member name")?,
            vote: PublicKey(reader.array()?),
            transport: PublicKey(reader.array()?),
            store: StoreId(reader.array()?),
            peer: name(reader, "address")?,
            api: name(reader, "address")?,
            vote_proof: Signature(reader.array()?),
            transport_proof: Signature(reader.array()?),
        })
    }
}

impl Ready {
    /// The domain-separation tag that begins the signed bytes of a READY message.
    pub const TAG: &'static str = "quorate/ready/v1";

    /// The bytes that the vote key signs: tag ‖ ledger ‖ vote ‖ store ‖ height.
    pub fn signed_bytes(&self, ledger: &LedgerId) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        writer.fixed(&ledger.0).fixed(&self.vote.0).fixed(&self.store.0).u64(self.height.get()).finish()
    }

    fn write(&self, writer: &mut Writer) {
        writer.fixed(&self.vote.0).fixed(&self.store.0).u64(self.height.get()).fixed(&self.signature.0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        Ok(Self {
            vote: PublicKey(reader.array()?),
            store: StoreId(reader.array()?),
            height: Seq::new(reader.u64()?),
            signature: Signature(reader.array()?),
        })
    }
}

impl Change {
    fn write(&self, writer: &mut Writer) {
        match &self.remove {
            None => writer.u8(0),
            Some(name) => writer.u8(1).short(name.as_bytes()),
        };
        match &self.add {
            None => {
                writer.u8(0);
            }
            Some(joiner) => joiner.write(writer.u8(1)),
        }
        writer.u16(self.faults);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        Ok(Self {
            remove: optional(reader, |reader| name(reader, "member name"))?,
            add: optional(reader, Joiner::read)?,
            faults: reader.u16()?,
        })
    }
}

impl Governance {
    /// Encodes this request as a transaction payload.
    pub fn to_payload(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        let ready = |writer: &mut Writer, ready: &Option<Ready>| match ready {
            None => {
                writer.u8(0);
            }
            Some(ready) => ready.write(writer.u8(1)),
        };
        match self {
            Self::Propose { change, ready: with } => {
                change.write(writer.u8(1));
                ready(&mut writer, with);
            }
            Self::Approve { proposal, ready: with } => ready(writer.u8(2).fixed(&proposal.0), with),
            Self::Withdraw { proposal } => {
                writer.u8(3).fixed(&proposal.0);
            }
            Self::Recover { ready } => ready.write(writer.u8(4)),
        }
        writer.finish()
    }

    /// Decodes a transaction payload.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_payload(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let asked = match reader.u8()? {
            1 => Self::Propose {
                change: Change::read(&mut reader)?,
                ready: optional(&mut reader, Ready::read)?,
            },
            2 => Self::Approve {
                proposal: TransactionId(reader.array()?),
                ready: optional(&mut reader, Ready::read)?,
            },
            3 => Self::Withdraw { proposal: TransactionId(reader.array()?) },
            4 => Self::Recover { ready: Ready::read(&mut reader)? },
            _ => return Err(LayoutError::Invalid("kind of change")),
        };
        reader.end()?;
        Ok(asked)
    }

    /// Returns a `(key, signed bytes, signature)` tuple for each signature inside the payload. The
    /// result omits the sender's signature on the transaction, which is outside the payload.
    pub fn proofs(&self, ledger: &LedgerId) -> Vec<(PublicKey, Vec<u8>, Signature)> {
        let (add, ready) = match self {
            Self::Propose { change, ready } => (change.add.as_ref(), ready.as_ref()),
            Self::Approve { ready, .. } => (None, ready.as_ref()),
            Self::Withdraw { .. } => (None, None),
            Self::Recover { ready } => (None, Some(ready)),
        };
        let mut proofs = Vec::new();
        if let Some(joiner) = add {
            let bytes = joiner.signed_bytes(ledger);
            proofs.push((joiner.vote, bytes.clone(), joiner.vote_proof));
            proofs.push((joiner.transport, bytes, joiner.transport_proof));
        }
        proofs.extend(ready.map(|ready| (ready.vote, ready.signed_bytes(ledger), ready.signature)));
        proofs
    }
}

/// The state leaf for a proposed change that is waiting for approvals (G0).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The proposed change.
    pub change: Change,
    /// The operator that proposed the change.
    pub proposer: PublicKey,
    /// The last ledger time at which operators can approve the change.
    pub until: LedgerTime,
    /// The operators that have approved the change, sorted.
    pub approvals: Vec<PublicKey>,
}

impl Pending {
    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        self.change.write(&mut writer);
        writer.fixed(&self.proposer.0).u64(self.until.0).count(self.approvals.len());
        for operator in &self.approvals {
            writer.fixed(&operator.0);
        }
        writer.finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let change = Change::read(&mut reader)?;
        let proposer = PublicKey(reader.array()?);
        let until = LedgerTime(reader.u64()?);
        let count = reader.count(limits::MAX_GENESIS_KEYS, "approvals")?;
        let approvals = (0..count).map(|_| Ok(PublicKey(reader.array()?))).collect::<Result<_, _>>()?;
        reader.end()?;
        Ok(Self { change, proposer, until, approvals })
    }
}

/// A member with its addresses. For the initial members, `peer` and `api` start out empty. Their
/// addresses are in the genesis file instead.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Seat {
    /// The member.
    pub member: Member,
    /// The `host:port` of the QUIC endpoint. Peers identify the member by its transport key, not by
    /// this address.
    pub peer: String,
    /// The URL of the client API. Clients need not trust the server at this URL.
    pub api: String,
}

/// Proves which block ends an epoch and who the next epoch's members are (G2). The epoch's last
/// header contains the hash of the next member set. Clients and replicas read the initial members
/// from the genesis. They learn each later member set from a handover.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Handover {
    /// The last header of the epoch.
    pub header: Header,
    /// The certificate for `header`, made of CHECKPOINTs from a quorum of the epoch's members.
    pub certificate: BlockCertificate,
    /// The members of the next epoch.
    pub next: MemberSet,
}

/// The state leaf that lists the members of an epoch. The state keeps one such leaf for every
/// epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct MemberSet {
    /// The last block of the previous epoch. The members in `seats` vote on the slots after that
    /// block (G2).
    pub after: Seq,
    /// How many members may be Byzantine.
    pub faults: u16,
    /// The members with their addresses, by index.
    pub seats: Vec<Seat>,
}

impl MemberSet {
    /// The members listed in `genesis`, without their addresses. The result becomes part of the
    /// state, so it must be the same on all replicas. The addresses might not be the same: they do
    /// not affect the ledger id, so each replica's genesis file may list different ones.
    pub fn of_genesis(genesis: &Genesis) -> Self {
        let seat = |member: &GenesisMember| Seat {
            member: Member {
                name: member.name.clone(),
                vote: member.vote,
                transport: member.transport,
                store: None,
            },
            peer: String::new(),
            api: String::new(),
        };
        Self { after: Seq::ZERO, faults: genesis.faults, seats: genesis.members.iter().map(seat).collect() }
    }

    /// The [`Members`] of `epoch`, made from this set. A set does not say whether two members are a
    /// pair: add that with [`Members::with_standby`].
    ///
    /// # Errors
    /// If the members are too few to tolerate `self.faults` faults, or exceed the member limit.
    pub fn members(&self, ledger: LedgerId, epoch: Epoch) -> Result<Members, QuorumError> {
        let members = self.seats.iter().map(|seat| seat.member.clone()).collect();
        Ok(Members::new(ledger, epoch, self.faults, members)?.opened_after(self.after))
    }

    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.u64(self.after.get()).u16(self.faults).count(self.seats.len());
        for Seat { member, peer, api } in &self.seats {
            writer.short(member.name.as_bytes()).fixed(&member.vote.0).fixed(&member.transport.0);
            match &member.store {
                None => writer.u8(0),
                Some(store) => writer.u8(1).fixed(&store.0),
            };
            writer.short(peer.as_bytes()).short(api.as_bytes());
        }
        writer.finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let (after, faults) = (Seq::new(reader.u64()?), reader.u16()?);
        let count = reader.count(usize::from(limits::MAX_MEMBERS), "members")?;
        let mut seats = Vec::with_capacity(count);
        for _ in 0..count {
            let member = Member {
                name: name(&mut reader, "member name")?,
                vote: PublicKey(reader.array()?),
                transport: PublicKey(reader.array()?),
                store: optional(&mut reader, |reader| Ok(StoreId(reader.array()?)))?,
            };
            let (peer, api) = (name(&mut reader, "address")?, name(&mut reader, "address")?);
            seats.push(Seat { member, peer, api });
        }
        reader.end()?;
        Ok(Self { after, faults, seats })
    }
}

#[cfg(test)]
mod tests;
