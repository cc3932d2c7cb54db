//! Executed blocks with their results.

use crate::roles::RoleIndex;
use crate::trace::Writes;
use quorate_crypto::{HashedBatch, MerklePath, MerkleTree};
use quorate_state::tree::Changes;
use quorate_types::{
    Block, Digest, Header, PendingWork, SignedTransaction, TransactionId, TransactionNonce, TransactionResult,
};
use std::ops::Deref;
use std::sync::Arc;

/// An executed block with its results, and with the Merkle trees that receipts need. A sealed block
/// does not refer to the state, so replicas can keep many sealed blocks in memory.
#[derive(Debug)]
pub struct SealedBlock {
    /// The block's header.
    pub header: Header,
    /// The hash of the header.
    pub header_hash: Digest,
    /// The executed batch; `None` for the null batch (M5).
    pub batch: Option<Arc<HashedBatch>>,
    /// The result of each transaction, in order.
    pub results: Vec<TransactionResult>,
    /// The nonces (sender, session and number) that transactions of this block have used up, in
    /// order (C1).
    pub consumed: Vec<TransactionNonce>,
    /// The work that the ledger must do in future blocks, even if no client sends a transaction.
    pub pending_work: PendingWork,
    /// The Merkle tree of the transactions and the Merkle tree of the results.
    pub(crate) trees: (MerkleTree, MerkleTree),
}

/// The result of [`crate::Machine::execute`]. An executed block dereferences to its
/// [`SealedBlock`].
#[derive(Clone, Debug)]
pub struct ExecutedBlock {
    /// The block with its results. It is in an `Arc` so that a caller can keep it after dropping
    /// the `ExecutedBlock`.
    pub sealed: Arc<SealedBlock>,
    /// The changes to the state entries that the ledger itself maintains, such as sessions.
    /// [`crate::AdmissionControl`] uses them to update its copy of these entries.
    pub(crate) own_changes: Changes,
    /// The grants after the block.
    pub(crate) roles: Arc<RoleIndex>,
    /// Transactions that failed because the application panicked.
    pub panics: Vec<ApplicationPanic>,
    /// The largest leaf that the block has written, if it exceeds [`SAFE_LEAF_BYTES`].
    pub oversized_leaf: Option<OversizedLeaf>,
    /// What each committed transaction of a contract or a custom application has written, with its place in the block.
    pub writes: Vec<(u32, Writes)>,
    /// The calls of contracts, in order.
    pub contract_calls: Vec<ContractCall>,
    /// What each transaction in [`SealedBlock::consumed`] cost, in about microseconds (C6). Replicas count
    /// lookups, changes, bytes and fuel, but no block records them.
    pub costs: Vec<u32>,
}

/// A transaction that has reached a contract. All replicas count the same fuel, but no block records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContractCall {
    /// The transaction's place in its block.
    pub index: u32,
    /// The fuel that it has used.
    pub fuel: u64,
}

/// Up to this size of key and value together, a leaf can be fetched on every ledger (T2). A leaf
/// must fit into one message between replicas. The limit on messages depends on the genesis, and is
/// above 1 MiB with the default parameters.
pub const SAFE_LEAF_BYTES: usize = 250 << 10;

/// A leaf of the state that exceeds [`SAFE_LEAF_BYTES`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OversizedLeaf {
    /// The first bytes of the key in the state.
    pub key: Vec<u8>,
    /// The size of key and value together.
    pub bytes: usize,
}

impl OversizedLeaf {
    /// The largest leaf that `changes` writes, if it is oversized.
    pub(crate) fn among(changes: &Changes) -> Option<Self> {
        let sizes = changes.iter().filter_map(|(key, value)| Some((key.len() + value.as_ref()?.len(), key)));
        let (bytes, key) = sizes.filter(|(bytes, _)| *bytes > SAFE_LEAF_BYTES).max()?;
        Some(Self { key: key[..key.len().min(128)].to_vec(), bytes })
    }
}

/// A panic in the application, which caused a transaction to fail on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplicationPanic {
    /// The transaction that failed.
    pub transaction: TransactionId,
    /// The message of the panic. The message includes the source location if the program's panic
    /// hook calls [`crate::panics::keep_if_caught`].
    pub message: String,
}

/// The output of a transaction that failed because the application panicked. The failure reason is
/// [`quorate_types::FailReason::Application`].
pub const PANIC_OUTPUT: &[u8] = b"the application panicked";

impl Deref for ExecutedBlock {
    type Target = SealedBlock;

    fn deref(&self) -> &SealedBlock {
        &self.sealed
    }
}

impl SealedBlock {
    /// Returns the header and the batch as a [`Block`], the form in which replicas store and send
    /// blocks.
    pub fn block(&self) -> Block {
        Block { header: self.header.clone(), batch: self.batch.as_ref().map(|batch| batch.batch().clone()) }
    }

    /// The leaves of the result tree, in order.
    pub fn result_leaves(&self) -> Vec<Vec<u8>> {
        self.transactions().map(|(id, _, result)| result.leaf_bytes(&id)).collect()
    }

    /// Each transaction with its id and its result, in order.
    pub fn transactions(
        &self,
    ) -> impl Iterator<Item = (TransactionId, &SignedTransaction, &TransactionResult)> {
        let transactions = self.batch.iter().flat_map(|batch| batch.transactions());
        transactions.zip(&self.results).map(|((id, signed), result)| (id, signed, result))
    }

    /// The inclusion proof for the transaction at `index`, relative to the transactions root in the
    /// header.
    pub fn transaction_path(&self, index: u32) -> Option<MerklePath> {
        self.trees.0.path(index)
    }

    /// The inclusion proof for the result at `index`, relative to the results root in the header.
    pub fn result_path(&self, index: u32) -> Option<MerklePath> {
        self.trees.1.path(index)
    }
}
