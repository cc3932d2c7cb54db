//! Reads a directory of blocks without changing it. A node may be writing to the directory at the
//! same time.

use super::base::read_base;
use super::old::unless_damaged;
use super::places::Head;
use super::reader::{FrameReader, ReadFrame};
use super::{Entry, name_of, number_of, numbers_on, oldest_kept};
use crate::disk::Disk;
use quorate_types::{LedgerId, Seq};
use std::io;

/// Describes the leftover bytes after the last intact frame in the block files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    /// The length in bytes of the incomplete frame left by an interrupted write. A node truncates
    /// these bytes at startup.
    pub torn: usize,
}

/// An error that prevents reading all the blocks.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The disk failed, or one of the block store's metadata files is damaged.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A frame is damaged. An interrupted write is not the cause, since more frames follow.
    #[error("{file} is damaged at byte {offset}")]
    Damaged {
        /// The name of the file.
        file: String,
        /// The offset of the frame.
        offset: usize,
    },
    /// A block file is missing although a later one exists.
    #[error("{0} is missing")]
    Missing(String),
}

/// Reads the entries of the block files in the order in which they were written. Passes each entry
/// to the callback `see`, together with the number of bytes read so far. Reading stops when `see`
/// returns `false`.
///
/// # Errors
/// If the directory cannot be read, a file is missing, or a frame is damaged. An incomplete frame
/// at the very end is not an error.
pub fn read_entries<D: Disk>(
    disk: &D,
    ledger: LedgerId,
    mut see: impl FnMut(Entry, u64) -> bool,
) -> Result<Tail, AuditError> {
    read_frames(disk, ledger, |entry, _, _, read| see(entry, read))
}

/// Like [`read_entries`], but `see` also gets the number of each entry's file, and its frame.
pub(super) fn read_frames<D: Disk>(
    disk: &D,
    ledger: LedgerId,
    mut see: impl FnMut(Entry, u64, &ReadFrame<'_>, u64) -> bool,
) -> Result<Tail, AuditError> {
    let base = read_base(disk, ledger)?;
    let (first, mut next) = (oldest_kept(&base), base.map_or(Seq::new(1), |base| base.first()));
    let mut files: Vec<u64> = disk.list()?.iter().filter_map(|name| number_of(name)).collect();
    files.retain(|file| *file >= first);
    files.sort_unstable();
    let last = files.last().copied();
    let mut before = 0;
    // A store that was extended downwards skips file numbers. A number is missing only if blocks
    // are missing with it.
    let (mut expected, mut skipped) = (first, None);
    for file in files {
        skipped = skipped.or((file != expected).then_some(expected));
        expected = file + 1;
        let mut reader = FrameReader::new(disk, ledger, file, 0)?;
        let mut offset = 0;
        while let Some(frame) = reader.next(disk)? {
            let Ok(entry) = quorate_codec::decode(frame.payload) else {
                return Err(AuditError::Damaged { file: name_of(file), offset });
            };
            let follows = match &entry {
                Entry::Block(stored) => stored.block.header.height == next,
                Entry::Certificate(certificate) => certificate.height < next,
            };
            if let Some(skipped) = skipped.filter(|_| !follows) {
                return Err(AuditError::Missing(name_of(skipped)));
            }
            if let Entry::Block(stored) = &entry {
                (next, skipped) = (stored.block.header.height.next(), None);
            }
            offset += frame.bytes.len();
            if !see(entry, file, &frame, before + offset as u64) {
                return Ok(Tail { torn: 0 });
            }
        }
        before += offset as u64;
        let torn = reader.length().saturating_sub(offset);
        if torn > 0 && (last != Some(file) || reader.intact_frame_follows(disk)?) {
            return Err(AuditError::Damaged { file: name_of(file), offset });
        }
        if last == Some(file) {
            return Ok(Tail { torn });
        }
    }
    Ok(Tail { torn: 0 })
}

/// Checks that the files which a store scans when it opens are intact up to their last byte.
pub(crate) fn check_unsealed<D: Disk>(disk: &D, ledger: LedgerId) -> Result<(), AuditError> {
    for file in numbers_on(disk)?.into_iter().skip_while(|file| Head::read(disk, ledger, *file).is_some()) {
        let (mut reader, mut offset) = (FrameReader::new(disk, ledger, file, 0)?, 0);
        while let Some(frame) = reader.next(disk)? {
            offset += frame.bytes.len();
        }
        if offset < reader.length() {
            return Err(AuditError::Damaged { file: name_of(file), offset });
        }
    }
    Ok(())
}

/// Like [`read_entries`], but skips the rest of a damaged file, and goes on with the next one. So
/// the entries need not follow each other.
///
/// # Errors
/// If the disk or `see` fails.
pub(crate) fn read_surviving<D: Disk>(
    disk: &D,
    ledger: LedgerId,
    mut see: impl FnMut(Entry, u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut read = 0;
    for file in numbers_on(disk)? {
        let Some(mut reader) = unless_damaged(FrameReader::new(disk, ledger, file, 0).map(Some))? else {
            continue;
        };
        while let Some(frame) = unless_damaged(reader.next(disk))? {
            read += frame.bytes.len() as u64;
            if let Ok(entry) = quorate_codec::decode(frame.payload) {
                see(entry, read)?;
            }
        }
    }
    Ok(())
}

/// The height of the newest block, or zero if there is none. Reads only the last files.
///
/// # Errors
/// If the directory or a file cannot be read.
pub fn newest_height<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<Seq> {
    let newest = from_last_file(disk, ledger, |entry| match entry {
        Entry::Block(stored) => Some(stored.block.header.height),
        Entry::Certificate(_) => None,
    })?;
    Ok(match newest {
        Some(newest) => newest,
        None => read_base(disk, ledger)?.map_or(Seq::ZERO, |base| base.header.height),
    })
}

/// Searches the block files from newest to oldest. Passes all entries of a file to the callback
/// `see`, oldest first. Stops after the first file in which `see` returned a `Some`, and returns
/// the last such value.
fn from_last_file<D: Disk, T>(
    disk: &D,
    ledger: LedgerId,
    mut see: impl FnMut(Entry) -> Option<T>,
) -> io::Result<Option<T>> {
    let mut files: Vec<u64> = disk.list()?.iter().filter_map(|name| number_of(name)).collect();
    files.sort_unstable();
    for file in files.into_iter().rev() {
        let mut reader = FrameReader::new(disk, ledger, file, 0)?;
        let mut newest = None;
        while let Some(frame) = reader.next(disk)? {
            if let Some(found) = quorate_codec::decode(frame.payload).ok().and_then(&mut see) {
                newest = Some(found);
            }
        }
        if newest.is_some() {
            return Ok(newest);
        }
    }
    Ok(None)
}
