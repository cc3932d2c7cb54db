//! Transactions and batches together with their hashes, so that each hash is computed only once.

use crate::digest::{sha256, transaction_id};
use quorate_types::{Batch, Digest, LedgerTime, SignedTransaction, TransactionId};
use std::sync::Arc;

/// A transaction with its id. The id always matches the transaction, since only this crate can set
/// the id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HashedTransaction {
    id: TransactionId,
    signed: SignedTransaction,
}

impl HashedTransaction {
    /// Computes the id of a transaction.
    pub fn new(signed: SignedTransaction) -> Self {
        Self { id: transaction_id(&signed.transaction), signed }
    }

    /// Combines a transaction with its id, which the caller has computed.
    pub(crate) fn with_id(id: TransactionId, signed: SignedTransaction) -> Self {
        Self { id, signed }
    }

    /// The transaction's id.
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// The transaction with its signature.
    pub fn signed(&self) -> &SignedTransaction {
        &self.signed
    }
}

/// A batch with its digest and the ids of its transactions. The digest and the ids always match the
/// batch, since only this crate can set them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HashedBatch {
    batch: Arc<Batch>,
    digest: Digest,
    ids: Vec<TransactionId>,
}

impl HashedBatch {
    /// Computes the ids of the transactions and the digest of the batch.
    pub fn new(batch: Arc<Batch>) -> Self {
        let ids = batch.transactions.iter().map(|signed| transaction_id(&signed.transaction)).collect();
        Self::with_ids(batch, ids)
    }

    /// Creates a batch from `transactions` without recomputing their ids.
    pub fn of(time: LedgerTime, transactions: Vec<HashedTransaction>) -> Self {
        let ids = transactions.iter().map(HashedTransaction::id).collect();
        let transactions = transactions.into_iter().map(|hashed| hashed.signed).collect();
        Self::with_ids(Arc::new(Batch { time, transactions }), ids)
    }

    /// Computes the digest of `batch`, reusing the transaction ids that the caller passes in `ids`.
    pub(crate) fn with_ids(batch: Arc<Batch>, ids: Vec<TransactionId>) -> Self {
        let digest = sha256(&batch.digest_bytes(&ids));
        Self { batch, digest, ids }
    }

    /// The batch itself.
    pub fn batch(&self) -> &Arc<Batch> {
        &self.batch
    }

    /// The batch's digest (M5).
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The ids, in the order of the transactions.
    pub fn ids(&self) -> &[TransactionId] {
        &self.ids
    }

    /// A copy of each transaction with its id, in order.
    pub fn hashed_transactions(&self) -> impl Iterator<Item = HashedTransaction> {
        self.transactions().map(|(id, signed)| HashedTransaction { id, signed: signed.clone() })
    }

    /// Each transaction with its id, in order.
    pub fn transactions(&self) -> impl Iterator<Item = (TransactionId, &SignedTransaction)> {
        self.ids.iter().copied().zip(&self.batch.transactions)
    }
}
