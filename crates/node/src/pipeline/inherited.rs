//! What a reopened ledger has from its predecessor: the file `reopened.redb` (O7).
//!
//! The protocol does not need the file, so a node runs without it, or with a damaged one. No peer
//! supplies it. An operator can copy it from another member at any time, and the node notices that.

use crate::pipeline::channel::lock;
use quorate_ledger::reopen::is_opening;
use quorate_storage::reopened::{NAME, OldEntry, Predecessor, Reopened};
use quorate_types::{Genesis, Header, LedgerId, Seq};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

/// How the alarm about a damaged `reopened.redb` begins. `quorate why` recognises it by this text.
pub const OLD_ENTRIES_DAMAGED: &str = "it cannot read the topic entries from before the reopening";

pub(crate) struct Inherited {
    data: PathBuf,
    ledger: LedgerId,
    found: Mutex<Found>,
    opening: OnceLock<Seq>,
}

/// The result of the last look at the file.
#[derive(Clone, Default)]
pub(crate) struct Found {
    /// Changes whenever the file does: its inode, size and time of change. `None` without a file.
    version: Option<(u64, u64, i64, i64)>,
    file: Option<Arc<Reopened>>,
    /// The first error that this version of the file has caused.
    fault: Option<String>,
}

impl Found {
    /// Entry number `index` of `topic`, if the file has it.
    fn entry(&self, topic: &[u8], index: u64) -> io::Result<Option<OldEntry>> {
        let entry = self.file.as_ref().map(|file| file.entry(topic, index)).transpose()?.flatten();
        match (entry, &self.fault) {
            // Damage can hide an entry.
            (None, Some(fault)) => Err(io::Error::other(fault.clone())),
            (entry, _) => Ok(entry),
        }
    }

    fn fail(&mut self, error: &io::Error) {
        if self.fault.is_none() {
            tracing::error!(event = "old_entries_damaged", %error, "{error}: copy the file from another member or a backup");
            self.fault = Some(error.to_string());
        }
    }
}

impl Inherited {
    pub(crate) fn new(data: &Path, ledger: LedgerId) -> Self {
        Self { data: data.to_owned(), ledger, found: Mutex::default(), opening: OnceLock::new() }
    }

    /// The file as it is at present.
    pub(crate) fn look(&self) -> Found {
        let stored = std::fs::metadata(self.data.join(NAME)).ok();
        let version = stored.map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()));
        let mut found = lock(&self.found);
        if found.version != version {
            *found = Found { version, ..Found::default() };
            match Reopened::open(&self.data, self.ledger) {
                Ok(file) => found.file = file.map(Arc::new),
                Err(error) => found.fail(&error),
            }
        }
        found.clone()
    }

    /// Entry number `index` of `topic`, if the file that `found` describes has it.
    ///
    /// # Errors
    /// If the file is damaged. The alarm is raised then.
    pub(crate) fn entry(&self, found: &Found, topic: &[u8], index: u64) -> io::Result<Option<OldEntry>> {
        found.entry(topic, index).inspect_err(|error| {
            let mut latest = lock(&self.found);
            if latest.version == found.version {
                latest.fail(error);
            }
        })
    }

    pub(crate) fn predecessor(&self) -> Option<Predecessor> {
        self.look().file.map(|file| file.predecessor())
    }

    pub(crate) fn alarm(&self) -> Option<String> {
        self.look().fault.map(|fault| format!("{OLD_ENTRIES_DAMAGED}: {fault}"))
    }

    /// The height of the ledger's opening, below which it has no blocks. A node without the file learns
    /// it once `base`, the block before its first one, is the opening.
    pub(crate) fn opening(&self, base: Option<&Header>, genesis: &Genesis) -> Option<Seq> {
        let base = base?;
        if let Some(known) = self.opening.get() {
            return Some(*known);
        }
        let found = self.look();
        let named = found.file.map(|file| file.predecessor().opening);
        let opening = named.or_else(|| is_opening(base, genesis).then_some(base.height))?;
        if self.opening.set(opening).is_ok() && found.version.is_none() {
            tracing::warn!(
                event = "old_entries_missing",
                %opening,
                "the ledger was reopened at block {opening}, and this node serves no older topic entries: copy {NAME} from another member's data directory"
            );
        }
        Some(opening)
    }
}
