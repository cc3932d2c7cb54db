//! The member set of an epoch (Q1, M7).

use crate::bytes::{Digest, LedgerId, PublicKey, StoreId};
use crate::header::BlockCertificate;
use crate::ids::{Epoch, ReplicaId, Seq, View};
use crate::layout::Writer;
use crate::message::CheckpointProof;
use crate::quorum::{QuorumError, Quorums};
use bincode::{Decode, Encode};

/// A member of an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Member {
    /// The member's human-readable name, which is unique within the epoch.
    pub name: String,
    /// The key that verifies the member's statements.
    pub vote: PublicKey,
    /// The key that identifies the member's QUIC endpoint.
    pub transport: PublicKey,
    /// The id of the member's data directory. The member may vote only while it uses that
    /// directory. The field is `None` for the initial members, who must use a directory created by
    /// `quorate node init` (L2).
    pub store: Option<StoreId>,
}

/// The members of one epoch of one ledger.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Members {
    ledger: LedgerId,
    epoch: Epoch,
    /// The last block of the previous epoch. The members vote on the slots after that block (G2).
    after: Seq,
    /// The certificate for the previous epoch's last block. Present only if this member set was
    /// read from a handover.
    closing: Option<BlockCertificate>,
    /// The sizes for these members in a ledger without `standby`.
    quorums: Quorums,
    has_standby: bool,
    members: Vec<Member>,
}

impl Members {
    /// The domain tag of the member set's hash (M7).
    pub const TAG: &'static str = "quorate/members/v1";

    /// Creates the member set for `epoch`, tolerating up to `faults` Byzantine members.
    ///
    /// # Errors
    /// If `members` has too few entries to tolerate `faults` faults, or exceeds the member limit.
    pub fn new(
        ledger: LedgerId,
        epoch: Epoch,
        faults: u16,
        members: Vec<Member>,
    ) -> Result<Self, QuorumError> {
        let n = u16::try_from(members.len()).unwrap_or(u16::MAX);
        Ok(Self {
            ledger,
            epoch,
            after: Seq::ZERO,
            closing: None,
            quorums: Quorums::declared(n, faults)?,
            has_standby: false,
            members,
        })
    }

    /// Records `after` as the previous epoch's last block. The members vote on the slots above
    /// `after` (G2).
    #[must_use]
    pub fn opened_after(self, after: Seq) -> Self {
        Self { after, ..self }
    }

    /// Records whether the ledger's genesis sets `standby`. If it does, two members are a pair (P1).
    #[must_use]
    pub fn with_standby(self, has_standby: bool) -> Self {
        Self { has_standby, ..self }
    }

    /// Whether the ledger's genesis sets `standby`.
    pub fn has_standby(&self) -> bool {
        self.has_standby
    }

    /// Whether the members are a primary and a standby (P1).
    pub fn is_pair(&self) -> bool {
        self.has_standby && self.count() == 2
    }

    /// The standby, if the members are a pair.
    pub fn standby(&self) -> Option<ReplicaId> {
        self.is_pair().then(|| ReplicaId::new(1 - self.primary_index(View::ZERO)))
    }

    /// Whether the signature of member `id` counts towards a quorum. Only a standby's does not (P2).
    pub fn counts(&self, id: ReplicaId) -> bool {
        self.standby() != Some(id)
    }

    /// The ledger that the members run.
    pub fn ledger(&self) -> &LedgerId {
        &self.ledger
    }

    /// The epoch that this member set belongs to.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Records `closing` as the certificate for the previous epoch's last block.
    #[must_use]
    pub fn opened_with(self, closing: BlockCertificate) -> Self {
        Self { closing: Some(closing), ..self }
    }

    /// The certificate for the previous epoch's last block, if known.
    pub fn closing(&self) -> Option<&BlockCertificate> {
        self.closing.as_ref()
    }

    /// The header hash of the previous epoch's last block, if known.
    pub fn after_header(&self) -> Option<Digest> {
        self.closing.as_ref().map(|certificate| certificate.header)
    }

    /// The last block of the previous epoch; zero in epoch 0 (G2).
    pub fn after(&self) -> Seq {
        self.after
    }

    /// The proof of the epoch's first stable checkpoint. In epoch 0, that checkpoint is block 0. In
    /// later epochs, it is the previous epoch's last block.
    pub fn opening(&self) -> CheckpointProof {
        if self.epoch == Epoch::ZERO {
            CheckpointProof::Genesis
        } else {
            CheckpointProof::Opening(self.after)
        }
    }

    /// The quorum sizes of the epoch.
    pub fn quorums(&self) -> Quorums {
        if self.is_pair() { Quorums::pair() } else { self.quorums }
    }

    /// The number of members.
    pub fn count(&self) -> u16 {
        self.quorums.members()
    }

    /// The member at index `id`, if there is one.
    pub fn get(&self, id: ReplicaId) -> Option<&Member> {
        self.members.get(id.index())
    }

    /// Each member with its index, in order.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, &Member)> {
        ReplicaId::all(self.count()).zip(&self.members)
    }

    /// The member whose transport key is `key`.
    pub fn by_transport_key(&self, key: &PublicKey) -> Option<ReplicaId> {
        self.iter().find(|(_, member)| member.transport == *key).map(|(id, _)| id)
    }

    /// The member whose vote key is `key`.
    pub fn by_vote_key(&self, key: &PublicKey) -> Option<ReplicaId> {
        self.iter().find(|(_, member)| member.vote == *key).map(|(id, _)| id)
    }

    /// The primary of a view, which is the member with index `(epoch + view) mod n`. See section N
    /// of `docs/internals/protocol.md`. A pair's primary is always its first member (P2).
    pub fn primary(&self, view: View) -> ReplicaId {
        ReplicaId::new(self.primary_index(view))
    }

    fn primary_index(&self, view: View) -> u16 {
        if self.is_pair() {
            return 0;
        }
        let n = u64::from(self.count());
        let index = (self.epoch.get() % n + view.get() % n) % n;
        u16::try_from(index).expect("the index must be below the number of members")
    }

    /// The bytes that are hashed into a header's `members_hash` (M7): ledger, epoch, f, n, then
    /// each member with its keys and its store id.
    pub fn hashed_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        writer.fixed(&self.ledger.0).u64(self.epoch.get()).u16(self.quorums.faults()).u16(self.count());
        for member in &self.members {
            writer.short(member.name.as_bytes()).fixed(&member.vote.0).fixed(&member.transport.0);
            match &member.store {
                None => writer.u8(0),
                Some(store) => writer.u8(1).fixed(&store.0),
            };
        }
        writer.finish()
    }
}
