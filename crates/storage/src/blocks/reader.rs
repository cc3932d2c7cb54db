//! Reads the frames of a block file through a bounded buffer, called the window.

use super::location::FrameLocation;
use super::{is_bad_sector, name_of};
use crate::disk::Disk;
use crate::frame::{self, FrameBinding};
use crate::state::folder::unreadable;
use quorate_types::LedgerId;
use std::io;

/// The reader reads this many bytes at once, or one frame if that frame is larger.
pub(super) const WINDOW_BYTES: usize = 1 << 20;

/// Whether the file `name` has at least `length` bytes.
pub(super) fn reaches<D: Disk>(disk: &D, name: &str, length: usize) -> io::Result<bool> {
    let Some(last) = length.checked_sub(1) else { return Ok(true) };
    match disk.read_at(name, last as u64, 1) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|_| true),
    }
}

/// Finds the length of a file by bisection, since a [`Disk`] does not report lengths.
pub(super) fn length_of<D: Disk>(disk: &D, name: &str) -> io::Result<usize> {
    // An unreadable sector lies within the file, unless every read of the file fails.
    let reaches = |disk, name, length| match reaches(disk, name, length) {
        Err(error) if is_bad_sector(&error) && length < FrameLocation::OFFSET_LIMIT => Ok(true),
        reached => reached.map_err(|error| unreadable(name, error)),
    };
    let (mut reached, mut beyond) = (0, WINDOW_BYTES);
    while reaches(disk, name, beyond)? {
        (reached, beyond) = (beyond, beyond * 2);
    }
    while beyond - reached > 1 {
        let middle = reached.midpoint(beyond);
        if reaches(disk, name, middle)? {
            reached = middle;
        } else {
            beyond = middle;
        }
    }
    Ok(reached)
}

/// An intact frame of a block file.
pub(super) struct ReadFrame<'a> {
    pub(super) offset: usize,
    /// The whole frame, including its header and checksum.
    pub(super) bytes: &'a [u8],
    pub(super) payload: &'a [u8],
}

/// Reads the frames of one block file in order.
pub(super) struct FrameReader {
    name: String,
    binding: FrameBinding,
    length: usize,
    /// The offset of the next frame.
    offset: usize,
    window: Vec<u8>,
    /// The offset of `window` in the file.
    start: usize,
    /// Whether `window` holds the whole file, read in a single call.
    whole: bool,
}

impl FrameReader {
    /// A reader that begins with the frame at `offset`.
    pub(super) fn new<D: Disk>(disk: &D, ledger: LedgerId, file: u64, offset: usize) -> io::Result<Self> {
        let (name, binding) = (name_of(file), FrameBinding::new(ledger, file));
        let length = length_of(disk, &name)?;
        Ok(Self { name, binding, length, offset, window: Vec::new(), start: offset, whole: false })
    }

    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// The next frame; `None` at the end of the file or at a damaged frame.
    pub(super) fn next<D: Disk>(&mut self, disk: &D) -> io::Result<Option<ReadFrame<'_>>> {
        let offset = self.offset;
        if offset >= self.length {
            return Ok(None);
        }
        self.fill(disk, frame::OVERHEAD)?;
        self.fill(disk, frame::claimed_size(self.unread()).unwrap_or(0))?;
        let unread = self.window.get(offset - self.start..).unwrap_or_default();
        let Some(frame) = self.binding.read_first(unread, offset) else {
            return Ok(None);
        };
        self.offset = frame.end;
        Ok(Some(ReadFrame { offset, bytes: &unread[..frame.end - offset], payload: frame.payload }))
    }

    /// Whether an intact frame follows the damaged frame at which the reader has stopped.
    pub(super) fn intact_frame_follows<D: Disk>(&mut self, disk: &D) -> io::Result<bool> {
        self.read_whole(disk)?;
        Ok(self.binding.frames_follow(&self.window, self.offset))
    }

    fn unread(&self) -> &[u8] {
        self.window.get(self.offset - self.start..).unwrap_or_default()
    }

    /// Refills the buffer `window` so that it holds the next `needed` bytes, if the file has them.
    /// The buffer never grows larger than the file, even if a frame's length field is corrupt.
    fn fill<D: Disk>(&mut self, disk: &D, needed: usize) -> io::Result<()> {
        if needed <= self.unread().len() {
            return Ok(());
        }
        let left = self.length.saturating_sub(self.offset);
        if needed <= left {
            match disk.read_at(&self.name, self.offset as u64, needed.max(WINDOW_BYTES).min(left)) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                read => {
                    (self.window, self.start) =
                        (read.map_err(|error| unreadable(&self.name, error))?, self.offset);
                    return Ok(());
                }
            }
        }
        // The file ends before the frame does. Either the frame is damaged, or a running node has
        // changed the file's length. Read the whole file at once, so that further changes by the
        // node cannot affect this reader.
        self.read_whole(disk)
    }

    fn read_whole<D: Disk>(&mut self, disk: &D) -> io::Result<()> {
        if !self.whole {
            (self.window, self.start, self.whole) =
                (disk.read(&self.name).map_err(|error| unreadable(&self.name, error))?, 0, true);
            self.length = self.window.len();
        }
        Ok(())
    }
}
