//! Proofs of expiry (C3). Such a proof shows that a transaction's `valid_until` passed while the
//! transaction's number was still unused.

use crate::receipt::{ReceiptError, check_ledger, following, is_signed};
use crate::state::{ProvenState, StateError};
use crate::trust::TrustRoot;
use quorate_crypto::transaction_id;
use quorate_types::{
    Handover, LedgerTime, NumberState, Parameters, ReplicaId, Seq, SessionLeaf, SignedTransaction, StateKey,
    Transaction, TransactionId,
};

/// A proof that a transaction was never executed and never will be. Anyone who has the genesis can
/// verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The transaction.
    pub transaction: SignedTransaction,
    /// The proven state of the sender's session at one block. It shows which transaction numbers
    /// are used. The proof may instead show that the session does not exist. The block's time must
    /// be after the transaction's `valid_until`.
    pub state: ProvenState,
    /// The handovers from the first epoch to the block's epoch (G4).
    pub handovers: Vec<Handover>,
}

/// Why a proof of expiry is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExpiryError {
    /// The proof of the session's state does not verify.
    #[error("{0}")]
    State(#[from] StateError),
    /// The block's time is not after `valid_until`, so the transaction had not expired yet.
    #[error("at the time of the proof's block, the transaction was still valid")]
    StillValid,
    /// The proof uses a block from too long after the transaction's `valid_until`. By then, the
    /// ledger may have evicted the sender's session, so the state no longer shows whether the
    /// transaction was executed.
    #[error(
        "the proof's block is too late: the ledger may have removed the session, and with it the record that \
         the transaction was executed"
    )]
    TooLate,
    /// The transaction's number is used up, so either this transaction or another with the same
    /// number was executed.
    #[error("at the proof's block, the transaction's number was already used")]
    NumberUsed,
    /// The transaction is not signed by its sender.
    #[error("the transaction's signature is not valid")]
    Signature,
    /// The leaf of the session is malformed.
    #[error("the session's leaf cannot be read")]
    BadLeaf,
}

impl From<ReceiptError> for ExpiryError {
    fn from(error: ReceiptError) -> Self {
        Self::State(StateError::Header(error))
    }
}

/// The contents of a successfully verified proof of expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedExpiry {
    /// The transaction.
    pub id: TransactionId,
    /// The height of the block that proves the expiry.
    pub height: Seq,
    /// The time of the block at `height`.
    pub time: LedgerTime,
    /// The members that signed the proof's certificate, which is for the block at `height` or for a
    /// later block.
    pub signers: Vec<ReplicaId>,
}

/// Checks that `transaction` was not executed and never will be, given the state at one block.
/// `time` is the time of that block. `leaf` is the leaf of the transaction's session in that state,
/// or `None` if the state has no such session.
///
/// # Errors
/// If the state does not prove that `transaction` expired without being executed.
pub fn never_commits(
    transaction: &Transaction,
    (time, leaf): (LedgerTime, Option<&[u8]>),
    parameters: &Parameters,
) -> Result<(), ExpiryError> {
    if time <= transaction.valid_until {
        return Err(ExpiryError::StillValid);
    }
    if !parameters.remembers(transaction.valid_until, time) {
        return Err(ExpiryError::TooLate);
    }
    let Some(leaf) = leaf else { return Ok(()) };
    let session = SessionLeaf::from_bytes(leaf).map_err(|_| ExpiryError::BadLeaf)?;
    match session.state_of(transaction.number, parameters.session_window) {
        NumberState::Unused | NumberState::AboveWindow => Ok(()),
        NumberState::Used | NumberState::BelowLow => Err(ExpiryError::NumberUsed),
    }
}

/// Summarizes the proof in a few words that complete the sentence "the transaction ...".
impl std::fmt::Display for Expiry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "expired and had no effect, as block {} proves", self.state.header.height)
    }
}

impl Expiry {
    /// The state key of the session that `transaction` belongs to. The leaf under that key shows
    /// whether the transaction's number is used.
    pub fn key_of(transaction: &Transaction) -> Vec<u8> {
        StateKey::Session(transaction.sender, transaction.session).to_bytes()
    }

    /// Verifies the proof against the genesis.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, trust: &TrustRoot) -> Result<VerifiedExpiry, ExpiryError> {
        let followed = following(trust, &self.handovers)?;
        let trust = followed.as_ref().unwrap_or(trust);
        self.verify_without_certificate(trust)?;
        let signers = trust.check_certificate(&self.state.certificate).map_err(ReceiptError::Certificate)?;
        let header = &self.state.header;
        let id = transaction_id(&self.transaction.transaction);
        Ok(VerifiedExpiry { id, height: header.height, time: header.time, signers })
    }

    /// Verifies everything except the certificate's signatures. The caller must check the
    /// signatures with [`TrustRoot::check_certificate`]. One check is enough for all proofs that
    /// share a certificate.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify_without_certificate(&self, trust: &TrustRoot) -> Result<(), ExpiryError> {
        let transaction = &self.transaction.transaction;
        check_ledger(trust, &transaction.ledger)?;
        if !is_signed(&self.transaction) {
            return Err(ExpiryError::Signature);
        }
        self.state.verify_without_certificate(trust, &[Self::key_of(transaction)])?;
        let leaf = self.state.leaves.first().and_then(|leaf| leaf.value.as_deref());
        never_commits(transaction, (self.state.header.time, leaf), &trust.genesis().parameters)
    }
}

#[cfg(test)]
pub(crate) mod tests;
