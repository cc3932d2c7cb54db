//! Checks what a reopened ledger keeps beside its blocks and its state: `reopened.redb` (O7).

use crate::ledger_files::{AuditError, Cause, LedgerFiles, Result};
use quorate_ledger::reopen::is_opening;
use quorate_proof::TrustRoot;
use quorate_storage::blocks::Base;
use quorate_storage::reopened::{NAME, Reopened, TopicAudit};
use quorate_storage::state::{StateReader, is_damage};
use quorate_types::LedgerId;

/// What the files say about the opening of their ledger.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Opening {
    /// The block at which the ledger was reopened.
    pub height: u64,
    /// The ledger that this one follows, and its last block. `None` if `reopened.redb` is missing.
    pub predecessor: Option<(LedgerId, u64)>,
    /// How many topic entries that file has.
    pub entries: Option<u64>,
}

pub(super) fn unreadable(files: &LedgerFiles, error: std::io::Error) -> AuditError {
    files.error(if is_damage(&error) {
        Cause::OldEntries(error)
    } else {
        Cause::Io(files.data.join(NAME), error)
    })
}

/// Begins to compare the inherited entries with `state`, if there are any.
pub(crate) fn begin_audit(
    files: &LedgerFiles,
    trust: &TrustRoot,
    state: &StateReader,
) -> Result<Option<TopicAudit>> {
    let file = Reopened::open(&files.data, trust.ledger());
    let audit = file.and_then(|file| file.map(|file| TopicAudit::begin(state, &file)).transpose());
    audit.map_err(|error| unreadable(files, error))
}

impl Opening {
    /// Reads the whole file. `base` must be verified. Returns `None` if nothing shows an opening.
    pub(super) fn read(files: &LedgerFiles, trust: &TrustRoot, base: Option<&Base>) -> Result<Option<Self>> {
        let check = |file: Reopened| file.check().map(|()| (file.predecessor(), file.entry_count()));
        let file = Reopened::open(&files.data, trust.ledger()).and_then(|file| file.map(check).transpose());
        let file = file.map_err(|error| unreadable(files, error))?;
        let opening = || base.map(|base| &base.header).filter(|header| is_opening(header, trust.genesis()));
        let height = file.map(|(old, _)| old.opening).or_else(|| Some(opening()?.height));
        let (predecessor, entries) =
            file.map(|(old, entries)| ((old.ledger, old.end.get()), entries)).unzip();
        Ok(height.map(|height| Self { height: height.get(), predecessor, entries }))
    }
}
