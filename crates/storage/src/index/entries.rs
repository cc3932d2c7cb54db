//! What the index needs to know about the transactions of a block.

use crate::blocks::StoredBlock;
use quorate_crypto::transaction_id;
use quorate_types::{
    Number, OperationOutput, PublicKey, Seq, SessionId, SignedTransaction, TransactionId, TransactionResult,
};

/// The index entry of an executed transaction, whether it committed or failed. A transaction that a
/// block includes but does not execute (a void inclusion) has no index entry (C1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The height of the transaction's block.
    pub height: Seq,
    /// The transaction's index in the block.
    pub index: u32,
    /// The transaction's id.
    pub id: TransactionId,
    /// The key that finds the transaction by its session and number; see [`number_key`].
    pub number: Vec<u8>,
    /// The topic entries that the transaction appended. Each tuple holds the topic, the entry's
    /// index in the topic, and the operation's index in the transaction.
    pub appended: Vec<(Vec<u8>, u64, u32)>,
}

/// The index key for a transaction number: sender ‖ session ‖ number.
pub fn number_key(sender: &PublicKey, session: SessionId, number: Number) -> Vec<u8> {
    [&sender.0[..], &session.get().to_be_bytes(), &number.get().to_be_bytes()].concat()
}

/// The index entries of a block.
pub fn index_entries<'a>(
    height: Seq,
    transactions: impl Iterator<Item = (TransactionId, &'a SignedTransaction, &'a TransactionResult)>,
) -> Vec<IndexEntry> {
    (0u32..)
        .zip(transactions)
        .filter(|(_, (_, _, result))| result.is_outcome())
        .map(|(index, (id, signed, result))| {
            let transaction = &signed.transaction;
            IndexEntry {
                height,
                index,
                id,
                number: number_key(&transaction.sender, transaction.session, transaction.number),
                appended: appended(signed, result),
            }
        })
        .collect()
}

/// The value of [`IndexEntry::appended`] for a transaction.
fn appended(signed: &SignedTransaction, result: &TransactionResult) -> Vec<(Vec<u8>, u64, u32)> {
    let TransactionResult::Committed { output } = result else { return Vec::new() };
    let Ok(outputs) = OperationOutput::list_from_bytes(output) else { return Vec::new() };
    // Fast path: most transactions append to no topic. Return before decoding their operations.
    if !outputs.iter().any(|output| matches!(output, OperationOutput::Appended { .. })) {
        return Vec::new();
    }
    let entries = signed.transaction.effects(result).into_iter().filter_map(|effect| {
        let operation = effect.operation;
        effect.into_entry().map(|(topic, index, _)| (topic, index, operation))
    });
    entries.collect()
}

/// The index entries of a stored block.
pub fn stored_entries(stored: &StoredBlock) -> Vec<IndexEntry> {
    let outcomes = stored.block.batch.iter().flat_map(|batch| &batch.transactions).zip(&stored.results);
    let outcomes = outcomes.map(|(signed, result)| (transaction_id(&signed.transaction), signed, result));
    index_entries(stored.block.header.height, outcomes)
}
