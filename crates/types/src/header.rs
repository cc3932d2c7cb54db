//! Block headers, certificates and certified blocks (M7, M8).

use crate::bytes::{Digest, LedgerId, Signature};
use crate::ids::{Epoch, ReplicaId, Seq};
use crate::layout::Writer;
use crate::statement::Statement;
use crate::time::LedgerTime;
use crate::transaction::Batch;
use bincode::{Decode, Encode};
use std::sync::Arc;

/// The header of an executed block (M7). A header has no view, since different members can commit
/// the same slot in different views.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Header {
    /// The ledger that the block belongs to.
    pub ledger: LedgerId,
    /// The epoch whose members ordered the block.
    pub epoch: Epoch,
    /// The block's position in the chain, which equals the sequence number of its slot. Block 0 is
    /// the genesis.
    pub height: Seq,
    /// The hash of the previous header; zero for block 0.
    pub parent: Digest,
    /// The time of this block: the previous block's time or the batch's time, whichever is later
    /// (N11).
    pub time: LedgerTime,
    /// The digest of the block's batch.
    pub batch_digest: Digest,
    /// The root of a Merkle tree (RFC 6962) with one leaf per transaction. A leaf is the
    /// transaction's id followed by its signature.
    pub transactions_root: Digest,
    /// The root of a Merkle tree (RFC 6962) with one leaf per transaction. A leaf is the
    /// transaction's id followed by its result.
    pub results_root: Digest,
    /// The root of the state *after* the block.
    pub state_root: Digest,
    /// The hash of the set of members that vote on the next block.
    pub members_hash: Digest,
    /// The number of transactions in the batch.
    pub transaction_count: u32,
}

impl Header {
    /// The domain tag of a header's hash.
    pub const TAG: &'static str = "quorate/header/v1";

    /// Creates a header for tests, in epoch 0. Its time equals `height`, and its digests are
    /// distinct dummy values. A test can override the fields that it needs:
    /// `Header { state_root, ..Header::for_tests(ledger, height) }`.
    pub fn for_tests(ledger: LedgerId, height: Seq) -> Self {
        Self {
            ledger,
            epoch: Epoch::ZERO,
            height,
            parent: Digest([1; 32]),
            time: LedgerTime(height.get()),
            batch_digest: Digest([2; 32]),
            transactions_root: Digest([3; 32]),
            results_root: Digest([4; 32]),
            state_root: Digest([5; 32]),
            members_hash: Digest([6; 32]),
            transaction_count: 0,
        }
    }

    /// The bytes whose hash is the header hash (docs/reference/formats.md).
    pub fn hashed_bytes(&self) -> Vec<u8> {
        Writer::tagged(Self::TAG)
            .fixed(&self.ledger.0)
            .u64(self.epoch.get())
            .u64(self.height.get())
            .fixed(&self.parent.0)
            .u64(self.time.0)
            .fixed(&self.batch_digest.0)
            .fixed(&self.transactions_root.0)
            .fixed(&self.results_root.0)
            .fixed(&self.state_root.0)
            .fixed(&self.members_hash.0)
            .u32(self.transaction_count)
            .finish()
    }
}

/// The reasons why the ledger needs further blocks even if no client sends a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct PendingWork {
    /// The ledger time of the next scheduled change to the state, such as the expiry of a key. The
    /// change takes effect only in a block, so the ledger must then produce one (K6).
    pub obligation: Option<LedgerTime>,
    /// The height at which the current epoch ends. `None` until a membership change determines that
    /// height (G1).
    pub closes: Option<Seq>,
}

/// Whether a certificate consists of ATTESTs or of CHECKPOINTs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum CertificateKind {
    /// ATTEST.
    Attest,
    /// CHECKPOINT.
    Checkpoint,
}

/// Proves that a block is final. Contains a quorum's signatures on the block's header hash. Each
/// signature must pass strict RFC 8032 verification (M8).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct BlockCertificate {
    /// The epoch of the signers.
    pub epoch: Epoch,
    /// The height of the block.
    pub height: Seq,
    /// The hash of the block's header.
    pub header: Digest,
    /// Whether the signers signed ATTESTs or CHECKPOINTs.
    pub kind: CertificateKind,
    /// The signatures, sorted by signer.
    pub signatures: Vec<(ReplicaId, Signature)>,
}

impl BlockCertificate {
    /// The statement that each signer signed.
    pub fn statement(&self) -> Statement {
        match self.kind {
            CertificateKind::Attest => Statement::Attest { seq: self.height, header: self.header },
            CertificateKind::Checkpoint => Statement::Checkpoint { seq: self.height, header: self.header },
        }
    }
}

/// A block as replicas store and send it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Block {
    /// The block's header.
    pub header: Header,
    /// The block's batch; `None` for the null batch.
    pub batch: Option<Arc<Batch>>,
}

/// A block with its proof (N8, T1). The proof is either the block's own certificate or a later
/// block's certificate. In the second case, a chain of headers links the two blocks (M8).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct CertifiedBlock {
    /// The block.
    pub block: Block,
    /// The headers that follow `block`, up to and including the certified header. Empty if the
    /// certificate proves this block itself.
    pub links: Vec<Header>,
    /// The certificate of the last header in `links`, or of this block if `links` is empty.
    pub certificate: BlockCertificate,
}
