//! The data that several threads of a node use: the stores, the published status, and the waiting
//! clients.

use crate::diagnostics::metrics::Metrics;
use crate::pipeline::block_holds::BlockHolds;
use crate::pipeline::channel::lock;
use crate::pipeline::peer_faults::PeerFaults;
use quorate_api::v1;
use quorate_engine::Answer;
use quorate_ledger::SharedState;
use quorate_pbft::{ReplicaStatus, TwoResults};
use quorate_proof::TrustRoot;
use quorate_storage::{BlockStore, DataDirectory, Handovers, RealDisk, StateStore, TransferFile};
use quorate_types::{MemberSet, ReplicaId, Reservation, Seq};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::{mpsc, watch};

/// The replica's status, as the core thread publishes it after each round.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) status: ReplicaStatus,
    /// How many members are connected, including this one.
    pub(crate) connected: usize,
    pub(crate) rtts: BTreeMap<ReplicaId, Duration>,
    /// The time since this member last heard from a quorum, measured when this status was
    /// published.
    pub(crate) silence: Duration,
    /// The lowest block for which replicas computed different results.
    pub(crate) two_results: Option<TwoResults>,
    /// When the core thread published this status.
    pub(crate) at: Instant,
}

impl Published {
    /// The status before the core thread runs.
    pub(crate) fn first(status: ReplicaStatus) -> Self {
        let (rtts, silence) = (BTreeMap::new(), Duration::MAX);
        Self { status, connected: 1, rtts, silence, two_results: None, at: Instant::now() }
    }
}

/// The values from which [`Shared`] is made.
pub(crate) struct SharedParts {
    pub(crate) trust: TrustRoot,
    pub(crate) genesis_text: Arc<str>,
    pub(crate) me: ReplicaId,
    pub(crate) may_vote: bool,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) blocks: BlockStore<RealDisk>,
    pub(crate) state_store: StateStore,
    pub(crate) state: SharedState,
    pub(crate) directory: DataDirectory,
    pub(crate) handovers: Handovers<RealDisk>,
    pub(crate) transfer: TransferFile<RealDisk>,
    pub(crate) published: Published,
}

/// The data that the threads of a node share during one *run*. A run lasts until the epoch ends,
/// the node has to repair damaged blocks, or the process stops.
pub(crate) struct Shared {
    pub(crate) trust: TrustRoot,
    pub(crate) genesis_text: Arc<str>,
    pub(crate) me: ReplicaId,
    /// Whether this node may vote with its store in this epoch (L2).
    pub(crate) may_vote: bool,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) blocks: Closable<BlockStore<RealDisk>>,
    pub(crate) state_store: Closable<StateStore>,
    /// The data directory. Closing it releases the lock that keeps other processes away from the
    /// stores. So the node closes the stores before the directory.
    pub(crate) directory: Closable<DataDirectory>,
    /// The handovers that ended earlier epochs.
    pub(crate) handovers: Handovers<RealDisk>,
    /// The file that holds the state parts fetched so far. The core thread writes the file. The
    /// execution thread reads it to install the state, and the core thread writes nothing during
    /// that time.
    pub(crate) transfer: Mutex<TransferFile<RealDisk>>,
    pub(super) block_holds: Mutex<BlockHolds>,
    /// A replica that has set aside possibly wrong blocks refuses local reads until it has reached
    /// this height again.
    pub(crate) given_up: Seq,
    /// The state after the last executed block. Execution waits while a reader holds the state's
    /// lock.
    pub(crate) state: SharedState,
    pub(crate) waiters: Waiters,
    pub(crate) peer_faults: PeerFaults,
    pub(crate) started: Instant,
    disk_alarm: Mutex<Option<String>>,
    /// The last panic of the application in this run. The transaction that caused the panic failed.
    application_panic: Mutex<Option<v1::ApplicationPanic>>,
    published: Mutex<Published>,
    next_client: AtomicU64,
    ended: watch::Sender<bool>,
    /// Becomes true when a read finds a damaged block.
    pub(super) needs_repair: watch::Sender<bool>,
    /// Zero if this member must not sign a READ-MARK (X1). Otherwise one more than the height to
    /// sign.
    read_index: AtomicU64,
    /// The highest block that a stored certificate proves.
    proven: watch::Sender<Seq>,
    /// The latest reservation that became durable in this run (D7).
    reserved: Mutex<Option<Reservation>>,
    /// How many turns the log thread has finished. A turn is finished once all its effects are
    /// performed.
    released: AtomicU64,
}

