//! `quorate sql follow`: keeps a copy current, through outages of the ledger and of the database.

use super::Db;
use super::failures::{Stop, may_pass};
use super::health::Health;
use super::start::{Source, Start};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::progress::Steps;
use crate::runtime;
use crate::schema::Document;
use crate::watch::{Outage, is_replaced};
use clap::Args;
use quorate_api::server::{self, Limits};
use quorate_client::Client;
use quorate_sql::{Error, Follower, LedgerCopy, Location};
use quorate_system::wall_ms;
use quorate_types::Seq;
use serde::Serialize;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use utoipa::ToSchema;

/// How many connections the port of --metrics takes. The database needs file descriptors too.
const MAX_PROBES: usize = 64;
/// How often a quorum is asked for the newest block.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(5);
/// While it catches up, a follower commits only if it is full, or no block has come for this long.
const IDLE: Duration = Duration::from_millis(100);
/// The pause after a failure. It doubles until a write succeeds. A second follower also looks this often for its turn.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// How long a follower may take to stop. Ending it at any moment is safe, but leaves SQLite's log behind.
const STOP_LIMIT: Duration = Duration::from_secs(5);

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Debug, Args)]
pub(crate) struct Follow {
    #[command(flatten)]
    db: Db,
    /// Serve /livez, /readyz and /metrics at IP:PORT, without TLS
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<SocketAddr>,
    /// Begin a new copy with the state of the last checkpoint, without earlier history
    #[arg(long)]
    from_checkpoint: bool,
}

/// Printed once, when the copy is current for the first time.
#[derive(Serialize, ToSchema)]
pub(super) struct Following {
    /// The file, or the URL without user and password.
    db: String,
    height: u64,
    /// Where health and metrics are served.
    #[schema(required)]
    metrics: Option<String>,
}

pub(crate) const SQL_FOLLOW: Document<Following> = Document::new("sql.follow");

struct Service<'a> {
    source: Source<'a>,
    location: Location,
    start: Start,
    health: Health,
    metrics: Option<SocketAddr>,
    /// Heights that were the newest, each with the time by which it was.
    currents: mpsc::Receiver<(Seq, u64)>,
    /// The time of our last confirmation, or of our start. A later one in the copy is another follower's.
    confirmed_ms: u64,
    pause: Duration,
    has_connected: bool,
    has_followed: bool,
    was_current: bool,
}

pub(super) fn run(context: &Context, asked: &Follow) -> Result {
    let (runtime, health) = (runtime::new(0)?, Health::default());
    health.facts().obstacle = Some("the follower is starting".to_owned());
    let done = runtime.block_on(connect(context, asked, &health)).and_then(|(client, metrics)| {
        let (sender, currents) = mpsc::channel();
        runtime.spawn(ask_for_heights(client.clone(), health.clone(), sender));
        let mut service = Service {
            source: Source { runtime: &runtime, client: &client, output: context.output },
            location: asked.db.location(client.trust().ledger())?,
            start: if asked.from_checkpoint { Start::Checkpoint } else { Start::Genesis },
            health,
            metrics,
            currents,
            confirmed_ms: wall_ms(),
            pause: FIRST_PAUSE,
            has_connected: false,
            has_followed: false,
            was_current: false,
        };
        service.run().map_err(|stop| runtime.block_on(stop.explained(&client, &service.location)))
    });
    runtime.shutdown_background();
    done
}

async fn connect(context: &Context, asked: &Follow, health: &Health) -> Result<(Client, Option<SocketAddr>)> {
    let listen = |kind| signal(kind).expect("the system must report signals");
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt()), listen(SignalKind::terminate()));
    tokio::spawn(async move {
        tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        IS_STOPPING.store(true, Ordering::Relaxed);
        tokio::time::sleep(STOP_LIMIT).await;
        std::process::exit(0)
    });
    let mut served = None;
    if let Some(address) = asked.metrics {
        let listener = tokio::net::TcpListener::bind(address)
            .await
            .map_err(|error| Failure::listen("tcp", address, &error))?;
        served = listener.local_addr().ok();
        tokio::spawn(server::listen(listener, health.routes(), Limits::MODEST, MAX_PROBES));
    }
    Ok((context.client(None).await?, served))
}

/// This goes on while the follower waits for its database, so the metrics show how far it falls behind.
async fn ask_for_heights(client: Client, health: Health, currents: mpsc::Sender<(Seq, u64)>) {
    loop {
        let asked_ms = wall_ms();
        if let Ok(height) = client.current_height().await {
            let mut facts = health.facts();
            facts.ledger_height = facts.ledger_height.max(height);
            let _ = currents.send((Seq::new(height), asked_ms));
        }
        tokio::time::sleep(CONFIRM_INTERVAL).await;
    }
}

/// Sleeps, unless the follower is to stop.
fn rest(pause: Duration) {
    let begun = Instant::now();
    while begun.elapsed() < pause && !IS_STOPPING.load(Ordering::Relaxed) {
        std::thread::sleep(IDLE);
    }
}

