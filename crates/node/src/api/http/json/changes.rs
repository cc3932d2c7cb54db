//! What a block changed: keys, entries of topics, and keys that expired.

use super::shapes::Bytes;
use quorate_api::v1;
use quorate_types::{LedgerTime, Operation, OperationOutput, Operations, TransactionResult, operation};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// The approximate memory for a key in a collection, apart from the key's bytes.
pub(super) const KEY_OVERHEAD_BYTES: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Change {
    key: Bytes,
    /// The new value; null if the key was deleted.
    value: Option<Bytes>,
    /// The ledger time at which the key expires; null if it does not.
    expires_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Appended {
    topic: Bytes,
    index: u64,
    entry: Bytes,
}

/// Returns the operations of `transaction` with their outputs. The result is empty unless the
/// transaction committed and belongs to the application `kv`. The payload of any other application
/// is ignored, even if it happens to decode as `kv` operations.
pub(super) fn committed(
    transaction: &v1::Transaction,
    result: &TransactionResult,
) -> Vec<(Operation, OperationOutput)> {
    let TransactionResult::Committed { output } = result else { return Vec::new() };
    if transaction.app != operation::APP {
        return Vec::new();
    }
    let operations = Operations::from_payload(&transaction.payload);
    match (operations, OperationOutput::list_from_bytes(output)) {
        (Ok(operations), Ok(outputs)) => operations.0.into_iter().zip(outputs).collect(),
        _ => Vec::new(),
    }
}

/// Returns the keys and topics that `operations` changed. `time` is the ledger time of their block.
/// If the operations change a key several times, only the last change counts.
pub(super) fn changes(
    operations: Vec<(Operation, OperationOutput)>,
    time: LedgerTime,
) -> (Vec<Change>, Vec<Appended>) {
    // For each key: the position of its last write, the value and the expiry time.
    let mut changes = BTreeMap::<Vec<u8>, (usize, Option<Vec<u8>>, Option<u64>)>::new();
    let mut appended = Vec::new();
    for (position, (operation, output)) in operations.into_iter().enumerate() {
        let (key, value) = match (operation, output) {
            (
                Operation::Put { key, value }
                | Operation::PutIfAbsent { key, value }
                | Operation::Cas { key, value, .. },
                _,
            ) => (key, Some(value)),
            (Operation::Delete { key }, OperationOutput::Done { existed: true }) => (key, None),
            (Operation::Expire { key, lasts_ms }, OperationOutput::Done { existed: true }) => {
                if let Some((.., expires_ms)) = changes.get_mut(&key) {
                    *expires_ms = Some(time.0.saturating_add(lasts_ms));
                }
                continue;
            }
            (Operation::Append { topic, entry }, OperationOutput::Appended { index }) => {
                appended.push(Appended { topic: topic.into(), index, entry: entry.into() });
                continue;
            }
            _ => continue,
        };
        changes.insert(key, (position, value, None));
    }
    let mut changes = Vec::from_iter(changes);
    changes.sort_unstable_by_key(|(_, (position, ..))| *position);
    let change = |(key, (_, value, expires_ms)): (Vec<u8>, (_, Option<Vec<u8>>, _))| Change {
        key: key.into(),
        value: value.map(Into::into),
        expires_ms,
    };
    (changes.into_iter().map(change).collect(), appended)
}

/// Tracks when keys will expire, so that a stream of blocks can report expired keys. The node reads
/// the expiry times from the state once, and then updates them with each block that it streams.
#[derive(Debug, Default)]
pub(super) struct Expiries {
    times: BTreeMap<Vec<u8>, LedgerTime>,
    due: BTreeSet<(LedgerTime, Vec<u8>)>,
    key_bytes: usize,
}

impl Expiries {
    /// The approximate memory that this table takes.
    pub(super) fn bytes(&self) -> usize {
        2 * (self.key_bytes + self.times.len() * KEY_OVERHEAD_BYTES)
    }

    /// Sets when `key` expires. `None` means never.
    pub(super) fn set(&mut self, key: Vec<u8>, expires: Option<LedgerTime>) {
        let before = match expires {
            Some(expires) => self.times.insert(key.clone(), expires),
            None => self.times.remove(&key),
        };
        if let Some(before) = before {
            self.due.remove(&(before, key.clone()));
            self.key_bytes -= key.len();
        }
        self.key_bytes += expires.map_or(0, |_| key.len());
        self.due.extend(expires.map(|expires| (expires, key)));
    }

    /// Removes and returns the keys that have expired by `time`, the ledger time of a block.
    fn expired(&mut self, time: LedgerTime) -> Vec<Vec<u8>> {
        let later = self.due.split_off(&(LedgerTime(time.0.saturating_add(1)), Vec::new()));
        let expired = std::mem::replace(&mut self.due, later);
        let keys = expired.into_iter().map(|(_, key)| key);
        keys.inspect(|key| self.key_bytes -= self.times.remove(key).map_or(0, |_| key.len())).collect()
    }

    /// Applies `block`, the next block in the stream. Returns the keys that have expired since the
    /// previous block.
    pub(super) fn take(&mut self, block: &v1::Block) -> Vec<Vec<u8>> {
        let time = LedgerTime(block.header.as_ref().map_or(0, |header| header.time_ms));
        let expired = self.expired(time);
        let transactions = block.txs.iter().filter_map(|included| {
            let (_, result) = TransactionResult::from_leaf_bytes(&included.result).ok()?;
            Some(committed(included.tx.as_ref()?, &result))
        });
        for (operation, output) in transactions.flatten() {
            match operation {
                Operation::Put { key, .. }
                | Operation::PutIfAbsent { key, .. }
                | Operation::Cas { key, .. }
                | Operation::Delete { key } => self.set(key, None),
                Operation::Expire { key, lasts_ms }
                    if output == (OperationOutput::Done { existed: true }) =>
                {
                    self.set(key, Some(LedgerTime(time.0.saturating_add(lasts_ms))));
                }
                _ => {}
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests;
