//! Verification of a whole ledger, block after block, against the genesis.
//!
//! [`check_contents`] checks blocks, and [`check_certificates`] checks certificates. Neither needs
//! the other blocks of the chain, so callers can run these checks in parallel. [`Chain`] then
//! checks that the blocks follow each other. This module does not execute the blocks again.

use crate::trust::{CertificateError, TrustRoot};
use quorate_crypto::{
    Ed25519Verifier, HashedBatch, Verifier, add_claims_of, header_hash, merkle_root, null_batch_digest,
    transaction_leaf,
};
use quorate_types::{
    Batch, Block, BlockCertificate, Digest, Epoch, Header, LedgerTime, ReplicaId, Seq, TransactionId,
    TransactionResult,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The first invalid block, and what is wrong with it. The error does not invalidate the earlier
/// blocks: they remain proven, up to the last one that has a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("block {height}: {fault}")]
pub struct ChainError {
    /// The height of the block.
    pub height: Seq,
    /// What is wrong with the block.
    pub fault: Fault,
}

/// Why a block does not belong to the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The block is for another ledger.
    #[error("it belongs to another ledger")]
    OtherLedger,
    /// The header names the wrong members.
    #[error("its header does not name the members of the next block")]
    OtherMembers,
    /// The block's height is not one above the height of the chain's last block. The `Seq` is the
    /// height of that last block.
    #[error("it comes after block {0}, but its height is not {0} + 1")]
    OutOfOrder(Seq),
    /// The header has the wrong parent.
    #[error("its header does not name the previous block as its parent")]
    Parent,
    /// The header's time is wrong. It must equal the batch's time or the previous block's time,
    /// whichever is later.
    #[error("its time is not the later of its batch's time and the previous block's time")]
    Time,
    /// The batch does not match the header.
    #[error("the digest of its transactions does not match its header")]
    BatchDigest,
    /// The number of transactions or results does not match the header.
    #[error(
        "its header counts {said} transactions, but the block has {found} transactions and {results} results"
    )]
    Count {
        /// The transaction count that the header states.
        said: u32,
        /// The number of transactions in the batch.
        found: usize,
        /// The number of results.
        results: usize,
    },
    /// The transactions do not match the header's transaction root.
    #[error("the root of its transactions does not match its header")]
    TransactionsRoot,
    /// The results do not match the header's result root.
    #[error("the root of its results does not match its header")]
    ResultsRoot,
    /// A transaction is for another ledger. The `usize` is the transaction's position in the block.
    #[error("transaction {0} is for another ledger")]
    TransactionOfAnotherLedger(usize),
    /// A transaction lacks a valid signature. The `usize` is the transaction's position in the
    /// block. The sender must sign every transaction. If the transaction adds a member, that member
    /// must sign too.
    #[error("transaction {0} has no valid signature by its sender, or by the member that it adds")]
    Signature(usize),
    /// The transaction was executed in an earlier block.
    #[error("transaction {0} was already executed in an earlier block")]
    Again(TransactionId),
    /// The transaction was executed after its `valid_until`.
    #[error("transaction {0} was executed although it had expired")]
    Expired(TransactionId),
    /// The block's certificate has too few valid signatures.
    #[error("its certificate does not verify: {0}")]
    Certificate(CertificateError),
    /// The members signed a different block at this height.
    #[error("its certificate is for another header: the members signed another block")]
    OtherCertified,
}

/// A block whose hashes, roots and signatures are valid. Its link to the previous block has not
/// been checked yet.
#[derive(Clone, Debug)]
pub struct CheckedContents {
    header: Header,
    hash: Digest,
    /// The transactions; `None` for the null batch (M5).
    batch: Option<Arc<HashedBatch>>,
    /// The transactions that committed or failed in this block, each with its `valid_until`. Void
    /// transactions, which the block includes but does not execute, are left out.
    outcomes: Vec<(LedgerTime, TransactionId)>,
}

impl CheckedContents {
    /// The block's header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The block's transactions; `None` for the null batch (M5).
    pub fn batch(&self) -> Option<&Arc<HashedBatch>> {
        self.batch.as_ref()
    }
}

