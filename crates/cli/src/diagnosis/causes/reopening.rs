//! Advises on reopening a ledger that cannot go on (O8), and recognises one that is sealed (O1).

use super::Finding;
use super::snapshot::{Snapshot, index};
use crate::diagnosis::pair::REOPEN_ALL;
use crate::escape::shell_word;
use quorate_client::condition::why;

/// The page that explains the command.
const PAGE: &str = "docs/operate/disaster.md";

/// The cause and the fix for the member `name`, which has begun empty in a reopened ledger (O6).
pub(super) fn of_empty(name: &str) -> (String, String) {
    let action = format!(
        "start such a member, or repair its link to {name}. If all have begun with quorate node init, stop them, \
         and give them the data directories that quorate reopen has written; if those are lost, reopen again \
         ({PAGE})"
    );
    (format!("{name} has an empty data directory, and {}", quorate_node::LACKS_OPENING), action)
}

impl Snapshot<'_> {
    /// Whether every quorum has one of `members`. A pair's only quorum is its primary.
    fn are_blocking(&self, members: &[usize]) -> bool {
        if self.pair.is_some() {
            members.contains(&0)
        } else {
            members.len() + self.quorum > self.names.len()
        }
    }

    /// The members that are learners because their data directories lack votes.
    pub(super) fn with_lost_votes(&self) -> Vec<usize> {
        let lost = self
            .statuses()
            .filter(|status| status.state == "learner" && !status.sealed && status.why_kind != why::ADMITTED);
        lost.map(|status| index(status.member)).collect()
    }

    fn sealed(&self) -> Vec<usize> {
        self.statuses().filter(|status| status.sealed).map(|status| index(status.member)).collect()
    }

    /// The members that run with the data directories in which they have voted.
    fn survivors(&self) -> Vec<usize> {
        let lost = self.with_lost_votes();
        let runs = |member: &usize| self.waits(*member).is_some() || self.heard_by(*member).next().is_some();
        self.others(&lost).into_iter().filter(runs).collect()
    }

    /// The command that reopens the ledger from the directories of the survivors. It admits a loss if
    /// they are too few to have every acknowledged block (O3), or if their blocks differ.
    pub(super) fn reopen_command(&self) -> String {
        let survivors = self.survivors();
        let directory = |member: &usize| match self.names[*member] {
            name if name.starts_with('-') => shell_word(format!("./{name}").as_bytes()),
            name => shell_word(name.as_bytes()),
        };
        let mut sources: Vec<String> = survivors.iter().map(directory).collect();
        if sources.is_empty() {
            sources.push("BACKUP --genesis genesis.toml".to_owned());
        }
        let is_lossy = !self.are_blocking(&survivors) || self.two_results.is_some();
        format!(
            "{REOPEN_ALL} {} --out new{}",
            sources.join(" "),
            if is_lossy { " --accept-loss" } else { "" }
        )
    }

    /// What to do for a reopening. The command comes last, so that it is easy to copy.
    pub(super) fn reopen_advice(&self) -> String {
        format!(
            "stop all nodes, bring their directories to one machine, and start a new ledger from the last \
             state ({PAGE}): {}",
            self.reopen_command()
        )
    }

    /// Returns a finding if so many members are sealed that the others are no quorum.
    pub(super) fn of_sealed(&self) -> Option<Finding> {
        let sealed = self.sealed();
        self.are_blocking(&sealed).then(|| Finding {
            replica: None,
            phase: "sealed".to_owned(),
            cause: format!(
                "this ledger has ended: the data directories of {} are sealed",
                self.list(&sealed)
            ),
            action: format!(
                "use the genesis of the ledger that continues it; if there is none yet, finish the reopening \
                 ({PAGE})"
            ),
        })
    }

    /// Advice for a ledger of which too few members run, in case the others never return.
    pub(super) fn last_resort(&self, findings: &[Finding]) -> Option<String> {
        let is_settled = |finding: &Finding| ["lost-votes", "results", "sealed"].contains(&&*finding.phase);
        let is_short = self.survivors().len() < self.quorum && self.not_asked().is_empty();
        // The verdict on a pair has this advice already.
        (is_short && self.pair.is_none() && !findings.iter().any(is_settled))
            .then(|| format!("if the disks of the other members are lost, {}", self.reopen_advice()))
    }
}
