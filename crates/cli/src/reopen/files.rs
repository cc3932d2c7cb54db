//! The operations on files and folders that a reopening needs, with errors that name the path.

use super::error::{Error, Result};
use crate::escape::shell_word;
use crate::safe_files;
use quorate_storage::directory::sync_parent;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// `path` as one word of a shell command.
pub(crate) fn typed(path: &Path) -> String {
    shell_word(path.as_os_str().as_bytes())
}

pub(crate) fn at<T>(path: &Path, result: io::Result<T>) -> Result<T> {
    result.map_err(|error| Error::Io(path.to_owned(), error))
}

pub(crate) fn make_folder(path: &Path) -> Result {
    at(path, std::fs::create_dir_all(path).and_then(|()| sync_parent(path)))
}

pub(crate) fn rename(from: &Path, to: &Path) -> Result {
    at(from, std::fs::rename(from, to).and_then(|()| sync_parent(to)).and_then(|()| sync_parent(from)))
}

/// Removes those of the files `names` that exist in `folder`.
pub(crate) fn remove<'a>(folder: &Path, names: impl IntoIterator<Item = &'a str>) -> Result {
    let paths = names.into_iter().map(|name| folder.join(name));
    paths
        .filter(|path| path.symlink_metadata().is_ok())
        .try_for_each(|path| at(&path, std::fs::remove_file(&path)))
}

/// Creates or replaces the file at `path`.
pub(crate) fn write(path: &Path, text: &str) -> Result {
    at(path, safe_files::replace(path, text.as_bytes(), safe_files::PUBLIC))
}

/// Copies a small file. The copy of a secret is a secret too.
pub(crate) fn copy(from: &Path, to: &Path) -> Result {
    let (bytes, about) = (at(from, std::fs::read(from))?, at(from, from.metadata())?);
    at(
        to,
        safe_files::replace(to, &bytes, about.mode())
            .and_then(|()| std::fs::set_permissions(to, about.permissions())),
    )
}

/// Where `path` leads once links are followed. Its last parts need not exist.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let below = |known: &Path| {
        let (real, rest) = (known.canonicalize().ok()?, path.strip_prefix(known).ok()?);
        Some(real.components().chain(rest.components()).collect())
    };
    path.ancestors().find_map(below).unwrap_or_else(|| path.clone())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_named_files_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let [ours, theirs] = ["vote.pem", "tls-key.pem"].map(|name| folder.path().join(name));
        [&ours, &theirs].into_iter().for_each(|path| std::fs::write(path, "key").unwrap());
        super::remove(folder.path(), ["vote.pem", "transport.pem"]).unwrap();
        assert!(!ours.exists() && theirs.exists());
    }
}
