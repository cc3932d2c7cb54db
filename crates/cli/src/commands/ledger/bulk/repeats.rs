//! Notices the keys that an input repeats.

use super::record::Unit;
use super::source::{Fault, Source, excerpt};
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

/// How many keys are remembered. Their table takes 9 MiB.
pub(super) const MAX_KEYS: usize = 900_000;

/// Counts repeats, in bounded memory.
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

/// The keys of whole records, of which none may replace another. Its memory grows with their number.
#[derive(Default)]
pub(super) struct UniqueKeys {
    /// The line or entry of each key, by the beginning of its hash.
    places: HashMap<[u8; 16], u64>,
}

impl UniqueKeys {
    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Refuses the `key` of the line or entry `number` if it is empty, or has come before.
    pub(super) fn add(
        &mut self,
        source: &mut Source,
        key: &str,
        unit: Unit,
        number: u64,
    ) -> Result<(), Fault> {
        if key.trim().is_empty() {
            return Err(Fault::new("its key is empty", "give it a key, or remove it"));
        }
        if key.trim() != key {
            source.warn("a key begins or ends with a space, which becomes part of it");
        }
        let hash = Sha256::digest(key);
        let Some(first) = self.places.insert(std::array::from_fn(|at| hash[at]), number) else {
            return Ok(());
        };
        Err(Fault::new(
            format!("its key {} is also that of {} {first}", excerpt(key), unit.name()),
            "remove one of the two, or pass a --key-column in which no key repeats",
        ))
    }
}
