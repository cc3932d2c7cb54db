//! The clients that read during a chaos run, and the checks of their answers (X1 to X3). The
//! clients use every consistency level and read through every replica.

use super::ledger::{Acknowledged, Position, Versions};
use super::register::{Access, Seen};
use super::workload::key;
use crate::error::Result;
use crate::layout::Testnet;
use quorate_client::v1::read_local_request::Query;
use quorate_client::{Client, Freshness};
use quorate_types::{Seq, StateKey};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The timeout for a read. Some reads get no answer while a replica is cut off.
const READ_LIMIT: Duration = Duration::from_secs(5);
/// How long a reader pauses between reads.
const READ_PAUSE: Duration = Duration::from_millis(50);
/// The maximum age of the state that a [`Promise::Fresh`] read accepts.
const MAX_AGE: Duration = Duration::from_secs(1);
/// The margin added to [`MAX_AGE`] when checking a [`Promise::Fresh`] read. The margin is needed
/// because a block's timestamp comes from the primary's clock, which may differ from the reader's.
/// Also, a block commits some time after it gets its timestamp.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);

/// What the ledger promises about the answer to a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Promise {
    /// The answer includes every transaction that was acknowledged before the read began.
    Current,
    /// The answer is the state at a certified block whose height is `at_least` or more.
    Proven { at_least: Seq },
    /// The answer includes every transaction that was acknowledged at least `max_age` before the
    /// read began.
    Fresh { max_age: Duration },
    /// The answer comes from the state of one replica, and may be out of date.
    Local,
}

/// A read and its answer. Times are relative to the moment when the clients started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Read {
    /// The replica that answered; `None` if the reader uses all replicas.
    pub(super) by: Option<usize>,
    pub(super) promise: Promise,
    pub(super) asked: Duration,
    pub(super) answered: Duration,
    pub(super) key: Vec<u8>,
    /// The height at which the state was read.
    pub(super) height: Seq,
    pub(super) found: Option<(Position, Vec<u8>)>,
}

/// The readers, which send reads until `stop` is called.
pub(super) struct Readers {
    stop: Arc<AtomicBool>,
    tasks: Mutex<Vec<tokio::task::JoinHandle<()>>>,
    reads: Arc<Mutex<Vec<Read>>>,
}

impl Readers {
    /// Starts one reader that uses all gateways, plus one reader pinned to each replica. The pinned
    /// readers ensure that the run also tests the answers of a replica that is cut off.
    pub(super) async fn start(dir: &Path, testnet: &Testnet, begin: Instant) -> Result<Self> {
        let (stop, reads) = (Arc::<AtomicBool>::default(), Arc::default());
        let endpoints = testnet.gateways(dir);
        let mut tasks = Vec::new();
        for only in std::iter::once(None).chain((0..endpoints.len()).map(Some)) {
            let asked = only.map_or(endpoints.clone(), |one| vec![endpoints[one].clone()]);
            let builder = testnet.with_tls(dir, Client::builder())?.endpoints(asked);
            let builder = builder.genesis_file(dir.join("genesis.toml"))?;
            let reader = Reader {
                client: builder.key_file(dir.join("keys/client.pem"))?.timeout(READ_LIMIT).connect().await?,
                only,
                random: fastrand::Rng::with_seed(only.map_or(0, |one| one as u64 + 1)),
                reads: Arc::clone(&reads),
                begin,
            };
            let stop = stop.clone();
            tasks.push(tokio::spawn(reader.run(stop)));
        }
        Ok(Self { stop, tasks: Mutex::new(tasks), reads })
    }

    /// Waits until replica `node` has answered a read that was sent after `later_than`. Gives up
    /// once two reads could have timed out: the one under way, and the local one that follows it.
    pub(super) async fn answered(&self, node: usize, later_than: Duration) {
        let is_one = |read: &Read| read.by == Some(node) && read.asked > later_than;
        let begin = Instant::now();
        while !self.reads.lock().unwrap_or_else(PoisonError::into_inner).iter().any(is_one)
            && begin.elapsed() < READ_LIMIT * 2
        {
            tokio::time::sleep(READ_PAUSE).await;
        }
    }

