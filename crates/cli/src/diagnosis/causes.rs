//! Asks every replica what it is waiting for. From the answers, finds the causes of a stalled ledger
//! and of other problems.

mod clocks;
mod histories;
mod links;
mod members;
mod pair;
mod reopening;
mod results;
mod snapshot;
mod stopped;
mod waits;

use crate::colour::{Line, Tone};
use crate::context::Context;
use crate::diagnosis::clocks::Clocks;
use crate::diagnosis::documents;
use crate::diagnosis::pair::Pair;
use crate::diagnosis::quorum::{DEGRADED_EXIT, NO_QUORUM_EXIT, TwoResults, tone_of};
use crate::diagnosis::survey::{Report, Roster, Survey};
use crate::diagnosis::traffic::Link;
use crate::failure::Result;
use crate::schema::ALL_UNPROVEN;
pub(crate) use links::CONNECT_LIMIT;
use quorate_client::Reason;
use quorate_proof::TrustRoot;
use serde_json::Value;
use snapshot::{Commits, Snapshot};
pub(crate) use snapshot::{Round, public_waits};
use std::time::{Duration, Instant};
pub(crate) use stopped::{Stopped, stopped_among};

/// Time between the two snapshots that this command compares. The ledger counts as blocked if
/// transactions are pending but no block is executed between the snapshots.
pub(crate) const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(800);

/// The `phase` value for findings about the application. These findings do not change the exit
/// code, because the ledger itself still works.
const APPLICATION: &str = "application";

/// The phase that a replica reports while it waits for a slot's batch. This value is also the
/// `phase` of a finding about a missing batch. The JSON output shows it as "body", and the text
/// output as "batch".
const BATCH: &str = "body";

/// A diagnosed problem, with its cause and a suggested fix.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Finding {
    replica: Option<usize>,
    phase: String,
    cause: String,
    action: String,
}

/// The condition of a ledger, and the causes of its problems.
pub(crate) struct Diagnosis {
    /// The document `quorate.why.v1`.
    pub(crate) document: Value,
    pub(crate) lines: Vec<Line>,
    pub(crate) links: Vec<Link>,
    /// The exit code of `quorate why`.
    pub(crate) exit: u8,
    /// Whether a replica has just started, and still lacks a link.
    pub(crate) is_connecting: bool,
}

impl Diagnosis {
    /// Removes the findings about broken links from the document.
    pub(crate) fn omit_links(&mut self) {
        if let Some(findings) = self.document["findings"].as_array_mut() {
            findings.retain(|finding| finding["phase"] != links::ISOLATED && finding["phase"] != links::LINK);
        }
    }
}

pub(crate) async fn diagnose(context: &Context) -> Result<Diagnosis> {
    let survey = Survey::take_or_no_quorum(context).await?;
    let trust = survey.client.trust();
    let before = links::round_once_connected(&trust, &survey).await;
    tokio::time::sleep(SNAPSHOT_INTERVAL).await;
    let asked = Instant::now();
    let now = Round::take(&survey).await;
    let took = asked.elapsed();
    Ok(compare(&trust, &survey.roster, &survey.reports, [before, now], stopped::in_testnet(context), took))
}

/// Diagnoses a ledger from two `rounds` that are about [`SNAPSHOT_INTERVAL`] apart, the earlier one
/// first. The answers of the later one have arrived within the time `took`.
pub(crate) fn compare(
    trust: &TrustRoot,
    roster: &Roster,
    reports: &[Report],
    rounds: [Round; 2],
    stopped: Stopped,
    took: Duration,
) -> Diagnosis {
    let [before, mut now] = rounds.map(|round| Snapshot::new(trust, roster, reports, round));
    now.stopped = stopped;
    now.pair = Pair::of(trust.members(), now.statuses(), |name| now.stopped.contains_key(name));
    now.uncertified = now.uncertified_since(&before);
    let commits = now.commits_since(&before);
    let clocks = Clocks::compare(now.statuses(), &trust.genesis().parameters, took);
    let mut findings = now.findings(commits);
    findings.extend(clocks::findings(&clocks));
    let present = now.voting_since(&before);
    let is_unknown = now.answered().next().is_none();
    let verdict = match &now.two_results {
        _ if is_unknown => "no replica answers, so the state of the ledger is unknown".to_owned(),
        Some(results) => format!("nothing commits: {}", results.text()),
        None => now.pair_verdict(commits).unwrap_or_else(|| verdict(commits, present, now.quorum)),
    };
    findings.extend(now.of_traffic());
    findings.extend(now.of_slow_primaries());
    let links = Vec::from_iter(now.statuses().flat_map(Link::all_of));
    let why = documents::Why {
        ledger: trust.ledger().to_string(),
        commits: match commits {
            _ if is_unknown => "unknown",
            Commits::Flow => "flow",
            Commits::Idle => "idle",
            Commits::Blocked => "blocked",
        },
        verdict: verdict.clone(),
        present,
        pair: now.pair.as_ref().map(Pair::document),
        two_results: now.two_results.as_ref().map(TwoResults::document),
        arithmetic: trust.members().quorums().explain(),
        findings: findings.iter().map(|finding| now.document(finding)).collect(),
        links: links.iter().map(Link::document).collect(),
        not_seen: now.not_seen(),
        last_resort: now.last_resort(&findings),
        unproven: ALL_UNPROVEN,
    };
    let exit = match (commits, present) {
        (Commits::Blocked, _) => NO_QUORUM_EXIT,
        (_, present) if present < now.quorum => NO_QUORUM_EXIT,
        // A panic in the application does not affect the exit code: only one transaction fails, and
        // the ledger keeps working. Nor does a full link, since any bulk load fills one, or a slow
        // primary, which may just be far away.
        _ if findings.iter().any(|finding| {
            ![APPLICATION, links::BANDWIDTH, members::SLOW_PRIMARY].contains(&&*finding.phase)
        }) =>
        {
            DEGRADED_EXIT
        }
        _ => 0,
    };
    let lines = now.lines(Line::new(tone_of(exit), verdict), &findings);
    Diagnosis { document: documents::WHY.of(&why), lines, links, exit, is_connecting: now.is_connecting() }
}

