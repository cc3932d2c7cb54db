//! The store that all protocols share: a mirror that follows the ledger, linearizable reads of it,
//! writes in bundles, and the timers of leases.

mod barrier;
mod bundles;
mod cache;
mod delivery;
mod error;
mod follow;
mod futile;
mod gateways;
mod leases;
pub(crate) mod ledger;
mod limits;
mod metrics;
mod patience;
mod queue;
mod receipts;
mod staging;
mod start;
#[cfg(test)]
mod tests;
mod timers;
mod work;

pub use cache::Cache;
pub use error::{Error, StartError};
pub use limits::Limits;
pub(crate) use receipts::receipts;

use crate::judge::Judge;
use crate::{AbortOnDrop, Mirror, Snapshot, Written, lock, until};
use futures_util::future::BoxFuture;
use ledger::{Facts, Ledger, Point};
use quorate_types::coord::{Code, Head, LeaseId, Request, Txn};
use quorate_types::roles::KeyRange;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// How long a read or write may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// The start fails if the mirror is behind and gets no block for this long.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The settings of a [`Store`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The scope of the leases that this proxy grants. It ends only leases whose scope lies within.
    pub scope: KeyRange,
    /// How much memory past revisions may take.
    pub history_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { scope: KeyRange::ALL, history_bytes: 256 << 20 }
    }
}

/// Reads and writes `coord`. Clones are cheap. The background tasks end with the last clone.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
    tasks: Arc<AbortOnDrop>,
}

/// What the store and its tasks share.
struct Shared {
    facts: Facts,
    scope: KeyRange,
    mirror: Mirror,
    recorder: cache::Recorder,
    /// The last block that the mirror has applied.
    applied: watch::Sender<Point>,
    /// Why no gateway has sent the next block, if that has failed.
    feed_failure: Mutex<Option<String>>,
    /// When gateways have last said that the next block is on its way.
    awaited: Mutex<Option<tokio::time::Instant>>,
    rounds: barrier::Rounds,
    quorum: watch::Sender<bool>,
    queue: queue::Queue,
    flights: bundles::Flights,
    terms: limits::KnownTerms,
    stagings: staging::Stagings,
    judge: Arc<Judge>,
    timers: timers::Timers,
    metrics: metrics::Metrics,
    stopped: watch::Sender<Option<String>>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("applied", &*self.shared.applied.borrow()).finish_non_exhaustive()
    }
}

impl Store {
    /// The value for [`quorate_client::Builder::valid_for`]. It limits how late a write can take
    /// effect after it has timed out.
    pub const VALID_FOR: Duration = Duration::from_secs(10);

    /// Builds the mirror, and returns once it is current. If `client` has no key, the store is
    /// read-only.
    ///
    /// # Errors
    /// If the ledger does not run `coord`, the key may not write in the scope, or no quorum answers.
    pub fn start(
        client: quorate_client::Client,
        options: Options,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with_cache(client, options, None)
    }

