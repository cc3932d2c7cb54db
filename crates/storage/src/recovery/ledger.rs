//! Takes all steps of a start, and chooses the repair if any of them meets damage (D4, D8).

use super::epoch::{Resumed, epoch_of, handovers_of, local_certificate, resume};
use super::{
    Opened, RecoveryError, Replayed, local_checkpoint_in, not_cut_short, open_blocks, replay,
    stable_checkpoint_in,
};
use crate::blocks::audit::newest_height;
use crate::blocks::{
    self, BlockStore, Disputed, Retention, has_base, remove_places_from, replace_damaged_dispute,
    unless_damaged,
};
use crate::disk::{Disk, SharedDisk};
use crate::handovers::Handovers;
use crate::journal::Journal;
use crate::log::LogError;
use crate::state::{self, StateStore, is_damage};
use crate::steps::prune_at_start;
use quorate_crypto::Verifier;
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, Program};
use quorate_pbft::Log;
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, CertificateKind, CheckpointProof, Epoch, Genesis, LedgerId, Record, Seq,
};
use std::io;
use std::sync::Arc;

/// Everything needed to open a replica's ledger: where its files are, and the program that executes
/// its blocks.
pub struct LedgerSource<'a, D> {
    pub program: &'a Program,
    pub genesis: &'a Genesis,
    pub ledger: LedgerId,
    /// Opens the folder of the blocks.
    pub blocks: &'a dyn Fn() -> io::Result<D>,
    pub block_file_bytes: usize,
    /// Which blocks to keep below the stored state.
    pub retention: Retention,
    pub state: Arc<dyn SharedDisk>,
    pub sizes: TreeSizes,
    /// Gets the blocks that are executed again.
    pub journal: Option<&'a Journal>,
    pub handovers: &'a mut Handovers<D>,
    /// Whether the replica cannot expect a state from other members, as an archive cannot.
    pub is_alone: bool,
}

/// The result of opening a ledger: the block store, the state store, and a [`Machine`] that has
/// executed all stored blocks.
#[derive(Debug)]
pub struct OpenedLedger<D> {
    pub blocks: BlockStore<D>,
    pub state: StateStore,
    pub machine: Machine,
    /// Whether the blocks were intact, or which repair was needed to open the block store.
    pub opened: Opened,
    /// The heights at which this replica may have signed wrong headers (K4). Recovery has moved the
    /// blocks at these heights out of the block store.
    pub disputed: Option<Disputed>,
}

/// How a replica repairs the damage that keeps it from starting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Only the state store's index is damaged. The replica starts with an empty one, and adds its old
    /// blocks in the background.
    Index,
    /// The replica executes all blocks again, since it is alone or has no stable checkpoint.
    Execute,
    /// The replica sets its blocks aside, and catches up from its peers and from those blocks (D9).
    Fetch,
    /// Only the list of disputed heights is damaged. The replica signs no header up to the end of
    /// its window, which covers every height that the list can have named.
    Abstain,
}

