//! Gives the console the diagnosis of `quorate why`, from what its polls have brought.

use crate::diagnosis::causes::{
    CONNECT_LIMIT, Round, SNAPSHOT_INTERVAL, Stopped, compare, public_waits, stopped_among,
};
use crate::diagnosis::survey::{Report, Roster};
use crate::failure::Failure;
use quorate_client::v1;
use quorate_console::{Advisor, Members, Observation, Polled};
use quorate_testnet::control::NodeState;
use serde_json::Value;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use tokio::time::Instant;

pub(super) struct Why {
    /// The directory of the local testnet.
    testnet: Option<PathBuf>,
    /// Whether the user has named the gateways.
    is_chosen: bool,
    past: Mutex<Past>,
}

impl Why {
    pub(super) fn new(testnet: Option<PathBuf>, is_chosen: bool) -> Self {
        Self { testnet, is_chosen, past: Mutex::default() }
    }
}

impl Advisor for Why {
    fn names(&self, members: &Members, urls: &[String]) -> Vec<Option<String>> {
        let roster = roster(members);
        urls.iter().map(|url| roster.name_at(url)).collect()
    }

    fn diagnose(&self, observation: &Observation, add: &dyn Fn(&str)) -> Option<Value> {
        let roster = roster(&observation.members);
        let reports: Vec<Report> = observation.gateways.iter().map(|one| report(&roster, one)).collect();
        roster.missed(&reports, self.is_chosen).into_iter().for_each(add);
        let reports = of_members(&roster, reports, &observation.gateways);
        let mut past = self.past.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(dir) = &self.testnet {
            past.follow_replicas(dir, &observation.supervised);
        }
        diagnose(observation, &roster, &reports, &mut past)
    }

    fn explain(&self, error: quorate_testnet::Error) -> [String; 3] {
        let failure = Failure::from(error);
        let (what, why, fix) = failure.texts();
        [what.to_owned(), why.to_owned(), fix.join("; ")]
    }
}

/// What a diagnosis needs to know of earlier ones.
#[derive(Default)]
struct Past {
    /// The recent rounds in which a gateway answered, the oldest first.
    rounds: VecDeque<(Instant, Round)>,
    /// Since when a replica that has just started lacks a link.
    connecting: Option<Instant>,
    /// The state of each replica of the local testnet, and how it last ended.
    states: Vec<(String, String)>,
    stopped: Stopped,
}

impl Past {
    /// Finding out why a replica has stopped reads its log, so this does it only after a change.
    fn follow_replicas(&mut self, dir: &Path, nodes: &[NodeState]) {
        let states = Vec::from_iter(nodes.iter().map(|one| (one.state.clone(), one.ended.clone())));
        if states != self.states {
            (self.states, self.stopped) = (states, stopped_among(dir, nodes));
        }
    }
}

/// Returns `None` while there is no round that is old enough to compare with.
fn diagnose(
    observation: &Observation,
    roster: &Roster,
    reports: &[Report],
    past: &mut Past,
) -> Option<Value> {
    let (trust, now, since) = (&observation.members.trust, round(&observation.gateways), observation.since);
    let is_old =
        |round: Option<&(Instant, Round)>| round.is_some_and(|(at, _)| at.elapsed() >= SNAPSHOT_INTERVAL);
    let has_answers = observation.gateways.iter().any(|one| one.answer.is_ok());
    past.rounds.retain(|(at, _)| has_answers && *at >= since);
    while is_old(past.rounds.get(1)) {
        past.rounds.pop_front();
    }
    let before = if has_answers {
        past.rounds.push_back((Instant::now(), now.clone()));
        is_old(past.rounds.front()).then(|| past.rounds[0].1.clone())?
    } else {
        // Slow gateways may still answer their first poll.
        (since.elapsed() >= SNAPSHOT_INTERVAL).then(|| now.clone())?
    };
    let mut diagnosis =
        compare(trust, roster, reports, [before, now], past.stopped.clone(), observation.took);
    // `quorate why` waits for such links. The console cannot, so it keeps quiet about links as long.
    past.connecting = diagnosis.is_connecting.then(|| past.connecting.unwrap_or_else(Instant::now));
    if past.connecting.is_some_and(|at| at.elapsed() < CONNECT_LIMIT) {
        diagnosis.omit_links();
    }
    // The page has the links in each status already.
    diagnosis.document.as_object_mut()?.remove("links");
    Some(diagnosis.document)
}

fn roster(members: &Members) -> Roster {
    let mut roster = Roster::new(&members.trust, members.lists.iter().cloned(), &members.local);
    if let Some(seats) = &members.proven {
        roster.use_proven(seats.clone());
    }
    roster
}

fn round(gateways: &[Polled]) -> Round {
    let answer = |one: &Polled| match one.answer.clone() {
        Ok(v1::Waits { status: Some(status), .. }) if one.withheld.is_some() => Ok(public_waits(status)),
        answer => answer,
    };
    Round {
        answers: gateways.iter().map(|one| (one.url.clone(), answer(one))).collect(),
        withheld: gateways.iter().rev().find_map(|one| one.withheld.clone()),
    }
}

fn report(roster: &Roster, gateway: &Polled) -> Report {
    let status = gateway.answer.clone().map(|waits| waits.status.unwrap_or_default());
    let report = roster.report((gateway.url.clone(), status));
    Report { name: gateway.name.clone().or(report.name), ..report }
}

/// Drops the reports of former members and addresses. `reports` has one for each of `gateways`.
fn of_members(roster: &Roster, reports: Vec<Report>, gateways: &[Polled]) -> Vec<Report> {
    let present = reports
        .into_iter()
        .zip(gateways)
        .filter(|(report, one)| !roster.has_left(report) && !one.is_abandoned);
    let mut reports: Vec<Report> = present.map(|(report, _)| report).collect();
    roster.name_the_last(&mut reports);
    reports
}
