//! Signs with a vote key that is behind an agent, and watches that agent.
//!
//! The core thread signs its votes itself, and waits for as long as the agent fails. All other signatures take
//! turns, so that whoever asks for them cannot delay the votes. A key in memory needs none of this.

use crate::diagnostics::metrics::Metrics;
use crate::pipeline::channel::lock;
use quorate_api::condition::alarm;
use quorate_api::v1;
use quorate_crypto::Signer;
use quorate_custody::{SignError, SigningKey};
use quorate_types::{Parameters, PublicKey, Signature};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, oneshot, watch};

/// How long one attempt may take.
pub(crate) const ATTEMPT_LIMIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a request waits for the end of a view change.
const VIEW_CHANGE_WAIT: Duration = Duration::from_secs(1);
/// An agent counts as away once the core has waited this long for one vote.
const AWAY_AFTER: Duration = Duration::from_secs(1);
/// How often the node tries the agent, so that an idle ledger shows its failure too.
const TRIAL_INTERVAL: Duration = Duration::from_secs(1);
/// The usual time of a signature is the median of the last ones.
const TIMES_KEPT: usize = 31;
const TIMES_NEEDED: usize = 5;
/// How many requests may wait in each lane.
const PLACES: usize = 32;

/// The longest usual time of a signature. A view change signs twice for each block since the last checkpoint,
/// and must end before the next view's timer does.
pub fn slowest_signature(parameters: &Parameters) -> Duration {
    Duration::from_micros(128_000 / parameters.checkpoint_every.max(1))
}

/// The size of the longest statement that a member signs, which is a NEW-VIEW.
pub(crate) fn longest_statement(quorum: usize, parameters: &Parameters) -> usize {
    84 + 34 * quorum + 32 * usize::try_from(parameters.window).unwrap_or(usize::MAX / 64)
}

/// Who asks for a signature that is no vote. The two lanes alternate, so a flood in one leaves the other half.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    /// Members and operators.
    Known,
    /// Whoever reaches the client API.
    Anybody,
}

/// Why there is no signature for a lane.
pub(crate) enum Unsigned {
    /// The lane is full, or a view change needs the agent.
    Busy,
    /// The agent fails, for this reason.
    Away(String),
}

struct Queue {
    places: Semaphore,
    /// Only the first in the lane asks for the turn.
    head: tokio::sync::Mutex<()>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Queue {
    fn new(turn: Arc<tokio::sync::Mutex<()>>) -> Self {
        Self { places: Semaphore::new(PLACES), head: tokio::sync::Mutex::default(), turn }
    }
}

#[derive(Default)]
struct Observed {
    /// Why the last attempt has failed.
    failure: Option<String>,
    /// When the core asked for the vote that it still waits for.
    core_since: Option<Instant>,
    times: VecDeque<Duration>,
}

/// The vote key of one run.
pub(crate) struct VoteSigner {
    key: SigningKey,
    slowest: Duration,
    metrics: Arc<Metrics>,
    observed: Mutex<Observed>,
    lanes: [Queue; 2],
    /// For the next key of a rotation, whose agent may hang while this run's works.
    of_next_key: Queue,
    changes_view: watch::Sender<bool>,
    has_ended: AtomicBool,
    has_given_up: AtomicBool,
    /// Set once the process must stop.
    is_stopping: Arc<AtomicBool>,
}

impl VoteSigner {
    pub(crate) fn new(
        key: SigningKey,
        parameters: &Parameters,
        metrics: Arc<Metrics>,
        is_stopping: Arc<AtomicBool>,
    ) -> Self {
        metrics.signer(false, None);
        let turn = Arc::<tokio::sync::Mutex<()>>::default();
        Self {
            key,
            slowest: slowest_signature(parameters),
            metrics,
            observed: Mutex::default(),
            lanes: [Queue::new(turn.clone()), Queue::new(turn)],
            of_next_key: Queue::new(Arc::default()),
            changes_view: watch::Sender::new(false),
            has_ended: AtomicBool::new(false),
            has_given_up: AtomicBool::new(false),
            is_stopping,
        }
    }

    pub(crate) const fn key(&self) -> &SigningKey {
        &self.key
    }

    pub(crate) fn set_changes_view(&self, changes_view: bool) {
        self.changes_view.send_if_modified(|held| std::mem::replace(held, changes_view) != changes_view);
    }

