//! The data that several threads of a node use: the stores, the published status, and the waiting
//! clients.

use crate::diagnostics::activity::Activity;
use crate::diagnostics::metrics::Metrics;
use crate::diagnostics::primaries::Primaries;
use crate::pipeline::block_holds::BlockHolds;
use crate::pipeline::changes::Changes;
use crate::pipeline::channel::lock;
use crate::pipeline::clock_guard::ClockGuard;
use crate::pipeline::history::History;
use crate::pipeline::inherited::Inherited;
use crate::pipeline::marks::Marks;
use crate::pipeline::pages::Pages;
use crate::pipeline::pair::ClockAlarm;
use crate::pipeline::peer_faults::PeerFaults;
use crate::pipeline::signer::VoteSigner;
use crate::pipeline::voters::Voters;
use quorate_api::{Reason, v1};
use quorate_crypto::Ed25519Signer;
use quorate_engine::Answer;
use quorate_ledger::SharedState;
use quorate_pbft::{Phase, ReplicaStatus, TwoResults};
use quorate_proof::TrustRoot;
use quorate_storage::directory::is_sealed;
use quorate_storage::{BlockStore, DataDirectory, Handovers, Journal, RealDisk, StateStore, TransferFile};
use quorate_types::{MemberSet, ReplicaId, Reservation, Seq};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, watch};

/// The replica's status. The core thread publishes a new one after each pass of its loop.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) status: ReplicaStatus,
    /// How many members are connected, including this one.
    pub(crate) connected: usize,
    pub(crate) rtts: BTreeMap<ReplicaId, Duration>,
    /// The peers that have sent nothing for [`MAX_SILENCE_MS`]. Their links may still be open.
    pub(crate) silent: Vec<ReplicaId>,
    /// The time since this member last heard from a quorum, measured when this status was
    /// published.
    pub(crate) silence: Duration,
    /// The lowest block for which replicas computed different results.
    pub(crate) two_results: Option<TwoResults>,
    /// When the core thread published this status.
    pub(crate) at: Instant,
    /// Until when the last view change is no news. [`Shared::publish`] sets it.
    pub(crate) excused_until: Option<Instant>,
}

impl Published {
    /// The initial value, which applies until the core thread publishes its first status.
    pub(crate) fn first(status: ReplicaStatus) -> Self {
        let (rtts, silence) = (BTreeMap::new(), Duration::MAX);
        Self {
            status,
            connected: 1,
            rtts,
            silent: Vec::new(),
            silence,
            two_results: None,
            at: Instant::now(),
            excused_until: None,
        }
    }

    /// The status for clients, peers and monitors. Every term ends with a view change, so a replica passes for a
    /// voter until a change has lasted for a view timeout. That includes fetching the old view's last blocks.
    pub(crate) fn shown(&self) -> ReplicaStatus {
        self.shown_at(Instant::now())
    }

    fn shown_at(&self, now: Instant) -> ReplicaStatus {
        let is_excused = matches!(self.status.phase, Phase::ViewChange | Phase::CatchingUp)
            && self.excused_until.is_some_and(|until| now < until);
        ReplicaStatus { phase: if is_excused { Phase::Normal } else { self.status.phase }, ..self.status }
    }

    /// Takes the place of `before`. Only a replica that has voted gets a new excuse, so views that fail in a row add up.
    fn following(self, before: &Self) -> Self {
        let has_left = before.status.phase == Phase::Normal && self.status.view > before.status.view;
        let excuse = Duration::from_millis(before.status.view_timeout_ms).max(LEAST_EXCUSE);
        Self { excused_until: has_left.then(|| self.at + excuse).or(before.excused_until), ..self }
    }
}

/// How long a view change may take without notice, however short the view timeout is.
const LEAST_EXCUSE: Duration = Duration::from_secs(1);

/// Members that have sent nothing for this long count as unreachable. An idle ledger causes no false
/// alarm, because even idle members send each other a message at least once a second.
pub(crate) const MAX_SILENCE_MS: u64 = 4_000;

