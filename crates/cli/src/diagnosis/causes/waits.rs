//! Diagnoses why the lowest unexecuted slot is stalled. The slot may be waiting for a view change,
//! for votes or for a checkpoint.

use super::snapshot::{Snapshot, index, indexes};
use super::{BATCH, Finding};
use quorate_client::v1;

/// The steps that a slot goes through, in order. Replicas use these names in their reports.
const STEPS: [&str; 5] = ["proposal", BATCH, "prepares", "commits", "execution"];

/// The two reasons for requesting a view change that do not blame the primary. Both mean that too
/// few members can vote in the current view.
const VIEW_REASONS: [&str; 2] = ["abstention", "left-behind"];

impl Snapshot<'_> {
    /// Reports what a pending view change is waiting for.
    pub(super) fn of_view(&self) -> Option<Finding> {
        let waiting =
            self.answered().filter_map(|(member, waits)| Some((member, waits, waits.view_change.as_ref()?)));
        let (member, waits, wait) = waiting.max_by_key(|(_, _, wait)| wait.view)?;
        let by = indexes(&wait.by);
        let (primary, view, from) = (index(wait.primary), wait.view, self.names[member]);
        let name = self.names.get(primary).copied().unwrap_or("?");
        let cause = if by.len() < self.quorum {
            let missing = self.others(&by);
            format!(
                "view {view} cannot open: {from} has VIEW-CHANGEs from {} and needs {}; {} sent none",
                self.list(&by),
                self.quorum,
                self.list(&missing)
            )
        } else if wait.opened {
            format!(
                "view {view}: {from} has the NEW-VIEW of {name}, but lacks something that the NEW-VIEW \
                 refers to"
            )
        } else {
            format!("view {view} is not open: {name} must send its NEW-VIEW, and {from} has not received it")
        };
        let next = time_left(waits, "new-view")
            .map_or(String::new(), |left| format!("; the replicas try the next view in {left} ms"));
        let action = if self.is_down(primary) {
            format!("start {name}, or wait for a view whose primary is running{next}")
        } else {
            format!("look at the log and the links of {name}{next}")
        };
        Some(Finding { replica: Some(primary), phase: "view-change".to_owned(), cause, action })
    }

    /// Finds out what stalls the lowest unexecuted slot, such as missing votes.
    pub(super) fn of_slot(&self) -> Option<Finding> {
        let open = self.answered().filter(|(_, waits)| waits.view_change.is_none());
        let open = open.filter_map(|(member, waits)| Some((member, waits, waits.slot.as_ref()?)));
        let step = |slot: &v1::SlotWait| STEPS.iter().position(|step| *step == slot.step).unwrap_or(0);
        // Pick the replica that has made the most progress: the highest slot, then the latest step
        // in that slot. Its report shows which votes are still missing.
        let (member, waits, slot) = open.max_by_key(|(_, _, slot)| (slot.seq, step(slot)))?;
        let primary = waits.status.as_ref().map_or(0, |status| index(status.primary));
        let (name, seq) = (self.names[member], slot.seq);
        let (phase, cause, action) = match slot.step.as_str() {
            // The primary sends no PREPARE, because its proposal counts as its PREPARE.
            "prepares" => return Some(self.of_votes(member, slot, "prepare", self.quorum - 1, &[primary])),
            "commits" => return Some(self.of_votes(member, slot, "commit", self.quorum, &[])),
            "proposal" => return Some(self.no_proposal(member, waits, seq, primary)),
            BATCH => (
                BATCH,
                format!("block {seq}: {name} knows the digest of the batch, but lacks the transactions"),
                format!("look at the links of {name}: any member that has the batch can send it"),
            ),
            _ => (
                "execution",
                format!("block {seq} is committed, but {name} has not executed it"),
                format!("look at the load and the log of {name}"),
            ),
        };
        Some(Finding { replica: Some(member), phase: phase.to_owned(), cause, action })
    }

    /// Reports the members whose votes for `slot` are missing. The report leaves out the members
    /// listed in the argument `but`, which are not expected to vote in this `phase`.
    fn of_votes(
        &self,
        member: usize,
        slot: &v1::SlotWait,
        phase: &str,
        needed: usize,
        but: &[usize],
    ) -> Finding {
        let by = indexes(&slot.by);
        let missing = self.others(&[&by[..], but].concat());
        let cause = format!(
            "block {}: {} has {}s of {} and needs {needed}; those of {} are missing",
            slot.seq,
            self.names[member],
            phase.to_uppercase(),
            self.list(&by),
            self.list(&missing)
        );
        let action = self.wake(&missing);
        Finding { replica: missing.first().copied(), phase: phase.to_owned(), cause, action }
    }

    fn no_proposal(&self, member: usize, waits: &v1::Waits, seq: u64, primary: usize) -> Finding {
        let (name, from) = (self.names.get(primary).copied().unwrap_or("?"), self.names[member]);
        let mut cause = format!("block {seq}: {from} has received no proposal from the primary {name}");
        if let Some(oldest) = waits.oldest_ms {
            cause += &format!("; the oldest transaction has waited {oldest} ms");
        }
        let suspecting = |view: bool| -> Vec<usize> {
            let is_wanted = |one: &&v1::SuspicionOf| VIEW_REASONS.contains(&one.reason.as_str()) == view;
            waits.suspicions.iter().filter(is_wanted).map(|one| index(one.member)).collect()
        };
        let (of_view, of_primary) = (suspecting(true), suspecting(false));
        if !of_primary.is_empty() {
            cause += &format!("; {name} is suspected by {}", self.list(&of_primary));
        }
        if !of_view.is_empty() {
            cause +=
                &format!("; too few replicas can vote in this view, according to {}", self.list(&of_view));
        }
        let left = time_left(waits, "request").or_else(|| time_left(waits, "order"));
        let next = left.map_or(String::new(), |left| format!("; {from} will suspect {name} in {left} ms"));
        // V1: `blocking` is how many members must suspect the primary before it is replaced. At
        // that number, the members that do not suspect it are too few for a quorum.
        let blocking = self.names.len().saturating_sub(self.quorum) + 1;
        let action = format!(
            "look at the log and the links of {name}; another replica becomes primary once the number of \
             suspicions is {blocking}{next}"
        );
        Finding { replica: Some(primary), phase: "pre-prepare".to_owned(), cause, action }
    }

    /// If a replica has reached the end of its window, reports the members that have not signed the
    /// next checkpoint. Until a quorum signs that checkpoint, no further block can be executed.
    pub(super) fn of_checkpoint(&self) -> Option<Finding> {
        let (member, wait) =
            self.answered().find_map(|(member, waits)| Some((member, waits.checkpoint.as_ref()?)))?;
        let by = indexes(&wait.by);
        let missing = self.others(&by);
        let cause = format!(
            "{} has executed all blocks that its window allows: checkpoint {} is signed by {} and needs {}; \
             {} did not sign",
            self.names[member],
            wait.height,
            self.list(&by),
            self.quorum,
            self.list(&missing)
        );
        let action = self.wake(&missing);
        Some(Finding { replica: missing.first().copied(), phase: "checkpoint".to_owned(), cause, action })
    }
}

/// Milliseconds until the replica's timer with the name `timer` expires; `None` if that timer is
/// not running.
fn time_left(waits: &v1::Waits, timer: &str) -> Option<u64> {
    waits.timers.iter().find(|left| left.timer == timer).map(|left| left.left_ms)
}
