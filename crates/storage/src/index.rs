//! The transaction index. It finds a transaction by its id, or by its session and number. It also
//! finds the transaction that appended a given topic entry.
//!
//! New records stay in memory until the next checkpoint. The index then writes them to a sorted
//! file, called a run. Runs of similar size are merged, up to a size limit. A run is deleted once
//! all the blocks that it covers are pruned.

mod entries;
mod run;

use crate::state::folder::Folder;
use quorate_crypto::sha256_of;
use quorate_ledger::ExecutedBlock;
use quorate_types::{Seq, TransactionId};
use run::Run;
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use entries::{IndexEntry, index_entries, number_key, stored_entries};
pub(crate) use run::RunInfo;

pub(crate) const SUFFIX: &str = ".index";
/// The maximum number of records in a run (a sorted index file) that results from a merge. The
/// limit keeps each merge short.
const MAX_MERGED: usize = 4 << 20;
/// A merge of sorted files (runs) must yield a run at least this many times as large as the oldest
/// run that goes into it. So this many runs of equal size merge into one.
const FAN_IN: usize = 4;

/// A lookup key of the index: a truncated SHA-256 hash. It is long enough that a malicious client
/// cannot find collisions by brute force.
pub(crate) type Key = [u8; 24];
/// The location of an operation: block height, transaction index and operation index.
pub type Place = (Seq, u32, u32);
pub(crate) type Record = (Key, Place);

fn key_of(fields: &[&[u8]]) -> Key {
    *sha256_of(fields).0.first_chunk().expect("a hash is longer than a key")
}

pub(crate) fn key_of_id(id: &[u8]) -> Key {
    key_of(&[&[1], id])
}

pub(crate) fn key_of_number(number: &[u8]) -> Key {
    key_of(&[&[2], number])
}

pub(crate) fn key_of_entry(topic: &[u8], entry: u64) -> Key {
    key_of(&[&[3], &entry.to_be_bytes(), topic])
}

#[derive(Default)]
struct Contents {
    /// The records that have not been written to a run yet.
    recent: HashMap<Key, Place>,
    /// The runs, oldest first.
    runs: Arc<Vec<Arc<Run>>>,
    /// The runs (sorted index files) that are no longer in use, because they were merged or
    /// dropped. The state store's manifest on disk may still refer to these files, so they must not
    /// be deleted until a new manifest is durable.
    replaced: Vec<RunInfo>,
    /// The file number of the newest run.
    last_number: u64,
    /// The position in `runs` where the last topic lookup succeeded. The next lookup tries that run
    /// first, because clients usually read a topic's entries in order.
    topic_run: usize,
}

/// The index. No lookup holds a lock while it reads from disk.
///
/// # Errors
/// A method that returns a `Result` fails if the disk fails or a run is damaged.
pub struct Index {
    folder: Arc<Folder>,
    contents: Mutex<Contents>,
}

