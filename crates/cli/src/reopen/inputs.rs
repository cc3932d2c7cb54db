//! What the caller of a reopening provides.

use super::error::{Error, Result};
use super::files::resolved;
use quorate_node::FileConfig;
use quorate_proof::TrustRoot;
use quorate_storage::reopen::Progress;
use quorate_types::NamedKey;
use std::path::{Path, PathBuf};

/// Learns what a reopening is doing.
pub(crate) trait Watcher {
    /// Runs `work`, which is called `what`. It may report how far it has come.
    fn step<T>(&self, what: &str, work: impl FnOnce(&dyn Fn(Progress)) -> T) -> T;
}

/// The options that a plan records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Choices {
    /// Empty if the operators stay.
    pub(crate) operators: Vec<NamedKey>,
    pub(crate) standby: bool,
    pub(crate) faults: Option<u16>,
    pub(crate) allow_crash_only: bool,
    pub(crate) clone: Option<String>,
    pub(crate) end_at: Option<u64>,
    pub(crate) above: Option<u64>,
    pub(crate) reset_time: bool,
}

/// Where a source is.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// The directory that the user has named.
    pub(crate) named: PathBuf,
    /// The data directory, or the backup.
    pub(crate) data: PathBuf,
    /// The configuration, if the user has named a node's directory.
    pub(crate) config: Option<FileConfig>,
}

/// The old ledger, and what is left of it.
pub(crate) struct Old {
    pub(crate) trust: TrustRoot,
    pub(crate) genesis_file: PathBuf,
    pub(crate) places: Vec<Place>,
    /// The user's state directory, which has notes on earlier reopenings.
    pub(crate) state_dir: Option<PathBuf>,
}

impl Old {
    /// Fails if writing at `target` would change one of the sources.
    pub(crate) fn check_outside(&self, target: &Path) -> Result {
        let holds = |place: &&Place| resolved(target).starts_with(resolved(&place.data));
        let Some(place) = self.places.iter().find(holds) else { return Ok(()) };
        Err(Error::InsideSource { target: target.to_owned(), source: place.data.clone() })
    }
}