    /// Like [`Store::start`], but goes on with the mirror and the history in `cache`, and keeps them
    /// there. A cache that is damaged, outdated or cannot be written costs only the history.
    ///
    /// # Errors
    /// As [`Store::start`].
    pub fn start_with_cache(
        client: quorate_client::Client,
        options: Options,
        cache: Option<Cache>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let sizes = [
                client.max_transaction_bytes(),
                client.trust().genesis().parameters.max_transaction_bytes as usize,
            ];
            let [most, needed] = sizes.map(|size| size - quorate_types::Signature::LEN);
            if most < needed {
                return Err(StartError::SignerTooSmall { most, needed });
            }
            gateways::check(&client, &options.scope).await?;
            Self::launch(client, options, cache).await
        })
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) async fn start_on(ledger: impl Ledger, options: Options) -> Result<Self, StartError> {
        Self::launch(ledger, options, None).await
    }

    async fn launch(ledger: impl Ledger, options: Options, cache: Option<Cache>) -> Result<Self, StartError> {
        let shared = Arc::new(Shared {
            facts: ledger.facts(),
            scope: options.scope.clone(),
            mirror: Mirror::new(options.history_bytes),
            recorder: cache::Recorder::default(),
            applied: watch::Sender::new(Point { height: 0, head: Head::EMPTY }),
            feed_failure: Mutex::default(),
            awaited: Mutex::default(),
            rounds: barrier::Rounds::default(),
            quorum: watch::Sender::new(false),
            queue: queue::Queue::default(),
            flights: bundles::Flights::default(),
            terms: limits::KnownTerms::read(ledger.clone()).await.map_err(StartError::Ledger)?,
            stagings: staging::Stagings::new(&ledger.facts()),
            judge: Arc::new(Judge::new(
                Some(options.scope.clone()),
                Some("the mirror is not current yet".to_owned()),
            )),
            timers: timers::Timers::new(options.scope),
            metrics: metrics::Metrics::default(),
            stopped: watch::Sender::new(None),
        });
        start::begin(&shared, &ledger, cache).await?;
        let tasks = tokio::spawn(run(shared.clone(), ledger)).abort_handle();
        let store = Self { shared, tasks: Arc::new(AbortOnDrop(tasks)) };
        tokio::select! {
            caught_up = store.catch_up() => caught_up?,
            why = store.stopped() => return Err(StartError::Diverged(why)),
        }
        store.shared.judge.open();
        follow::begin_history(&store.shared).await;
        Ok(store)
    }

    /// Waits for the first barrier, as long as blocks keep arriving or are on their way.
    async fn catch_up(&self) -> Result<(), StartError> {
        let (mut quorum, mut applied) = (self.quorum(), self.shared.applied.subscribe());
        while timeout(START_TIMEOUT, quorum.wait_for(|has| *has)).await.is_err() {
            if !applied.has_changed().unwrap_or(false) && !self.shared.has_awaited_within(START_TIMEOUT) {
                return Err(StartError::Ledger(self.health().err().unwrap_or_default()));
            }
            applied.mark_unchanged();
        }
        Ok(())
    }

    /// The mirror. It may lag behind the ledger; [`Store::current`] does not.
    pub fn mirror(&self) -> &Mirror {
        &self.shared.mirror
    }

    /// The scope for the leases that this proxy grants.
    pub fn scope(&self) -> &KeyRange {
        &self.shared.scope
    }

    /// The maximum length of [`Request::to_bytes`], unless the request's values travel in pieces.
    pub fn max_request_bytes(&self) -> usize {
        self.shared.facts.max_request_bytes()
    }

    /// A number that all proxies of this ledger share.
    pub fn cluster_id(&self) -> u64 {
        self.shared.facts.cluster_id
    }

    /// Returns a state with every write that any proxy answered before this call.
    ///
    /// # Errors
    /// If no quorum answers within 7 s, or the store has stopped.
    pub async fn current(&self) -> Result<Snapshot, Error> {
        self.shared.running()?;
        let reached = timeout(REQUEST_TIMEOUT, self.shared.barrier()).await;
        self.shared.running()?;
        match reached {
            Ok(()) => Ok(self.shared.mirror.latest()),
            Err(_) if *self.shared.quorum.borrow() => Err(Error::Timeout),
            Err(_) => Err(Error::NoQuorum),
        }
    }

    /// Executes `request` at most once, and returns when the mirror has applied it. If the caller
    /// drops the future before the request is signed, it is never sent. Values that do not fit into
    /// a bundle go ahead in pieces. A txn with large values that changes nothing is answered as a read.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Timeout`] and [`Error::Throttled`], the request may still take
    /// effect.
    pub async fn write(&self, request: Request) -> Result<Written, Error> {
        match request {
            Request::Txn(mut txn) => match futile::answer(self, &mut txn).await? {
                Some(unchanged) => Ok(unchanged),
                None => self.send(txn).await,
            },
            request => self.shared.write(&request).await,
        }
    }

    /// Like [`Store::write`], but always asks the ledger. For a txn that relies on writes under way.
    pub(crate) async fn send(&self, txn: Txn) -> Result<Written, Error> {
        staging::write(&self.shared, txn).await
    }

    /// Renews a lease. Returns for how many seconds from now no proxy will end it: at least 1.
    ///
    /// # Errors
    /// As [`Store::write`]. The code is [`Code::LeaseNotFound`] if the lease has ended.
    pub async fn renew(&self, id: LeaseId) -> Result<i64, Error> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let sent = Instant::now();
            let written = self.shared.write_until(&Request::Renew(id), deadline).await?;
            let lease = written.after.lease(id).ok_or(Error::Refused(Code::LeaseNotFound))?;
            if let left @ 1.. = leases::promise(lease.ttl_s, sent.elapsed()) {
                return Ok(left);
            }
        }
    }

    /// What is left of a lease's TTL by this proxy's timer. `None` if the mirror lacks the lease.
    pub fn remaining(&self, id: LeaseId) -> Option<Duration> {
        let lease = self.shared.mirror.latest().lease(id)?;
        Some(self.shared.timers.remaining(id, &lease))
    }

    /// Whether the ledger works for this proxy: the mirror has been proven current within the last 3 s,
    /// and writes have not stalled.
    pub fn quorum(&self) -> watch::Receiver<bool> {
        self.shared.quorum.subscribe()
    }

    /// How long ago the ledger last worked for this proxy. With a quorum, that is about a second at most.
    pub fn last_contact(&self) -> Duration {
        self.shared.judge.last_contact()
    }

    /// Checks that the store can read and, if it has a key, write.
    ///
    /// # Errors
    /// What is wrong.
    pub fn health(&self) -> Result<(), String> {
        let shared = &self.shared;
        if let Some(why) = shared.stopped.borrow().clone() {
            return Err(why);
        }
        shared.judge.health()?;
        shared.timers.denied().map_or(Ok(()), |id| Err(leases::missing_right(id, &shared.scope)))
    }

    /// The judge, and what keeps it running.
    pub(crate) fn judge(&self) -> (Arc<Judge>, Arc<AbortOnDrop>) {
        (self.shared.judge.clone(), self.tasks.clone())
    }

    /// The store's metrics in the OpenMetrics text format, with the final `# EOF`.
    pub fn metrics(&self) -> String {
        metrics::render(&self.shared, self.health().is_ok())
    }

    /// Waits until the store cannot go on, and says why. The proxy must then exit.
    pub async fn stopped(&self) -> String {
        until(&self.shared.stopped, Option::is_some).await.unwrap_or_default()
    }
}

