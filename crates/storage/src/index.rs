//! The transaction index. It finds a transaction by its id, or by its session and number. It also
//! finds the transaction that appended a given topic entry.
//!
//! New records wait in a buffer in memory. A full buffer moves to a *draft*, a sorted file that a
//! restart discards. At a checkpoint, the index writes the waiting records to a durable sorted
//! file, called a run. Runs of similar size are merged. A run is deleted once all the blocks that
//! it covers are pruned.
//!
//! Blocks may be added in any order, and more than once. If a key has several records, the record
//! of the highest block counts. After a repair, the index may lack all blocks up to some height. The
//! replica then adds them in the background, newest first (D4).

mod entries;
mod merging;
mod run;

use crate::state::folder::Folder;
use merging::{Records, merged, runs_to_merge};
use quorate_crypto::sha256_of;
use quorate_ledger::ExecutedBlock;
use quorate_types::{Seq, TransactionId};
use run::{Run, RunWriter};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use entries::{IndexEntry, index_entries, number_key, stored_entries};
pub use merging::Merger;
pub(crate) use run::RunInfo;

pub(crate) const SUFFIX: &str = ".index";

struct Limits {
    /// The size of the buffer.
    buffered_records: usize,
    /// A commit merges no more records than this, so that it stays short.
    merged_records: usize,
}

/// The buffer fills a hash table of 2¹⁸ places, which takes about 10 MiB.
const LIMITS: Limits = Limits { buffered_records: 7 << 15, merged_records: 4 << 20 };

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

pub(crate) fn records_of(entries: &[IndexEntry]) -> Vec<Record> {
    let mut records = Vec::with_capacity(2 * entries.len());
    for entry in entries {
        let place = |operation| (entry.height, entry.index, operation);
        records.extend([key_of_id(&entry.id.0), key_of_number(&entry.number)].map(|key| (key, place(0))));
        for (topic, number, operation) in &entry.appended {
            records.push((key_of_entry(topic, *number), place(*operation)));
        }
    }
    records
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A sorted file of records that wait for a checkpoint. It is never synced, and no manifest lists
/// it, because it may hold blocks above the next checkpoint.
#[derive(Clone)]
struct Draft {
    run: Arc<Run>,
    /// The records of lower blocks, if there are any, have been written to a run already.
    lowest: Seq,
}

impl Draft {
    /// The waiting records of the blocks up to `height`, in order.
    fn records_up_to(&self, height: Seq) -> Records {
        let heights = self.lowest..=height;
        let is_wanted = move |record: &Record| heights.contains(&record.1.0);
        Box::new(self.run.records().filter(move |record| record.as_ref().map_or(true, &is_wanted)))
    }
}

#[derive(Default)]
struct Contents {
    /// The buffer: the records that are in no file yet.
    recent: HashMap<Key, Place>,
    /// The lowest block that was added since the latest commit began.
    lowest_added: Option<Seq>,
    drafts: Arc<Vec<Draft>>,
    /// The runs, in the order of their file numbers.
    runs: Arc<Vec<Arc<Run>>>,
    /// The runs up to this file number are left to the [`Merger`].
    merging_up_to: u64,
    /// The runs that the [`Merger`] has replaced since the latest commit listed the runs.
    merged: Vec<RunInfo>,
    /// The files that are no longer in use, because they were merged or dropped. The state store's
    /// manifest on disk may still refer to these files, so they must not be deleted until a new
    /// manifest is durable.
    replaced: Vec<RunInfo>,
    /// The highest file number so far.
    last_number: u64,
    /// The blocks below this height were pruned at the latest commit.
    first_block: Seq,
    /// The index may lack the blocks up to this one.
    lacking: Seq,
    /// The number of the file in which the last topic lookup succeeded. The next lookup tries that
    /// file first, because clients usually read a topic's entries in order.
    topic_file: u64,
}

impl Contents {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Those of `runs` that no unfinished merge needs.
    fn free_runs<'a>(&self, runs: &'a [Arc<Run>]) -> &'a [Arc<Run>] {
        &runs[runs.partition_point(|run| run.info.number <= self.merging_up_to)..]
    }

    /// Forgets the waiting records up to `height`, after a commit has copied them from the buffer
    /// and from the drafts `copied`. Keeps those that were added during the commit.
    fn forget_up_to(&mut self, height: Seq, copied: &[Draft]) {
        let kept_from = self.lowest_added.map_or(height.next(), |lowest| lowest.min(height.next()));
        let used = self.recent.len();
        self.recent.retain(|_, place| place.0 >= kept_from);
        // Under a steady load, the next checkpoint needs as much room again.
        self.recent.shrink_to(2 * used);
        Arc::make_mut(&mut self.drafts).retain_mut(|draft| {
            if copied.iter().any(|other| other.run.info == draft.run.info) {
                draft.lowest = height.next();
            }
            let is_spent = draft.lowest > draft.run.info.last;
            self.replaced.extend(is_spent.then_some(draft.run.info));
            !is_spent
        });
    }
}