/// Checks each of `blocks` in isolation. The header must name the right ledger and members. Its
/// batch digest, transaction root and result root must match the block's contents. Each transaction
/// must be signed by its sender, and by any member that it adds (M5 to M7, G5). Returns one result
/// for each block, in order.
///
/// All signatures are verified in one call. With hundreds of signatures, batch verification is more
/// than twice as fast as verifying them one by one.
pub fn check_contents(
    trust: &TrustRoot,
    blocks: &[(&Block, &[TransactionResult])],
) -> Vec<Result<CheckedContents, ChainError>> {
    let mut claims = Vec::new();
    // `claims` collects the signatures to verify. If `claims[i]` is invalid, the error must name
    // its transaction, so `places[i]` holds that transaction's position in its block.
    let mut places = Vec::new();
    let checked: Vec<_> = blocks
        .iter()
        .map(|(block, results)| {
            let contents = check_hashes(trust, &block.header, block.batch.clone(), results)?;
            let start = claims.len();
            let transactions = contents.batch.iter().flat_map(|batch| batch.transactions()).enumerate();
            for (place, (id, signed)) in transactions {
                add_claims_of(signed, Some(id), &mut claims);
                places.resize(claims.len(), place);
            }
            Ok((contents, start..claims.len()))
        })
        .collect();
    let verdicts = Ed25519Verifier.verify(&claims);
    let signed = |(contents, range): (CheckedContents, Range<usize>)| {
        let unsigned = range.into_iter().find(|at| !verdicts[*at]);
        match unsigned {
            None => Ok(contents),
            Some(at) => {
                Err(ChainError { height: contents.header.height, fault: Fault::Signature(places[at]) })
            }
        }
    };
    checked.into_iter().map(|checked| checked.and_then(signed)).collect()
}

/// Does the checks of [`check_contents`] for one block, except for signatures.
fn check_hashes(
    trust: &TrustRoot,
    header: &Header,
    batch: Option<Arc<Batch>>,
    results: &[TransactionResult],
) -> Result<CheckedContents, ChainError> {
    let batch = batch.map(|batch| Arc::new(HashedBatch::new(batch)));
    if let Some(fault) = contents_fault(trust, header, batch.as_deref(), results) {
        return Err(ChainError { height: header.height, fault });
    }
    let transactions = batch.iter().flat_map(|batch| batch.transactions());
    let executed = transactions.zip(results).filter(|(_, result)| result.is_outcome());
    let outcomes = executed.map(|((id, signed), _)| (signed.transaction.valid_until, id)).collect();
    Ok(CheckedContents { header: header.clone(), hash: header_hash(header), batch, outcomes })
}

fn contents_fault(
    trust: &TrustRoot,
    header: &Header,
    batch: Option<&HashedBatch>,
    results: &[TransactionResult],
) -> Option<Fault> {
    if header.ledger != trust.ledger() {
        return Some(Fault::OtherLedger);
    }
    if !trust.names_members(header) {
        return Some(Fault::OtherMembers);
    }
    if let Some(fault) = mismatch(header, batch, results) {
        return Some(fault);
    }
    let mut transactions = batch.iter().flat_map(|batch| batch.transactions());
    let foreign = transactions.position(|(_, signed)| signed.transaction.ledger != trust.ledger());
    foreign.map(Fault::TransactionOfAnotherLedger)
}

/// Checks that the transactions of `block` and their `results` match the block's header. Verifies
/// neither the header itself nor any signature.
///
/// # Errors
/// Returns the first mismatch between the header and the block's contents.
pub fn match_header(block: &Block, results: &[TransactionResult]) -> Result<(), Fault> {
    let batch = block.batch.clone().map(HashedBatch::new);
    mismatch(&block.header, batch.as_ref(), results).map_or(Ok(()), Err)
}

/// Compares a block's batch and results with its header, and returns the first mismatch.
fn mismatch(header: &Header, batch: Option<&HashedBatch>, results: &[TransactionResult]) -> Option<Fault> {
    let ids = batch.map_or(&[][..], HashedBatch::ids);
    let counted = usize::try_from(header.transaction_count).is_ok_and(|said| said == ids.len());
    if header.batch_digest != batch.map_or_else(null_batch_digest, HashedBatch::digest) {
        return Some(Fault::BatchDigest);
    }
    if !counted || results.len() != ids.len() {
        return Some(Fault::Count {
            said: header.transaction_count,
            found: ids.len(),
            results: results.len(),
        });
    }
    let transactions = batch.iter().flat_map(|batch| batch.transactions());
    let leaves = transactions.map(|(id, signed)| transaction_leaf(&id, &signed.signature));
    if header.transactions_root != merkle_root(leaves) {
        return Some(Fault::TransactionsRoot);
    }
    let leaves = ids.iter().zip(results).map(|(id, result)| result.leaf_bytes(id));
    (header.results_root != merkle_root(leaves)).then_some(Fault::ResultsRoot)
}

