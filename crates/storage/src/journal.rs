//! The journal: what blocks do not show. That is which keys have expired in each block, and what contracts have written.
//!
//! It is derived data. No error in it stops a node, and nothing repairs, fetches or backs it up: a read of a block that
//! it lacks gets `None`.

mod table;
mod track;

use crate::blocks::StoredBlock;
use quorate_ledger::{ExecutedBlock, Machine, Snapshot, Write};
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{LedgerId, LedgerTime, Seq};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use table::{Step, Table};
use track::Track;

/// The journal's folder in a data directory.
pub const FOLDER: &str = "journal";
/// The memory for the keys that expire soonest.
const TABLE_BYTES: usize = 128 << 20;
/// A table with more keys than this is loaded on a thread of its own.
const FEW_KEYS: usize = 1_024;
/// Execution waits for that thread once the keys of the blocks since take this much.
const BACKLOG_BYTES: usize = 64 << 20;

/// The index of a transaction, a state key, and its new value.
pub type KeyWrite = (u32, Vec<u8>, Option<Vec<u8>>);

/// A replica's journal. Clones share it.
#[derive(Clone)]
pub struct Journal(Arc<Inner>);

struct Inner {
    expiries: Track,
    writes: Track,
    table_bytes: usize,
    follower: Mutex<Follower>,
    loader: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Default)]
