//! Messages between replicas: signed statements and their supporting data (M1), certificates,
//! batches, and notices (M2).

use crate::bytes::{Digest, LedgerId, Signature};
use crate::header::{BlockCertificate, CertifiedBlock, Header};
use crate::ids::{Epoch, ReplicaId, Seq, View};
use crate::layout::Writer;
use crate::notice::Notice;
use crate::state::StatePart;
use crate::statement::{SignedStatement, Statement};
use crate::transaction::{Batch, SignedTransaction};
use bincode::{Decode, Encode};
use std::sync::Arc;

/// A PRE-PREPARE with its batch. A `Proposal` never carries the null batch, because a primary can
/// propose the null batch only in a NEW-VIEW (V7).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Proposal {
    /// The primary's signed statement.
    pub pre_prepare: SignedStatement,
    /// The proposed batch.
    pub batch: Arc<Batch>,
}

/// Proves that a slot is prepared (N5). Contains the primary's signature on the PRE-PREPARE, and
/// PREPARE signatures from q−1 distinct backups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct PreparedCertificate {
    /// The epoch in which the PRE-PREPARE and the PREPAREs were signed.
    pub epoch: Epoch,
    /// The view in which the PRE-PREPARE and the PREPAREs were signed.
    pub view: View,
    /// The prepared slot.
    pub seq: Seq,
    /// The digest of the slot's batch.
    pub digest: Digest,
    /// The primary's signature on the PRE-PREPARE.
    pub proposal: Signature,
    /// The signatures on the PREPARE, sorted by signer.
    pub prepares: Vec<(ReplicaId, Signature)>,
}

/// Proves that a batch is committed in a slot (N8). Contains COMMIT signatures from q distinct
/// members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct CommitCertificate {
    /// The epoch in which the COMMITs were signed.
    pub epoch: Epoch,
    /// The view in which the COMMITs were signed.
    pub view: View,
    /// The committed slot.
    pub seq: Seq,
    /// The digest of the slot's batch.
    pub digest: Digest,
    /// The signatures on the COMMIT, sorted by signer.
    pub commits: Vec<(ReplicaId, Signature)>,
}

/// Proves a checkpoint. A VIEW-CHANGE carries such a proof for its sender's stable checkpoint.
/// `docs/internals/protocol.md` calls that proof C (V2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum CheckpointProof {
    /// The checkpoint is block 0, which needs no proof.
    Genesis,
    /// A quorum has signed a CHECKPOINT for the block (K2).
    Checkpoint(BlockCertificate),
    /// The current epoch has no stable checkpoint yet, so the last block of the previous epoch
    /// serves as one. The value is that block's height. The proof omits the block's certificate,
    /// because every member of the current epoch already received it in the handover (G2).
    Opening(Seq),
}

/// A VIEW-CHANGE with its supporting certificates. The signed statement contains only the hashes of
/// the certificates, not the certificates themselves (V2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ViewChange {
    /// The signed statement, which contains the hashes of the other two fields.
    pub statement: SignedStatement,
    /// The proof of the sender's stable checkpoint (the set C in PBFT).
    pub checkpoint_proof: CheckpointProof,
    /// The sender's prepared certificates for slots above the stable checkpoint (the set P in
    /// PBFT), one per slot and sorted by slot. If a slot was prepared in several views, the list
    /// has the certificate of the highest view.
    pub prepared: Vec<PreparedCertificate>,
}

/// A NEW-VIEW (V7).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct NewView {
    /// The new primary's signed statement.
    pub statement: SignedStatement,
    /// The new primary's signatures on the PRE-PREPAREs that begin the view, in slot order. The
    /// corresponding batch digests are in the `proposals` field of `statement`.
    pub proposals: Vec<Signature>,
    /// The VIEW-CHANGEs that `statement` refers to. The sender fills this list only if the receiver
    /// lacks some of those VIEW-CHANGEs.
    pub view_changes: Vec<Arc<ViewChange>>,
}

/// Lists the parts that make up a certified state (T2). Contains a block's header and certificate,
/// and one hash for each part of the resulting state.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct StateParts {
    /// The header of the block.
    pub header: Header,
    /// A quorum's signatures on `header`. The certificate of a later block is not enough.
    pub certificate: BlockCertificate,
    /// All subtrees of the state tree at one depth, in order. The number of subtrees is a power of
    /// two. Their hashes combine into the state root in `header`.
    pub parts: Vec<StatePart>,
}

/// The keys and values in one part of a state (T2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct StateLeaves {
    /// The height of the last block applied to the state.
    pub height: Seq,
    /// The part's index in [`StateParts::parts`].
    pub index: u32,
    /// The keys with their values.
    pub leaves: Vec<(Vec<u8>, Vec<u8>)>,
}