impl Service<'_> {
    /// After any trouble with the database, even a lost answer to a commit, only the copy knows where it is.
    fn run(&mut self) -> Result<(), Stop> {
        while !IS_STOPPING.load(Ordering::Relaxed) {
            let Err(stop) = self.attempt() else { break };
            let is_gone = matches!(stop, Stop::Ledger(_))
                && self.source.runtime.block_on(is_replaced(self.source.client));
            // A server or a right that was never there is a mistake in the set-up.
            let lacks_right = matches!(stop, Stop::Copy(Error::Denied(_)));
            let is_set_up = if lacks_right { self.has_followed } else { self.has_connected };
            let Some(why) = stop.passing().filter(|_| is_set_up && !is_gone) else {
                return Err(stop);
            };
            self.failed(format!("{why}; trying again"));
            rest(self.pause);
            self.pause = LONGEST_PAUSE.min(2 * self.pause);
        }
        Ok(())
    }

    /// Notes a failure once, however often it recurs.
    fn failed(&self, why: String) {
        let mut facts = self.health.facts();
        facts.restarts += 1;
        facts.obstacle = None;
        let is_new = facts.failure.replace(why.clone()).as_ref() != Some(&why);
        drop(facts);
        if is_new {
            self.source.output.note(why);
        }
    }

    /// Only a write shows that a failure has passed.
    fn recovered(&mut self) {
        self.health.facts().failure = None;
        self.pause = FIRST_PAUSE;
    }

    /// Notes an obstacle once.
    fn hindered(&self, why: String) {
        if self.health.facts().obstacle.replace(why.clone()).as_ref() != Some(&why) {
            self.source.output.note(why);
        }
    }

    /// Notes how far the copy is, whoever has written it.
    fn look_at(&self, copy: &mut LedgerCopy) -> Result<(), Error> {
        let height = copy.head()?.map_or(0, |head| head.height.get());
        self.health.facts().height = height;
        Ok(())
    }

    fn attempt(&mut self) -> Result<(), Stop> {
        let mut copy = LedgerCopy::writer(&self.location, self.source.client.trust().ledger())?;
        self.has_connected = true;
        self.look_at(&mut copy)?;
        while !copy.try_lock(self.confirmed_ms, wall_ms())? {
            self.hindered("another follower writes to the copy; this one takes over when it ends".to_owned());
            self.currents.try_iter().for_each(drop);
            if IS_STOPPING.load(Ordering::Relaxed) {
                return Ok(());
            }
            rest(FIRST_PAUSE);
            self.look_at(&mut copy)?;
        }
        copy.try_write()?;
        let follower = self.source.follower(copy, self.start)?;
        self.has_followed = true;
        self.source.output.note(format!(
            "following from block {} into {}",
            follower.height().next(),
            self.location
        ));
        self.health.facts().obstacle = None;
        self.follow(follower)
    }

    fn follow(&mut self, mut follower: Follower) -> Result<(), Stop> {
        let Source { runtime, client, output } = self.source;
        let (first, mut blocks, mut steps) =
            (follower.height(), self.source.blocks(&follower), Steps::new(output));
        let (mut unconfirmed, mut outage) = (VecDeque::new(), Outage::default());
        while !IS_STOPPING.load(Ordering::Relaxed) {
            unconfirmed.extend(self.currents.try_iter());
            let wanted = unconfirmed.back().map_or(Seq::ZERO, |(height, _)| *height);
            let next =
                runtime.block_on(async { tokio::time::timeout(IDLE, blocks.recv()).await }).ok().flatten();
            let is_waiting = match next {
                Some(Ok(block)) => {
                    follower.add(block, &client.trust())?;
                    (self.health.facts().obstacle, outage) = (None, Outage::default());
                    follower.height() < wanted || !blocks.is_empty()
                }
                Some(Err(error)) if may_pass(&error) && !runtime.block_on(is_replaced(client)) => {
                    self.health.facts().obstacle = Some(outage.note(output, &error.into()));
                    false
                }
                Some(Err(error)) => {
                    return follower.commit(&client.trust()).map_err(Stop::from).and(Err(error.into()));
                }
                None => false,
            };
            if !is_waiting {
                follower.commit(&client.trust())?;
            }
            if follower.committed() > first {
                self.recovered();
            }
            if follower.height() < wanted && !self.was_current {
                steps.at(
                    "copying",
                    "blocks",
                    follower.height().get() - first.get(),
                    wanted.get() - first.get(),
                );
            }
            let reached =
                unconfirmed.iter().take_while(|(height, _)| *height <= follower.committed()).count();
            if let Some((_, time_ms)) = unconfirmed.drain(..reached).next_back() {
                follower.confirm(time_ms)?;
                steps = Steps::new(output);
                self.confirmed(follower.committed(), time_ms);
            }
            let mut facts = self.health.facts();
            (facts.height, facts.history_rows) = (follower.committed().get(), follower.history_rows());
            facts.active_ms = wall_ms();
        }
        Ok(follower.commit(&client.trust())?)
    }

    fn confirmed(&mut self, height: Seq, time_ms: u64) {
        self.recovered();
        self.confirmed_ms = time_ms;
        let mut facts = self.health.facts();
        (facts.obstacle, facts.height, facts.confirmed_ms) = (None, height.get(), time_ms);
        drop(facts);
        if !std::mem::replace(&mut self.was_current, true) {
            let (db, metrics) = (self.location.to_string(), self.metrics.map(|address| address.to_string()));
            let document = SQL_FOLLOW.of(&Following { db, height: height.get(), metrics });
            self.source.output.event(&document, || format!("current at block {height}"));
        }
    }
}
