//! Brings a data directory of an [older](crate::older) store format to the present one.
//!
//! A state file is copied into the state store, and stays unchanged. The format number in `META.toml`
//! determines which copy is in use, so the migration takes effect at the moment when it writes
//! `META.toml`. Only then does the log get its salt.

use crate::directory::{DataDirectory, DirectoryError};
use crate::disk::{Disk, SharedDisk};
use crate::log::{LogError, SegmentedLog};
use crate::state::folder::damaged;
use crate::state::{StateStore, is_damage};
use crate::state_file::{self, FileReader, StateFile};
use quorate_ledger::tree::{Leaf, TreeSizes};
use quorate_ledger::{Changes, StateProof, StoredState};
use quorate_types::{Digest, LedgerId, Record, Seq};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// How many index records a migration buffers before it writes them.
const RECORDS_PER_WRITE: usize = if cfg!(test) { 100 } else { 200_000 };

/// The progress of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// What the migration is doing, such as "copies the state".
    pub step: &'static str,
    pub done: u64,
    pub total: u64,
}

/// Copies the state file in `directory` into the state store on `disk`: first the keys and values,
/// then the transaction index. The import commits in batches, so it can resume after an
/// interruption.
///
/// # Errors
/// If the disk fails, or the file is damaged ([`is_damage`]). The error kind is
/// [`io::ErrorKind::ResourceBusy`] if another process is using the file.
pub fn import(
    directory: &Path,
    disk: &Arc<dyn SharedDisk>,
    (ledger, sizes): (LedgerId, TreeSizes),
    mut report: impl FnMut(Progress),
) -> io::Result<()> {
    let path = directory.join(state_file::NAME);
    report(Progress { step: "checks the file", done: 0, total: 1 });
    let (mut file, is_checked) = match FileReader::open(&path) {
        Err(error) if error.is_not_closed() => (checked(&path)?, true),
        opened => (opened?, false),
    };
    let position = file.position()?;
    let store = open_at(disk, (ledger, sizes), position)?;
    if !is_checked && store.position().is_none() {
        drop(file);
        file = checked(&path)?;
    }
    let Some(position) = position else { return Ok(()) };
    let (proof, (keys, total)) = (file.proof()?, file.counts()?);
    let leaves = file.leaves_below(&[])?.map(|leaf| Ok(leaf?));
    let state = copy_state(leaves, &store, position, sizes, |done| {
        report(Progress { step: "copies the state", done, total: keys });
    })?;
    check_root(state.tree.root(), proof.as_ref())?;
    let commit = |records| {
        store.index().add(records)?;
        store.commit(state.clone(), proof.clone(), Seq::ZERO).map(drop)
    };
    let (mut some, mut done, stored) = (Vec::new(), 0, store.index().stored_records() as u64);
    file.each_record(|record @ (_, (height, ..))| {
        // If the state file came from a backup, its index also has records for blocks above the
        // state's height. Skip those records, because the node adds them again when it executes the
        // blocks.
        if height <= state.height {
            done += 1;
            some.extend((done > stored).then_some(record));
        }
        if some.len() == RECORDS_PER_WRITE {
            commit(std::mem::take(&mut some))?;
            report(Progress { step: "copies the index", done, total });
        }
        Ok(())
    })?;
    commit(some).map(|()| report(Progress { step: "copies the index", done: total, total }))
}

/// Opens the state file and verifies all its checksums. Repairs the file if it was not closed
/// properly.
fn checked(path: &Path) -> io::Result<FileReader> {
    drop(StateFile::open(path)?);
    Ok(FileReader::open(path)?)
}

/// Copies `leaves`, which are in order, to `store`. Skips the keys that an interrupted import has already
/// copied. Commits in steps that fit into the cache, and reports how many keys are done.
pub(crate) fn copy_state(
    leaves: impl Iterator<Item = io::Result<Leaf>>,
    store: &StateStore,
    (height, header_hash): (Seq, Digest),
    sizes: TreeSizes,
    mut report: impl FnMut(u64),
) -> io::Result<StoredState> {
    const LEAF_OVERHEAD_BYTES: usize = 32;
    let empty = || StoredState { height, header_hash, tree: store.empty_tree().clone() };
    let mut state = store.stored().map_or_else(empty, |(state, _)| state);
    let (stored, mut leaves) = (state.tree.key_count(), (1..).zip(leaves).peekable());
    let (mut step, mut bytes) = (Vec::new(), 0);
    while let Some((done, leaf)) = leaves.next() {
        let (key, value) = leaf?;
        if done <= stored {
            continue;
        }
        bytes += key.len() + value.len() + LEAF_OVERHEAD_BYTES;
        step.push((key, Some(value.into())));
        if bytes >= sizes.cache_bytes / 4 || leaves.peek().is_none() {
            state.tree.apply(&step.drain(..).collect::<Changes>())?;
            state.tree.save()?;
            store.commit(state.clone(), None, Seq::ZERO)?;
            report(done);
            bytes = 0;
        }
    }
    Ok(state)
}

/// Opens the state store on `disk` for an import. `position` is the height and header hash of the
/// state to import. If the store already holds a state with that position, the function keeps the
/// contents, so that the import can resume. Otherwise it empties the store.
fn open_at(
    disk: &Arc<dyn SharedDisk>,
    (ledger, sizes): (LedgerId, TreeSizes),
    position: Option<(Seq, Digest)>,
) -> io::Result<StateStore> {
    match StateStore::open(disk.clone(), ledger, sizes) {
        Ok(store) if store.stored().map(|(state, _)| (state.height, state.header_hash)) == position => {
            return Ok(store);
        }
        Err(error) if !is_damage(&error) => return Err(error),
        _ => {}
    }
    let mut by_name = disk.by_name();
    by_name.list()?.iter().try_for_each(|name| by_name.remove(name))?;
    StateStore::open(disk.clone(), ledger, sizes)
}

pub(crate) fn check_root(root: Digest, proof: Option<&StateProof>) -> io::Result<()> {
    match proof.filter(|proof| proof.header.state_root != root) {
        Some(proof) => {
            Err(damaged(format!("the state does not match the header of block {}", proof.header.height)))
        }
        None => Ok(()),
    }
}

/// Gives `directory` the present format, and its `log` a salt. `records` are the records of the log. The caller
/// must have [imported](import) any state file, and must not have written to the log.
///
/// # Errors
/// If the disk fails.
pub fn upgrade<D: Disk>(
    directory: &mut DataDirectory,
    log: &mut SegmentedLog<D>,
    records: &[Record],
) -> Result<(), DirectoryError> {
    directory.take_present_format()?;
    if log.is_salted() {
        return Ok(());
    }
    log.add_salt(records).map_err(|error| match error {
        LogError::Disk(error) => DirectoryError::Io(directory.log(), error),
        other => DirectoryError::Damaged(directory.log(), other.to_string()),
    })
}

/// Removes the state file after an [`upgrade`]. If `was_damaged` is true, keeps the file instead, and adds
/// `.damaged` to its name. The caller must have checked the stored state against the blocks.
///
/// # Errors
/// If the disk fails.
pub fn finish(directory: &DataDirectory, was_damaged: bool) -> Result<(), DirectoryError> {
    let file = directory.path().join(state_file::NAME);
    let gone = if was_damaged {
        std::fs::rename(&file, file.with_extension("redb.damaged"))
    } else {
        std::fs::remove_file(&file)
    };
    match gone {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(DirectoryError::Io(file, error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