impl Shared {
    pub(crate) fn new(parts: SharedParts) -> Self {
        let disputed = parts.blocks.disputed().map_or(Seq::ZERO, |disputed| disputed.to);
        let given_up = disputed.min(parts.published.status.stable_checkpoint);
        let proven = watch::Sender::new(parts.blocks.proven());
        Self {
            trust: parts.trust,
            genesis_text: parts.genesis_text,
            me: parts.me,
            may_vote: parts.may_vote,
            metrics: parts.metrics,
            blocks: Closable::new(parts.blocks),
            state_store: Closable::new(parts.state_store),
            directory: Closable::new(parts.directory),
            handovers: parts.handovers,
            transfer: Mutex::new(parts.transfer),
            block_holds: Mutex::default(),
            given_up,
            state: parts.state,
            waiters: Waiters::default(),
            peer_faults: PeerFaults::default(),
            started: Instant::now(),
            disk_alarm: Mutex::new(None),
            application_panic: Mutex::new(None),
            published: Mutex::new(parts.published),
            next_client: AtomicU64::new(1),
            ended: watch::Sender::new(false),
            needs_repair: watch::Sender::new(false),
            read_index: AtomicU64::new(0),
            proven,
            reserved: Mutex::new(None),
            released: AtomicU64::new(0),
        }
    }

    /// The current warning about the disk of the data directory.
    pub(crate) fn disk_alarm(&self) -> Option<String> {
        lock(&self.disk_alarm).clone()
    }

    /// Replaces the warning about the disk, and returns the previous one.
    pub(crate) fn replace_disk_alarm(&self, alarm: Option<String>) -> Option<String> {
        std::mem::replace(&mut *lock(&self.disk_alarm), alarm)
    }

    pub(crate) fn application_panic(&self) -> Option<v1::ApplicationPanic> {
        lock(&self.application_panic).clone()
    }

    pub(crate) fn set_application_panic(&self, panic: v1::ApplicationPanic) {
        *lock(&self.application_panic) = Some(panic);
    }

    pub(crate) fn published(&self) -> Published {
        lock(&self.published).clone()
    }

    pub(crate) fn status(&self) -> ReplicaStatus {
        lock(&self.published).status
    }

    pub(crate) fn publish(&self, published: Published) {
        *lock(&self.published) = published;
    }

