//! Makes the block files readable for programs of the store formats before 5.

use super::draft::{self, NEW_FILE};
use super::search::read_around_damage;
use super::{number_of, sets_among};
use crate::disk::{Disk, replace_through};
use crate::frame::FrameBinding;
use quorate_types::LedgerId;
use std::io;

/// Replaces the quick checksums in all block files, also in those that are set aside. No frame moves, so
/// the `*.places` files stay valid. An interrupted call can be repeated.
pub(crate) fn downgrade<D: Disk>(disk: &mut D, ledger: LedgerId) -> io::Result<()> {
    // An older program would ignore a block file that a crash has left halfway into its place.
    draft::finish(disk)?;
    let names = disk.list()?;
    let sets = sets_among(&names);
    for name in &names {
        let bare = sets.values().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
        let Some(file) = number_of(bare) else { continue };
        let (mut bytes, _) = read_around_damage(disk, name)?;
        let too_damaged = || {
            let why = format!("{name} is too damaged to convert: run the node until it has mended that file");
            io::Error::new(io::ErrorKind::InvalidData, why)
        };
        if FrameBinding::new(ledger, file).replace_quick_checksums(&mut bytes).ok_or_else(too_damaged)? {
            // A write in place could be torn.
            replace_through(disk, NEW_FILE, name, &bytes)?;
        }
    }
    disk.sync_directory()
}

#[cfg(test)]
mod tests;
