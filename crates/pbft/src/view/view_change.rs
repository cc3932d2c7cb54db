//! Decides when a replica leaves its view (V1 – V6).

use crate::facts::facts;
use crate::flow::weight::crossing_time;
use crate::normal::slot::bitmap;
use crate::outbox::{Outbox, Report, ViewChangeReason};
use crate::replica::Replica;
use crate::timers::Timer;
use crate::verdict::{Evidence, Ignored, Verdict};
use crate::view::reproposals;
use quorate_crypto::{Signer, checkpoint_proof_digest, prepared_set_digest};
use quorate_types::probes::hit;
use quorate_types::{
    CheckpointProof, Message, Now, Record, ReplicaId, SignedStatement, Statement, Suspicion, View, ViewChange,
};
use std::sync::Arc;
use std::time::Duration;

impl<S: Signer> Replica<S> {
    /// V1, V5, V6: starts a view change if one is due. Called after every input.
    pub(crate) fn consider_view_change(&mut self, now: Now, out: &mut Outbox) {
        if !self.can_vote() || self.role.is_pair() {
            return;
        }
        self.renew_suspicion(out);
        self.await_new_view(now, out);
        while let Some((to, reason)) = self.view_to_start().filter(|_| self.can_vote()) {
            self.start_view_change(now, to, self.planned_reason().unwrap_or(reason), out);
            self.await_new_view(now, out);
        }
    }

    /// V15, V16: why the present view ends, if nothing is wrong with it.
    fn planned_reason(&self) -> Option<ViewChangeReason> {
        let is_awaited = !self.view.is_active() && self.view.suspicion() != Some(Suspicion::RequestTimeout);
        if self.declines() || (is_awaited && self.skips_at().is_some()) {
            return Some(ViewChangeReason::Skipped);
        }
        let is_served = self.view.is_active() && self.monitor.term.is_nearly_over(&self.config);
        (is_served && !self.doubts_primary() && !self.monitor.suspects_service())
            .then_some(ViewChangeReason::Term)
    }

    /// The view to which this replica must change now, if any, and why.
    fn view_to_start(&self) -> Option<(View, ViewChangeReason)> {
        let blocking = self.quorums().blocking();
        if let Some(view) = self.joined_view(blocking) {
            return Some((view, ViewChangeReason::Joined));
        }
        let (next, is_active) = (self.view.number().next(), self.view.is_active());
        let by_primary = self.view.view_changes().get(&self.primary());
        let has_left = !self.is_primary() && by_primary.is_some_and(|view_change| view_change.view() == next);
        // A member that waits alone must stay where the others will meet it.
        let declines = self.declines() && (is_active || self.quorum_has_left());
        if (is_active && has_left) || self.has_served() || declines {
            return Some((next, ViewChangeReason::Abdication));
        }
        let reason = if is_active { ViewChangeReason::Suspicion } else { ViewChangeReason::Timeout };
        (self.suspecting() >= blocking).then_some((next, reason))
    }

    /// V5: the view in which this replica should join the others. This is the highest view v for
    /// which at least `blocking` (n − q + 1) other members have sent a VIEW-CHANGE to v or above.
    /// Returns `None` if this replica has already reached v.
    fn joined_view(&self, blocking: usize) -> Option<View> {
        let mut views: Vec<View> = self
            .view
            .view_changes()
            .iter()
            .filter(|(sender, _)| **sender != self.me())
            .map(|(_, view_change)| view_change.view())
            .collect();
        views.sort_unstable_by(|a, b| b.cmp(a));
        views.get(blocking - 1).copied().filter(|view| *view > self.view.number())
    }

    /// V1: how many members, including this replica, want to leave the current view. A member wants
    /// to leave if it suspects the view or has sent a VIEW-CHANGE for a higher view.
    fn suspecting(&self) -> usize {
        ReplicaId::all(self.n())
            .filter(|member| {
                let left = self
                    .view
                    .view_changes()
                    .get(member)
                    .is_some_and(|view_change| view_change.view() > self.view.number());
                let suspects = if *member == self.me() {
                    self.suspicion().is_some()
                } else {
                    self.peers.suspects(*member, self.view.number())
                };
                left || suspects
            })
            .count()
    }