/// How far [`Index::check_step`] has come.
#[derive(Debug, Default)]
pub(crate) struct RunCheck {
    /// The file number and the frame to read next.
    next: (u64, usize),
    /// The highest file number when the check began. The check leaves out later runs, so that it
    /// ends however fast the index grows.
    last_number: Option<u64>,
}

/// The index. No lookup holds a lock while it reads from disk.
///
/// # Errors
/// A method that returns a `Result` fails if the disk fails or a run is damaged.
pub struct Index {
    folder: Arc<Folder>,
    limits: Limits,
    /// Held while records are added, so that the buffer gains none while it moves to a draft.
    adding: Mutex<()>,
    /// Held by whoever replaces runs or drafts.
    writing: Mutex<()>,
    contents: Mutex<Contents>,
}

impl Index {
    pub(crate) fn open(folder: &Arc<Folder>, runs: &[RunInfo]) -> io::Result<Self> {
        let last_number = runs.last().map_or(0, |run| run.number);
        let (lacking, runs) = match runs {
            [first, runs @ ..] if *first == RunInfo::lacking(first.last) => (first.last, runs),
            runs => (Seq::ZERO, runs),
        };
        let runs =
            runs.iter().map(|info| Run::open(folder, *info).map(Arc::new)).collect::<Result<_, _>>()?;
        let contents =
            Mutex::new(Contents { runs: Arc::new(runs), last_number, lacking, ..Contents::default() });
        let (adding, writing) = Default::default();
        Ok(Self { folder: folder.clone(), limits: LIMITS, adding, writing, contents })
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        lock(&self.contents)
    }

    /// Indexes the transactions of `block`. The records become durable when the state store next
    /// saves the state after `block`, or a later state.
    pub fn add_block(&self, block: &ExecutedBlock) -> io::Result<()> {
        self.add_entries(&index_entries(block.header.height, block.transactions()))
    }

    /// Like [`Index::add_block`], but takes the entries of a block.
    pub fn add_entries(&self, entries: &[IndexEntry]) -> io::Result<()> {
        self.add(records_of(entries))
    }

    /// The highest block that the index may lack. It has all stored blocks above that one.
    pub fn lacking(&self) -> Seq {
        self.lock().lacking
    }

    /// Notes that the index may lack the blocks up to `height`. The next commit stores the note.
    pub fn note_lacking(&self, height: Seq) {
        let lacking = &mut self.lock().lacking;
        *lacking = height.max(*lacking);
    }

    /// Adds the `entries` of block `height`, which [`Index::lacking`] has named.
    pub fn add_lacking(&self, height: Seq, entries: &[IndexEntry]) -> io::Result<()> {
        self.add_entries(entries)?;
        let lacking = &mut self.lock().lacking;
        if *lacking == height {
            *lacking = height.previous();
        }
        Ok(())
    }

    pub(crate) fn add(&self, records: Vec<Record>) -> io::Result<()> {
        let _adding = lock(&self.adding);
        let mut records = records.into_iter();
        while records.len() > 0 {
            let mut contents = self.lock();
            let room = self.limits.buffered_records - contents.recent.len();
            for (key, place) in records.by_ref().take(room) {
                contents.recent.entry(key).and_modify(|old| *old = place.max(*old)).or_insert(place);
                contents.lowest_added = Some(contents.lowest_added.map_or(place.0, |low| low.min(place.0)));
            }
            if contents.recent.len() == self.limits.buffered_records {
                let all = contents.recent.iter().map(|(key, place)| (*key, *place)).collect();
                drop(contents);
                self.write_draft(all)?;
            }
        }
        Ok(())
    }

    /// Moves the buffer, whose content is `records`, to a new draft.
    fn write_draft(&self, mut records: Vec<Record>) -> io::Result<()> {
        records.sort_unstable();
        let lowest = records.iter().map(|(_, place)| place.0).min().unwrap_or_default();
        let run = self.write_run(lowest, Box::new(records.into_iter().map(Ok)))?.finish();
        let contents = &mut *self.lock();
        Arc::make_mut(&mut contents.drafts).push(Draft { run, lowest });
        contents.recent.clear();
        Ok(())
    }

