//! Collects the reports of all replicas at one moment, and derives the ledger's overall condition
//! from them.

use crate::diagnosis::quorum::{Answered, TwoResults, Voters};
use quorate_client::{Client, v1};
use quorate_types::Members;
use std::collections::BTreeMap;

/// A link counts as broken after this many milliseconds without a message. Replicas send messages
/// at least once a second.
pub(super) const SILENCE_LIMIT_MS: u64 = 3_000;

/// Whether the ledger commits transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Commits {
    /// Replicas execute new blocks.
    Flow,
    /// No transaction is pending.
    Idle,
    /// Transactions are pending, but no block is executed or certified.
    Blocked,
}

/// What each member answered to one round of queries from `quorate why`. A member's id is its index
/// in `names` and `answers`.
pub(super) struct Snapshot<'n> {
    pub(super) names: Vec<&'n str>,
    pub(super) quorum: usize,
    /// How many blocks a replica may execute beyond the stable checkpoint. At this limit, the
    /// replica waits for the next checkpoint to become stable.
    pub(super) window: u64,
    /// Each member's answer. An entry is `None` if the member was not queried, and holds an error
    /// if the query failed.
    pub(super) answers: Vec<Option<Result<v1::Waits, String>>>,
    /// The block for which replicas computed different results.
    pub(super) two_results: Option<TwoResults<'n>>,
    /// The lowest block that was executed but uncertified in both this snapshot and the previous
    /// one.
    pub(super) uncertified: Option<u64>,
    /// The stopped replicas of a local testnet, by name. Each entry holds the reason why the
    /// replica is down, and advice on how to fix that.
    pub(super) stopped: BTreeMap<String, (String, String)>,
}

impl<'n> Snapshot<'n> {
    pub(super) async fn take(members: &'n Members, client: &Client) -> Self {
        let names: Vec<&str> = members.iter().map(|(_, member)| member.name.as_str()).collect();
        let asked = client.waits().await;
        let all_asked = asked.len() >= names.len();
        let mut answers: Vec<Option<Result<v1::Waits, String>>> = vec![None; names.len()];
        let mut failed = Vec::new();
        for (endpoint, answer) in asked {
            match answer {
                Ok(waits) => {
                    let member = waits.status.as_ref().map_or(u32::MAX, |status| status.member);
                    if let Some(place) = answers.get_mut(index(member)) {
                        *place = Some(Ok(waits));
                    }
                }
                Err(why) => failed.push(format!("{endpoint}: {why}")),
            }
        }
        // Only a gateway's answer reveals which member runs it, so an error cannot be matched to a
        // member. Each member without an answer therefore gets the errors of all failed gateways.
        if all_asked {
            let why = failed.join("; ");
            for answer in answers.iter_mut().filter(|answer| answer.is_none()) {
                *answer = Some(Err(why.clone()));
            }
        }
        let mut snapshot = Self {
            names,
            quorum: members.quorums().strong(),
            window: client.trust().genesis().parameters.window,
            answers,
            two_results: None,
            uncertified: None,
            stopped: BTreeMap::new(),
        };
        snapshot.two_results = TwoResults::found(members, snapshot.statuses());
        snapshot
    }

    /// The members that answered.
    pub(super) fn answered(&self) -> impl Iterator<Item = (usize, &v1::Waits)> {
        let answers = self.answers.iter().enumerate();
        answers.filter_map(|(member, answer)| Some((member, answer.as_ref()?.as_ref().ok()?)))
    }