/// A certificate with enough valid signatures (M8). It has not yet been compared with the block in
/// the chain.
#[derive(Clone, Debug)]
pub struct CheckedCertificate {
    epoch: Epoch,
    height: Seq,
    header: Digest,
    signers: Vec<ReplicaId>,
}

/// Checks the signatures of one certificate.
///
/// # Errors
/// If too few signatures are valid.
pub fn check_certificate(
    trust: &TrustRoot,
    certificate: &BlockCertificate,
) -> Result<CheckedCertificate, ChainError> {
    check_certificates(trust, &[certificate]).pop().expect("there must be one result for the certificate")
}

/// Checks the signatures of several certificates. This is faster than calling [`check_certificate`]
/// for each of them. The results are in the order of the certificates.
pub fn check_certificates(
    trust: &TrustRoot,
    certificates: &[&BlockCertificate],
) -> Vec<Result<CheckedCertificate, ChainError>> {
    let checked = trust.check_certificates(certificates);
    let of = |(certificate, checked): (&&BlockCertificate, Result<Vec<ReplicaId>, CertificateError>)| {
        let (epoch, height) = (certificate.epoch, certificate.height);
        match checked {
            Ok(signers) => Ok(CheckedCertificate { epoch, height, header: certificate.header, signers }),
            Err(error) => Err(ChainError { height, fault: Fault::Certificate(error) }),
        }
    };
    certificates.iter().zip(checked).map(of).collect()
}

/// Statistics of a checked ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// How many transactions the blocks contain.
    pub transactions: u64,
    /// How many certificates were checked.
    pub certificates: u64,
    /// The total number of valid signatures in all checked certificates.
    pub signatures: u64,
    /// The number of valid signatures in the certificate that has the fewest.
    pub fewest: usize,
}

/// A chain of checked blocks that starts at the genesis or at a later certified block.
///
/// The chain's memory use grows by 32 bytes for each block. The chain also keeps the id of each
/// executed transaction until the transaction expires, to detect a second execution. After the
/// expiry the id is not needed, because the chain rejects any block that executes an expired
/// transaction (C1).
#[derive(Clone, Debug)]
pub struct Chain {
    time: LedgerTime,
    /// The height of the first block of the chain.
    start: Seq,
    /// The height of the first hash in `hashes`.
    hashes_from: Seq,
    /// The header hash of every block from `hashes_from` on.
    hashes: Vec<Digest>,
    outcomes: BTreeSet<(LedgerTime, TransactionId)>,
    /// Certificates for blocks that are not in the chain yet.
    early: BTreeMap<Seq, CheckedCertificate>,
    certified: Seq,
    signers: BTreeSet<(Epoch, ReplicaId)>,
    totals: Totals,
}

impl Chain {
    /// Creates a chain that contains only block 0. `genesis` is that block's header.
    pub fn new(genesis: &Header) -> Self {
        Self::after(genesis)
    }

    /// Starts a chain at `header` instead of the genesis, for a ledger whose older blocks have been
    /// pruned. `certificate` must prove `header`.
    ///
    /// # Errors
    /// Fails if `header` belongs to another ledger or names the wrong members. Also fails if
    /// `certificate` is for another block.
    pub fn from_base(
        trust: &TrustRoot,
        header: &Header,
        certificate: CheckedCertificate,
    ) -> Result<Self, ChainError> {
        let fault = if header.ledger != trust.ledger() {
            Some(Fault::OtherLedger)
        } else if !trust.names_members(header) {
            Some(Fault::OtherMembers)
        } else if certificate.height != header.height {
            Some(Fault::OtherCertified)
        } else {
            None
        };
        match fault {
            Some(fault) => Err(ChainError { height: header.height, fault }),
            None => {
                let mut chain = Self::after(header);
                chain.certify(certificate)?;
                Ok(chain)
            }
        }
    }

    fn after(header: &Header) -> Self {
        Self {
            time: header.time,
            start: header.height,
            hashes_from: header.height,
            hashes: vec![header_hash(header)],
            outcomes: BTreeSet::new(),
            early: BTreeMap::new(),
            certified: Seq::ZERO,
            signers: BTreeSet::new(),
            totals: Totals::default(),
        }
    }

    /// The height of the last block.
    pub fn height(&self) -> Seq {
        self.hashes_from.plus(self.hashes.len() as u64 - 1)
    }

