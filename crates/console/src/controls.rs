//! Kills, pauses and cuts off the replicas of a local testnet. A request to the supervisor blocks its
//! thread, so each runs on a thread that does nothing else.

use crate::advisor::Advisor;
use crate::demand::{Demand, POLL_INTERVAL};
use crate::problem::Problem;
use axum::http::StatusCode;
use quorate_testnet::control::{self, NodeState, Reply, Request};
use quorate_testnet::links::{LinkState, Rule};
use quorate_testnet::{Error, Testnet};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

/// The pause after a look at the testnet is at least this many times as long as the look. The list
/// of links grows with the square of the replicas, and no packet passes while the supervisor writes it.
const REST_FACTOR: u32 = 10;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Action {
    Kill,
    Start,
    Pause,
    Resume,
    CutOff,
    Reconnect,
}

/// What a page asks for.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Control {
    #[serde(rename = "do")]
    action: Action,
    replica: usize,
}

/// The testnet at one moment.
#[derive(Clone)]
pub(crate) struct Seen {
    pub(crate) at: Instant,
    pub(crate) nodes: Vec<NodeState>,
    pub(crate) is_supervised: bool,
    pub(crate) has_links: bool,
    pub(crate) cut_off: BTreeSet<usize>,
}

pub(crate) struct Controls {
    dir: PathBuf,
    pub(crate) testnet: Testnet,
    advisor: Arc<dyn Advisor>,
    seen: watch::Sender<Seen>,
    /// Held during each exchange with the supervisor.
    turn: Arc<Mutex<()>>,
}

impl Controls {
    pub(crate) fn new(dir: PathBuf, testnet: Testnet, advisor: Arc<dyn Advisor>) -> Self {
        let (nodes, cut_off) = Default::default();
        let (at, is_supervised, has_links) = (Instant::now(), false, false);
        let seen = watch::Sender::new(Seen { at, nodes, is_supervised, has_links, cut_off });
        Self { dir, testnet, advisor, seen, turn: Arc::default() }
    }

    pub(crate) fn seen(&self) -> Seen {
        self.seen.borrow().clone()
    }

    /// Waits briefly until the testnet has been seen at `since` or later.
    pub(crate) async fn first_look(&self, since: Instant) {
        let mut seen = self.seen.subscribe();
        if since.elapsed() < 4 * POLL_INTERVAL {
            drop(timeout(4 * POLL_INTERVAL, seen.wait_for(|seen| seen.at >= since)).await);
        }
    }

    pub(crate) async fn keep_current(self: Arc<Self>, demand: Demand) {
        loop {
            demand.wait().await;
            let took = self.in_turn(|controls| {
                let asked = Instant::now();
                drop(controls.ask(&Request::Status));
                asked.elapsed()
            });
            sleep((REST_FACTOR * took.await).clamp(POLL_INTERVAL, 8 * POLL_INTERVAL)).await;
        }
    }

    pub(crate) async fn perform(self: &Arc<Self>, control: Control) -> Result<(), Problem> {
        self.in_turn(move |controls| controls.perform_here(control)).await
    }