    /// V2: leaves the present view for view `to`. Records one VIEW-CHANGE, then broadcasts it.
    pub(crate) fn start_view_change(
        &mut self,
        now: Now,
        to: View,
        reason: ViewChangeReason,
        out: &mut Outbox,
    ) {
        if to <= self.view.number() {
            self.halt(Report::ViewsExhausted, out);
            return;
        }
        match reason {
            ViewChangeReason::Joined => hit("a view change is joined"),
            ViewChangeReason::Abdication if self.is_primary() => hit("a primary abdicates"),
            ViewChangeReason::Term => hit("a term ends"),
            _ => {}
        }
        if self.declines() {
            hit("a member declines to lead");
            self.declined = Some(self.progress.executed());
        }
        // V6: a term on a quiet ledger has too few blocks to halve the timeout.
        if !reason.is_planned() {
            self.view.break_streak();
        }
        if self.view.suspicion() == Some(Suspicion::Slow) {
            self.monitor.double_limit();
        }
        self.judge_timeout();
        self.view.leave_for(to);
        let facts = &facts!(self);
        self.monitor.end_service(facts, now.monotonic);
        if reason.is_planned() {
            self.monitor.allow_for_rotation(facts, now.monotonic);
        }
        self.safety.leave_for(to);
        self.timers.cancel(Timer::NewView);
        let view_change = Arc::new(self.build_view_change(out));
        out.record(Record::ViewChange(view_change.clone()));
        self.view.keep_own_view_change(view_change.clone());
        out.report(Report::ViewChangeStarted { view: to, reason });
        let message = Message::ViewChange(view_change);
        self.flow.copies().note_broadcast(self.config.members.count(), &message, now.monotonic);
        out.broadcast(message);
        self.try_new_view(now, out);
    }

    /// V2: signs a VIEW-CHANGE with the stable checkpoint and all prepared certificates above it.
    fn build_view_change(&mut self, out: &mut Outbox) -> ViewChange {
        let stable_checkpoint = self.progress.stable_checkpoint();
        let above = self.slots.range(stable_checkpoint.next()..);
        let prepared: Vec<_> = above.filter_map(|(_, slot)| slot.prepared.clone()).collect();
        let statement = Statement::ViewChange {
            view: self.view.number(),
            stable_checkpoint,
            checkpoint_proof: checkpoint_proof_digest(self.progress.stable_proof()),
            prepared: prepared_set_digest(&prepared),
        };
        let statement = self.safety.sign(statement, out);
        ViewChange { statement, checkpoint_proof: self.progress.stable_proof().clone(), prepared }
    }

    /// V3, V4: checks and keeps the VIEW-CHANGE of a member.
    pub(crate) fn on_view_change(
        &mut self,
        now: Now,
        view_change: Arc<ViewChange>,
        out: &mut Outbox,
    ) -> Verdict {
        let signed = &view_change.statement;
        self.note_view_statement(signed);
        if signed.signer == self.me() {
            return Verdict::Ignored(Ignored::Duplicate);
        }
        if !reproposals::is_valid(&view_change, &self.config.members, &self.config.parameters) {
            return self.report_invalid_view_statement(signed.clone(), out);
        }
        if let Some(known) = self.view.view_changes().get(&signed.signer) {
            if known.view() > view_change.view() {
                return Verdict::Ignored(Ignored::Stale);
            }
            if known.view() == view_change.view() {
                if known.statement.statement == signed.statement {
                    return Verdict::Ignored(Ignored::Duplicate);
                }
                return self.report_equivocation((known.statement.clone(), signed.clone()), out);
            }
        }
        self.view.keep_view_change(view_change.clone());
        // K2: adopt the stable checkpoint whose certificate is in the VIEW-CHANGE. This matters if
        // this replica becomes the next primary: starting from an older checkpoint, it might have
        // to re-propose batches that the other members have already discarded.
        if let CheckpointProof::Checkpoint(certificate) = &view_change.checkpoint_proof {
            self.adopt_checkpoint(certificate.clone(), out);
        }
        self.try_new_view(now, out);
        if let Some(pending) = self.view.take_pending() {
            return self.on_new_view(now, pending, out);
        }
        Verdict::Accepted
    }

    /// V6: starts the new-view timer once q members, this one included, have sent VIEW-CHANGEs for
    /// this view or a higher one (F10).
    fn await_new_view(&mut self, now: Now, out: &mut Outbox) {
        if self.view.is_active() {
            return self.timers.cancel(Timer::NewView);
        }
        if self.view.suspicion().is_some() || !self.quorum_has_left() {
            return;
        }
        if !self.timers.is_set(Timer::NewView) {
            self.timers.set(Timer::NewView, now.monotonic.plus(self.view.timeout()));
            self.monitor.presence.await_new_view(now.monotonic);
        }
        self.skip_absent_primary(now.monotonic, out);
    }