    /// Writes sorted `records` to a new file, without syncing it.
    fn write_run(&self, height: Seq, mut records: Records) -> io::Result<RunWriter> {
        let number = self.lock().next_number();
        let mut writer = RunWriter::create(&self.folder, (number, height))?;
        writer.write(&self.folder, &mut records, usize::MAX).map(|_| writer)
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
        let (mut found, drafts, runs, topic_file) = {
            let contents = self.lock();
            let found = contents.recent.get(key).copied();
            (found, contents.drafts.clone(), contents.runs.clone(), contents.topic_file)
        };
        let files = || runs.iter().chain(drafts.iter().map(|draft| &draft.run)).rev();
        let is_likely = |run: &&Arc<Run>| is_topic && run.info.number == topic_file;
        for run in files().filter(is_likely).chain(files().filter(|run| !is_likely(run))) {
            // A topic entry has only one place. Any other key may recur in a higher block.
            if found.is_some_and(|(height, ..)| is_topic || height >= run.info.last) {
                continue;
            }
            found = found.max(run.find(key)?);
            if is_topic && found.is_some() {
                self.lock().topic_file = run.info.number;
            }
        }
        Ok(found)
    }

    /// Writes the waiting records of all blocks up to `height` to a new sorted file (a run). Drops
    /// the records of pruned blocks, which are those below `first_block`. Returns the runs that the
    /// state store must list in its next manifest. The run files are synced, but the caller must
    /// still sync the directory.
    pub(crate) fn write(&self, height: Seq, first_block: Seq) -> io::Result<Vec<RunInfo>> {
        let _writing = lock(&self.writing);
        let (mut new, mut drafts, runs, merging_up_to, lacking) = {
            let contents = &mut *self.lock();
            (contents.lowest_added, contents.first_block) = (None, first_block);
            let new = contents.recent.iter().filter(|(_, place)| place.0 <= height);
            let new: Vec<Record> = new.map(|(key, place)| (*key, *place)).collect();
            (new, contents.drafts.to_vec(), contents.runs.clone(), contents.merging_up_to, contents.lacking)
        };
        drafts.retain(|draft| draft.lowest <= height);
        let is_kept = |run: &Arc<Run>| run.info.last >= first_block || run.info.number <= merging_up_to;
        let (mut kept, mut replaced): (Vec<_>, Vec<_>) = runs.iter().cloned().partition(is_kept);
        let count = new.len() + drafts.iter().map(|draft| draft.run.info.records).sum::<usize>();
        if count > 0 {
            new.sort_unstable();
            let free = self.lock().free_runs(&kept);
            let merging = kept.split_off(kept.len() - runs_to_merge(free, count, self.limits.merged_records));
            let mut sources: Vec<Records> = vec![Box::new(new.into_iter().map(Ok))];
            sources.extend(drafts.iter().map(|draft| draft.records_up_to(height)));
            sources.extend(merging.iter().map(Run::records));
            let writer = self.write_run(height, merged(sources, first_block))?;
            writer.sync()?;
            kept.push(writer.finish());
            replaced.extend(merging);
        }
        let note = (lacking >= first_block.max(Seq::new(1))).then(|| RunInfo::lacking(lacking));
        let infos = note.into_iter().chain(kept.iter().map(|run| run.info)).collect();
        let contents = &mut *self.lock();
        contents.runs = Arc::new(kept);
        contents.replaced.append(&mut contents.merged);
        contents.replaced.extend(replaced.iter().map(|run| run.info));
        contents.forget_up_to(height, &drafts);
        Ok(infos)
    }

    /// Deletes the files of runs that were merged or dropped. The state store's old manifest still
    /// lists these files, so the caller must first make the new manifest durable.
    pub(crate) fn remove_replaced(&self) -> io::Result<()> {
        let replaced = std::mem::take(&mut self.lock().replaced);
        replaced.iter().try_for_each(|run| self.remove(run))
    }

    fn remove(&self, run: &RunInfo) -> io::Result<()> {
        self.folder.disk.by_name().remove(&run.name())
    }

    /// How many records all runs hold in total.
    pub(crate) fn stored_records(&self) -> usize {
        self.lock().runs.iter().map(|run| run.info.records).sum()
    }

    /// Reads all runs and verifies their checksums.
    pub(crate) fn check(&self) -> io::Result<()> {
        let mut check = RunCheck::default();
        while self.check_step(&mut check, u64::MAX)? > 0 {}
        Ok(())
    }

    /// Verifies about `max_bytes` more of the runs. Returns how many bytes it has read, which is
    /// zero once the check is over.
    pub(crate) fn check_step(&self, check: &mut RunCheck, max_bytes: u64) -> io::Result<u64> {
        let (runs, last_number) = {
            let contents = self.lock();
            (contents.runs.clone(), *check.last_number.get_or_insert(contents.last_number))
        };
        let ((number, frame), mut bytes) = (check.next, 0);
        for run in runs.iter().filter(|run| (number..=last_number).contains(&run.info.number)) {
            for frame in if run.info.number == number { frame } else { 0 }..run.info.frames() {
                bytes += run.check_frame(frame)?;
                check.next = (run.info.number, frame + 1);
                if bytes >= max_bytes {
                    return Ok(bytes);
                }
            }
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests;
