//! Finds the two conditions in which the usual advice would destroy the only copy of some blocks: the
//! members have two histories (P5), or none can execute up to the stable checkpoint (D9).

use super::Finding;
use super::snapshot::{Snapshot, index};
use crate::diagnosis::pair::reopen_command;
use quorate_client::condition::alarm;
use quorate_client::v1::Alarm;

const TWO_HISTORIES: &str = "two-histories";
const LOST_BLOCKS: &str = "lost-blocks";

impl Snapshot<'_> {
    pub(super) fn of_histories(&self) -> Option<Finding> {
        self.of_fork().or_else(|| self.of_lost_blocks())
    }

    fn of_fork(&self) -> Option<Finding> {
        let forks: Vec<_> = self
            .statuses()
            .filter_map(|status| Some((index(status.member), status.alarm(alarm::FORK)?)))
            .collect();
        // One faulty member of a cluster must not make the operators stop all of them.
        let faults = (2 * self.quorum).saturating_sub(self.names.len() + 1);
        let (member, Alarm { height, peer, .. }) = forks.last().filter(|_| forks.len() > faults)?;
        let cause = format!(
            "there are two histories: {} and {peer} have different blocks {height}, and both are certified. \
             A quorum has run on an empty disk or an old copy, and has forgotten what it had signed",
            self.names[*member]
        );
        // A standby signs nothing, so it has what the primary has forgotten.
        let witness = if self.pair.is_some() { 1 } else { *member };
        let end = self.waits(witness).and_then(|waits| waits.status.as_ref()).map(|status| status.certified);
        let action = format!(
            "keep the data directory of {name}: it may have the only copy of the earlier history. Stop all \
             nodes now, and copy their directories. To go on with the history of {name}, and give up the \
             other one, run: {}{}",
            reopen_command(self.names[witness]),
            end.map(|end| format!(" --end-at {end}")).unwrap_or_default(),
            name = self.names[witness],
        );
        Some(Finding { replica: None, phase: TWO_HISTORIES.to_owned(), cause, action })
    }

    fn of_lost_blocks(&self) -> Option<Finding> {
        // While a member votes, it has executed all that is stable.
        let is_behind = |state: &str| ["catching-up", "learner", "starting", "standby"].contains(&state);
        let stable = self.statuses().map(|status| status.stable_checkpoint).max()?;
        let mut reached = self.statuses().map(|status| status.executed.max(status.committed)).max()?;
        let mut kept: Vec<_> = self.statuses().filter_map(|status| status.alarm(alarm::KEPT_AHEAD)).collect();
        kept.sort_by_key(|kept| kept.height);
        for kept in &kept {
            if kept.height <= reached.saturating_add(1) {
                reached = reached.max(kept.last_height);
            }
        }
        if reached >= stable || !self.statuses().all(|status| is_behind(&status.state)) {
            return None;
        }
        let needed = kept.iter().find(|kept| kept.height > reached).map_or(stable, |kept| kept.height - 1);
        let silent = self.others(&Vec::from_iter(self.answered().map(|(member, _)| member)));
        if silent.iter().any(|member| self.heard_by(*member).next().is_some()) {
            return None;
        }
        let (who, action) = match silent.is_empty() {
            true => (
                "no member",
                format!(
                    "waiting does not help, but a reopening also reads the blocks that a repair has set aside. Keep \
                     all data directories, and name your newest backup as one more source: {}",
                    self.reopen_advice()
                ),
            ),
            false => (
                "no member that runs",
                format!("keep all data directories, and start {}", self.list(&silent)),
            ),
        };
        let cause = format!(
            "the ledger has reached block {stable}, but {who} has the state after block {needed}, or can \
             execute up to there from block {reached}"
        );
        Some(Finding { replica: None, phase: LOST_BLOCKS.to_owned(), cause, action })
    }
}
