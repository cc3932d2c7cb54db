//! How a primary collects requests into batches and proposes them (N1, K6).

use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::slot::PrePrepare;
use crate::timers::Timer;
use quorate_crypto::{HashedBatch, Signer};
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{LedgerTime, Message, Monotonic, Now, Proposal, Seq, Statement};
use std::sync::Arc;
use std::time::Duration;

/// A batch is small if it has at most `gather_requests / SMALL_BLOCK_DIVISOR` requests. If the last
/// batch was small and all proposals have committed, the primary proposes the next batch at once
/// (N1).
const SMALL_BLOCK_DIVISOR: usize = 32;

/// How long a primary waits for more requests before it proposes (N1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BatchTimer {
    /// Whether the primary has collected requests for long enough.
    over: bool,
    /// When the primary started collecting requests, and how many were waiting at the last check.
    since: Option<(Monotonic, usize)>,
    /// The number of requests in the primary's last proposal.
    last: usize,
    /// The slot whose commit latency is being measured, and when it was proposed.
    timed: Option<(Seq, Monotonic)>,
    /// The smoothed time from proposal to commit.
    commit_time: Duration,
}

impl BatchTimer {
    fn proposed(&mut self, seq: Seq, requests: usize, now: Monotonic) {
        self.over = false;
        self.since = None;
        self.last = requests;
        self.timed = self.timed.or(Some((seq, now)));
    }

    /// Updates `commit_time` once the proposal in `timed` has committed. `seq` is the slot up to
    /// which everything has committed.
    fn note_committed(&mut self, seq: Seq, now: Monotonic) {
        if let Some((_, at)) = self.timed.take_if(|(timed, _)| *timed <= seq) {
            self.commit_time = (self.commit_time * 3 + now.since(at)) / 4;
        }
    }
}

impl<S: Signer> Replica<S> {
    /// N1: proposes batches while enough requests are waiting. The ledger parameter `depth` limits
    /// the number of uncommitted proposals.
    ///
    /// A large block needs no more votes or syncs than a small one, so large blocks are cheaper per
    /// request. A busy primary therefore waits to collect requests, whereas an idle primary
    /// proposes even a single request at once.
    pub(crate) fn propose(&mut self, now: Now, out: &mut Outbox) {
        self.batch_timer.note_committed(self.progress.committed(), now.monotonic);
        // Skip the slots that are already committed. This replica may have received them as
        // certified blocks from a later view, before receiving that view's NEW-VIEW.
        self.next_proposal = self.next_proposal.max(self.progress.committed().next());
        if self.is_primary()
            && self.view.is_active()
            && self.next_proposal > self.window_end()
            && self.pool.has_ready()
        {
            hit("the window is full");
        }
        while self.may_propose() && self.has_more_to_propose() && self.has_enough_for_a_block() {
            let seq = self.next_proposal;
            let parameters = &self.config.parameters;
            let most = parameters.block_max_transactions as usize;
            let transactions = self.pool.cut_batch(seq, most, parameters.block_max_bytes as usize);
            if transactions.is_empty() {
                return;
            }
            self.batch_timer.proposed(seq, transactions.len(), now.monotonic);
            self.propose_batch(HashedBatch::of(LedgerTime(now.wall.0), transactions), out);
            self.timers.cancel(Timer::Gather);
        }
        if self.may_propose() && self.has_more_to_propose() && !self.timers.is_set(Timer::Gather) {
            self.batch_timer.since = Some((now.monotonic, self.pool.count_within_share()));
            self.timers.set(Timer::Gather, now.monotonic.plus(self.gather_quiet()));
        }
    }

    /// Whether the primary may propose some of the waiting requests now. Each sender has a fair
    /// share of a batch. Requests beyond that share start a new batch only after all earlier
    /// proposals have committed. This keeps one busy sender from delaying the others (C5).
    fn has_more_to_propose(&self) -> bool {
        self.pool.count_within_share() > 0 || (self.pool.has_ready() && self.uncommitted_proposals() == 0)
    }

