//! Everything that a replica sends, or asks its host to do, goes through an [`Outbox`]. Nothing
//! leaves the outbox before the records on which it depends are durable (D1). There is one
//! exception (D7). A replica can log a *reservation* in advance, which names a view and the slots
//! that it may vote on. Once the reservation is durable, a PRE-PREPARE or PREPARE for these slots
//! may be sent before its own record is durable.

use crate::diagnostics::two_results::TwoResults;
use crate::flow::Post;
use crate::flow::copies::Copies;
use crate::verdict::Evidence;
use quorate_crypto::HashedBatch;
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, Digest, Epoch, Fetch, Message, Monotonic, Record, ReplicaId, Reservation, Seq,
    SignedStatement, Suspicion, View,
};
use std::sync::Arc;

/// The work that a replica gives its host after an input. The host first makes the records durable
/// and then performs the effects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[must_use]
pub struct Outbox {
    /// Records to append to the log. If `compaction` is set, the host replaces the log first and
    /// then appends these records.
    records: Vec<Record>,
    /// Records that replace the whole log.
    compaction: Option<Vec<Record>>,
    /// Whether the records must be synced before the effects are performed. If not, the records may
    /// wait for a later sync (D7).
    urgent: bool,
    /// D7: this replica's PRE-PREPAREs and PREPAREs. They may be sent at once if a durable
    /// reservation covers them. Otherwise a message must wait for the sync, and is moved into
    /// `effects`. The `usize` is its index there.
    early: Vec<(usize, Message)>,
    effects: Vec<Effect>,
}

/// Something for the host to do once the records are durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Send this message to every other member.
    Broadcast(Message),
    Send {
        to: ReplicaId,
        message: Message,
    },
    /// Execute the next slot. A `batch` of `None` is the null batch. A view change uses the null
    /// batch to fill slots that have no prepared batch. The host answers with
    /// [`crate::Input::Executed`].
    Execute {
        seq: Seq,
        batch: Option<Arc<HashedBatch>>,
    },
    /// K1: make the blocks up to `seq` durable. The host answers with
    /// [`crate::Input::CheckpointDurable`].
    MakeDurable {
        seq: Seq,
    },
    /// K1: replace the state on disk with the state after block `seq`. Peers accept a state only
    /// with its certificate (T1), so the host stores the certificate too. The replica does not wait
    /// until the state is stored. After a restart, the host loads the last stored state and
    /// executes the later blocks again.
    StoreState {
        seq: Seq,
        /// The certificate of the block, if it is known.
        certificate: Option<BlockCertificate>,
    },
    /// M8: q members have attested a block. Store the certificate and answer the clients that are
    /// waiting for the block.
    StoreCertificate(BlockCertificate),
    /// T1: read certified blocks from the block store, starting at height `from`, and send them to
    /// peer `to`.
    SupplyBlocks {
        to: ReplicaId,
        from: Seq,
    },
    /// T2: send peer `to` one part of a checkpoint's state. `fetch` says which part.
    SupplyState {
        to: ReplicaId,
        fetch: Fetch,
    },
    /// T3: wait until all previously queued slots have been executed. Then replace the executed
    /// state with the fetched state, which is the state after block `seq`. The host answers with
    /// [`crate::Input::Installed`].
    InstallState {
        seq: Seq,
    },
    /// G2: the epoch is over. The host must start a new `Replica` for the next epoch from the
    /// stored state. Until then, the old `Replica` keeps answering peers that are behind.
    CloseEpoch {
        last: Seq,
    },
    /// G2: peer `to` is still in an older epoch. Send it the certificate of that epoch's last
    /// checkpoint.
    SupplyHandover {
        to: ReplicaId,
        epoch: Epoch,
    },
    /// Show this event in log messages and metrics.
    Report(Report),
}