impl Index {
    pub(crate) fn open(folder: &Arc<Folder>, runs: &[RunInfo]) -> io::Result<Self> {
        let last_number = runs.last().map_or(0, |run| run.number);
        let runs =
            runs.iter().map(|info| Run::open(folder, *info).map(Arc::new)).collect::<Result<_, _>>()?;
        let contents = Contents { runs: Arc::new(runs), last_number, ..Contents::default() };
        Ok(Self { folder: folder.clone(), contents: Mutex::new(contents) })
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Indexes the transactions of `block`, at first only in memory. The records become durable
    /// when the state store saves the state after `block`, or a later state.
    pub fn add_block(&self, block: &ExecutedBlock) {
        self.add_entries(&index_entries(block.header.height, block.transactions()));
    }

    pub(crate) fn add_entries(&self, entries: &[IndexEntry]) {
        let mut records = Vec::with_capacity(2 * entries.len());
        for entry in entries {
            let place = |operation| (entry.height, entry.index, operation);
            records.extend([key_of_id(&entry.id.0), key_of_number(&entry.number)].map(|key| (key, place(0))));
            for (topic, number, operation) in &entry.appended {
                records.push((key_of_entry(topic, *number), place(*operation)));
            }
        }
        self.add(records);
    }

    pub(crate) fn add(&self, records: Vec<Record>) {
        self.lock().recent.extend(records);
    }

    /// Finds transaction `id`, if it has committed or failed. Returns the height of its block and
    /// its position in that block. May return `None` if the block has been pruned.
    pub fn transaction(&self, id: &TransactionId) -> io::Result<Option<(Seq, u32)>> {
        Ok(self.find(&key_of_id(&id.0), false)?.map(|(height, index, _)| (height, index)))
    }

    /// Finds the last transaction with a given sender, session and transaction number.
    /// [`number_key`] encodes these three as `number`. Returns the height of the transaction's
    /// block and its position in that block.
    pub fn number(&self, number: &[u8]) -> io::Result<Option<(Seq, u32)>> {
        Ok(self.find(&key_of_number(number), false)?.map(|(height, index, _)| (height, index)))
    }

    /// The operation that appended entry number `entry` to `topic`.
    pub fn topic_entry(&self, topic: &[u8], entry: u64) -> io::Result<Option<Place>> {
        self.find(&key_of_entry(topic, entry), true)
    }

    fn find(&self, key: &Key, is_topic: bool) -> io::Result<Option<Place>> {
        let (runs, likely) = {
            let contents = self.lock();
            if let Some(place) = contents.recent.get(key) {
                return Ok(Some(*place));
            }
            (
                contents.runs.clone(),
                Some(contents.topic_run).filter(|at| is_topic && *at < contents.runs.len()),
            )
        };
        for at in likely.into_iter().chain((0..runs.len()).rev()) {
            if let Some(place) = runs[at].find(key)? {
                if is_topic {
                    self.lock().topic_run = at;
                }
                return Ok(Some(place));
            }
        }
        Ok(None)
    }

    /// Writes the in-memory records of all blocks up to `height` to a new sorted file (a run).
    /// Drops the records of pruned blocks, which are those below `first_block`. Returns the runs
    /// that the state store must list in its next manifest. The run files are synced, but the
    /// caller must still sync the directory.
    pub(crate) fn write(&self, height: Seq, first_block: Seq) -> io::Result<Vec<RunInfo>> {
        let (mut new, runs, number) = {
            let contents = &mut *self.lock();
            contents.last_number += 1;
            let new = contents.recent.iter().filter(|(_, place)| place.0 <= height);
            let new: Vec<Record> = new.map(|(key, place)| (*key, *place)).collect();
            (new, contents.runs.clone(), contents.last_number)
        };
        let (mut kept, mut replaced): (Vec<_>, Vec<_>) =
            runs.iter().cloned().partition(|run| run.info.last >= first_block);
        if !new.is_empty() {
            new.sort_unstable();
            let merging = kept.split_off(kept.len() - runs_to_merge(&kept, new.len()));
            let mut records: Records<'_> = Box::new(new.into_iter().map(Ok));
            for run in merging.iter().rev() {
                records = merged(records, run.records());
            }
            let records = records.filter(|record| !matches!(record, Ok((_, place)) if place.0 < first_block));
            kept.push(Arc::new(Run::write(&self.folder, (number, height), records)?));
            replaced.extend(merging);
        }
        let infos = kept.iter().map(|run| run.info).collect();
        let contents = &mut *self.lock();
        contents.recent.retain(|_, place| place.0 > height);
        contents.runs = Arc::new(kept);
        contents.replaced.extend(replaced.iter().map(|run| run.info));
        Ok(infos)
    }

    /// Deletes the files of runs that were merged or dropped. The state store's old manifest still
    /// lists these files, so the caller must first make the new manifest durable.
    pub(crate) fn remove_replaced(&self) -> io::Result<()> {
        let replaced = std::mem::take(&mut self.lock().replaced);
        replaced.iter().try_for_each(|run| self.folder.disk.by_name().remove(&run.name()))
    }

    /// How many records all runs hold in total.
    pub(crate) fn stored_records(&self) -> usize {
        self.lock().runs.iter().map(|run| run.info.records).sum()
    }

    /// Reads all runs and verifies their checksums.
    pub(crate) fn check(&self) -> io::Result<()> {
        let runs = self.lock().runs.clone();
        runs.iter().flat_map(|run| run.records()).try_for_each(|record| record.map(drop))
    }
}

/// Returns how many of the newest `runs` to merge into the next run. `new` is the number of new
/// records. The merged run must be at least [`FAN_IN`] times as large as the oldest run that goes
/// into it. Runs therefore grow quickly, and each record is rewritten only a few times.
fn runs_to_merge(runs: &[Arc<Run>], new: usize) -> usize {
    let (mut total, mut count) = (new, 0);
    for (taken, run) in (1..).zip(runs.iter().rev()) {
        total += run.info.records;
        if total > MAX_MERGED {
            break;
        }
        if total >= FAN_IN * run.info.records {
            count = taken;
        }
    }
    count
}

type Records<'a> = Box<dyn Iterator<Item = io::Result<Record>> + 'a>;

/// Merges two sorted sequences. If a key occurs in both, the record from `newer` wins.
fn merged<'a>(newer: Records<'a>, older: impl Iterator<Item = io::Result<Record>> + 'a) -> Records<'a> {
    let (mut newer, mut older) = (newer.peekable(), older.peekable());
    Box::new(std::iter::from_fn(move || match (newer.peek(), older.peek()) {
        (Some(Ok(new)), Some(Ok(old))) => match new.0.cmp(&old.0) {
            std::cmp::Ordering::Less => newer.next(),
            std::cmp::Ordering::Equal => older.next().and(newer.next()),
            std::cmp::Ordering::Greater => older.next(),
        },
        (None, _) | (_, Some(Err(_))) => older.next(),
        _ => newer.next(),
    }))
}

#[cfg(test)]
mod tests;