impl StateLeaves {
    /// Set in `index` to say that the requested part is too large to send in one message. See
    /// [`StateLeaves::too_large`].
    const TOO_LARGE: u32 = 1 << 31;

    /// Creates a reply saying that part `index` is too large for one network frame. The receiver
    /// should request the part in slices instead. The reply is a `StateLeaves` with the top bit of
    /// `index` set. An older replica, which does not support slices, reads this as the index of a
    /// part that it never requested. So it ignores the reply.
    pub fn too_large(height: Seq, index: u32) -> Self {
        Self { height, index: index | Self::TOO_LARGE, leaves: Vec::new() }
    }

    /// Returns the index of the oversized part if [`StateLeaves::too_large`] created this reply.
    pub fn too_large_part(&self) -> Option<u32> {
        (self.index & Self::TOO_LARGE != 0 && self.leaves.is_empty()).then_some(self.index & !Self::TOO_LARGE)
    }
}

/// A piece of the state for a state transfer (T2). The state tree is divided into parts. A slice is
/// a subtree of one part, with a Merkle proof that the subtree belongs to that part.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct StateSlice {
    /// The height of the last block applied to the state.
    pub height: Seq,
    /// The part's index in [`StateParts::parts`].
    pub index: u32,
    /// The lowest key hash that the subtree covers.
    pub from: Digest,
    /// The sibling hashes on the path from the part's root to the subtree, from top to bottom.
    pub siblings: Vec<Digest>,
    /// All keys of the subtree with their values.
    pub leaves: Vec<(Vec<u8>, Vec<u8>)>,
}

impl StateSlice {
    /// The greatest depth of a subtree, which is the number of bits in a key hash.
    pub const MAX_DEPTH: usize = 256;
}

/// A message from one replica to another. Each connection begins with a preface that identifies the
/// wire format and the ledger. The messages come after the preface.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Message {
    /// A PRE-PREPARE with its batch.
    Proposal(Proposal),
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
    /// A batch that the receiver requested (V9).
    Batch(Arc<Batch>),
    /// A block with its certificate (T1).
    Block(Arc<CertifiedBlock>),
    /// Client transactions that a replica forwards from its request pool (C2).
    Forward(Vec<SignedTransaction>),
    /// Two contradictory statements from the same signer. They prove to every receiver that the
    /// signer is faulty (V1).
    Evidence(Box<(SignedStatement, SignedStatement)>),
    /// A notice, which is not signed.
    Notice(Notice),
    /// The list of parts that make up a certified state.
    StateParts(Box<StateParts>),
    /// The keys and values of one part of a state.
    StateLeaves(Box<StateLeaves>),
    /// One slice of a state part. Replicas send slices only on request.
    StateSlice(Box<StateSlice>),
}

impl Message {
    /// Calls `visit` with each signature that a receiver must verify: those on the transactions, in
    /// the certificates, and on the message itself. Callers use this method to estimate the cost of
    /// verifying the message.
    pub fn for_each_signature(&self, mut visit: impl FnMut(&Signature)) {
        match self {
            Self::Proposal(proposal) => {
                visit(&proposal.pre_prepare.signature);
                of_clients(&proposal.batch.transactions, &mut visit);
            }
            Self::Batch(batch) => of_clients(&batch.transactions, &mut visit),
            Self::Forward(transactions) => of_clients(transactions, &mut visit),
            Self::Block(block) => {
                block.block.batch.iter().for_each(|batch| of_clients(&batch.transactions, &mut visit));
                of_members(&block.certificate.signatures, &mut visit);
            }
            Self::ViewChange(view_change) => view_change.for_each_signature(&mut visit),
            Self::NewView(new_view) => {
                visit(&new_view.statement.signature);
                new_view.proposals.iter().for_each(&mut visit);
                new_view.view_changes.iter().for_each(|named| named.for_each_signature(&mut visit));
            }
            Self::CommitCertificate(certificate) => of_members(&certificate.commits, &mut visit),
            Self::BlockCertificate(certificate) => of_members(&certificate.signatures, &mut visit),
            Self::Evidence(pair) => {
                [&pair.0, &pair.1].into_iter().for_each(|signed| visit(&signed.signature))
            }
            Self::Vote(signed) => visit(&signed.signature),
            Self::StateParts(state) => of_members(&state.certificate.signatures, &mut visit),
            // One notice, HELLO-REPLY, does contain signatures. Skip them: they are too few to
            // affect the estimated cost of verification.
            Self::Notice(_) | Self::StateLeaves(_) | Self::StateSlice(_) => {}
        }
    }
}

fn of_clients(transactions: &[SignedTransaction], visit: &mut impl FnMut(&Signature)) {
    transactions.iter().for_each(|signed| visit(&signed.signature));
}

