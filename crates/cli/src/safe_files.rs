//! Writes small files, such as keys, certificates and proofs, so that a kill, a full disk or a power
//! cut leaves either the whole new file or what was there before.
//!
//! A synced draft beside the file takes its name. What a draft cannot stand in for, such as a pipe, is
//! written in place.

use quorate_client::sealed::may_be_box;
use quorate_crypto::discretion::PEM_MARK;
use quorate_storage::directory::sync_parent;
use quorate_types::text_file;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

/// The mode of a file that anybody may read, as far as the umask allows.
pub(crate) const PUBLIC: u32 = 0o666;
/// The mode of a file that only its owner may read.
pub(crate) const SECRET: u32 = 0o600;
const DRAFT_BEGINS: &str = ".quorate-draft-";
/// As many symbolic links as Linux follows.
const MAX_LINKS: usize = 40;
/// Enough for a key with a chain of certificates.
const MAX_PEM_BYTES: u64 = 1 << 20;

/// Writes to a path that the user has named. Like [`replace`], but respects a file's write
/// protection and its hard links, and spares what is [`irreplaceable`].
pub(crate) fn write(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    if let Some(why) = irreplaceable(path) {
        return Err(io::Error::new(ErrorKind::AlreadyExists, why));
    }
    let is_special =
        |old: Metadata| !old.is_file() || old.nlink() > 1 || File::options().write(true).open(path).is_err();
    if path.metadata().is_ok_and(is_special) {
        return fill(&File::create(path)?, bytes.as_ref());
    }
    replace(path, bytes.as_ref(), PUBLIC)
}

/// Says why no output may take the place of the file at `path`, if it holds a secret key or a box.
pub(crate) fn irreplaceable(path: &Path) -> Option<&'static str> {
    let size = path.metadata().ok().filter(Metadata::is_file)?.len();
    let text = text_file::read(path, MAX_PEM_BYTES).map(Zeroizing::new);
    if text.is_ok_and(|text| text.contains(PEM_MARK)) {
        return Some("the file holds a secret key");
    }
    let mut first = [0; 4];
    File::open(path).ok()?.read_exact(&mut first).ok()?;
    may_be_box(first, usize::try_from(size).ok()?)
        .then_some("the file is the box of a detached value, and may be its only copy")
}

/// Replaces the file to which `path` leads, and keeps its owner and mode. A new file gets `mode`.
pub(crate) fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    use ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, ResourceBusy, Unsupported};
    let old = path.metadata().ok();
    if let Some(target) = target(path).filter(|_| old.as_ref().is_none_or(Metadata::is_file)) {
        let renamed =
            draft(&target, bytes, mode, old.as_ref()).and_then(|draft| fs::rename(draft.path(), &target));
        match renamed.as_ref().map_err(io::Error::kind) {
            // The folder is closed to us, or the file is somebody else's, or is mounted by itself.
            Err(InvalidInput | PermissionDenied | ReadOnlyFilesystem | ResourceBusy | Unsupported) => {}
            _ => return renamed.and_then(|()| sync_parent(&target)),
        }
    }
    fill(&File::options().write(true).create(true).truncate(true).mode(mode).open(path)?, bytes)
}

/// Creates a file with `mode`. Fails if `path` exists.
pub(crate) fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    if path.symlink_metadata().is_ok() {
        return Err(nix::errno::Errno::EEXIST.into());
    }
    // Some file systems have no way to rename without replacing.
    if draft(path, bytes, mode, None)?.persist_noclobber(path).is_err() {
        fill(&open_new(path, mode)?, bytes)?;
    }
    sync_parent(path)
}

/// Where symbolic links lead, even if nothing is there yet. `None` for a loop, and for a name of an
/// open file, such as `/dev/stdout`.
pub(crate) fn target(path: &Path) -> Option<PathBuf> {
    let mut path = std::path::absolute(path).ok()?;
    for _ in 0..MAX_LINKS {
        let folder = path.parent()?.canonicalize().ok()?;
        if folder.starts_with("/proc") || folder.starts_with("/dev/fd") {
            return None;
        }
        let Ok(next) = path.read_link() else { return Some(path) };
        path = folder.join(next);
    }
    None
}

/// A synced file beside `path`, with the owner and mode of the `old` one. Dropping it removes it.
fn draft(path: &Path, bytes: &[u8], mode: u32, old: Option<&Metadata>) -> io::Result<NamedTempFile> {
    let mode = if old.is_some() { SECRET } else { mode };
    let folder = path.parent().unwrap_or(path);
    let draft =
        tempfile::Builder::new().prefix(DRAFT_BEGINS).make_in(folder, |draft| open_new(draft, mode))?;
    if let Some(old) = old {
        // A service's filter of system calls may forbid this call, and kill the process for it.
        let new = draft.as_file().metadata()?;
        if (new.uid(), new.gid()) != (old.uid(), old.gid()) {
            fchown(draft.as_file(), Some(old.uid()), Some(old.gid()))?;
        }
        draft.as_file().set_permissions(old.permissions())?;
    }
    fill(draft.as_file(), bytes)?;
    Ok(draft)
}

fn open_new(path: &Path, mode: u32) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(mode).open(path)
}

fn fill(mut file: &File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes)?;
    if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) }
}

#[cfg(test)]
mod tests;
