//! V14: bad service ends a view, whatever its cause.
//!
//! The other timers replace a bad primary sooner. But each has excuses, and follows a timeout that faulty
//! members can raise. This rule uses only the ledger's settings, and asks only what clients get.
//!
//! A backup adds up the time for which service is bad as a *debt*, and suspects the view when that reaches B.
//! All times are multiples of a unit U. By default, U is 1 s and B is 20 s.

use super::Monitor;
use crate::facts::Facts;
use crate::flow::forwarding::Ages;
use crate::flow::pool::RequestPool;
use quorate_types::{LedgerTime, Monotonic, Now, Parameters, Seq};
use std::time::Duration;

/// The age at which a request is late, in multiples of U. Under lasting overload, a request must have time to
/// wait for one turn of each member (V11).
const LATE: u32 = 2;
/// The age from which a block's time is old, in multiples of U. Clock skew explains at most half a U, and the
/// rest lets the block commit and execute.
const OLD: u32 = 3;
/// How long service stays bad after a late request has left without an outcome, in multiples of U. Otherwise
/// a primary could end the bad service by letting requests expire.
const AFTER_LOSS: u32 = 10;
/// The least B, in multiples of U. It is long because this rule accepts no excuse: overload alone ends a view
/// at most once in B (V11).
const PATIENCE: u32 = 20;
/// A divisor: good service drains the debt this many times more slowly than bad service adds to it. So short
/// spells of good service do not save a bad primary.
const DRAIN: u32 = 10;
/// For how many repeated slots a rotation gets a grace period of U. A correct member needs far less.
const SLOTS_PER_UNIT: u32 = 32;

/// What is wrong with a view's service (V14).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum BadService {
    /// Requests are late, or have expired while they were late.
    LateRequests,
    /// Blocks have old times, or a due block does not come.
    OldTime,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    /// When this replica entered its view. No age counts from before that.
    began: Option<Monotonic>,
    /// How the service has been since `judged`.
    bad: Option<BadService>,
    judged: Monotonic,
    debt: Duration,
    /// Until when service is bad because a late request has left without an outcome.
    lost_until: Monotonic,
    /// The same for an old block. `None` after a fresh one.
    old_until: Option<Monotonic>,
    deadline: Option<Monotonic>,
    suspects: bool,
    /// The end of the grace period, in which the timers of V10 and V12 stop after a view change.
    grace_until: Option<Monotonic>,
}

impl Service {
    pub(super) fn begin_view(&mut self) {
        *self = Self { grace_until: self.grace_until, ..Self::default() };
    }

    fn age(&self, now: Monotonic) -> Duration {
        self.began.map_or(Duration::ZERO, |began| now.since(began))
    }
}

/// U, the unit of this rule's times. Two correct clocks may differ by half of it.
pub(super) fn unit(parameters: &Parameters) -> Duration {
    parameters.view_timeout().max(Duration::from_millis(2 * parameters.max_clock_skew_ms))
}

fn units(facts: &Facts<'_>, count: u32) -> Duration {
    unit(&facts.config.parameters) * count
}

/// B, the debt at which a backup suspects the view. It outlasts a view change at the longest timeout.
pub(super) fn patience(parameters: &Parameters) -> Duration {
    (unit(parameters) * PATIENCE).max(parameters.view_timeout_max() * 5 / 2)
}

impl Monitor {
    pub(crate) fn judges_service(&self) -> bool {
        self.service.began.is_some()
    }

    pub(crate) fn is_service_bad(&self) -> bool {
        self.service.bad.is_some()
    }

    pub(crate) fn suspects_service(&self) -> bool {
        self.service.suspects
    }

    /// When the service or the suspicion changes without an input.
    pub(crate) fn service_deadline(&self) -> Option<Monotonic> {
        self.service.deadline
    }

    pub(super) fn is_in_grace_period(&self) -> bool {
        self.service.grace_until.is_some()
    }

    /// Whether the debt is half of what ends a view.
    fn is_in_debt(&self, facts: &Facts<'_>) -> bool {
        self.service.debt >= patience(&facts.config.parameters) / 2
    }

    pub(crate) fn lasting_bad_service(&self, facts: &Facts<'_>) -> Option<BadService> {
        self.service.bad.filter(|_| self.is_in_debt(facts))
    }

    /// Called when this replica leaves a view. Begins a grace period if the debt is high. If overload has
    /// caused the debt, the links are still full, and the timers of V10 and V12 would end one view after
    /// another.
    pub(crate) fn end_service(&mut self, facts: &Facts<'_>, now: Monotonic) {
        if self.is_in_debt(facts) {
            self.service.grace_until = Some(now.plus(patience(&facts.config.parameters)));
        }
        self.service.begin_view();
    }

