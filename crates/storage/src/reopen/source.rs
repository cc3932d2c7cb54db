//! A source: a backup, a stopped node's data directory, or a copy of one. It is only ever read.

use super::error::{Flaw, ReopenError};
use crate::backup::lock_for_reading;
use crate::directory::{DirectoryError, STATE_FOLDER, has_running_node, owner_of, seal_of, vet};
use crate::disk::{RealDisk, SharedDisk};
use crate::older::state_file_in;
use crate::simulated_disks::SimulatedDisks;
use crate::state::is_damage;
use crate::state_file::FileReader;
use quorate_crypto::{genesis_ledger_id, header_hash};
use quorate_ledger::genesis_header;
use quorate_types::{Epoch, Genesis, LedgerId, PublicKey, Seq, StoreId};
use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size of a log segment on a simulated disk, and on a real one.
const SIMULATED_SEGMENT_BYTES: usize = 16 << 10;
const SEGMENT_BYTES: usize = if cfg!(test) { SIMULATED_SEGMENT_BYTES } else { crate::log::SEGMENT_BYTES };

/// Whose store a source is. A sealed store appears as it was before it was sealed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Store {
    /// The name of the node.
    pub node: String,
    /// The member's newest vote key.
    pub vote: PublicKey,
    /// The id with which the member voted.
    pub id: StoreId,
    /// Whether the store has replaced a lost one (L2).
    pub recovered: bool,
    /// Whether the member can no longer vote with this store (O1).
    pub sealed: bool,
    /// The ledgers that were opened from this store.
    pub successors: Vec<LedgerId>,
    /// The epochs in which the store turned out to lack votes (L1).
    pub lost_votes: Vec<Epoch>,
}

impl Store {
    /// A store that came from `init`, is not sealed, and has lost no votes.
    pub fn new(node: String, vote: PublicKey, id: StoreId) -> Self {
        Self {
            node,
            vote,
            id,
            recovered: false,
            sealed: false,
            successors: Vec::new(),
            lost_votes: Vec::new(),
        }
    }
}

/// Where a source keeps its state.
pub(super) enum StateAt {
    Nowhere,
    Store(Arc<dyn SharedDisk>),
    File(PathBuf),
}

/// An open source. No node can start in it, and no backup be written to it, until it is dropped.
pub struct Source {
    path: PathBuf,
    pub(super) ledger: LedgerId,
    store: Option<Store>,
    pub(super) log: Option<Arc<dyn SharedDisk>>,
    pub(super) segment_bytes: usize,
    pub(super) blocks: Option<Arc<dyn SharedDisk>>,
    pub(super) handovers: Option<Arc<dyn SharedDisk>>,
    pub(super) state: StateAt,
    /// The damage that showed when the source was opened.
    damage: Vec<String>,
    _lock: Option<File>,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source").field("path", &self.path).field("store", &self.store).finish_non_exhaustive()
    }
}

impl Source {
    /// Opens the backup or data directory at `path`, which may have any store format and may be
    /// read-only. Reads only its description.
    ///
    /// # Errors
    /// If `path` is no source, is in use, is too new, or belongs to another ledger than `genesis`.
    /// Also if it holds a named pipe, a device, or a file of an absurd size.
    pub fn open(path: &Path, genesis: &Genesis) -> Result<Self, ReopenError> {
        let ledger = genesis_ledger_id(genesis);
        match std::fs::read_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                return Err(ReopenError::NoSource(path.to_owned()));
            }
            listed => drop(listed.map_err(|error| DirectoryError::Io(path.to_owned(), error))?),
        }
        vet(path)?;
        let in_use = || ReopenError::InUse(path.to_owned());
        let lock = lock_for_reading(path).map_err(|_| in_use())?;
        if has_running_node(path) {
            return Err(in_use());
        }
        let mut damage = Vec::new();
        let store = match store_at(path, ledger, &mut damage) {
            Err(ReopenError::Directory(DirectoryError::NotInitialised(_))) => None,
            Err(ReopenError::Directory(DirectoryError::Damaged(_, why))) => {
                damage.push(why);
                None
            }
            store => Some(store?),
        };
        let folder =
            |name: &str| Some(Arc::new(RealDisk::open(&path.join(name)).ok()?) as Arc<dyn SharedDisk>);
        let state = if let Some(file) = state_file_in(path) {
            StateAt::File(file)
        } else {
            folder(STATE_FOLDER).map_or(StateAt::Nowhere, StateAt::Store)
        };
        let (log, mut blocks, handovers) = (folder("wal"), folder("blocks"), folder("handovers"));
        match &state {
            StateAt::Nowhere if store.is_none() && log.is_none() && blocks.is_none() => {
                return Err(ReopenError::NoSource(path.to_owned()));
            }
            StateAt::File(file) if store.is_none() => {
                // A backup may have passed through storage that has no folders.
                blocks = blocks.or_else(|| folder("."));
                if let Ok(file) = FileReader::open(file) {
                    check_ledger(path, &file, genesis)?;
                }
            }
            _ => {}
        }
        let (path, segment_bytes) = (path.to_owned(), SEGMENT_BYTES);
        Ok(Self { path, ledger, store, log, segment_bytes, blocks, handovers, state, damage, _lock: lock })
    }

    /// A source on simulated disks. Without a `store`, it has no log, like a backup.
    pub fn simulated(name: &str, genesis: &Genesis, disks: &SimulatedDisks, store: Option<Store>) -> Self {
        Self {
            path: name.into(),
            ledger: genesis_ledger_id(genesis),
            log: store.as_ref().map(|_| Arc::new(disks.log.clone()) as _),
            segment_bytes: SIMULATED_SEGMENT_BYTES,
            store,
            blocks: Some(Arc::new(disks.blocks.clone())),
            handovers: Some(Arc::new(disks.handovers.clone())),
            state: StateAt::Store(Arc::new(disks.state.clone())),
            damage: Vec::new(),
            _lock: None,
        }
    }

    /// The path that was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whose store this is. `None` for a backup, and if `META.toml` is missing or damaged.
    pub fn store(&self) -> Option<&Store> {
        self.store.as_ref()
    }
}