    pub(crate) fn quorum_has_left(&self) -> bool {
        usize::from(self.view_changes_for_pending()) >= self.quorums().strong()
    }

    /// How many members have sent VIEW-CHANGEs for this view or a higher one.
    pub(crate) fn view_changes_for_pending(&self) -> u16 {
        let arrived =
            self.view.view_changes().values().filter(|held| held.view() >= self.view.number()).count();
        u16::try_from(arrived).unwrap_or(u16::MAX)
    }

    /// The members that have sent VIEW-CHANGEs for this view or a higher one (V6), as a bitmap. Of those that
    /// this view's pending NEW-VIEW names, only the named VIEW-CHANGE counts (V8).
    pub(crate) fn view_change_bits(&self) -> u128 {
        let latest = self.view.view_changes().iter();
        let held =
            bitmap(latest.filter(|(_, held)| held.view() >= self.view.number()).map(|(sender, _)| *sender));
        if let Some(pending) = self.view.pending_new_view().filter(|one| one.view() == self.view.number())
            && let Statement::NewView { chosen, .. } = &pending.statement.statement
        {
            let found = bitmap(pending.view_changes.iter().map(|one| one.statement.signer));
            return (held & !bitmap(chosen.iter().map(|(sender, _)| *sender))) | found;
        }
        held
    }

    /// V6: no NEW-VIEW came in time. Doubles the timeout, up to its maximum, and suspects the view. If this replica
    /// left by itself, the NEW-VIEW might still open the view for all others.
    pub(crate) fn on_new_view_timeout(&mut self, now: Now, out: &mut Outbox) {
        if self.view.is_active() || !self.can_vote() {
            return;
        }
        let due = self.monitor.presence.awaited().plus(self.time_to_fetch());
        if due > now.monotonic {
            return self.timers.set(Timer::NewView, due);
        }
        self.double_timeout();
        self.begin_suspicion(Suspicion::RequestTimeout, out);
    }

    /// V6: how long a primary that has joined the view change may take to fetch the batches of its NEW-VIEW (V7).
    /// With a plain timeout, a faulty primary could rob its successor of a term by withholding a few of them.
    fn time_to_fetch(&self) -> Duration {
        if self.view.view_changes().get(&self.primary()).is_none_or(|held| held.view() != self.view.number())
        {
            return Duration::ZERO;
        }
        let slots = self.slots.range(self.progress.stable_checkpoint().next()..);
        let bytes = slots.flat_map(|(_, slot)| slot.batches.values()).map(|batch| batch.batch().size()).sum();
        let timeout = self.view.timeout();
        (timeout + crossing_time(bytes, timeout)).min(self.config.parameters.view_timeout_max())
    }

    /// V6: when this replica leaves a view, doubles the view timeout if it seems too short. Otherwise slow
    /// members or links could keep changing views for ever. One expiry may be the primary's fault, so only
    /// a further one counts.
    fn judge_timeout(&mut self) {
        let timed_out = self.view.is_active() && self.view.suspicion() == Some(Suspicion::RequestTimeout);
        if timed_out && self.view.note_timeout() {
            hit("a timeout doubles after a second slow view");
            self.double_timeout();
        }
    }

    /// V6: doubles the view timeout, up to its maximum.
    pub(crate) fn double_timeout(&mut self) {
        self.view.double_timeout(self.config.parameters.view_timeout_max());
        if self.view.timeout() >= self.config.parameters.view_timeout() * 8 {
            hit("a timeout is eight times the first");
        }
        if self.view.timeout() == self.config.parameters.view_timeout_max() {
            hit("a timeout is at its cap");
        }
    }

    /// V8: keeps an invalid VIEW-CHANGE or NEW-VIEW as evidence. The evidence does not make this
    /// replica start a view change.
    pub(crate) fn report_invalid_view_statement(
        &mut self,
        signed: SignedStatement,
        out: &mut Outbox,
    ) -> Verdict {
        let evidence = Evidence::InvalidViewStatement(signed);
        if let std::collections::btree_map::Entry::Vacant(first) = self.evidence.entry(evidence.offender()) {
            first.insert(evidence.clone());
            out.report(Report::EvidenceFound(evidence.clone()));
        }
        Verdict::Misbehaviour(evidence)
    }
}
