//! The state and the indexes on disk, in a redb database. A replica commits to the database once
//! per checkpoint (D1).

mod buckets;
mod parts;
mod reader;
mod replacing;

use crate::directory::parent_of;
use crate::disk::{Disk, RealDisk, write_again};
use crate::index::{Index, IndexEntry};
use quorate_ledger::StateChanges as Changes;
use quorate_ledger::{Checkpointed, StateProof, StateStore, StoredState, panics};
use quorate_types::{BlockCertificate, Digest, Header, Seq, TransactionId};
use redb::{
    Database, DatabaseError, ReadOnlyDatabase, ReadableDatabase, ReadableTable, TableDefinition,
    WriteTransaction,
};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use parts::StateInParts;
pub use reader::{Leaf, OpenedState, StateReader, open_state_file};
pub use replacing::StateDraft;

const LEAVES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("state_leaves");
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const TRANSACTIONS: TableDefinition<'_, &[u8], (u64, u32)> = TableDefinition::new("transactions");
const NUMBERS: TableDefinition<'_, &[u8], (u64, u32)> = TableDefinition::new("numbers");
const ENTRIES: TableDefinition<'_, (&[u8], u64), (u64, u32, u32)> = TableDefinition::new("topic_entries");

/// Size of redb's page cache. The state itself is in memory, so only lookups of old transactions
/// need the cache.
const CACHE_BYTES: usize = 32 << 20;

