//! `quorate health`: tells scripts and orchestrators whether replicas accept transactions. With
//! `--deep`, the command also commits a transaction to prove that the ledger works.

use crate::colour::{Line, Tone};
use crate::context::Context;
use crate::diagnosis::quorum::{NO_QUORUM_EXIT, TwoResults, Voters};
use crate::diagnosis::survey::{Report, Survey};
use crate::failure::{Failure, Result};
use crate::outcome::committed;
use crate::schema::{ALL_UNPROVEN, Document};
use futures_util::future::join_all;
use quorate_client::condition::alarm;
use quorate_client::{Client, ErrorCode, Operations, Outcome, v1};
use serde::Serialize;
use std::time::Instant;
use utoipa::ToSchema;

/// Whether the replicas accept transactions.
#[derive(Serialize, ToSchema)]
pub(super) struct Health {
    healthy: bool,
    nodes: Vec<Readiness>,
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<Commit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    agreement: Option<Agreement>,
    #[schema(value_type = Vec<String>, required = false)]
    unproven: &'static [&'static str],
}

pub(crate) const HEALTH: Document<Health> = Document::new("health");

#[derive(Serialize, ToSchema)]
struct Readiness {
    api: String,
    node: Option<String>,
    ready: bool,
    state: String,
    why: String,
}

/// The empty transaction that `--deep` committed.
#[derive(Serialize, ToSchema)]
struct Commit {
    height: u64,
    signatures: usize,
    members: u16,
    latency_us: u64,
}

/// How many replicas have the same block at one height.
#[derive(Serialize, ToSchema)]
struct Agreement {
    height: u64,
    /// How many replicas have the block that a quorum signed.
    replicas: usize,
    /// How many replicas answered.
    of: usize,
}

pub(crate) async fn run(context: &Context, deep: bool) -> Result<u8> {
    let survey = Survey::take(context).await?;
    let (client, answers) = (&survey.client, &survey.reports);
    // A replica may be ready without a quorum: it cannot tell whether its peers vote.
    let (exit, verdict) = survey.verdict(&Voters::connected(survey.statuses(), &survey.down()));
    let no_quorum = (exit == NO_QUORUM_EXIT).then_some(verdict);
    let is_served = is_served(answers, client.trust().members().quorums().weak());
    let ready = no_quorum.is_none() && is_served && answers.iter().any(is_ready);
    let (mut commit, mut agreement) = (None, None);
    if deep {
        let statuses = || survey.statuses();
        // Send no transaction while replicas disagree on a block's result. The transaction would
        // get no outcome. Worse, it would use up one of the window's remaining slots. The replicas
        // need a free slot to resolve their disagreement, and until then the window gains no new
        // slots.
        if let Some(results) = TwoResults::found(client.trust().members(), statuses()) {
            return Err(Failure::new(ErrorCode::NoQuorum)
                .what(format!("not healthy: {}", results.text()))
                .why("no result has a quorum, so neither this block nor a later one can be certified")
                .fix("quorate why"));
        }
        if let Some(halted) = statuses().find(|status| status.state == "halted") {
            return Err(Failure::new(ErrorCode::AnswerInvalid)
                .what(format!("not healthy: {} stopped voting", halted.node))
                .why(halted.why.clone())
                .fix("quorate why"));
        }
        commit = Some(commit_empty(client, no_quorum.as_deref()).await?);
        agreement = match compare_blocks(&survey).await {
            Err(failure) if failure.code == ErrorCode::MayNotRead => {
                context.output.note(format!("the replicas' blocks are not compared: {}", failure.headline()));
                None
            }
            agreement => agreement?,
        };
    }
    let healthy = ready || deep;
    let lines = match &commit {
        None if no_quorum.is_none() && !is_served => {
            lines(&Vec::from_iter(answers.iter().filter(|report| !is_ready(report)).cloned()), None)
        }
        None => lines(answers, no_quorum.as_deref()),
        Some(commit) => {
            let agree = agreement.as_ref().map_or(String::new(), |found| {
                format!(
                    "; {} of {} replicas have the block {} that a quorum signed",
                    found.replicas, found.of, found.height
                )
            });
            let text = format!(
                " an empty transaction committed in block {} with {} of {} signatures in \
                 {:.1} ms{agree}",
                commit.height,
                commit.signatures,
                commit.members,
                commit.latency_us as f64 / 1_000.0
            );
            vec![Line::new(Tone::Good, "healthy:").and(Tone::Plain, text)]
        }
    };
    let unproven = if deep { &["nodes", "agreement"] } else { ALL_UNPROVEN };
    let health = Health { healthy, nodes: answers.iter().map(node).collect(), commit, agreement, unproven };
    context.output.lines(&HEALTH.of(&health), &lines);
    Ok(if healthy { 0 } else { NO_QUORUM_EXIT })
}

/// Whether the replica that sent `report` accepts transactions. The `/readyz` endpoint applies the
/// same rule.
fn is_ready(report: &Report) -> bool {
    report.answer.as_ref().is_ok_and(|status| {
        ["normal", "standby"].contains(&status.state.as_str()) && status.not_ready.is_empty()
    })
}

