//! Writes small files so that a kill or a power cut leaves either the whole file or none.

use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use quorate_storage::directory::sync_parent;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// `path` as one word of a shell command.
pub(crate) fn typed(path: &Path) -> String {
    shell_word(path.as_os_str().as_bytes())
}

pub(crate) fn at<T>(path: &Path, result: io::Result<T>) -> Result<T> {
    result.map_err(|error| Failure::io(path, &error))
}

pub(crate) fn make_folder(path: &Path) -> Result {
    at(path, std::fs::create_dir_all(path).and_then(|()| sync_parent(path)))
}

pub(crate) fn rename(from: &Path, to: &Path) -> Result {
    at(from, std::fs::rename(from, to).and_then(|()| sync_parent(to)).and_then(|()| sync_parent(from)))
}

/// Removes those of the files `names` that exist in `folder`.
pub(super) fn remove<'a>(folder: &Path, names: impl IntoIterator<Item = &'a str>) -> Result {
    let paths = names.into_iter().map(|name| folder.join(name));
    paths
        .filter(|path| path.symlink_metadata().is_ok())
        .try_for_each(|path| at(&path, std::fs::remove_file(&path)))
}

/// Lets `fill` create a draft beside `path`, which then takes the place of `path`.
pub(super) fn through_draft(path: &Path, fill: impl FnOnce(&Path) -> Result) -> Result {
    let mut draft = path.as_os_str().to_owned();
    draft.push(".draft");
    let draft = PathBuf::from(draft);
    if draft.symlink_metadata().is_ok() {
        at(&draft, std::fs::remove_file(&draft))?;
    }
    fill(&draft)?;
    at(&draft, File::open(&draft).and_then(|file| file.sync_all()))?;
    rename(&draft, path)
}

/// Creates or replaces the file at `path`.
pub(crate) fn write(path: &Path, text: &str) -> Result {
    through_draft(path, |draft| {
        at(path, File::create_new(draft).and_then(|mut file| file.write_all(text.as_bytes())))
    })
}

/// Where `path` leads once links are followed. Its last parts need not exist.
pub(super) fn resolved(path: &Path) -> PathBuf {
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