fn of_members(signatures: &[(ReplicaId, Signature)], visit: &mut impl FnMut(&Signature)) {
    signatures.iter().for_each(|(_, signature)| visit(signature));
}

impl ViewChange {
    fn for_each_signature(&self, visit: &mut impl FnMut(&Signature)) {
        visit(&self.statement.signature);
        if let CheckpointProof::Checkpoint(certificate) = &self.checkpoint_proof {
            of_members(&certificate.signatures, visit);
        }
        for certificate in &self.prepared {
            visit(&certificate.proposal);
            of_members(&certificate.prepares, visit);
        }
    }
}

impl PreparedCertificate {
    /// The PRE-PREPARE that the signature in `self.proposal` covers.
    pub fn pre_prepare(&self) -> Statement {
        Statement::PrePrepare { view: self.view, seq: self.seq, digest: self.digest }
    }

    /// The statement that each backup in `prepares` signed.
    pub fn prepare(&self) -> Statement {
        Statement::Prepare { view: self.view, seq: self.seq, digest: self.digest }
    }

    fn write(&self, writer: &mut Writer) {
        writer.u64(self.epoch.get()).u64(self.view.get()).u64(self.seq.get()).fixed(&self.digest.0);
        writer.fixed(&self.proposal.0);
        write_signatures(writer, &self.prepares);
    }
}

impl CommitCertificate {
    /// The statement that each member in `commits` signed.
    pub fn commit(&self) -> Statement {
        Statement::Commit { view: self.view, seq: self.seq, digest: self.digest }
    }
}

fn write_signatures(writer: &mut Writer, signatures: &[(ReplicaId, Signature)]) {
    writer.count(signatures.len());
    for (signer, signature) in signatures {
        writer.u16(signer.get()).fixed(&signature.0);
    }
}

impl CheckpointProof {
    /// The domain separation tag for hashing this proof. A VIEW-CHANGE contains the hash (V2),
    /// which `docs/reference/formats.md` calls H(C).
    pub const TAG: &'static str = "quorate/base-proof/v1";

    /// The encoding of this proof. A VIEW-CHANGE contains the hash of these bytes, which
    /// `docs/reference/formats.md` calls H(C).
    pub fn hashed_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        match self {
            Self::Genesis => {
                writer.u8(0);
            }
            Self::Checkpoint(certificate) => {
                writer.u8(1).u64(certificate.epoch.get()).u64(certificate.height.get());
                writer.fixed(&certificate.header.0).u8(match certificate.kind {
                    crate::CertificateKind::Attest => 0,
                    crate::CertificateKind::Checkpoint => 1,
                });
                write_signatures(&mut writer, &certificate.signatures);
            }
            Self::Opening(after) => {
                writer.u8(2).u64(after.get());
            }
        }
        writer.finish()
    }

    /// The height of the checkpoint.
    pub fn height(&self) -> Seq {
        match self {
            Self::Genesis => Seq::ZERO,
            Self::Checkpoint(certificate) => certificate.height,
            Self::Opening(after) => *after,
        }
    }
}

impl ViewChange {
    /// The domain separation tag for hashing the prepared certificates of a VIEW-CHANGE (V2).
    /// `docs/reference/formats.md` calls this hash H(P).
    pub const PREPARED_TAG: &'static str = "quorate/prepared-set/v1";
    /// The domain separation tag for the digest that identifies a VIEW-CHANGE in a NEW-VIEW.
    pub const DIGEST_TAG: &'static str = "quorate/view-change-digest/v1";

    /// The encoding of `prepared`. A VIEW-CHANGE contains the hash of these bytes, which
    /// `docs/reference/formats.md` calls H(P).
    pub fn prepared_bytes(prepared: &[PreparedCertificate]) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::PREPARED_TAG);
        writer.count(prepared.len());
        for certificate in prepared {
            certificate.write(&mut writer);
        }
        writer.finish()
    }

    /// The bytes that are hashed to identify this VIEW-CHANGE in a NEW-VIEW. The bytes include the
    /// signed statement. `checkpoint_proof` and `prepared` are left out, because the statement
    /// already contains their hashes.
    pub fn digest_bytes(&self, ledger: &LedgerId) -> Vec<u8> {
        Writer::tagged(Self::DIGEST_TAG)
            .u16(self.statement.signer.get())
            .long(&self.statement.statement.signed_bytes(ledger, self.statement.epoch))
            .finish()
    }

    /// The view that the sender wants to move to.
    pub fn view(&self) -> View {
        self.statement.statement.view().unwrap_or(View::ZERO)
    }
}

impl NewView {
    /// The view that begins with this message.
    pub fn view(&self) -> View {
        self.statement.statement.view().unwrap_or(View::ZERO)
    }
}
