//! Read-only access to a state file.

use super::buckets::Buckets;
use super::{
    ENTRIES, LEAVES, NUMBERS, StateError, TRANSACTIONS, caught, stored_extent, stored_position, stored_proof,
};
use crate::index::{Record, key_of_entry, key_of_id, key_of_number};
use quorate_crypto::sha256;
use quorate_crypto::sparse::key_hash;
use quorate_crypto::sparse::parts::{part_of_key, part_with_hashes, root_of};
use quorate_ledger::StateProof;
use quorate_ledger::transfer::depth_for;
use quorate_ledger::tree::Leaf;
use quorate_types::{Digest, Seq};
use redb::{Database, ReadOnlyDatabase, ReadableDatabase, ReadableTable, ReadableTableMetadata};
use std::io;
use std::path::Path;

/// The size of redb's page cache. A small cache is enough, because a reader goes through the keys
/// in order and needs most pages only once.
const CACHE_BYTES: usize = 4 << 20;

/// A state file that is open for reading. While it is open, no process can write to this file.
pub(crate) struct FileReader {
    database: ReadOnlyDatabase,
}

impl FileReader {
    pub(crate) fn open(path: &Path) -> Result<Self, StateError> {
        let database =
            caught(|| Ok(Database::builder().set_cache_size(CACHE_BYTES).open_read_only(path)?))?;
        Ok(Self { database })
    }

    pub(crate) fn position(&self) -> Result<Option<(Seq, Digest)>, StateError> {
        caught(|| stored_position(&self.database))
    }

    pub(crate) fn proof(&self) -> Result<Option<StateProof>, StateError> {
        caught(|| stored_proof(&self.database))
    }

    pub(crate) fn extent(&self) -> Result<Option<Vec<u8>>, StateError> {
        caught(|| stored_extent(&self.database))
    }

    /// The highest block of which the index has a transaction, or else zero.
    pub(crate) fn last_indexed(&self) -> Result<Seq, StateError> {
        caught(|| {
            let table = self.database.begin_read()?.open_table(TRANSACTIONS)?;
            table.iter()?.try_fold(Seq::ZERO, |last, row| Ok(last.max(Seq::new(row?.1.value().0))))
        })
    }

    /// The number of keys, and the number of index records.
    pub(crate) fn counts(&self) -> Result<(u64, u64), StateError> {
        caught(|| {
            let read = self.database.begin_read()?;
            let by_key = read.open_table(TRANSACTIONS)?.len()? + read.open_table(NUMBERS)?.len()?;
            Ok((read.open_table(LEAVES)?.len()?, by_key + read.open_table(ENTRIES)?.len()?))
        })
    }

    /// The keys that begin with `prefix`, with their values, in order.
    pub(crate) fn leaves_below(
        &self,
        prefix: &[u8],
    ) -> Result<impl Iterator<Item = Result<Leaf, StateError>>, StateError> {
        let mut range = caught(|| Ok(self.database.begin_read()?.open_table(LEAVES)?.range(prefix..)?))?;
        let mut next = move || {
            let leaf = range.next().transpose()?.filter(|(key, _)| key.value().starts_with(prefix));
            Ok(leaf.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())))
        };
        Ok(std::iter::from_fn(move || caught(&mut next).transpose()))
    }

    /// Computes the Merkle root of the state. The computation needs the leaves sorted by the hashes
    /// of their keys, and uses a temporary file in `folder` for sorting. That file holds only
    /// hashes, not the keys and values themselves.
    pub(crate) fn root(&self, folder: &Path) -> Result<Digest, StateError> {
        let count = usize::try_from(self.counts()?.0).unwrap_or(usize::MAX);
        let depth = depth_for(count.saturating_mul(2 * size_of::<Digest>()));
        let mut buckets = Buckets::new(folder, 1 << depth);
        for leaf in self.leaves_below(&[])? {
            let (key, value) = leaf.map(|(key, value)| (key_hash(&key), sha256(&value)))?;
            buckets.add(part_of_key(&key, depth), &[&key.0, &value.0])?;
        }
        let mut parts = Vec::new();
        for index in 0..1 << depth {
            let bytes = buckets.read(index)?;
            let pairs = bytes.as_chunks().0.chunks(2).map(|pair| (Digest(pair[0]), Digest(pair[1])));
            let twice = || redb::Error::Corrupted("a key occurs twice".to_owned());
            parts.push(part_with_hashes(depth, index, pairs.collect()).ok_or_else(twice)?);
        }
        Ok(root_of(&parts).expect("each leaf must be in its own part"))
    }

    /// Calls `see` with each record of the three indexes: transactions by id, transactions by
    /// number, and topic entries.
    pub(crate) fn each_record(
        &self,
        mut see: impl FnMut(Record) -> io::Result<()>,
    ) -> Result<(), StateError> {
        caught(|| {
            let read = self.database.begin_read()?;
            for (table, key_of) in [TRANSACTIONS, NUMBERS].into_iter().zip([key_of_id, key_of_number]) {
                for row in read.open_table(table)?.iter()? {
                    let (key, place) = row?;
                    let (height, index) = place.value();
                    see((key_of(key.value()), (Seq::new(height), index, 0)))?;
                }
            }
            for row in read.open_table(ENTRIES)?.iter()? {
                let (key, place) = row?;
                let ((topic, entry), (height, index, operation)) = (key.value(), place.value());
                see((key_of_entry(topic, entry), (Seq::new(height), index, operation)))?;
            }
            Ok(())
        })
    }
}
