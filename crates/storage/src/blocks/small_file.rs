//! Reads and writes the small files of the block store, such as the file that records where the
//! stored blocks begin. Each small file holds one checksummed frame and is replaced atomically.

use crate::disk::{Disk, replace_file};
use crate::frame::{FrameBinding, Position};
use crate::state::folder::unreadable;
use bincode::{Decode, Encode};
use quorate_types::LedgerId;
use std::io;

/// The checksum of a frame covers the number of its file. All small files use the number 0, and
/// block files are numbered from 1. So a frame from a small file never passes the checksum test in
/// a block file.
const FILE_NUMBER: u64 = 0;

pub(super) fn damaged(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the file {name} is damaged"))
}

/// Reads a file; `None` if it does not exist.
///
/// # Errors
/// If the disk fails or the file is damaged.
pub(crate) fn read<T: Decode<()>, D: Disk + ?Sized>(
    disk: &D,
    ledger: LedgerId,
    name: &str,
) -> io::Result<Option<T>> {
    if !disk.list()?.iter().any(|other| other == name) {
        return Ok(None);
    }
    let bytes = disk.read(name).map_err(|error| unreadable(name, error))?;
    let frame =
        FrameBinding::new(ledger, FILE_NUMBER).read(&bytes, 0).filter(|frame| frame.end == bytes.len());
    let frame = frame.ok_or_else(|| damaged(name))?;
    quorate_codec::decode(frame.payload).map(Some).map_err(|_| damaged(name))
}

/// Replaces the content of a file, atomically and durably.
///
/// # Errors
/// If the disk fails.
pub(crate) fn write<T: Encode, D: Disk + ?Sized>(
    disk: &mut D,
    ledger: LedgerId,
    name: &str,
    content: &T,
) -> io::Result<()> {
    let mut frame = Vec::new();
    FrameBinding::new(ledger, FILE_NUMBER).write(
        0,
        Position::default(),
        &quorate_codec::encode(content),
        &mut frame,
    );
    replace_file(disk, name, &frame)
}