fn verdict(commits: Commits, present: usize, quorum: usize) -> String {
    let voters = format!("{present} replicas vote, commits need {quorum}");
    match commits {
        Commits::Flow => format!("transactions commit: {voters}"),
        Commits::Idle if present < quorum => format!("no transaction waits, and none could commit: {voters}"),
        Commits::Idle => format!("no transaction waits: {voters}"),
        Commits::Blocked => format!("nothing commits: {voters}"),
    }
}

impl Snapshot<'_> {
    /// Lists the problems that the replicas' answers reveal. If the ledger cannot commit, the
    /// search also covers missing votes, stalled view changes and unsigned checkpoints.
    fn findings(&self, commits: Commits) -> Vec<Finding> {
        let mut findings: Vec<Finding> =
            (0..self.names.len()).filter_map(|member| self.of_member(member)).collect();
        if let Some(first) = self.of_histories().filter(|_| self.of_sealed().is_none()) {
            // Advice to wait, to restart or to replace a disk would mislead.
            findings.retain(|finding| !["halted", "learner", "catching-up"].contains(&&*finding.phase));
            findings.insert(0, first);
            return findings;
        }
        findings.splice(0..0, self.of_sealed().or_else(|| self.of_lost_votes()));
        findings.extend(self.of_rivals());
        findings.extend(self.of_links());
        findings.extend(self.of_disks());
        findings.extend(self.of_certificates());
        if let Some(results) = &self.two_results {
            findings.insert(0, self.of_results(results));
        } else if let Some(pair) = &self.pair {
            findings.extend(self.of_pair(pair, commits, &findings));
        } else if commits == Commits::Blocked {
            findings.extend(self.uncertified.map(|height| self.of_certificate(height)));
            findings.extend(self.of_view());
            findings.extend(self.of_slot());
            findings.extend(self.of_checkpoint());
            if findings.is_empty() {
                findings.push(self.unexplained());
            }
        }
        findings.extend(self.of_application());
        findings
    }

    fn document(&self, finding: &Finding) -> documents::Finding {
        let Finding { replica, phase, cause, action } = finding.clone();
        let replica = replica.and_then(|member| self.names.get(member).copied()).map(str::to_owned);
        documents::Finding { replica, phase, cause, action }
    }

    fn lines(&self, verdict: Line, findings: &[Finding]) -> Vec<Line> {
        let indented = |indent: &str, tone, text: &str| Line::new(Tone::Plain, indent).and(tone, text);
        let mut lines = vec![verdict];
        for finding in findings {
            let name = finding.replica.and_then(|member| self.names.get(member).copied()).unwrap_or("ledger");
            let phase = if finding.phase == BATCH { "batch" } else { finding.phase.as_str() };
            lines.push(indented("  ", Tone::Strong, name).and(Tone::Plain, "  ").and(Tone::Warning, phase));
            lines
                .push(indented("    ", Tone::Strong, "why:").and(Tone::Plain, format!(" {}", finding.cause)));
            lines.push(indented("    ", Tone::Good, "fix:").and(Tone::Plain, format!(" {}", finding.action)));
        }
        if findings.is_empty() && self.pair.is_some() {
            lines.push(Line::new(Tone::Plain, "  the primary and the standby are connected"));
        } else if findings.is_empty() {
            let all =
                if self.not_asked().is_empty() { "every replica" } else { "every replica that was asked" };
            lines.push(Line::new(Tone::Plain, format!("  {all} votes and is connected to the others")));
        }
        let unseen = |text| indented("  ", Tone::Strong, "not seen:").and(Tone::Plain, format!(" {text}"));
        lines.extend(self.not_seen().into_iter().map(unseen));
        let last = |text| indented("  ", Tone::Strong, "last resort:").and(Tone::Plain, format!(" {text}"));
        lines.extend(self.last_resort(findings).map(last));
        lines
    }

    /// Says what this diagnosis could not look at, and how to let it.
    fn not_seen(&self) -> Vec<String> {
        let not_asked = self.not_asked();
        let members = (!not_asked.is_empty()).then(|| {
            format!(
                "{}, whom this command did not ask; list every member with --endpoint",
                self.list(&not_asked)
            )
        });
        let details = self.withheld.as_ref().map(|why| {
            let is_private = why.has_reason(Reason::NotRegistered);
            let advice = if is_private { "pass a registered key: --key FILE" } else { "try again later" };
            format!(
                "the votes that replicas wait for, since they gave only their public status ({why}); {advice}"
            )
        });
        members.into_iter().chain(details).collect()
    }

    fn unexplained(&self) -> Finding {
        let (cause, action) = match self.not_seen().is_empty() {
            true => (
                "transactions wait, but every replica votes, is connected, and reports no reason for the delay",
                "run quorate why again; if the result stays the same, send the developers the output of \
                 quorate -o json why and the logs of all nodes",
            ),
            false => (
                "transactions wait, and the cause is not in what this command could see",
                "let it see the rest, and run quorate why again",
            ),
        };
        Finding {
            replica: None,
            phase: "unknown".to_owned(),
            cause: cause.to_owned(),
            action: action.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests;