    /// How many milliseconds ago this member last heard from a quorum (X4). The function knows only
    /// the last published status, and assumes that no message has arrived since. So the result may
    /// be too high, but never too low.
    pub(crate) fn silence_ms(&self) -> u64 {
        let published = lock(&self.published);
        let silence = published.silence.saturating_add(published.at.elapsed());
        u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)
    }

    /// Ends the current run. Afterwards, either the process exits or the node begins a new run.
    pub(crate) fn end_run(&self) {
        self.ended.send_replace(true);
    }

    pub(crate) fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    /// Resolves once this run has ended.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut ended = self.ended.subscribe();
        async move {
            let _ = ended.wait_for(|ended| *ended).await;
        }
    }

    /// Allocates an id for a client's stream. Ids start at 1 and are unique within a run.
    pub(crate) fn next_client(&self) -> u64 {
        self.next_client.fetch_add(1, Ordering::Relaxed)
    }

    /// X1: sets the height for READ-MARKs. Call this before sending any message that depends on
    /// `status`. If the message were sent first, a client could learn of a write, and then get a
    /// READ-MARK with a height below that write.
    pub(crate) fn set_read_index(&self, status: &ReplicaStatus) {
        let index = if status.may_serve_read_index { status.executed.get() + 1 } else { 0 };
        self.read_index.store(index, Ordering::SeqCst);
    }

    /// The height for a READ-MARK: the last block that this member has executed. `None` while the
    /// member must not sign a READ-MARK (X1).
    pub(crate) fn read_index(&self) -> Option<Seq> {
        self.read_index.load(Ordering::SeqCst).checked_sub(1).map(Seq::new)
    }

    /// The highest executed block that a certificate proves. The certificate may belong to the
    /// block itself or to a later block.
    pub(crate) fn certified(&self, status: &ReplicaStatus) -> Seq {
        let proven = *self.proven.borrow();
        proven.max(status.certified).min(status.executed)
    }

    /// Lets the caller watch the highest block that a stored certificate proves.
    pub(crate) fn proven(&self) -> watch::Receiver<Seq> {
        self.proven.subscribe()
    }

    /// Records that the certificate of the block at `height` has been stored.
    pub(crate) fn set_proven(&self, height: Seq) {
        self.proven.send_if_modified(|proven| std::mem::replace(proven, height.max(*proven)) < height);
    }

    /// The last durable reservation, if any. If the reservation covers a vote, the node may send
    /// that vote before the vote is durable (D7).
    pub(crate) fn reserved(&self) -> Option<Reservation> {
        *lock(&self.reserved)
    }

    /// Records that `reservation` has become durable.
    pub(crate) fn reserve(&self, reservation: Option<Reservation>) {
        let mut reserved = lock(&self.reserved);
        *reserved = reservation.max(*reserved);
    }

    /// Records that the log thread has performed the effects of `turns` more turns.
    pub(crate) fn release(&self, turns: usize) {
        self.released.fetch_add(turns as u64, Ordering::Release);
    }

    /// How many turns the log thread has finished. A turn is finished once all its effects are
    /// performed.
    pub(crate) fn released(&self) -> u64 {
        self.released.load(Ordering::Acquire)
    }

    /// The members of this epoch with their present addresses, which operators can change (A9).
    pub(crate) fn seats(&self) -> MemberSet {
        let known = self.state.read().member_set(self.trust.members().epoch());
        known.unwrap_or_else(|| self.trust.seats().clone())
    }

    pub(crate) fn other_members(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        let me = self.me;
        ReplicaId::all(self.trust.members().count()).filter(move |other| *other != me)
    }

    pub(crate) fn member_name(&self, member: ReplicaId) -> &str {
        self.trust.members().get(member).map_or("?", |member| &member.name)
    }

    /// For each result, the names of the members that computed it.
    pub(crate) fn sides(&self, results: &TwoResults) -> Vec<Vec<&str>> {
        let names = |side: &Vec<ReplicaId>| side.iter().map(|member| self.member_name(*member)).collect();
        results.sides.iter().map(names).collect()
    }
}

/// A store that client calls may still be using when the node stops. [`Closable::close`] drops the
/// store at once, which releases its file locks.
pub(crate) struct Closable<T>(Mutex<Option<T>>);

/// The store is closed because the node is stopping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Closed;

impl<T> Closable<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(Some(value)))
    }

    /// Runs `work` on the store, unless it is closed.
    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> Result<R, Closed> {
        lock(&self.0).as_mut().map(work).ok_or(Closed)
    }

    pub(crate) fn close(&self) {
        *lock(&self.0) = None;
    }

    /// Closes the store for all other threads. Returns the store, unless it was closed already.
    pub(crate) fn take(&self) -> Option<T> {
        lock(&self.0).take()
    }
}

/// The client calls that are waiting for an answer, keyed by token.
#[derive(Default)]
pub(crate) struct Waiters {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, mpsc::Sender<(u64, Answer)>>>,
}

impl Waiters {
    /// Registers a waiting call, and returns its token. The answer will arrive on `to` with that
    /// token.
    pub(crate) fn register(&self, to: mpsc::Sender<(u64, Answer)>) -> u64 {
        let token = self.next.fetch_add(1, Ordering::Relaxed);
        lock(&self.waiting).insert(token, to);
        token
    }

    pub(crate) fn forget(&self, token: u64) {
        lock(&self.waiting).remove(&token);
    }

    /// Sends an answer to the call that waits for it. The answer always fits, since each call's
    /// channel has room for one answer per token.
    pub(crate) fn answer(&self, token: u64, answer: Answer) {
        let waiter = lock(&self.waiting).remove(&token);
        if let Some(waiter) = waiter {
            // If the client has disconnected, the channel is closed, and nobody needs the answer.
            let _ = waiter.try_send((token, answer));
        }
    }
}

/// Milliseconds since the Unix epoch.
pub(crate) fn wall_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
