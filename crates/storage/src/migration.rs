//! Converts the ledger's state between its two layouts on disk. A data directory of format 1 or 2
//! keeps the state in a single *state file*. Later formats keep it in the state store.
//!
//! In both directions, a migration writes a new copy and leaves the source unchanged. The format
//! number in `META.toml` determines which copy is in use, so the migration takes effect at the
//! moment when it writes `META.toml`.
//!
//! Format 4 adds the salt of the log, and format 5 quick checksums. `META.toml` names a format before
//! any file uses it, and until none does.

use crate::blocks::audit::{newest_height, read_entries};
use crate::blocks::{self, BlockStore, Entry, read_disputed, remove_places};
use crate::directory::{DataDirectory, DirectoryError, STATE_FOLDER};
use crate::disk::{Disk, RealDisk, SharedDisk};
use crate::index::stored_entries;
use crate::log::{LogError, SegmentedLog};
use crate::state::folder::damaged;
use crate::state::{OpenedState, StateReader, StateStore, is_damage, open_state};
use crate::state_file::{self, FileReader, StateFile};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Changes, StateProof, StoredState};
use quorate_types::{Digest, LedgerId, Record, Seq, limits};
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
    let state = copy_state(&file, &store, position, sizes.cache_bytes / 4, &mut report)?;
    let (proof, (_, total)) = (file.proof()?, file.counts()?);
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

