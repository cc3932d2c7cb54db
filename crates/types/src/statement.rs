//! Statements: the signed votes of members, in a fixed layout (M1).
//!
//! To add a kind of statement, give it a variant, a tag and a layout in this file. Then add a test
//! scenario, add a row to table D of `docs/internals/protocol.md`, and update the following files under
//! `crates`:
//! - `crypto/src/attested.rs`: verification
//! - `codec/src/caps.rs`: maximum length
//! - `pbft/src/safety_rules.rs`: what the statement must not contradict
//! - `pbft/src/recovery/restart.rs`: how the statement is restored after a restart
//! - `simulator/src/checkers/auditor.rs`, `durability.rs`: checks

use crate::bytes::{Digest, LedgerId, Signature};
use crate::ids::{Epoch, ReplicaId, Seq, View};
use crate::layout::Writer;
use bincode::{Decode, Encode};

/// A vote that a member signs (M1). Members sign one more kind of statement, the READ-MARK, when
/// they answer reads. A READ-MARK is not a vote, so `quorate-proof` defines it separately.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum Statement {
    /// The primary proposes a batch. The proposal is also the primary's vote (N1).
    PrePrepare {
        /// The primary's view.
        view: View,
        /// The slot of the batch.
        seq: Seq,
        /// The digest of the batch.
        digest: Digest,
    },
    /// A backup accepts a proposal (N3).
    Prepare {
        /// The view of the proposal.
        view: View,
        /// The slot of the batch.
        seq: Seq,
        /// The digest of the batch.
        digest: Digest,
    },
    /// The signer declares that it holds a prepared certificate for the batch in this slot (N6).
    Commit {
        /// The view of the certificate.
        view: View,
        /// The slot of the batch.
        seq: Seq,
        /// The digest of the batch.
        digest: Digest,
    },
    /// A member has executed block `seq`, and the resulting header has the hash `header` (N9, M8).
    Attest {
        /// The height of the block.
        seq: Seq,
        /// The hash of the block's header.
        header: Digest,
    },
    /// The signer declares that it has enough data on disk to restore the state after block `seq`
    /// (K1).
    Checkpoint {
        /// The height of the block.
        seq: Seq,
        /// The hash of the block's header.
        header: Digest,
    },
    /// The signer asks to move to `view`, and no longer takes part in any lower view (V2).
    ViewChange {
        /// The view that the member wants to move to.
        view: View,
        /// The member's stable checkpoint.
        stable_checkpoint: Seq,
        /// The hash of the proof that the checkpoint is stable. `docs/reference/formats.md` calls this hash
        /// H(C).
        checkpoint_proof: Digest,
        /// The hash of the member's prepared certificates for slots above `stable_checkpoint`.
        /// `docs/reference/formats.md` calls this hash H(P).
        prepared: Digest,
    },
    /// The new primary begins its view (V7).
    NewView {
        /// The new view.
        view: View,
        /// The sender and digest of each VIEW-CHANGE on which the new view is based, sorted by
        /// sender. Their number is exactly the quorum size q.
        chosen: Vec<(ReplicaId, Digest)>,
        /// The highest stable checkpoint among the VIEW-CHANGEs in `chosen`.
        min: Seq,
        /// The digests of the batches that the new primary proposes first, one for each slot from
        /// `min + 1` on. `docs/internals/protocol.md` calls this list O.
        proposals: Vec<Digest>,
    },
}

/// The kind of a statement, without its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum StatementKind {
    /// PRE-PREPARE.
    PrePrepare,
    /// PREPARE.
    Prepare,
    /// COMMIT.
    Commit,
    /// ATTEST.
    Attest,
    /// CHECKPOINT.
    Checkpoint,
    /// VIEW-CHANGE.
    ViewChange,
    /// NEW-VIEW.
    NewView,
}

impl StatementKind {
    /// Every kind, in the order of the variants of [`Statement`].
    pub const ALL: [StatementKind; 7] = [
        Self::PrePrepare,
        Self::Prepare,
        Self::Commit,
        Self::Attest,
        Self::Checkpoint,
        Self::ViewChange,
        Self::NewView,
    ];