    /// Lets a core that waits for the agent give up.
    pub(crate) fn end_run(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    /// Whether the run has ended while the core waited for a vote. The core has then got zeros in place of that
    /// signature, so nothing of that turn or a later one may be logged or sent, as after a crash.
    pub(crate) fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    /// Why the agent gives no signatures, if it does not.
    pub(crate) fn why_away(&self) -> Option<String> {
        let observed = lock(&self.observed);
        let waited = observed.core_since.map(|since| since.elapsed()).filter(|waited| *waited >= AWAY_AFTER);
        let silent = || Some(format!("{} has not answered for {} s", self.key.name(), waited?.as_secs()));
        observed.failure.clone().or_else(silent)
    }

    pub(crate) fn alarm(&self) -> Option<v1::Alarm> {
        if let Some(why) = self.why_away() {
            return Some(v1::Alarm::new(alarm::SIGNER_AWAY, format!("it cannot sign: {why}")));
        }
        let usual = usual(&lock(&self.observed).times).filter(|usual| *usual > self.slowest)?;
        let (name, slowest) = (self.key.name(), self.slowest);
        let text =
            format!("{name} takes {usual:.2?} for a signature, but a quick failover allows {slowest:?}");
        Some(v1::Alarm::new(alarm::SLOW_SIGNER, text))
    }

    /// Signs with `key`, which is this run's or the next of a rotation. Such signatures get at most a quarter of
    /// the agent's time, and none in a view change. They wait for the end of a short one.
    pub(crate) async fn sign(
        self: &Arc<Self>,
        lane: Lane,
        key: &SigningKey,
        bytes: Vec<u8>,
    ) -> Result<Signature, Unsigned> {
        let away = |error: SignError| Unsigned::Away(error.to_string());
        if key.is_in_memory() {
            return key.sign(&bytes).map_err(away);
        }
        let is_next = key.public_key() != self.key.public_key();
        let check = || self.why_away().filter(|_| !is_next).map_or(Ok(()), |why| Err(Unsigned::Away(why)));
        check()?;
        let deadline = tokio::time::Instant::now() + VIEW_CHANGE_WAIT;
        let queue = if is_next { &self.of_next_key } else { &self.lanes[lane as usize] };
        let _place = queue.places.try_acquire().map_err(|_| Unsigned::Busy)?;
        let head = queue.head.lock().await;
        let turn = queue.turn.clone().lock_owned().await;
        drop(head);
        let mut changes_view = self.changes_view.subscribe();
        let is_over = changes_view.wait_for(|changes| is_next || !changes);
        let is_free = tokio::time::timeout_at(deadline, is_over).await.is_ok();
        check()?;
        if !is_free {
            return Err(Unsigned::Busy);
        }
        let (signer, key, (answer, answered)) = (self.clone(), key.clone(), oneshot::channel());
        // The turn and the rest after it last even if the caller hangs up.
        tokio::task::spawn_blocking(move || {
            let (begun, signed) = (Instant::now(), signer.attempt(&key, &bytes));
            let rest = if signed.is_ok() { 3 * begun.elapsed() } else { RETRY_PAUSE };
            let _ = answer.send(signed);
            std::thread::sleep(rest.min(AWAY_AFTER));
            drop(turn);
        });
        answered.await.map_err(|_| Unsigned::Busy)?.map_err(away)
    }

    /// Tries the agent now and then, until the future is dropped.
    pub(crate) async fn watch(self: &Arc<Self>) {
        while !self.key.is_in_memory() {
            let signer = self.clone();
            let _ = tokio::task::spawn_blocking(move || signer.attempt(&signer.key, SigningKey::TRIAL)).await;
            let (failed, timed) = {
                let observed = lock(&self.observed);
                (observed.failure.is_some(), observed.times.len() >= TIMES_NEEDED)
            };
            tokio::time::sleep(if failed || timed { TRIAL_INTERVAL } else { RETRY_PAUSE }).await;
        }
    }

    fn attempt(&self, key: &SigningKey, bytes: &[u8]) -> Result<Signature, SignError> {
        let (begun, signed) = (Instant::now(), key.sign(bytes));
        if key.public_key() != self.key.public_key() {
            return signed;
        }
        let mut observed = lock(&self.observed);
        let failure = signed.as_ref().err().map(ToString::to_string);
        match (&observed.failure, &failure) {
            (None, Some(why)) => {
                tracing::error!(
                    event = "signer_away",
                    why,
                    "this node cannot vote until it can sign again: {why}"
                );
            }
            (Some(_), None) => tracing::info!(event = "signer_back", "{} signs again", key.name()),
            _ => {}
        }
        if failure.is_none() {
            observed.times.truncate(TIMES_KEPT - 1);
            observed.times.push_front(begun.elapsed());
        }
        self.metrics.signer(failure.is_some(), usual(&observed.times));
        observed.failure = failure;
        signed
    }

    /// Asks until the agent signs, or the run ends.
    fn vote(&self, bytes: &[u8]) -> Signature {
        lock(&self.observed).core_since = Some(Instant::now());
        while !self.has_given_up() {
            if let Ok(signature) = self.attempt(&self.key, bytes) {
                lock(&self.observed).core_since = None;
                return signature;
            }
            std::thread::sleep(RETRY_PAUSE);
            let must_end = self.has_ended.load(Ordering::Relaxed) || self.is_stopping.load(Ordering::Relaxed);
            self.has_given_up.store(must_end, Ordering::Relaxed);
        }
        Signature([0; Signature::LEN])
    }
}

fn usual(times: &VecDeque<Duration>) -> Option<Duration> {
    let mut times = Vec::from_iter(times.iter().copied());
    times.sort_unstable();
    (times.len() >= TIMES_NEEDED).then(|| times[times.len() / 2])
}

/// Signs the core's votes. Check [`VoteSigner::has_given_up`] before using any of them.
pub(crate) struct CoreSigner(pub(crate) Arc<VoteSigner>);

impl Signer for CoreSigner {
    fn public_key(&self) -> PublicKey {
        self.0.key.public_key()
    }

    fn sign(&self, bytes: &[u8]) -> Signature {
        self.0.key.secret().map_or_else(|| self.0.vote(bytes), |secret| secret.sign(bytes))
    }
}

#[cfg(test)]
mod tests;
