//! Messages, blocks and log records for which a replica has recomputed all digests (M3).

use crate::hashed::{HashedBatch, HashedTransaction};
use crate::verify::Verified;
use quorate_types::{
    Block, BlockCertificate, CertifiedBlock, CheckpointProof, CommitCertificate, Digest, Epoch, Header,
    Message, NewView, Notice, PreparedCertificate, Proposal, Reservation, SignedStatement, StateLeaves,
    StateParts, StateSlice, View, ViewChange,
};
use std::sync::Arc;

/// A [`Message`] whose digests have been checked by hashing its contents again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CheckedMessage {
    /// A PRE-PREPARE with its batch.
    Proposal {
        /// The primary's PRE-PREPARE, which contains the digest of `batch`.
        pre_prepare: SignedStatement,
        /// The proposed batch.
        batch: Arc<HashedBatch>,
    },
    /// A PREPARE, COMMIT, ATTEST or CHECKPOINT.
    Vote(SignedStatement),
    /// A VIEW-CHANGE.
    ViewChange(Arc<ViewChange>),
    /// A NEW-VIEW.
    NewView(Arc<NewView>),
    /// The proof that a slot is committed.
    CommitCertificate(CommitCertificate),
    /// The certificate of a block or checkpoint, without the block.
    BlockCertificate(BlockCertificate),
    /// A batch that the replica has requested.
    Batch(Arc<HashedBatch>),
    /// A block with its certificate.
    Block(Arc<CheckedBlock>),
    /// Transactions that a peer forwards on behalf of its clients.
    Forward(Vec<HashedTransaction>),
    /// Two statements by the same signer. The protocol core decides whether they contradict each
    /// other.
    Evidence(Box<(SignedStatement, SignedStatement)>),
    /// A notice, which needs no signature.
    Notice(Notice),
    /// The hashes of the parts into which a state is split for transfer, with a block header and
    /// its certificate. The certificate proves the header, and the hashes combine to give the state
    /// root in that header.
    StateParts(Box<StateParts>),
    /// The keys and values of one part of a state. This crate does not check them, because the
    /// check needs the part's hash from an earlier `StateParts` message.
    StateLeaves(Box<StateLeaves>),
    /// A slice of one state part. This crate does not check the slice, because the check needs the
    /// part's hash from an earlier `StateParts` message.
    StateSlice(Box<StateSlice>),
}

impl CheckedMessage {
    /// Converts `self` back into a `Message` that can be sent to a peer.
    pub fn to_message(&self) -> Message {
        match self {
            Self::Proposal { pre_prepare, batch } => {
                Message::Proposal(Proposal { pre_prepare: pre_prepare.clone(), batch: batch.batch().clone() })
            }
            Self::Vote(signed) => Message::Vote(signed.clone()),
            Self::ViewChange(view_change) => Message::ViewChange(view_change.clone()),
            Self::NewView(new_view) => Message::NewView(new_view.clone()),
            Self::CommitCertificate(certificate) => Message::CommitCertificate(certificate.clone()),
            Self::BlockCertificate(certificate) => Message::BlockCertificate(certificate.clone()),
            Self::Batch(batch) => Message::Batch(batch.batch().clone()),
            Self::Block(block) => Message::Block(Arc::new(block.to_certified_block())),
            Self::Forward(transactions) => {
                Message::Forward(transactions.iter().map(|hashed| hashed.signed().clone()).collect())
            }
            Self::Evidence(pair) => Message::Evidence(pair.clone()),
            Self::Notice(notice) => Message::Notice(notice.clone()),
            Self::StateParts(state) => Message::StateParts(state.clone()),
            Self::StateLeaves(leaves) => Message::StateLeaves(leaves.clone()),
            Self::StateSlice(slice) => Message::StateSlice(slice.clone()),
        }
    }
}

impl Verified<CheckedMessage> {
    /// If the message is a [`CheckedMessage::Forward`], removes the transactions for which `keep`
    /// returns `false`. All other messages stay unchanged.
    #[must_use]
    pub fn retain_transactions(self, keep: impl FnMut(&HashedTransaction) -> bool) -> Self {
        match self.into_inner() {
            CheckedMessage::Forward(mut transactions) => {
                transactions.retain(keep);
                Self::derived(CheckedMessage::Forward(transactions))
            }
            other => Self::derived(other),
        }
    }

    /// If `self` is a `StateParts` message, returns its certificate as a separate message.
    pub fn state_certificate(&self) -> Option<Self> {
        match &**self {
            CheckedMessage::StateParts(state) => {
                Some(Self::derived(CheckedMessage::BlockCertificate(state.certificate.clone())))
            }
            _ => None,
        }
    }
}

/// A [`CertifiedBlock`] that has been checked by hashing its header and its batch again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CheckedBlock {
    /// The block's header.
    pub header: Header,
    /// The hash of the header.
    pub header_hash: Digest,
    /// The block's batch; `None` for the null batch.
    pub batch: Option<Arc<HashedBatch>>,
    /// If `certificate` is for a later block, the chain of headers that links this block to it:
    /// from the next block's header up to and including the certified header (M8).
    pub links: Vec<Header>,
    /// The certificate of the last header in `links`, or of this block if `links` is empty.
    pub certificate: BlockCertificate,
}

impl CheckedBlock {
    /// Returns `certificate` if it certifies this block directly, or `None` if it certifies a later
    /// block.
    pub fn own_certificate(&self) -> Option<&BlockCertificate> {
        Some(&self.certificate).filter(|certificate| certificate.height == self.header.height)
    }

    /// Converts `self` back into a `CertifiedBlock` that can be sent to a peer.
    pub fn to_certified_block(&self) -> CertifiedBlock {
        CertifiedBlock {
            block: Block {
                header: self.header.clone(),
                batch: self.batch.as_ref().map(|batch| batch.batch().clone()),
            },
            links: self.links.clone(),
            certificate: self.certificate.clone(),
        }
    }
}

/// A [`Record`](quorate_types::Record) whose digests have been checked by hashing its contents
/// again. Its variants mean the same as those of `Record`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CheckedRecord {
    /// The replica's epoch, view and checkpoints when this log began.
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
    /// An accepted proposal with its batch.
    Proposal {
        /// The primary's PRE-PREPARE, which contains the digest of `batch`.
        pre_prepare: SignedStatement,
        /// The proposed batch.
        batch: Arc<HashedBatch>,
    },
    /// A batch that the replica received on its own, not together with a PRE-PREPARE.
    Batch(Arc<HashedBatch>),
    /// The replica's own vote.
    Vote(SignedStatement),
    /// A prepared certificate.
    Prepared(PreparedCertificate),
    /// A commit certificate.
    Committed(CommitCertificate),
    /// A block that the replica has received with its certificate.
    Block(Arc<CheckedBlock>),
    /// The replica's own VIEW-CHANGE.
    ViewChange(Arc<ViewChange>),
    /// An accepted NEW-VIEW.
    NewView(Arc<NewView>),
    /// The certificate of a new stable checkpoint.
    StableCheckpoint(BlockCertificate),
    /// The certificate of a new local checkpoint.
    LocalCheckpoint(BlockCertificate),
    /// A reservation of slots. For these slots, the replica may send its PRE-PREPAREs and PREPAREs
    /// before they are durable in its log (D7).
    Reserved(Reservation),
}
