//! The file `reopened.redb`: which ledger this one was reopened from, and the topic entries that it
//! has inherited (O7). The file is only ever replaced as a whole. It belongs to the ledger and not to a
//! member, so a copy from another member serves as well.
//!
//! redb verifies no checksums when it reads, so each row ends with a checksum of its own.

mod audit;
mod exchange;

use crate::directory::parent_of;
use crate::state::folder::damaged;
use crate::state_file::{StateError, caught};
use bincode::{Decode, Encode};
use quorate_crypto::keys::owner_only;
use quorate_crypto::sha256_of;
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{LedgerId, PublicKey, Seq, TransactionId};
use redb::{Database, ReadOnlyDatabase, ReadableDatabase, ReadableTableMetadata, TableDefinition};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub use audit::TopicAudit;
pub use exchange::{Row, RowKey, Summary, fetch};

/// The name of the file, in a data directory or a backup.
pub const NAME: &str = "reopened.redb";
/// With this file in the data directory, an operator accepts that the missing or damaged entries are lost.
pub const GIVEN_UP: &str = "reopened.lost";
/// The name of the file until it is complete.
const DRAFT: &str = "reopened.redb.new";

const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
const ENTRIES: TableDefinition<'_, (&[u8], u64), &[u8]> = TableDefinition::new("topic_entries");
/// The only row of [`META`].
const PREDECESSOR: &str = "predecessor";

const CHECKSUM_BYTES: usize = 16;
/// The size of redb's page cache.
const CACHE_BYTES: usize = 8 << 20;
/// How many bytes of entries are sorted and written at a time.
const BYTES_PER_WRITE: usize = if cfg!(test) { 1 << 10 } else { 16 << 20 };
/// The memory that a waiting entry takes beyond its topic and its row.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// The ledger from whose last state this one began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Predecessor {
    /// The id of that ledger.
    pub ledger: LedgerId,
    /// The height of its last block.
    pub end: Seq,
    /// The height of this ledger's opening.
    pub opening: Seq,
}

/// A topic entry from an earlier ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OldEntry {
    /// The height of its block in that ledger.
    pub height: Seq,
    /// The transaction that appended it.
    pub transaction: TransactionId,
    /// The sender of that transaction.
    pub sender: PublicKey,
    /// The entry itself.
    pub entry: Vec<u8>,
}

impl OldEntry {
    fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.u64(self.height.get()).fixed(&self.transaction.0).fixed(&self.sender.0).fixed(&self.entry);
        writer.finish()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (height, rest) = bytes.split_first_chunk()?;
        let (transaction, rest) = rest.split_first_chunk()?;
        let (sender, entry) = rest.split_first_chunk()?;
        Some(Self {
            height: Seq::new(u64::from_be_bytes(*height)),
            transaction: TransactionId(*transaction),
            sender: PublicKey(*sender),
            entry: entry.to_vec(),
        })
    }
}

/// Binds a row to its ledger and its key.
fn checksum(ledger: LedgerId, (topic, index): (&[u8], u64), content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let numbers = [topic.len() as u64, index].map(u64::to_be_bytes);
    let hash = sha256_of(&[&b"quorate/reopened/v1\0"[..], &ledger.0, numbers.as_flattened(), topic, content]);
    *hash.0.first_chunk().expect("a hash is longer than a checksum")
}

/// The key that the checksum of the row [`PREDECESSOR`] covers. No entry has this index.
const META_KEY: (&[u8], u64) = (&[], u64::MAX);

fn row(ledger: LedgerId, key: (&[u8], u64), mut content: Vec<u8>) -> Vec<u8> {
    content.extend(checksum(ledger, key, &content));
    content
}

fn content<'a>(ledger: LedgerId, key: (&[u8], u64), row: &'a [u8]) -> Option<&'a [u8]> {
    let (content, sum) = row.split_last_chunk()?;
    (checksum(ledger, key, content) == *sum).then_some(content)
}

/// Runs `work` on the database. The error says which file has failed, and how.
fn access<T>(work: impl FnOnce() -> Result<T, StateError>) -> io::Result<T> {
    caught(work).map_err(|error| {
        let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
        match error.is_of_disk() || error.is_in_use() {
            true => io::Error::other(format!("{NAME}: {cause}")),
            false => damaged(format!("{NAME} is damaged: {cause}")),
        }
    })
}

