//! Records of the write-ahead log. After a restart, a replica needs these records before it may
//! vote again (protocol section D). The table in section D of `docs/internals/protocol.md` lists the records
//! that each message requires. Below, a note such as (table D: COMMIT) means that the replica must
//! log the record in order to send a COMMIT.

use crate::header::{BlockCertificate, CertifiedBlock};
use crate::ids::{Epoch, Seq, View};
use crate::message::{
    CheckpointProof, CommitCertificate, NewView, PreparedCertificate, Proposal, ViewChange,
};
use crate::statement::{SignedStatement, Statement};
use crate::transaction::Batch;
use bincode::{Decode, Encode};
use std::sync::Arc;

/// A reservation of slots in one view (D7). In a reserved slot, a replica may send a PRE-PREPARE or
/// PREPARE before that statement is durable.
///
/// A crash can therefore make the replica forget a statement that peers have already received. A
/// new statement for the same slot could contradict the forgotten one. So after a restart, the
/// replica signs no new PRE-PREPARE or PREPARE for a reserved slot. It only resends the statements
/// that it finds in its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Reservation {
    /// The epoch of the reserved statements.
    pub epoch: Epoch,
    /// The view of the reserved statements.
    pub view: View,
    /// The highest reserved slot.
    pub up_to: Seq,
}

impl Reservation {
    /// Whether the reservation includes slot `seq` of `view`.
    pub fn reaches(&self, view: View, seq: Seq) -> bool {
        view == self.view && seq <= self.up_to
    }

    /// Whether this reservation allows the replica to send `signed` before that statement is
    /// durable. The reservation itself must already be durable.
    pub fn covers(&self, signed: &SignedStatement) -> bool {
        match signed.statement {
            Statement::PrePrepare { view, seq, .. } | Statement::Prepare { view, seq, .. } => {
                signed.epoch == self.epoch && self.reaches(view, seq)
            }
            _ => false,
        }
    }
}

/// One record of the log. The first record of a log is a [`Record::Anchor`]. The records show, in
/// order, what the replica has signed and accepted. They keep the replica from contradicting itself
/// after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Record {
    /// The replica's epoch, view and checkpoints when the log was created or compacted.
    Anchor {
        /// The replica's epoch.
        epoch: Epoch,
        /// The replica's view.
        view: View,
        /// Whether the replica was voting in `view`. If not, it was waiting for that view's
        /// NEW-VIEW.
        active: bool,
        /// The proof of the stable checkpoint.
        stable_checkpoint: CheckpointProof,
        /// The proof of the local checkpoint.
        local_checkpoint: CheckpointProof,
    },
    /// A proposal that the replica has accepted or made itself, including the batch (table D:
    /// PRE-PREPARE, PREPARE).
    Proposal(Proposal),
    /// A batch that the replica has received without its proposal (V9, N8).
    Batch(Arc<Batch>),
    /// The replica's own PREPARE, COMMIT or CHECKPOINT. If a peer lacks the vote, the replica sends
    /// exactly these bytes again (D2).
    Vote(SignedStatement),
    /// The prepared certificate of a slot (table D: COMMIT).
    Prepared(PreparedCertificate),
    /// The commit certificate for a slot that has no prepared certificate in the log (N7, N8).
    Committed(CommitCertificate),
    /// A block that the replica has received with its certificate (N8, T1).
    Block(Arc<CertifiedBlock>),
    /// The replica's own VIEW-CHANGE. By sending it, the replica leaves all lower views and stops
    /// voting until the next NEW-VIEW (table D).
    ViewChange(Arc<ViewChange>),
    /// An accepted NEW-VIEW with the VIEW-CHANGEs that it names. After logging this record, the
    /// replica votes in the new view (table D).
    NewView(Arc<NewView>),
    /// The certificate of a checkpoint. This checkpoint becomes the stable checkpoint (K2).
    StableCheckpoint(BlockCertificate),
    /// The certificate of a block whose state the replica can restore from its disk. This block
    /// becomes the local checkpoint, and the log may drop older records (K3).
    LocalCheckpoint(BlockCertificate),
    /// A reservation, which lets the replica send PRE-PREPAREs and PREPAREs before they are durable
    /// (D7).
    Reserved(Reservation),
}
