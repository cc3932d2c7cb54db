//! Access to the directory in which the state store keeps its files.

use crate::disk::{Access, OpenFile, SharedDisk};
use quorate_types::LedgerId;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The folder that holds the page files, the index and the manifest.
pub(crate) struct Folder {
    pub(crate) disk: Arc<dyn SharedDisk>,
    pub(crate) ledger: LedgerId,
    /// How many bytes this process has written to the folder.
    pub(crate) written: AtomicU64,
}

pub(crate) fn damaged(what: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

/// Turns the `error` of a failed read of `what` into damage, if it says that stored bytes are lost.
/// Disks report a bad sector in this way, and some file systems a wrong checksum. Use this only for
/// reads of data that can be rebuilt: after a failed write or sync, the process must stop (D3).
pub(crate) fn unreadable(what: impl std::fmt::Display, error: io::Error) -> io::Error {
    /// Linux's EIO, EBADE, ENODATA, EBADMSG, EILSEQ and EUCLEAN.
    const LOST_BYTES: [i32; 6] = [5, 52, 61, 74, 84, 117];
    let is_lost = error.raw_os_error().is_some_and(|code| LOST_BYTES.contains(&code));
    if is_lost { damaged(format!("{what} cannot be read: {error}")) } else { error }
}

/// Whether `error` reports a damaged, truncated or missing file rather than a disk failure.
pub fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
}

impl Folder {
    pub(crate) fn new(disk: Arc<dyn SharedDisk>, ledger: LedgerId) -> Arc<Self> {
        Arc::new(Self { disk, ledger, written: AtomicU64::new(0) })
    }

    /// Opens a file that must have at least `length` bytes.
    pub(crate) fn open(&self, name: &str, length: u64, access: Access) -> io::Result<Arc<dyn OpenFile>> {
        let named = |error: io::Error| {
            let error = if access == Access::Create { error } else { unreadable("the file", error) };
            io::Error::new(error.kind(), format!("{name}: {error}"))
        };
        let file = self.disk.open_file(name, access).map_err(named)?;
        if file.length().map_err(named)? < length {
            Err(damaged(format!("{name} is too short")))
        } else {
            Ok(file)
        }
    }

    pub(crate) fn write(&self, file: &dyn OpenFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.written.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        file.write(offset, bytes)
    }
}
