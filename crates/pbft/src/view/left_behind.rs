//! V13: handles members that left the current view too early and are waiting alone in the next
//! view.
//!
//! A replica leaves view v when a blocking set suspects it. If some of them withdraw before the others have heard
//! of it, that replica waits in v+1 and casts no votes in v. Once it has waited for the maximum view timeout, the
//! other members also ask to leave v (they *suspect* v), so that all members meet in v+1.

use crate::outbox::Outbox;
use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::probes::hit;
use quorate_types::{Monotonic, Now, ReplicaId, Status, Suspicion, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// How many view changes a replica may ask for in quick succession because the same member is
/// waiting in the next view. After that, the replica asks for at most one per interval (see
/// [`INTERVAL_TIMEOUTS`]). Without this limit, a faulty member could force one view change after
/// another by pretending to wait.
const MAX_VIEW_CHANGES: u32 = 4;
/// Once a replica has asked for `MAX_VIEW_CHANGES` view changes on behalf of one member, it asks
/// for only one more per interval. This is the interval's length, in maximum view timeouts.
const INTERVAL_TIMEOUTS: u32 = 16;

/// The members that are waiting in the next view. Records each member's view and when its wait
/// began.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeftBehind {
    waiting: BTreeMap<ReplicaId, (View, Monotonic)>,
    /// The state of a rate limit for each member: a count, and the start of the current interval
    /// (see [`INTERVAL_TIMEOUTS`]). The count rises by one whenever this replica asks for a view
    /// change because the member is waiting. It drops by one per interval.
    suspected: BTreeMap<ReplicaId, (u32, Monotonic)>,
}

impl LeftBehind {
    /// Rate-limits the view changes that this replica asks for because `member` is waiting in the
    /// next view. Returns whether one more is allowed now, and if so counts it against the limit.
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
    ///
    /// A STATUS costs its sender nothing, so it counts only with a signed VIEW-CHANGE.
    pub(crate) fn note_left_behind(&mut self, now: Now, from: ReplicaId, status: &Status, out: &mut Outbox) {
        let next = self.view.number().next();
        let has_signed = self.view.view_changes().get(&from).is_some_and(|held| held.view() == next);
        if !self.view.is_active() || status.active || status.view != next || !has_signed {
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
            self.suspect(Suspicion::LeftBehind, out);
        }
    }

    /// Whether any member has left the current view early and is waiting in the next one.
    pub(crate) fn anyone_is_left_behind(&self) -> bool {
        self.left_behind.waiting.values().any(|(view, _)| *view == self.view.number().next())
    }
}

#[cfg(test)]
mod tests;