struct Follower {
    /// The block that the table has reached, or will reach with the backlog. `None` if it must be loaded.
    height: Option<Seq>,
    table: Option<Table>,
    /// The state before the next block, if the table may lack keys that expire in that block.
    before: Option<Snapshot>,
    backlog: Vec<Step>,
    backlog_bytes: usize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Journal {
    /// Opens the journal in the data directory `directory`.
    pub fn open(directory: &Path, ledger: LedgerId) -> Self {
        Self::with_table(directory, ledger, TABLE_BYTES)
    }

    fn with_table(directory: &Path, ledger: LedgerId, table_bytes: usize) -> Self {
        let folder = directory.join(FOLDER);
        Self(Arc::new(Inner {
            expiries: Track::open(&folder, ledger, track::EXPIRIES),
            writes: Track::open(&folder, ledger, track::WRITES),
            table_bytes,
            follower: Mutex::default(),
            loader: Mutex::default(),
        }))
    }

    /// Call this before `machine` executes a block. If necessary, it learns from the state which keys will expire.
    ///
    /// # Panics
    /// If the operating system fails to spawn a thread.
    pub fn prepare(&self, machine: &Machine) {
        self.catch_up(machine);
        let follower = &mut *lock(&self.0.follower);
        let is_partial = follower.table.as_ref().is_some_and(|table| !table.reaches(LedgerTime(u64::MAX)));
        follower.before = is_partial.then(|| machine.state().snapshot());
    }

    fn catch_up(&self, machine: &Machine) {
        let (height, follower) = (machine.height(), lock(&self.0.follower));
        let is_in_step =
            follower.height == Some(height) && !follower.table.as_ref().is_some_and(Table::is_running_out);
        let is_slow = follower.backlog_bytes > BACKLOG_BYTES;
        drop(follower);
        if is_slow || !is_in_step {
            self.wait_for_table();
        }
        if is_in_step {
            return;
        }
        *lock(&self.0.follower) = Follower { height: Some(height), ..Follower::default() };
        let (state, journal) = (machine.state().snapshot(), self.clone());
        if state.expiring().nth(FEW_KEYS).is_none() {
            return self.load(&state);
        }
        let loader =
            std::thread::Builder::new().name("journal".to_owned()).spawn(move || journal.load(&state));
        *lock(&self.0.loader) = Some(loader.expect("the operating system must allow another thread"));
    }

    /// `None` if the state is damaged. Execution meets that by itself.
    fn table_of(&self, state: &Snapshot) -> Option<Table> {
        let mut table = Table::new(self.0.table_bytes);
        let loaded = state.expiring().try_for_each(|key| {
            key.map(|key| key.into_iter().for_each(|(key, expires)| table.set(key, Some(expires))))
        });
        loaded.ok().map(|()| table)
    }

    fn load(&self, state: &Snapshot) {
        let (table, mut follower) = (self.table_of(state), lock(&self.0.follower));
        let Follower { height, backlog, .. } = std::mem::take(&mut *follower);
        if let Some(mut table) = table {
            backlog.into_iter().for_each(|step| self.take_step(&mut table, step));
            (follower.height, follower.table) = (height, Some(table));
        }
    }

    /// Waits until the journal has all blocks that it was given.
    pub fn wait_for_table(&self) {
        let loader = lock(&self.0.loader).take();
        _ = loader.map(JoinHandle::join);
    }

    /// Whether expiries of executed blocks are still to come.
    pub fn is_loading(&self) -> bool {
        let follower = lock(&self.0.follower);
        follower.height.is_some() && follower.table.is_none()
    }

    fn take_step(&self, table: &mut Table, step: Step) {
        let height = step.height;
        if let Some(record) = table.take_step(step) {
            self.0.expiries.add(height, &record);
        }
    }

    /// Records `block`, which has followed [`Journal::prepare`].
    pub fn add(&self, block: &ExecutedBlock) {
        let height = block.header.height;
        if !block.writes.is_empty() {
            let mut record = Writer::untagged();
            for (index, writes) in &block.writes {
                record.u32(*index).count(writes.len());
                for (key, write) in writes {
                    match write {
                        Write::Set(value) => record.long(key).u8(1).long(value),
                        _ => record.long(key).u8(0),
                    };
                }
            }
            self.0.writes.add(height.get(), &record.finish());
        }
        let step = Step::of(&block.header, block.transactions().map(|(_, signed, result)| (signed, result)));
        let follower = &mut *lock(&self.0.follower);
        follower.height = follower.height.map(Seq::next).filter(|next| *next == height);
        if let Some(before) = follower.before.take()
            && follower.table.as_ref().is_some_and(|table| !table.reaches(block.header.time))
            && let Some(table) = self.table_of(&before)
        {
            follower.table = Some(table);
        }
        match &mut follower.table {
            _ if follower.height.is_none() => {}
            Some(table) => self.take_step(table, step),
            None => {
                follower.backlog_bytes += step.bytes();
                follower.backlog.push(step);
            }
        }
    }

    /// Makes the journal durable. Call this before a state is stored, since a restart executes only later blocks again.
    pub fn sync(&self) {
        self.0.expiries.sync();
        self.0.writes.sync();
    }

    /// Removes the files that have only blocks below `first`.
    pub fn prune(&self, first: Seq) {
        self.0.expiries.prune(first.get());
        self.0.writes.prune(first.get());
    }

    /// The keys that have expired in the block at `height`.
    pub fn expired(&self, height: u64) -> Option<Vec<Vec<u8>>> {
        let (record, mut keys) = (self.0.expiries.get(height)?, Vec::new());
        let mut reader = Reader::new(&record);
        while !reader.is_at_end() {
            keys.push(reader.long().ok()?.to_vec());
        }
        Some(keys)
    }

    /// What contracts have written in the block at `height`. Only a block with a committed call has a record.
    pub fn writes(&self, height: u64) -> Option<Vec<KeyWrite>> {
        let record = self.0.writes.get(height)?;
        let read = |mut reader: Reader<'_>| {
            let mut writes = Vec::new();
            while !reader.is_at_end() {
                let index = reader.u32()?;
                for _ in 0..reader.count(record.len(), "writes")? {
                    let key = reader.long()?.to_vec();
                    writes.push((
                        index,
                        key,
                        if reader.u8()? == 0 { None } else { Some(reader.long()?.to_vec()) },
                    ));
                }
            }
            Ok::<_, LayoutError>(writes)
        };
        read(Reader::new(&record)).ok()
    }

    /// The first block above `height` at which the expiries, or else the writes, begin again.
    pub fn resumes_after(&self, height: u64, of_expiries: bool) -> Option<u64> {
        if of_expiries { &self.0.expiries } else { &self.0.writes }.next_first(height)
    }

    /// Works out the expiries of the gap around `height`, but of no block above `newest`. `block` must return the blocks
    /// from the first on. Returns whether it has, and the table was large enough.
    pub fn fill(&self, height: u64, newest: u64, mut block: impl FnMut(Seq) -> Option<StoredBlock>) -> bool {
        let (track, mut table, mut file) = (&self.0.expiries, Table::new(self.0.table_bytes), None);
        let last = track.next_first(height).map_or(newest, |next| newest.min(next - 1));
        let first = track.gap_begins(height);
        let is_filled = (1..=last).all(|at| {
            let record = block(Seq::new(at)).and_then(|StoredBlock { block, results }| {
                let transactions = block.batch.iter().flat_map(|batch| &batch.transactions);
                table.take_step(Step::of(&block.header, transactions.zip(&results)))
            });
            record.is_some_and(|record| at < first || track.add_to(&mut file, at, &record))
        });
        track.close(file);
        is_filled
    }
}

#[cfg(test)]
mod tests;
