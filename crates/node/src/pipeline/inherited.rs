//! What a reopened ledger has from its predecessor: the file `reopened.redb` (O7).
//!
//! The protocol does not need the file, so a node runs without it, or with a damaged one. The history
//! thread fetches it from peers. An operator can also copy it in at any time, and the node notices that.

use crate::pipeline::channel::lock;
use quorate_api::condition::alarm;
use quorate_api::v1::Alarm;
use quorate_ledger::reopen::{has_opening, is_opening};
use quorate_storage::reopened::{self, NAME, OldEntry, Predecessor, Reopened, Row, RowKey, Summary};
use quorate_types::{Genesis, Header, LedgerId, Seq};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

/// How the alarm about a damaged `reopened.redb` begins.
const OLD_ENTRIES_DAMAGED: &str = "it cannot read the topic entries from before the reopening";
/// How the alarm about a missing or incomplete `reopened.redb` begins.
const OLD_ENTRIES_MISSING: &str = "it lacks topic entries from before the reopening";

/// Changes whenever the file does: its inode, size and time of change. `None` without a file.
pub(crate) type Version = Option<(u64, u64, i64, i64)>;

/// The largest file that a peer claims to have.
#[derive(Clone)]
pub(crate) struct Offer {
    pub(crate) member: String,
    pub(crate) entries: u64,
}

pub(crate) struct Inherited {
    data: PathBuf,
    ledger: LedgerId,
    found: Mutex<Found>,
    opening: OnceLock<Seq>,
    /// Whether the genesis says that the ledger was reopened.
    is_marked: bool,
    offer: Mutex<Option<Offer>>,
}

/// The result of the last look at the file.
#[derive(Clone, Default)]
pub(crate) struct Found {
    pub(crate) version: Version,
    summary: Option<Summary>,
    file: Option<Arc<Reopened>>,
    /// The first error that this version of the file has caused.
    fault: Option<String>,
}

impl Found {
    /// How many entries the file has, unless it is missing or known to be damaged.
    pub(crate) fn entry_count(&self) -> Option<u64> {
        self.file.as_ref().filter(|_| self.fault.is_none()).map(|file| file.entry_count())
    }

    /// `None` unless a check has found the whole file intact.
    pub(crate) fn summary(&self) -> Option<Summary> {
        self.summary.filter(|_| self.fault.is_none())
    }

    /// The rows for a peer. It gets none from a file that this node does not vouch for.
    pub(crate) fn page(&self, after: Option<&RowKey>) -> Vec<Row> {
        let file = self.file.as_ref().filter(|_| self.summary().is_some());
        file.and_then(|file| file.page(after).ok()).unwrap_or_default()
    }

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
            tracing::error!(event = "old_entries_damaged", %error, "{error}: this node fetches the file from its peers");
            self.fault = Some(error.to_string());
        }
    }
}

impl Inherited {
    pub(crate) fn new(data: &Path, ledger: LedgerId, genesis: &Genesis) -> Self {
        Self {
            data: data.to_owned(),
            ledger,
            found: Mutex::default(),
            opening: OnceLock::new(),
            is_marked: has_opening(genesis),
            offer: Mutex::default(),
        }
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

    /// The file's folder and ledger.
    pub(crate) fn place(&self) -> (&Path, LedgerId) {
        (&self.data, self.ledger)
    }

    /// Reads the whole file, and notes its summary or its damage.
    ///
    /// # Errors
    /// If `pace` fails, which gets the size of each part.
    pub(crate) fn check(&self, mut pace: impl FnMut(usize) -> io::Result<()>) -> io::Result<()> {
        let (found, mut paced) = (self.look(), Ok(()));
        if found.entry_count().is_none() {
            return Ok(());
        }
        let pace = |bytes| pace(bytes).inspect_err(|error| paced = Err(error.kind()));
        // The cache of the open file would hide damage.
        let read = Reopened::open(&self.data, self.ledger)
            .and_then(|file| file.map(|file| file.summary(pace)).transpose());
        paced?;
        let mut latest = lock(&self.found);
        match read {
            _ if latest.version != found.version => {}
            Ok(summary) => latest.summary = summary,
            Err(error) => latest.fail(&error),
        }
        Ok(())
    }

    /// If the operator has accepted the loss, replaces a damaged file by its intact entries.
    pub(crate) fn give_up_damaged_entries(&self) -> io::Result<()> {
        let (found, mark) = (self.look(), self.data.join(reopened::GIVEN_UP));
        let Some(file) = found.file.filter(|_| found.fault.is_some() && mark.exists()) else { return Ok(()) };
        reopened::fetch(self.place(), &Summary::empty(file.predecessor()), |_| Ok(Vec::new()))?;
        std::fs::remove_file(mark)
    }

    pub(crate) fn note_offer(&self, offer: Option<Offer>) {
        *lock(&self.offer) = offer;
    }

    /// Whether the node knows, without its peers, that the ledger was reopened.
    pub(crate) fn is_reopened(&self) -> bool {
        self.is_marked || self.opening.get().is_some()
    }

    pub(crate) fn alarm(&self) -> Option<Alarm> {
        let (found, offer) = (self.look(), lock(&self.offer).clone());
        if let Some(fault) = &found.fault {
            return Some(Alarm::new(alarm::OLD_ENTRIES_DAMAGED, format!("{OLD_ENTRIES_DAMAGED}: {fault}")));
        }
        let lack = match (found.entry_count(), offer) {
            (own, Some(Offer { member, entries })) if own < Some(entries) => {
                format!("it has {}, and {member} offers {entries} in {NAME}", own.unwrap_or(0))
            }
            (None, _) if self.is_reopened() => format!("{NAME} is missing, and no peer has offered it"),
            _ => return None,
        };
        (!self.data.join(reopened::GIVEN_UP).exists())
            .then(|| Alarm::new(alarm::OLD_ENTRIES_MISSING, format!("{OLD_ENTRIES_MISSING}: {lack}")))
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
                "the ledger was reopened at block {opening}, and this node serves no older topic entries until it has fetched {NAME}"
            );
        }
        Some(opening)
    }
}
