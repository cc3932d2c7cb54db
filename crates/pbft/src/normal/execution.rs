//! What a replica does after its host has executed a block, and when a peer sends a certified block
//! (N9, T1).

use crate::facts::facts;
use crate::input::ExecutedSlot;
use crate::outbox::{Effect, Outbox};
use crate::replica::Replica;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::{CheckedBlock, Signer};
use quorate_types::probes::hit;
use quorate_types::{Now, PublicKey, Seq, Suspicion, ViewTimeouts, limits};

impl<S: Signer> Replica<S> {
    /// Attests the block that the host has just executed, and removes the block's requests from the
    /// pool.
    ///
    /// # Panics
    /// If the block does not directly follow the previously executed block (N9).
    pub(crate) fn on_executed(&mut self, now: Now, execution: ExecutedSlot, out: &mut Outbox) -> Verdict {
        let ExecutedSlot { seq, header_hash, time, consumed, costs, pending_work } = execution;
        let waiting = self.flow.pool.len();
        self.progress.execute(seq, time);
        self.headers.insert(seq, header_hash);
        let facts = &facts!(self);
        self.monitor.note_executed(facts, now, seq, time);
        self.apply_pending_work(pending_work, out);
        self.flow.note_executed(&facts!(self), now, seq, &consumed, costs);
        if self.flow.pool.len() < waiting || self.view.suspicion() == Some(Suspicion::RequestTimeout) {
            self.note_progress(out);
        }
        self.attest(seq, header_hash, out);
        self.send_stored(out);
        if seq.is_checkpoint(self.config.parameters.checkpoint_every) {
            out.push(Effect::MakeDurable { seq });
        }
        Verdict::Accepted
    }

    /// Drops the requests of senders that lost their right to send transactions. No primary orders
    /// such requests. If this replica kept them, they would time out in every view, and the replica
    /// would suspect one primary after another.
    pub(crate) fn on_senders_removed(&mut self, senders: &[PublicKey]) -> Verdict {
        let before = self.flow.pool.len();
        self.flow.pool.remove_senders(senders);
        if self.flow.pool.len() < before {
            hit("waiting requests of a removed sender are dropped");
        }
        Verdict::Accepted
    }

    /// A9: sets a new minimum and maximum for the view timeout. If the current timeout was at the
    /// old minimum, this function sets it to the new minimum. Any other timeout is clamped to the
    /// new range.
    pub(crate) fn on_view_timeouts(&mut self, timeouts: ViewTimeouts) -> Verdict {
        let parameters = &mut self.config.parameters;
        let first = parameters.view_timeout();
        (parameters.view_timeout_ms, parameters.view_timeout_max_ms) =
            (timeouts.first_ms, timeouts.longest_ms);
        self.view.fit_timeout(first, parameters.view_timeout(), parameters.view_timeout_max());
        Verdict::Accepted
    }

    /// T1: drops the committed slots that are too far ahead for this replica to execute soon (see
    /// [`Self::overtaken`]). If the replica kept them while it catches up, the slots and their
    /// ATTESTs would pile up in memory. It fetches their certified blocks later.
    pub(crate) fn drop_overtaken_slots(&mut self) {
        let overtaken = self.overtaken();
        if overtaken.is_empty() {
            return;
        }
        // The requests in these slots are already committed, so no primary needs to propose them.
        // Normally execution removes a request from the pool. But this replica may execute these
        // slots much later, or skip them by fetching a state (T4). So remove the requests now.
        for (seq, _) in self.slots.range(overtaken.clone()) {
            hit("overtaken slots are dropped");
            self.flow.pool.release(*seq, &[]);
        }
        self.slots.retain(|seq, _| !overtaken.contains(seq));
        self.attestations.tallies.retain(|seq, _| !overtaken.contains(seq));
    }

    /// Returns the slots that a quorum has already executed, but that are too far ahead for this
    /// replica to execute soon. The range ends at the stable checkpoint. It excludes slots that are
    /// already queued for execution, and the `2 * limits::FETCH_BLOCKS` slots after the last
    /// executed block.
    pub(crate) fn overtaken(&self) -> std::ops::RangeInclusive<Seq> {
        let near =
            self.progress.executed().plus(2 * limits::FETCH_BLOCKS as u64).max(self.progress.committed());
        near.next()..=self.progress.stable_checkpoint()
    }

    /// V1, V6: called when requests have been executed. If this replica suspects the
    /// primary, it withdraws the suspicion. If the replica had no suspicion in `checkpoint_every`
    /// consecutive calls, it halves the view timeout.
    fn note_progress(&mut self, out: &mut Outbox) {
        if self.doubts_primary() {
            self.view.break_streak();
            self.withdraw_suspicion(out);
            return;
        }
        let parameters = &self.config.parameters;
        if self.view.extend_streak(parameters.checkpoint_every, parameters.view_timeout()) {
            self.monitor.halve_limit();
        }
    }

    /// N8, T1: handles a certified block from a peer. If this replica has not executed the block
    /// yet, it marks the block's slot as committed. If it has executed the block, it takes only the
    /// certificate, in case it has none for that block yet.
    pub(crate) fn on_block(&mut self, block: &std::sync::Arc<CheckedBlock>, out: &mut Outbox) -> Verdict {
        let seq = block.header.height;
        if seq <= self.progress.executed() {
            return match block.own_certificate() {
                Some(own) => self.on_block_certificate(own.clone(), out),
                None => Verdict::Ignored(Ignored::Duplicate),
            };
        }
        let ahead = self.progress.executed().plus(2 * limits::FETCH_BLOCKS as u64);
        let digest = block.header.batch_digest;
        let Some(slot) = self.slot_mut(seq).filter(|_| seq <= ahead) else {
            return Verdict::Ignored(Ignored::TooFarAhead);
        };
        if slot.committed.is_some() {
            let _ = self.contradicts_committed(seq, digest, out);
            return Verdict::Ignored(Ignored::Duplicate);
        }
        if let Some(batch) = &block.batch {
            slot.batches.insert(digest, batch.clone());
            slot.recorded_batches.insert(digest);
        }
        slot.block = Some(block.clone());
        slot.committed = Some(digest);
        out.record(quorate_types::Record::Block(std::sync::Arc::new(block.to_certified_block())));
        self.peers.fetch.brought = Some(block.batch.as_ref().map_or(0, |batch| batch.batch().size()));
        Verdict::Accepted
    }
}
