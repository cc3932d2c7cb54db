//! Receipts. A receipt holds a transaction, its result, and the block header that commits to both.
//! The receipt proves that a quorum signed either that header or the header of a descendant block
//! (C3, C4, M8).

use crate::trust::{CertificateError, HandoverError, TrustRoot};
use quorate_crypto::{
    Claim, Ed25519Verifier, MerklePath, Rule, Verifier, last_linked, transaction_id, transaction_leaf,
};
use quorate_types::{
    BlockCertificate, Handover, Header, LedgerId, LedgerTime, ReplicaId, Seq, SignedTransaction,
    TransactionId, TransactionResult,
};

/// A proof of a transaction's outcome. Anyone who has the genesis can verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The transaction.
    pub transaction: SignedTransaction,
    /// The Merkle path that links the leaf `id ‖ signature` to the header's transaction root.
    pub transaction_path: MerklePath,
    /// The result of the transaction.
    pub result: TransactionResult,
    /// The Merkle path that links the result to the header's result root.
    pub result_path: MerklePath,
    /// The header of the transaction's block.
    pub header: Header,
    /// The certificate may be for a later block than the transaction's (M8). In that case, this is
    /// the chain of headers after `header`, up to and including the certified one. Otherwise it is
    /// empty.
    pub links: Vec<Header>,
    /// The handovers from the first epoch to the block's epoch. They let a verifier derive that
    /// epoch's members from the genesis (G4).
    pub handovers: Vec<Handover>,
    /// A quorum's ATTEST or CHECKPOINT signatures. The members signed the last header in `links`.
    /// If `links` is empty, they signed `header` itself.
    pub certificate: BlockCertificate,
}

/// Why a receipt does not verify.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReceiptError {
    /// The receipt and the genesis belong to different ledgers.
    #[error("it is for ledger {found}, but the genesis is for ledger {expected}")]
    OtherLedger {
        /// The ledger id in the receipt.
        found: String,
        /// The ledger id of the genesis.
        expected: String,
    },
    /// A header's hash of the next block's members does not match the members that the verifier
    /// knows.
    #[error("a header does not name the members of the next block")]
    OtherMembers,
    /// The verifier does not know the members of the certificate's epoch, and the receipt lacks the
    /// handovers that would prove them.
    #[error("it belongs to epoch {0}, but has no handovers that prove who the members of epoch {0} are")]
    UnknownEpoch(u64),
    /// A handover is invalid.
    #[error("a handover to the next members does not verify: {0}")]
    Handover(HandoverError),
    /// The certificate is not for the last header in the proof.
    #[error("the certificate is for another header")]
    OtherHeader,
    /// The headers in `links` do not form a chain of parents and children, or there are too many of
    /// them.
    #[error("the headers between the block and the certificate do not form a chain")]
    BrokenChain,
    /// The certificate has too few valid signatures.
    #[error("the certificate does not verify: {0}")]
    Certificate(CertificateError),
    /// The transaction is not signed by its sender.
    #[error("the transaction's signature is not valid")]
    TransactionSignature,
    /// The transaction's Merkle path does not lead to the header's transaction root.
    #[error("the transaction is not in the block")]
    NotInBlock,
    /// The result's Merkle path does not lead to the header's result root.
    #[error("the result is not the one that the members signed")]
    OtherResult,
    /// The transaction was included in the block but not executed there.
    #[error("the transaction is void in this block, which is not an outcome")]
    NotAnOutcome,
    /// The file does not have the form of a proof. It may be damaged, or be a different kind of
    /// file.
    #[error("the file does not have the form of a proof: {0}")]
    Malformed(String),
}

/// Fails unless `found` is the ledger id of the genesis.
pub(crate) fn check_ledger(trust: &TrustRoot, found: &LedgerId) -> Result<(), ReceiptError> {
    let expected = trust.ledger();
    if *found == expected {
        return Ok(());
    }
    Err(ReceiptError::OtherLedger { found: found.to_string(), expected: expected.to_string() })
}

/// Returns a copy of `trust` extended by `handovers`, or `None` if it knows them all.
pub(crate) fn following(
    trust: &TrustRoot,
    handovers: &[Handover],
) -> Result<Option<TrustRoot>, ReceiptError> {
    if handovers.iter().all(|handover| handover.header.epoch < trust.members().epoch()) {
        return Ok(None);
    }
    let mut followed = trust.clone();
    for handover in handovers {
        followed.follow(handover).map_err(ReceiptError::Handover)?;
    }
    Ok(Some(followed))
}

