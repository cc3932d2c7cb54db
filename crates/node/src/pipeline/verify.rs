//! Verifies signatures in batches. Only verified items reach the core, and each source gets a fair
//! share of the verification time (C5).
//!
//! A batch contains all queued items, up to a limit: one item when the node is idle, many when it
//! is busy. Verifying 64 signatures in a batch costs about a third of verifying them one by one. A
//! worker never waits on a timer for a batch to fill.

use crate::diagnostics::metrics::Metrics;
use crate::pipeline::channel::{Sender, lock, post};
use crate::pipeline::fair_queue::{FairQueue, Next, Source, Weight};
use crate::pipeline::inputs::{Checked, CoreInput, Unverified};
use crate::pipeline::shared::Shared;
use quorate_crypto::{Cache, Claim, MemberVerifier, Verifier, verify_both};
use quorate_engine::is_useful;
use quorate_types::ReplicaId;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The approximate limit on signatures per batch. Each item waits until its whole batch is
/// verified, so the limit bounds that delay.
const BATCH_SIGNATURES: usize = 256;
/// Converts a transaction's size into verification cost: hashing this many bytes takes about as
/// long as verifying one signature.
const BYTES_PER_SIGNATURE: usize = 8 * 1024;
/// If at least this many items remain in the queue after a worker takes a batch, another worker may
/// take the next batch in parallel.
const ITEMS_PER_WORKER: usize = 64;
/// A worker passes its results to the core thread only when fewer than this many inputs wait in
/// that thread's queue.
const CORE_QUEUE_LIMIT: usize = 64;
/// The number of signatures in one *generation* of the cache of verified signatures. A generation
/// is a group of entries that the cache evicts together. This size is enough for the votes on
/// several windows of slots.
const CACHE_SIGNATURES: usize = 65_536;

impl Unverified {
    fn source(&self) -> Source {
        match self {
            Self::Message { from, .. } => Source::Peer(from.get()),
            Self::Transaction { client, .. } => Source::Client(*client),
        }
    }

    fn weight(&self) -> Weight {
        match self {
            Self::Transaction { transaction, .. } => {
                let bytes = transaction.signed().size();
                Weight { cost: 1 + bytes / BYTES_PER_SIGNATURE, bytes }
            }
            Self::Message { message, bytes, .. } => {
                let mut signatures = 0;
                message.for_each_signature(|_| signatures += 1);
                // Even a message without signatures takes time to read, so its cost is at least 1.
                Weight { cost: signatures.max(1), bytes: *bytes }
            }
        }
    }
}

/// Queues items for verification. Clones share the queue. When the last clone is dropped, the
/// workers finish the waiting items and end.
#[derive(Clone)]
pub(crate) struct VerifyQueue {
    handle: Arc<Handle>,
}

struct Handle {
    queue: Arc<FairQueue<Unverified>>,
    /// Wakes the core thread, if that thread verifies signatures itself.
    waker: Option<Arc<CoreWaker>>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl VerifyQueue {
    /// Adds an item, without waiting.
    ///
    /// # Errors
    /// Returns the item if its source already has too many queued items, or if the node is
    /// stopping.
    pub(crate) fn push(&self, item: Unverified) -> Result<(), Unverified> {
        let (source, weight) = (item.source(), item.weight());
        self.handle.queue.push(source, weight, item)?;
        if let Some(waker) = &self.handle.waker {
            waker.wake();
        }
        Ok(())
    }

    /// Whether `peer` recently sent an invalid signature.
    pub(crate) fn is_on_probation(&self, peer: ReplicaId) -> bool {
        self.handle.queue.is_on_probation(Source::Peer(peer.get()))
    }

    /// Drops the waiting items of a client whose stream has ended.
    pub(crate) fn forget(&self, client: u64) {
        self.handle.queue.forget(Source::Client(client));
    }

    pub(crate) fn lane(&self, client: u64) -> ClientLane {
        ClientLane { client, queue: self.handle.queue.clone() }
    }
}

/// Frees a client's lane when dropped. The waiting items are still verified, since a caller need not wait.
pub(crate) struct ClientLane {
    pub(crate) client: u64,
    queue: Arc<FairQueue<Unverified>>,
}

impl Drop for ClientLane {
    fn drop(&mut self) {
        self.queue.depart(Source::Client(self.client));
    }
}

/// Sends [`CoreInput::Verify`] to tell the core thread that items are queued. Sends no further
/// wake-up until the core thread has handled the previous one.
struct CoreWaker {
    sent: AtomicBool,
    core: Sender<CoreInput>,
}

impl CoreWaker {
    fn wake(&self) {
        if !self.sent.swap(true, Ordering::AcqRel) {
            post(&self.core, CoreInput::Verify);
        }
    }
}

/// Takes batches from the queue and verifies them.
#[derive(Clone)]
struct Worker {
    queue: Arc<FairQueue<Unverified>>,
    cache: Arc<Cache>,
    verifier: Arc<MemberVerifier>,
    shared: Arc<Shared>,
}

impl Worker {
    /// Verifies a batch with one call of the verifier. Drops, without verifying them, the messages
    /// that became obsolete while they were queued.
    fn check(&self, batch: Vec<(Source, Unverified)>) -> Checked {
        let status = self.shared.status();
        let (mut peers, mut messages) = (Vec::new(), Vec::new());
        let (mut callers, mut transactions) = (Vec::new(), Vec::new());
        for (_, item) in batch {
            match item {
                Unverified::Message { from, message, .. } => {
                    if is_useful(&status, &message) {
                        peers.push(from);
                        messages.push(message);
                    }
                }
                Unverified::Transaction { client, token, transaction } => {
                    callers.push((client, token));
                    transactions.push(transaction);
                }
            }
        }
        let start = Instant::now();
        let verifier = MeasuredVerifier { verifier: &self.verifier, metrics: &self.shared.metrics };
        let members = self.shared.trust.members();
        let (messages, transactions) = verify_both(members, &verifier, &self.cache, (messages, transactions));
        let took = start.elapsed();
        for (peer, _) in peers.iter().zip(&messages).filter(|(_, result)| result.is_err()) {
            self.queue.report_invalid(Source::Peer(peer.get()), took);
        }
        for ((client, _), _) in callers.iter().zip(&transactions).filter(|(_, result)| result.is_err()) {
            self.queue.report_invalid(Source::Client(*client), took);
        }
        let tokens = callers.into_iter().map(|(_, token)| token);
        Checked {
            messages: peers.into_iter().zip(messages).collect(),
            transactions: tokens.zip(transactions).collect(),
        }
    }

