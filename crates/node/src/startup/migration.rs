//! Converts data directories between formats. The old formats 1 and 2 keep the state in a single
//! file. At startup, a node converts a directory in an old format to the current format.
//! `downgrade` converts a directory back to format 1, and `downgrade_frames` to format 3 or 4.

use crate::config::FileConfig;
use crate::error::NodeError;
use crate::startup::identity::Keys;
use quorate_ledger::tree::TreeSizes;
use quorate_storage::directory::RulesMark;
use quorate_storage::disk::SharedDisk;
use quorate_storage::migration::{self, Progress};
use quorate_storage::state::{is_damage, mark_damaged};
use quorate_storage::{DataDirectory, state_file};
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
    let file = directory.path().join(state_file::NAME);
    if directory.has_state_store() || !file.try_exists()? {
        return Ok(false);
    }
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

/// The result of [`downgrade`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Downgrade {
    /// The data directory now has the older format 1.
    Done,
    /// The downgrade was refused, and the directory is unchanged. The member has declared that it
    /// supports a newer version of the ledger's rules. An older program that uses format 1 could
    /// not follow that version.
    NewerRules(RulesMark),
}

/// Converts the data directory of a stopped node back to format 1.
///
/// # Errors
/// If the directory is in use or damaged, or the disk fails.
pub fn downgrade(config: &FileConfig) -> Result<Downgrade, NodeError> {
    let keys = Keys::load(config)?;
    let mut directory = DataDirectory::open(&config.node.dir, &keys.identities())?;
    if let Some(mark) = directory.marks().first() {
        return Ok(Downgrade::NewerRules(mark.clone()));
    }
    migration::downgrade(&mut directory, keys.trust().ledger())?;
    Ok(Downgrade::Done)
}

/// Converts the data directory of a stopped node back to `format`, which is 3 or 4. A directory of an
/// older format stays as it is. Returns the format that the directory has.
///
/// # Errors
/// If the directory is in use or damaged, or the disk fails.
pub fn downgrade_frames(config: &FileConfig, format: u32) -> Result<u32, NodeError> {
    let keys = Keys::load(config)?;
    let mut directory = DataDirectory::open(&config.node.dir, &keys.identities())?;
    migration::downgrade_frames(&mut directory, keys.trust().ledger(), format)?;
    Ok(directory.format())
}
