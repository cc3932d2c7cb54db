//! Adds the node's blocks to a backup.

use super::awaited::{self, Awaited, is_running};
use super::error::{Error, Result};
use crate::ledger_files::LedgerFiles;
use quorate_proof::TrustRoot;
use quorate_storage::RealDisk;
use quorate_storage::backup::{Backup, BackupError};
use quorate_storage::state::{OpenedState, open_state};
use quorate_types::{BlockCertificate, Header, Seq};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The interval at which a backup polls the node's files for new blocks.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How far a pass over the node's block files has come, in bytes.
pub(crate) enum Copying {
    /// The files have this size.
    Begins(u64),
    At(u64),
    Ends,
}

/// The block files of the node.
pub(super) struct Source<'a> {
    pub(super) progress: &'a mut dyn FnMut(Copying),
    pub(super) files: &'a LedgerFiles,
    pub(super) trust: TrustRoot,
    /// How long to wait for blocks that are on their way to the node.
    pub(super) patience: Duration,
}

fn check(trust: &TrustRoot, certificate: &BlockCertificate) -> Result<(), String> {
    trust.check_certificate(certificate).map(drop).map_err(|error| error.to_string())
}

impl Source<'_> {
    /// Copies the node's blocks into `backup`; see [`Backup::copy_blocks`] for `heights`. If the node is
    /// running, waits up to `limit` for the backup to reach height `wanted`, and the block that the node
    /// had at first. Returns the higher of these two.
    pub(super) async fn copy(
        &mut self,
        backup: &mut Backup,
        (heights, wanted): (RangeInclusive<Seq>, Seq),
        limit: Duration,
    ) -> Result<Seq> {
        let (begun, mut newest, mut stuck) = (Instant::now(), None, None::<Instant>);
        (self.progress)(Copying::Begins(self.files.bytes()));
        loop {
            let is_stopped = !is_running(self.files, &self.trust);
            let is_late = is_stopped || begun.elapsed() > limit;
            let has_waited = is_stopped || stuck.is_some_and(|since| since.elapsed() >= self.patience);
            let last = match self.copy_once(backup, &heights, has_waited) {
                Err(Error::OnItsWay(_)) if !has_waited => {
                    stuck.get_or_insert_with(Instant::now);
                    tokio::time::sleep(awaited::PAUSE.min(self.patience)).await;
                    continue;
                }
                last => last?,
            };
            let newest = *newest.get_or_insert(last.min(*heights.end()).max(wanted));
            if is_late || backup.tip() >= newest {
                (self.progress)(Copying::Ends);
                return Ok(newest);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the height of the node's last block. Until the caller `has_waited`, every damaged block counts
    /// as on its way, since a node also mends those that it does not want.
    fn copy_once(
        &mut self,
        backup: &mut Backup,
        heights: &RangeInclusive<Seq>,
        has_waited: bool,
    ) -> Result<Seq> {
        let files = self.files;
        let disk = RealDisk::open(&files.blocks).map_err(|error| Error::io(&files.blocks, error))?;
        loop {
            let trust = &self.trust;
            backup.announce_handovers(trust.handovers_to(trust.members().epoch()));
            let see = |read| (self.progress)(Copying::At(read));
            let begun = match backup.copy_blocks(&disk, heights.clone(), &mut |it| check(trust, it), see) {
                Ok(last) => return Ok(last),
                Err(BackupError::Gap { .. }) => {
                    let Some(base) = self.beginning_at_base(backup)? else { continue };
                    backup.begin_after(base, &mut |it| check(trust, it))
                }
                Err(BackupError::Hole(hole)) if has_waited => {
                    let beginning = self.beginning_after_hole(backup, (&disk, hole))?;
                    backup.begin_after(beginning, &mut |it| check(trust, it))
                }
                Err(BackupError::Hole(hole)) => {
                    return Err(Error::OnItsWay(Awaited::Damaged { hole, beginning: None }));
                }
                Err(error) => Err(error),
            };
            let Err(BackupError::Unsigned(why)) = begun else {
                begun?;
                continue;
            };
            // The members may have changed during the copy.
            let known = trust.members().epoch();
            self.trust = files.follow(trust.clone())?;
            if self.trust.members().epoch() == known {
                return Err(Error::not_as_signed(files, why));
            }
        }
    }

    /// The node's base, if `backup` may begin after it. `None` if the node has the backup's next block by now.
    fn beginning_at_base(&self, backup: &Backup) -> Result<Option<(Header, BlockCertificate)>> {
        let tip = backup.tip();
        let Some(base) = self.files.base(&self.trust)?.filter(|base| base.header.height > tip) else {
            return Ok(None);
        };
        match awaited::below((self.files, &self.trust), tip, base.first())? {
            Some(awaited) => Err(Error::OnItsWay(awaited)),
            None if tip == Seq::ZERO => Ok(Some((base.header, base.certificate))),
            None => Err(BackupError::Gap { tip, first: base.first() }.into()),
        }
    }

    /// The block after which a new backup begins, if the node does without all blocks up to it.
    fn beginning_after_hole(
        &self,
        backup: &Backup,
        (disk, hole): (&RealDisk, Seq),
    ) -> Result<(Header, BlockCertificate)> {
        let state = match open_state(&self.files.data, self.trust.ledger()) {
            Ok(OpenedState::Open(state)) if !backup.has_state()? => state.proof().cloned(),
            _ => None,
        };
        let state = state.filter(|state| state.header.height >= hole);
        let found = state
            .map(|state| backup.first_after_hole((disk, hole), (state.header, state.certificate)))
            .transpose()?;
        let beginning = found.as_ref().map(|(header, _)| header.height);
        if !self.files.unwanted(&self.trust)?.absence(beginning.unwrap_or(hole)).is_final() {
            return Err(Error::OnItsWay(Awaited::Damaged { hole, beginning }));
        }
        Ok(found.ok_or(BackupError::Hole(hole))?)
    }
}
