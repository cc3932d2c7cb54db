//! Uses the blocks that this replica has set aside, since no peer may have them (D9).

use super::HistoryKeeper;
use crate::pipeline::channel::{bounded, lock, post};
use crate::pipeline::history::gap::KeptAhead;
use crate::pipeline::inputs::{CoreInput, ExecutionInput};
use quorate_crypto::{Cache, Ed25519Verifier, header_hash, verify_one};
use quorate_engine::Event;
use quorate_pbft::Phase;
use quorate_storage::RealDisk;
use quorate_storage::blocks::{Keeper, KeptBlocks};
use quorate_types::{Message, Seq, limits};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A replica without a state executes these blocks only if no peer supplies one: not for this long
/// after the start, nor after a part has arrived.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));
/// Some transfers never end.
const MAX_PATIENCE: Duration = Duration::from_secs(3_600);
/// How many bytes of earlier epochs' blocks are executed in one step.
const STEP_BYTES: usize = 1 << 20;

pub(super) struct OwnBlocks {
    began: Instant,
    /// `None` if there are none.
    pub(super) kept: Option<KeptBlocks<RealDisk>>,
    /// The core has been given the blocks up to this one.
    supplied: Seq,
    /// The highest block that was needed, and is not among them.
    lacking: Seq,
}

impl OwnBlocks {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, kept: None, supplied: Seq::ZERO, lacking: Seq::ZERO }
    }
}

impl HistoryKeeper {
    /// Lists the files if there may be new ones, and removes those that are spare.
    pub(super) fn look_at_own_blocks(&mut self) -> io::Result<()> {
        let shared = &self.shared;
        if !shared.history.knows_kept_blocks.swap(true, Ordering::SeqCst)
            && let Ok(folder) = shared.directory.with(|directory| directory.blocks())
        {
            let anchor = self.stable.as_ref().map(|stable| (stable.height, stable.header));
            let kept = RealDisk::open(&folder)
                .and_then(|disk| KeptBlocks::open(disk, shared.trust.ledger(), anchor));
            self.own.kept =
                Some(kept.inspect_err(|_| shared.history.knows_kept_blocks.store(false, Ordering::SeqCst))?);
        }
        if let Some(kept) = &mut self.own.kept {
            let stored = shared.state_store.with(|store| store.position()).ok().flatten();
            let durable = shared.status().local_checkpoint.max(stored.unwrap_or_default());
            shared
                .blocks
                .with(|store| kept.remove_spare(store, self.gap.unwanted.pruned.next(), durable))
                .unwrap_or(Ok(()))?;
        }
        self.own.kept.take_if(|kept| kept.extent().is_none());
        let mut index_floor = lock(&shared.history.committing);
        if shared.history.knows_kept_blocks.load(Ordering::SeqCst) {
            *index_floor =
                self.own.kept.as_ref().and_then(KeptBlocks::extent).map_or(Seq::MAX, |(first, _)| first);
        }
        Ok(())
    }

    /// The blocks up to the stable checkpoint that the replica has yet to execute, and needs no peer for.
    pub(super) fn kept_ahead(&self) -> Option<KeptAhead> {
        let (kept, status) = (self.own.kept.as_ref()?, self.shared.status());
        let to = status.stable_checkpoint.min(kept.extent()?.1);
        let (lowest, tip) = (kept.unbroken_from(to), self.shared.blocks.with(|blocks| blocks.tip()).ok()?);
        // The store may be ahead of the core while it gets the blocks of earlier epochs.
        let from = if lowest <= tip.next() && self.own.lacking <= tip {
            status.executed.next()
        } else {
            // A peer's state leads past a gap only within this epoch.
            lowest.max(self.own.lacking.max(self.shared.trust.members().after()).max(status.executed).next())
        };
        (from <= to).then_some(KeptAhead { from: from.get(), to: to.get() })
    }

    /// Has the next blocks executed that the replica needs. Returns whether there are any.
    pub(super) fn use_own_blocks(&mut self) -> io::Result<bool> {
        let status = self.shared.status();
        let heard = lock(&self.shared.history.mail).last_part;
        let is_patient = heard.map_or(self.own.began.elapsed() < PATIENCE.0, |at| at.elapsed() < PATIENCE.1);
        let awaits_state =
            status.committed == Seq::ZERO && is_patient && self.own.began.elapsed() < MAX_PATIENCE;
        if awaits_state || status.installing || status.phase == Phase::Halted {
            Ok(false)
        } else if status.committed < self.shared.trust.members().after() {
            self.execute_earlier_epochs()
        } else {
            self.supply_own_blocks()
        }
    }

    /// Works towards the state with which this epoch began, in case that no peer has one.
    fn execute_earlier_epochs(&mut self) -> io::Result<bool> {
        let members = self.shared.trust.members();
        let (Some(kept), Ok(tip)) = (&self.own.kept, self.shared.blocks.with(|blocks| blocks.tip())) else {
            return Ok(false);
        };
        if tip >= members.after()
            || kept.unbroken_from(members.after()) > tip.next()
            || self.own.lacking > tip
        {
            return Ok(false);
        }
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        for height in (tip.next().get()..=members.after().get()).map(Seq::new) {
            let Some(stored) = kept.block(height)? else {
                self.own.lacking = height;
                break;
            };
            let hash = header_hash(&stored.block.header);
            let certificate = match members.closing().filter(|closing| closing.height == height) {
                Some(closing) if closing.header != hash => {
                    self.own.lacking = height;
                    break;
                }
                Some(closing) => Some(closing.clone()),
                None => kept.certificate(height)?.filter(|own| own.header == hash && self.is_signed(own)),
            };
            bytes += quorate_codec::encoded_len(&stored);
            blocks.push((stored, certificate));
            if bytes >= STEP_BYTES {
                break;
            }
        }
        let (done, executed) = bounded(1);
        post(&self.execution, ExecutionInput::Kept(blocks, done));
        let _ = executed.recv();
        self.pace(0).map(|()| bytes > 0)
    }

    /// Gives the core the next blocks that it needs. Returns whether it has such blocks to execute.
    fn supply_own_blocks(&mut self) -> io::Result<bool> {
        let (status, members) = (self.shared.status(), self.shared.trust.members());
        let Some(kept) = &self.own.kept else { return Ok(false) };
        let most_links = self.shared.trust.genesis().parameters.most_links();
        let last = status.stable_checkpoint.min(status.executed.plus(limits::FETCH_BLOCKS as u64));
        let last = last.min(kept.extent().map_or(Seq::ZERO, |(_, last)| last));
        for height in (status.committed.max(self.own.supplied).next().get()..=last.get()).map(Seq::new) {
            let block = kept.certified_block(height, self.stable.as_ref(), most_links)?;
            let verify = |block| {
                verify_one(members, &Ed25519Verifier, &Cache::new(0), Message::Block(Arc::new(block)))
            };
            let Some(Ok(message)) = block.map(verify) else {
                self.own.lacking = height;
                break;
            };
            post(&self.core, CoreInput::Event(Event::Message { from: self.shared.me, message }));
            self.own.supplied = height;
        }
        Ok(self.own.supplied > status.executed)
    }
}