    pub(super) fn waits(&self, member: usize) -> Option<&v1::Waits> {
        self.answers.get(member)?.as_ref()?.as_ref().ok()
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = &v1::Status> {
        self.answered().filter_map(|(_, waits)| waits.status.as_ref())
    }

    pub(super) fn state(&self, member: usize) -> &str {
        self.waits(member).and_then(|waits| waits.status.as_ref()).map_or("", |status| &status.state)
    }

    /// Counts the members that vote and are in contact with each other. If a member did not answer
    /// this command's query, it still counts as long as other members receive its messages.
    pub(super) fn voting(&self) -> usize {
        let answered = self.answered().filter_map(|(member, waits)| {
            let heard = (0..self.names.len()).filter(|other| self.hears(member, *other) == Some(true));
            let peers = heard.map(|other| self.names[other]).collect();
            Some(Answered { name: self.names[member], status: waits.status.as_ref()?, peers })
        });
        let answered: Vec<Answered<'_>> = answered.collect();
        Voters::count(&answered, |name| !self.stopped.contains_key(name)).present()
    }

    pub(super) fn highest_executed(&self) -> u64 {
        self.statuses().map(|status| status.executed).max().unwrap_or(0)
    }

    pub(super) fn commits_since(&self, before: &Self) -> Commits {
        // Ignore non-voting replicas. They report pending work even when the ledger is not blocked.
        let takes_part = |snapshot: &Self, member| !["halted", "learner"].contains(&snapshot.state(member));
        let something_waits = |snapshot: &Self| {
            let mut waiting = snapshot.answered().filter(|(member, _)| takes_part(snapshot, *member));
            waiting.any(|(_, waits)| waits.requests > 0 || waits.slot.is_some())
        };
        if self.two_results.is_some() || self.uncertified.is_some() {
            Commits::Blocked
        } else if self.highest_executed() > before.highest_executed() {
            Commits::Flow
        } else if something_waits(self) && something_waits(before) {
            Commits::Blocked
        } else {
            Commits::Idle
        }
    }

    /// Returns the height of the lowest uncertified block if certification is stuck. Certification
    /// is stuck if the earlier snapshot `before` already had an executed but uncertified block, and
    /// no block has been certified since.
    pub(super) fn uncertified_since(&self, before: &Self) -> Option<u64> {
        let certified = |snapshot: &Self| snapshot.statuses().map(|status| status.certified).max();
        let last = certified(self).filter(|last| Some(*last) == certified(before))?;
        (before.highest_executed() > last).then_some(last + 1)
    }

    /// Whether `member` receives messages from `other`; `None` if `member` did not report on
    /// `other`.
    pub(super) fn hears(&self, member: usize, other: usize) -> Option<bool> {
        let link = self.waits(member)?.links.iter().find(|link| index(link.member) == other)?;
        Some(link.connected && link.heard_ms.is_some_and(|heard| heard <= SILENCE_LIMIT_MS))
    }

    /// The members that receive messages from `member`.
    pub(super) fn heard_by(&self, member: usize) -> impl Iterator<Item = usize> {
        (0..self.names.len()).filter(move |other| self.hears(*other, member) == Some(true))
    }

    /// Returns the indexes of all members, except for the given ones.
    pub(super) fn others(&self, but: &[usize]) -> Vec<usize> {
        (0..self.names.len()).filter(|member| !but.contains(member)).collect()
    }

    /// Joins the names of `members` into a phrase such as `node0, node1 and node2`.
    pub(super) fn list(&self, members: &[usize]) -> String {
        let names: Vec<&str> = members.iter().filter_map(|member| self.names.get(*member).copied()).collect();
        match names.as_slice() {
            [] => "no replica".to_owned(),
            [one] => (*one).to_owned(),
            [first @ .., last] => format!("{} and {last}", first.join(", ")),
        }
    }

    /// Returns advice about the members in `missing`, whose votes have not arrived. The advice is
    /// to start those members or to check their logs.
    pub(super) fn wake(&self, missing: &[usize]) -> String {
        let (down, up): (Vec<usize>, Vec<usize>) =
            missing.iter().partition(|member| self.waits(**member).is_none());
        match (down.is_empty(), up.is_empty()) {
            (false, true) => format!("start {}", self.list(&down)),
            (false, false) => format!("start {}; look at the logs of {}", self.list(&down), self.list(&up)),
            _ => format!("look at the logs, disks and links of {}", self.list(&up)),
        }
    }
}

/// Converts a member id from a replica's answer to an index.
pub(super) fn index(member: u32) -> usize {
    usize::try_from(member).unwrap_or(usize::MAX)
}

/// Converts member ids from a replica's answer to indexes.
pub(super) fn indexes(members: &[u32]) -> Vec<usize> {
    members.iter().copied().map(index).collect()
}
