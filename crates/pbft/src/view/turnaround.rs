//! Limits how long a primary may take to propose a request that a backup has received (V12).
//!
//! The request timer alone would let a primary delay every request until just before the timer
//! expires. So this file sets a shorter limit: a multiple of the measured time from proposal to
//! commit.
//!
//! Faulty members could try to raise the limit by slowing commits down. Withholding votes does not
//! work, because the correct members form a quorum on their own. Nor does withholding a proposal
//! from a member, because f + 1 other members relay it to that member. As a result, at most f
//! correct members see slower commits and raise their limit. Prime (Amir et al., DSN'08) and
//! Aardvark (Clement et al., NSDI'09) set similar time limits for the primary.

use crate::normal::slot::Slot;
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{Monotonic, Now, Seq, Suspicion, TransactionId, View};
use std::collections::VecDeque;
use std::time::Duration;

/// The primary's time limit is 8 times the smoothed commit latency or 4 times the worst recent
/// latency, whichever is longer.
const SMOOTHED_FACTOR: u32 = 8;
const WORST_FACTOR: u32 = 4;
/// A proposal with at least this many transactions indicates that the primary has a backlog. A busy
/// primary gets more time: each such proposal adds one to the multiplier of its time limit.
const BUSY_BATCH_TRANSACTIONS: usize = 32;
/// A proposal with at least [`BUSY_BATCH_TRANSACTIONS`] transactions extends the primary's time
/// limit. At most this many such proposals are counted.
const MAX_BUSY_BATCHES: usize = 64;
/// How many commits must be measured before the primary's time limit applies. The number is small,
/// so that a primary that is slow from the start is caught early.
const MIN_SAMPLES: u32 = 2;
/// The largest value of [`Turnaround::multiplier`].
const MAX_MULTIPLIER: u32 = 64;

/// The measured commit latencies and the state of the order timer. The order timer expires when the
/// primary takes too long to propose pending work.
#[derive(Clone, Debug)]
pub(crate) struct Turnaround {
    /// The accepted proposal whose commit latency is being measured.
    timed: Option<(View, Seq, Monotonic)>,
    samples: u32,
    smoothed: Duration,
    /// The worst recent commit latency. The value decays by 1/16 with each new sample, but never
    /// below that sample.
    worst: Duration,
    /// When this replica accepted each recent proposal that had at least `BUSY_BATCH_TRANSACTIONS`
    /// transactions.
    busy: VecDeque<Monotonic>,
    /// The primary's time limit is multiplied by the sum of this value and the number of recent
    /// proposals in `busy`. This value doubles whenever a view ends because the primary was slow.
    /// Without the doubling, heavy load on all replicas could cause one view change after another.
    multiplier: u32,
    /// The time since which the primary has continuously had work that it could propose. `None`
    /// while it has no such work.
    open_since: Option<Monotonic>,
    /// What the order timer was set for: the view, the work that the primary must propose, and when
    /// the wait began. If the view or the work has changed when the timer fires, the timeout is
    /// ignored.
    bound_to: Option<(View, Unordered, Monotonic)>,
    /// Whether the work in `bound_to` has waited for longer than the limit.
    pub(crate) overdue: bool,
}

/// Work that the primary has yet to propose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Unordered {
    /// The oldest request that this replica has not yet seen in an accepted proposal.
    Request(TransactionId),
    /// A slot that the primary skipped. No slot above it can be executed.
    Slot(Seq),
}

crate::measured::alike!(Turnaround);

impl Default for Turnaround {
    fn default() -> Self {
        Self {
            timed: None,
            samples: 0,
            smoothed: Duration::ZERO,
            worst: Duration::ZERO,
            busy: VecDeque::new(),
            multiplier: 1,
            open_since: None,
            bound_to: None,
            overdue: false,
        }
    }
}

impl Turnaround {
    fn sample(&mut self, took: Duration) {
        self.smoothed = if self.samples == 0 { took } else { (self.smoothed * 7 + took) / 8 };
        self.worst = took.max(self.worst * 15 / 16);
        self.samples = self.samples.saturating_add(1);
    }

