//! Limits how long a primary may take to propose a request that a backup has handed over (V12).
//!
//! A busy primary must take the request at its member's turn. One without an excuse has a short limit: a multiple of the
//! measured time from proposal to commit.
//!
//! Faulty members could try to raise the limit by slowing commits down. Withholding votes does not
//! work, because the correct members form a quorum on their own. Nor does withholding a proposal
//! from a member, because f + 1 other members relay it to that member. As a result, at most f
//! correct members see slower commits and raise their limit. Prime (Amir et al., DSN'08) and
//! Aardvark (Clement et al., NSDI'09) set similar time limits for the primary.

use crate::normal::slot::Slot;
use crate::normal::weight::{Weight, crossing_time};
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::timers::Timer;
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{Monotonic, Now, Seq, Suspicion, TransactionId, View};
use std::time::Duration;

/// The primary's time limit is 8 times the smoothed commit latency or 4 times the worst recent
/// latency, whichever is longer.
const SMOOTHED_FACTOR: u32 = 8;
const WORST_FACTOR: u32 = 4;
/// How many commits must be measured before the primary's time limit applies. The number is small,
/// so that a primary that is slow from the start is caught early.
const MIN_SAMPLES: u32 = 2;
const MAX_DOUBLINGS: u32 = 6;

/// A clock that runs only while the primary could be at fault.
#[derive(Clone, Copy, Debug, Default)]
struct Stopwatch {
    counted: Duration,
    since: Monotonic,
    /// When the watch stops, unless it is set again.
    until: Monotonic,
}

impl Stopwatch {
    fn read(&self, now: Monotonic) -> Duration {
        self.counted + now.min(self.until).since(self.since)
    }

    fn run(&mut self, now: Monotonic, since: Monotonic, until: Monotonic) {
        *self = Self { counted: self.read(now), since: since.max(now), until };
    }

    /// When the watch shows `reading`. `None` if it stops before that.
    fn reaches(&self, reading: Duration) -> Option<Monotonic> {
        if reading <= self.counted {
            return Some(Monotonic::default());
        }
        Some(self.since.plus(reading - self.counted)).filter(|at| *at <= self.until)
    }
}

/// What the stopwatch of a primary without an excuse showed when a wait began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Readings {
    idle: Duration,
}

crate::measured::alike!(Readings);

impl Readings {
    /// The readings for a request that may take `crossing` to reach the primary.
    pub(crate) fn after(self, crossing: Duration) -> Self {
        Self { idle: self.idle + crossing }
    }
}

/// The first request of the lane, which a busy primary must order at this member's next turn.
#[derive(Clone, Copy, Debug)]
struct Turn {
    of: (View, TransactionId),
    /// The reading of `owed` by which the primary has the request.
    arrived: Duration,
    /// The last slot that can take it.
    last: Seq,
}

/// The measured commit latencies, and how long the primary has let work wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct Turnaround {
    /// The accepted proposal whose commit latency is being measured.
    timed: Option<(View, Seq, Monotonic)>,
    samples: u32,
    smoothed: Duration,
    /// The worst recent commit latency. The value decays by 1/16 with each new sample, but never
    /// below that sample.
    worst: Duration,
    /// The limit doubles whenever a view ends because the primary was slow. Otherwise heavy load on all
    /// replicas could cause one view change after another.
    doublings: u32,
    /// Runs while the primary has no excuse.
    idle: Stopwatch,
    /// Earlier readings of `idle` do not count, because the primary was busy or disconnected since.
    idle_from: Duration,
    /// Runs whatever the excuse, unless this replica lags or the window is full.
    owed: Stopwatch,
    /// The block that this replica executes, and since when.
    executing: Option<(Seq, Monotonic)>,
    turn: Option<Turn>,
    /// The reason to suspect the primary, while work waits beyond its limit.
    pub(crate) overdue: Option<Suspicion>,
}

crate::measured::alike!(Turnaround);

