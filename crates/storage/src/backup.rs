//! Backups of a ledger. A backup contains all blocks up to the newest certified block, and the
//! handovers between epochs. A backup also contains the state at a checkpoint, with a proof.
//! Before the first checkpoint, a backup has the state after block 0 instead. A backup contains
//! neither the member's keys nor its log of votes.
//!
//! A backup has the layout of a data directory, so the same commands can audit backups and data
//! directories. A later backup into the same directory copies only the new blocks. A node that is
//! restored from a backup does not vote until the members admit its new data directory (L2).

mod copying;
mod extent;
mod last_run;
mod restoring;

pub use crate::blocks::audit::newest_height;
use crate::blocks::audit::{AuditError, check_unsealed, read_entries};
use crate::blocks::{BlockStore, Entry, FILE_BYTES, read_base};
use crate::directory::create_folder;
use crate::disk::RealDisk;
use crate::frame::Position;
use crate::handovers::Handovers;
use crate::log::LogError;
use crate::reopened::{self, Reopened};
use crate::state_file::{NAME as STATE_FILE, StateDraft, StateError, StateFile};
use extent::Record;
use quorate_crypto::header_hash;
use quorate_ledger::{Machine, StateProof};
use quorate_types::{BlockCertificate, CertificateKind, Digest, Handover, Header, LedgerId, Seq};
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

pub use copying::CertificateCheck;
pub use extent::{Expected, Extent, doubt_about_end, is_backup};
pub use last_run::distrust;
pub use restoring::restore;

/// The file that processes lock while they write to a backup or read it.
const LOCK_FILE: &str = "LOCK";
/// Every run may read this much that is not new: a last block file that is still open, and a state.
const SMALL_BYTES: usize = 256 << 10;

/// Why a backup cannot be made or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A file system operation failed on the given path.
    #[error("{0}: {1}")]
    Io(PathBuf, io::Error),
    /// The blocks of the source cannot be read.
    #[error("{0}")]
    Source(#[from] AuditError),
    /// A state file cannot be used.
    #[error("{0}")]
    State(#[from] StateError),
    /// The log of the restored node cannot be written.
    #[error("{0}")]
    Log(#[from] LogError),
    /// The backup at this path has less than an earlier run left in it. The text says what it lacks.
    #[error("{0} has lost a part of the backup: {1}")]
    Incomplete(PathBuf, String),
    /// The backup needs blocks below the first one of the source.
    #[error(
        "the backup ends at block {tip}, but the source begins only at block {first}: the blocks between them are missing"
    )]
    Gap {
        /// The last block of the backup.
        tip: Seq,
        /// The first block of the source.
        first: Seq,
    },
    /// The source cannot read a block that the backup needs.
    #[error("the node's block {0} is damaged, and the backup lacks it")]
    Hole(Seq),
    /// The source and the backup have different blocks at this height.
    #[error("the node and the backup have two histories: their blocks {0} differ")]
    OtherHistory(Seq),
    /// A certificate of the source is not valid, or no chain of hashes leads from it to a block.
    #[error("{0}")]
    Unsigned(String),
    /// The topic entries that a reopened ledger has inherited are damaged or wrong.
    #[error("{0}")]
    OldEntries(io::Error),
    /// The state to be stored comes from a block that the backup has not copied yet.
    #[error("the blocks end at {tip}, but the state is from block {state}")]
    Short {
        /// The last block.
        tip: Seq,
        /// The height of the new state.
        state: Seq,
    },
    /// The state does not match the block that the backup holds at the same height.
    #[error("the state does not match block {0} of the backup")]
    OtherState(Seq),
    /// The source or the backup has no state with a checkpoint certificate.
    #[error("there is no state with a checkpoint certificate")]
    NoCheckpoint,
    /// The first blocks of the ledger are missing. The backup needs them because the ledger has no
    /// checkpoint yet, so a restored node must execute every block.
    #[error("the blocks begin at {0}, and there is no state of an earlier block")]
    NoBeginning(Seq),
    /// Another process holds a conflicting lock. A writer excludes all other processes, and a
    /// reader excludes writers.
    #[error("{0} is in use by another process")]
    InUse(PathBuf),
    /// The path is a node's data directory, not a backup.
    #[error("{0} is the data directory of a node")]
    OfANode(PathBuf),
    /// The directory has files, but no backup of this ledger.
    #[error("{0} has files, but no readable backup of this ledger")]
    NoBackup(PathBuf),
    /// The first backup into this directory was interrupted, and its blocks are damaged.
    #[error("{0} has an unfinished backup that is damaged: {1}")]
    Unfinished(PathBuf, AuditError),
    /// The state in the backup is newer than the state that would replace it.
    #[error(
        "the backup has the state of block {held}, which is newer than the offered state of block {given}"
    )]
    Older {
        /// The height of the state in the backup.
        held: Seq,
        /// The height of the new state.
        given: Seq,
    },
}