/// The values from which [`Shared`] is made.
pub(crate) struct SharedParts {
    pub(crate) trust: TrustRoot,
    pub(crate) genesis_text: Arc<str>,
    pub(crate) me: ReplicaId,
    pub(crate) may_vote: bool,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) blocks: BlockStore<RealDisk>,
    pub(crate) state_store: StateStore,
    pub(crate) journal: Journal,
    pub(crate) state: SharedState,
    pub(crate) directory: DataDirectory,
    pub(crate) handovers: Handovers<RealDisk>,
    pub(crate) transfer: TransferFile<RealDisk>,
    pub(crate) published: Published,
    pub(crate) signer: Arc<VoteSigner>,
    pub(crate) transport: Ed25519Signer,
}

/// The data that the threads of a node share during one *run*. A run lasts until the epoch ends,
/// the node has to repair a damaged state, or the process stops.
pub(crate) struct Shared {
    pub(crate) trust: TrustRoot,
    pub(crate) genesis_text: Arc<str>,
    pub(crate) me: ReplicaId,
    /// Whether the members have admitted this node's store, so that the node may vote in this epoch
    /// (L2).
    pub(crate) may_vote: bool,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) blocks: Closable<BlockStore<RealDisk>>,
    pub(crate) state_store: Closable<StateStore>,
    /// The data directory. While it is open, its lock keeps other processes from opening the
    /// stores. The node must therefore close the stores first, and the directory last.
    pub(crate) directory: Closable<DataDirectory>,
    /// The handovers that ended earlier epochs.
    pub(crate) handovers: Handovers<RealDisk>,
    /// During a state transfer, this file holds the parts of the state fetched so far. The core
    /// thread writes the file, and the execution thread later reads it to install the state. The
    /// two threads never use it at the same time.
    pub(crate) transfer: Mutex<TransferFile<RealDisk>>,
    pub(super) block_holds: Mutex<BlockHolds>,
    /// The replica refuses local reads while its state is below this height. The height is zero
    /// unless the replica has set aside blocks that may be wrong, and must catch up again.
    pub(crate) given_up: Seq,
    /// The state after the last executed block. Execution waits while a reader holds the state's
    /// lock.
    pub(crate) state: SharedState,
    pub(crate) waiters: Waiters,
    pub(crate) primaries: Primaries,
    pub(crate) peer_faults: PeerFaults,
    /// Notified whenever a peer claims to be in a later epoch.
    pub(crate) later_epoch: Notify,
    pub(crate) history: History,
    pub(crate) inherited: Inherited,
    /// Whether the data directory is sealed, so that the node only serves as an archive (O1).
    pub(crate) is_sealed: bool,
    pub(crate) marks: Marks,
    pub(crate) pages: Pages,
    pub(crate) changes: Changes,
    /// Signs pages (X8).
    pub(crate) transport: Ed25519Signer,
    /// Notified when the host must know that its state is current.
    pub(crate) must_catch_up: Notify,
    pub(crate) voters: Voters,
    /// Says which certificate files the node cannot use, and why.
    pub(crate) ignored_certificates: Mutex<Vec<String>>,
    pub(crate) signer: Arc<VoteSigner>,
    pub(crate) clock: ClockGuard,
    pub(super) primary_clock: ClockAlarm,
    pub(crate) started: Instant,
    disk_alarm: Mutex<Option<String>>,
    /// Whether this run has looked at its disk. Until then, the lack of an alarm says nothing.
    pub(crate) is_disk_measured: AtomicBool,
    /// The warning that the disk will be full within weeks. Unlike the alarm, it pauses no repair.
    pub(crate) disk_forecast: Mutex<Option<String>>,
    /// The latest panic in application code during this run. Such a panic fails only the
    /// transaction that caused it.
    application_panic: Mutex<Option<v1::ApplicationPanic>>,
    published: Mutex<Published>,
    next_client: AtomicU64,
    ended: watch::Sender<bool>,
    /// Becomes true when the background check finds damage in the state store.
    pub(super) needs_repair: watch::Sender<bool>,
    /// The height that this member reports for linearizable reads (in a READ-MARK), plus one. Zero
    /// means that the member must not sign a READ-MARK at present (X1).
    read_index: AtomicU64,
    /// The height of the highest block whose certificate is stored.
    proven: watch::Sender<Seq>,
    /// The latest [`Reservation`] that has been synced to the log in this run (D7).
    reserved: Mutex<Option<Reservation>>,
    /// How many turns the log thread has finished. A turn is the protocol's output for one input:
    /// log records, and effects such as messages to send. It is finished once the log thread has
    /// performed all its effects.
    released: AtomicU64,
}

