//! Adds the node's blocks to a backup.

use super::error::{Error, Result};
use crate::ledger_files::{AuditError, Cause, LedgerFiles};
use quorate_proof::TrustRoot;
use quorate_storage::RealDisk;
use quorate_storage::backup::{Backup, BackupError, newest_height};
use quorate_storage::blocks::KeptBlocks;
use quorate_storage::directory::has_running_node;
use quorate_storage::state::{OpenedState, open_state};
use quorate_types::Seq;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The interval at which a backup polls the node's files for new blocks.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// D9: fails if the node has set its newest blocks aside. A backup would lack them, and still verify.
pub(super) fn check_repair_has_ended(files: &LedgerFiles, trust: &TrustRoot) -> Result {
    let disk = || RealDisk::open(&files.blocks);
    let kept = disk().and_then(|disk| KeptBlocks::open(disk, trust.ledger(), None));
    let is_ahead =
        |last| disk().and_then(|disk| newest_height(&disk, trust.ledger())).is_ok_and(|tip| tip < last);
    match kept.ok().and_then(|kept| kept.extent()) {
        Some((_, last)) if is_ahead(last) => Err(Error::Repairing(last)),
        _ => Ok(()),
    }
}

/// How far a pass over the node's block files has come, in bytes.
pub(crate) enum Copying {
    /// The files have this size.
    Begins(u64),
    At(u64),
    Ends,
}

/// The block files of the node.
pub(super) struct Source<'a> {
    progress: &'a mut dyn FnMut(Copying),
    files: &'a LedgerFiles,
    trust: TrustRoot,
    /// The last damaged block that a new backup has had to begin after.
    pub(super) skipped: Option<Seq>,
    /// The damaged block before which the backup has had to end.
    pub(super) hole: Option<Seq>,
}

impl<'a> Source<'a> {
    pub(super) fn new(
        files: &'a LedgerFiles,
        trust: &TrustRoot,
        progress: &'a mut dyn FnMut(Copying),
    ) -> Self {
        Self { progress, files, trust: trust.clone(), skipped: None, hole: None }
    }

    /// Copies the node's blocks into `backup`; see [`Backup::copy_blocks`] for `heights`. If the node is
    /// running, waits up to `limit` for the backup to reach height `wanted`, and the block that the node
    /// had at first. Returns the higher of these two.
    pub(super) async fn copy(
        &mut self,
        backup: &mut Backup,
        (heights, wanted): (RangeInclusive<Seq>, Seq),
        limit: Duration,
    ) -> Result<Seq> {
        let (begun, mut newest) = (Instant::now(), None);
        (self.progress)(Copying::Begins(self.files.bytes()));
        loop {
            let is_running = has_running_node(&self.files.data)
                || matches!(open_state(&self.files.data, self.trust.ledger()), Ok(OpenedState::InUse));
            let is_last = begun.elapsed() > limit || !is_running;
            // Until then, the node may mend a damaged block.
            let last = self.copy_once(backup, &heights, is_last)?;
            newest = newest.or(last.map(|last| last.min(*heights.end()).max(wanted)));
            if is_last || (last.is_some() && Some(backup.tip()) >= newest) {
                (self.progress)(Copying::Ends);
                return Ok(newest.unwrap_or(wanted));
            }
            tokio::time::sleep(if last.is_some() { RETRY_PAUSE } else { 10 * RETRY_PAUSE }).await;
        }
    }

    /// Returns the height of the node's last block, or `None` if a damaged block is in the way.
    fn copy_once(
        &mut self,
        backup: &mut Backup,
        heights: &RangeInclusive<Seq>,
        may_skip: bool,
    ) -> Result<Option<Seq>> {
        let (files, ledger) = (self.files, self.trust.ledger());
        let disk = RealDisk::open(&files.blocks).map_err(|error| Error::io(&files.blocks, error))?;
        let trust = &mut self.trust;
        let mut check = |certificate: &quorate_types::BlockCertificate| {
            if certificate.epoch > trust.members().epoch() {
                *trust = files.follow(trust.clone()).map_err(sentence)?;
            }
            trust.check_certificate(certificate).map(drop).map_err(|error| error.to_string())
        };
        self.hole = None;
        loop {
            let see = |read| (self.progress)(Copying::At(read));
            let hole = match backup.copy_blocks(&disk, heights.clone(), &mut check, see) {
                Err(BackupError::Hole(hole)) => hole,
                Err(BackupError::Unsigned(why)) => return Err(Error::not_as_signed(files, why)),
                copied => return Ok(Some(copied?)),
            };
            let state = match open_state(&files.data, ledger) {
                Ok(OpenedState::Open(state)) if may_skip && !backup.has_state()? => state.proof().cloned(),
                _ => None,
            };
            let Some(state) = state.filter(|state| state.header.height >= hole) else {
                self.hole = Some(hole);
                return Ok(None);
            };
            backup.skip_hole((&disk, hole), (state.header, state.certificate), &mut check)?;
            self.skipped = Some(hole);
        }
    }
}

/// Says why the members of a later epoch are not known.
fn sentence(error: AuditError) -> String {
    let Cause::Handover { epoch, why } = &error.cause else { return error.to_string() };
    format!("the handover of epoch {epoch} in {} is not valid: {why}", error.path.display())
}
