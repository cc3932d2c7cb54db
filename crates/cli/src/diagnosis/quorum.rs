//! Compares the replicas' status reports. Determines whether the replicas can commit, and whether
//! they agree on the results of blocks.

use crate::colour::Tone;
use crate::diagnosis::documents;
use quorate_client::condition::why;
use quorate_client::v1;
use quorate_node::results_text;
use quorate_types::{Members, Quorums, ReplicaId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Exit code: the ledger works, but tolerates no further fault.
pub(crate) const DEGRADED_EXIT: u8 = 10;
/// Exit code: the ledger cannot commit.
pub(crate) const NO_QUORUM_EXIT: u8 = 7;

/// A replica that answered.
#[derive(Clone)]
pub(crate) struct Answered<'s> {
    pub(crate) name: &'s str,
    pub(crate) status: &'s v1::Status,
    /// The names of the members to which this replica is connected.
    pub(crate) peers: BTreeSet<&'s str>,
}

/// Which members vote, according to the replicas that answered.
pub(crate) struct Voters<'s> {
    /// The epoch and view with the most voting replicas. Only replicas that answered are counted.
    /// `None` if none of them is voting.
    pub(crate) view: Option<(u64, u64)>,
    /// The names of members that did not answer but are connected to other replicas. These members
    /// count as voting unless they tell their peers otherwise, because a replica can vote even if this
    /// machine cannot reach its client API.
    pub(crate) heard: BTreeSet<&'s str>,
    present: usize,
}

impl<'s> Voters<'s> {
    /// Finds the largest group of replicas that vote in the same view. Replicas on different sides
    /// of a network partition cannot form a quorum together. So a group consists of one replica and
    /// the voters that are connected to it. The `runs` callback takes the name of a member that did
    /// not answer, and returns whether that member might still be running.
    pub(crate) fn count(answered: &[Answered<'s>], runs: impl Fn(&str) -> bool) -> Self {
        let mut views: BTreeMap<(u64, u64), BTreeSet<&str>> = BTreeMap::new();
        for one in answered.iter().filter(|one| one.status.state == "normal") {
            views.entry((one.status.epoch, one.status.view)).or_default().insert(one.name);
        }
        let fullest = views.into_iter().max_by_key(|(_, replicas)| replicas.len());
        let (view, voting) = fullest.map_or((None, BTreeSet::new()), |(view, names)| (Some(view), names));
        // Count a connection only if a replica in the newest epoch reports it. A replica that
        // missed an epoch change still reports connections to former members.
        let epoch = answered.iter().map(|one| one.status.epoch).max();
        let newest = || answered.iter().filter(|one| Some(one.status.epoch) == epoch);
        let abstains = |name: &str| {
            let reports =
                newest().flat_map(|one| &one.status.peers).filter(|peer| peer.connected && peer.name == name);
            // One replica that claims this for a voter is outweighed by the others.
            reports.map(|peer| if peer.abstains { 1 } else { -1 }).sum::<i32>() > 0
        };
        let silent =
            |name: &&str| runs(name) && !abstains(name) && answered.iter().all(|one| one.name != *name);
        let heard: BTreeSet<&str> =
            newest().flat_map(|one| one.peers.iter().copied()).filter(silent).collect();
        let group = |one: &Answered<'_>| {
            let others = one.peers.iter().filter(|peer| **peer != one.name);
            let votes = usize::from(voting.contains(one.name));
            votes + others.filter(|peer| voting.contains(*peer) || heard.contains(*peer)).count()
        };
        // Normally, count only the connections that voting replicas report. If no voting replica
        // answered, use the connections that non-voting replicas report. They may be connected to
        // members that vote but did not answer this command.
        let groups = answered.iter().filter(|one| voting.is_empty() || voting.contains(one.name)).map(group);
        let present = groups.max().unwrap_or(0);
        Self { view, heard, present }
    }

    /// Like [`Voters::count`], but takes each replica's connections from its status. `down` lists
    /// the replicas that are known not to run, whatever their peers say.
    pub(crate) fn connected(statuses: impl Iterator<Item = &'s v1::Status>, down: &BTreeSet<String>) -> Self {
        let answered: Vec<Answered<'_>> = statuses
            .map(|status| {
                let peers = status.peers.iter().filter(|peer| peer.connected);
                let peers = peers.map(|peer| peer.name.as_str()).collect();
                Answered { name: status.node.as_str(), status, peers }
            })
            .collect();
        Self::count(&answered, |name| !down.contains(name))
    }

