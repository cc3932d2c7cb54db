//! Asks the members for their status, and keeps three cases apart: a member was not asked, it turned
//! this client away, or it did not answer. Only the last may be down.

mod roster;

use crate::context::Context;
use crate::diagnosis::pair::Pair;
use crate::diagnosis::quorum::{NO_QUORUM_EXIT, Voters, straddle_rotation};
use crate::failure::{Failure, Result};
use crate::options::Follow;
use futures_util::future::{join, join_all};
use quorate_client::{Client, ErrorCode, GatewayError, Reason, v1};
use quorate_testnet::Testnet;
use quorate_testnet::control::{self, Request};
pub(crate) use roster::Roster;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a replica of a local testnet may take to start and to find its peers.
const START_LIMIT_MS: u64 = 5_000;
/// How long a gateway may take to prove the members, if too few answer to agree on them.
const PROOF_LIMIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the replicas may report different views while the primary rotates.
const ROTATION_LIMIT: Duration = Duration::from_secs(1);

/// What one gateway answered.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) endpoint: String,
    /// The member at this address, if that is known.
    pub(crate) name: Option<String>,
    pub(crate) answer: Result<v1::Status, GatewayError>,
}

impl Report {
    /// Whether something answers at the address, but gives no status of this ledger.
    pub(crate) fn is_refused(&self) -> bool {
        self.answer.as_ref().is_err_and(|why| !why.is_silence())
    }

    pub(crate) fn state(&self) -> &str {
        match &self.answer {
            Ok(status) => &status.state,
            Err(why) if why.has_reason(Reason::WaitsToJoin) => "joining",
            Err(_) if self.is_refused() => "refused",
            Err(_) => "unreachable",
        }
    }

    /// The gateway in a message, such as `bob (https://10.0.0.2:7238)`.
    pub(crate) fn subject(&self) -> String {
        self.name.as_ref().map_or_else(|| self.endpoint.clone(), |name| format!("{name} ({})", self.endpoint))
    }
}

/// The answers of all gateways.
pub(crate) struct Survey {
    pub(crate) client: Client,
    /// A client for each member that has joined or moved, and is none of the first client's gateways.
    others: Vec<Client>,
    pub(crate) reports: Vec<Report>,
    pub(crate) roster: Roster,
    /// The replicas of the local testnet, if the command talks to one.
    local: BTreeSet<String>,
    /// How long it took to collect the answers.
    pub(crate) took: Duration,
}