    /// The loop of one worker thread. A worker takes a batch only while it holds the lock `turn`.
    fn work(&self, turn: &Mutex<()>, core: &Sender<CoreInput>) {
        loop {
            let turn = lock(turn);
            self.queue.wait();
            gather(&self.queue);
            let Some(batch) = self.queue.take(BATCH_SIGNATURES) else { return };
            // If few items are left, this worker keeps the lock while it verifies. The other
            // workers then wait, so more items accumulate. One large batch costs half as much to
            // verify as the same items in many small batches.
            let turn = Some(turn).filter(|_| self.queue.len() < ITEMS_PER_WORKER);
            let checked = self.check(batch);
            drop(turn);
            // While too many inputs wait for the core thread, this worker waits too. New items then
            // pile up in the fair queue, which is bounded, rather than in the core's unbounded
            // queue.
            drop(core.wait_for_room(CORE_QUEUE_LIMIT));
            post(core, CoreInput::Checked(checked));
        }
    }
}

/// Lets the core thread verify signatures itself. If several replicas share CPU cores, handing each
/// vote to another thread and back costs more time than parallel verification saves.
pub(crate) struct CoreVerification {
    worker: Worker,
    waker: Arc<CoreWaker>,
    /// When the core thread may resume verification. Set only while all queued items come from
    /// sources on probation. These sources have to wait after an invalid signature. They include
    /// its sender, and client streams that were opened soon afterwards.
    rests_until: Option<Instant>,
}

impl CoreVerification {
    /// Verifies one batch of the waiting items. If more items are left, tells the core thread to
    /// call this again.
    pub(crate) fn next(&mut self) -> Checked {
        self.waker.sent.store(false, Ordering::Release);
        self.rests_until = None;
        match self.worker.queue.poll(BATCH_SIGNATURES) {
            Next::Nothing => Checked::default(),
            Next::After(rest) => {
                self.rests_until = Some(Instant::now() + rest);
                Checked::default()
            }
            Next::Items(batch) => {
                if self.worker.queue.len() > 0 {
                    self.waker.wake();
                }
                self.worker.check(batch)
            }
        }
    }

    /// How long the core thread may sleep before the next item may be verified. Returns `Some` only
    /// if all queued items come from sources on probation, which have to wait after an invalid
    /// signature.
    pub(crate) fn rest(&self) -> Option<Duration> {
        self.rests_until.map(|until| until.saturating_duration_since(Instant::now()))
    }
}

/// Starts `threads` workers, which end when the last [`VerifyQueue`] is dropped. If `threads` is 1,
/// starts no worker: the core thread then verifies with the returned [`CoreVerification`].
///
/// # Panics
/// If the operating system fails to spawn a thread.
pub(crate) fn start(
    threads: usize,
    shared: &Arc<Shared>,
    core: &Sender<CoreInput>,
) -> (VerifyQueue, Option<CoreVerification>) {
    let queue = Arc::new(FairQueue::new());
    let cache = Arc::new(Cache::new(CACHE_SIGNATURES));
    let verifier = Arc::new(MemberVerifier::new(shared.trust.members()));
    let worker = Worker { queue: queue.clone(), cache, verifier, shared: shared.clone() };
    if threads <= 1 {
        let waker = Arc::new(CoreWaker { sent: AtomicBool::new(false), core: core.clone() });
        let handle = Handle { queue, waker: Some(waker.clone()) };
        return (
            VerifyQueue { handle: Arc::new(handle) },
            Some(CoreVerification { worker, waker, rests_until: None }),
        );
    }
    let turn = Arc::new(Mutex::new(()));
    for number in 0..threads {
        let (worker, turn, core) = (worker.clone(), turn.clone(), core.clone());
        std::thread::Builder::new()
            .name(format!("verify-{number}"))
            .spawn(move || worker.work(&turn, &core))
            .expect("the operating system must allow another thread");
    }
    (VerifyQueue { handle: Arc::new(Handle { queue, waker: None }) }, None)
}

/// Yields to other threads for as long as they keep adding items, so that the next batch is larger.
/// This matters when several replicas share a machine: without yielding, a worker would take items
/// before enough have arrived to form a batch. On an idle machine, yielding costs only one system
/// call.
fn gather(queue: &FairQueue<Unverified>) {
    const MAX_YIELDS: usize = 16;
    let mut waiting = queue.len();
    for _ in 0..MAX_YIELDS {
        std::thread::yield_now();
        let now = queue.len();
        if now == waiting || now >= BATCH_SIGNATURES {
            return;
        }
        waiting = now;
    }
}

/// A verifier that measures the size and the duration of each call.
struct MeasuredVerifier<'a> {
    verifier: &'a MemberVerifier,
    metrics: &'a Metrics,
}

impl Verifier for MeasuredVerifier<'_> {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        let start = Instant::now();
        let verdicts = self.verifier.verify(claims);
        self.metrics.verified(claims.len(), start.elapsed());
        verdicts
    }
}
