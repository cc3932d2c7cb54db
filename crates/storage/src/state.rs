//! The state store. It holds the state at a recent checkpoint, and indexes the blocks up to that
//! checkpoint (D1).
//!
//! Block execution may append pages to the store's files at any time. The new pages are not part of
//! the stored state until a commit. A commit syncs the pages and the index, replaces the manifest,
//! and then removes unused files. So after a crash the store has either the previous checkpoint or
//! the new one.

mod aside;
mod check;
pub(crate) mod folder;
mod manifest;
mod page_files;
mod reader;
mod scratch;

use crate::disk::{Access, SharedDisk, replace_file};
use crate::index::{self, Index, RunInfo};
use folder::{Folder, damaged, unreadable};
use manifest::Manifest;
use page_files::PageFiles;
use quorate_ledger::tree::{Tree, TreeSizes};
use quorate_ledger::{StateProof, StoredState};
use quorate_types::{LedgerId, Seq};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use aside::set_aside;
pub use check::StateCheck;
pub use folder::is_damage;
pub use reader::{OpenedState, StateReader, open_state};
pub use scratch::Scratch;
pub(crate) use scratch::{Borrowed, ScratchPages};

/// The file in which a replica describes damage that it has found.
const DAMAGE_MARK: &str = "damage";

type Stored = Option<(StoredState, Option<StateProof>)>;

/// A handle on the state store. Clones share the store, and no reader waits for a commit. Only one
/// thread at a time may commit.
///
/// # Errors
/// A method that returns a `Result` fails if the disk fails, or if it finds damage ([`is_damage`]).
/// A replica must then stop (D3).
#[derive(Clone)]
pub struct StateStore {
    folder: Arc<Folder>,
    pages: Arc<PageFiles>,
    empty: Tree,
    index: Arc<Index>,
    stored: Arc<Mutex<Stored>>,
    /// The height of the state that is set aside, if a start has found one.
    aside: Arc<Mutex<Option<Seq>>>,
}

impl std::fmt::Debug for StateStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateStore").field("position", &self.position()).finish_non_exhaustive()
    }
}

fn is_data_file(name: &str) -> bool {
    name.ends_with(page_files::SUFFIX) || name.ends_with(index::SUFFIX)
}

/// Opens the page files listed in `manifest`. Also returns an empty tree backed by those files.
fn open_pages(
    folder: &Arc<Folder>,
    manifest: Option<&Manifest>,
    sizes: TreeSizes,
    access: Access,
) -> io::Result<(Arc<PageFiles>, Tree)> {
    let files = manifest.map(|manifest| (&manifest.page_files[..], manifest.end)).unwrap_or_default();
    let pages = Arc::new(PageFiles::open(folder, files, sizes.min_garbage_bytes as u64, access)?);
    Ok((pages.clone(), Tree::empty_in(pages, sizes)))
}

impl StateStore {
    /// Opens the store, and discards everything written after the last commit. Does not read any
    /// pages.
    pub fn open(disk: Arc<dyn SharedDisk>, ledger: LedgerId, sizes: TreeSizes) -> io::Result<Self> {
        let mut by_name = disk.by_name();
        // The previous process may have been killed after replacing the manifest but before syncing
        // the directory. Sync it now, or a power cut could bring back the old manifest (D4).
        by_name.sync_directory()?;
        if by_name.list()?.iter().any(|name| name == DAMAGE_MARK) {
            let why =
                by_name.read(DAMAGE_MARK).map_err(|error| unreadable("the note of the damage", error))?;
            return Err(damaged(String::from_utf8_lossy(&why)));
        }
        let folder = Folder::new(disk, ledger);
        let manifest = Manifest::read(&folder)?;
        let (pages, empty) = open_pages(&folder, manifest.as_ref(), sizes, Access::Write)?;
        let index = Index::open(&folder, manifest.as_ref().map_or(&[], |manifest| &manifest.runs))?;
        let stored = manifest.as_ref().map(|manifest| manifest.state(&empty)).transpose()?;
        let used: BTreeSet<_> = manifest.iter().flat_map(Manifest::files).collect();
        for name in by_name.list()?.iter().filter(|name| is_data_file(name) && !used.contains(*name)) {
            by_name.remove(name)?;
        }
        if let Some(Manifest { page_files, end, .. }) = manifest
            && let Some(last) = page_files.last()
        {
            by_name.truncate(&page_files::name_of(*last), end.saturating_sub(*last))?;
        }
        let (index, stored) = (Arc::new(index), Arc::new(Mutex::new(stored)));
        Ok(Self { folder, pages, empty, index, stored, aside: Arc::default() })
    }

