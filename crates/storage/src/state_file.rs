//! The state file: a state and its indexes in one redb database. Backups use this format. Data
//! directories from older versions also use it, until the node [converts](crate::migration) the
//! file to a state store.

mod buckets;
mod checking;
mod loading;
mod reader;
mod replacing;

use crate::directory::parent_of;
use crate::disk::{Disk, RealDisk, write_again};
use crate::index::IndexEntry;
use quorate_crypto::keys::owner_only;
use quorate_ledger::{StateProof, panics};
use quorate_types::{BlockCertificate, Digest, Header, Seq};
use redb::{Database, DatabaseError, ReadOnlyDatabase, ReadableDatabase, TableDefinition};
use std::path::Path;

pub(crate) use checking::check_unchanged;
pub(crate) use reader::FileReader;
pub use replacing::StateDraft;

/// The name of the file.
pub const NAME: &str = "state.redb";

const LEAVES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("state_leaves");
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const TRANSACTIONS: TableDefinition<'_, &[u8], (u64, u32)> = TableDefinition::new("transactions");
const NUMBERS: TableDefinition<'_, &[u8], (u64, u32)> = TableDefinition::new("numbers");
const ENTRIES: TableDefinition<'_, (&[u8], u64), (u64, u32, u32)> = TableDefinition::new("topic_entries");

/// The row of [`META`] in which a backup records what it has.
const EXTENT: &str = "extent";

/// The size of redb's page cache.
const CACHE_BYTES: usize = 32 << 20;