/// An event for log messages and metrics. The replica itself writes no log messages.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Report {
    ViewChangeStarted {
        view: View,
        reason: ViewChangeReason,
    },
    ViewActive {
        view: View,
        primary: ReplicaId,
    },
    Suspects {
        view: View,
        suspicion: Suspicion,
    },
    SuspicionWithdrawn {
        view: View,
    },
    /// V15: the primary has stayed beyond its term, so this replica suspects the view.
    TermOverdue {
        view: View,
    },
    /// K2: this replica has a new local checkpoint.
    LocalCheckpoint {
        seq: Seq,
    },
    /// K5: this replica is so far behind that peers cannot resend the messages of its missing
    /// slots. It fetches certified blocks instead.
    CatchingUp {
        from: Seq,
        to: Seq,
    },
    CaughtUp {
        at: Seq,
    },
    /// T3: this replica has replaced its own state with a state fetched from its peers.
    StateInstalled {
        seq: Seq,
    },
    EvidenceFound(Evidence),
    /// K4: the header that this replica computed for a block differs from the header that a quorum
    /// certified. This replica has stopped voting.
    Diverged {
        seq: Seq,
        own: Digest,
        certified: Digest,
    },
    /// K4: honest replicas computed different results for a block, so the block may never get a
    /// certificate. Each replica reports each such block only once.
    TwoResults(TwoResults),
    /// N9: a certificate contradicts a committed slot, so more than f members are faulty. This
    /// replica has stopped voting.
    Contradiction {
        seq: Seq,
    },
    /// V5: this replica must change to a higher view, but the view number is at its maximum. That
    /// can only happen if more than f members are faulty. This replica has stopped voting.
    ViewsExhausted,
    /// D6, P5: this replica has lost data: peers hold votes that it sent, but those votes are missing
    /// from its log. From then on, the replica follows the ledger without voting.
    Amnesia,
    /// D6: at startup, this replica sent HELLO to ask whether its peers hold votes that are missing
    /// from its log. Enough peers have answered, so it may now vote.
    HelloComplete,
    /// P4: this primary of a pair signs without waiting for its standby, whose last known block is
    /// `stored`.
    Alone {
        stored: Seq,
    },
    /// P4: this primary was alone, and waits for its standby again.
    AwaitsStandby {
        stored: Seq,
    },
    /// N2, P3: the time of proposal `seq` is `ahead_ms` ahead of this standby's clock, which is more
    /// than the allowed skew. Reported once, until a proposal has passed the check again.
    PrimaryClockAhead {
        seq: Seq,
        ahead_ms: u64,
    },
}

/// Why a view change began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ViewChangeReason {
    /// V1: at least `n − q + 1` members suspect this view, or have already moved to a higher view.
    /// This replica may be one of them.
    Suspicion,
    /// V5: at least `n − q + 1` other members have moved on to higher views.
    Joined,
    /// V1: the primary itself started the view change, for example because it restarted.
    Abdication,
    /// V6: no NEW-VIEW came in time.
    Timeout,
    /// V15: the primary has served its term.
    Term,
    /// V16: the primary is absent, or declines to lead.
    Skipped,
}

impl ViewChangeReason {
    /// Whether the rotation of primaries has caused the view change, and no fault of the view.
    pub fn is_planned(self) -> bool {
        matches!(self, Self::Term | Self::Skipped)
    }
}

/// The write-ahead log of a replica. `quorate-storage` implements it on files, and tests implement
/// it in memory.
pub trait Log {
    type Error;

    /// Appends a record. The record need not be durable before the next [`Self::sync`].
    ///
    /// # Errors
    /// If the disk fails. The process must then stop (D3).
    fn append(&mut self, record: &Record) -> Result<(), Self::Error>;

    /// Makes every appended record durable.
    ///
    /// # Errors
    /// If the disk fails. The process must then stop and must not try again (D3).
    fn sync(&mut self) -> Result<(), Self::Error>;

    /// K3: replaces all earlier records by `records`, atomically and durably.
    ///
    /// # Errors
    /// If the disk fails. The process must then stop (D3).
    fn compact(&mut self, records: &[Record]) -> Result<(), Self::Error>;
}

/// The effects that may happen now, because their records are durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Released {
    pub effects: Vec<Effect>,
    /// The latest reservation that is now on disk. [`Outbox::leave_early`] uses it to decide which
    /// votes may be sent before their own records are synced (D7).
    pub reserved: Option<Reservation>,
}

/// D1: makes the records of all outboxes durable with one sync, then returns their effects in
/// order. If an outbox has no records, its effects wait only for the records of earlier outboxes.
/// Records on which no effect depends may wait for a later sync (D7).
///
/// # Errors
/// If the log fails. No effect is released, and the process must stop (D3).
pub fn release<L: Log>(log: &mut L, mut outboxes: Vec<Outbox>) -> Result<Released, L::Error> {
    let mut released = Released::default();
    outboxes.iter_mut().for_each(Outbox::hold_back);
    if outboxes.iter().filter(|outbox| outbox.needs_sync()).count() > 1 {
        hit("one sync serves several turns");
    }
    let mut urgent = false;
    for outbox in outboxes {
        if let Some(records) = outbox.compaction {
            log.compact(&records)?;
            urgent = false;
            released.note(&records);
        }
        for record in &outbox.records {
            log.append(record)?;
        }
        urgent |= outbox.urgent;
        // If these records include a reservation, copy it to `released`, where the caller will
        // treat it as durable. This is safe although the records are not synced yet: a reservation
        // always sets `urgent`, so this function syncs the log before it returns.
        released.note(&outbox.records);
        released.effects.extend(outbox.effects);
    }
    if urgent {
        log.sync()?;
    }
    Ok(released)
}

impl Released {
    fn note(&mut self, records: &[Record]) {
        let reservations = records.iter().filter_map(|record| match record {
            Record::Reserved(reservation) => Some(*reservation),
            _ => None,
        });
        self.reserved = self.reserved.into_iter().chain(reservations).max();
    }
}

impl Post for Outbox {
    fn send(&mut self, to: ReplicaId, message: Message) {
        Outbox::send(self, to, message);
    }
}

