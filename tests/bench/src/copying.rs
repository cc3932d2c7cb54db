//! Copies folders durably, so that no later measurement waits for their writes.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// Copies all that is in the folder `from` into `to`, which may exist. Returns the new files.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    let copied = copy_folder(from, to, &mut files);
    copied.map(|()| files).map_err(|why| format!("copying {} to {}: {why}", from.display(), to.display()))
}

fn copy_folder(from: &Path, to: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            copy_folder(&source, &target, files)?;
        } else {
            std::fs::copy(&source, &target)?;
            File::open(&target)?.sync_all()?;
            files.push(target);
        }
    }
    Ok(())
}
