//! Read-only access to a state file that another process wrote.

use super::{LEAVES, StateError, StateInParts, caught, stored_position, stored_proof};
use quorate_ledger::StateProof;
use quorate_types::{Digest, Seq};
use redb::{Database, DatabaseError, ReadOnlyDatabase, ReadableDatabase};
use std::path::Path;

/// A key of the state, with its value.
pub type Leaf = (Vec<u8>, Vec<u8>);

/// The size of redb's page cache. A reader goes through the keys in order, and needs most pages
/// only once.
const CACHE_BYTES: usize = 4 << 20;

/// The result of [`open_state_file`].
#[derive(Debug)]
pub enum OpenedState {
    /// The file does not exist or has no state.
    Empty,
    /// The file has a state.
    Open(StateReader),
    /// Another process, such as a running node, is using the file.
    InUse,
    /// The file was not closed properly. The node repairs it at its next start.
    NotClosed,
}

/// A state file that is open for reading. While it is open, no node can start with this file.
pub struct StateReader {
    database: ReadOnlyDatabase,
    position: (Seq, Digest),
}

impl std::fmt::Debug for StateReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateReader").field("position", &self.position).finish_non_exhaustive()
    }
}

/// Opens a state file without changing it.
///
/// # Errors
/// If the file is damaged or cannot be read.
pub fn open_state_file(path: &Path) -> Result<OpenedState, StateError> {
    if !path.exists() {
        return Ok(OpenedState::Empty);
    }
    caught(|| {
        let database = match Database::builder().set_cache_size(CACHE_BYTES).open_read_only(path) {
            Ok(database) => database,
            Err(DatabaseError::DatabaseAlreadyOpen) => return Ok(OpenedState::InUse),
            Err(DatabaseError::RepairAborted) => return Ok(OpenedState::NotClosed),
            Err(error) => return Err(error.into()),
        };
        let position = stored_position(&database)?;
        Ok(position
            .map_or(OpenedState::Empty, |position| OpenedState::Open(StateReader { database, position })))
    })
}

impl StateReader {
    /// The height and the header hash of the last block applied to the state.
    pub fn position(&self) -> (Seq, Digest) {
        self.position
    }

    /// The proof of the state, if it was stored with one.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    pub fn proof(&self) -> Result<Option<StateProof>, StateError> {
        caught(|| stored_proof(&self.database))
    }

    /// The whole state.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    #[cfg(test)]
    pub(super) fn load(&self) -> Result<Option<quorate_ledger::StoredState>, StateError> {
        caught(|| super::stored_state(&self.database))
    }

    /// The keys that begin with `prefix`, with their values, in order.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read. The caller must stop at the first item that is an
    /// error.
    pub fn leaves_below(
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

    /// Whether the state contains `key`.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    pub fn contains(&self, key: &[u8]) -> Result<bool, StateError> {
        caught(|| Ok(self.database.begin_read()?.open_table(LEAVES)?.get(key)?.is_some()))
    }

    /// Computes the root of the state from all keys and values. A large state needs an unnamed
    /// temporary file in `folder`, with 64 bytes for each key.
    ///
    /// # Errors
    /// If the state file is damaged, or a disk fails.
    pub fn root(&self, folder: &Path) -> Result<Digest, StateError> {
        caught(|| super::parts::root(&self.database, folder))
    }

    /// Cuts the state into parts, which are kept in an unnamed temporary file in `folder`.
    ///
    /// # Errors
    /// If the state file is damaged, or a disk fails.
    pub fn in_parts(&self, folder: &Path) -> Result<Option<StateInParts>, StateError> {
        caught(|| StateInParts::new(&self.database, folder))
    }
}