/// An error from redb. The process stops after such an error (D3).
#[derive(Debug, thiserror::Error)]
#[error("the state file failed: {0}")]
pub struct StateError(#[from] redb::Error);

impl StateError {
    /// Whether the file is open already, in this or another process.
    pub fn is_in_use(&self) -> bool {
        matches!(self.0, redb::Error::DatabaseAlreadyOpen)
    }

    /// Whether the disk failed. `false` means that the file is damaged or in use.
    pub fn is_of_disk(&self) -> bool {
        use std::io::ErrorKind::{InvalidData, UnexpectedEof};
        matches!(&self.0, redb::Error::Io(error) if !matches!(error.kind(), InvalidData | UnexpectedEof))
    }
}

macro_rules! from_redb {
    ($($error:ty),*) => {
        $(impl From<$error> for StateError {
            fn from(error: $error) -> Self {
                Self(error.into())
            }
        })*
    };
}
from_redb!(
    redb::DatabaseError,
    redb::TransactionError,
    redb::TableError,
    redb::StorageError,
    redb::CommitError
);

/// Calls `read` and turns panics into errors, since redb panics on some damaged pages.
fn caught<T>(read: impl FnOnce() -> Result<T, StateError>) -> Result<T, StateError> {
    let damaged = || StateError(redb::Error::Corrupted("a page is damaged".to_owned()));
    panics::catch(read).unwrap_or_else(|_| Err(damaged()))
}

/// The stored state of a recent checkpoint, with the indexes of the blocks up to that checkpoint.
/// Clones are handles on the same file: each handle sees what the others commit, and no reader
/// waits for a commit.
#[derive(Clone, Debug)]
pub struct RedbStateStore {
    database: Arc<Database>,
    index: Arc<Mutex<Index>>,
    /// The directory of the file.
    folder: PathBuf,
}

impl RedbStateStore {
    /// Opens the file, or creates it.
    ///
    /// # Errors
    /// If the file is damaged or the disk fails.
    pub fn open(path: &Path) -> Result<Self, StateError> {
        caught(|| Self::open_if_whole(path))
    }

    fn open_if_whole(path: &Path) -> Result<Self, StateError> {
        make_durable(path)?;
        // Make a new file readable only by its owner, even if other users may enter the directory.
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o600).open(path).map_err(redb::Error::Io)?;
        let mut database = Database::builder().set_cache_size(CACHE_BYTES).create(path)?;
        // The integrity check reads every page, so that a node rejects a damaged file at startup
        // with a clear error instead of failing later.
        if !database.check_integrity()? {
            return Err(StateError(redb::Error::Corrupted("a page does not match its checksum".to_owned())));
        }
        let write = database.begin_write()?;
        write.open_table(LEAVES)?;
        write.open_table(META)?;
        write.open_table(TRANSACTIONS)?;
        write.open_table(NUMBERS)?;
        write.open_table(ENTRIES)?;
        write.commit()?;
        // The directory entry of a new file must be durable, since the node may prune blocks once
        // their changes are in the file.
        folder_of(path).and_then(|mut folder| folder.sync_directory()).map_err(redb::Error::Io)?;
        let folder = parent_of(path).to_owned();
        Ok(Self { database: Arc::new(database), index: Arc::default(), folder })
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        // The index stays usable if another thread panics, since entries are added and removed one
        // at a time.
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds `entries` to the index for the block at `height`. They become durable with the next
    /// commit of a state at or above `height`.
    pub fn index_block(&self, height: Seq, entries: Vec<IndexEntry>) {
        self.index().add(height, entries);
    }

    /// Finds the transaction `id`, and returns the height of its block and its index in that block.
    /// Returns `None` if no stored block records the transaction as committed or failed.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn transaction(&self, id: &TransactionId) -> Result<Option<(Seq, u32)>, StateError> {
        if let Some(found) = self.index().transaction(id) {
            return Ok(Some(found));
        }
        let read = self.database.begin_read()?;
        let found = read.open_table(TRANSACTIONS)?.get(&id.0[..])?.map(|place| place.value());
        Ok(found.map(|(height, index)| (Seq::new(height), index)))
    }

    /// Finds the transaction that used up `number`. Returns the height of its block and its index
    /// in that block. `number` is a [`number_key`](crate::index::number_key).
    ///
    /// # Errors
    /// If the disk fails.
    pub fn number(&self, number: &[u8]) -> Result<Option<(Seq, u32)>, StateError> {
        if let Some(found) = self.index().number(number) {
            return Ok(Some(found));
        }
        let read = self.database.begin_read()?;
        let found = read.open_table(NUMBERS)?.get(number)?.map(|place| place.value());
        Ok(found.map(|(height, index)| (Seq::new(height), index)))
    }

    /// Finds the operation that appended entry number `entry` to `topic`. Returns the block height,
    /// the transaction's index in the block, and the operation's index in the transaction.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn topic_entry(&self, topic: &[u8], entry: u64) -> Result<Option<(Seq, u32, u32)>, StateError> {
        if let Some(found) = self.index().topic_entry(topic, entry) {
            return Ok(Some(found));
        }
        let read = self.database.begin_read()?;
        let found = read.open_table(ENTRIES)?.get((topic, entry))?.map(|place| place.value());
        Ok(found.map(|(height, index, operation)| (Seq::new(height), index, operation)))
    }

    /// Splits the stored state into parts, and keeps them in an unnamed temporary file next to the
    /// state file. Returns `None` if no state is stored.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn cut(&self) -> Result<Option<StateInParts>, StateError> {
        caught(|| StateInParts::new(&*self.database, &self.folder))
    }

    /// Stores all index entries durably, without changing the stored state.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn commit_index(&mut self) -> Result<(), StateError> {
        let write = self.database.begin_write()?;
        self.write_index(&write, Seq::MAX)?;
        write.commit()?;
        self.index().forget(Seq::MAX);
        Ok(())
    }

    /// Writes the index entries of the blocks up to `height`.
    fn write_index(&self, write: &WriteTransaction, height: Seq) -> Result<(), StateError> {
        let mut transactions = write.open_table(TRANSACTIONS)?;
        let mut numbers = write.open_table(NUMBERS)?;
        let mut entries = write.open_table(ENTRIES)?;
        // The entries are inserted in the order of their keys, so that redb copies each page only
        // once.
        let blocks = self.index().up_to(height);
        let mut indexed: Vec<&IndexEntry> = blocks.iter().flat_map(|entries| entries.iter()).collect();
        indexed.sort_unstable_by_key(|entry| entry.id);
        for entry in &indexed {
            transactions.insert(&entry.id.0[..], (entry.height.get(), entry.index))?;
        }
        indexed.sort_unstable_by(|one, other| one.number.cmp(&other.number));
        for entry in &indexed {
            numbers.insert(&entry.number[..], (entry.height.get(), entry.index))?;
        }
        for entry in &indexed {
            for (topic, number, operation) in &entry.appended {
                let place = (entry.height.get(), entry.index, *operation);
                entries.insert((&topic[..], *number), place)?;
            }
        }
        Ok(())
    }
}

fn folder_of(path: &Path) -> std::io::Result<RealDisk> {
    RealDisk::open(parent_of(path))
}