impl Turnaround {
    fn sample(&mut self, took: Duration) {
        self.smoothed = if self.samples == 0 { took } else { (self.smoothed * 7 + took) / 8 };
        self.worst = took.max(self.worst * 15 / 16);
        self.samples = self.samples.saturating_add(1);
    }

    /// How long an idle primary may take to propose. `None` if too few commits have been measured, or if
    /// the view timeout is shorter.
    fn limit(&self, least: Duration, timeout: Duration) -> Option<Duration> {
        let once = (self.smoothed * SMOOTHED_FACTOR).max(self.worst * WORST_FACTOR).max(least);
        let measured = once.saturating_mul(1 << self.doublings);
        (self.samples >= MIN_SAMPLES && measured < timeout && !mutant(Mutant::TolerateSlowPrimary))
            .then_some(measured)
    }

    /// Doubles the primary's time limit. Called when this replica leaves a view while suspecting
    /// the primary of being slow.
    pub(crate) fn double_limit(&mut self) {
        self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
    }

    /// Halves the primary's time limit. Called when the primary has served many requests without
    /// being suspected (V6).
    pub(crate) fn halve_limit(&mut self) {
        self.doublings = self.doublings.saturating_sub(1);
    }

    pub(crate) fn readings(&self, now: Monotonic) -> Readings {
        Readings { idle: self.idle.read(now) }
    }

    /// Notes that the lane is sent again on a new connection.
    pub(crate) fn resent(&mut self, now: Monotonic, crossing: Duration) {
        self.turn = None;
        self.forgive(now, crossing);
    }

    /// Gives the primary its short limit anew, after `crossing`.
    fn forgive(&mut self, now: Monotonic, crossing: Duration) {
        self.idle_from = self.idle_from.max(self.idle.read(now) + crossing);
    }

    /// Only for mutants.
    pub(crate) fn restart_watches(&mut self) {
        (self.idle, self.owed) = Default::default();
    }
}