impl<D: Disk> LedgerSource<'_, D> {
    /// Opens the ledger and its epoch. `records` is the content of `log`, before and afterwards. If a
    /// store is damaged, calls `on_damage` with the reason and the kind of repair before repairing it.
    ///
    /// # Errors
    /// If the disk fails, the log or a handover is damaged, or the replica has no peers to repair from.
    pub fn start(
        &mut self,
        log: (&mut impl Log<Error = LogError>, &mut Vec<Record>),
        verifier: &dyn Verifier,
        on_damage: impl FnMut(&str, Repair),
    ) -> Result<(OpenedLedger<D>, Resumed), RecoveryError> {
        let checks = (verifier, self.genesis.parameters.window);
        self.open(log, on_damage, |log, handovers, opened| {
            resume(log, handovers, checks, (&mut opened.blocks, &opened.machine))
        })
    }

    /// Opens the stores, and takes the `last_steps` of the start. Damage leads to the same repairs,
    /// whichever step meets it.
    fn open<L: Log<Error = LogError>, T>(
        &mut self,
        (log, records): (&mut L, &mut Vec<Record>),
        mut on_damage: impl FnMut(&str, Repair),
        last_steps: impl Fn(
            (&mut L, &mut Vec<Record>),
            &mut Handovers<D>,
            &mut OpenedLedger<D>,
        ) -> Result<T, RecoveryError>,
    ) -> Result<(OpenedLedger<D>, T), RecoveryError> {
        // The choice of a repair depends on the members, so no repair may begin without them.
        handovers_of(self.handovers, epoch_of(records))?;
        let window_end = stable_checkpoint_in(records).plus(self.genesis.parameters.window);
        if replace_damaged_dispute(&mut (self.blocks)()?, self.ledger, window_end)? {
            on_damage("the file disputed is damaged", Repair::Abstain);
        }
        let mut opened = self.open_stores(records);
        if let Err(RecoveryError::State(why)) = opened {
            opened = self.rebuild_state(records, &why, &mut on_damage);
        }
        let finish = |source: &mut Self, log: (&mut L, &mut Vec<Record>), mut opened| {
            last_steps(log, source.handovers, &mut opened).map(|last| (opened, last))
        };
        match opened.and_then(|opened| finish(self, (log, records), opened)) {
            Err(RecoveryError::State(why) | RecoveryError::Blocks(why)) if self.has_peers()? => {
                self.prepare_fetch((log, records), &why, &mut on_damage)?;
                let opened = self.open_stores(records)?;
                finish(self, (log, records), opened)
            }
            started => started,
        }
    }

    /// Sets the state and the blocks aside, so that the replica catches up from its peers.
    fn prepare_fetch(
        &self,
        (log, records): (&mut impl Log<Error = LogError>, &mut Vec<Record>),
        why: &str,
        on_damage: &mut impl FnMut(&str, Repair),
    ) -> Result<(), RecoveryError> {
        self.check_log(records)?;
        on_damage(why, Repair::Fetch);
        hit("a replica fetches a state in place of a damaged one");
        // Mark the state as damaged on disk until the repair is complete. If a crash interrupts the
        // repair, the restarted replica finds the mark and starts the repair again.
        state::mark_damaged(&*self.state, why)?;
        // This replica may already have signed headers up to the stable checkpoint. Record these
        // heights before the blocks are gone, so that it never signs a second header at one of
        // them. The protocol core receives the heights in `Recovered::disputed`.
        let stable = stable_checkpoint_in(records);
        blocks::abstain_up_to(&mut (self.blocks)()?, self.ledger, stable)?;
        *records = records.drain(..).filter_map(|record| without_local_checkpoint(record, stable)).collect();
        log.compact(records)?;
        blocks::set_aside(&mut (self.blocks)()?)?;
        Ok(state::set_aside(&*self.state)?)
    }

    /// Repairs a state store that is damaged for the reason `why`, without the help of peers.
    fn rebuild_state(
        &self,
        records: &[Record],
        why: &str,
        on_damage: &mut impl FnMut(&str, Repair),
    ) -> Result<OpenedLedger<D>, RecoveryError> {
        if blocks::is_being_set_aside(&(self.blocks)()?)? {
            return Err(RecoveryError::State(why.to_owned()));
        }
        let salvaged = state::discard_index(self.state.clone(), self.ledger, self.sizes);
        let opened = salvaged.map_err(RecoveryError::of_state).and_then(|()| {
            on_damage(why, Repair::Index);
            self.open_stores(records)
        });
        if !matches!(opened, Err(RecoveryError::State(_))) {
            return opened;
        }
        if has_base(&(self.blocks)()?)? || self.prefers_peers(records)? {
            return Err(RecoveryError::State(why.to_owned()));
        }
        on_damage(why, Repair::Execute);
        // If a crash interrupts the repair, the restarted replica finds the mark and starts again.
        state::mark_damaged(&*self.state, why)?;
        state::set_aside(&*self.state)?;
        self.open_stores(records)
    }

    /// Whether the replica should fetch a state rather than execute all its blocks.
    fn prefers_peers(&self, records: &[Record]) -> io::Result<bool> {
        Ok(!self.is_alone && stable_checkpoint_in(records) > Seq::ZERO && self.has_peers()?)
    }

    /// Checks that the log has not been truncated. The check compares the log with the blocks, so
    /// it must run before the blocks are set aside.
    fn check_log(&self, records: &[Record]) -> Result<(), RecoveryError> {
        if stable_checkpoint_in(records) == Seq::ZERO {
            return Err(RecoveryError::Corrupt("the state is damaged, and the log was lost".to_owned()));
        }
        let newest = match newest_height(&(self.blocks)()?, self.ledger) {
            Err(error) if is_damage(&error) => Seq::ZERO,
            newest => newest?,
        };
        not_cut_short(records, newest, self.genesis.parameters.window)
    }

    /// Whether the latest known epoch has more than one member.
    fn has_peers(&self) -> io::Result<bool> {
        let ended = self.handovers.from(Epoch::ZERO, usize::MAX)?;
        Ok(ended.last().map_or(self.genesis.members.len(), |last| last.next.seats.len()) > 1)
    }

    /// The certificate of the local checkpoint. If that checkpoint is the previous epoch's last
    /// block, the certificate comes from that epoch's handover instead of the log.
    fn local_certificate(&self, records: &[Record]) -> io::Result<Option<BlockCertificate>> {
        Ok(match (local_certificate(records), records.first()) {
            (None, Some(Record::Anchor { epoch, .. })) if *epoch > Epoch::ZERO => {
                self.handovers.get(epoch.previous())?.map(|handover| handover.certificate)
            }
            (logged, _) => logged.cloned(),
        })
    }

    fn open_stores(&self, records: &[Record]) -> Result<OpenedLedger<D>, RecoveryError> {
        match self.open_once(records) {
            // The damage may be in a `*.places` file, which only says where the blocks are. Without
            // that file, the store scans the block file. A start needs no block below the stored state.
            Err(RecoveryError::Blocks(_)) => {
                let position = self.open_state()?.position().unwrap_or(Seq::ZERO);
                remove_places_from(&mut (self.blocks)()?, self.ledger, position)?;
                self.open_once(records)
            }
            opened => opened,
        }
    }

    fn open_state(&self) -> Result<StateStore, RecoveryError> {
        StateStore::open(self.state.clone(), self.ledger, self.sizes).map_err(RecoveryError::of_state)
    }

    fn open_once(&self, records: &[Record]) -> Result<OpenedLedger<D>, RecoveryError> {
        let state = self.open_state()?;
        // A replica stores each state right after it has logged that checkpoint.
        let is_overdue = local_checkpoint_in(records).get() >= self.genesis.parameters.window;
        if state.position().is_none() && is_overdue && self.prefers_peers(records)? {
            return Err(RecoveryError::State("the state is missing".to_owned()));
        }
        let opening = self.handovers.opening(records)?;
        let (mut blocks, opened) =
            open_blocks(self.blocks, (self.ledger, self.block_file_bytes), &state, (records, opening))?;
        // Damage in the block that would become the base only puts the pruning off.
        if let Err(error) = prune_at_start(&mut blocks, &state, local_checkpoint_in(records), self.retention)
            && !is_damage(&error)
        {
            return Err(error.into());
        }
        if let Some(height) = state.find_set_aside(stable_checkpoint_in(records))?
            && leads_to(&blocks, state.position().unwrap_or(Seq::ZERO), height)?
        {
            state.remove_set_aside(height)?;
        }
        let certificate = self.local_certificate(records)?;
        let Replayed { machine, disputed } = replay(
            (self.program, self.genesis),
            &mut blocks,
            &state,
            (local_checkpoint_in(records), certificate.as_ref()),
            self.journal,
        )?;
        Ok(OpenedLedger { blocks, state, machine, opened, disputed })
    }
}

/// Whether `blocks` can read every block that leads from the state at `from` to the one at `to`.
fn leads_to<D: Disk>(blocks: &BlockStore<D>, from: Seq, to: Seq) -> io::Result<bool> {
    for height in (from.next().get()..=to.get()).map(Seq::new) {
        if unless_damaged(blocks.block(height))?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Rewrites or drops `record` so that it no longer claims a local checkpoint. A replica that
/// discards its state applies this function to its whole log. The log then still names the stable
/// checkpoint, but says that nothing has been executed. Votes stay unchanged, so that the replica
/// does not contradict them later.
fn without_local_checkpoint(mut record: Record, stable: Seq) -> Option<Record> {
    if let Record::Anchor { local_checkpoint, .. } = &mut record {
        *local_checkpoint = CheckpointProof::Genesis;
    }
    let Record::LocalCheckpoint(certificate) = record else { return Some(record) };
    (certificate.kind == CertificateKind::Checkpoint && certificate.height == stable)
        .then_some(Record::StableCheckpoint(certificate))
}

#[cfg(test)]
mod tests;