fn store_at(path: &Path, ledger: LedgerId, damage: &mut Vec<String>) -> Result<Store, ReopenError> {
    let owner = owner_of(path)?;
    if owner.ledger != ledger {
        return Err(ReopenError::Foreign {
            path: path.to_owned(),
            found: Some(owner.ledger),
            expected: ledger,
        });
    }
    let mut store = Store { recovered: owner.recovered, ..Store::new(owner.node, owner.vote, owner.store) };
    match seal_of(path) {
        Err(DirectoryError::Damaged(_, why)) => damage.push(why),
        seal => {
            if let Some(seal) = seal? {
                (store.id, store.recovered) = (seal.store, seal.recovered);
                (store.sealed, store.successors) = (true, seal.successors);
            }
        }
    }
    match RealDisk::open(path).and_then(|disk| crate::lost_votes::epochs(&disk)) {
        Err(error) if is_damage(&error) => damage.push(error.to_string()),
        epochs => store.lost_votes = epochs.map_err(|error| DirectoryError::Io(path.to_owned(), error))?,
    }
    Ok(store)
}

/// Refuses a state file of another ledger. Nothing else in a backup names its ledger.
pub(super) fn check_ledger(path: &Path, file: &FileReader, genesis: &Genesis) -> Result<(), ReopenError> {
    let expected = genesis_ledger_id(genesis);
    let found = file.proof().ok().flatten().map(|proof| proof.header.ledger);
    let is_foreign = match file.position() {
        Ok(Some((Seq::ZERO, hash))) => hash != header_hash(&genesis_header(genesis)?),
        _ => found.is_some_and(|found| found != expected),
    };
    if is_foreign { Err(ReopenError::Foreign { path: path.to_owned(), found, expected }) } else { Ok(()) }
}

/// The damage that one search has found, for each source.
pub(super) struct Flaws<'s> {
    sources: &'s [Source],
    found: RefCell<Vec<Vec<String>>>,
}

impl<'s> Flaws<'s> {
    /// More flaws of one source would tell nobody anything.
    const PER_SOURCE: usize = 4;

    pub(super) fn new(sources: &'s [Source]) -> Self {
        Self { sources, found: RefCell::new(sources.iter().map(|source| source.damage.clone()).collect()) }
    }

    /// Notes damage in the source with the index `at`.
    pub(super) fn note(&self, at: usize, what: impl ToString) {
        let (found, what) = (&mut self.found.borrow_mut()[at], what.to_string());
        if found.len() < Self::PER_SOURCE && !found.contains(&what) {
            found.push(what);
        }
    }

    /// Passes on the result of a read from the source `at`. Damage is noted, and gives `None`.
    pub(super) fn unless_damaged<T>(
        &self,
        at: usize,
        part: &str,
        read: io::Result<T>,
    ) -> Result<Option<T>, ReopenError> {
        match read {
            Ok(found) => Ok(Some(found)),
            Err(error) if is_damage(&error) => {
                self.note(at, format!("{part}: {error}"));
                Ok(None)
            }
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                Err(ReopenError::InUse(self.sources[at].path.clone()))
            }
            Err(error) => Err(DirectoryError::Io(self.sources[at].path.clone(), error).into()),
        }
    }

    pub(super) fn has(&self, at: usize) -> bool {
        !self.found.borrow()[at].is_empty()
    }

    pub(super) fn all(&self) -> Vec<Flaw> {
        let found = self.found.borrow();
        let each = self.sources.iter().zip(&*found).flat_map(|(source, found)| {
            found.iter().map(|what| Flaw { source: source.path.clone(), what: what.clone() })
        });
        each.collect()
    }
}