    async fn in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let (turn, controls) = (self.turn.clone().lock_owned().await, self.clone());
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work(&controls)
        });
        match done.await {
            Ok(done) => done,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }

    fn perform_here(&self, Control { action, replica: node }: Control) -> Result<(), Problem> {
        let replicas = self.testnet.node.len();
        if node >= replicas {
            return Err(self.problem(Error::NoReplica { index: node, replicas }));
        }
        let signal = |name: &str| Request::Signal { node, signal: name.to_owned() };
        self.ask(&match action {
            Action::Kill => signal("KILL"),
            Action::Pause => signal("STOP"),
            Action::Resume => signal("CONT"),
            Action::Start => Request::Start { node },
            Action::CutOff => return self.set_cut(node, true),
            Action::Reconnect => return self.set_cut(node, false),
        })?;
        Ok(())
    }

    /// Cuts or restores the links of `node`. Their other faults, such as delays, stay.
    fn set_cut(&self, node: usize, cut: bool) -> Result<(), Problem> {
        let links = self.ask(&Request::Status)?.links;
        if links.is_empty() {
            return Err(self.no_links());
        }
        let mut cut_off = self.seen().cut_off;
        _ = if cut { cut_off.insert(node) } else { cut_off.remove(&node) };
        for (rule, directions) in changes(&links, node, &cut_off) {
            control::ask(&self.dir, &Request::Link { directions, rule })
                .map_err(|error| self.problem(error))?;
        }
        self.seen.send_modify(|seen| seen.cut_off = cut_off);
        self.ask(&Request::Status).map(drop)
    }

    fn problem(&self, error: Error) -> Problem {
        let [what, why, fix] = self.advisor.explain(error);
        Problem::new(StatusCode::CONFLICT, &what, why, &fix)
    }

    fn no_links(&self) -> Problem {
        let problem = |why: &str, fix: &str| {
            Problem::new(StatusCode::CONFLICT, "the links of this testnet cannot be cut", why, fix)
        };
        if self.testnet.node.len() == 1 {
            return problem("a single replica has no links", "run several replicas: quorate dev");
        }
        let dir = self.dir.display();
        let fix = match self.dir.join(quorate_testnet::DEV_MARKER).exists() {
            true => "stop the network, and add this option: quorate dev --links".to_owned(),
            false => {
                format!("restart the testnet: quorate testnet down {dir}; quorate testnet up {dir} --links")
            }
        };
        problem("the testnet was started without --links", &fix)
    }

    /// Asks the supervisor, and records the state that it reports.
    fn ask(&self, request: &Request) -> Result<Reply, Problem> {
        // The directory may have been given to another testnet since the console started.
        let reply = match Testnet::load(&self.dir) {
            Ok(testnet) if testnet.ledger == self.testnet.ledger => control::ask(&self.dir, request),
            _ => Err(Error::NotRunning { dir: self.dir.clone() }),
        };
        match &reply {
            Ok(reply) => self.record(reply),
            Err(Error::NotRunning { .. }) => self.record_absence(),
            Err(_) => {}
        }
        reply.map_err(|error| self.problem(error))
    }

    fn record(&self, Reply { nodes, links, .. }: &Reply) {
        let before = self.seen();
        self.seen.send_replace(Seen {
            at: Instant::now(),
            nodes: nodes.clone(),
            is_supervised: true,
            has_links: !links.is_empty(),
            cut_off: cut_off(links, &before.cut_off),
        });
    }

    /// Records that no supervisor runs. Whether somebody runs the replicas by hand is unknown.
    fn record_absence(&self) {
        let ended = "the testnet is not up";
        let down = |name: &String| NodeState {
            name: name.clone(),
            state: "down".to_owned(),
            pid: None,
            since_ms: 0,
            ended: ended.to_owned(),
        };
        let nodes = self.testnet.node.iter().map(|place| down(&place.name)).collect();
        let cut_off = BTreeSet::new();
        let (at, is_supervised, has_links) = (Instant::now(), false, false);
        self.seen.send_replace(Seen { at, nodes, is_supervised, has_links, cut_off });
    }
}

/// The replicas that are cut off, given those that were. If all others are cut off, the last replica
/// has no link left either, but it does not count: reconnecting another must restore their link.
fn cut_off(links: &[LinkState], before: &BTreeSet<usize>) -> BTreeSet<usize> {
    let all: BTreeSet<usize> = links.iter().map(|link| link.from).collect();
    let linked = links.iter().filter(|link| !link.rule.cut).flat_map(|link| [link.from, link.to]).collect();
    let is_explained = |node: usize| all.iter().all(|other| *other == node || before.contains(other));
    all.difference(&linked).copied().filter(|node| before.contains(node) || !is_explained(*node)).collect()
}

/// The new rules for the links of `node`, so that exactly those to and from `cut_off` are cut.
fn changes(links: &[LinkState], node: usize, cut_off: &BTreeSet<usize>) -> Vec<(Rule, Vec<(usize, usize)>)> {
    let mut changes: Vec<(Rule, Vec<(usize, usize)>)> = Vec::new();
    for link in links.iter().filter(|link| link.from == node || link.to == node) {
        let rule = Rule { cut: cut_off.contains(&link.from) || cut_off.contains(&link.to), ..link.rule };
        match changes.iter_mut().find(|(other, _)| *other == rule) {
            Some((_, directions)) => directions.push((link.from, link.to)),
            None => changes.push((rule, vec![(link.from, link.to)])),
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The links of three replicas, of which those that `is_cut` selects are cut.
    fn links(is_cut: impl Fn(usize, usize) -> bool) -> Vec<LinkState> {
        let link = |(from, to)| {
            let rule = Rule { cut: is_cut(from, to), ..Rule::default() };
            LinkState { from, to, rule, counts: Default::default() }
        };
        [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)].map(link).into()
    }

    #[test]
    fn the_last_replica_is_alone_but_not_cut_off() {
        let (all, two) = (links(|_, _| true), BTreeSet::from([0, 1]));
        assert_eq!(cut_off(&all, &two), two);
        let restored = changes(&all, 0, &BTreeSet::from([1])).into_iter().find(|(rule, _)| !rule.cut);
        assert_eq!(restored.unwrap().1, [(0, 2), (2, 0)]);
    }

    #[test]
    fn cuts_and_repairs_of_other_commands_are_noticed() {
        assert_eq!(cut_off(&links(|from, to| from == 2 || to == 2), &BTreeSet::new()), BTreeSet::from([2]));
        assert_eq!(cut_off(&links(|from, _| from == 2), &BTreeSet::from([2])), BTreeSet::new());
    }
}
