//! How a replica *suspects* its view, that is, asks for a view change (V1). [`crate::monitor`] advises when. A
//! suspicion alone does not end a view: `view_change.rs` decides that.

use crate::facts::facts;
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use crate::view::view_state::{RequestTimer, TimedWork};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{Now, Suspicion};

impl<S: Signer> Replica<S> {
    /// V1: records that this replica wants to leave the current view, for the reason `suspicion`.
    /// The replica tells its peers at once in a STATUS, and repeats the suspicion in each later
    /// STATUS. In a pair nobody suspects, since there is no other view (P2).
    pub(crate) fn suspect(&mut self, suspicion: Suspicion, out: &mut Outbox) {
        let stronger = match self.view.suspicion() {
            None => true,
            Some(known @ (Suspicion::Abstention | Suspicion::LeftBehind)) => suspicion != known,
            Some(known) => suspicion == Suspicion::Misbehaviour && known != suspicion,
        };
        if self.view.is_active() && self.can_vote() && stronger && !self.role.is_pair() {
            self.begin_suspicion(suspicion, out);
        }
    }

    pub(super) fn begin_suspicion(&mut self, suspicion: Suspicion, out: &mut Outbox) {
        self.view.suspect(suspicion);
        self.view.break_streak();
        out.report(Report::Suspects { view: self.view.number(), suspicion });
        out.broadcast(self.status_message());
    }

    /// V13: a member that waits in the next view may have counted a suspicion that this replica has withdrawn
    /// since. So this replica renews it. Faulty members gain nothing: they could have used it while it lasted.
    pub(super) fn renew_suspicion(&mut self, out: &mut Outbox) {
        if self.view.was_suspected() && self.view.suspicion().is_none() && self.member_waits() {
            hit("a view is suspected for a member that was left behind");
            self.suspect(Suspicion::LeftBehind, out);
        }
    }

    /// Whether this replica suspects that the primary is faulty. A replica may also want to leave
    /// the view because too few members can vote in it (D7, V13). That reason does not blame the
    /// primary, so it does not count here.
    pub(crate) fn doubts_primary(&self) -> bool {
        self.view.suspicion().is_some_and(Suspicion::is_of_primary)
    }

    /// V1: withdraws this replica's suspicion if its cause is gone. Call this after a sign of
    /// progress, such as the execution of a block. If the replica has proof that the
    /// primary misbehaved, the suspicion stays.
    pub(crate) fn withdraw_suspicion(&mut self, out: &mut Outbox) {
        let lasts = |suspicion| match suspicion {
            _ if !self.view.is_active() => true,
            Suspicion::Misbehaviour => true,
            Suspicion::Abstention => self.is_abstaining(),
            Suspicion::Silence | Suspicion::BadTime => false,
            Suspicion::RequestTimeout | Suspicion::Slow => self.monitor.overdue().is_some(),
            Suspicion::LeftBehind => self.member_waits(),
        };
        if self.view.suspicion().is_some_and(|suspicion| !lasts(suspicion)) {
            self.view.withdraw_suspicion();
            hit("a suspicion is withdrawn");
            out.report(Report::SuspicionWithdrawn { view: self.view.number() });
            out.broadcast(self.status_message());
        }
    }

    /// V1: suspects a silent primary, if this replica has pending requests.
    pub(crate) fn on_primary_silent(&mut self, out: &mut Outbox) -> Verdict {
        if self.role.is_pair() {
            self.hear_primary(None);
            return Verdict::Accepted;
        }
        if self.is_primary() || self.catching_up || self.flow.pool.len() == 0 {
            return Verdict::Ignored(Ignored::Unasked);
        }
        self.suspect(Suspicion::Silence, out);
        Verdict::Accepted
    }

    pub(crate) fn on_primary_heard(&mut self, out: &mut Outbox) -> Verdict {
        if self.view.suspicion() == Some(Suspicion::Silence) {
            self.withdraw_suspicion(out);
        }
        Verdict::Accepted
    }

    fn oldest_work(&self) -> Option<RequestTimer> {
        let work = self.monitor.timed_work(&self.facts(), &self.flow)?;
        Some(RequestTimer { view: self.view.number(), work })
    }

    /// V10: handles an expiry of the request timer. Ignores the expiry if the view or the oldest
    /// pending work has changed since the timer was set.
    pub(crate) fn on_request_timeout(&mut self, out: &mut Outbox) -> Verdict {
        let bound = self.oldest_work();
        // Forget which work the timer was tracking, because `update_request_timer` restarts the
        // timer only when the work or the view changes. The timer must run again in case this
        // expiry is ignored, or the resulting suspicion is later withdrawn.
        let expired_for = self.view.unbind_request_timer();
        if bound.is_none() || bound != expired_for {
            return Verdict::Ignored(Ignored::Stale);
        }
        self.suspect(Suspicion::RequestTimeout, out);
        Verdict::Accepted
    }

    /// V10: makes the request timer track the oldest pending work in the current view. Restarts the
    /// timer if the work or the view has changed.
    pub(crate) fn update_request_timer(&mut self, now: Now) {
        let wanted = self.oldest_work().filter(|timer| match timer.work {
            TimedWork::Slot(_) | TimedWork::Window(_) => true,
            TimedWork::Obligation(time) => self.facts().is_due(time, now),
        });
        let before = self.view.bind_request_timer(wanted);
        if before == wanted {
            return;
        }
        match wanted.map(|timer| timer.work.limit(&self.facts(), &self.flow)) {
            Some(limit) => self.timers.set(Timer::Request, now.monotonic.plus(limit)),
            None => self.timers.cancel(Timer::Request),
        }
    }

    /// Why this replica suspects its view, by this rule or another (V1).
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        self.view
            .suspicion()
            .or((self.monitor.suspects_service() || self.term_is_overdue()).then_some(Suspicion::Slow))
    }

    /// V12: suspects the primary while work is overdue, and sets the timer for when it will be.
    pub(crate) fn update_order_timer(&mut self, now: Now, out: &mut Outbox) {
        let (facts, before) = (&facts!(self), self.monitor.overdue());
        let due = self.monitor.judge_turnaround(facts, &self.flow, now);
        self.timers.cancel(Timer::Order);
        if let Some(suspicion) = self.monitor.overdue() {
            return self.suspect(suspicion, out);
        }
        if self.view.suspicion() == Some(Suspicion::Slow)
            || (before.is_some() && self.view.suspicion() == before)
        {
            self.withdraw_suspicion(out);
        }
        if let Some(at) = due {
            self.timers.set(Timer::Order, at);
        }
    }

    /// V14: tells the peers when bad service makes this replica suspect the view, and when it no longer does.
    pub(crate) fn judge_service(&mut self, now: Now, out: &mut Outbox) {
        let facts = &facts!(self);
        let Some(suspects) = self.monitor.judge_service(facts, &mut self.flow.pool, now) else { return };
        if suspects {
            self.view.note_suspected();
        }
        if self.view.suspicion().is_none() {
            let view = self.view.number();
            out.report(match suspects {
                true => Report::Suspects { view, suspicion: Suspicion::Slow },
                false => Report::SuspicionWithdrawn { view },
            });
            out.broadcast(self.status_message());
        }
    }
}
