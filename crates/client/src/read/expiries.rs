//! Tracks expiring keys. No transaction removes an expired key, so a watch must work out in which
//! block the key disappears. The watch takes a key's expiry time from the transaction that set the
//! expiry, and compares it with the time of each later block.

use super::block::{Change, VerifiedBlock};
use quorate_types::{LedgerTime, Operation, OperationOutput, TransactionId};
use std::collections::{BTreeSet, HashMap};

impl Change {
    /// The value of `index` that marks a change as an expiry. In every other change, `index` is the
    /// position of the transaction in its block.
    const EXPIRED: u32 = u32::MAX;

    fn expiry(key: Vec<u8>) -> Self {
        Self { key, value: None, id: TransactionId([0; 32]), index: Self::EXPIRED }
    }

    /// Returns `true` if this change is the key's expiry, and `false` if a transaction set or
    /// deleted the key.
    pub fn is_expiry(&self) -> bool {
        self.index == Self::EXPIRED
    }
}

/// The expiry times of the keys that start with `prefix`, as of the last block passed to
/// [`Expiries::changes`].
#[derive(Debug, Default)]
pub(super) struct Expiries {
    prefix: Vec<u8>,
    times: HashMap<Vec<u8>, LedgerTime>,
    in_order: BTreeSet<(LedgerTime, Vec<u8>)>,
}

impl Expiries {
    pub(super) fn new(prefix: Vec<u8>) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Sets the expiry time of `key`. `None` means that the key never expires.
    pub(super) fn set(&mut self, key: Vec<u8>, expires: Option<LedgerTime>) {
        if let Some(before) = self.times.remove(&key) {
            self.in_order.remove(&(before, key.clone()));
        }
        if let Some(expires) = expires {
            self.times.insert(key.clone(), expires);
            self.in_order.insert((expires, key));
        }
    }

    /// The changes that `block` made to keys with the watched prefix. Expiries come first, because
    /// they take effect before the block's first transaction.
    pub(super) fn changes(&mut self, block: &VerifiedBlock) -> Vec<Change> {
        let time = block.header.time;
        let mut changes = Vec::new();
        while let Some((_, key)) = self.in_order.first().filter(|(expires, _)| *expires <= time).cloned() {
            self.set(key.clone(), None);
            changes.push(Change::expiry(key));
        }
        for (_, _, operations) in block.committed() {
            for (operation, output) in operations {
                let (key, expires) = match operation {
                    Operation::Put { key, .. }
                    | Operation::PutIfAbsent { key, .. }
                    | Operation::Cas { key, .. }
                    | Operation::Delete { key } => (key, None),
                    Operation::Expire { key, lasts_ms }
                        if output == (OperationOutput::Done { existed: true }) =>
                    {
                        (key, Some(LedgerTime(time.0.saturating_add(lasts_ms))))
                    }
                    _ => continue,
                };
                if key.starts_with(&self.prefix) {
                    self.set(key, expires);
                }
            }
        }
        changes.extend(block.changes_under(&self.prefix));
        changes
    }
}
