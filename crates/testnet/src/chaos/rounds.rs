//! The rounds of a chaos run. Each round disturbs replicas for a while, and then waits until all
//! replicas have recovered.

use super::disturbance::{Disturbance, Kind};
use super::history::Workers;
use super::reads::Readers;
use crate::control::{Reply, Request, ask};
use crate::error::{Error, Result};
use crate::layout::Testnet;
use crate::links::Rule;
use quorate_client::{Client, v1};
use std::path::Path;
use std::time::{Duration, Instant};

/// The time limit for the replicas to recover after a round. The same limit applies at the end of
/// the run, when all replicas must reach the same height.
const RECOVERY_LIMIT: Duration = Duration::from_secs(90);
/// How often replicas are asked for their status while they recover.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The disturbance of one replica, and its results.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// When the disturbance began, measured from the start of the clients.
    pub at: Duration,
    /// How long the disturbance lasted.
    pub lasts: Duration,
    /// The replica, and what happened to it.
    pub disturbance: Disturbance,
    /// Evidence that the disturbance took place, such as the number of lost packets.
    pub effect: String,
    /// Whether the evidence shows that the replica was disturbed.
    pub had_effect: bool,
    /// Number of transactions that were acknowledged during the disturbance.
    pub acknowledged: usize,
    /// Time from the end of the disturbance until all replicas had caught up.
    pub recovered: Duration,
}

/// The start time, duration and random seed of a chaos run.
pub(super) struct Schedule {
    pub(super) begin: Instant,
    pub(super) time: Duration,
    pub(super) seed: u64,
    /// The largest number of replicas to disturb at a time.
    pub(super) faults: usize,
}

/// The testnet under test, and the clients that use it.
pub(super) struct Chaos<'a> {
    /// Called with each event as soon as its round has ended.
    pub(super) on_event: &'a dyn Fn(&Event),
    pub(super) dir: &'a Path,
    pub(super) testnet: &'a Testnet,
    /// The rule of each link that no disturbance affects.
    pub(super) usual: Rule,
    pub(super) client: &'a Client,
    pub(super) workers: &'a Workers,
    pub(super) readers: &'a Readers,
}

