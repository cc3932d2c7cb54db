//! Collects the reports of all replicas at one moment, and derives the ledger's overall condition
//! from them.

use crate::diagnosis::pair::Pair;
use crate::diagnosis::quorum::{Answered, TwoResults, Voters, straddle_rotation};
use crate::diagnosis::survey::{Report, Roster, Survey};
use futures_util::future::{join, join_all};
use quorate_client::{Failures, GatewayError, v1};
use quorate_proof::TrustRoot;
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
    pub(super) answers: Vec<Option<Result<v1::Waits, Failures>>>,
    /// Why a member gave only its public status, if one did.
    pub(super) withheld: Option<GatewayError>,
    /// The block for which replicas computed different results.
    pub(super) two_results: Option<TwoResults<'n>>,
    /// The state of the pair, if the members are one.
    pub(super) pair: Option<Pair>,
    /// The lowest block that was executed but uncertified in both this snapshot and the previous
    /// one.
    pub(super) uncertified: Option<u64>,
    /// The stopped replicas of a local testnet, by name. Each entry holds the reason why the
    /// replica is down, and advice on how to fix that.
    pub(super) stopped: BTreeMap<String, (String, String)>,
}

/// What each gateway answered when it was asked what it waits for.
#[derive(Clone)]
pub(crate) struct Round {
    /// The address and the answer of each gateway.
    pub(crate) answers: Vec<(String, Result<v1::Waits, GatewayError>)>,
    /// Why a gateway gave only its public status, if one did.
    pub(crate) withheld: Option<GatewayError>,
}

impl Round {
    pub(super) async fn take(survey: &Survey) -> Self {
        let asked = join_all(survey.clients().map(|client| join(client.waits(), client.status()))).await;
        let (mut answers, mut withheld) = (Vec::new(), None);
        for ((endpoint, waits), (_, status)) in asked.into_iter().flat_map(|(a, b)| a.into_iter().zip(b)) {
            let waits = match (waits, status) {
                (Err(why), Ok(status)) if !why.is_silence() => {
                    withheld = Some(why);
                    Ok(public_waits(status))
                }
                (waits, _) => waits,
            };
            answers.push((endpoint, waits));
        }
        Self { answers, withheld }
    }
}

