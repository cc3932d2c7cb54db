//! A chaos run: clients send transactions and reads while replicas are killed, paused and cut off.
//! Afterwards, checks compare all answers with each other and with the ledgers of all replicas.
//!
//! [`run`] starts the clients that write (`history`) and read (`reads`), and disturbs the replicas
//! in `rounds`. [`Record::check`] then runs the `checks`: `register` decides whether the answers are
//! linearizable, and `ledger` reads the blocks that they must match.

mod checks;
mod disturbance;
mod history;
mod ledger;
mod reads;
mod register;
mod rounds;
mod workload;

use crate::control::{Request, ask};
use crate::error::{Error, Result};
use crate::layout::Testnet;
use crate::links::Rule;
use crate::ready::{all_answer, ready};
use checks::Run;
pub use disturbance::{Disturbance, Kind};
pub use history::History;
use history::Workers;
use quorate_proof::TrustRoot;
use reads::{Read, Readers};
pub use rounds::Event;
use rounds::{Chaos, Schedule};
use std::path::Path;
use std::time::{Duration, Instant};

/// How long the testnet may take to commit a first transaction.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// The parameters of a chaos run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// How long to begin new rounds of disturbances.
    pub time: Duration,
    /// The same seed repeats the same disturbances, but not at exactly the same times.
    pub seed: u64,
    /// The largest number of replicas to disturb at a time; at least 1.
    pub faults: usize,
    /// Transactions per second.
    pub load: u32,
    /// The state of every link during the run. Disturbances come on top of it.
    pub usual: Rule,
}

/// What happened during a chaos run, and what its clients saw.
#[derive(Debug)]
pub struct Record {
    /// The disturbances, in their order.
    pub events: Vec<Event>,
    /// The answers to transactions.
    pub history: History,
    reads: Vec<Read>,
}

/// Runs the clients and disturbs the replicas at the same time. Calls `on_event` for each
/// disturbance once the replicas have recovered from it. Returns when the clients have stopped and
/// all replicas have recovered. The testnet in `dir` must be up, with simulated links.
///
/// # Errors
/// If the testnet does not commit at the start, or does not recover from a disturbance.
///
/// # Panics
/// If `plan.faults` is 0.
pub async fn run(dir: &Path, testnet: &Testnet, plan: &Plan, on_event: impl Fn(&Event)) -> Result<Record> {
    let client = ready(dir, READY_LIMIT).await?;
    all_answer(dir, &client, READY_LIMIT).await?;
    let begin = Instant::now();
    let workers = Workers::start(&client, dir, plan.load, begin)?;
    let readers = Readers::start(dir, testnet, begin).await?;
    let chaos = Chaos {
        on_event: &on_event,
        dir,
        testnet,
        usual: plan.usual,
        client: &client,
        workers: &workers,
        readers: &readers,
    };
    let schedule = Schedule { begin, time: plan.time, seed: plan.seed, faults: plan.faults };
    let events = match slow_down(dir, plan.usual).await {
        Ok(()) => chaos.disturb(&schedule).await,
        Err(error) => Err(error),
    };
    // Heal the testnet even if a round failed.
    let healed = chaos.undo_all();
    let (history, reads) = (workers.stop().await, readers.stop().await);
    let events = events?;
    healed?;
    chaos.settle().await?;
    Ok(Record { events, history, reads })
}

/// Gives every link `rule`, and fails if the ledger no longer commits then. All transactions of such a run would
/// wait for its end, and the checks would show nothing.
async fn slow_down(dir: &Path, rule: Rule) -> Result {
    if rule == Rule::default() {
        return Ok(());
    }
    let directions = ask(dir, &Request::Status)?.links.iter().map(|link| (link.from, link.to)).collect();
    ask(dir, &Request::Link { directions, rule })?;
    match ready(dir, READY_LIMIT).await {
        Err(Error::NoCommit { limit, why, .. }) => Err(Error::SlowLinks { limit, why }),
        other => other.map(drop),
    }
}

impl Record {
    /// Checks the clients' answers, and the files of every replica in `dir`. Returns one sentence
    /// for each property that holds.
    ///
    /// # Errors
    /// Returns [`Error::Violation`] for the first property that does not hold.
    pub fn check(&self, dir: &Path, testnet: &Testnet, trust: &TrustRoot) -> Result<Vec<String>> {
        Run { dir, testnet, trust, events: &self.events, history: &self.history, reads: &self.reads }.check()
    }
}
