//! The last steps of view changes, and other changes in how a replica takes part.
//!
//! There is one event for each view, kind and member, and peers count only in views close to this
//! replica's. So whatever a faulty member sends, it takes only a few places for each real view.

use crate::diagnostics::names::{reason_name, suspicion_name};
use quorate_pbft::{Phase, ReplicaStatus, Report};
use quorate_types::{Epoch, ReplicaId, SignedStatement, StatementKind, Suspicion, View};
use std::collections::VecDeque;
use std::sync::Arc;

const MAX_EVENTS: usize = 256;
/// How soon a peer's suspicion may replace its earlier one of the same view. Readers get each
/// replacement as a new event.
const SUSPICION_INTERVAL_US: u64 = 1_000_000;

/// See `ViewEvent` in the proto file.
#[derive(Clone)]
pub(crate) struct Event {
    pub(crate) index: u64,
    pub(crate) at_us: u64,
    pub(crate) epoch: Epoch,
    pub(crate) view: View,
    pub(crate) kind: &'static str,
    pub(crate) member: ReplicaId,
    pub(crate) reason: &'static str,
    pub(crate) signed: Option<Arc<SignedStatement>>,
    pub(crate) primary_heard_us: Option<u64>,
}

/// What is known of one member in this epoch.
#[derive(Clone, Default)]
struct Member {
    heard_us: Option<u64>,
    /// The highest views for which these messages are recorded.
    view_change: Option<View>,
    new_view: Option<View>,
    proposal: Option<View>,
    /// The view and the time of its last recorded suspicion.
    suspected: Option<(View, u64)>,
    /// The reason of that suspicion, until the member withdraws it.
    suspicion: Option<Suspicion>,
}

pub(super) struct Events {
    kept: VecDeque<Event>,
    count: u64,
    members: Vec<Member>,
    me: ReplicaId,
    epoch: Epoch,
    view: View,
    /// The primary of the last view in which this replica was active.
    primary: ReplicaId,
    /// The core does not report the view in which a replica starts.
    is_starting: bool,
    /// The view that this replica last left for, and why.
    leaving: Option<(View, &'static str)>,
}

impl Events {
    pub(super) fn new(me: ReplicaId) -> Self {
        Self {
            kept: VecDeque::new(),
            count: 0,
            members: Vec::new(),
            me,
            epoch: Epoch::ZERO,
            view: View::ZERO,
            primary: me,
            is_starting: false,
            leaving: None,
        }
    }

    pub(super) fn begin(&mut self, members: u16, status: &ReplicaStatus) {
        if status.epoch != self.epoch {
            self.members.clear();
        }
        self.members.resize(usize::from(members), Member::default());
        (self.me, self.epoch, self.primary) = (status.me, status.epoch, status.primary);
        (self.is_starting, self.leaving) = (true, None);
    }

    pub(super) fn follow(&mut self, status: &ReplicaStatus, now_us: impl FnOnce() -> u64) {
        self.view = status.view;
        if self.is_starting && status.active && status.phase == Phase::Normal {
            self.enter(status.view, status.primary, now_us());
        }
    }

    pub(super) fn after(&self, index: u64) -> Vec<Event> {
        self.kept.iter().filter(|event| event.index > index).cloned().collect()
    }

    pub(super) fn heard(&mut self, from: ReplicaId, at_us: u64) {
        if let Some(member) = self.members.get_mut(from.index()) {
            member.heard_us = Some(at_us);
        }
    }

    /// What is known of `member`. `None` for a peer if this replica has long left `view`.
    fn member_in(&mut self, member: ReplicaId, view: View) -> Option<&mut Member> {
        let is_recent = member == self.me || view >= self.view.previous();
        self.members.get_mut(member.index()).filter(|_| is_recent)
    }

    /// Records a VIEW-CHANGE, NEW-VIEW or PRE-PREPARE if it is its signer's first for that view.
    pub(super) fn signed(&mut self, signed: &SignedStatement, at_us: u64) {
        let Some(view) = signed.statement.view() else { return };
        let left = self.leaving.filter(|(to, _)| signed.signer == self.me && *to == view);
        let Some(member) = self.member_in(signed.signer, view) else { return };
        let (kind, highest, reason) = match signed.statement.kind() {
            StatementKind::ViewChange => ("view-change", &mut member.view_change, left.map(|(_, why)| why)),
            StatementKind::NewView => ("new-view", &mut member.new_view, None),
            _ => ("pre-prepare", &mut member.proposal, None),
        };
        if Some(view) > *highest {
            *highest = Some(view);
            let event = self.event(kind, view, signed.signer, at_us);
            self.push(Event {
                reason: reason.unwrap_or(""),
                signed: Some(Arc::new(signed.clone())),
                ..event
            });
            if signed.signer == self.me && signed.statement.kind() == StatementKind::NewView {
                self.enter(view, self.me, at_us);
            }
        }
    }

