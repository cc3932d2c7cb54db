//! The planned view changes: at the end of a term (V15), and past a member that is absent or declines (V16).

use crate::monitor::term::Activity;
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{Monotonic, Suspicion, View};

impl<S: Signer> Replica<S> {
    /// Whether this replica counts the busy time of its view.
    fn has_term(&self) -> bool {
        self.n() > 1 && !self.role.is_pair() && self.view.is_active() && self.can_vote()
    }

    /// V13: whether a backup has left this view, and waits in the next.
    pub(super) fn member_waits(&self) -> bool {
        let next = self.view.number().next();
        self.view.view_changes().iter().any(|(member, held)| held.view() == next && *member != self.primary())
    }

    /// V15: counts the term, and tells the peers when it is overdue. Runs after every input.
    pub(crate) fn watch_term(&mut self, now: Monotonic, out: &mut Outbox) {
        let was_overdue = self.term_is_overdue();
        let activity = Activity {
            has_work: self.flow.pool.len() > 0 || self.member_waits(),
            executed: self.progress.executed(),
            stable_checkpoint: self.progress.stable_checkpoint(),
        };
        self.monitor.term.advance(now, activity, &self.config);
        if !self.has_term() {
            self.monitor.term.begin();
        }
        match self.monitor.term.deadline(self.is_primary(), &self.config).filter(|_| self.has_term()) {
            Some(at) => self.timers.set(Timer::Term, at),
            None => self.timers.cancel(Timer::Term),
        }
        if self.term_is_overdue() != was_overdue {
            if !was_overdue && self.monitor.term.note_overdue() {
                hit("a term is overdue");
                out.report(Report::TermOverdue { view: self.view.number() });
            }
            out.broadcast(self.status_message());
        }
    }

    pub(crate) fn term_is_overdue(&self) -> bool {
        self.has_term() && !self.is_primary() && self.monitor.term.is_overdue(&self.config)
    }

    /// V15: whether this replica has led for a term.
    pub(super) fn has_served(&self) -> bool {
        self.has_term() && self.is_primary() && self.monitor.term.is_over(&self.config)
    }

    /// V16: whether this replica is the primary and passes the view on. It leads all the same if no block has come
    /// since it last declined, because then no other member could lead.
    pub(super) fn declines(&self) -> bool {
        let has_choice = match self.view.is_active() {
            true => self.view.number() == View::ZERO,
            false => self.declined != Some(self.progress.executed()),
        };
        self.config.tuning.declines_to_lead && self.is_primary() && self.n() > 1 && has_choice
    }

    /// V16: when to give up on the view that this replica waits for, without a timeout.
    pub(super) fn skips_at(&self) -> Option<Monotonic> {
        let (primary, timeout) = (self.primary(), self.view.timeout());
        if self.view.view_changes().get(&primary).is_some_and(|held| held.view() > self.view.number()) {
            return Some(Monotonic::default());
        }
        self.monitor
            .presence
            .skips_at(primary, timeout, self.flow.round_trip())
            .filter(|_| !self.is_primary())
    }

    /// V16: suspects the awaited view if its primary is absent. Call this once a quorum has asked for the view.
    pub(super) fn skip_absent_primary(&mut self, now: Monotonic, out: &mut Outbox) {
        match self.skips_at() {
            Some(at) if at <= now => {
                hit("an absent primary is skipped");
                self.timers.cancel(Timer::NewView);
                self.view.suspect(Suspicion::Silence);
                out.broadcast(self.status_message());
            }
            Some(at) => self.timers.set(Timer::Term, at),
            None => {}
        }
    }
}