impl Shared {
    pub(crate) fn new(parts: SharedParts) -> Self {
        let disputed = parts.blocks.disputed().map_or(Seq::ZERO, |disputed| disputed.to);
        let given_up = disputed.min(parts.published.status.stable_checkpoint);
        let members = parts.trust.members();
        let clock = ClockGuard::new(members.is_pair() && members.counts(parts.me), parts.state.read().time());
        let proven = watch::Sender::new(parts.blocks.proven());
        let primaries = Primaries::new(members, parts.metrics.clone());
        primaries.follow(parts.published.status.view, parts.published.status.active, Instant::now());
        Self {
            primaries,
            inherited: Inherited::new(parts.directory.path(), parts.trust.ledger(), parts.trust.genesis()),
            is_sealed: is_sealed(parts.directory.path()),
            trust: parts.trust,
            genesis_text: parts.genesis_text,
            me: parts.me,
            may_vote: parts.may_vote,
            metrics: parts.metrics,
            activity: parts.activity,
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
            later_epoch: Notify::new(),
            voters: Voters::default(),
            ignored_certificates: Mutex::default(),
            history: History::default(),
            marks: Marks::default(),
            pages: Pages::default(),
            changes: Changes::new(parts.journal),
            transport: parts.transport,
            must_catch_up: Notify::new(),
            signer: parts.signer,
            clock,
            primary_clock: ClockAlarm::default(),
            started: Instant::now(),
            disk_alarm: Mutex::new(None),
            is_disk_measured: AtomicBool::new(false),
            disk_forecast: Mutex::new(None),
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

    /// The height of the ledger's opening, if it was reopened and this node knows that (O5).
    pub(crate) fn opening(&self) -> Option<Seq> {
        let base = self.blocks.with(|blocks| blocks.base().map(|base| base.header.clone())).ok()?;
        self.inherited.opening(base.as_ref(), self.trust.genesis())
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
        let status = published.status;
        let before = {
            let mut held = lock(&self.published);
            let next = published.following(&held);
            std::mem::replace(&mut *held, next).status
        };
        if before.phase != status.phase {
            self.voters.news.notify_one();
        }
        if (before.view, before.active) != (status.view, status.active) {
            self.primaries.follow(status.view, status.active, Instant::now());
        }
    }

    /// How many milliseconds ago this member last heard from a quorum (X4). The result may be too
    /// high, but never too low, because it ignores messages that arrived after the status was last
    /// published.
    pub(crate) fn silence_ms(&self) -> u64 {
        let published = lock(&self.published);
        let silence = published.silence.saturating_add(published.at.elapsed());
        u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)
    }

    /// Ends the current run. Afterwards, either the process exits or the node begins a new run.
    pub(crate) fn end_run(&self) {
        self.signer.end_run();
        self.ended.send_replace(true);
    }

    pub(crate) fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    /// Returns a future that resolves when the node's current run ends. [`Shared`] defines a run.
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

    /// X1: sets the height that this member reports for linearizable reads (in READ-MARKs). Call
    /// this before sending any message that depends on `status`. Otherwise, a client could learn of
    /// a write from that message, and then get a READ-MARK from before the write.
    pub(crate) fn set_read_index(&self, status: &ReplicaStatus) {
        let index = if status.may_serve_read_index { status.executed.get() + 1 } else { 0 };
        self.read_index.store(index, Ordering::SeqCst);
    }

    /// The height of the last block that this member has executed. For a linearizable read, the
    /// member reports this height in a signed READ-MARK. Returns `None` while the member must not
    /// sign one (X1).
    pub(crate) fn read_index(&self) -> Option<Seq> {
        self.read_index.load(Ordering::SeqCst).checked_sub(1).map(Seq::new)
    }

    /// The height of the last block that is both executed and certified. A block also counts as
    /// certified if a later block has a certificate, because the headers form a hash chain.
    pub(crate) fn certified(&self, status: &ReplicaStatus) -> Seq {
        let proven = *self.proven.borrow();
        proven.max(status.certified).min(status.executed)
    }

    /// Returns a receiver that tracks the height of the highest block whose certificate is stored.
    pub(crate) fn proven(&self) -> watch::Receiver<Seq> {
        self.proven.subscribe()
    }

    /// Resolves once the block at `height` is executed and certified.
    pub(crate) async fn until_certified(&self, height: Seq) {
        let mut proven = self.proven();
        while *proven.borrow_and_update() < height || self.state.read().height() < height {
            _ = proven.changed().await;
        }
    }

    /// Why this replica's state is unfit for reads, if it has halted or is replacing a damaged state.
    pub(crate) fn why_unreadable(&self) -> Option<Reason> {
        if self.status().phase == Phase::Halted {
            return Some(Reason::Halted);
        }
        (self.state.read().height() < self.given_up).then_some(Reason::Repairing)
    }

    /// Records that the certificate of the block at `height` has been stored.
    pub(crate) fn set_proven(&self, height: Seq) {
        self.proven.send_if_modified(|proven| std::mem::replace(proven, height.max(*proven)) < height);
    }

    /// The latest [`Reservation`] that has been synced to the log, if any. In the reserved slots,
    /// the node may send a PRE-PREPARE or PREPARE without waiting for another sync (D7).
    pub(crate) fn reserved(&self) -> Option<Reservation> {
        *lock(&self.reserved)
    }

    /// Records that `reservation` has become durable.
    pub(crate) fn reserve(&self, reservation: Option<Reservation>) {
        let mut reserved = lock(&self.reserved);
        *reserved = reservation.max(*reserved);
    }

    /// Adds `turns` to [`Shared::released`]. The log thread calls this after it has sent the
    /// messages and performed the other effects of that many protocol outputs.
    pub(crate) fn release(&self, turns: usize) {
        self.released.fetch_add(turns as u64, Ordering::Release);
    }

    /// How many turns the log thread has finished. A turn is the protocol's output for one input:
    /// log records, and effects such as messages to send.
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

    /// Names the members on each side of a disagreement about a block's result. Returns one list
    /// for each distinct result.
    pub(crate) fn sides(&self, results: &TwoResults) -> Vec<Vec<&str>> {
        let names = |side: &Vec<ReplicaId>| side.iter().map(|member| self.member_name(*member)).collect();
        results.sides.iter().map(names).collect()
    }
}

/// Wraps a store so that a stopping node can close it, even if client calls still hold a reference
/// to it. [`Closable::close`] drops the store, which releases its file locks.
pub(crate) struct Closable<T>(Mutex<Option<T>>);

/// The error that [`Closable::with`] returns after the value has been closed. A node closes its
/// stores when it stops.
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
    waiting: Mutex<BTreeMap<u64, Waiter>>,
}

struct Waiter {
    to: mpsc::Sender<(u64, Answer)>,
    submitted: Option<Instant>,
}

impl Waiters {
    /// Registers a waiting call, and returns its token. The answer will arrive on `to` with that
    /// token. `submitted` is when the call has brought its transaction, unless it only waits for one.
    pub(crate) fn register(&self, to: mpsc::Sender<(u64, Answer)>, submitted: Option<Instant>) -> u64 {
        let token = self.next.fetch_add(1, Ordering::Relaxed);
        lock(&self.waiting).insert(token, Waiter { to, submitted });
        token
    }

    pub(crate) fn forget(&self, token: u64) {
        lock(&self.waiting).remove(&token);
    }

    /// Sends an answer to the call that waits for it. The answer always fits, since each call's
    /// channel has room for one answer per token. Returns when the call has submitted its transaction.
    pub(crate) fn answer(&self, token: u64, answer: Answer) -> Option<Instant> {
        let waiter = lock(&self.waiting).remove(&token)?;
        // Sending fails only if the client has disconnected, so ignore the error.
        let _ = waiter.to.try_send((token, answer));
        waiter.submitted
    }
}

#[cfg(test)]
mod tests;
