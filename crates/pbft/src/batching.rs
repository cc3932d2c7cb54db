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

/// Up to `gather_requests / FEW_DIVISOR` requests count as few. A primary that expects few
/// requests, and last proposed few, proposes once all its proposals have committed (N1).
const FEW_DIVISOR: usize = 64;
/// The waiting requests are stragglers if they are fewer than the expected ones divided by this.
const STRAGGLER_DIVISOR: usize = 8;

/// How long a primary waits for more requests before it proposes (N1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BatchTimer {
    /// Whether the primary has collected requests for long enough.
    over: bool,
    /// When the primary started collecting requests, and how many were waiting at the last check.
    since: Option<(Monotonic, usize)>,
    /// The number of requests in the primary's last proposal.
    last: usize,
    /// When the primary made its last proposal.
    last_at: Monotonic,
    /// Whether the last proposal left requests waiting, apart from those of greedy senders.
    was_full: bool,
    /// How many requests the pool held when each of the last blocks was executed, oldest first.
    /// Requests of greedy senders do not count.
    pool_sizes: [usize; 4],
    /// Whether a block was executed since the last check of the pool.
    executed: bool,
    /// The slot whose commit latency is being measured, and when it was proposed.
    timed: Option<(Seq, Monotonic)>,
    /// The smoothed time from proposal to commit.
    commit_time: Duration,
}

impl BatchTimer {
    /// Notes that a block was executed. `requests` is the size of the pool with that block's
    /// requests still in it.
    pub(crate) fn note_executed(&mut self, requests: usize) {
        self.pool_sizes[0] = requests;
        self.pool_sizes.rotate_left(1);
        self.executed = true;
    }

    /// How many requests the primary expects for its next batch. Most clients send their next
    /// request when they get an answer, so the pool usually fills up to its recent size again.
    /// After a full batch, the primary expects no more requests than that batch had room for.
    fn expected(&self) -> usize {
        let recent = self.pool_sizes.into_iter().fold(0, usize::max);
        if self.was_full { recent.min(self.last) } else { recent }
    }

    fn proposed(&mut self, seq: Seq, requests: usize, now: Monotonic) {
        self.over = false;
        self.since = None;
        (self.last, self.last_at) = (requests, now);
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
            self.batch_timer.was_full = self.pool.count_within_share() > 0;
            self.propose_batch(HashedBatch::of(LedgerTime(now.wall.0), transactions), out);
            self.timers.cancel(Timer::Gather);
        }
        if self.may_propose() && self.has_more_to_propose() && !self.timers.is_set(Timer::Gather) {
            self.batch_timer.since = Some((now.monotonic, self.pool.count_within_share()));
            self.batch_timer.executed = false;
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
    /// block, `gather_requests` requests are enough. A primary that expects many requests needs no
    /// more than it expects. Each further uncommitted block multiplies `gather_requests` by four.
    fn has_enough_for_a_block(&self) -> bool {
        let enough = self.config.tuning.gather_requests;
        let under_way = self.uncommitted_proposals();
        let wanted = match under_way {
            0 | 1 if self.expects_many() => enough.min(self.batch_timer.expected()),
            0 if self.batch_timer.last <= enough / FEW_DIVISOR => return true,
            _ => {
                let further = u32::try_from(under_way.saturating_sub(1)).unwrap_or(u32::MAX);
                enough.saturating_mul(4_usize.saturating_pow(further))
            }
        };
        let most = self.config.parameters.block_max_transactions as usize;
        self.batch_timer.over || self.pool.count_within_share() >= wanted.min(most)
    }

    fn expects_many(&self) -> bool {
        self.batch_timer.expected() > self.config.tuning.gather_requests / FEW_DIVISOR
    }

    /// Keeps collecting requests as long as more arrive, up to a time limit. The limit is twice the
    /// time that a proposal takes to commit, clamped to the bounds in [`Tuning`](crate::Tuning).
    ///
    /// A busy primary also waits until the clients of earlier blocks have their answers. The time
    /// limit does not begin while the primary [holds requests back](Self::holds_back).
    pub(crate) fn on_gather_timer(&mut self, now: Now) {
        let longest = self.batch_timer.commit_time * 2;
        let longest = longest.clamp(self.config.tuning.gather_least, self.config.tuning.gather_most);
        let waiting = self.pool.count_within_share();
        let is_answering = std::mem::take(&mut self.batch_timer.executed)
            || self.progress.executed().next() < self.next_proposal;
        let may_await_clients = self.may_await_clients(now);
        let since = match self.batch_timer.since {
            _ if may_await_clients && self.holds_back(now, is_answering) => Some(now.monotonic),
            Some((since, before)) if waiting > before || (may_await_clients && is_answering) => Some(since),
            _ => None,
        };
        match since.filter(|since| now.monotonic.since(*since) < longest) {
            Some(since) => {
                self.batch_timer.since = Some((since, waiting));
                self.timers.set(Timer::Gather, now.monotonic.plus(self.gather_quiet()));
            }
            None => self.batch_timer.over = true,
        }
    }

    /// Whether the primary may wait for clients that have not sent yet. It must not if a request
    /// has already waited long, since backups would suspect the primary (V12).
    fn may_await_clients(&self, now: Now) -> bool {
        let is_recent = |(_, since)| now.monotonic.since(since) < self.config.tuning.gather_most * 2;
        self.expects_many() && !self.batch_timer.was_full && self.pool.oldest_ready().is_some_and(is_recent)
    }

    /// Whether to hold the waiting requests back for the next large block. Otherwise stragglers and
    /// greedy senders (C5) would get a small block of their own in every round.
    fn holds_back(&self, now: Now, is_answering: bool) -> bool {
        let waiting = self.pool.count_within_share();
        let are_stragglers = is_answering && waiting * STRAGGLER_DIVISOR < self.batch_timer.expected();
        (are_stragglers || waiting == 0)
            && now.monotonic.since(self.batch_timer.last_at) < self.config.tuning.gather_most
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

#[cfg(test)]
mod tests;
