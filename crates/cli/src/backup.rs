//! Chooses the blocks and the checkpoint for a backup, and restores a node from a backup.
//! `quorate_storage::backup` writes the files.

mod awaited;
mod blocks;
mod error;
mod restorable;
mod restoring;
mod state;

pub(crate) use awaited::Awaited;
pub(crate) use blocks::Copying;
pub(crate) use error::Error;
pub(crate) use restorable::check_state;
pub(crate) use restoring::restore;

use crate::ledger_files::{AuditError, LedgerFiles};
use blocks::Source;
use error::Result;
use quorate_client::StateDownload;
use quorate_crypto::header_hash;
use quorate_ledger::genesis_header;
use quorate_proof::TrustRoot;
use quorate_storage::backup::{Backup, BackupError};
use quorate_types::{Header, LedgerId, Seq};
use state::ProvenState;
use std::path::Path;
use std::time::Duration;

/// How long to wait for the node to store the newest blocks and their certificates. The backup
/// should include every block that was certified before the command started.
const CONFIRMED_LIMIT: Duration = Duration::from_secs(10);
/// How long to wait for the node to store all blocks up to the backup's checkpoint. The node may
/// lack some of these blocks, because the checkpoint state can come from another node that is
/// further ahead.
const BLOCKS_LIMIT: Duration = Duration::from_secs(30);

/// Tells a backup what the node's files cannot.
pub(crate) trait Gateways {
    /// Why they cannot be asked, or the backup fails otherwise.
    type Error: From<Error> + From<BackupError> + From<AuditError>;

    /// The highest certified height that any member reports, or zero if none answers.
    async fn confirmed(&self, ledger: LedgerId) -> Seq;

    /// Begins to download the state of the last checkpoint. `None` if the ledger has none yet.
    async fn checkpoint(&self, trust: &TrustRoot) -> Result<Option<StateDownload>, Self::Error>;
}

/// What a backup holds after a run.
pub(crate) struct Report {
    pub(crate) ledger: LedgerId,
    pub(crate) first: Seq,
    pub(crate) height: Seq,
    /// The header of the block at `height`.
    pub(crate) header: Header,
    /// The height before the run.
    pub(crate) had: Seq,
    /// How many blocks the run has copied.
    pub(crate) new: u64,
    /// The height that the run has tried to reach.
    pub(crate) newest: Seq,
    pub(crate) checkpoint: Seq,
    /// Whether the topic entries from before a reopening are missing.
    pub(crate) lacks_old_entries: bool,
}

/// Adds the ledger in `files` to the backup in `out`, which may be new. `trust` must know the epochs in
/// `files`. The node may be running, and then gets `patience` to bring back blocks that the backup needs.
pub(crate) async fn create<G: Gateways>(
    (files, mut trust): (&LedgerFiles, TrustRoot),
    out: &Path,
    (gateways, patience): (&G, Duration),
    progress: &mut dyn FnMut(Copying),
) -> Result<Report, G::Error> {
    // This node may lag behind the others. So try to copy up to the ledger's newest certified
    // block, or up to this node's newest block if that is higher.
    let confirmed = gateways.confirmed(trust.ledger()).await;
    awaited::wait((files, &trust), (out, confirmed), patience).await?;
    let mut backup = Backup::open(out, trust.ledger())?;
    let had = backup.tip();
    let mut source = Source { progress, files, trust: trust.clone(), patience };
    let newest = source.copy(&mut backup, (Seq::ZERO..=Seq::MAX, confirmed), CONFIRMED_LIMIT).await?;
    let checkpoint = loop {
        // The membership may have changed during the copy. Load any new members' keys, which are
        // needed to verify the newest blocks.
        trust = files.follow(trust)?;
        backup.keep_handovers(&trust.handovers_to(trust.members().epoch()))?;
        let found = ProvenState::find(gateways, files, (&trust, out)).await?;
        if let Some(height) = found.height().filter(|height| *height > backup.tip()) {
            source.trust = files.follow(source.trust)?;
            source.copy(&mut backup, (height..=height, height), BLOCKS_LIMIT).await?;
        }
        trust = files.follow(trust)?;
        backup.keep_handovers(&trust.handovers_to(trust.members().epoch()))?;
        if found.store((&mut backup, &trust, files), out).await? {
            break backup.checkpoint()?.unwrap_or(Seq::ZERO);
        }
    };
    let header = newest_header(&backup, &trust, files)?;
    // O7: a reopened ledger has inherited topic entries.
    let is_carried =
        backup.carry_old_entries(&files.data).map_err(|error| Error::OldEntries(out.to_owned(), error))?;
    let lacks_old_entries = !is_carried && files.is_reopened(&trust);
    let (first, height) = (backup.first(), backup.tip());
    backup.close()?;
    // Count the blocks that this run copied. Those below the backup's first block were never copied.
    let new = height.get().saturating_sub(had.get().max(first.get().saturating_sub(1)));
    let ledger = trust.ledger();
    Ok(Report { ledger, first, height, header, had, new, newest, checkpoint, lacks_old_entries })
}

/// Returns the header of the last block in the backup. First checks that the backup's newest
/// certificate is valid and matches its block.
fn newest_header(backup: &Backup, trust: &TrustRoot, files: &LedgerFiles) -> Result<Header> {
    if let Some(certificate) = backup.newest_certificate()? {
        trust
            .check_certificate(&certificate)
            .map_err(|error| Error::not_as_signed(files, error.to_string()))?;
        let header = backup.header(certificate.height)?;
        if header.is_none_or(|header| header_hash(&header) != certificate.header) {
            return Err(Error::not_as_signed(
                files,
                format!("the members signed another block at height {}", certificate.height),
            ));
        }
    }
    match backup.header(backup.tip())? {
        Some(header) => Ok(header),
        None => genesis_header(trust.genesis()).map_err(|error| Error::Genesis(error.to_string())),
    }
}