impl<'n> Snapshot<'n> {
    /// Sorts the answers of `round` by member. `reports` say which member each gateway is.
    pub(super) fn new(trust: &'n TrustRoot, roster: &Roster, reports: &[Report], round: Round) -> Self {
        let members = trust.members();
        let names: Vec<&str> = members.iter().map(|(_, member)| member.name.as_str()).collect();
        let mut answers: Vec<Option<Result<v1::Waits, Failures>>> = vec![None; names.len()];
        let mut errors = BTreeMap::new();
        for (endpoint, waits) in round.answers {
            let status = waits.clone().map(|waits| waits.status.unwrap_or_default());
            match roster.report((endpoint.clone(), status)).answer {
                Ok(status) => {
                    // A replica that has missed the end of an epoch still reports its former index.
                    let Some(at) = names.iter().position(|name| *name == status.node) else { continue };
                    let status = Some(v1::Status { member: u32::try_from(at).unwrap_or(u32::MAX), ..status });
                    answers[at] = waits.ok().map(|waits| Ok(v1::Waits { status, ..waits }));
                }
                Err(why) => _ = errors.insert(endpoint, why),
            }
        }
        let not_asked = roster.not_asked(reports);
        for (name, answer) in names.iter().zip(&mut answers).filter(|(_, answer)| answer.is_none()) {
            // A member without a known address gets the errors of all gateways without a known member.
            let errors_of = |name: Option<&str>| -> Vec<Failures> {
                let reports = reports.iter().filter(|report| report.name.as_deref() == name);
                let why = reports.filter_map(|report| {
                    let why = errors.get(&report.endpoint).or(report.answer.as_ref().err())?;
                    Some(Failures::of(&report.endpoint, why.clone()))
                });
                why.collect()
            };
            let own = errors_of(Some(name));
            let why = if own.is_empty() && !not_asked.contains(name) { errors_of(None) } else { own };
            *answer = (!why.is_empty()).then(|| Err(why.into_iter().collect()));
        }
        let mut snapshot = Self {
            names,
            quorum: members.quorums().strong(),
            window: trust.genesis().parameters.window,
            answers,
            withheld: round.withheld,
            two_results: None,
            pair: None,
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

    /// The members that are none of the gateways.
    pub(super) fn not_asked(&self) -> Vec<usize> {
        (0..self.names.len()).filter(|member| self.answers[*member].is_none()).collect()
    }

    /// Whether `member` was asked in vain, and no other member receives messages from it.
    pub(super) fn is_down(&self, member: usize) -> bool {
        let is_silent = matches!(self.answers.get(member), Some(Some(Err(why))) if why.is_silence());
        self.names.get(member).is_some_and(|name| self.stopped.contains_key(*name))
            || (is_silent && self.heard_by(member).next().is_none())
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
        if let Some(pair) = &self.pair {
            return pair.present();
        }
        let answered = self.answered().filter_map(|(member, waits)| {
            let heard = (0..self.names.len()).filter(|other| self.hears(member, *other) == Some(true));
            let peers = heard.map(|other| self.names[other]).collect();
            Some(Answered { name: self.names[member], status: waits.status.as_ref()?, peers })
        });
        let answered: Vec<Answered<'_>> = answered.collect();
        Voters::count(&answered, |name| !self.stopped.contains_key(name)).present()
    }

    /// Like [`Snapshot::voting`], but takes the count of `before` if a rotation has just split the answers.
    pub(super) fn voting_since(&self, before: &Self) -> usize {
        match straddle_rotation(self.statuses()) {
            true => self.voting().max(before.voting()),
            false => self.voting(),
        }
    }

    pub(super) fn highest_executed(&self) -> u64 {
        self.statuses().map(|status| status.executed).max().unwrap_or(0)
    }

    pub(super) fn commits_since(&self, before: &Self) -> Commits {
        // Ignore non-voting replicas. They report pending work even when the ledger is not blocked.
        let takes_part = |snapshot: &Self, member| {
            let is_bypassed = self.pair.is_some() && member == 1 && snapshot.waits(0).is_some();
            // What waits at a replica without a signer is stale if the others can do without it.
            let is_stale = snapshot.state(member) == "no-signer" && snapshot.voting() >= self.quorum;
            !is_bypassed && !is_stale && !["halted", "learner"].contains(&snapshot.state(member))
        };
        let something_waits = |snapshot: &Self| {
            let mut waiting = snapshot.answered().filter(|(member, _)| takes_part(snapshot, *member));
            // Nor does a member hold the ledger up that is still fetching what a quorum has certified.
            let certified = snapshot.statuses().map(|status| status.certified).max();
            waiting.any(|(_, waits)| {
                waits.slot.as_ref().map_or(waits.requests > 0, |slot| Some(slot.seq) > certified)
            })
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
        (before.highest_executed() > last).then(|| last + 1)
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
        let (down, up): (Vec<usize>, Vec<usize>) = missing.iter().partition(|member| self.is_down(**member));
        match (down.is_empty(), up.is_empty()) {
            (false, true) => format!("start {}", self.list(&down)),
            (false, false) => format!("start {}; look at the logs of {}", self.list(&down), self.list(&up)),
            _ => format!("look at the logs, disks and links of {}", self.list(&up)),
        }
    }
}

/// As much of what a replica waits for as its public `status` shows.
pub(crate) fn public_waits(status: v1::Status) -> v1::Waits {
    let link = |peer: &v1::PeerStatus| v1::LinkState {
        member: peer.member,
        connected: peer.connected,
        heard_ms: Some(0),
    };
    let requests = status.pool_requests;
    v1::Waits {
        requests,
        links: status.peers.iter().map(link).collect(),
        status: Some(status),
        ..Default::default()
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
