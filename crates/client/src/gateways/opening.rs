//! Decides how long a connection may take to open.
//!
//! A slow name server or link looks like a machine that is off. So no call cancels an opening, and the limits of
//! calls apply to it only while most other gateways are connected. Otherwise calls wait for it, until the caller's
//! timeout has passed once.

use crate::link::{NO_ADDRESS, NO_ANSWER};
use crate::lock;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};
use tonic::codegen::{BoxFuture, StdError};

/// How long calls wait for TCP if other gateways can serve them.
const TCP_WAIT: Duration = Duration::from_secs(1);
/// How often a further attempt joins those under way. Keep-alive pings begin only on an open connection, so nothing
/// else would notice that an attempt was dropped.
const ATTEMPT_EVERY: Duration = Duration::from_secs(4);
/// How long the attempts of one opening last.
const OPEN_LIMIT: Duration = Duration::from_secs(30);

/// What an opening waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Lookup,
    Tcp,
    Tls,
}

impl Step {
    pub(super) fn unfinished(self) -> String {
        match self {
            Self::Lookup => format!("{NO_ADDRESS}: the lookup of the name got {NO_ANSWER}"),
            Self::Tcp => format!("tcp connect error: {NO_ANSWER}"),
            Self::Tls => format!("the TLS handshake got {NO_ANSWER}"),
        }
    }

    fn timed_out(self) -> StdError {
        io::Error::new(io::ErrorKind::TimedOut, self.unfinished()).into()
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    gateways: usize,
    connected: usize,
}

impl Counts {
    /// Whether the gateways without a connection are few enough to be the ones that may fail.
    fn suffice(self) -> bool {
        self.gateways.saturating_sub(self.connected) <= (self.gateways + 1) / 3
    }
}

/// How many of a client's gateways are connected. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Reach {
    counts: watch::Sender<Counts>,
    /// The caller's timeout.
    patience: Duration,
}

impl Reach {
    pub(super) fn new(patience: Duration) -> Self {
        Self { counts: watch::Sender::default(), patience }
    }

    /// Resolves once `holds` is true. It is asked again whenever a connection opens or ends.
    async fn until(&self, holds: impl Fn(Counts) -> bool) {
        drop(self.counts.subscribe().wait_for(|counts| holds(*counts)).await);
    }
}

/// Counts a connection as open, until it is dropped.
pub(super) struct Open {
    reach: Reach,
    own: Arc<AtomicUsize>,
    weight: usize,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.own.fetch_sub(1, Ordering::Relaxed);
        self.reach.counts.send_modify(|counts| counts.connected -= self.weight);
    }
}

/// The opening of one connection, which yields a `T`.
pub(super) struct Opening<T> {
    reach: Reach,
    /// 1 for the connection that stands for its gateway in the [`Reach`], otherwise 0.
    weight: usize,
    open: Arc<AtomicUsize>,
    /// The furthest step of the attempts that are under way.
    step: watch::Sender<Option<Step>>,
    /// Since when calls have waited for this opening.
    since: Mutex<Option<Instant>>,
    /// The task of those attempts, while nobody waits for it.
    parked: Mutex<JoinSet<Result<T, StdError>>>,
}

impl<T> std::fmt::Debug for Opening<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Opening").field(&*self.step.borrow()).finish()
    }
}

impl<T> Drop for Opening<T> {
    fn drop(&mut self) {
        self.reach.counts.send_modify(|counts| counts.gateways -= self.weight);
    }
}