impl Shared {
    fn running(&self) -> Result<(), Error> {
        if self.stopped.borrow().is_some() { Err(Error::Stopped) } else { Ok(()) }
    }
}

/// Runs the store's tasks. If one ends or panics, stops them all.
async fn run(shared: Arc<Shared>, ledger: impl Ledger) {
    let mut tasks = JoinSet::new();
    tasks.spawn(follow::follow(shared.clone(), ledger.clone()));
    tasks.spawn(barrier::ask_rounds(shared.clone(), ledger.clone()));
    let (work, source) = (shared.clone(), ledger.clone());
    tasks.spawn(async move {
        work.judge.run(&source, &*work).await;
        "the proxy no longer checks its health; please report this bug".to_owned()
    });
    if shared.facts.has_key {
        for kind in [timers::Kind::Own, timers::Kind::Narrower] {
            tasks.spawn(leases::end_expired(shared.clone(), ledger.clone(), kind));
        }
        tasks.spawn(bundles::send(shared.clone(), ledger));
    }
    let Some(ended) = tasks.join_next().await else { return };
    let why =
        ended.unwrap_or_else(|error| format!("a task of the proxy failed ({error}); please report this bug"));
    tasks.shutdown().await;
    shared.stopped.send_replace(Some(why));
    shared.quorum.send_replace(false);
    shared.queue.clear();
    shared.flights.clear();
}
