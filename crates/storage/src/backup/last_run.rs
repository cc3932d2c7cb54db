//! The file `last-run`, which spares the next run of a backup from reading what this one has written.
//! It holds only hints: without it, a run checks the whole backup, and searches the node's files.

use super::STATE_FILE;
use crate::blocks::small_file;
use crate::disk::RealDisk;
use crate::frame::Position;
use crate::reopened;
use quorate_crypto::sha256_of;
use quorate_types::{Digest, LedgerId};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

pub(super) const NAME: &str = "last-run";
/// A bad sector changes no time of a file. So after a week, a run checks the whole backup again.
const MAX_AGE_SECONDS: u64 = 7 * 24 * 3_600;

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Makes the next run check the whole backup at `path`, unless that is read-only.
pub fn distrust(path: &Path) {
    let _ = std::fs::remove_file(path.join(NAME));
}

/// Changes if a program adds, removes or writes one of the backup's files.
fn fingerprint(path: &Path) -> io::Result<Digest> {
    let mut files = vec![path.join(STATE_FILE), path.join(reopened::NAME)];
    for entry in std::fs::read_dir(path.join("blocks"))? {
        files.push(entry?.path());
    }
    files.sort_unstable();
    Ok(files.iter().fold(Digest([0; 32]), |hash, file| {
        let facts = file.metadata().map(|file| [file.len().cast_signed(), file.mtime(), file.mtime_nsec()]);
        let name = file.file_name().unwrap_or_default().as_encoded_bytes();
        sha256_of(&[&hash.0[..], facts.unwrap_or_default().map(i64::to_be_bytes).as_flattened(), name])
    }))
}

/// Returns where the node had the backup's last block, and the time of the last whole check if that still
/// holds: it is recent, and the files are as the last run left them.
pub(super) fn read(path: &Path, ledger: LedgerId) -> Option<(Position, Option<u64>)> {
    let (position, checked, left): (u64, u64, Digest) =
        small_file::read(&RealDisk::open(path).ok()?, ledger, NAME).ok()??;
    let holds = now().abs_diff(checked) < MAX_AGE_SECONDS && fingerprint(path).is_ok_and(|now| now == left);
    Some((Position::unpack(position), holds.then_some(checked)))
}

/// `checked` is `None` if this run has checked the whole backup.
pub(super) fn write(
    path: &Path,
    ledger: LedgerId,
    seen_at: Position,
    checked: Option<u64>,
) -> io::Result<()> {
    let content = (seen_at.pack(), checked.unwrap_or_else(now), fingerprint(path)?);
    small_file::write(&mut RealDisk::open(path)?, ledger, NAME, &content)
}
