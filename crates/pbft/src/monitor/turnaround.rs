//! Limits how long a primary may take to propose a request that a backup has forwarded (V12).
//!
//! A busy primary serves the members in turn, and must propose the request at that backup's next turn. A
//! primary that is not busy, and has no other excuse, gets a short limit: a multiple of the measured time
//! from proposal to commit.
//!
//! Faulty members could try to raise the limit by slowing commits down. Withholding votes does not
//! work, because the correct members form a quorum on their own. Nor does withholding a proposal
//! from a member, because f + 1 other members relay it to that member. As a result, at most f
//! correct members see slower commits and raise their limit. Prime (Amir et al., DSN'08) and
//! Aardvark (Clement et al., NSDI'09) set similar time limits for the primary.

use super::Monitor;
use crate::facts::Facts;
use crate::flow::Flow;
use crate::flow::weight::{Weight, crossing_time};
use crate::normal::slot::Slot;
use quorate_types::probes::hit;
use quorate_types::{Monotonic, Now, Seq, Suspicion, TransactionId, View};
use std::time::Duration;

/// The primary's time limit is at least this many times the smoothed commit latency. So the limit follows the
/// speed of the links and the members.
const SMOOTHED_FACTOR: u32 = 8;
/// The limit is also at least this many times the worst recent commit latency, to allow for latencies that
/// vary.
const WORST_FACTOR: u32 = 4;
/// How many commits must be measured before the primary's time limit applies. The number is small,
/// so that a primary that is slow from the start is caught early.
const MIN_SAMPLES: u32 = 2;
/// How often the limit can double. Each doubling takes a run of good blocks to undo (V6), and the view
/// timeout caps the limit anyway.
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

/// The oldest forwarded request, which a busy primary must order at this member's next turn.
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
pub(super) struct Turnaround {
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
    /// Runs whatever the excuse, unless this replica lags or the window of slots is full.
    owed: Stopwatch,
    /// The block that this replica executes, and since when.
    executing: Option<(Seq, Monotonic)>,
    turn: Option<Turn>,
    overdue: Option<Suspicion>,
}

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
        (self.samples >= MIN_SAMPLES && measured < timeout).then_some(measured)
    }

    /// Gives the primary its short limit anew, after `crossing`.
    fn forgive(&mut self, now: Monotonic, crossing: Duration) {
        self.idle_from = self.idle_from.max(self.idle.read(now) + crossing);
    }
}

impl Monitor {
    /// Doubles the primary's time limit. Called when this replica leaves a view while suspecting
    /// the primary of being slow.
    pub(crate) fn double_limit(&mut self) {
        self.turnaround.doublings = (self.turnaround.doublings + 1).min(MAX_DOUBLINGS);
    }

    /// Halves the primary's time limit. Called when the primary has served many requests without
    /// being suspected (V6).
    pub(crate) fn halve_limit(&mut self) {
        self.turnaround.doublings = self.turnaround.doublings.saturating_sub(1);
    }

    /// Notes that the forwarded requests are sent again on a new connection.
    pub(crate) fn resent(&mut self, now: Monotonic, crossing: Duration) {
        self.turnaround.turn = None;
        self.turnaround.forgive(now, crossing);
    }

    /// V12: starts to measure the time from an accepted proposal to its commit, for one proposal at
    /// a time. A proposal is not timed if a quorum of COMMITs arrived before it. That proposal
    /// would seem to commit instantly, which would make the measured latency too low.
    pub(crate) fn time_commit(&mut self, facts: &Facts<'_>, seq: Seq, now: Now) {
        let (epoch, strong) = (facts.config.members.epoch(), facts.config.members.quorums().strong());
        let has_quorum = |slot: &Slot| {
            slot.committed.is_some() || slot.build_commit_certificate(epoch, seq, strong).is_some()
        };
        if self.turnaround.timed.is_none() && !facts.slots.get(&seq).is_some_and(has_quorum) {
            self.turnaround.timed = Some((facts.view.number(), seq, now.monotonic));
        }
    }

    /// Adds a latency sample if the proposal being timed has committed.
    fn note_timed_commit(&mut self, facts: &Facts<'_>, now: Now) {
        let Some((view, seq, at)) = self.turnaround.timed else { return };
        let slot = facts.slots.get(&seq);
        if seq <= facts.progress.committed() || slot.is_some_and(|slot| slot.committed.is_some()) {
            self.turnaround.timed = None;
            // Take no sample if this replica learned of the commit by fetching the block, or if the
            // view has changed. In both cases the elapsed time would not show how long voting
            // takes.
            let by_votes = slot.is_some_and(|slot| slot.commit_certificate.is_some());
            if view == facts.view.number() && facts.view.is_active() && by_votes {
                self.turnaround.sample(now.monotonic.since(at));
            }
        } else if view != facts.view.number() {
            self.turnaround.timed = None;
        }
    }

