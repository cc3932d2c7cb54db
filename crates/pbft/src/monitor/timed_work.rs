//! V10: the oldest work that the primary owes, and how long it may take.

use super::Monitor;
use crate::facts::Facts;
use crate::flow::Flow;
use crate::flow::weight::crossing_time;
use crate::normal::slot::Slot;
use crate::view::view_state::TimedWork;
use std::time::Duration;

impl TimedWork {
    /// After how long this replica suspects the view.
    pub(crate) fn limit(self, facts: &Facts<'_>, flow: &Flow) -> Duration {
        let (timeout, longest) = (facts.view.timeout(), facts.config.parameters.view_timeout_max());
        match self {
            // A full window of slots is not the primary's fault. But some members may have missed proposals,
            // and so cannot sign the checkpoint. A view change then helps, because the NEW-VIEW repeats the
            // proposals.
            Self::Window(_) => longest,
            Self::Slot(seq) => {
                let batches = facts.slots.get(&seq).into_iter().flat_map(|slot| slot.batches.values());
                let bytes = batches.map(|batch| batch.batch().size()).max();
                timeout + crossing_time(bytes.unwrap_or(flow.awaited_bytes(facts, seq)), timeout)
            }
            // M9: the members of a new ledger start at different moments, and no request is waiting.
            Self::Obligation(_) if facts.is_before_block_1() => longest,
            Self::Obligation(_) => timeout,
        }
    }
}

impl Monitor {
    /// V10: the work that the request timer should track, if any.
    pub(crate) fn timed_work(&self, facts: &Facts<'_>, flow: &Flow) -> Option<TimedWork> {
        if facts.is_pair {
            return None;
        }
        if self.waits_for_checkpoint(facts, flow) {
            return Some(TimedWork::Window(facts.progress.stable_checkpoint()));
        }
        if !self.may_time_primary(facts) {
            return None;
        }
        let (next, view) = (facts.progress.committed().next(), facts.view.number());
        // A committed slot after a checkpoint waits until this replica has executed that checkpoint.
        let is_executing = facts.progress.executed() < facts.progress.committed();
        if is_executing && facts.slots.get(&next).is_some_and(|slot| slot.committed.is_some()) {
            return None;
        }
        // If only a higher slot has a proposal, the primary may have skipped this one.
        let is_proposed = |slot: &Slot| {
            slot.pre_prepares.iter().any(|proposed| proposed.view == view)
                || slot.prepared.as_ref().is_some_and(|prepared| prepared.view == view)
        };
        if next <= flow.announced(facts) || facts.slots.range(next..).any(|(_, slot)| is_proposed(slot)) {
            return Some(TimedWork::Slot(next));
        }
        let is_idle = flow.pool.len() == 0 && facts.progress.executed() == facts.progress.committed();
        // No primary can make block 1 before a quorum has started.
        let awaits_peers = facts.is_before_block_1() && !facts.can_vote;
        facts.obligation.filter(|_| is_idle && !awaits_peers).map(TimedWork::Obligation)
    }

    /// Whether this replica takes part in its view.
    fn follows_primary(&self, facts: &Facts<'_>) -> bool {
        facts.view.is_active() && !facts.catching_up && !facts.halted
    }

    /// V10: whether this replica may blame the primary for delayed requests. The primary is not to blame
    /// while the window of slots or this replica's execution queue is full, nor during a grace period (V14).
    pub(super) fn may_time_primary(&self, facts: &Facts<'_>) -> bool {
        let is_blocked = facts.window_waits() || facts.execution_is_full();
        self.follows_primary(facts) && !is_blocked && !self.is_in_grace_period()
    }

    /// V10: whether a full window of slots is the only thing that blocks the pending requests. That window
    /// moves on when the next checkpoint becomes stable.
    fn waits_for_checkpoint(&self, facts: &Facts<'_>, flow: &Flow) -> bool {
        let executed_all = facts.progress.executed() == facts.progress.committed();
        self.follows_primary(facts) && executed_all && facts.window_waits() && flow.pool.len() > 0
    }
}