    fn lock(&self) -> MutexGuard<'_, Stored> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An empty tree. A tree passed to [`StateStore::commit`] must be built from this empty tree or
    /// from the stored state's tree.
    pub fn empty_tree(&self) -> &Tree {
        &self.empty
    }

    /// A snapshot of the stored state, with its proof if it has one.
    pub fn stored(&self) -> Option<(StoredState, Option<StateProof>)> {
        self.lock().clone()
    }

    /// The height of the stored state.
    pub fn position(&self) -> Option<Seq> {
        self.lock().as_ref().map(|(state, _)| state.height)
    }

    /// The proof of the stored state.
    pub fn proof(&self) -> Option<StateProof> {
        self.lock().as_ref()?.1.clone()
    }

    /// The index of transactions and topic entries.
    pub fn index(&self) -> &Index {
        &self.index
    }

    /// How many bytes of pages and index entries the store has written since the previous call.
    pub fn take_written_bytes(&self) -> u64 {
        self.folder.written.swap(0, Ordering::Relaxed)
    }

    /// Whether enough unsynced pages have accumulated to justify a call to
    /// [`StateStore::sync_pages`].
    pub fn has_pages_to_sync(&self) -> bool {
        self.pages.unsynced_bytes() >= 1 << 20
    }

    /// Syncs pages ahead of the next commit. Otherwise the commit would sync all pages at once,
    /// which would keep the disk busy and delay syncs of the write-ahead log. Only the thread that
    /// commits may call this method.
    pub fn sync_pages(&self) -> io::Result<()> {
        self.pages.sync()
    }

    /// Atomically and durably replaces the stored state with `state`. Also stores the index entries
    /// up to `state.height`. The index drops its entries for blocks below the height `first_block`.
    /// Returns `false` and does nothing if the store has a later state.
    ///
    /// # Panics
    /// If the caller has not saved the tree of `state` with `Tree::save`.
    pub fn commit(
        &self,
        state: StoredState,
        proof: Option<StateProof>,
        first_block: Seq,
    ) -> io::Result<bool> {
        if self.position() > Some(state.height) {
            return Ok(false);
        }
        let addresses = state.tree.addresses();
        self.pages.sync()?;
        let manifest = Manifest {
            height: state.height,
            header_hash: state.header_hash,
            proof: proof.clone().map(|proof| (proof.header, proof.certificate)),
            roots: state.tree.roots().expect("the tree of a stored state must be saved"),
            page_files: self.pages.starts(&addresses)?,
            end: addresses.end,
            runs: self.index.write(state.height, first_block)?,
        };
        // The names of new files must be durable before the manifest refers to them.
        self.folder.disk.by_name().sync_directory()?;
        manifest.write(&self.folder)?;
        *self.lock() = Some((state, proof));
        self.pages.remove_below(addresses.start)?;
        self.index.remove_replaced()?;
        self.remove_set_aside(manifest.height)?;
        Ok(true)
    }
}

/// Durably marks the store on `disk` as damaged, so that the replica rebuilds the store at the next
/// startup.
///
/// # Errors
/// If the disk fails.
pub fn mark_damaged(disk: &dyn SharedDisk, why: &str) -> io::Result<()> {
    replace_file(&mut *disk.by_name(), DAMAGE_MARK, why.as_bytes())
}

/// Salvages a store in which only the index is damaged: it then has an index that lacks all blocks. First
/// reads every page of the state, and fails without a change if the state is damaged too.
pub(crate) fn discard_index(disk: Arc<dyn SharedDisk>, ledger: LedgerId, sizes: TreeSizes) -> io::Result<()> {
    let folder = Folder::new(disk, ledger);
    let manifest = Manifest::read(&folder)?.ok_or_else(|| damaged("no state is stored"))?;
    manifest.state(&open_pages(&folder, Some(&manifest), sizes, Access::Read)?.1)?.0.tree.verify()?;
    Manifest { runs: vec![RunInfo::lacking(manifest.height)], ..manifest }.write(&folder)?;
    clear_mark(&*folder.disk)
}

/// Undoes [`mark_damaged`].
pub(crate) fn clear_mark(disk: &dyn SharedDisk) -> io::Result<()> {
    let mut disk = disk.by_name();
    if disk.list()?.iter().any(|name| name == DAMAGE_MARK) {
        disk.remove(DAMAGE_MARK)?;
    }
    disk.sync_directory()
}

#[cfg(test)]
pub(crate) mod tests;
