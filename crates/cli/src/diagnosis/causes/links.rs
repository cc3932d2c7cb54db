//! Diagnoses problems with the links between members.

use super::Finding;
use super::members::finding;
use super::snapshot::{Round, Snapshot, index};
use crate::diagnosis::survey::Survey;
use crate::diagnosis::traffic::bottleneck;
use quorate_client::v1;
use quorate_proof::TrustRoot;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long peers may need to connect to a replica that has just started. While the replica was
/// down, its peers increased the delay between connection attempts, so their next attempt may take
/// a while.
pub(crate) const CONNECT_LIMIT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A node that listens on all addresses may send from one that the others' firewalls do not admit.
const SECOND_ADDRESS: &str = "; on a server with several addresses, put the member's address in peer.listen";
/// The phases of the findings about a replica without links, and about a single link.
pub(super) const ISOLATED: &str = "isolated";
pub(super) const LINK: &str = "link";
/// The phase of a finding about a full link.
pub(super) const BANDWIDTH: &str = "bandwidth";

/// Collects the status of every member. If a replica has just started, this function first waits
/// for its peers to connect. Otherwise the diagnosis would mistake the missing connections for a
/// network fault.
pub(super) async fn round_once_connected(trust: &TrustRoot, survey: &Survey) -> Round {
    let start = Instant::now();
    loop {
        let round = Round::take(survey).await;
        let snapshot = Snapshot::new(trust, &survey.roster, &survey.reports, round.clone());
        if !snapshot.is_connecting() || start.elapsed() >= CONNECT_LIMIT {
            return round;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Snapshot<'_> {
    /// Whether a replica has just started, and still lacks a link to another running replica.
    pub(super) fn is_connecting(&self) -> bool {
        let new = self.statuses().filter(|status| Duration::from_millis(status.uptime_ms) < CONNECT_LIMIT);
        new.map(|status| index(status.member))
            .any(|new| self.answered().any(|(other, _)| self.is_silent(new, other)))
    }

    /// Whether messages between `a` and `b` are missing in at least one direction.
    fn is_silent(&self, a: usize, b: usize) -> bool {
        // A replica that waits for its signer sends nothing, however good its links are.
        let waits = [a, b].into_iter().any(|member| self.state(member) == "no-signer");
        !waits && (self.hears(a, b) == Some(false) || self.hears(b, a) == Some(false))
    }

    /// Reports running members that do not receive each other's messages. Each finding is about an
    /// isolated member or a single broken link.
    pub(super) fn of_links(&self) -> Vec<Finding> {
        let running: Vec<usize> = self.answered().map(|(member, _)| member).collect();
        // Skip members whose keys are in use on two nodes. Such nodes keep losing their connections
        // even on a healthy network, so a report of a broken link would mislead. `of_rivals`
        // reports them instead.
        let has_rivals = |a: usize| self.rivals().any(|(_, peer)| index(peer.member) == a);
        let contested: Vec<usize> = running.iter().copied().filter(|a| has_rivals(*a)).collect();
        let broken =
            |a: usize, b: usize| self.is_silent(a, b) && !contested.contains(&a) && !contested.contains(&b);
        let is_isolated = |a: &usize| running.len() > 2 && running.iter().all(|b| a == b || broken(*a, *b));
        let (isolated, connected): (Vec<usize>, Vec<usize>) = running.iter().copied().partition(is_isolated);
        let mut findings: Vec<Finding> = isolated.iter().map(|member| self.isolated(*member)).collect();
        for (place, a) in connected.iter().enumerate() {
            let others = connected[place + 1..].iter().filter(|b| broken(*a, **b));
            findings.extend(others.map(|b| self.disconnected(*a, *b)));
        }
        findings
    }

    pub(super) fn of_traffic(&self) -> Vec<Finding> {
        let action = "write less, or use a faster link or one with less loss; if the view changes too, raise \
                      view-timeout to suit max-tx-bytes (docs/operate/network.md)";
        let of = |status: &v1::Status| {
            Some(finding(index(status.member), BANDWIDTH, bottleneck(status)?, action.to_owned()))
        };
        self.statuses().filter_map(of).collect()
    }

    /// Findings about members whose keys are in use on two nodes.
    pub(super) fn of_rivals(&self) -> Vec<Finding> {
        let mut findings: BTreeMap<usize, Finding> = BTreeMap::new();
        for (status, peer) in self.rivals() {
            let (member, name) = (index(peer.member), &peer.name);
            let addresses = peer.rivals.join(" and ");
            let cause =
                format!("two nodes use the keys of {name}: they connect to {} from {addresses}", status.node);
            let action = format!(
                "stop one of the two nodes; if you did not start both, somebody else has the keys of \
                 {name}, so replace the keys: quorate member rotate"
            );
            findings.entry(member).or_insert_with(|| finding(member, "keys", cause, action));
        }
        findings.into_values().collect()
    }

    /// Finds the replicas that have seen two nodes use one member's keys. For each case, yields the
    /// status of the replica that saw it, and that replica's peer entry for the member.
    fn rivals(&self) -> impl Iterator<Item = (&v1::Status, &v1::PeerStatus)> {
        let peers = self.statuses().flat_map(|status| status.peers.iter().map(move |peer| (status, peer)));
        peers.filter(|(_, peer)| !peer.rivals.is_empty())
    }

    fn isolated(&self, member: usize) -> Finding {
        let name = self.names[member];
        // The member's own reason comes first, since it alone knows of its name server and its kind of address.
        let own = Some(self.why_unreachable(|from, _| from == member)).filter(|why| !why.is_empty());
        let why = own.into_iter().chain([self.why_unreachable(|_, to| to == member)]).collect::<String>();
        let cause = format!("{name} runs, but no messages pass between it and the others{why}");
        finding(
            member,
            ISOLATED,
            cause,
            format!("check that UDP traffic can reach and leave the peer port of {name}{SECOND_ADDRESS}"),
        )
    }

    /// Reports that members `a` and `b` are not connected.
    fn disconnected(&self, a: usize, b: usize) -> Finding {
        let (name, other) = (self.names[a], self.names[b]);
        let why = self.why_unreachable(|from, to| [(a, b), (b, a)].contains(&(from, to)));
        let cause = format!("{name} and {other} run, but messages between them are lost{why}");
        let action = format!(
            "check the network between {name} and {other}: one must reach the other's peer port over \
             UDP, and answers must come back{SECOND_ADDRESS}"
        );
        finding(a, LINK, cause, action)
    }

    /// Returns a clause that says why one member cannot connect to another, for the caller to
    /// append to a message. The filter `concerns(from, to)` selects the connections of interest,
    /// and the clause describes the first of these that has failed. Returns an empty string if none
    /// has failed.
    pub(super) fn why_unreachable(&self, concerns: impl Fn(usize, usize) -> bool) -> String {
        for status in self.statuses() {
            let from = index(status.member);
            let lost =
                |peer: &&v1::PeerStatus| !peer.unreachable.is_empty() && concerns(from, index(peer.member));
            if let Some(peer) = status.peers.iter().find(lost) {
                return format!(
                    "; {} cannot connect to {}: {}",
                    self.list(&[from]),
                    peer.name,
                    peer.unreachable
                );
            }
        }
        String::new()
    }
}