    /// The domain tag at the start of the signed bytes. A zero byte follows the tag.
    pub const fn tag(self) -> &'static str {
        match self {
            Self::PrePrepare => "quorate/pre-prepare/v1",
            Self::Prepare => "quorate/prepare/v1",
            Self::Commit => "quorate/commit/v1",
            Self::Attest => "quorate/attest/v1",
            Self::Checkpoint => "quorate/checkpoint/v1",
            Self::ViewChange => "quorate/view-change/v1",
            Self::NewView => "quorate/new-view/v1",
        }
    }
}

impl Statement {
    /// The kind of this statement.
    pub fn kind(&self) -> StatementKind {
        match self {
            Self::PrePrepare { .. } => StatementKind::PrePrepare,
            Self::Prepare { .. } => StatementKind::Prepare,
            Self::Commit { .. } => StatementKind::Commit,
            Self::Attest { .. } => StatementKind::Attest,
            Self::Checkpoint { .. } => StatementKind::Checkpoint,
            Self::ViewChange { .. } => StatementKind::ViewChange,
            Self::NewView { .. } => StatementKind::NewView,
        }
    }

    /// The view of the statement. `None` for ATTEST and CHECKPOINT, which have no view.
    pub fn view(&self) -> Option<View> {
        match self {
            Self::PrePrepare { view, .. }
            | Self::Prepare { view, .. }
            | Self::Commit { view, .. }
            | Self::ViewChange { view, .. }
            | Self::NewView { view, .. } => Some(*view),
            Self::Attest { .. } | Self::Checkpoint { .. } => None,
        }
    }

    /// The slot of the statement. `None` for VIEW-CHANGE and NEW-VIEW, which concern many slots.
    pub fn seq(&self) -> Option<Seq> {
        match self {
            Self::PrePrepare { seq, .. }
            | Self::Prepare { seq, .. }
            | Self::Commit { seq, .. }
            | Self::Attest { seq, .. }
            | Self::Checkpoint { seq, .. } => Some(*seq),
            Self::ViewChange { .. } | Self::NewView { .. } => None,
        }
    }

    /// The signed bytes: domain tag ‖ 0 ‖ ledger id ‖ epoch ‖ fields (M1, docs/reference/formats.md).
    pub fn signed_bytes(&self, ledger: &LedgerId, epoch: Epoch) -> Vec<u8> {
        let mut writer = Writer::tagged(self.kind().tag());
        writer.fixed(&ledger.0);
        writer.u64(epoch.get());
        match self {
            Self::PrePrepare { view, seq, digest }
            | Self::Prepare { view, seq, digest }
            | Self::Commit { view, seq, digest } => {
                writer.u64(view.get()).u64(seq.get()).fixed(&digest.0);
            }
            Self::Attest { seq, header } | Self::Checkpoint { seq, header } => {
                writer.u64(seq.get()).fixed(&header.0);
            }
            Self::ViewChange { view, stable_checkpoint, checkpoint_proof, prepared } => {
                writer
                    .u64(view.get())
                    .u64(stable_checkpoint.get())
                    .fixed(&checkpoint_proof.0)
                    .fixed(&prepared.0);
            }
            Self::NewView { view, chosen, min, proposals } => {
                writer.u64(view.get()).count(chosen.len());
                for (sender, digest) in chosen {
                    writer.u16(sender.get()).fixed(&digest.0);
                }
                writer.u64(min.get()).count(proposals.len());
                for digest in proposals {
                    writer.fixed(&digest.0);
                }
            }
        }
        writer.finish()
    }
}

/// A statement with its signature.
///
/// A receiver verifies the signature with the vote key of `signer`. A valid signature proves that
/// the statement comes from `signer`, no matter who relayed it (M3).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct SignedStatement {
    /// The epoch in which the statement was made. It is part of the signed bytes.
    pub epoch: Epoch,
    /// The member that signed.
    pub signer: ReplicaId,
    /// The signed statement.
    pub statement: Statement,
    /// The signer's signature.
    pub signature: Signature,
}

#[cfg(test)]
mod tests;