    /// The primary's time limit: how long it may take to propose pending work. Returns `None` if
    /// too few commits have been measured, or if the request timer would expire sooner.
    fn limit(&self, since: Monotonic, least: Duration, timeout: Duration) -> Option<Duration> {
        let busy = self.busy.iter().filter(|at| **at >= since).count();
        let rounds = self.multiplier.saturating_add(u32::try_from(busy).unwrap_or(u32::MAX));
        let once = (self.smoothed * SMOOTHED_FACTOR).max(self.worst * WORST_FACTOR).max(least);
        let measured = once.saturating_mul(rounds);
        (self.samples >= MIN_SAMPLES && measured < timeout).then_some(measured)
    }

    /// Doubles the primary's time limit. Called when this replica leaves a view while suspecting
    /// the primary of being slow.
    pub(crate) fn double_limit(&mut self) {
        self.multiplier = (self.multiplier * 2).min(MAX_MULTIPLIER);
    }

    /// Halves the primary's time limit. Called when the primary has served many requests without
    /// being suspected (V6).
    pub(crate) fn halve_limit(&mut self) {
        self.multiplier = (self.multiplier / 2).max(1);
    }
}

impl<S: Signer> Replica<S> {
    /// V12: starts to measure the time from an accepted proposal to its commit, for one proposal at
    /// a time. A proposal is not timed if a quorum of COMMITs arrived before it. That proposal
    /// would seem to commit instantly, which would make the measured latency too low.
    pub(crate) fn time_commit(&mut self, seq: Seq, transactions: usize, now: Now) {
        if transactions >= BUSY_BATCH_TRANSACTIONS {
            self.turnaround.busy.push_back(now.monotonic);
            if self.turnaround.busy.len() > MAX_BUSY_BATCHES {
                self.turnaround.busy.pop_front();
            }
        }
        let (epoch, strong) = (self.epoch(), self.quorums().strong());
        let has_quorum = |slot: &Slot| {
            slot.committed.is_some() || slot.build_commit_certificate(epoch, seq, strong).is_some()
        };
        if self.turnaround.timed.is_none() && !self.slots.get(&seq).is_some_and(has_quorum) {
            self.turnaround.timed = Some((self.view.number(), seq, now.monotonic));
        }
    }

    /// Adds a latency sample if the proposal being timed has committed.
    fn note_timed_commit(&mut self, now: Now) {
        let Some((view, seq, at)) = self.turnaround.timed else { return };
        let slot = self.slots.get(&seq);
        if seq <= self.progress.committed() || slot.is_some_and(|slot| slot.committed.is_some()) {
            self.turnaround.timed = None;
            // Take no sample if this replica learned of the commit by fetching the block, or if the
            // view has changed. In both cases the elapsed time would not show how long voting
            // takes.
            let by_votes = slot.is_some_and(|slot| slot.commit_certificate.is_some());
            if view == self.view.number() && self.view.is_active() && by_votes {
                self.turnaround.sample(now.monotonic.since(at));
            }
        } else if view != self.view.number() {
            self.turnaround.timed = None;
        }
    }

    /// V12: sets the order timer. It tracks either a slot that the primary has skipped, or the
    /// oldest request that the primary could already have proposed.
    pub(crate) fn update_order_timer(&mut self, now: Now, out: &mut Outbox) {
        self.note_timed_commit(now);
        let unordered = if self.may_expect_proposals() { self.unordered() } else { None };
        let open_since = self.turnaround.open_since.unwrap_or(now.monotonic);
        self.turnaround.open_since = unordered.and(Some(open_since));
        let bound_to = self.turnaround.bound_to;
        if unordered.map(|(what, _)| (self.view.number(), what))
            != bound_to.map(|(view, what, _)| (view, what))
        {
            self.turnaround.bound_to = unordered.map(|(what, held)| {
                let since = held.map_or(now.monotonic, |held| held.max(open_since));
                (self.view.number(), what, since)
            });
        }
        if self.turnaround.overdue && self.order_deadline().is_none_or(|at| at > now.monotonic) {
            self.turnaround.overdue = false;
            if self.view.suspicion() == Some(Suspicion::Slow) {
                self.withdraw_suspicion(out);
            }
        }
        // The primary's time limit depends on the measured commit latency, so any input that
        // commits a slot can move the deadline. Therefore set the timer again after every input.
        match self.order_deadline().filter(|_| !self.turnaround.overdue) {
            Some(at) => self.timers.set(Timer::Order, at),
            None => self.timers.cancel(Timer::Order),
        }
    }