/// The file, open for reading.
///
/// # Errors
/// A method that returns a `Result` fails if the disk fails, or with [`io::ErrorKind::InvalidData`]
/// if the file is damaged.
pub struct Reopened {
    database: ReadOnlyDatabase,
    ledger: LedgerId,
    predecessor: Predecessor,
    entries: u64,
}

impl std::fmt::Debug for Reopened {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reopened").field("predecessor", &self.predecessor).finish_non_exhaustive()
    }
}

impl Reopened {
    /// Opens the file in `folder`, if there is one. The file of another ledger counts as damaged.
    pub fn open(folder: &Path, ledger: LedgerId) -> io::Result<Option<Self>> {
        let path = folder.join(NAME);
        path.try_exists()?.then(|| Self::open_file(&path, ledger)).transpose()
    }

    fn open_file(path: &Path, ledger: LedgerId) -> io::Result<Self> {
        let (database, row) = access(|| {
            let database = Database::builder().set_cache_size(CACHE_BYTES).open_read_only(path)?;
            let row =
                database.begin_read()?.open_table(META)?.get(PREDECESSOR)?.map(|row| row.value().to_vec());
            Ok((database, row.unwrap_or_default()))
        })?;
        let read = |mut reader: Reader<'_>| -> Result<_, LayoutError> {
            let (old, end, opening) = (LedgerId(reader.array()?), Seq::new(reader.u64()?), reader.u64()?);
            Ok((Predecessor { ledger: old, end, opening: Seq::new(opening) }, reader.u64()?))
        };
        let found = content(ledger, META_KEY, &row).and_then(|bytes| read(Reader::new(bytes)).ok());
        let (predecessor, entries) =
            found.ok_or_else(|| damaged(format!("{NAME} is damaged, or belongs to another ledger")))?;
        Ok(Self { database, ledger, predecessor, entries })
    }

    /// The ledger from whose last state this one began.
    pub fn predecessor(&self) -> Predecessor {
        self.predecessor
    }

    /// How many entries were written to the file.
    pub fn entry_count(&self) -> u64 {
        self.entries
    }

    /// Entry number `index` of `topic`, if the file has it.
    pub fn entry(&self, topic: &[u8], index: u64) -> io::Result<Option<OldEntry>> {
        let row = access(|| {
            let row = self.database.begin_read()?.open_table(ENTRIES)?.get((topic, index))?;
            Ok(row.map(|row| row.value().to_vec()))
        })?;
        row.map(|row| self.decode((topic, index), &row)).transpose()
    }

    fn decode(&self, key: (&[u8], u64), row: &[u8]) -> io::Result<OldEntry> {
        let entry = content(self.ledger, key, row).and_then(OldEntry::from_bytes);
        entry.ok_or_else(|| damaged(format!("{NAME} is damaged at entry {} of a topic", key.1)))
    }

    /// The entries of `topic` that have one of these `indexes`, in order. An error stands for one
    /// damaged entry, or ends the list.
    pub(crate) fn entries<'a>(
        &'a self,
        topic: &'a [u8],
        indexes: Range<u64>,
    ) -> impl Iterator<Item = io::Result<(u64, OldEntry)>> + 'a {
        let keys = (topic, indexes.start)..(topic, indexes.end);
        let mut rows = Some(access(|| Ok(self.database.begin_read()?.open_table(ENTRIES)?.range(keys)?)));
        std::iter::from_fn(move || {
            let next = rows.take()?.and_then(|mut rest| {
                let next = access(|| {
                    Ok(rest.next().transpose()?.map(|(key, row)| (key.value().1, row.value().to_vec())))
                })?;
                rows = Some(Ok(rest));
                Ok(next)
            });
            let decode = |(index, row): (u64, Vec<u8>)| Ok((index, self.decode((topic, index), &row)?));
            Some(next.transpose()?.and_then(decode))
        })
    }

    /// Reads the whole file. Checks that it has all its entries, and that a look-up finds each.
    pub fn check(&self) -> io::Result<()> {
        self.has_all(self.pages().map(|page| Ok(page?.len() as u64)).sum::<io::Result<u64>>()?)
    }
}

/// Creates an empty file that only its owner may read, in place of any earlier one.
fn create(path: &Path) -> io::Result<File> {
    owner_only().read(true).create(true).truncate(true).open(path)
}

fn publish(draft: &Path) -> io::Result<()> {
    File::open(draft)?.sync_all()?;
    std::fs::rename(draft, draft.with_file_name(NAME))?;
    File::open(parent_of(draft))?.sync_all()
}