impl Outbox {
    /// An empty outbox.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether there is nothing to record or to do.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
            && self.early.is_empty()
            && self.effects.is_empty()
            && self.compaction.is_none()
    }

    /// Whether the effects must wait for a sync.
    pub fn needs_sync(&self) -> bool {
        self.urgent || self.compaction.is_some()
    }

    /// D7: whether this outbox has only records on which nothing depends yet.
    pub fn can_wait(&self) -> bool {
        self.early.is_empty() && self.effects.is_empty() && !self.needs_sync()
    }

    /// D1: returns the effects if this outbox has nothing to write to the log. The host need not
    /// sync for these effects, but must still perform the effects of all earlier outboxes first.
    ///
    /// # Errors
    /// Returns the outbox unchanged if something must be recorded first.
    pub fn into_free_effects(self) -> Result<Vec<Effect>, Self> {
        if self.records.is_empty() && self.early.is_empty() && !self.needs_sync() {
            Ok(self.effects)
        } else {
            Err(self)
        }
    }

    /// D7: removes and returns the messages covered by the durable reservation `reserved`. The host
    /// may send them at once. The remaining messages wait until their records are durable.
    pub fn leave_early(&mut self, reserved: Option<Reservation>) -> Vec<Effect> {
        let covered = |(_, message): &(usize, Message)| {
            let statement = statement_in(message);
            statement
                .is_some_and(|statement| reserved.is_some_and(|reservation| reservation.covers(statement)))
        };
        let (early, late): (Vec<_>, Vec<_>) = std::mem::take(&mut self.early).into_iter().partition(covered);
        if !early.is_empty() {
            hit("a vote leaves before it is durable");
        }
        self.early = late;
        self.hold_back();
        early.into_iter().map(|(_, message)| Effect::Broadcast(message)).collect()
    }

    /// Moves the messages left in `early` to their positions in `effects`, where they wait until
    /// their records are durable.
    fn hold_back(&mut self) {
        self.urgent |= !self.early.is_empty();
        for (place, message) in std::mem::take(&mut self.early).into_iter().rev() {
            self.effects.insert(place, Effect::Broadcast(message));
        }
    }

    /// The messages in this outbox that are addressed to `peer` alone.
    pub fn sent_to(&self, peer: ReplicaId) -> impl Iterator<Item = &Message> {
        self.effects.iter().filter_map(move |effect| match effect {
            Effect::Send { to, message } if *to == peer => Some(message),
            _ => None,
        })
    }

    /// Adds an effect that is held back until the records of this outbox and all earlier outboxes
    /// are durable. A host uses this method to queue its own work behind the replica's effects.
    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Merges `later`, the outbox that a later input produced, into this outbox.
    pub fn then(&mut self, later: Outbox) {
        if later.compaction.is_some() {
            self.compaction = later.compaction;
            self.records.clear();
        }
        self.urgent |= later.urgent;
        self.records.extend(later.records);
        let before = self.effects.len();
        self.early.extend(later.early.into_iter().map(|(place, message)| (before + place, message)));
        self.effects.extend(later.effects);
    }

    /// Adds a log record that must be durable before the host performs this outbox's effects.
    pub(crate) fn record(&mut self, record: Record) {
        self.urgent = true;
        self.records.push(record);
    }

    /// D7: adds `record` without forcing a sync, because the corresponding message may be sent
    /// before the record is durable. The record becomes durable with the next sync at the latest.
    pub(crate) fn record_in_time(&mut self, record: Record) {
        self.records.push(record);
    }

    /// D7: broadcasts this replica's own PRE-PREPARE or PREPARE. The caller must also add the log
    /// record for `message` to this outbox.
    pub(crate) fn broadcast_early(&mut self, message: Message) {
        self.early.push((self.effects.len(), message));
    }

    /// K3: replaces the whole log with `records`, which must include everything recorded in this
    /// outbox so far.
    pub(crate) fn compact(&mut self, records: Vec<Record>) {
        self.records.clear();
        self.compaction = Some(records);
    }

    pub(crate) fn send(&mut self, to: ReplicaId, message: Message) {
        self.effects.push(Effect::Send { to, message });
    }

    pub(crate) fn broadcast(&mut self, message: Message) {
        self.effects.push(Effect::Broadcast(message));
    }

    /// R3: adds the effects of `answers`, which has no records, but not the messages that `copies` holds back.
    pub(crate) fn answer(&mut self, answers: Self, copies: &mut Copies, now: Monotonic) {
        debug_assert!(answers.records.is_empty() && answers.early.is_empty());
        for effect in answers.effects {
            if !matches!(&effect, Effect::Send { to, message } if !copies.admits(*to, message, now, self)) {
                self.effects.push(effect);
            }
        }
    }

    pub fn report(&mut self, report: Report) {
        self.effects.push(Effect::Report(report));
    }
}

/// The statement in a PRE-PREPARE or a vote.
fn statement_in(message: &Message) -> Option<&SignedStatement> {
    match message {
        Message::Proposal(proposal) => Some(&proposal.pre_prepare),
        Message::Vote(signed) => Some(signed),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