    /// V12: finds out whether work is overdue. Otherwise returns when it will be. Runs after every input.
    pub(crate) fn judge_turnaround(&mut self, facts: &Facts<'_>, flow: &Flow, now: Now) -> Option<Monotonic> {
        self.note_timed_commit(facts, now);
        self.set_watches(facts, flow, now.monotonic);
        self.watch_turn(facts, flow, now.monotonic);
        let due = self.first_due(facts, flow);
        let overdue = due.filter(|(at, _)| *at <= now.monotonic).map(|(_, suspicion)| suspicion);
        if std::mem::replace(&mut self.turnaround.overdue, overdue).is_none()
            && overdue == Some(Suspicion::Slow)
        {
            hit("a primary orders too slowly");
        }
        due.map(|(at, _)| at).filter(|_| overdue.is_none())
    }

    /// The reason to suspect the primary, while work waits beyond its limit.
    pub(crate) fn overdue(&self) -> Option<Suspicion> {
        self.turnaround.overdue
    }

    /// For how long the primary has had no excuse. A request's wait counts from the reading at which it was
    /// forwarded.
    pub(crate) fn reading(&self, now: Monotonic) -> Duration {
        self.turnaround.idle.read(now)
    }

    fn set_watches(&mut self, facts: &Facts<'_>, flow: &Flow, now: Monotonic) {
        const FOR_EVER: Monotonic = Monotonic(u64::MAX);
        let (executed, committed) = (facts.progress.executed(), facts.progress.committed());
        let is_proposed = |slot: &Slot| slot.committed.is_some() || !slot.pre_prepares.is_empty();
        let (mut open, mut lowest) = (0, None);
        for (seq, slot) in facts.slots.range(committed.next()..).filter(|(_, slot)| is_proposed(slot)) {
            open += u64::from(slot.committed.is_none());
            lowest = lowest.or(Some(*seq));
        }
        let is_timed = self.may_time_primary(facts);
        let arrival = flow.arrival_due(facts).unwrap_or(now);
        // The request may be in a proposal that was lost. V10 times that slot.
        let skips = lowest > Some(committed.next()) && flow.announced(facts) <= committed;
        let is_busy = !flow.pool.proposed_weight().is_below(Weight::MIN_WINDOW);
        // A block that this replica has yet to execute may make a request void, or end the epoch.
        let is_excused = is_busy || skips || open >= facts.config.parameters.depth || executed < committed;
        let horizon = flow.horizon(facts);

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
    }

    /// V12: counts the batches that the other members may get before the oldest forwarded request.
    fn watch_turn(&mut self, facts: &Facts<'_>, flow: &Flow, now: Monotonic) {
        let (owed, timeout) = (self.turnaround.owed.read(now), facts.view.timeout());
        self.turnaround.turn =
            flow.pool.forwarded().next().filter(|_| !facts.is_primary()).map(|(request, _)| {
                let of = (facts.view.number(), request.id());
                let known = self.turnaround.turn.filter(|turn| turn.of == of);
                known.filter(|turn| owed > turn.arrived).unwrap_or_else(|| {
                    let (weight, parameters) = (flow.pool.weigh(request), &facts.config.parameters);
                    let crossing = crossing_time(weight.bytes + flow.stray_bytes(), timeout);
                    let before = parameters.depth + u64::from(facts.n()) * (1 + weight.batches(parameters));
                    Turn {
                        of,
                        arrived: known.map_or(owed + crossing + timeout / 2, |turn| turn.arrived),
                        last: facts.highest_proposed().max(facts.attestations.agreed).plus(before),
                    }
                })
            });
    }

    /// The reading since which the oldest forwarded request waits.
    fn forwarded_since(&self, flow: &Flow) -> Option<Duration> {
        let (_, forwarded) = flow.pool.forwarded().next()?;
        Some(forwarded.max(self.turnaround.idle_from))
    }

    /// When the first work is overdue, and what this replica then suspects.
    fn first_due(&self, facts: &Facts<'_>, flow: &Flow) -> Option<(Monotonic, Suspicion)> {
        let (watches, tuning, timeout) = (&self.turnaround, &facts.config.tuning, facts.view.timeout());
        let limit = watches.limit(tuning.order_least, timeout).filter(|_| !facts.is_primary());
        let forwarded = self.forwarded_since(flow);
        let idle = |limit: Duration| watches.idle.reaches(forwarded? + limit);
        let missed = watches.turn.filter(|turn| turn.last < facts.progress.executed());
        let all = [
            (
                missed.and_then(|turn| watches.owed.reaches(turn.arrived + timeout / 2)),
                Suspicion::RequestTimeout,
            ),
            (limit.and_then(idle), Suspicion::Slow),
            (idle(timeout), Suspicion::RequestTimeout),
        ];
        let due = all.into_iter().filter_map(|(at, suspicion)| Some((at?, suspicion)));
        due.min_by_key(|(at, _)| *at).filter(|_| facts.view.is_active() && !facts.is_pair)
    }

    /// C7: whether the forwarded requests have waited so long that they may be lost.
    pub(crate) fn forwarded_are_late(&self, facts: &Facts<'_>, flow: &Flow, now: Monotonic) -> bool {
        self.forwarded_since(flow)
            .is_some_and(|since| self.reading(now) >= since + facts.config.tuning.forward)
    }
}

#[cfg(test)]
mod tests;
