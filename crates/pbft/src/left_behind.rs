//! V13: handles members that left the current view too early and are waiting alone in the next
//! view.
//!
//! A replica can leave view v just before the other members accept the NEW-VIEW for v. That replica
//! then waits in v+1 and casts no votes in v. Once the replica has waited for the maximum view
//! timeout, the other members suspect v, so that all members meet in v+1.

use crate::outbox::Outbox;
use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{Monotonic, Now, ReplicaId, Status, Suspicion, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// The cap on how many views a replica may suspect because one particular member is waiting in the
/// next view. Once the cap is reached, the replica may suspect only one more view per interval (see
/// [`INTERVAL_TIMEOUTS`]). The cap limits the harm that a faulty member can do by pretending to
/// wait.
const MAX_VIEW_CHANGES: u32 = 4;
/// How long a replica waits between suspicions once it has reached `MAX_VIEW_CHANGES` for a member.
/// The wait is given in multiples of the maximum view timeout.
const INTERVAL_TIMEOUTS: u32 = 16;

/// The members that are waiting in the next view. Records each member's view and when its wait
/// began.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeftBehind {
    waiting: BTreeMap<ReplicaId, (View, Monotonic)>,
    /// For each member, how many views this replica has suspected on that member's behalf, and when
    /// the current interval began. The count drops by one per interval.
    suspected: BTreeMap<ReplicaId, (u32, Monotonic)>,
}

impl LeftBehind {
    /// Whether this replica may suspect one more view on behalf of `member`. If so, adds the view
    /// to the member's count.
    fn may_suspect_for(&mut self, member: ReplicaId, now: Monotonic, interval: Duration) -> bool {
        let (times, since) = self.suspected.get(&member).copied().unwrap_or((0, now));
        let passed = now.since(since).as_micros() / interval.as_micros().max(1);
        let passed = u32::try_from(passed).unwrap_or(u32::MAX);
        let (times, since) =
            if passed >= times { (0, now) } else { (times - passed, since.plus(interval * passed)) };
        let may = times < MAX_VIEW_CHANGES;
        self.suspected.insert(member, (times + u32::from(may), since));
        may
    }
}

crate::measured::alike!(LeftBehind);

impl<S: Signer> Replica<S> {
    /// V13: uses `status` to track whether member `from` is waiting in the next view. Once the
    /// member has waited for the maximum view timeout, this replica suspects the current view.
    pub(crate) fn note_left_behind(&mut self, now: Now, from: ReplicaId, status: &Status, out: &mut Outbox) {
        if !self.view.is_active() || status.active || status.view != self.view.number().next() {
            self.left_behind.waiting.remove(&from);
            if self.view.suspicion() == Some(Suspicion::LeftBehind) {
                self.withdraw_suspicion(out);
            }
            return;
        }
        let now = now.monotonic;
        let longest = self.config.parameters.view_timeout_max();
        let known = self.left_behind.waiting.get(&from).filter(|(view, _)| *view == status.view);
        let (_, since) = known.copied().unwrap_or((status.view, now));
        self.left_behind.waiting.insert(from, (status.view, since));
        let long_enough = now.since(since) >= longest
            && self.view.suspicion().is_none()
            && !mutant(Mutant::AbandonStragglers);
        if long_enough && self.left_behind.may_suspect_for(from, now, longest * INTERVAL_TIMEOUTS) {
            hit("a view is suspected for a member that was left behind");
            // The member was left behind because its timeout expired just before the NEW-VIEW
            // arrived. A doubled timeout makes such an early expiry less likely in the next view
            // (V6).
            self.double_timeout();
            self.suspect(Suspicion::LeftBehind, out);
        }
    }

    /// Whether a member waits in the next view.
    pub(crate) fn anyone_is_left_behind(&self) -> bool {
        self.left_behind.waiting.values().any(|(view, _)| *view == self.view.number().next())
    }
}

#[cfg(test)]
mod tests;
