//! The file `LOST-VOTES`, which lists the epochs in which a data directory turned out to lack votes
//! (L1). The proof came from peers, who may be gone when somebody needs it again (O3, P5).

use crate::disk::{Disk, replace_file};
use quorate_types::Epoch;
use std::io;

/// The name of the file, in the top folder of a data directory. Each line is one epoch's number.
pub const FILE: &str = "LOST-VOTES";

/// The epochs that the file lists. There are none if it is missing.
///
/// # Errors
/// If the disk fails, or the file is damaged.
pub fn epochs<D: Disk>(disk: &D) -> io::Result<Vec<Epoch>> {
    if !disk.list()?.iter().any(|name| name == FILE) {
        return Ok(Vec::new());
    }
    let bytes = disk.read(FILE)?;
    let text = String::from_utf8_lossy(&bytes);
    let listed: Option<Vec<Epoch>> = text.lines().map(|line| line.parse().ok().map(Epoch::new)).collect();
    listed.filter(|listed| !listed.is_empty()).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{FILE} is damaged: it is not a list of epochs"))
    })
}

/// Adds `epoch` to the file, durably.
///
/// # Errors
/// As [`epochs`].
pub fn note<D: Disk>(disk: &mut D, epoch: Epoch) -> io::Result<()> {
    let mut listed = epochs(disk)?;
    if !listed.contains(&epoch) {
        listed.push(epoch);
    }
    let lines: Vec<String> = listed.iter().map(|epoch| format!("{}\n", epoch.get())).collect();
    replace_file(disk, FILE, lines.concat().as_bytes())
}
