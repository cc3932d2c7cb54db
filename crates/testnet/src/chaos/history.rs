//! The clients that send transactions during a chaos run, and the checks on their results.

use super::ledger::Acknowledged;
use super::register::{Access, Seen};
use super::workload::operation;
use crate::error::Result;
use quorate_client::{Client, Operation, OperationOutput, Operations, Outcome, Session};
use quorate_crypto::{Ed25519Signer, header_hash};
use quorate_types::{Digest, Seq};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Number of clients. Each has its own session, and waits for one outcome before it sends the next
/// transaction.
const CLIENTS: u32 = 16;
/// How long a client waits for an outcome.
const OUTCOME_LIMIT: Duration = Duration::from_secs(60);

/// The answers that all clients got.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(super) acknowledged: Vec<Acknowledged>,
    /// The reads and writes that took effect, plus the writes whose outcome is unknown. Appends to
    /// topics are not included.
    pub(super) seen: Vec<Seen>,
    /// How many transactions still had no outcome after [`OUTCOME_LIMIT`].
    unknown: usize,
}

/// The clients, which send transactions until `stop` is called.
pub(super) struct Workers {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    history: Arc<Mutex<History>>,
    tasks: Mutex<Vec<tokio::task::JoinHandle<()>>>,
}

impl Workers {
    pub(super) fn start(client: &Client, dir: &Path, load: u32, begin: Instant) -> Result<Self> {
        let key = Ed25519Signer::read_file(&dir.join("keys/client.pem"), None)?;
        let (stop, acknowledged, history) = (Arc::default(), Arc::default(), Arc::default());
        let workers = Self { stop, acknowledged, history, tasks: Mutex::default() };
        let mut tasks = Vec::new();
        let pause = Duration::from_secs(1) * CLIENTS / load.max(1);
        for number in 0..CLIENTS {
            let worker = Worker {
                number,
                client: client.signing_as(key.clone(), Session::random()),
                random: fastrand::Rng::with_seed(u64::from(number)),
                stop: workers.stop.clone(),
                acknowledged: workers.acknowledged.clone(),
                history: workers.history.clone(),
                begin,
            };
            tasks.push(tokio::spawn(worker.run(pause)));
        }
        Ok(Self { tasks: Mutex::new(tasks), ..workers })
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops each client after its current transaction, and returns what the clients saw.
    pub(super) async fn stop(&self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        futures_util::future::join_all(tasks).await;
        std::mem::take(&mut *self.history.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

struct Worker {
    number: u32,
    client: Client,
    random: fastrand::Rng,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    history: Arc<Mutex<History>>,
    begin: Instant,
}

impl Worker {
    async fn run(mut self, pause: Duration) {
        // Every write uses a unique value, so the result of a read shows which write it saw.
        let mut number = u64::from(self.number) << 32;
        while !self.stop.load(Ordering::Relaxed) {
            let due = Instant::now() + pause;
            number += 1;
            self.one(number).await;
            tokio::time::sleep_until(due.into()).await;
        }
    }

    async fn one(&mut self, number: u64) {
        let operation = operation(&mut self.random, number);
        let operations = Operations(vec![operation.clone()]);
        let asked = self.begin.elapsed();
        let Ok(transaction) = self.client.sign(&operations) else { return };
        let outcome = self.client.submit_within(transaction, OUTCOME_LIMIT).await;
        let answered = self.begin.elapsed();
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        let done = outcome.as_ref().ok().and_then(Outcome::done);
        let output = done.and_then(|done| done.outputs().pop());
        let never = outcome.as_ref().is_ok_and(|outcome| outcome.is_final() && outcome.code().is_some());
        if let Some((key, access)) = access(operation, output).filter(|_| !never) {
            history.seen.push(Seen { key, access, asked, answered: done.map(|_| answered) });
        }
        match done {
            Some(done) => {
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
                let (height, index) = (done.verified.height, done.verified.index);
                let header = header_hash(&done.receipt.header);
                history.acknowledged.push(Acknowledged { asked, answered, height, index, header });
            }
            None => history.unknown += 1,
        }
    }
}

/// Returns the key that `operation` accessed, and the value written or read. Returns `None` for
/// operations other than `Put`, `Delete` and `Get`. Also returns `None` for a `Get` without
/// `output`.
fn access(operation: Operation, output: Option<OperationOutput>) -> Option<(Vec<u8>, Access)> {
    Some(match (operation, output) {
        (Operation::Put { key, value }, _) => (key, Access::Write(Some(value))),
        (Operation::Delete { key }, _) => (key, Access::Write(None)),
        (Operation::Get { key }, Some(OperationOutput::Value(found))) => {
            (key, Access::Read(found.map(|found| found.value)))
        }
        _ => return None,
    })
}

impl History {
    /// How many transactions got a valid receipt.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// How many transactions got no outcome in time.
    pub fn unknown(&self) -> usize {
        self.unknown
    }

    /// The longest time for which a client waited for its receipt.
    pub fn longest_wait(&self) -> Duration {
        let waits = self.acknowledged.iter().map(|one| one.answered.saturating_sub(one.asked));
        waits.max().unwrap_or_default()
    }

    pub(super) fn positions_are_unique(&self) -> Result<(), String> {
        let mut places = BTreeSet::new();
        match self.acknowledged.iter().find(|one| !places.insert((one.height, one.index))) {
            Some(twice) => {
                Err(format!("two receipts claim position {} in block {}", twice.index, twice.height))
            }
            None => Ok(()),
        }
    }

    /// Checks that the ledger's order respects real time. If transaction A was acknowledged before
    /// B was sent, A must precede B in the ledger.
    pub(super) fn real_time_is_kept(&self) -> Result<(), String> {
        let mut by_asked: Vec<&Acknowledged> = self.acknowledged.iter().collect();
        by_asked.sort_by_key(|one| one.asked);
        let mut under_way = BinaryHeap::new();
        let mut latest = None;
        for one in by_asked {
            let place = (one.height, one.index);
            while let Some(Reverse((answered, answered_place))) = under_way.peek().copied() {
                if answered >= one.asked {
                    break;
                }
                latest = latest.max(Some(answered_place));
                under_way.pop();
            }
            if let Some(before) = latest.filter(|before| *before > place) {
                return Err(format!(
                    "the transaction at {place:?} was sent {:?} into the run. By then, the transaction at \
                     {before:?} had already been answered, yet that transaction comes later in the ledger",
                    one.asked
                ));
            }
            under_way.push(Reverse((one.answered, place)));
        }
        Ok(())
    }

    /// Checks that `blocks` contains every block that a receipt refers to. Skips pruned blocks.
    pub(super) fn nothing_is_lost(&self, blocks: &BTreeMap<Seq, Digest>) -> Result<(), String> {
        let first = blocks.first_key_value().map(|(first, _)| *first);
        // Skip receipts for blocks older than the first one in `blocks`: those blocks were pruned.
        let kept = self.acknowledged.iter().filter(|one| Some(one.height) >= first);
        for one in kept {
            match blocks.get(&one.height) {
                Some(header) if *header == one.header => {}
                Some(_) => {
                    return Err(format!(
                        "a receipt and the ledger disagree on the header of block {}",
                        one.height
                    ));
                }
                None => return Err(format!("a receipt is for block {}, which the ledger lacks", one.height)),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