    /// The height of the chain's first block, or 0 if the chain starts at the genesis.
    pub fn start(&self) -> Seq {
        self.start
    }

    /// The hash of the last block's header.
    pub fn head(&self) -> Digest {
        self.hash_at(self.height()).expect("a chain must have at least one block")
    }

    /// The hash of the header at `height`; `None` if the chain does not have that hash.
    pub fn hash_at(&self, height: Seq) -> Option<Digest> {
        self.hashes.get(usize::try_from(height.get().checked_sub(self.hashes_from.get())?).ok()?).copied()
    }

    /// The height of the last certified block. Its certificate also proves all earlier blocks.
    pub fn certified(&self) -> Seq {
        self.certified
    }

    /// Removes and returns the header hashes of the blocks below [`Chain::certified`], in order.
    /// The caller must keep the hashes. If a certificate for one of these blocks arrives later,
    /// pass the block's hash to [`Chain::certify_with`].
    pub fn take_old_hashes(&mut self) -> Vec<Digest> {
        let count = self.certified.get().saturating_sub(self.hashes_from.get());
        self.hashes_from = self.hashes_from.plus(count);
        self.hashes.drain(..usize::try_from(count).expect("these hashes are in memory")).collect()
    }

    /// The members that signed at least one certificate, with their epoch.
    pub fn signers(&self) -> &BTreeSet<(Epoch, ReplicaId)> {
        &self.signers
    }

    /// Statistics of the blocks and certificates so far.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Appends the next block.
    ///
    /// # Errors
    /// If `block` does not follow the last block, or executes a duplicate or expired transaction.
    /// Also fails if `block` contradicts a certificate that was passed to [`Chain::certify`]
    /// earlier.
    pub fn link(&mut self, block: &CheckedContents) -> Result<(), ChainError> {
        let header = &block.header;
        let fault = |fault| ChainError { height: header.height, fault };
        let height = self.height();
        if header.height != height.next() {
            return Err(fault(Fault::OutOfOrder(height)));
        }
        if header.parent != self.head() {
            return Err(fault(Fault::Parent));
        }
        let time = block.batch.as_ref().map_or(self.time, |batch| self.time.max(batch.batch().time));
        if header.time != time {
            return Err(fault(Fault::Time));
        }
        while self.outcomes.first().is_some_and(|(valid_until, _)| *valid_until < time) {
            self.outcomes.pop_first();
        }
        for (valid_until, id) in &block.outcomes {
            if *valid_until < time {
                return Err(fault(Fault::Expired(*id)));
            }
            if !self.outcomes.insert((*valid_until, *id)) {
                return Err(fault(Fault::Again(*id)));
            }
        }
        self.time = time;
        self.hashes.push(block.hash);
        self.totals.transactions += block.batch.as_ref().map_or(0, |batch| batch.ids().len() as u64);
        match self.early.remove(&header.height) {
            Some(certificate) => self.certify(certificate),
            None => Ok(()),
        }
    }

    /// Adds a certificate. Its block may be in the chain already, or come later. A certificate for
    /// a block below the start of the chain is ignored.
    ///
    /// # Errors
    /// If the chain has a different header at the certificate's height.
    pub fn certify(&mut self, certificate: CheckedCertificate) -> Result<(), ChainError> {
        self.certify_with(certificate, None)
    }

    /// Like [`Chain::certify`], but also works after [`Chain::take_old_hashes`] has removed the
    /// certified block's hash. In that case, pass the removed hash as `taken`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Chain::certify`]. Also fails if the block's hash was removed
    /// and `taken` is `None`.
    pub fn certify_with(
        &mut self,
        certificate: CheckedCertificate,
        taken: Option<Digest>,
    ) -> Result<(), ChainError> {
        let height = certificate.height;
        if height < self.start {
            return Ok(());
        }
        if height > self.height() {
            self.early.insert(height, certificate);
            return Ok(());
        }
        if self.hash_at(height).or(taken) != Some(certificate.header) {
            return Err(ChainError { height, fault: Fault::OtherCertified });
        }
        let totals = &mut self.totals;
        let valid = certificate.signers.len();
        totals.fewest = if totals.certificates == 0 { valid } else { totals.fewest.min(valid) };
        totals.certificates += 1;
        totals.signatures += valid as u64;
        self.certified = self.certified.max(height);
        let epoch = certificate.epoch;
        self.signers.extend(certificate.signers.into_iter().map(|signer| (epoch, signer)));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