    /// Stops each reader after its current read, and returns all reads.
    pub(super) async fn stop(&self) -> Vec<Read> {
        self.stop.store(true, Ordering::Relaxed);
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        futures_util::future::join_all(tasks).await;
        std::mem::take(&mut *self.reads.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

struct Reader {
    client: Client,
    /// The replica to which this reader is pinned; `None` if it uses all replicas.
    only: Option<usize>,
    random: fastrand::Rng,
    reads: Arc<Mutex<Vec<Read>>>,
    begin: Instant,
}

impl Reader {
    async fn run(mut self, stop: Arc<AtomicBool>) {
        let mut was_answered = true;
        while !stop.load(Ordering::Relaxed) {
            let key = key(&mut self.random);
            let asked = self.begin.elapsed();
            // A replica that is cut off lets a demand for a newer block time out. Several such reads in a row
            // would fill the whole outage, so a local read follows each.
            let is_local = self.only.is_some() && (!was_answered || self.random.bool());
            let answer = self.ask(&key, is_local).await;
            was_answered = answer.is_some();
            // Do not record unanswered reads. A replica may refuse a read if it cannot provide the
            // requested consistency.
            if let Some((promise, height, found)) = answer {
                let answered = self.begin.elapsed();
                let read = Read { by: self.only, promise, asked, answered, key, height, found };
                self.reads.lock().unwrap_or_else(PoisonError::into_inner).push(read);
            }
            tokio::time::sleep(READ_PAUSE).await;
        }
    }

    async fn ask(
        &mut self,
        key: &[u8],
        is_local: bool,
    ) -> Option<(Promise, Seq, Option<(Position, Vec<u8>)>)> {
        if is_local {
            let ask = self.client.read_local(Query::KvGet(key.to_vec()));
            let answer = tokio::time::timeout(READ_LIMIT, ask).await.ok()?.ok()?.answer;
            let found = answer.entries.into_iter().next();
            let found = found.map(|entry| ((Seq::new(entry.height), entry.index), entry.value));
            return Some((Promise::Local, Seq::new(answer.height), found));
        }
        let keys = [StateKey::Kv(key)];
        let (promise, read) = if self.only.is_some() {
            // With probability 1/2, demand an answer that is at least as new as the highest block
            // that any reader has seen so far.
            let seen = {
                let reads = self.reads.lock().unwrap_or_else(PoisonError::into_inner);
                reads.iter().map(|read| read.height).max().filter(|_| self.random.bool()).unwrap_or_default()
            };
            let freshness = Freshness { height: seen.get(), max_age: None };
            (Promise::Proven { at_least: seen }, self.client.read_proven(&keys, freshness).await)
        } else if self.random.bool() {
            let freshness = Freshness { height: 0, max_age: Some(MAX_AGE) };
            (Promise::Fresh { max_age: MAX_AGE }, self.client.read_proven(&keys, freshness).await)
        } else {
            (Promise::Current, self.client.read_current(&keys).await)
        };
        let read = read.ok()?;
        let found = read.kv(0).map(|stored| ((Seq::new(stored.height), stored.index), stored.value));
        Some((promise, read.state.header.height, found))
    }
}

/// Checks each read against the ledger. The value must match the ledger's value at the read's
/// height. That height must be recent enough for the read's consistency level.
pub(super) fn check_against_ledger(
    reads: &[Read],
    versions: &Versions,
    acknowledged: &[Acknowledged],
) -> Result<(), String> {
    for read in reads {
        let held = versions.at(&read.key, read.height);
        let found = read.found.as_ref().map(|(place, value)| (*place, &value[..]));
        if held != found {
            return Err(format!("{read:?}: the ledger held {held:?} at that block"));
        }
        if let Promise::Proven { at_least } = read.promise
            && read.height < at_least
        {
            return Err(format!("{read:?}: the answer is older than asked for"));
        }
    }
    check_age(reads, acknowledged)
}

/// Reports how many reads were answered at each consistency level. Fails if any count is zero.
pub(super) fn count_by_promise(reads: &[Read]) -> Result<String, String> {
    let count = |kind: fn(&Promise) -> bool| reads.iter().filter(|read| kind(&read.promise)).count();
    let counts = [
        ("current", count(|promise| *promise == Promise::Current)),
        ("fresh", count(|promise| matches!(promise, Promise::Fresh { .. }))),
        ("proven", count(|promise| matches!(promise, Promise::Proven { .. }))),
        ("local", count(|promise| *promise == Promise::Local)),
    ];
    if let Some((kind, _)) = counts.iter().find(|(_, count)| *count == 0) {
        return Err(format!("no {kind} read was answered"));
    }
    let counts = counts.map(|(kind, count)| format!("{count} {kind}")).join(", ");
    Ok(format!("{counts} reads match the ledger at their blocks, and are as new as promised"))
}

/// Selects the reads with the promise [`Promise::Current`], and converts them into input for the
/// check [`linearizable`](super::register::linearizable).
pub(super) fn current(reads: &[Read]) -> impl Iterator<Item = Seen> {
    reads.iter().filter(|read| read.promise == Promise::Current).map(|read| Seen {
        key: read.key.clone(),
        access: Access::Read(read.found.as_ref().map(|(_, value)| value.clone())),
        asked: read.asked,
        answered: Some(read.answered),
    })
}

/// Checks that the primary (replica number `node`) answered some reads while it was cut off from
/// the other replicas. If it answered none, the run has not tested whether an isolated primary
/// answers correctly.
pub(super) fn cut_off_answered(
    reads: &[Read],
    node: usize,
    during: Range<Duration>,
) -> Result<String, String> {
    let answered = reads.iter().filter(|read| read.by == Some(node) && during.contains(&read.asked)).count();
    match answered {
        0 => Err(format!("node{node} answered no read while it was the primary and was cut off")),
        _ => Ok(format!(
            "a primary that was cut off answered {answered} reads in that time, and each answer met its \
             consistency level"
        )),
    }
}

/// Checks that no answer is too old. A `Current` read must reflect every block that clients had
/// seen before the read began. A block counts as seen once it appears in a receipt or in another
/// `Current` read. A `Fresh` read may lag by [`MAX_AGE`] plus [`AGE_TOLERANCE`].
fn check_age(reads: &[Read], acknowledged: &[Acknowledged]) -> Result<(), String> {
    let current = || reads.iter().filter(|read| read.promise == Promise::Current);
    let mut answers: Vec<(Duration, Seq)> =
        acknowledged.iter().map(|one| (one.answered, one.height)).collect();
    answers.extend(current().map(|read| (read.answered, read.height)));
    answers.sort_unstable();
    let mut newest = Seq::ZERO;
    for (_, height) in &mut answers {
        newest = newest.max(*height);
        *height = newest;
    }
    for read in reads {
        let age = match read.promise {
            Promise::Current => Duration::ZERO,
            Promise::Fresh { max_age } => max_age + AGE_TOLERANCE,
            Promise::Proven { .. } | Promise::Local => continue,
        };
        // The answer may be out of date by up to `age`. If the run had not lasted that long when
        // the read began, no answer can be too old.
        let Some(since) = read.asked.checked_sub(age) else { continue };
        let before = answers.partition_point(|(answered, _)| *answered < since);
        let known = before.checked_sub(1).map_or(Seq::ZERO, |last| answers[last].1);
        if read.height < known {
            return Err(format!(
                "{read:?}: before this read, another client had an answer from block {known}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