impl Chaos<'_> {
    /// Runs rounds of disturbances for as long as `schedule` specifies.
    pub(super) async fn disturb(&self, schedule: &Schedule) -> Result<Vec<Event>> {
        let mut random = fastrand::Rng::with_seed(schedule.seed);
        let mut events = Vec::new();
        // On a busy machine, the start of the clients can take all the time of a short run.
        while events.is_empty() || schedule.begin.elapsed() < schedule.time {
            let first = events.is_empty();
            let (mut disturbances, lasts) = self.draw(&mut random, schedule.faults, first);
            if first {
                // The first round cuts the primary off from its peers. The primary may go on
                // answering reads until it notices. The round tests that these answers still meet
                // the consistency level that the client asked for.
                let primary = self.primary().await.unwrap_or_default();
                let count = self.testnet.node.len();
                disturbances = vec![Disturbance::of(Kind::Alone, primary, count, &mut random)];
            }
            for event in self.round(disturbances, lasts, schedule.begin, first).await? {
                (self.on_event)(&event);
                events.push(event);
            }
            tokio::time::sleep(Duration::from_millis(random.u64(100..1_000))).await;
        }
        Ok(events)
    }

    /// Chooses at random which replicas a round disturbs, how, and for how long.
    fn draw(&self, random: &mut fastrand::Rng, faults: usize, first: bool) -> (Vec<Disturbance>, Duration) {
        let count = self.testnet.node.len();
        let mut victims: Vec<usize> = (0..count).collect();
        random.shuffle(&mut victims);
        victims.truncate(random.usize(1..=faults));
        let lasts = Duration::from_millis(random.u64(if first { 2_000..4_000 } else { 300..4_000 }));
        let disturbances = victims.into_iter().map(|node| Disturbance::draw(node, count, random)).collect();
        (disturbances, lasts)
    }

    /// Disturbs replicas for a while, ends the disturbances, and waits until all replicas have
    /// recovered. `first` marks the first round, in which `disturbances[0]` must cut the primary
    /// off from its peers.
    async fn round(
        &self,
        disturbances: Vec<Disturbance>,
        lasts: Duration,
        begin: Instant,
        first: bool,
    ) -> Result<Vec<Event>> {
        let (before, acknowledged) = (self.ask(&Request::Status)?, self.workers.acknowledged());
        for request in disturbances.iter().flat_map(|one| one.begin(self.usual)) {
            self.ask(&request)?;
        }
        let at = begin.elapsed();
        tokio::time::sleep(lasts).await;
        if first {
            // The first round cuts the primary off from its peers, to test how it then answers
            // reads. So keep it cut off until it has answered one. That can take long, because the
            // primary refuses reads that need a newer state than its own.
            self.readers.answered(disturbances[0].node, at).await;
        }
        let lasts = begin.elapsed() - at;
        let during = self.ask(&Request::Status)?;
        let acknowledged = self.workers.acknowledged() - acknowledged;
        for request in disturbances.iter().flat_map(|one| one.end(self.usual)) {
            self.ask(&request)?;
        }
        let recovered = self.recovered().await?;
        let event = |disturbance: Disturbance| {
            let (effect, had_effect) = disturbance.effect(&before, &during);
            Event { at, lasts, disturbance, effect, had_effect, acknowledged, recovered }
        };
        Ok(disturbances.into_iter().map(event).collect())
    }

    fn ask(&self, request: &Request) -> Result<Reply> {
        ask(self.dir, request)
    }

    async fn primary(&self) -> Option<usize> {
        let all = self.statuses().await?;
        let newest = all.iter().max_by_key(|status| status.view)?;
        // After a promotion, a member's number is not that of its node.
        all.iter().position(|status| status.member == newest.primary)
    }

    /// Heals all links, starts replicas that are down, and resumes paused ones.
    pub(super) fn undo_all(&self) -> Result {
        self.ask(&Request::Heal)?;
        for (index, node) in self.ask(&Request::Status)?.nodes.iter().enumerate() {
            match node.state.as_str() {
                "down" => drop(self.ask(&Request::Start { node: index })?),
                "paused" => drop(self.ask(&Request::Signal { node: index, signal: "CONT".to_owned() })?),
                _ => {}
            }
        }
        Ok(())
    }

    /// The status of every replica; `None` if any replica does not answer, or is neither a
    /// voter nor a standby.
    async fn statuses(&self) -> Option<Vec<v1::Status>> {
        let answers = self.client.status().await;
        let all: Option<Vec<v1::Status>> = answers.into_iter().map(|(_, answer)| answer.ok()).collect();
        all.filter(|all| all.iter().all(|status| ["normal", "standby"].contains(&status.state.as_str())))
    }

    /// Waits until every replica votes again and is at most a few blocks behind.
    async fn recovered(&self) -> Result<Duration> {
        const LAG_LIMIT: u64 = 32;
        self.until("all replicas had caught up", |all| {
            let executed = || all.iter().map(|status| status.executed);
            executed().max().unwrap_or(0) - executed().min().unwrap_or(0) <= LAG_LIMIT
        })
        .await
    }

    /// Waits until all replicas have the same last block and its certificate. Call this only after
    /// the clients have stopped: while they send transactions, the last block keeps changing.
    pub(super) async fn settle(&self) -> Result<Duration> {
        self.until("all replicas had the same last block", |all| {
            all.windows(2).all(|pair| pair[0].executed == pair[1].executed)
                && all.iter().all(|status| status.certified == status.executed)
        })
        .await
    }

    async fn until(&self, what: &str, done: impl Fn(&[v1::Status]) -> bool) -> Result<Duration> {
        let begin = Instant::now();
        // A replica that is left behind in the next view also waits for the end of the term.
        let limit = RECOVERY_LIMIT + quorate_node::longest_term(&self.client.trust().genesis().parameters);
        loop {
            if self.statuses().await.is_some_and(|all| done(&all)) {
                return Ok(begin.elapsed());
            }
            if begin.elapsed() > limit {
                let states = self.states().await;
                return Err(Error::NotRecovered { limit, awaited: what.to_owned(), states });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Describes each replica's state and last block. For a replica that does not answer, gives the
    /// error instead.
    async fn states(&self) -> Vec<String> {
        let line = |(url, answer): (String, Result<v1::Status, _>)| match answer {
            Ok(status) => {
                format!("{} is in state {} at block {}", status.node, status.state, status.executed)
            }
            Err(why) => format!("{url}: {why}"),
        };
        self.client.status().await.into_iter().map(line).collect()
    }
}