/// Copies the keys and values from `file` to `store`, in order. Skips the keys that an interrupted
/// import has already copied. Commits to `store` after about every `step_bytes` bytes.
fn copy_state(
    file: &FileReader,
    store: &StateStore,
    (height, header_hash): (Seq, Digest),
    step_bytes: usize,
    report: &mut impl FnMut(Progress),
) -> io::Result<StoredState> {
    const LEAF_OVERHEAD_BYTES: usize = 32;
    let empty = || StoredState { height, header_hash, tree: store.empty_tree().clone() };
    let mut state = store.stored().map_or_else(empty, |(state, _)| state);
    let (stored, (total, _)) = (state.tree.key_count(), file.counts()?);
    let (mut leaves, mut bytes) = (Vec::new(), 0);
    for (done, leaf) in (1..).zip(file.leaves_below(&[])?) {
        let (key, value) = leaf?;
        if done <= stored {
            continue;
        }
        bytes += key.len() + value.len() + LEAF_OVERHEAD_BYTES;
        leaves.push((key, Some(value.into())));
        if bytes >= step_bytes || done == total {
            state.tree.apply(&leaves.drain(..).collect::<Changes>())?;
            state.tree.save()?;
            store.commit(state.clone(), None, Seq::ZERO)?;
            report(Progress { step: "copies the state", done, total });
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

fn check_root(root: Digest, proof: Option<&StateProof>) -> io::Result<()> {
    match proof.filter(|proof| proof.header.state_root != root) {
        Some(proof) => {
            Err(damaged(format!("the state does not match the header of block {}", proof.header.height)))
        }
        None => Ok(()),
    }
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Switches `directory` to the state store, and removes the state file. If `was_damaged` is true,
/// keeps the file instead, and adds `.damaged` to its name. The caller must have checked the stored
/// state against the blocks.
///
/// # Errors
/// If the disk fails.
pub fn finish(directory: &mut DataDirectory, was_damaged: bool) -> Result<(), DirectoryError> {
    directory.set_has_state_store(true)?;
    let file = directory.path().join(state_file::NAME);
    let gone = if was_damaged {
        std::fs::rename(&file, file.with_extension("redb.damaged"))
    } else {
        std::fs::remove_file(&file)
    };
    unless_missing(gone).map_err(|error| DirectoryError::Io(file, error))
}

/// Takes `directory` from format 3 or 4 to format 5: gives its `log` a salt, and lets both stores write
/// quick checksums. `records` are the records of the log.
///
/// # Errors
/// If the disk fails.
pub fn upgrade<D: Disk>(
    directory: &mut DataDirectory,
    (log, records): (&mut SegmentedLog<D>, &[Record]),
    blocks: &mut BlockStore<RealDisk>,
) -> Result<(), DirectoryError> {
    directory.set_format(limits::QUICK_STORE_FORMAT)?;
    log.use_quick_checksums();
    blocks.use_quick_checksums();
    if log.is_salted() { Ok(()) } else { log.add_salt(records).map_err(|error| log_failed(directory, error)) }
}

/// Takes `directory` back to `format`, which is 3 or 4. Leaves an older format as it is.
///
/// # Errors
/// If the disk fails, or the log is damaged.
pub fn downgrade_frames(
    directory: &mut DataDirectory,
    ledger: LedgerId,
    format: u32,
) -> Result<(), DirectoryError> {
    if directory.format() < format {
        return Ok(());
    }
    RealDisk::open(&directory.blocks())
        .and_then(|mut disk| blocks::downgrade(&mut disk, ledger))
        .map_err(|error| DirectoryError::Io(directory.blocks(), error))?;
    let rewrite = || {
        let (log, found) = SegmentedLog::open(RealDisk::open(&directory.log())?, ledger)?;
        log.downgrade(&found.records, format)
    };
    if directory.format() > format {
        rewrite().map_err(|error| log_failed(directory, error))?;
    }
    directory.set_format(format)
}

fn log_failed(directory: &DataDirectory, error: LogError) -> DirectoryError {
    match error {
        LogError::Disk(error) => DirectoryError::Io(directory.log(), error),
        other => DirectoryError::Damaged(directory.log(), other.to_string()),
    }
}

/// Converts the state store in `directory` back to a state file, and its frames to those of format 3,
/// so that older programs can open the directory.
///
/// # Errors
/// If the disk fails, or the state or the blocks are damaged.
pub fn downgrade(directory: &mut DataDirectory, ledger: LedgerId) -> Result<(), DirectoryError> {
    let path = directory.path().to_owned();
    let failed = |error: io::Error| match is_damage(&error) {
        true => DirectoryError::Damaged(path.clone(), error.to_string()),
        false => DirectoryError::Io(path.clone(), error),
    };
    if directory.has_state_store() {
        export(directory, ledger).map_err(failed)?;
        downgrade_frames(directory, ledger, limits::PAGED_STORE_FORMAT)?;
        directory.set_has_state_store(false)?;
    } else {
        // A restore writes `*.places` files, which an older program would not keep up to date.
        RealDisk::open(&directory.blocks()).and_then(|mut disk| remove_places(&mut disk)).map_err(failed)?;
    }
    unless_missing(std::fs::remove_dir_all(path.join(STATE_FOLDER))).map_err(failed)
}

/// Writes a state file from the state store. The file's indexes cannot be copied from the store's
/// index: they need the original lookup keys, and the store's index holds only hashes of those
/// keys. So this function rebuilds the indexes from the blocks.
fn export(directory: &DataDirectory, ledger: LedgerId) -> io::Result<()> {
    let mut blocks = RealDisk::open(&directory.blocks())?;
    let newest = newest_height(&blocks, ledger)?;
    if read_disputed(&blocks, ledger)?.is_some_and(|disputed| disputed.to > newest) {
        return Err(damaged(
            "the node has set blocks aside; before you downgrade, run it until it has caught up",
        ));
    }
    // Remove the `*.places` files, which record where each block is in the block files. An older
    // program changes the block files without updating these records, so they would become wrong.
    remove_places(&mut blocks)?;
    std::fs::remove_dir_all(directory.transfer()?)?;
    let path = directory.path().join(state_file::NAME);
    unless_missing(std::fs::remove_file(&path))?;
    let file = StateFile::open(&path)?;
    let OpenedState::Open(state) = open_state(directory.path(), ledger)? else { return Ok(()) };
    check_root(state.root(directory.path())?, state.proof())?;
    fill_state_file(&file, &state, &blocks, ledger)
}

/// Writes `state` into the empty `file`, with the index of the `blocks` that lead to it.
pub(crate) fn fill_state_file(
    file: &StateFile,
    state: &StateReader,
    blocks: &RealDisk,
    ledger: LedgerId,
) -> io::Result<()> {
    let (height, mut entries, mut written) = (state.position().0, Vec::new(), Ok(()));
    let read = read_entries(blocks, ledger, |entry, _| {
        let Entry::Block(stored) = entry else { return true };
        if stored.block.header.height <= height {
            entries.extend(stored_entries(&stored));
        }
        if entries.len() >= RECORDS_PER_WRITE {
            written = file.add_to_index(std::mem::take(&mut entries));
        }
        written.is_ok() && stored.block.header.height < height
    });
    read.map_err(damaged)?;
    written.and_then(|()| file.add_to_index(entries))?;
    let mut draft = file.begin_replacing()?;
    for leaf in state.leaves_below(&[])? {
        draft.add([leaf?])?;
    }
    Ok(draft.finish(state.position(), state.proof())?)
}

#[cfg(test)]
mod tests;