    /// Whether enough requests are waiting to justify a new block. With up to one uncommitted
    /// block, `gather_requests` requests are enough. Each further uncommitted block multiplies the
    /// required number by four.
    fn has_enough_for_a_block(&self) -> bool {
        let enough = self.config.tuning.gather_requests;
        let under_way = self.uncommitted_proposals();
        if under_way == 0 && self.batch_timer.last <= enough / SMALL_BLOCK_DIVISOR {
            return true;
        }
        let times = 4_usize.saturating_pow(u32::try_from(under_way.saturating_sub(1)).unwrap_or(u32::MAX));
        let most = self.config.parameters.block_max_transactions as usize;
        self.batch_timer.over || self.pool.count_within_share() >= enough.saturating_mul(times).min(most)
    }

    /// Keeps collecting requests as long as more arrive, up to a time limit. The limit is twice the
    /// time that a proposal takes to commit, clamped to the bounds in [`Tuning`](crate::Tuning).
    pub(crate) fn on_gather_timer(&mut self, now: Now) {
        let longest = self.batch_timer.commit_time * 2;
        let longest = longest.clamp(self.config.tuning.gather_least, self.config.tuning.gather_most);
        let waiting = self.pool.count_within_share();
        match self.batch_timer.since {
            Some((since, before)) if waiting > before && now.monotonic.since(since) < longest => {
                self.batch_timer.since = Some((since, waiting));
                self.timers.set(Timer::Gather, now.monotonic.plus(self.gather_quiet()));
            }
            _ => self.batch_timer.over = true,
        }
    }

    /// If no request arrives for this long, the primary stops collecting and proposes.
    fn gather_quiet(&self) -> Duration {
        let tuning = &self.config.tuning;
        (self.batch_timer.commit_time / 4).clamp(tuning.gather_quiet, tuning.gather_most)
    }

    fn may_propose(&self) -> bool {
        self.is_primary()
            && self.view.is_active()
            && self.can_vote()
            && !self.catching_up
            && self.next_proposal <= self.window_end()
            && self.uncommitted_proposals() < self.config.parameters.depth
            && (mutant(Mutant::KeepPrimaryAfterRestart)
                || !self.safety.abstains(self.view.number(), self.next_proposal))
    }

    /// The number of proposals that are not committed yet.
    fn uncommitted_proposals(&self) -> u64 {
        let first = self.progress.committed().next();
        let uncommitted = self
            .slots
            .range(first..self.next_proposal.max(first))
            .filter(|(_, slot)| slot.committed.is_none());
        uncommitted.count() as u64
    }

    /// N1: proposes a batch. The PRE-PREPARE is the primary's vote, so the primary sends no
    /// PREPARE.
    fn propose_batch(&mut self, batch: HashedBatch, out: &mut Outbox) {
        let (seq, view, digest) = (self.next_proposal, self.view.number(), batch.digest());
        let batch = Arc::new(batch);
        self.next_proposal = seq.next();
        let pre_prepare = self.safety.sign(Statement::PrePrepare { view, seq, digest }, out);
        let signature = pre_prepare.signature;
        let Some(slot) = self.slot_mut(seq) else { return };
        slot.pre_prepares = vec![PrePrepare { view, digest, signature }];
        slot.batches.insert(digest, batch.clone());
        self.record_proposal(seq, digest, &batch, out);
        out.broadcast_early(Message::Proposal(Proposal { pre_prepare, batch: batch.batch().clone() }));
        self.advance(seq, out);
    }

    /// K6: an idle primary proposes an empty batch when the state needs a block, for example to
    /// expire keys.
    pub(crate) fn on_tick(&mut self, now: Now, out: &mut Outbox) {
        let due = self.obligation.is_some_and(|time| self.is_due(time, now));
        let idle = self.next_proposal == self.progress.executed().next();
        if due && idle && self.may_propose() && !self.pool.has_ready() {
            self.propose_batch(HashedBatch::of(LedgerTime(now.wall.0), Vec::new()), out);
        }
    }

    /// Whether this replica's clock or the last block's timestamp has reached `time`. The timestamp
    /// can be ahead of the clock (N11).
    pub(crate) fn is_due(&self, time: LedgerTime, now: Now) -> bool {
        time <= self.progress.ledger_time().max(LedgerTime(now.wall.0))
    }

    /// V7: sets where new proposals begin after a NEW-VIEW. `last` is the last slot that the
    /// NEW-VIEW re-proposes.
    pub(crate) fn continue_after(&mut self, last: Seq) {
        self.batch_timer = BatchTimer::default();
        self.next_proposal = last.max(self.progress.stable_checkpoint()).next();
        if mutant(Mutant::SkipFirstSlot) {
            self.next_proposal = self.next_proposal.next();
        }
    }
}
