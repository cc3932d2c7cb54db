//! Decides when a replica *suspects* its view, that is, wants a view change (V1). A replica
//! suspects the view if the primary seems faulty, or if too few members can vote in the view. A
//! suspicion alone does not end a view: `view_change.rs` decides when a view ends. This module also
//! runs the request timer, which raises a suspicion if the oldest pending work takes too long
//! (V10).

use crate::normal::slot::Slot;
use crate::normal::weight::crossing_time;
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Ignored, Verdict};
use crate::view::view_state::{RequestTimer, TimedWork};
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{Message, Notice, Now, Seq, Suspicion};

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
        out.broadcast(Message::Notice(Notice::Status(self.own_status())));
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
            Suspicion::RequestTimeout | Suspicion::Slow => self.turnaround.overdue.is_some(),
            Suspicion::LeftBehind => self.member_waits(),
        };
        if self.view.suspicion().is_some_and(|suspicion| !lasts(suspicion)) {
            self.view.withdraw_suspicion();
            hit("a suspicion is withdrawn");
            out.report(Report::SuspicionWithdrawn { view: self.view.number() });
            out.broadcast(Message::Notice(Notice::Status(self.own_status())));
        }
    }

    /// V1: suspects a silent primary, if this replica has pending requests.
    pub(crate) fn on_primary_silent(&mut self, out: &mut Outbox) -> Verdict {
        if self.role.is_pair() {
            self.hear_primary(None);
            return Verdict::Accepted;
        }
        if self.is_primary() || self.catching_up || self.pool.len() == 0 {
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

    /// V10: handles an expiry of the request timer. Ignores the expiry if the view or the oldest
    /// pending work has changed since the timer was set.
    pub(crate) fn on_request_timeout(&mut self, out: &mut Outbox) -> Verdict {
        let bound = self.timed_work().map(|work| RequestTimer { view: self.view.number(), work });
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
        let due = |work: &TimedWork| match work {
            TimedWork::Slot(_) | TimedWork::Window(_) => true,
            TimedWork::Obligation(time) => self.is_due(*time, now),
        };
        let wanted =
            self.timed_work().filter(due).map(|work| RequestTimer { view: self.view.number(), work });
        let before = self.view.bind_request_timer(wanted);
        if before == wanted {
            return;
        }
        let timeout = self.view.timeout();
        if mutant(Mutant::BlameForNewestRequest) && self.timers.is_set(Timer::Request) {
            return;
        }
        match wanted {
            // The window is full, and the replica waits for the next checkpoint. This delay is not
            // the primary's fault, so use the maximum view timeout. If even that timeout expires,
            // the cause may be that some members have missed proposals. Those members cannot
            // execute the missed slots, and so cannot sign the checkpoint. A view change then
            // helps, because the NEW-VIEW repeats the proposals.
            Some(RequestTimer { work: TimedWork::Window(_), .. }) => {
                let longest = self.config.parameters.view_timeout_max();
                self.timers.set(Timer::Request, now.monotonic.plus(longest));
            }
            Some(RequestTimer { work: TimedWork::Slot(seq), .. }) => {
                let batches = self.slots.get(&seq).into_iter().flat_map(|slot| slot.batches.values());
                let bytes =
                    batches.map(|batch| batch.batch().size()).max().unwrap_or(self.awaited_bytes(seq));
                self.timers.set(Timer::Request, now.monotonic.plus(timeout + crossing_time(bytes, timeout)));
            }
            // M9: the members of a new ledger start at different moments, and no request is waiting.
            Some(RequestTimer { work: TimedWork::Obligation(_), .. }) if self.is_before_block_1() => {
                let longest = self.config.parameters.view_timeout_max();
                self.timers.set(Timer::Request, now.monotonic.plus(longest));
            }
            Some(_) => self.timers.set(Timer::Request, now.monotonic.plus(timeout)),
            None => self.timers.cancel(Timer::Request),
        }
    }

    /// V10: the work that the request timer should track, if any.
    fn timed_work(&self) -> Option<TimedWork> {
        if self.role.is_pair() {
            return None;
        }
        if self.waits_for_checkpoint() && !mutant(Mutant::WaitForFullWindow) {
            return Some(TimedWork::Window(self.progress.stable_checkpoint()));
        }
        if !self.may_time_primary() {
            return None;
        }
        let (next, view) = (self.progress.committed().next(), self.view.number());
        // A committed slot after a checkpoint waits until this replica has executed that checkpoint.
        let is_executing = self.progress.executed() < self.progress.committed();
        if is_executing && self.slots.get(&next).is_some_and(|slot| slot.committed.is_some()) {
            return None;
        }
        // If only a higher slot has a proposal, the primary may have skipped this one.
        let is_proposed = |slot: &Slot| {
            slot.pre_prepares.iter().any(|proposed| proposed.view == view)
                || slot.prepared.as_ref().is_some_and(|prepared| prepared.view == view)
        };
        if next <= self.announced() || self.slots.range(next..).any(|(_, slot)| is_proposed(slot)) {
            return Some(TimedWork::Slot(next));
        }
        let is_idle = self.pool.len() == 0 && self.progress.executed() == self.progress.committed();
        // No primary can make block 1 before a quorum has started.
        let awaits_peers = self.is_before_block_1() && !self.can_vote();
        self.obligation.filter(|_| is_idle && !awaits_peers).map(TimedWork::Obligation)
    }

    pub(crate) fn is_before_block_1(&self) -> bool {
        self.progress.executed() == Seq::ZERO
    }

    /// Whether this replica takes part in its view.
    fn follows_primary(&self) -> bool {
        self.view.is_active() && !self.catching_up && !self.halted
    }

    /// V10: whether this replica may blame the primary for delayed requests. The primary is not to
    /// blame while the window or this replica's execution queue is full. Nor is it during a respite (V14).
    pub(crate) fn may_time_primary(&self) -> bool {
        let is_blocked = self.window_waits() || self.execution_is_full();
        self.follows_primary() && !is_blocked && self.service.respite.is_none()
    }

    /// V10: whether a full window is the only thing that blocks the pending requests. The window
    /// moves on when the next checkpoint becomes stable.
    fn waits_for_checkpoint(&self) -> bool {
        let executed_all = self.progress.executed() == self.progress.committed();
        self.follows_primary() && executed_all && self.window_waits() && self.pool.len() > 0
    }

    /// Whether the window is full, so that no primary could propose before the next checkpoint
    /// (V10, F15).
    pub(crate) fn window_waits(&self) -> bool {
        self.progress.committed() >= self.window_end()
    }
}
