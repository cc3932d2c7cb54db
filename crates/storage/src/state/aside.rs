//! Keeps a state that a replica could not start from, for as long as it may be the only copy of some data (D4).

use super::manifest::{self, Manifest};
use super::{StateStore, clear_mark, is_data_file};
use crate::blocks::{small_file, unless_damaged};
use crate::disk::SharedDisk;
use quorate_types::Seq;
use std::io;
use std::sync::{MutexGuard, PoisonError};

pub(super) const SUFFIX: &str = ".damaged";

/// Empties a store that is marked as damaged. Renames the store's files to `*.damaged`, and deletes
/// any state that was set aside earlier.
pub(crate) fn set_aside(shared: &dyn SharedDisk) -> io::Result<()> {
    let mut disk = shared.by_name();
    let names = disk.list()?;
    // Existing `*.damaged` files normally come from an older state, and are deleted. Keep them if
    // the manifest is missing. In that case, an earlier call may have been interrupted after
    // renaming the manifest, which is the first file to be renamed. The `*.damaged` files would
    // then be part of the very state that this call is setting aside.
    let manifest = names.iter().find(|name| *name == manifest::NAME);
    for name in names.iter().filter(|name| manifest.is_some() && name.ends_with(SUFFIX)) {
        disk.remove(name)?;
    }
    for name in manifest.into_iter().chain(names.iter().filter(|name| is_data_file(name))) {
        disk.rename(name, &format!("{name}{SUFFIX}"))?;
    }
    disk.sync_directory()?;
    clear_mark(shared)
}

impl StateStore {
    fn aside(&self) -> MutexGuard<'_, Option<Seq>> {
        self.aside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks for a state that is set aside, and returns its height. If its manifest is damaged, `stable`
    /// counts instead: a replica stores no state above the stable checkpoint in its log.
    pub(crate) fn find_set_aside(&self, stable: Seq) -> io::Result<Option<Seq>> {
        let disk = self.folder.disk.by_name();
        if disk.list()?.iter().any(|name| name.ends_with(SUFFIX)) {
            let read = small_file::read::<Manifest, _>(&*disk, self.folder.ledger, &manifest_name());
            *self.aside() = Some(unless_damaged(read)?.map_or(stable, |manifest| manifest.height));
        }
        Ok(*self.aside())
    }

    /// Removes the state that is set aside, unless it is above `replaced_at`. The caller must have a source of
    /// the state at that height. It calls this before it writes that state, so that the disk need not hold both.
    pub fn remove_set_aside(&self, replaced_at: Seq) -> io::Result<()> {
        if self.aside().take_if(|height| *height <= replaced_at).is_none() {
            return Ok(());
        }
        let mut disk = self.folder.disk.by_name();
        let mut names = disk.list()?;
        names.retain(|name| name.ends_with(SUFFIX));
        // The manifest goes last, so that the height of what a crash leaves is still known.
        names.sort_by_key(|name| *name == manifest_name());
        names.iter().try_for_each(|name| disk.remove(name))?;
        disk.sync_directory()
    }
}

fn manifest_name() -> String {
    [manifest::NAME, SUFFIX].concat()
}