/// V14: whether fewer than `weak` replicas report bad service. The primary that causes it calls itself ready.
fn is_served(reports: &[Report], weak: usize) -> bool {
    let statuses = reports.iter().filter_map(|report| report.answer.as_ref().ok());
    statuses.filter_map(|status| status.alarm(alarm::BAD_SERVICE)).count() < weak
}

/// Why a replica accepts no transactions.
fn why_not(status: &v1::Status) -> &str {
    if status.not_ready.is_empty() { &status.why } else { &status.not_ready }
}

fn node(report: &Report) -> Readiness {
    let why = report.answer.as_ref().map_or_else(|why| &*why.message, why_not);
    Readiness {
        api: report.endpoint.clone(),
        node: report.name.clone(),
        ready: is_ready(report),
        state: report.state().to_owned(),
        why: why.to_owned(),
    }
}

fn lines(reports: &[Report], no_quorum: Option<&str>) -> Vec<Line> {
    let not_healthy = |text: String| Line::new(Tone::Bad, "not healthy:").and(Tone::Plain, text);
    let line = |report: &Report| match (&report.answer, no_quorum) {
        (Ok(status), None) if is_ready(report) => Line::new(Tone::Good, "healthy:")
            .and(Tone::Plain, format!(" {} has executed block {}", status.node, status.executed)),
        (Ok(status), Some(why)) if is_ready(report) && status.pair.is_some() => {
            not_healthy(format!(" {why}"))
        }
        (Ok(status), Some(why)) if is_ready(report) => {
            not_healthy(format!(" {} votes, but there is {why}", status.node))
        }
        (Ok(status), _) => {
            not_healthy(format!(" {} is in state {}: {}", status.node, status.state, why_not(status)))
        }
        (Err(why), _) if report.is_refused() => Line::new(Tone::Warning, "unknown:")
            .and(Tone::Plain, format!(" {} refuses this client: {why}", report.subject())),
        (Err(why), _) => not_healthy(format!(" {}: {why}", report.subject())),
    };
    reports.iter().map(line).collect()
}

/// Commits an empty transaction. It changes nothing, but is ordered, executed and signed like any
/// other. If the replicas lack a quorum, the caller passes the reason in `no_quorum`. The error for
/// a failed commit then includes that reason.
async fn commit_empty(client: &Client, no_quorum: Option<&str>) -> Result<Commit> {
    let begin = Instant::now();
    let outcome = client.execute(&Operations::default()).await?;
    let latency_us = u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX);
    match outcome.done() {
        Some(done) => {
            let signatures = done.verified.signers.len();
            let members = client.trust().members().count();
            Ok(Commit { height: done.verified.height.get(), signatures, members, latency_us })
        }
        None => Err(not_committed(outcome, no_quorum)),
    }
}

fn not_committed(outcome: Outcome, no_quorum: Option<&str>) -> Failure {
    let code = outcome.code().unwrap_or(ErrorCode::Unknown);
    let is_denied = outcome.denial().is_some();
    let is_busy = outcome.is_unknown_for(ErrorCode::Busy) || code == ErrorCode::Busy;
    // The transaction did not commit, so `committed` returns an error that explains why. Build the
    // failure message from that error.
    let Err(failure) = committed(outcome) else { return Failure::new(code) };
    match (code, no_quorum) {
        (ErrorCode::Unregistered, _) => {
            failure.what("the health is unknown: the ledger accepts no transaction from this key")
        }
        (_, None) if is_denied => {
            let what = format!("the health is unknown: {}", failure.headline());
            failure.what(what)
        }
        (_, None) if is_busy => failure
            .what("the health is unknown: the gateways turn this key's transactions away for now")
            .only_fix("try again later, or with a key that sends fewer transactions"),
        (_, Some(why)) => {
            failure.what("not healthy: an empty transaction did not commit").why(why).only_fix("quorate why")
        }
        _ => failure.what("not healthy: an empty transaction did not commit").only_fix("quorate why"),
    }
}

/// Checks that the replicas have the same block. Compares them at the highest height for which
/// every replica has a certificate. Skips replicas that have pruned the block. Returns `None` if no
/// block is certified.
async fn compare_blocks(survey: &Survey) -> Result<Option<Agreement>> {
    let client = &survey.client;
    let certified = survey.statuses().map(|status| status.certified);
    let Some(height) = certified.filter(|height| *height > 0).min() else { return Ok(None) };
    // Fetch the block with `client.block`, which verifies it against the genesis. The verified
    // block is the reference: every replica must report the same hash.
    let block = client.block(height).await?;
    let hashes = join_all(survey.clients().map(|client| client.hashes_at(height))).await.concat();
    let mut found = Agreement { height, replicas: 0, of: 0 };
    for (url, hash) in hashes {
        let Ok(hash) = hash else { continue };
        found.of += 1;
        if hash == block.hash {
            found.replicas += 1;
        } else {
            return Err(Failure::new(ErrorCode::AnswerInvalid)
                .what(format!("block {height} at {url} differs from the block that a quorum signed"))
                .why(format!(
                    "the header from this replica has the hash {hash}, but the header that the quorum \
                     signed has the hash {}",
                    block.hash
                ))
                .fix(
                    "do not use this replica as a gateway; on its machine, check its files: quorate \
                     verify DIR",
                ));
        }
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests;