/// An open backup, to which blocks and a state can be added.
#[derive(Debug)]
pub struct Backup {
    path: PathBuf,
    ledger: LedgerId,
    blocks: BlockStore<RealDisk>,
    handovers: Handovers<RealDisk>,
    state: StateFile,
    /// What earlier runs have left.
    expected: Expected,
    extent: Extent,
    /// The handovers that go into the backup before the blocks of a later epoch do.
    announced: Vec<Handover>,
    /// Where the source had the backup's last block.
    seen_at: Position,
    /// When an earlier run checked the whole backup, if this run relies on that.
    checked: Option<u64>,
    /// The lock on the backup. Rust drops fields in order, so keep this field last: the lock must
    /// be held until the backup's files are closed.
    _lock: File,
}

/// Locks `file` by calling `lock`. If the file system does not support locks, this function assumes
/// that no other process uses the backup.
fn locked(path: &Path, file: File, lock: fn(&File) -> Result<(), TryLockError>) -> Result<File, BackupError> {
    match lock(&file) {
        Err(TryLockError::WouldBlock) => Err(BackupError::InUse(path.to_owned())),
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Keeps other processes from writing to a backup until the returned file is dropped. Returns
/// `None` if the directory has no lock file.
///
/// # Errors
/// If another process is writing to the backup.
pub fn lock_for_reading(path: &Path) -> Result<Option<File>, BackupError> {
    let file = File::open(path.join(LOCK_FILE)).ok();
    file.map(|file| locked(path, file, File::try_lock_shared)).transpose()
}

/// Checks that a backup may be written to `path`: the directory does not exist yet, is empty, or
/// has a backup. The root of a new file system, which has only `lost+found`, counts as empty. This
/// function changes nothing.
fn check_directory(path: &Path) -> Result<(), BackupError> {
    if path.join("META.toml").exists() {
        return Err(BackupError::OfANode(path.to_owned()));
    }
    let is_other = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.map_or(true, |entry| entry.file_name() != "lost+found" && entry.file_name() != LOCK_FILE)
    };
    if !path.exists() || !at(path, std::fs::read_dir(path))?.any(is_other) {
        return Ok(());
    }
    // A directory without a state file is not a backup. Even an interrupted backup has that file,
    // because [`Backup::open`] creates it before the blocks.
    if !path.join(STATE_FILE).is_file() {
        return Err(BackupError::NoBackup(path.to_owned()));
    }
    Ok(())
}

/// Checks that any blocks under `path` belong to `ledger`. Changes nothing on disk.
fn check_ledger(path: &Path, ledger: LedgerId) -> Result<(), BackupError> {
    let blocks = path.join("blocks");
    if !blocks.exists() {
        return Ok(());
    }
    // Reading the first entry is enough. Each entry's checksum covers the ledger id, so an entry
    // from another ledger fails its checksum.
    let mut has_entry = false;
    let disk = at(&blocks, RealDisk::open(&blocks))?;
    let read = read_entries(&disk, ledger, |_, _| {
        has_entry = true;
        false
    });
    match read {
        Ok(tail) if has_entry || tail.torn == 0 => Ok(()),
        Err(AuditError::Io(error)) if error.kind() != io::ErrorKind::InvalidData => {
            Err(BackupError::Io(blocks, error))
        }
        _ => Err(BackupError::NoBackup(path.to_owned())),
    }
}

/// The folder of a backup's block files. Storage without folders leaves them beside the state.
fn blocks_in(path: &Path) -> PathBuf {
    Some(path.join("blocks")).filter(|blocks| blocks.is_dir()).unwrap_or_else(|| path.to_owned())
}

fn at<T>(path: &Path, result: io::Result<T>) -> Result<T, BackupError> {
    result.map_err(|error| BackupError::Io(path.to_owned(), error))
}

impl Backup {
    /// Opens the backup at `path`, creating it if necessary. Reads all its files, unless they are as
    /// [`Backup::close`] has left them, and a run has read them within a week.
    ///
    /// # Errors
    /// If the disk fails. Also fails if another process is using the backup, or if `path` holds
    /// unrelated files, a damaged or incomplete backup, or another ledger's backup. Such a refusal
    /// changes no block.
    pub fn open(path: &Path, ledger: LedgerId) -> Result<Self, BackupError> {
        check_directory(path)?;
        at(path, create_folder(path))?;
        let lock = path.join(LOCK_FILE);
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&lock);
        let lock = locked(path, at(&lock, file)?, File::try_lock)?;
        let (seen_at, checked) = last_run::read(path, ledger).unwrap_or_default();
        let is_untouched = checked.is_some();
        if !is_untouched {
            check_ledger(path, ledger)?;
        }
        let state = StateFile::open_with(&path.join(STATE_FILE), !is_untouched)?;
        let disk = |name: &str| {
            let directory = path.join(name);
            at(&directory, create_folder(&directory).and_then(|()| RealDisk::open(&directory)))
        };
        let blocks = disk("blocks")?;
        // Read the blocks before opening the block store, and fail on any damage other than an
        // incomplete frame at the end. The block store's own check is not enough, because it
        // reports damage only up to the height `durable`. Above that height it takes damage for an
        // interrupted write, and discards the damaged block and all later ones. If the node being
        // backed up has already pruned those blocks, they could not be copied again.
        let durable = state.position()?.unwrap_or(Seq::ZERO);
        let expected = at(path, Expected::with_row(path, ledger, state.extent()?))?;
        let mut extent = expected.blocks();
        let read = if is_untouched {
            check_unsealed(&blocks, ledger)
        } else {
            extent = Extent::after(at(path, read_base(&blocks, ledger))?.as_ref());
            let see = |entry, _| {
                if let Entry::Certificate(certificate) = entry {
                    extent.add(&certificate);
                }
                true
            };
            read_entries(&blocks, ledger, see).map(drop)
        };
        match read {
            Ok(()) => {}
            Err(AuditError::Io(error)) => return Err(BackupError::Io(path.join("blocks"), error)),
            Err(error) if durable > Seq::ZERO => {
                let error = io::Error::new(io::ErrorKind::InvalidData, error.to_string());
                return Err(BackupError::Io(path.join("blocks"), error));
            }
            Err(error) => return Err(BackupError::Unfinished(path.to_owned(), error)),
        }
        expected.check_blocks(extent).map_err(|lost| BackupError::Incomplete(path.to_owned(), lost))?;
        let blocks = at(path, BlockStore::open_with(blocks, ledger, FILE_BYTES, durable))?;
        let handovers = Handovers::new(disk("handovers")?, ledger);
        let (path, announced) = (path.to_owned(), Vec::new());
        Ok(Self {
            path,
            ledger,
            blocks,
            handovers,
            state,
            expected,
            extent,
            announced,
            seen_at,
            checked,
            _lock: lock,
        })
    }

    /// Ends a run. Records what the backup has, and spares the next run from reading its old blocks.
    ///
    /// # Errors
    /// If the disk fails, or the backup lacks a file that it had after an earlier run.
    pub fn close(mut self) -> Result<(), BackupError> {
        at(&self.path, self.blocks.seal_all(SMALL_BYTES))?;
        let extent =
            Extent { first: self.first(), last: self.extent.last.max(self.blocks.proven()), ..self.extent };
        self.expected.check(extent).map_err(|lost| BackupError::Incomplete(self.path.clone(), lost))?;
        self.state.set_extent(&Record::of(&self.path, self.ledger, extent).encode(self.ledger))?;
        drop(self.state);
        at(&self.path, last_run::write(&self.path, self.ledger, self.seen_at, self.checked))
    }

    /// Adds the inherited topic entries from the data directory `data`; see [`reopened::carry`].
    ///
    /// # Errors
    /// As [`reopened::carry`].
    pub fn carry_old_entries(&self, data: &Path) -> io::Result<bool> {
        let count =
            |folder| Reopened::open(folder, self.ledger).ok().flatten().map(|file| file.entry_count());
        let has_all =
            self.checked.is_some() && count(&self.path).is_some_and(|held| Some(held) >= count(data));
        Ok(has_all || reopened::carry(data, &self.path, self.ledger)?)
    }

    /// The height of the first block in the backup. If the backup has no blocks, this is the height
    /// of the next block that it can store.
    pub fn first(&self) -> Seq {
        self.blocks.first()
    }

    /// The height of the last block in the backup; zero if there is none.
    pub fn tip(&self) -> Seq {
        self.blocks.tip()
    }

    /// The header of a block in the backup.
    ///
    /// # Errors
    /// If the block cannot be read.
    pub fn header(&self, height: Seq) -> Result<Option<Header>, BackupError> {
        at(&self.path, self.blocks.header(height))
    }

    /// The certificate of the highest certified block, if any.
    ///
    /// # Errors
    /// If the certificate cannot be read.
    pub fn newest_certificate(&self) -> Result<Option<BlockCertificate>, BackupError> {
        at(&self.path, self.blocks.certificate(self.blocks.proven()))
    }

    /// Names the verified `handovers` that the blocks to be copied may need. Each is stored before the first
    /// block of a later epoch, so that an interrupted run leaves no block that the backup cannot prove.
    pub fn announce_handovers(&mut self, handovers: Vec<Handover>) {
        self.announced = handovers;
    }

    /// Adds the handovers that the backup lacks. Skips a handover if it proves a block above the
    /// backup's tip. If the backup kept that handover, a restored node would jump to a later epoch
    /// instead of continuing from the backup's last block.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn keep_handovers(&mut self, handovers: &[Handover]) -> Result<(), BackupError> {
        let tip = self.tip();
        for handover in handovers.iter().filter(|handover| handover.header.height <= tip) {
            let known = at(&self.path, self.handovers.get(handover.header.epoch))?.is_some();
            if !known {
                at(&self.path, self.handovers.keep(handover))?;
            }
        }
        Ok(())
    }

    /// The height of the backup's checkpoint state, or `None` if the backup has no state with a
    /// proof.
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn checkpoint(&self) -> Result<Option<Seq>, BackupError> {
        Ok(self.state.proof()?.map(|proof| proof.certificate.height))
    }

    /// Whether a node can be restored from the backup.
    ///
    /// # Errors
    /// If the state file cannot be read.
    pub fn has_state(&self) -> Result<bool, BackupError> {
        Ok(self.state.position()?.is_some())
    }

    /// Whether a later state of `bytes` is worth copying. It is once the blocks after the backup's state
    /// have a quarter of that size. So the work of all runs together grows only with the new blocks, and a
    /// restored node has little to execute. A run that checks the whole backup copies the state in any case.
    ///
    /// # Errors
    /// If the backup cannot be read.
    pub fn wants_state(&self, bytes: u64) -> Result<bool, BackupError> {
        let Some(held) = self.checkpoint()?.filter(|_| self.checked.is_some()) else { return Ok(true) };
        Ok(bytes <= SMALL_BYTES as u64 + 4 * at(&self.path, self.blocks.bytes_after(held))?)
    }

    /// Stores the verified `certificate` of a later checkpoint, in place of its state. A restored node
    /// executes the blocks up to it.
    ///
    /// # Errors
    /// As [`Backup::finish`].
    pub fn add_checkpoint(&mut self, certificate: BlockCertificate) -> Result<(), BackupError> {
        self.header_of_state(certificate.header, &certificate)?;
        self.extent.add(&certificate);
        at(&self.path, self.blocks.append_checkpoint(certificate).and_then(|()| self.blocks.sync()))
    }

    /// Begins to replace the state of the backup. No blocks can be added until the caller has
    /// passed the returned draft to [`Backup::finish`] or dropped it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn begin_state(&self) -> Result<StateDraft, BackupError> {
        Ok(self.state.begin_replacing()?)
    }

    /// Atomically replaces the backup's state and checkpoint certificate. `header_hash` identifies
    /// the last block applied to `state`. The caller must have verified the state and the
    /// certificate.
    ///
    /// # Errors
    /// If the disk fails or the backup already holds a later state. Also fails if the block at the
    /// state's height is missing or does not match `header_hash`.
    pub fn finish(
        &mut self,
        state: StateDraft,
        header_hash: Digest,
        certificate: BlockCertificate,
    ) -> Result<Header, BackupError> {
        let header = self.header_of_state(header_hash, &certificate)?;
        let proof = StateProof { header: header.clone(), certificate: certificate.clone() };
        state.finish((header.height, header_hash), Some(&proof))?;
        // Add the certificate, because the backup may have copied the block before the source had a
        // certificate for it.
        let certified = self.blocks.append_certificate(certificate).and_then(|()| self.blocks.sync());
        at(&self.path, certified)?;
        Ok(header)
    }

    /// Returns the header of the block that `certificate` proves. Fails if the backup cannot accept
    /// the state at that block.
    fn header_of_state(&self, hash: Digest, certificate: &BlockCertificate) -> Result<Header, BackupError> {
        let height = certificate.height;
        if self.tip() < height {
            return Err(BackupError::Short { tip: self.tip(), state: height });
        }
        if let Some(held) = self.state.position()?.filter(|held| *held > height) {
            return Err(BackupError::Older { held, given: height });
        }
        let header = self.header(height)?.ok_or(BackupError::OtherState(height))?;
        if (hash, certificate.header) != (header_hash(&header), header_hash(&header)) {
            return Err(BackupError::OtherState(height));
        }
        if certificate.kind != CertificateKind::Checkpoint {
            return Err(BackupError::NoCheckpoint);
        }
        Ok(header)
    }

    /// Finishes the backup of a ledger that has no checkpoint yet, by storing the genesis state.
    /// `genesis` is the state machine after block 0. A node that is restored from the backup
    /// executes all blocks again.
    ///
    /// # Errors
    /// If the backup does not begin with block 1, or the disk fails.
    pub fn finish_without_checkpoint(&mut self, genesis: &Machine) -> Result<(), BackupError> {
        if self.first() > Seq::new(1) {
            return Err(BackupError::NoBeginning(self.first()));
        }
        if self.state.position()?.is_none() {
            let (state, mut draft) = (genesis.state(), self.begin_state()?);
            for leaf in state.snapshot().tree.leaves(&[], &[]) {
                draft.add([at(&self.path, leaf)?])?;
            }
            draft.finish((Seq::ZERO, state.header_hash()), None)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
