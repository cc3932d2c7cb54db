//! Checks the types and sizes of the files in a source, which may come from another organisation.
//! Opening a named pipe would block for ever, and several kinds of file are read as a whole.

use super::seal::SEALED;
use super::{DirectoryError, LOCK, META, STATE_FOLDER};
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// The limit for a file that describes the directory, and for a handover.
const SMALL_BYTES: u64 = 16 << 20;
/// The limit for a block file. A node begins the next one after 64 MiB.
const BLOCK_FILE_BYTES: u64 = 1 << 30;
/// The limit for a segment. The largest is a compacted log, with the batches of one window.
const SEGMENT_BYTES: u64 = 2 << 30;

/// Checks every file that a reopening may read in the backup or data directory at `path`.
pub(crate) fn vet(path: &Path) -> Result<(), DirectoryError> {
    vet_top(path)?;
    vet_folder(path, "wal", |_| SEGMENT_BYTES)?;
    vet_folder(path, "blocks", |_| BLOCK_FILE_BYTES)?;
    vet_folder(path, "handovers", |_| SMALL_BYTES)?;
    // Pages and index runs, whose names have an extension, are read in pieces.
    vet_folder(path, STATE_FOLDER, |name| if name.contains('.') { u64::MAX } else { BLOCK_FILE_BYTES })
}

/// Checks the files in `path` itself. A backup may have its block files there.
pub(super) fn vet_top(path: &Path) -> Result<(), DirectoryError> {
    vet_folder(path, "", |name| match name {
        LOCK | META | SEALED | crate::lost_votes::FILE | "base" => SMALL_BYTES,
        _ if name.contains(".blk") => BLOCK_FILE_BYTES,
        _ => u64::MAX,
    })
}

fn vet_folder(path: &Path, folder: &str, limit: impl Fn(&str) -> u64) -> Result<(), DirectoryError> {
    let io = |error: io::Error| DirectoryError::Io(path.join(folder), error);
    if !path.join(folder).is_dir() {
        return Ok(());
    }
    for entry in std::fs::read_dir(path.join(folder)).map_err(io)? {
        let entry = entry.map_err(io)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // What cannot be examined cannot be opened either, and neither can a socket.
        let Ok(found) = entry.path().metadata() else { continue };
        let why = if found.is_dir() || found.file_type().is_socket() {
            continue;
        } else if !found.is_file() {
            "is not a regular file".to_owned()
        } else if found.len() > limit(&name) {
            format!("has {} bytes, far more than a node writes", found.len())
        } else {
            continue;
        };
        let name = Path::new(folder).join(name.escape_debug().to_string());
        let what = format!("{} {why}; remove it from a copy of the directory", name.display());
        return Err(DirectoryError::Damaged(path.to_owned(), what));
    }
    Ok(())
}
