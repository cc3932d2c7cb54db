//! Compares the index in a backup with the one that its proven blocks give (D10). Anybody who can write to a
//! backup can compute its checksums, so those prove nothing.

use crate::blocks::StoredBlock;
use crate::index::{Record, records_of, stored_entries};
use crate::state_file::{FileReader, StateError};
use quorate_types::Seq;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

/// The sum of the hashes of an index's records. It needs neither their order nor room for them. The hash has
/// a random key, so nobody can prepare other records with the same sum.
pub(super) struct IndexSum {
    key: RandomState,
    /// A node indexes the blocks above this one itself, when it executes them.
    height: Seq,
    sum: u64,
}

impl IndexSum {
    pub(super) fn up_to(height: Seq) -> Self {
        Self { key: RandomState::new(), height, sum: 0 }
    }

    fn plus(&self, sum: u64, record @ (_, (height, ..)): Record) -> u64 {
        if height <= self.height { sum.wrapping_add(self.key.hash_one(record)) } else { sum }
    }

    pub(super) fn add(&mut self, stored: &StoredBlock) {
        let records = records_of(&stored_entries(stored));
        self.sum = records.into_iter().fold(self.sum, |sum, record| self.plus(sum, record));
    }

    /// Whether the state file at `path` has the records of the added blocks, and no others.
    pub(super) fn is_in(&self, path: &Path) -> Result<bool, StateError> {
        let mut sum = 0;
        FileReader::open(path)?.each_record(|record| {
            sum = self.plus(sum, record);
            Ok(())
        })?;
        Ok(sum == self.sum)
    }
}