    pub(crate) fn present(&self) -> usize {
        self.present
    }

    /// Returns an exit code and a message that say whether the ledger can commit.
    pub(crate) fn verdict(&self, quorums: &Quorums) -> (u8, String) {
        let (present, needed, n) = (self.present(), quorums.strong(), usize::from(quorums.members()));
        let voters = format!("{present} of {n} replicas vote, commits need {needed}");
        if present < needed {
            (NO_QUORUM_EXIT, format!("no quorum: {voters}"))
        } else if present == needed && n > needed {
            (DEGRADED_EXIT, format!("{voters}: no further replica may fail"))
        } else {
            (0, format!("{voters}: {} more may fail", present - needed))
        }
    }
}

/// Whether voting replicas report views that one rotation may lie between. Answers from different moments do so
/// on a healthy ledger, so it counts only if later answers do too.
pub(crate) fn straddle_rotation<'s>(statuses: impl Iterator<Item = &'s v1::Status>) -> bool {
    let voting = Vec::from_iter(statuses.filter(|status| status.state == "normal"));
    let follows = |a: &v1::Status, b: &v1::Status| {
        a.epoch == b.epoch && a.view > b.view && a.view - b.view <= u64::from(a.members.min(b.members))
    };
    voting.iter().any(|a| voting.iter().any(|b| follows(a, b)))
}

/// The tone of a verdict with the given exit code.
pub(crate) fn tone_of(exit: u8) -> Tone {
    match exit {
        0 => Tone::Good,
        DEGRADED_EXIT => Tone::Warning,
        _ => Tone::Bad,
    }
}

/// Why a replica does not vote, without the advice that its status may add. The replica cannot know
/// whether a quorum is left to follow that advice.
pub(crate) fn cause_of(status: &v1::Status) -> &str {
    if status.why_kind == why::NOT_ADMITTED { quorate_node::NOT_ADMITTED } else { &status.why }
}

/// A block for which replicas computed different results. No result has a quorum, so neither this
/// block nor any later one can be certified.
pub(crate) struct TwoResults<'n> {
    pub(crate) height: u64,
    /// For each result, the names of the members that attested it.
    pub(crate) sides: Vec<Vec<&'n str>>,
}

impl<'n> TwoResults<'n> {
    /// Looks in `statuses` for a block for which the members computed different results. At least
    /// f + 1 replicas must report the disagreement, so that f faulty replicas cannot invent it. If
    /// fewer than f + 1 replicas answered, all of them must report the disagreement.
    pub(crate) fn found<'s>(
        members: &'n Members,
        statuses: impl Iterator<Item = &'s v1::Status>,
    ) -> Option<Self> {
        let statuses: Vec<&v1::Status> = statuses.collect();
        let reports: Vec<&v1::TwoResults> =
            statuses.iter().filter_map(|status| status.two_results.as_ref()).collect();
        if reports.len() < members.quorums().weak().min(statuses.len()) {
            return None;
        }
        // Once results differ for one block, they differ for all later blocks. So the lowest
        // reported block is closest to the cause. Among the reports for that block, pick the one
        // that lists the most members.
        let named =
            |results: &v1::TwoResults| results.sides.iter().map(|side| side.members.len()).sum::<usize>();
        let first = reports.into_iter().min_by_key(|results| (results.height, Reverse(named(results))))?;
        let name = |member: &u32| {
            let member = u16::try_from(*member).ok().and_then(|member| members.get(ReplicaId::new(member)));
            member.map_or("?", |member| member.name.as_str())
        };
        let sides = first.sides.iter().map(|side| side.members.iter().map(name).collect()).collect();
        Some(Self { height: first.height, sides })
    }

    pub(crate) fn text(&self) -> String {
        results_text(self.height, &self.sides)
    }

    pub(crate) fn document(&self) -> documents::TwoResults {
        let sides = self.sides.iter().map(|side| side.iter().copied().map(str::to_owned).collect());
        documents::TwoResults { height: self.height, sides: sides.collect() }
    }
}

#[cfg(test)]
mod tests;