/// Checks that `header` and the headers in `links` form a hash chain, and that `certificate` is for
/// the last header of that chain. Also checks that `trust` knows the members of the certificate's
/// epoch (M8, G4). Does not verify the certificate's signatures.
pub(crate) fn check_header(
    trust: &TrustRoot,
    header: &Header,
    links: &[Header],
    certificate: &BlockCertificate,
) -> Result<(), ReceiptError> {
    check_ledger(trust, &header.ledger)?;
    let last = links.last().unwrap_or(header);
    if trust.members_of(last.epoch).is_none() {
        return Err(ReceiptError::UnknownEpoch(last.epoch.get()));
    }
    if !links.iter().chain([header]).all(|header| trust.names_members(header)) {
        return Err(ReceiptError::OtherMembers);
    }
    let few = links.len() as u64 <= trust.genesis().parameters.most_links();
    let (height, hash) = last_linked(header, links).filter(|_| few).ok_or(ReceiptError::BrokenChain)?;
    if (certificate.epoch, certificate.height, certificate.header) != (last.epoch, height, hash) {
        return Err(ReceiptError::OtherHeader);
    }
    Ok(())
}

/// The contents of a successfully verified receipt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedReceipt {
    /// The transaction.
    pub id: TransactionId,
    /// The height of the transaction's block.
    pub height: Seq,
    /// The zero-based position of the transaction in the block.
    pub index: u32,
    /// The time of the block.
    pub time: LedgerTime,
    /// The transaction's result, which is either committed or failed. A receipt with a void result
    /// does not pass verification.
    pub result: TransactionResult,
    /// The members that signed the certificate. The certificate is for the transaction's block or a
    /// later one.
    pub signers: Vec<ReplicaId>,
}

impl Receipt {
    /// Verifies the receipt against the genesis.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, trust: &TrustRoot) -> Result<VerifiedReceipt, ReceiptError> {
        let followed = following(trust, &self.handovers)?;
        let trust = followed.as_ref().unwrap_or(trust);
        let verified = self.verify_without_certificate(trust, None)?;
        let signers = trust.check_certificate(&self.certificate).map_err(ReceiptError::Certificate)?;
        Ok(VerifiedReceipt { signers, ..verified })
    }

    /// Verifies everything except the certificate's signatures. The caller must check the
    /// signatures with [`TrustRoot::check_certificate`]. If several receipts share a certificate,
    /// the caller needs to check it only once.
    ///
    /// `sent` is the transaction that the caller submitted, if available. If the receipt's
    /// transaction equals `sent`, this method assumes that the caller signed it correctly, and does
    /// not verify the sender's signature.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify_without_certificate(
        &self,
        trust: &TrustRoot,
        sent: Option<&SignedTransaction>,
    ) -> Result<VerifiedReceipt, ReceiptError> {
        check_ledger(trust, &self.transaction.transaction.ledger)?;
        check_header(trust, &self.header, &self.links, &self.certificate)?;
        if sent != Some(&self.transaction) {
            is_signed(&self.transaction).then_some(()).ok_or(ReceiptError::TransactionSignature)?;
        }
        self.verify_contents()
    }

    fn verify_contents(&self) -> Result<VerifiedReceipt, ReceiptError> {
        let transaction = &self.transaction.transaction;
        let id = transaction_id(transaction);
        let leaf = transaction_leaf(&id, &self.transaction.signature);
        let count = self.header.transaction_count;
        let in_block = self.transaction_path.count == count
            && self.transaction_path.verify(&leaf, &self.header.transactions_root);
        if !in_block {
            return Err(ReceiptError::NotInBlock);
        }
        let same_place =
            self.result_path.index == self.transaction_path.index && self.result_path.count == count;
        if !same_place || !self.result_path.verify(&self.result.leaf_bytes(&id), &self.header.results_root) {
            return Err(ReceiptError::OtherResult);
        }
        if !self.result.is_outcome() {
            return Err(ReceiptError::NotAnOutcome);
        }
        Ok(VerifiedReceipt {
            id,
            height: self.header.height,
            index: self.transaction_path.index,
            time: self.header.time,
            result: self.result.clone(),
            signers: Vec::new(),
        })
    }
}

/// Whether the transaction has a valid signature by its sender.
pub fn is_signed(signed: &SignedTransaction) -> bool {
    let transaction = &signed.transaction;
    let message = transaction.signed_bytes();
    let claim = Claim::new(transaction.sender, message, signed.signature, Rule::Zip215);
    Ed25519Verifier.verify(&[claim]) == [true]
}

#[cfg(test)]
pub(crate) mod tests;
