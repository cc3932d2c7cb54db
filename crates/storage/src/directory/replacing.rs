//! Replaces the contents of a data directory: sets the old files aside, and fills it anew.
//!
//! A data directory may be a mount point or a link, and its parent may be read-only or on a small
//! disk. So nothing here renames the directory, or writes beside it.
//!
//! A node starts only if the directory has META.toml. That file is therefore the first to leave,
//! and the last to arrive.

use super::seal::SEALED;
use super::{
    DataDirectory, DirectoryError, Identity, LOCK, META, STATE_FOLDER, create_folder, has_running_node,
    sync_folder,
};
use crate::disk::{RealDisk, replace_file};
use crate::{lost_votes, reopened, state_file};
use quorate_types::StoreId;
use std::io;
use std::path::{Path, PathBuf};

/// The folder inside a data directory in which its new files are prepared.
const DRAFT: &str = "restore.unfinished";
/// How the name of a folder with former contents begins. A number follows.
const ASIDE: &str = "set-aside-";
/// What a node keeps in its data directory. Other files, such as `lost+found`, are left alone. The
/// log comes last, because no new directory is made in a place that still has one. `reopened.redb`
/// stays, because it serves the next directory as well.
const CONTENTS: [&str; 10] = [
    META,
    SEALED,
    "blocks",
    STATE_FOLDER,
    state_file::NAME,
    "state.redb.damaged",
    "handovers",
    "transfer",
    crate::journal::FOLDER,
    "wal",
];

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Whether a restore into `path` has begun and not ended.
pub fn has_unfinished_restore(path: &Path) -> bool {
    exists(&path.join(DRAFT)) && !exists(&path.join(META))
}

/// Whether the node's files in `path`, if it has any, came from a draft. A draft is begun only if
/// there are none, and it keeps its META.toml until they are complete.
fn is_from_draft(path: &Path) -> bool {
    exists(&path.join(DRAFT).join(META)) && !exists(&path.join(META))
}

/// Checks that a backup can be restored into `path`. Changes nothing.
///
/// # Errors
/// If `path` has files of a node, other than those of an unfinished restore.
pub fn check_vacant(path: &Path) -> Result<(), DirectoryError> {
    let is_taken = !is_from_draft(path) && CONTENTS.iter().any(|name| exists(&path.join(name)));
    if is_taken { Err(DirectoryError::AlreadyInitialised(path.to_owned())) } else { Ok(()) }
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => std::fs::remove_dir_all(path),
        Ok(_) => std::fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Removes all that an unfinished restore has written. The caller must hold the lock of `path`.
pub(super) fn remove_draft(path: &Path) -> io::Result<()> {
    if is_from_draft(path) {
        CONTENTS.iter().try_for_each(|name| remove(&path.join(name)))?;
        sync_folder(path)?;
    }
    remove(&path.join(DRAFT))
}

/// Moves the files with these `names` from one folder to another, durably.
fn move_files(names: &[&str], from: &Path, to: &Path) -> io::Result<()> {
    for name in names.iter().filter(|name| exists(&from.join(name))) {
        std::fs::rename(from.join(name), to.join(name))?;
    }
    sync_folder(to).and_then(|()| sync_folder(from))
}

/// Lets the old files keep their record of lost votes, in case they become a source of a reopening
/// (O3). The original stays, since it also bars a new store from the same epoch of a pair (P5).
fn copy_lost_votes(from: &Path, to: &Path) -> io::Result<()> {
    match std::fs::read(from.join(lost_votes::FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        bytes => replace_file(&mut RealDisk::open(to)?, lost_votes::FILE, &bytes?),
    }
}

fn numbers_set_aside(path: &Path) -> Vec<u32> {
    let names = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let mut numbers: Vec<u32> =
        names.filter_map(|name| name.to_str()?.strip_prefix(ASIDE)?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// The folders that [`set_aside`] has made in `path`, the oldest first.
pub fn folders_set_aside(path: &Path) -> Vec<PathBuf> {
    numbers_set_aside(path).iter().map(|number| path.join(format!("{ASIDE}{number}"))).collect()
}

/// Moves the files of a stopped node into a folder inside its data directory `path`, and returns
/// that folder. Returns `None` if there are no such files. A call that was interrupted can be
/// repeated.
///
/// # Errors
/// If a node uses the directory, or the disk fails.
pub fn set_aside(path: &Path) -> Result<Option<PathBuf>, DirectoryError> {
    if check_vacant(path).is_ok() {
        return Ok(None);
    }
    // A node does not hold the lock while it waits to join, nor between two epochs.
    if has_running_node(path) {
        let holder = std::fs::read_to_string(path.join(LOCK)).unwrap_or_default();
        return Err(DirectoryError::Locked { path: path.to_owned(), holder });
    }
    let _lock = DataDirectory::lock(path)?;
    let names: Vec<&str> = CONTENTS.into_iter().filter(|name| exists(&path.join(name))).collect();
    // Only the newest folder can be that of an interrupted call.
    let folder = (numbers_set_aside(path).last().copied().map_or(1, u64::from)..)
        .map(|number| path.join(format!("{ASIDE}{number}")))
        .find(|folder| !names.iter().any(|name| exists(&folder.join(name))))
        .expect("some number is unused");
    create_folder(&folder)
        .and_then(|()| copy_lost_votes(path, &folder))
        .and_then(|()| names.iter().try_for_each(|name| move_files(&[name], path, &folder)))
        .map_err(|error| DirectoryError::Io(path.to_owned(), error))?;
    Ok(Some(folder))
}

impl DataDirectory {
    /// Like [`DataDirectory::recover`], but `fill` puts files into the new directory first. If
    /// `fill` fails, nothing of it remains. If the process ends early, no node starts from `path`,
    /// and the next call begins again.
    ///
    /// # Errors
    /// As [`DataDirectory::init`]. Also if `fill` returns an error.
    pub fn recover_with<T, E: From<DirectoryError>>(
        path: &Path,
        node: &str,
        identity: &Identity,
        fill: impl FnOnce(&Path) -> Result<T, E>,
    ) -> Result<(StoreId, T), E> {
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        let is_new = !exists(path);
        create_folder(path).map_err(io)?;
        let _lock = Self::lock(path)?;
        check_vacant(path)?;
        remove_draft(path).map_err(io)?;
        let draft = path.join(DRAFT);
        let made = Self::make(&draft, node, identity, true).map_err(E::from).and_then(|store| {
            let filled = fill(&draft)?;
            move_files(&[reopened::NAME], &draft, path).map_err(io)?;
            move_files(&CONTENTS[1..], &draft, path).map_err(io)?;
            move_files(&[META], &draft, path).map_err(io)?;
            Ok((store, filled))
        });
        // A draft that cannot be removed does no harm, so report only the result of the restore.
        let _ = remove_draft(path);
        if made.is_err() {
            let _ = remove(&path.join(LOCK));
            if is_new {
                let _ = std::fs::remove_dir(path);
            }
        }
        made
    }
}

#[cfg(test)]
mod tests;