    fn enter(&mut self, view: View, primary: ReplicaId, at_us: u64) {
        self.push_once(self.event("view-active", view, self.me, at_us));
        (self.primary, self.is_starting) = (primary, false);
    }

    /// Records the suspicion in a peer's STATUS, unless it only repeats the previous one.
    pub(super) fn status(&mut self, from: ReplicaId, view: View, suspicion: Option<Suspicion>, at_us: u64) {
        let Some(member) = self.member_in(from, view) else { return };
        let Some(why) = suspicion else {
            member.suspicion = None;
            return;
        };
        let is_new = member.suspected.is_none_or(|(last, last_us)| {
            let is_due = at_us.saturating_sub(last_us) >= SUSPICION_INTERVAL_US;
            view > last || (view == last && is_due && suspicion != member.suspicion)
        });
        if is_new {
            (member.suspected, member.suspicion) = (Some((view, at_us)), suspicion);
            self.push(Event { reason: suspicion_name(why), ..self.event("suspicion", view, from, at_us) });
        }
    }

    pub(super) fn report(&mut self, report: &Report, at_us: u64) {
        let own = |kind, view| self.event(kind, view, self.me, at_us);
        let kind = match report {
            // The VIEW-CHANGE that follows is the event.
            Report::ViewChangeStarted { view, reason } => {
                self.leaving = Some((*view, reason_name(*reason)));
                return;
            }
            // A new primary reports its view just before it sends the NEW-VIEW, which should come first.
            Report::ViewActive { primary, .. } if *primary == self.me => return,
            Report::ViewActive { view, primary } => return self.enter(*view, *primary, at_us),
            Report::Suspects { view, suspicion } => {
                return self.push(Event { reason: suspicion_name(*suspicion), ..own("suspicion", *view) });
            }
            Report::SuspicionWithdrawn { view } => return self.push(own("suspicion-withdrawn", *view)),
            Report::EvidenceFound(evidence) => {
                return self.push_once(Event { member: evidence.offender(), ..own("evidence", self.view) });
            }
            Report::LocalCheckpoint { .. }
            | Report::TermOverdue { .. }
            | Report::HelloComplete
            | Report::Alone { .. }
            | Report::AwaitsStandby { .. }
            | Report::PrimaryClockAhead { .. } => return,
            Report::CatchingUp { .. } => "catching-up",
            Report::CaughtUp { .. } => "caught-up",
            Report::StateInstalled { .. } => "state-installed",
            Report::Diverged { .. } => "diverged",
            Report::TwoResults(_) => "two-results",
            Report::Contradiction { .. } => "contradiction",
            Report::ViewsExhausted => "views-exhausted",
            Report::Amnesia => "amnesia",
        };
        self.push(own(kind, self.view));
    }

    fn event(&self, kind: &'static str, view: View, member: ReplicaId, at_us: u64) -> Event {
        let primary_heard_us = self.members.get(self.primary.index()).and_then(|primary| primary.heard_us);
        let (index, epoch) = (self.count + 1, self.epoch);
        Event { index, at_us, epoch, view, kind, member, reason: "", signed: None, primary_heard_us }
    }

    /// The place of the event with the same view, kind and member as `event`.
    fn twin(&self, event: &Event) -> Option<usize> {
        let key = |event: &Event| (event.epoch, event.view, event.member, event.kind);
        self.kept.iter().position(|kept| key(kept) == key(event))
    }

    fn push_once(&mut self, event: Event) {
        if self.twin(&event).is_none() {
            self.push(event);
        }
    }

    /// Adds `event` in place of its twin or, if there is no room, of the oldest event.
    fn push(&mut self, event: Event) {
        if let Some(at) = self.twin(&event).or((self.kept.len() == MAX_EVENTS).then_some(0)) {
            self.kept.remove(at);
        }
        self.count = event.index;
        self.kept.push_back(event);
    }
}