    /// V15: begins a grace period in which the members can vote again on the slots above the checkpoint. On slow
    /// machines, that work would otherwise end the next primary's view, and then each further one.
    pub(crate) fn allow_for_rotation(&mut self, facts: &Facts<'_>, now: Monotonic) {
        let slots = facts.highest_proposed().above(facts.progress.stable_checkpoint());
        let grace = units(facts, u32::try_from(slots).unwrap_or(u32::MAX)) / SLOTS_PER_UNIT;
        let end = now.plus(grace.min(patience(&facts.config.parameters)));
        self.service.grace_until = self.service.grace_until.max(Some(end));
    }

    /// How long a request must have been timed before this replica rebroadcasts it. A large request gets
    /// longer: it may wait behind a large one of each member, and its copies would fill the links.
    pub(crate) fn rebroadcast_ages(&self, facts: &Facts<'_>, now: Monotonic) -> Ages {
        let counts = if now < self.service.lost_until { [0, 0] } else { [LATE, LATE + u32::from(facts.n())] };
        let [small, large] = counts.map(|count| units(facts, count));
        Ages { small, large, late: units(facts, LATE) }
    }

    /// Judges the `time` of block `seq`, which this replica has just executed.
    pub(super) fn judge_time(&mut self, facts: &Facts<'_>, now: Now, seq: Seq, time: LedgerTime) {
        let age =
            Duration::from_millis(now.wall.0.saturating_sub(time.0)).min(self.service.age(now.monotonic));
        let excess =
            age.saturating_sub(units(facts, OLD)).min(patience(&facts.config.parameters) + units(facts, 1));
        // A replica that lags finds every block old. But f + 1 correct ones execute a block before a quorum has.
        let lags = seq <= facts.done() || facts.slots.get(&seq).is_some_and(|slot| slot.block.is_some());
        if excess.is_zero() {
            self.service.old_until = None;
        } else if !lags || self.service.old_until.is_some() {
            self.service.old_until = Some(now.monotonic.plus(excess));
        }
    }

    /// When the block that is due (K6) will be overdue.
    fn overdue_at(&self, facts: &Facts<'_>, now: Now) -> Option<Monotonic> {
        let due = facts.obligation.filter(|_| facts.progress.executed() >= facts.done())?;
        let grace = units(facts, OLD) + facts.config.parameters.tick();
        let due = Duration::from_millis(due.max(facts.progress.ledger_time()).0).saturating_add(grace);
        let left = due.saturating_sub(Duration::from_millis(now.wall.0));
        Some(now.monotonic.plus(left.max(grace.saturating_sub(self.service.age(now.monotonic)))))
    }

    /// Updates the debt and the suspicion, and returns the latter if it has changed. Runs after every input.
    pub(crate) fn judge_service(
        &mut self,
        facts: &Facts<'_>,
        pool: &mut RequestPool,
        now: Now,
    ) -> Option<bool> {
        self.service.grace_until.take_if(|end| *end <= now.monotonic);
        let lost = pool.take_lost();
        if !facts.view.is_active() || facts.is_primary() || !facts.can_vote || facts.is_pair {
            self.service.begin_view();
            return None;
        }
        let (at, patience) = (now.monotonic, patience(&facts.config.parameters));
        let (late, after_loss, most_debt) =
            (units(facts, LATE), units(facts, AFTER_LOSS), patience + units(facts, 1));
        let began = *self.service.began.get_or_insert(at);
        let late_at = |since: Monotonic| since.max(began).plus(late);
        // Until a slot is committed here, the quorum may have executed another batch in it.
        let late_request = pool.oldest_timed(facts.done().min(facts.progress.committed())).map(late_at);
        // A replica that lacks blocks cannot see what the primary has ordered. It leaves the judgement to the
        // f + 1 correct members that have signed the checkpoint.
        let lacks_blocks = facts.catching_up && !facts.only_execution_lags();
        let overdue = self.overdue_at(facts, now);

        let service = &mut self.service;
        let passed = at.since(std::mem::replace(&mut service.judged, at));
        service.debt = match service.bad {
            Some(_) => (service.debt + passed).min(most_debt),
            None => service.debt.saturating_sub(passed / DRAIN),
        };
        if lost.is_some_and(|since| late_at(since) <= at) {
            service.lost_until = at.plus(after_loss);
        }
        let is_past = |time: Option<Monotonic>| time.is_some_and(|time| time <= at);
        service.bad = if lacks_blocks {
            None
        } else if is_past(late_request) || at < service.lost_until {
            Some(BadService::LateRequests)
        } else {
            (is_past(overdue) || Some(at) < service.old_until).then_some(BadService::OldTime)
        };
        let falls_due = service.bad.map(|_| at.plus(patience.saturating_sub(service.debt)));
        // A primary could let one backup after another lack blocks. That pauses their debts, but not a request's age.
        let too_late = late_request.filter(|_| !lacks_blocks).map(|late| late.plus(patience));
        let changes =
            [late_request, too_late, overdue, Some(service.lost_until), service.old_until, falls_due];
        service.deadline = changes.into_iter().flatten().filter(|change| *change > at).min();

        let suspects = service.debt >= patience || is_past(too_late);
        (std::mem::replace(&mut service.suspects, suspects) != suspects).then_some(suspects)
    }
}

#[cfg(test)]
mod tests;