    /// The deadline of the order timer: the time by which the primary must propose the waiting
    /// work.
    fn order_deadline(&self) -> Option<Monotonic> {
        let (_, what, since) = self.turnaround.bound_to?;
        let tuning = &self.config.tuning;
        // The primary may not have skipped the slot at all: the network may have lost the proposal.
        // So extend the deadline by the time that peers need to resend the proposal (R1).
        let repair = match what {
            Unordered::Request(_) => Duration::ZERO,
            Unordered::Slot(_) => tuning.stall + tuning.status_busy,
        };
        Some(since.plus(repair).plus(self.turnaround.limit(
            since,
            tuning.order_least,
            self.view.timeout(),
        )?))
    }

    /// V12: the order timer has expired. Suspects the primary, if it has let work wait for longer
    /// than the limit.
    pub(crate) fn on_order_timeout(&mut self, now: Now, out: &mut Outbox) -> Verdict {
        let unordered = if self.may_expect_proposals() { self.unordered() } else { None };
        let Some((view, what, since)) = self.turnaround.bound_to else {
            return Verdict::Ignored(Ignored::Stale);
        };
        if Some((view, what)) != unordered.map(|(what, _)| (self.view.number(), what)) {
            return Verdict::Ignored(Ignored::Stale);
        }
        match self.order_deadline() {
            // The limit has grown since the timer was set, so the timer must run for longer.
            Some(later) if later > now.monotonic => self.timers.set(Timer::Order, later),
            Some(_) if self.excuses(what, since, now) => {
                self.turnaround.bound_to = Some((view, what, now.monotonic));
            }
            Some(_) if !mutant(Mutant::TolerateSlowPrimary) => {
                hit("a primary orders too slowly");
                self.turnaround.overdue = true;
                self.suspect(Suspicion::Slow, out);
                self.forward_unordered(now, out);
            }
            _ => {}
        }
        Verdict::Accepted
    }

    /// Whether the primary is not to blame for the delay of `what`. This is the case for a request
    /// that merely waits behind many other requests from the same client.
    fn excuses(&mut self, what: Unordered, since: Monotonic, now: Now) -> bool {
        match what {
            Unordered::Request(id) => self.pool.excuse(&id, now.monotonic, now.monotonic.since(since)),
            Unordered::Slot(_) => false,
        }
    }

    /// N1: whether a correct primary would propose now. A primary may have at most `depth` (a
    /// genesis parameter) uncommitted proposals, and must pause while it has that many.
    fn may_expect_proposals(&self) -> bool {
        if self.is_primary() || !self.may_time_primary() {
            return false;
        }
        let uncommitted = self.slots.range(self.progress.committed().next()..).filter(|(_, slot)| {
            slot.committed.is_none()
                && slot.pre_prepares.iter().any(|proposed| proposed.view == self.view.number())
        });
        let depth = usize::try_from(self.config.parameters.depth).unwrap_or(usize::MAX);
        uncommitted.take(depth).count() < depth
    }

    /// Returns what the primary has yet to propose: a slot that it skipped, or else the oldest
    /// ready request. For a request, also returns the time at which this replica received the
    /// request.
    fn unordered(&self) -> Option<(Unordered, Option<Monotonic>)> {
        let next = self.progress.committed().next();
        let has_proposal = |slot: &Slot| slot.committed.is_some() || !slot.pre_prepares.is_empty();
        let skipped = !self.slots.get(&next).is_some_and(has_proposal)
            && self.slots.range(next.next()..).any(|(_, slot)| has_proposal(slot));
        if skipped {
            return Some((Unordered::Slot(next), None));
        }
        let (id, since) = self.pool.oldest_ready()?;
        Some((Unordered::Request(id), Some(since)))
    }
}

#[cfg(test)]
mod tests;
