//! Tracks expiring keys. No transaction removes an expired key, so a watch must work out in which
//! block the key disappears. The watch takes a key's expiry time from the transaction that set the
//! expiry, and compares it with the time of each later block.

use super::block::{Change, VerifiedBlock};
use quorate_types::{LedgerTime, TransactionId, effects};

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
    table: effects::Expiries,
}

impl Expiries {
    pub(super) fn new(prefix: Vec<u8>) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Sets the expiry time of `key`. `None` means that the key never expires.
    pub(super) fn set(&mut self, key: Vec<u8>, expires: Option<LedgerTime>) {
        self.table.set(key, expires);
    }

    /// The changes that `block` made to keys with the watched prefix. Expiries come first, because
    /// they take effect before the block's first transaction.
    pub(super) fn changes(&mut self, block: &VerifiedBlock) -> Vec<Change> {
        let time = block.header.time;
        let mut changes = Vec::from_iter(self.table.take_expired(time).into_iter().map(Change::expiry));
        for (index, id, mut effects) in block.effects() {
            effects.retain(|effect| effect.name.starts_with(&self.prefix));
            effects.iter().for_each(|effect| self.table.apply(time, effect));
            changes.extend(Change::all_of(index, id, effects));
        }
        changes
    }
}
