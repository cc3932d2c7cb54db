//! Writes a new block file beside the store, and moves it into place.

use super::location::FrameLocation;
use super::reader::WINDOW_BYTES;
use super::{Entry, StoredBlock, name_of, number_of, read_frame, small_file};
use crate::disk::Disk;
use crate::frame::{FrameBinding, Position};
use quorate_types::{LedgerId, Seq};
use std::collections::BTreeMap;
use std::io;

/// The name of a block file while it is written.
pub(super) const NEW_FILE: &str = "blocks.new";
/// The file that holds fetched blocks. They arrive newest first, and a block file needs them oldest
/// first.
pub(super) const FETCHED: &str = "fetched.new";
/// Joins two names of block files in the name of a complete draft: `NEW.replaces.OLD`.
const REPLACES: &str = ".replaces.";
/// A draft is synced each time it has grown by this much, so that no sync holds up the log's.
const SYNC_BYTES: usize = 4 << 20;

/// A file of frames that the store does not use yet.
pub(super) struct Draft {
    name: &'static str,
    ledger: LedgerId,
    /// The number of the block file in which the frames are valid.
    pub(super) file: u64,
    written: usize,
    synced: usize,
    pending: Vec<u8>,
    pub(super) blocks: BTreeMap<Seq, FrameLocation>,
    pub(super) certificates: BTreeMap<Seq, FrameLocation>,
}

impl Draft {
    pub(super) fn create<D: Disk>(
        disk: &mut D,
        name: &'static str,
        (ledger, file): (LedgerId, u64),
    ) -> io::Result<Self> {
        disk.create(name, 0)?;
        let (blocks, certificates) = Default::default();
        Ok(Self { name, ledger, file, written: 0, synced: 0, pending: Vec::new(), blocks, certificates })
    }

    pub(super) fn length(&self) -> usize {
        self.written + self.pending.len()
    }

    /// Appends `entry`, and returns the size of its frame.
    pub(super) fn add<D: Disk>(&mut self, disk: &mut D, entry: &Entry) -> io::Result<usize> {
        let offset = self.length();
        if offset >= FrameLocation::OFFSET_LIMIT {
            return Err(io::Error::other("the blocks do not fit into one file"));
        }
        let payload = quorate_codec::encode(entry);
        FrameBinding::new(self.ledger, self.file).write(
            offset,
            Position::default(),
            &payload,
            &mut self.pending,
        );
        let place = FrameLocation::new(self.file, offset, self.length() - offset);
        match entry {
            Entry::Block(stored) => self.blocks.insert(stored.block.header.height, place),
            Entry::Certificate(certificate) => self.certificates.insert(certificate.height, place),
        };
        if self.pending.len() >= WINDOW_BYTES {
            self.flush(disk)?;
        }
        if self.written - self.synced >= SYNC_BYTES {
            self.sync(disk)?;
        }
        Ok(place.length())
    }

    fn flush<D: Disk>(&mut self, disk: &mut D) -> io::Result<()> {
        if !self.pending.is_empty() {
            disk.write_at(self.name, self.written as u64, &self.pending)?;
            self.written += std::mem::take(&mut self.pending).len();
        }
        Ok(())
    }

    pub(super) fn sync<D: Disk>(&mut self, disk: &mut D) -> io::Result<()> {
        self.flush(disk)?;
        self.synced = self.written;
        disk.sync(self.name)
    }

    /// Reads the block at `height` back, if it was added.
    pub(super) fn block<D: Disk>(&mut self, disk: &mut D, height: Seq) -> io::Result<Option<StoredBlock>> {
        let Some(&place) = self.blocks.get(&height) else { return Ok(None) };
        self.flush(disk)?;
        match read_frame(disk, self.name, self.ledger, place)? {
            Entry::Block(stored) => Ok(Some(stored)),
            Entry::Certificate(_) => Err(small_file::damaged(self.name)),
        }
    }
}

/// Runs `work`, and removes the drafts before and after it.
pub(super) fn with_drafts<D: Disk, T>(
    disk: &mut D,
    work: impl FnOnce(&mut D) -> io::Result<T>,
) -> io::Result<T> {
    remove_drafts(disk)?;
    let result = work(disk);
    remove_drafts(disk).and(result)
}

fn remove_drafts<D: Disk>(disk: &mut D) -> io::Result<()> {
    let names = disk.list()?;
    names
        .iter()
        .filter(|name| [NEW_FILE, FETCHED].contains(&name.as_str()))
        .try_for_each(|name| disk.remove(name))
}

/// Makes the synced [`NEW_FILE`] block file `new`, in place of block file `old`. After a crash,
/// [`finish`] leaves exactly one of the two.
pub(super) fn replace<D: Disk>(disk: &mut D, old: u64, new: u64) -> io::Result<()> {
    disk.rename(NEW_FILE, &format!("{}{REPLACES}{}", name_of(new), name_of(old)))?;
    disk.sync_directory()?;
    finish(disk)
}

/// Completes an interrupted [`replace`], and removes incomplete drafts.
pub(super) fn finish<D: Disk>(disk: &mut D) -> io::Result<()> {
    let names = disk.list()?;
    for name in &names {
        let Some((new, old)) = name.split_once(REPLACES) else { continue };
        if number_of(new).is_none() || number_of(old).is_none() {
            continue;
        }
        if new != old && names.iter().any(|name| name == old) {
            disk.remove(old)?;
            disk.sync_directory()?;
        }
        disk.rename(name, new)?;
        disk.sync_directory()?;
    }
    remove_drafts(disk)
}
