//! No transaction removes an expired key, so whoever follows blocks must work out in which one it disappears.

use crate::LedgerTime;
use std::collections::{BTreeMap, BTreeSet};

/// When keys will expire. For each block, call [`Expiries::take_expired`], and then [`Expiries::set`] with each
/// [`super::Effect::into_lifetime`].
#[derive(Debug, Default)]
pub struct Expiries {
    times: BTreeMap<Vec<u8>, LedgerTime>,
    due: BTreeSet<(LedgerTime, Vec<u8>)>,
    key_bytes: usize,
}

impl Expiries {
    /// About the memory that a key takes in a collection, apart from its bytes.
    pub const KEY_OVERHEAD_BYTES: usize = 64;

    /// About the memory that this table takes.
    pub fn bytes(&self) -> usize {
        2 * (self.key_bytes + self.times.len() * Self::KEY_OVERHEAD_BYTES)
    }

    /// Sets when `key` expires. `None` means never.
    pub fn set(&mut self, key: Vec<u8>, expires: Option<LedgerTime>) {
        if let Some((key, before)) = self.times.remove_entry(&key) {
            self.key_bytes -= key.len();
            self.due.remove(&(before, key));
        }
        if let Some(expires) = expires {
            self.key_bytes += key.len();
            self.times.insert(key.clone(), expires);
            self.due.insert((expires, key));
        }
    }

    /// Removes the keys that have expired before the first transaction of a block with `time`, and returns them.
    pub fn take_expired(&mut self, time: LedgerTime) -> Vec<Vec<u8>> {
        let due = self.due.iter().take_while(|(expires, _)| *expires <= time);
        let expired = Vec::from_iter(due.map(|(_, key)| key.clone()));
        expired.iter().for_each(|key| self.set(key.clone(), None));
        expired
    }

    /// Forgets the key that expires last, and returns its time.
    pub fn drop_latest(&mut self) -> Option<LedgerTime> {
        let (expires, key) = self.due.last()?.clone();
        self.set(key, None);
        Some(expires)
    }
}