impl<T: Send + 'static> Opening<T> {
    /// `is_main` says that the gateway counts as connected while this connection is open.
    pub(super) fn new(reach: &Reach, is_main: bool) -> Arc<Self> {
        let weight = usize::from(is_main);
        reach.counts.send_modify(|counts| counts.gateways += weight);
        let (open, step, since, parked) = Default::default();
        Arc::new(Self { reach: reach.clone(), weight, open, step, since, parked })
    }

    /// The function with which an attempt reports its progress.
    pub(super) fn reached(&self) -> impl Fn(Step) + Clone + Send + use<T> {
        let furthest = self.step.clone();
        move |step| furthest.send_modify(|furthest| *furthest = Some(step).max(*furthest))
    }

    /// The step at which the connection stands, if it is opening.
    pub(super) fn step(&self) -> Option<Step> {
        *self.step.borrow()
    }

    /// Opens the connection, or goes on with the opening that an earlier call has left.
    ///
    /// # Errors
    /// Those of `attempt`, or that TCP is slow while other gateways can serve.
    pub(super) async fn open(
        &self,
        attempt: impl Fn() -> BoxFuture<T, StdError> + Send + 'static,
    ) -> Result<(T, Open), StdError> {
        let mut task = std::mem::take(&mut *lock(&self.parked));
        // A failure that nobody has waited for may be long past.
        if let Some(Ok(Ok(opened))) = task.try_join_next() {
            return Ok((opened, self.count_as_open()));
        }
        if task.is_empty() {
            task.spawn(race(attempt, self.step.clone()));
        }
        let patience = self.patience_left();
        let is_spare = async {
            drop(self.step.subscribe().wait_for(|step| *step == Some(Step::Tcp)).await);
            sleep(TCP_WAIT).await;
            let _ = timeout(patience.saturating_sub(TCP_WAIT), self.reach.until(Counts::suffice)).await;
            self.step() == Some(Step::Tcp)
        };
        tokio::select! {
            Some(ended) = task.join_next() => {
                *lock(&self.since) = None;
                Ok((ended??, self.count_as_open()))
            }
            true = is_spare => {
                *lock(&self.parked) = task;
                Err(Step::Tcp.timed_out())
            }
        }
    }

    fn patience_left(&self) -> Duration {
        self.reach.patience.saturating_sub(lock(&self.since).get_or_insert_with(Instant::now).elapsed())
    }

    fn count_as_open(&self) -> Open {
        *lock(&self.since) = None;
        self.open.fetch_add(1, Ordering::Relaxed);
        self.reach.counts.send_modify(|counts| counts.connected += self.weight);
        Open { reach: self.reach.clone(), own: self.open.clone(), weight: self.weight }
    }

    /// Drives `call` until its own `limit` shall begin: the connection is open, or other gateways can serve.
    /// Returns its result if it ends before, and `None` otherwise. Leaves `limit` of the caller's timeout.
    pub(super) async fn before_limit<F: Future + Unpin>(
        &self,
        limit: Duration,
        call: F,
    ) -> Option<F::Output> {
        let is_open = || self.open.load(Ordering::Relaxed) > 0;
        if is_open() {
            return None;
        }
        let may_begin = self.reach.until(|counts| is_open() || counts.suffice());
        tokio::select! {
            ended = call => Some(ended),
            _ = timeout(self.patience_left().saturating_sub(limit), may_begin) => None,
        }
    }
}

/// Begins an attempt every [`ATTEMPT_EVERY`], and returns the result of the first that ends.
async fn race<T>(
    attempt: impl Fn() -> BoxFuture<T, StdError>,
    step: watch::Sender<Option<Step>>,
) -> Result<T, StdError> {
    step.send_replace(Some(Step::Lookup));
    let (begun, mut turns, mut attempts) = (Instant::now(), interval(ATTEMPT_EVERY), FuturesUnordered::new());
    // The first tick waits for the timer's next millisecond.
    attempts.push(attempt());
    turns.reset();
    let ended = loop {
        tokio::select! {
            Some(ended) = attempts.next() => break Some(ended),
            _ = turns.tick() => match begun.elapsed() < OPEN_LIMIT {
                true => attempts.push(attempt()),
                false => break None,
            },
        }
    };
    let last = step.send_replace(None).unwrap_or(Step::Lookup);
    ended.unwrap_or_else(|| Err(last.timed_out()))
}

#[cfg(test)]
mod tests;
