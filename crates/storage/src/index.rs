//! Indexes that find a transaction by its id, by its number in a session, or by a topic entry that
//! it appended. New index entries stay in memory until the replica stores the state of the next
//! checkpoint.

use quorate_types::{
    Number, Operation, OperationOutput, PublicKey, Seq, SessionId, SignedTransaction, TransactionId,
    TransactionResult,
};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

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
    /// The [`number_key`] of the transaction.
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
    // Most transactions append nothing, so their operations need not be decoded.
    if !outputs.iter().any(|output| matches!(output, OperationOutput::Appended { .. })) {
        return Vec::new();
    }
    let Some(operations) = signed.transaction.operations() else { return Vec::new() };
    (0u32..)
        .zip(operations.0.into_iter().zip(outputs))
        .filter_map(|(number, pair)| match pair {
            (Operation::Append { topic, .. }, OperationOutput::Appended { index }) => {
                Some((topic, index, number))
            }
            _ => None,
        })
        .collect()
}

/// The index entries of the blocks above the last stored state.
#[derive(Debug, Default)]
pub struct Index {
    blocks: BTreeMap<Seq, Arc<Vec<IndexEntry>>>,
    transactions: HashMap<TransactionId, (Seq, u32)>,
    numbers: HashMap<Vec<u8>, (Seq, u32)>,
    topics: HashMap<(Vec<u8>, u64), (Seq, u32, u32)>,
}

impl Index {
    /// Adds the entries of a block.
    pub fn add(&mut self, height: Seq, entries: Vec<IndexEntry>) {
        for entry in &entries {
            self.transactions.insert(entry.id, (height, entry.index));
            self.numbers.insert(entry.number.clone(), (height, entry.index));
            for (topic, number, operation) in &entry.appended {
                self.topics.insert((topic.clone(), *number), (height, entry.index, *operation));
            }
        }
        self.blocks.insert(height, Arc::new(entries));
    }

    pub(crate) fn transaction(&self, id: &TransactionId) -> Option<(Seq, u32)> {
        self.transactions.get(id).copied()
    }

    pub(crate) fn number(&self, number: &[u8]) -> Option<(Seq, u32)> {
        self.numbers.get(number).copied()
    }

    pub(crate) fn topic_entry(&self, topic: &[u8], entry: u64) -> Option<(Seq, u32, u32)> {
        self.topics.get(&(topic.to_vec(), entry)).copied()
    }

    /// The entries of each block up to `height`, in order.
    pub(crate) fn up_to(&self, height: Seq) -> Vec<Arc<Vec<IndexEntry>>> {
        self.blocks.range(..=height).map(|(_, entries)| entries.clone()).collect()
    }

    pub(crate) fn forget(&mut self, height: Seq) {
        let above = self.blocks.split_off(&height.next());
        for entries in std::mem::replace(&mut self.blocks, above).into_values() {
            for entry in entries.iter() {
                self.transactions.remove(&entry.id);
                self.numbers.remove(&entry.number);
                for (topic, number, _) in &entry.appended {
                    self.topics.remove(&(topic.clone(), *number));
                }
            }
        }
    }
}
