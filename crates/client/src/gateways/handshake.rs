//! The handshake: when a client connects, it asks every gateway for its ledger id, its epoch and
//! its current time.

use super::auth::Api;
use super::clock::{CLOCK_TOLERANCE_MS, Clock, ledger_time};
use super::gateway::Gateway;
use super::hedging::straggler_wait;
use super::wall_ms;
use crate::error::ClientError;
use crate::failures::Failures;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1;
use quorate_proof::TrustRoot;
use quorate_types::{LedgerId, Quorums};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long gateways may take to answer when a client connects, once their connections are open.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the client learned from the gateways that serve its ledger.
pub(crate) struct Handshake {
    /// The index of the gateway to ask first.
    pub(crate) preferred: usize,
    /// The indexes of the gateways that answered.
    pub(crate) answered: Vec<usize>,
    /// The highest epoch that any gateway reported. It is not proven.
    pub(crate) epoch: u64,
    pub(crate) clock: Clock,
    /// Whether at most f gateways answered, and claim that the ledger's time is far ahead. Only a
    /// proof can confirm that. Otherwise a liar could choose when a transaction is valid.
    pub(crate) is_time_doubtful: bool,
}

impl Handshake {
    /// Asks every gateway for its status, and returns as soon as enough have answered.
    ///
    /// # Errors
    /// If no gateway of this ledger answers, or this machine's clock is too far off.
    pub(crate) async fn with(gateways: &[Gateway], trust: &TrustRoot) -> Result<Self, ClientError> {
        let answers = ask(gateways, trust).await;
        let ledger = trust.ledger();
        let of_ledger: Vec<(usize, &v1::Status)> =
            answers.iter().filter_map(|(index, answer)| Some((*index, of(ledger, answer)?))).collect();
        if of_ledger.is_empty() {
            return Err(no_gateway(gateways, answers, trust));
        }
        let (quorums, statuses) = (trust.members().quorums(), || of_ledger.iter().map(|(_, status)| *status));
        let clock = Clock::measure(statuses().map(|status| status.wall_ms), quorums.strong())?;
        let ledger_times = statuses().map(|status| status.ledger_time_ms);
        let time = ledger_time(ledger_times, usize::from(quorums.faults()));
        let is_time_doubtful = of_ledger.len() < quorums.weak()
            && time.0 > clock.signing_ms().saturating_add(CLOCK_TOLERANCE_MS);
        if !is_time_doubtful {
            clock.observe_reported(time);
        }
        Ok(Self {
            preferred: preferred(&of_ledger, quorums.weak()),
            answered: of_ledger.iter().map(|(index, _)| *index).collect(),
            epoch: statuses().map(|status| status.epoch).max().unwrap_or(0),
            clock,
            is_time_doubtful,
        })
    }
}

/// Maps each gateway's index to its answer.
type Answers = BTreeMap<usize, Result<v1::Status, Failures>>;

/// Returns the status that a gateway sent, or `None` if the request failed or the gateway serves a
/// ledger other than `ledger`.
fn of(ledger: LedgerId, answer: &Result<v1::Status, Failures>) -> Option<&v1::Status> {
    answer.as_ref().ok().filter(|status| status.ledger_id == ledger.0)
}

/// Asks all gateways for their status at the same time. Once enough have answered (see
/// [`is_enough`]), waits only briefly for the others, so that an offline gateway does not hold up
/// the client.
async fn ask(gateways: &[Gateway], trust: &TrustRoot) -> Answers {
    let mut asked: FuturesUnordered<_> = gateways
        .iter()
        .enumerate()
        .map(|(index, gateway)| async move {
            let request = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
            let status = gateway.ask(HANDSHAKE_TIMEOUT, request).await;
            (index, status.map_err(|why| Failures::of(&gateway.url, why)))
        })
        .collect();
    let (begun, mut until, mut answers) = (Instant::now(), None, Answers::new());
    loop {
        let next = match until {
            None => asked.next().await,
            Some(until) => tokio::time::timeout_at(until, asked.next()).await.ok().flatten(),
        };
        let Some((index, answer)) = next else { return answers };
        answers.insert(index, answer);
        let clocks = answers.values().filter_map(|answer| Some(of(trust.ledger(), answer)?.wall_ms));
        if until.is_none() && is_enough(clocks, gateways.len(), &trust.members().quorums(), wall_ms()) {
            until = Some(Instant::now() + straggler_wait(begun.elapsed()));
        }
    }
}

/// Whether enough gateways have answered, so that the client need not wait for the others. `clocks`
/// holds the times that gateways have reported so far.
///
/// If f + 1 gateways agree with the local clock, at least one of them is honest, so the local clock
/// is right. If fewer clocks agree, the client waits for a quorum of answers, and corrects the
/// local clock using the median of the reported times. A client that knows at most 2f gateways
/// cannot count on f + 1 answers, because f gateways may be down. Such a client requires only
/// `gateways - f` agreeing clocks, but at least one.
fn is_enough(clocks: impl Iterator<Item = u64>, gateways: usize, quorums: &Quorums, now_ms: u64) -> bool {
    let clocks: Vec<u64> = clocks.collect();
    let faults = usize::from(quorums.faults());
    let agreeing = clocks.iter().filter(|clock| clock.abs_diff(now_ms) <= CLOCK_TOLERANCE_MS).count();
    let needed = (faults + 1).min(gateways.saturating_sub(faults)).max(1);
    agreeing >= needed || clocks.len() >= quorums.strong()
}

/// Returns the error to report when no gateway serves the client's ledger.
fn no_gateway(gateways: &[Gateway], answers: Answers, trust: &TrustRoot) -> ClientError {
    let other = answers.iter().find_map(|(index, answer)| Some((answer.as_ref().ok()?, &gateways[*index])));
    match other {
        Some((status, gateway)) => ClientError::other_ledger(&gateway.url, &status.ledger_id, trust.ledger()),
        None => ClientError::Unreachable(answers.into_values().filter_map(Result::err).collect()),
    }
}

/// Chooses the gateway to begin with, until the client has measured waits. That is the primary's, which need not
/// forward transactions, if so many `witnesses` name it, and only one ready gateway claims to be it. Otherwise it is
/// the first ready gateway, or the first of all.
fn preferred(of_ledger: &[(usize, &v1::Status)], witnesses: usize) -> usize {
    let claims = || {
        of_ledger.iter().filter(|(_, status)| status.active).map(|(_, status)| (status.view, status.primary))
    };
    let newest = claims().filter(|claim| claims().filter(|other| other == claim).count() >= witnesses).max();
    let primary = newest.map(|(_, primary)| primary);
    let ready = || of_ledger.iter().filter(|(_, status)| status.state == "normal");
    match ready().filter(|(_, status)| Some(status.member) == primary).collect::<Vec<_>>()[..] {
        [(only, _)] => *only,
        _ => ready().next().or(of_ledger.first()).map_or(0, |(index, _)| *index),
    }
}

#[cfg(test)]
mod tests;