/// An error from redb.
#[derive(Debug, thiserror::Error)]
#[error("the state file failed: {0}")]
pub struct StateError(#[from] redb::Error);

impl StateError {
    /// Whether the file is open already, in this or another process.
    pub fn is_in_use(&self) -> bool {
        matches!(self.0, redb::Error::DatabaseAlreadyOpen)
    }

    /// Whether a process exited without closing the file. Such a file cannot be opened read-only.
    pub(crate) fn is_not_closed(&self) -> bool {
        matches!(self.0, redb::Error::RepairAborted)
    }

    /// Whether this error comes from a disk failure, rather than from a file that is damaged or
    /// already in use.
    pub fn is_of_disk(&self) -> bool {
        use std::io::ErrorKind::{InvalidData, UnexpectedEof};
        matches!(&self.0, redb::Error::Io(error) if !matches!(error.kind(), InvalidData | UnexpectedEof))
    }
}

impl From<StateError> for std::io::Error {
    fn from(error: StateError) -> Self {
        use std::io::ErrorKind::{InvalidData, Other, ResourceBusy};
        let kind = match (error.is_in_use(), error.is_of_disk()) {
            (true, _) => ResourceBusy,
            (_, true) => Other,
            _ => InvalidData,
        };
        Self::new(kind, error)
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
    std::io::Error,
    redb::DatabaseError,
    redb::TransactionError,
    redb::TableError,
    redb::StorageError,
    redb::CommitError
);

/// Calls `read` and turns panics into errors, since redb panics on some damaged pages.
pub(crate) fn caught<T>(read: impl FnOnce() -> Result<T, StateError>) -> Result<T, StateError> {
    let damaged = || StateError(redb::Error::Corrupted("a page is damaged".to_owned()));
    panics::catch(read).unwrap_or_else(|_| Err(damaged()))
}

/// A state file that is open for writing.
#[derive(Debug)]
pub struct StateFile {
    database: Database,
}

impl StateFile {
    /// Opens the file, or creates it.
    ///
    /// # Errors
    /// If the file is damaged or the disk fails.
    pub fn open(path: &Path) -> Result<Self, StateError> {
        Self::open_with(path, true)
    }

    /// Like [`StateFile::open`], but reads the whole file only if `checks`.
    pub(crate) fn open_with(path: &Path, checks: bool) -> Result<Self, StateError> {
        caught(|| Self::open_if_whole(path, checks))
    }

    fn open_if_whole(path: &Path, checks: bool) -> Result<Self, StateError> {
        make_durable(path)?;
        // Make a new file readable only by its owner, even if other users may enter the directory.
        owner_only().create(true).truncate(false).open(path).map_err(redb::Error::Io)?;
        let mut database = Database::builder().set_cache_size(CACHE_BYTES).create(path)?;
        if checks {
            check_pages(&mut database)?;
        }
        let write = database.begin_write()?;
        write.open_table(LEAVES)?;
        write.open_table(META)?;
        write.open_table(TRANSACTIONS)?;
        write.open_table(NUMBERS)?;
        write.open_table(ENTRIES)?;
        write.commit()?;
        folder_of(path).and_then(|mut folder| folder.sync_directory()).map_err(redb::Error::Io)?;
        Ok(Self { database })
    }

    /// The height of the state in the file.
    pub(crate) fn position(&self) -> Result<Option<Seq>, StateError> {
        Ok(stored_position(&self.database)?.map(|(height, _)| height))
    }

    /// The proof of the state in the file.
    pub(crate) fn proof(&self) -> Result<Option<StateProof>, StateError> {
        stored_proof(&self.database)
    }

    /// The row [`EXTENT`].
    pub(crate) fn extent(&self) -> Result<Option<Vec<u8>>, StateError> {
        caught(|| stored_extent(&self.database))
    }

    /// Durably replaces the row [`EXTENT`].
    pub(crate) fn set_extent(&self, row: &[u8]) -> Result<(), StateError> {
        let write = self.database.begin_write()?;
        write.open_table(META)?.insert(EXTENT, row)?;
        Ok(write.commit()?)
    }

    /// Durably adds entries to the indexes.
    pub(crate) fn add_to_index(&self, mut indexed: Vec<IndexEntry>) -> Result<(), StateError> {
        let write = self.database.begin_write()?;
        let mut transactions = write.open_table(TRANSACTIONS)?;
        let mut numbers = write.open_table(NUMBERS)?;
        let mut entries = write.open_table(ENTRIES)?;
        // The entries are inserted in the order of their keys, so that redb copies each page only
        // once.
        indexed.sort_unstable_by_key(|entry| entry.id);
        for entry in &indexed {
            transactions.insert(&entry.id.0[..], (entry.height.get(), entry.index))?;
        }
        indexed.sort_unstable_by(|one, other| (&one.number, one.height).cmp(&(&other.number, other.height)));
        for entry in &indexed {
            numbers.insert(&entry.number[..], (entry.height.get(), entry.index))?;
        }
        for entry in &indexed {
            for (topic, number, operation) in &entry.appended {
                let place = (entry.height.get(), entry.index, *operation);
                entries.insert((&topic[..], *number), place)?;
            }
        }
        drop((transactions, numbers, entries));
        Ok(write.commit()?)
    }
}

/// Reads every page, so that a damaged file gets a clear error at once instead of failing later.
fn check_pages(database: &mut Database) -> Result<(), StateError> {
    match database.check_integrity()? {
        true => Ok(()),
        false => Err(StateError(redb::Error::Corrupted("a page does not match its checksum".to_owned()))),
    }
}

fn folder_of(path: &Path) -> std::io::Result<RealDisk> {
    RealDisk::open(parent_of(path))
}

/// Makes the state file durable if it was not closed properly. A killed process may have left a
/// commit that exists only in the operating system's page cache. The database (redb) syncs the file
/// on recovery, but a sync is not always enough. If a sync failed in the killed process, the
/// operating system has marked the unwritten pages as clean, and later syncs skip them. There is no
/// way to identify those pages, so this function rewrites the whole file.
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

/// The proof of the stored state, if it was stored with one.
fn stored_proof(database: &impl ReadableDatabase) -> Result<Option<StateProof>, StateError> {
    let read = database.begin_read()?;
    let proof = read.open_table(META)?.get("proof")?;
    let decoded =
        proof.and_then(|proof| quorate_codec::decode::<(Header, BlockCertificate)>(proof.value()).ok());
    Ok(decoded.map(|(header, certificate)| StateProof { header, certificate }))
}

fn stored_extent(database: &impl ReadableDatabase) -> Result<Option<Vec<u8>>, StateError> {
    let row = database.begin_read()?.open_table(META)?.get(EXTENT)?;
    Ok(row.map(|row| row.value().to_vec()))
}

fn encoded(proof: &StateProof) -> Vec<u8> {
    quorate_codec::encode(&(proof.header.clone(), proof.certificate.clone()))
}

#[cfg(test)]
mod tests;