/// Makes the state file durable if it was not closed properly. A killed process may have left a
/// commit that exists only in the page cache. redb syncs the file before it relies on such a
/// commit. But if a sync had already failed in the killed process, syncing again skips the affected
/// pages. There is no way to identify those pages, so this function rewrites the whole file.
fn make_durable(path: &Path) -> Result<(), StateError> {
    if !path.exists() || !matches!(ReadOnlyDatabase::open(path), Err(DatabaseError::RepairAborted)) {
        return Ok(());
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let written =
        std::fs::metadata(path).and_then(|found| write_again(&mut folder_of(path)?, &name, found.len()));
    Ok(written.map_err(redb::Error::Io)?)
}

/// The height and the header hash of the last block applied to the stored state.
fn stored_position(database: &impl ReadableDatabase) -> Result<Option<(Seq, Digest)>, StateError> {
    let read = database.begin_read()?;
    let position = read.open_table(META)?.get("position")?;
    Ok(position.and_then(|position| position_from(position.value())))
}

fn position_from(bytes: &[u8]) -> Option<(Seq, Digest)> {
    let (height, hash) = bytes.split_first_chunk::<8>()?;
    Some((Seq::new(u64::from_be_bytes(*height)), Digest(*hash.first_chunk()?)))
}

fn stored_state(database: &impl ReadableDatabase) -> Result<Option<StoredState>, StateError> {
    let read = database.begin_read()?;
    let position = read.open_table(META)?.get("position")?;
    let Some((height, header_hash)) = position.and_then(|position| position_from(position.value())) else {
        return Ok(None);
    };
    let mut leaves = Vec::new();
    for leaf in read.open_table(LEAVES)?.iter()? {
        let (key, value) = leaf?;
        leaves.push((key.value().to_vec(), value.value().to_vec()));
    }
    Ok(Some(StoredState { height, header_hash, leaves }))
}

/// The proof of the stored state, if it was stored with one.
fn stored_proof(database: &impl ReadableDatabase) -> Result<Option<StateProof>, StateError> {
    let read = database.begin_read()?;
    let proof = read.open_table(META)?.get("proof")?;
    let decoded =
        proof.and_then(|proof| quorate_codec::decode::<(Header, BlockCertificate)>(proof.value()).ok());
    Ok(decoded.map(|(header, certificate)| StateProof { header, certificate }))
}

fn encoded(proof: &StateProof) -> Vec<u8> {
    quorate_codec::encode(&(proof.header.clone(), proof.certificate.clone()))
}

/// The result of [`read_state_file`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg(test)]
pub(crate) enum StateFile {
    /// The file does not exist or has no state.
    Empty,
    /// The state, with its proof if it has one.
    State(StoredState, Option<StateProof>),
    /// Another process, such as a running node, is using the file.
    InUse,
    /// The file was not closed properly. The node repairs it at its next start.
    NotClosed,
}

/// Reads a state file without changing it.
///
/// # Errors
/// If the file is damaged or cannot be read.
#[cfg(test)]
pub(crate) fn read_state_file(path: &Path) -> Result<StateFile, StateError> {
    let reader = match open_state_file(path)? {
        OpenedState::Open(reader) => reader,
        OpenedState::Empty => return Ok(StateFile::Empty),
        OpenedState::InUse => return Ok(StateFile::InUse),
        OpenedState::NotClosed => return Ok(StateFile::NotClosed),
    };
    let proof = reader.proof()?;
    Ok(reader.load()?.map_or(StateFile::Empty, |state| StateFile::State(state, proof)))
}

impl StateStore for RedbStateStore {
    type Error = StateError;

    fn load(&self) -> Result<Option<StoredState>, StateError> {
        stored_state(&*self.database)
    }

    fn position(&self) -> Result<Option<Seq>, StateError> {
        Ok(stored_position(&*self.database)?.map(|(height, _)| height))
    }

    fn proof(&self) -> Result<Option<StateProof>, StateError> {
        stored_proof(&*self.database)
    }

    fn replace(&mut self, state: StoredState, proof: &StateProof) -> Result<(), StateError> {
        let mut draft = self.begin_replacing()?;
        draft.add(state.leaves)?;
        draft.finish((state.height, state.header_hash), proof)
    }

    fn commit(&mut self, after: Checkpointed<'_>, changes: &Changes) -> Result<(), StateError> {
        let Checkpointed { height, header_hash, proof } = after;
        let write = self.database.begin_write()?;
        {
            let mut leaves = write.open_table(LEAVES)?;
            for (key, value) in changes {
                match value {
                    Some(value) => leaves.insert(&key[..], &value[..])?,
                    None => leaves.remove(&key[..])?,
                };
            }
            let position = [&height.get().to_be_bytes()[..], &header_hash.0].concat();
            let mut meta = write.open_table(META)?;
            meta.insert("position", &position[..])?;
            match proof {
                Some(proof) => drop(meta.insert("proof", &encoded(proof)[..])?),
                None => drop(meta.remove("proof")?),
            }
        }
        self.write_index(&write, height)?;
        write.commit()?;
        self.index().forget(height);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