/// Copies the file from the folder `from` into the folder `to`, atomically and durably, unless `to`
/// has an intact one with as many entries. Returns whether `to` has the file afterwards.
///
/// # Errors
/// If the disk fails, or the copy is needed but damaged. `to` then keeps the file that it had.
pub fn carry(from: &Path, to: &Path, ledger: LedgerId) -> io::Result<bool> {
    let held =
        Reopened::open(to, ledger).and_then(|held| held.map(|held| held.check().map(|()| held)).transpose());
    let offered = match (Reopened::open(from, ledger), held) {
        (Ok(Some(offered)), Ok(Some(held))) if offered.entries > held.entries => offered,
        (_, Ok(Some(_))) => return Ok(true),
        (Ok(Some(offered)), _) => offered,
        (Ok(None), Ok(None)) => return Ok(false),
        (Err(error), _) | (_, Err(error)) => return Err(error),
    };
    drop(offered);
    let draft = to.join(DRAFT);
    let copy = || {
        io::copy(&mut File::open(from.join(NAME))?, &mut create(&draft)?)?;
        Reopened::open_file(&draft, ledger)?.check()?;
        publish(&draft)
    };
    copy().inspect_err(|_| drop(std::fs::remove_file(&draft))).map(|()| true)
}

/// The file while it is written.
pub(crate) struct Draft {
    database: Database,
    path: PathBuf,
    ledger: LedgerId,
    /// The rows that have not been written yet, each with its topic and index.
    pending: Vec<(Vec<u8>, u64, Vec<u8>)>,
    bytes: usize,
}

impl Draft {
    /// Begins the file of `ledger` in `folder`. Discards an earlier draft.
    pub(crate) fn begin(folder: &Path, ledger: LedgerId) -> io::Result<Self> {
        let path = folder.join(DRAFT);
        create(&path)?;
        let database = access(|| Ok(Database::builder().set_cache_size(CACHE_BYTES).create(&path)?))?;
        Ok(Self { database, path, ledger, pending: Vec::new(), bytes: 0 })
    }

    /// Adds entry number `index` of `topic`. It replaces one that was added before the last
    /// [`Draft::flush`].
    pub(crate) fn add(&mut self, topic: &[u8], index: u64, entry: &OldEntry) -> io::Result<()> {
        self.add_row(Row { key: (topic.to_vec(), index), content: entry.to_bytes() })
    }

    fn add_row(&mut self, Row { key: (topic, index), content }: Row) -> io::Result<()> {
        let row = row(self.ledger, (&topic, index), content);
        self.bytes += topic.len() + row.len() + ENTRY_OVERHEAD_BYTES;
        self.pending.push((topic, index, row));
        if self.bytes >= BYTES_PER_WRITE { self.flush().map(drop) } else { Ok(()) }
    }

    /// Writes the waiting entries, and returns how many entries the file has.
    pub(crate) fn flush(&mut self) -> io::Result<u64> {
        self.pending.sort_unstable();
        self.bytes = 0;
        access(|| {
            let write = self.database.begin_write()?;
            let mut table = write.open_table(ENTRIES)?;
            for (topic, index, row) in self.pending.drain(..) {
                table.insert((&topic[..], index), &row[..])?;
            }
            let count = table.len()?;
            drop(table);
            write.commit()?;
            Ok(count)
        })
    }

    /// Completes the file, and gives it its name, durably, if `check` accepts it.
    pub(crate) fn finish<T>(
        mut self,
        Predecessor { ledger: old, end, opening }: Predecessor,
        check: impl FnOnce(&Reopened) -> io::Result<T>,
    ) -> io::Result<T> {
        let count = self.flush()?;
        let about = Writer::untagged().fixed(&old.0).u64(end.get()).u64(opening.get()).u64(count).finish();
        access(|| {
            let write = self.database.begin_write()?;
            write.open_table(META)?.insert(PREDECESSOR, &row(self.ledger, META_KEY, about)[..])?;
            Ok(write.commit()?)
        })?;
        drop(self.database);
        let checked = check(&Reopened::open_file(&self.path, self.ledger)?)?;
        publish(&self.path).map(|()| checked)
    }
}

/// Reads any bytes as a row, and as the content of one.
#[cfg(feature = "fuzzing")]
pub fn fuzz_row(bytes: &[u8]) {
    assert_eq!(content(LedgerId([0; 32]), (b"topic", 0), bytes), None, "nobody guesses a checksum");
    assert!(OldEntry::from_bytes(bytes).is_none_or(|entry| entry.to_bytes() == bytes));
}
