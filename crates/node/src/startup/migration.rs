//! Copies the state file of an older data directory into the state store, and logs the progress.

use quorate_ledger::tree::TreeSizes;
use quorate_storage::DataDirectory;
use quorate_storage::disk::SharedDisk;
use quorate_storage::migration::{self, Progress};
use quorate_storage::older::state_file_in;
use quorate_storage::state::{is_damage, mark_damaged};
use quorate_types::LedgerId;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a node waits for another process to close the state file. That process may be verifying
/// the ledger, for example.
const LOCK_WAIT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Migrates a data directory of the older format, which keeps the state in a single file. If
/// `directory` has that format, copies the file's contents into the state store on `disk` and
/// returns `true`. If the file is damaged, marks the store as damaged.
pub(crate) fn import(
    directory: &DataDirectory,
    disk: &Arc<dyn SharedDisk>,
    store: (LedgerId, TreeSizes),
) -> io::Result<bool> {
    let Some(file) = state_file_in(directory.path()) else { return Ok(false) };
    let (begin, mut shown, mut has_warned) = (Instant::now(), None, false);
    let mut show = |Progress { step, done, total }| {
        let percent = (10 * done).checked_div(total).map_or(100, |tenths| 10 * tenths);
        if shown.replace((step, percent)) != Some((step, percent)) {
            tracing::info!(
                event = "migration_progress",
                step,
                percent,
                "migrating the state: {step}, {percent} %"
            );
        }
    };
    while let Err(error) = migration::import(directory.path(), disk, store, &mut show) {
        let what = format!("{}: {error}", file.display());
        if is_damage(&error) {
            return mark_damaged(&**disk, &what).map(|()| true);
        }
        if error.kind() != io::ErrorKind::ResourceBusy || begin.elapsed() > LOCK_WAIT {
            return Err(io::Error::other(what));
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                event = "state_in_use",
                "another process reads {}: waiting for it",
                file.display()
            );
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    Ok(true)
}
