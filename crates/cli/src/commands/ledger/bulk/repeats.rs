//! Notices the keys that an input repeats.

use super::record::Unit;
use crate::escape::quoted;
use crate::table::{Fault, excerpt};
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

/// How many keys are remembered. Their table takes 9 MiB.
pub(super) const MAX_KEYS: usize = 900_000;

/// The fault of a value that would replace an earlier one of the same input.
pub(super) fn repeated(key: &[u8]) -> Fault {
    Fault::new(
        format!("the key {} occurs twice, so one of its values would be lost", quoted(key)),
        "remove one of the two; or, to keep the last value of each key, pass --allow-repeats",
    )
}

/// Notices repeats, in bounded memory.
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
    /// Refuses the `key` of the line or entry `number` if it is empty, or has come before.
    pub(super) fn add(&mut self, key: &str, unit: Unit, number: u64) -> Result<(), Fault> {
        if key.trim().is_empty() {
            return Err(Fault::new("its key is empty", "give it a key, or remove it"));
        }
        let hash = Sha256::digest(key);
        let Some(first) = self.places.insert(std::array::from_fn(|at| hash[at]), number) else {
            return Ok(());
        };
        Err(Fault::new(
            format!("its key {} is also that of {} {first}", excerpt(key), unit.name()),
            "remove one of the two, or add a further --key-column that tells them apart",
        ))
    }
}