impl Survey {
    /// Asks the gateways. If a replica of a local testnet has only just been started, gives it time to
    /// take its place. Asks again if the answers come from both sides of a rotation.
    pub(crate) async fn take(context: &Context) -> Result<Self> {
        let mut straddled: Option<Instant> = None;
        loop {
            let new = just_started(context);
            let survey = Self::take_once(context).await;
            let is_early = match &survey {
                Ok(survey) => {
                    new.iter().any(|name| !survey.has_arrived(name))
                        || (straddle_rotation(survey.statuses())
                            && straddled.get_or_insert_with(Instant::now).elapsed() < ROTATION_LIMIT)
                }
                Err(failure) => !new.is_empty() && failure.is_silence(),
            };
            if !is_early {
                return survey;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Like [`Survey::take`], but fails with [`ErrorCode::NoQuorum`] if all gateways are silent.
    pub(crate) async fn take_or_no_quorum(context: &Context) -> Result<Self> {
        let recoded = |failure: Failure| match failure.is_silence() && !failure.lacks_addresses() {
            true => failure.recoded(ErrorCode::NoQuorum),
            false => failure,
        };
        Self::take(context).await.map_err(recoded)
    }

    async fn take_once(context: &Context) -> Result<Self> {
        let begun = Instant::now();
        let client = context.fixed_client().await?;
        let asked = Instant::now();
        // A further gateway that needs far longer than these is probably off.
        let patience = context.global.timeout.min((asked - begun) * 2 + PROOF_LIMIT);
        let (answers, lists) = join(client.status(), client.member_lists()).await;
        let trust = client.trust();
        let testnet = context.whole_network().and_then(|dir| Testnet::load(&dir).ok());
        let places = testnet.map(|testnet| testnet.node).unwrap_or_default();
        let lists: Vec<v1::Members> = lists.into_iter().filter_map(|(_, list)| list.ok()).collect();
        let epoch = trust.members().epoch().get();
        let is_chosen = !context.global.endpoint.is_empty();
        let follow = context.global.follow_members;
        let is_partial = is_chosen && answers.len() < trust.genesis().members.len();
        let asks_others = follow == Follow::Always || (follow == Follow::Auto && !is_partial);
        let needs_proof = asks_others && epoch > 0 && lists.len() < trust.members().quorums().weak();
        let mut roster = Roster::new(&trust, lists.into_iter(), &places);
        if needs_proof
            && let Ok(found) = client.with_timeout(PROOF_LIMIT).access().since(1).membership().await
            && found.epoch == epoch
        {
            roster.use_proven(found.set.seats.into_iter().map(|seat| (seat.member.name, seat.api)).collect());
        }
        let mut reports: Vec<Report> = answers.into_iter().map(|answer| roster.report(answer)).collect();
        let missed = if asks_others { roster.missed(&reports, false) } else { Vec::new() };
        let mut others = Vec::new();
        for (report, other) in
            join_all(missed.iter().map(|api| ask_at(context, &client, api, patience))).await
        {
            roster.insert(&mut reports, roster.report(report), is_chosen);
            others.extend(other);
        }
        if !is_chosen {
            reports.retain(|report| !roster.has_left(report));
        }
        roster.name_the_last(&mut reports);
        let local = places.into_iter().map(|place| place.name).collect();
        Ok(Self { client, others, reports, roster, local, took: asked.elapsed() })
    }

    /// The clients that together reach all gateways.
    pub(crate) fn clients(&self) -> impl Iterator<Item = &Client> {
        std::iter::once(&self.client).chain(&self.others)
    }

    pub(crate) fn statuses(&self) -> impl Iterator<Item = &v1::Status> {
        self.reports.iter().filter_map(|report| report.answer.as_ref().ok())
    }

    /// The replicas of the local testnet that are silent. No network lies between them and this
    /// command, so they are down even if their peers have not noticed yet.
    pub(crate) fn down(&self) -> BTreeSet<String> {
        let silent = self.reports.iter().filter(|report| report.answer.is_err() && !report.is_refused());
        silent.filter_map(|report| report.name.clone()).filter(|name| self.local.contains(name)).collect()
    }

    /// The members that are none of the gateways.
    pub(crate) fn not_asked(&self) -> Vec<&str> {
        self.roster.not_asked(&self.reports)
    }

    /// The state of the pair, if the members are one.
    pub(crate) fn pair(&self) -> Option<Pair> {
        let down = self.down();
        Pair::of(self.client.trust().members(), self.statuses(), |name| down.contains(name))
    }

    /// Like [`Voters::verdict`], but admits it if members that this command could not see might make
    /// up the quorum.
    pub(crate) fn verdict(&self, voters: &Voters<'_>) -> (u8, String) {
        let (exit, verdict) = voters.verdict(&self.client.trust().members().quorums());
        let is_partial = !self.not_asked().is_empty() || self.reports.iter().any(Report::is_refused);
        if let Some(pair) = self.pair() {
            let is_doubtful = is_partial && pair.exit() == NO_QUORUM_EXIT;
            let doubt = if is_doubtful { " This command has seen only one of the two." } else { "" };
            return (pair.exit(), pair.text() + doubt);
        }
        match self.statuses().next() {
            None => (exit, "no member has answered, so the state of the ledger is unknown".to_owned()),
            Some(_) if exit == NO_QUORUM_EXIT && is_partial => {
                (exit, format!("{verdict}, as far as the replicas that answered can tell"))
            }
            Some(_) => (exit, verdict),
        }
    }

    /// Whether the replica `name` has finished its start, and is connected to all that answered.
    fn has_arrived(&self, name: &str) -> bool {
        let Some(own) = self.statuses().find(|status| status.node == name) else {
            let is_silent = |report: &Report| report.state() == "unreachable";
            return !self
                .reports
                .iter()
                .any(|report| report.name.as_deref() == Some(name) && is_silent(report));
        };
        let lacks =
            |from: &v1::Status, to: &str| from.peers.iter().any(|peer| peer.name == to && !peer.connected);
        let is_apart =
            |other: &v1::Status| lacks(own, &other.node) || lacks(other, name) || own.view < other.view;
        !["starting", "catching-up", "view-change"].contains(&own.state.as_str())
            && !self.statuses().any(is_apart)
            && (self.statuses().count() < 2 || self.pair().is_none_or(|pair| pair.exit() == 0))
    }
}

/// Asks the gateway at `api`, for the ledger of `client`.
async fn ask_at(
    context: &Context,
    client: &Client,
    api: &str,
    patience: Duration,
) -> ((String, Result<v1::Status, GatewayError>), Option<Client>) {
    match context.client_at(api, &client.trust(), patience).await {
        Ok(other) => {
            let answer = other.status().await.pop().expect("a client has a gateway");
            (answer, Some(other))
        }
        Err(why) => ((api.to_owned(), Err(why)), None),
    }
}

/// The replicas of the local testnet that have only just been started.
fn just_started(context: &Context) -> Vec<String> {
    let reply = context.whole_network().and_then(|dir| control::ask(&dir, &Request::Status).ok());
    let nodes = reply.into_iter().flat_map(|reply| reply.nodes);
    nodes
        .filter(|node| node.state == "running" && node.since_ms < START_LIMIT_MS)
        .map(|node| node.name)
        .collect()
}