impl<S: Signer> Replica<S> {
    /// V12: starts to measure the time from an accepted proposal to its commit, for one proposal at
    /// a time. A proposal is not timed if a quorum of COMMITs arrived before it. That proposal
    /// would seem to commit instantly, which would make the measured latency too low.
    pub(crate) fn time_commit(&mut self, seq: Seq, now: Now) {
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

    /// V12: suspects the primary while work is overdue, and sets the timer for when it will be.
    pub(crate) fn update_order_timer(&mut self, now: Now, out: &mut Outbox) {
        self.note_timed_commit(now);
        self.set_watches(now.monotonic);
        self.watch_turn(now.monotonic);
        let due = self.first_due();
        let overdue = due.filter(|(at, _)| *at <= now.monotonic).map(|(_, suspicion)| suspicion);
        let before = std::mem::replace(&mut self.turnaround.overdue, overdue);
        self.timers.cancel(Timer::Order);
        if let Some(suspicion) = overdue {
            if before.is_none() && suspicion == Suspicion::Slow {
                hit("a primary orders too slowly");
            }
            return self.suspect(suspicion, out);
        }
        if self.view.suspicion() == Some(Suspicion::Slow)
            || (before.is_some() && self.view.suspicion() == before)
        {
            self.withdraw_suspicion(out);
        }
        if let Some((at, _)) = due {
            self.timers.set(Timer::Order, at);
        }
    }

    fn set_watches(&mut self, now: Monotonic) {
        const FOR_EVER: Monotonic = Monotonic(u64::MAX);
        let (executed, committed) = (self.progress.executed(), self.progress.committed());
        let is_proposed = |slot: &Slot| slot.committed.is_some() || !slot.pre_prepares.is_empty();
        let (mut open, mut lowest) = (0, None);
        for (seq, slot) in self.slots.range(committed.next()..).filter(|(_, slot)| is_proposed(slot)) {
            open += u64::from(slot.committed.is_none());
            lowest = lowest.or(Some(*seq));
        }
        let is_timed = self.may_time_primary();
        let arrival = self.arrival_due().unwrap_or(now);
        // The request may be in a proposal that was lost. V10 times that slot.
        let skips = lowest > Some(committed.next()) && self.announced() <= committed;
        let is_busy = !self.pool.flow.pace.under_way().is_below(Weight::FLOOR);
        // A block that this replica has yet to execute may make a request void, or end the epoch.
        let is_excused = is_busy || skips || open >= self.config.parameters.depth || executed < committed;
        let (horizon, is_full) = (self.horizon(), self.window_waits());

        let watches = &mut self.turnaround;
        watches.executing = watches
            .executing
            .filter(|(seq, _)| *seq > executed)
            .or((executed < committed).then_some((executed.next(), now)));
        watches.idle.run(now, arrival, if is_timed && !is_excused { FOR_EVER } else { now });
        let until = watches.executing.map_or(FOR_EVER, |(_, since)| since.plus(horizon));
        watches.owed.run(now, now, if is_timed { until } else { now });
        if is_busy {
            watches.forgive(now, Duration::ZERO);
        }
        if is_full && mutant(Mutant::FullWindowRestartsTimer) {
            watches.restart_watches();
        }
    }

    /// V12: counts the batches that the other members may get before the first request of the lane.
    fn watch_turn(&mut self, now: Monotonic) {
        let (owed, timeout) = (self.turnaround.owed.read(now), self.view.timeout());
        self.turnaround.turn = self.pool.lane().next().filter(|_| !self.is_primary()).map(|(request, _)| {
            let of = (self.view.number(), request.id());
            let known = self.turnaround.turn.filter(|turn| turn.of == of);
            known.filter(|turn| owed > turn.arrived).unwrap_or_else(|| {
                let (weight, parameters) = (self.pool.weigh(request), &self.config.parameters);
                let crossing = crossing_time(weight.bytes + self.stray_bytes(), timeout);
                let before = parameters.depth + u64::from(self.n()) * (1 + weight.batches(parameters));
                Turn {
                    of,
                    arrived: known.map_or(owed + crossing + timeout / 2, |turn| turn.arrived),
                    last: self.highest_proposed().max(self.attestations.agreed).plus(before),
                }
            })
        });
    }

    /// The readings since which the oldest request of the lane waits.
    fn lane_since(&self) -> Option<Readings> {
        let (_, handed) = self.pool.lane().next()?;
        Some(Readings { idle: handed.idle.max(self.turnaround.idle_from) })
    }

    /// When the first work is overdue, and what this replica then suspects.
    fn first_due(&self) -> Option<(Monotonic, Suspicion)> {
        let (watches, tuning, timeout) = (&self.turnaround, &self.config.tuning, self.view.timeout());
        let limit = watches.limit(tuning.order_least, timeout).filter(|_| !self.is_primary());
        let lane = self.lane_since();
        let idle = |limit: Duration| watches.idle.reaches(lane?.idle + limit);
        let missed = watches.turn.filter(|turn| turn.last < self.progress.executed());
        let all = [
            (
                missed.and_then(|turn| watches.owed.reaches(turn.arrived + timeout / 2)),
                Suspicion::RequestTimeout,
            ),
            (limit.and_then(idle), Suspicion::Slow),
            (idle(timeout), Suspicion::RequestTimeout),
        ];
        let due = all.into_iter().filter_map(|(at, suspicion)| Some((at?, suspicion)));
        due.min_by_key(|(at, _)| *at).filter(|_| self.view.is_active() && !self.role.is_pair())
    }

    /// C7: whether the lane has waited so long that its requests may be lost.
    pub(crate) fn lane_is_late(&self, now: Monotonic) -> bool {
        let now = self.turnaround.readings(now);
        self.lane_since().is_some_and(|since| now.idle >= since.idle + self.config.tuning.forward)
    }
}

#[cfg(test)]
mod tests;
