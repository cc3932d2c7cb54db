//! Notices the keys that an input repeats, in bounded memory.

use std::collections::HashSet;
use std::hash::BuildHasher;

/// How many keys are remembered. Their table takes 9 MiB.
pub(super) const MAX_KEYS: usize = 900_000;

#[derive(Default)]
pub(super) struct Repeats {
    hashes: HashSet<u64>,
    part: Option<u64>,
    /// Whether a key could not be remembered, so that its repeats go unnoticed.
    pub(super) has_overflowed: bool,
}

impl Repeats {
    /// Whether `key` has come before. A sorted input has all records of a key in one `part`.
    pub(super) fn has_seen(&mut self, key: &[u8], part: Option<u64>) -> bool {
        if std::mem::replace(&mut self.part, part) != part {
            self.hashes.clear();
        }
        let hash = self.hashes.hasher().hash_one(key);
        if self.hashes.len() < MAX_KEYS {
            return !self.hashes.insert(hash);
        }
        self.has_overflowed = true;
        self.hashes.contains(&hash)
    }
}
