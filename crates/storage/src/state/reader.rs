//! Reads the state from a node's data directory or from a backup copy, without changing any file.

use super::folder::Folder;
use super::manifest::Manifest;
use super::open_pages;
use crate::directory::STATE_FOLDER;
use crate::disk::{Access, RealDisk};
use crate::index::Index;
use crate::older::state_file_in;
use crate::state_file::{self, FileReader};
use quorate_ledger::StateProof;
use quorate_ledger::tree::{Leaf, Tree, TreeSizes};
use quorate_types::{Digest, LedgerId, Seq};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const CACHE_BYTES: usize = 24 << 20;

/// The result of [`open_state`].
#[derive(Debug)]
pub enum OpenedState {
    /// No state is stored.
    Empty,
    Open(StateReader),
    /// Another process is using the state file.
    InUse,
    /// The state file was not closed properly. The node repairs it at its next start.
    NotClosed,
}

enum Source {
    Store(Tree, Index),
    File(FileReader, PathBuf),
}

/// A state that is open for reading.
///
/// # Errors
/// A method that returns a `Result` fails if the state is damaged or cannot be read.
pub struct StateReader {
    position: (Seq, Digest),
    proof: Option<StateProof>,
    source: Source,
}

impl std::fmt::Debug for StateReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateReader").field("position", &self.position).finish_non_exhaustive()
    }
}

/// Opens the state in `directory`. The state is in one of two formats: a state store or a single
/// state file. A state store can be read while its node is running. The reader keeps the last
/// checkpoint's files open, so it can go on even if the node removes them.
///
/// # Errors
/// If the state is damaged or cannot be read.
pub fn open_state(directory: &Path, ledger: LedgerId) -> io::Result<OpenedState> {
    if let Some(file) = state_file_in(directory) {
        return open_file(&file);
    }
    let store = directory.join(STATE_FOLDER);
    if !store.try_exists()? {
        return Ok(OpenedState::Empty);
    }
    let folder = Folder::new(Arc::new(RealDisk::open(&store)?), ledger);
    while let Some(manifest) = Manifest::read(&folder)? {
        match open_store(&folder, &manifest) {
            // The manifest has changed since it was read. So the running node has stored a later
            // checkpoint, and may have removed a file that the old manifest lists. Retry with the
            // new manifest.
            Err(_) if Manifest::read(&folder)? != Some(manifest) => {}
            opened => return opened.map(OpenedState::Open),
        }
    }
    Ok(OpenedState::Empty)
}

fn open_store(folder: &Arc<Folder>, manifest: &Manifest) -> io::Result<StateReader> {
    let sizes = TreeSizes { cache_bytes: CACHE_BYTES, ..TreeSizes::default() };
    let (state, proof) = manifest.state(&open_pages(folder, Some(manifest), sizes, Access::Read)?.1)?;
    let source = Source::Store(state.tree, Index::open(folder, &manifest.runs)?);
    Ok(StateReader { position: (state.height, state.header_hash), proof, source })
}

fn open_file(path: &Path) -> io::Result<OpenedState> {
    let file = match FileReader::open(path) {
        Err(error) if error.is_in_use() => return Ok(OpenedState::InUse),
        Err(error) if error.is_not_closed() => return Ok(OpenedState::NotClosed),
        opened => opened?,
    };
    let Some(position) = file.position()? else { return Ok(OpenedState::Empty) };
    Ok(OpenedState::Open(StateReader {
        position,
        proof: file.proof()?,
        source: Source::File(file, path.to_owned()),
    }))
}

impl StateReader {
    /// The height and the header hash of the last block applied to the state.
    pub fn position(&self) -> (Seq, Digest) {
        self.position
    }

    /// The header and certificate of the block that produced this state, if they were stored with
    /// the state.
    pub fn proof(&self) -> Option<&StateProof> {
        self.proof.as_ref()
    }

    /// The keys that begin with `prefix`, with their values, in order. The caller must stop at the
    /// first error.
    pub fn leaves_below<'a>(
        &'a self,
        prefix: &'a [u8],
    ) -> io::Result<Box<dyn Iterator<Item = io::Result<Leaf>> + 'a>> {
        Ok(match &self.source {
            Source::Store(tree, _) => Box::new(tree.leaves(prefix, &[])),
            Source::File(file, _) => Box::new(file.leaves_below(prefix)?.map(|leaf| Ok(leaf?))),
        })
    }

    /// Whether the state contains `key`.
    pub fn contains(&self, key: &[u8]) -> io::Result<bool> {
        Ok(self.leaves_below(key)?.next().transpose()?.is_some_and(|(first, _)| first == key))
    }

    /// Computes the state's Merkle root from all keys and values. If the state is in a large state
    /// file, the computation needs 64 bytes per key of temporary disk space. It uses an unnamed
    /// file in `folder`.
    pub fn root(&self, folder: &Path) -> io::Result<Digest> {
        match &self.source {
            Source::Store(tree, _) => tree.verify().map(|()| tree.root()),
            Source::File(file, _) => Ok(file.root(folder)?),
        }
    }

    /// The size of the keys and values, if that is known without reading them.
    pub fn bytes(&self) -> Option<u64> {
        match &self.source {
            Source::Store(tree, _) => Some(tree.bytes()),
            Source::File(..) => None,
        }
    }

    /// The highest block that the index may lack; see [`Index::lacking`].
    pub fn unindexed(&self) -> Seq {
        match &self.source {
            Source::Store(_, index) => index.lacking(),
            Source::File(..) => Seq::ZERO,
        }
    }

    /// Verifies the checksums of the index of transactions and topic entries.
    pub fn check_index(&self) -> io::Result<()> {
        match &self.source {
            Source::Store(_, index) => index.check(),
            Source::File(_, path) => Ok(state_file::check_unchanged(path)?),
        }
    }
}
