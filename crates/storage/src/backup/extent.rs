//! What a backup must have (D10). Each finished run records that in the state file. No backup works without
//! that file, so the record cannot go missing unnoticed.

use super::{LOCK_FILE, STATE_FILE, blocks_in, last_run};
use crate::blocks::{Base, last_sealed_proof};
use crate::directory::STATE_FOLDER;
use crate::disk::RealDisk;
use crate::frame::{FrameBinding, Position};
use crate::handovers::Handovers;
use crate::reopened::{self, Reopened};
use crate::state::folder::damaged;
use crate::state_file::FileReader;
use quorate_types::{BlockCertificate, CertificateKind, Epoch, LedgerId, Seq};
use std::io;
use std::path::{Path, PathBuf};

/// Whether `path` is a backup, or what is left of one, and not the directory of a node.
pub fn is_backup(path: &Path) -> bool {
    let has = |name: &&str| path.join(name).exists();
    [STATE_FILE, LOCK_FILE, last_run::NAME].iter().any(has)
        && !["META.toml", "wal", STATE_FOLDER].iter().any(has)
}

/// How far the block files of a backup reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    pub(crate) first: Seq,
    /// The highest block with a certificate.
    pub(crate) last: Seq,
    /// The highest block with a CHECKPOINT certificate. A restore goes only a window beyond it.
    pub(crate) checkpoint: Seq,
}

impl Extent {
    /// The extent of files that have nothing but `base`.
    pub fn after(base: Option<&Base>) -> Self {
        let mut extent = Self { first: base.map_or(Seq::new(1), Base::first), ..Self::default() };
        base.into_iter().for_each(|base| extent.add(&base.certificate));
        extent
    }

    /// Notes a certificate in the files. The caller must check that they have all blocks up to it.
    pub fn add(&mut self, certificate: &BlockCertificate) {
        self.last = self.last.max(certificate.height);
        if certificate.kind == CertificateKind::Checkpoint {
            self.checkpoint = self.checkpoint.max(certificate.height);
        }
    }
}

/// What a backup had when a run ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Record {
    blocks: Extent,
    handovers: u64,
    old_entries: u64,
}

impl Record {
    /// Counts what the backup at `path` has beside `blocks`. A file that cannot be read has nothing.
    pub(super) fn of(path: &Path, ledger: LedgerId, blocks: Extent) -> Self {
        let handovers = RealDisk::open(&path.join("handovers")).map_or(0, |disk| {
            let handovers = Handovers::new(disk, ledger);
            (0..).take_while(|epoch| matches!(handovers.get(Epoch::new(*epoch)), Ok(Some(_)))).count() as u64
        });
        let old_entries = Reopened::open(path, ledger).ok().flatten().map_or(0, |file| file.entry_count());
        Self { blocks, handovers, old_entries }
    }

    pub(super) fn encode(&self, ledger: LedgerId) -> Vec<u8> {
        let Self { blocks: Extent { first, last, checkpoint }, handovers, old_entries } = *self;
        let numbers =
            [first.get(), last.get(), checkpoint.get(), handovers, old_entries].map(u64::to_be_bytes);
        let mut frame = Vec::new();
        FrameBinding::new(ledger, 0).write(0, Position::default(), numbers.as_flattened(), &mut frame);
        frame
    }

    fn decode(ledger: LedgerId, frame: &[u8]) -> Option<Self> {
        let numbers = FrameBinding::new(ledger, 0).read(frame, 0)?.payload.as_chunks().0.first_chunk()?;
        let [first, last, checkpoint, handovers, old_entries] = numbers.map(u64::from_be_bytes);
        let [first, last, checkpoint] = [first, last, checkpoint].map(Seq::new);
        Some(Self { blocks: Extent { first, last, checkpoint }, handovers, old_entries })
    }
}

/// The least that a backup must have. It may have more, from a run that was interrupted or left no record.
#[derive(Clone, Debug)]
pub struct Expected {
    path: PathBuf,
    ledger: LedgerId,
    record: Option<Record>,
    /// The highest certified block that a `*.places` file names.
    sealed: Seq,
}

impl Expected {
    /// Returns `None` if `path` is no backup. If a run was killed, needs room for the state file in `scratch`.
    ///
    /// # Errors
    /// If the disk fails, a run has the backup open, or the state file is missing or damaged.
    pub fn read(path: &Path, ledger: LedgerId, scratch: &Path) -> io::Result<Option<Self>> {
        if !is_backup(path) {
            return Ok(None);
        }
        if !path.join(STATE_FILE).try_exists()? {
            return Err(damaged(format!("{STATE_FILE} is missing")));
        }
        let row = FileReader::open_or_copy(&path.join(STATE_FILE), scratch)?.extent()?;
        Self::with_row(path, ledger, row).map(Some)
    }

    /// `row` is what the state file has of a [`Record`].
    pub(super) fn with_row(path: &Path, ledger: LedgerId, row: Option<Vec<u8>>) -> io::Result<Self> {
        let unreadable = || damaged(format!("the record in {STATE_FILE} is damaged, or of another ledger"));
        let record = row.map(|row| Record::decode(ledger, &row).ok_or_else(unreadable)).transpose()?;
        let sealed = last_sealed_proof(&RealDisk::open(&blocks_in(path))?, ledger)?;
        Ok(Self { path: path.to_owned(), ledger, record, sealed })
    }

    /// Whether a run has left a record.
    pub fn is_recorded(&self) -> bool {
        self.record.is_some()
    }

    pub(super) fn blocks(&self) -> Extent {
        let recorded = self.record.unwrap_or_default().blocks;
        Extent { last: recorded.last.max(self.sealed), ..recorded }
    }

    pub(super) fn check_blocks(&self, found: Extent) -> Result<(), String> {
        let Extent { first, last, checkpoint } = self.blocks();
        if found.last < last {
            Err(format!("it had the blocks up to {last}, and now proves none after block {}", found.last))
        } else if self.record.is_some_and(|record| first <= record.blocks.last) && found.first > first {
            Err(format!("it had the blocks from {first} on, and now begins at block {}", found.first))
        } else if found.checkpoint < checkpoint {
            Err(format!("it had the checkpoint certificate of block {checkpoint}"))
        } else {
            Ok(())
        }
    }

    /// Checks the extent that the caller has `found`, and that no other file is missing.
    ///
    /// # Errors
    /// Says what the backup has lost.
    pub fn check(&self, found: Extent) -> Result<(), String> {
        self.check_blocks(found)?;
        let Some(had) = self.record else { return Ok(()) };
        let has = Record::of(&self.path, self.ledger, found);
        if has.handovers < had.handovers {
            Err(format!("it had the handover of epoch {}", has.handovers))
        } else if has.old_entries < had.old_entries {
            let (name, had, has) = (reopened::NAME, had.old_entries, has.old_entries);
            Err(format!("it had {had} topic entries in {name}, and now has {has}"))
        } else {
            Ok(())
        }
    }
}

/// Warns if the index of the backup at `path` names a block above `last`. A run indexes a block before it
/// stores it, so this proves no loss. But it may be all that an older backup knows of its end.
pub fn doubt_about_end(path: &Path, last: Seq) -> Option<String> {
    let file = is_backup(path).then(|| FileReader::open(&path.join(STATE_FILE)))?.ok()?;
    let indexed = file.last_indexed().ok().filter(|indexed| *indexed > last)?;
    Some(format!(
        "the backup ends at block {last}, but its index names block {indexed}: its last run was interrupted, or \
         it has lost its end"
    ))
}
