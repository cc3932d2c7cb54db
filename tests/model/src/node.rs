//! Runs one correct replica: the real core, its log and its chain of blocks. Records the violations
//! of properties.

mod crash;
mod disk;
mod pair;

use crate::envelopes::{Envelope, EnvelopeId, Envelopes};
use crate::explorer::Summary;
use crate::fixtures::{N, key, members, parameters, transaction};
use crate::rows::Row;
use disk::{Disk, RecordingLog};
use pair::PairHistory;
use quorate_crypto::{
    Cache, CheckedMessage, HashedBatch, Verified, header_hash, null_batch_digest, verify_one,
};
use quorate_pbft::{
    Config, Effect, ExecutedSlot, Input, Outbox, Recovered, Replica, Report, Tuning, release,
};
use quorate_test_signer::{TestSigner, TestVerifier};
use quorate_types::{
    Batch, Digest, Epoch, Header, LedgerTime, Members, Message, Monotonic, NewView, Notice, Now, Parameters,
    PendingWork, Record, ReplicaId, Reservation, Seq, Statement, StatementKind, Status, Suspicion, View,
    Wall,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The wall clock stands still in the model. It shows this time on replicas with even ids, and 1 ms
/// more on replicas with odd ids.
const WALL_CLOCK_MS: u64 = 1_000_000;
/// How far the monotonic clock advances when a timer expires. No timeout is longer than this step,
/// so the clock passes every pending deadline.
const EXPIRY_STEP_US: u64 = 1_000_000_000;

/// A view that no replica reaches.
const DISTANT_VIEW: View = View::new(1 << 40);

/// The data that all replicas share during one exploration: its bounds (a [`Row`]), the members,
/// the parameters and the messages.
pub(crate) struct Context {
    pub(crate) row: Row,
    pub(crate) members: Members,
    parameters: Parameters,
    pub(crate) cache: Cache,
    pub(crate) envelopes: Envelopes,
}

impl Context {
    pub(crate) fn new(row: Row) -> Self {
        Self {
            members: members(row.pair),
            parameters: parameters(row.checkpoint_every),
            cache: Cache::new(1 << 12),
            envelopes: Envelopes::default(),
            row,
        }
    }

    pub(crate) fn envelope(&mut self, from: ReplicaId, message: Message) -> EnvelopeId {
        self.envelopes.intern(&self.members, &self.cache, from, message)
    }

    fn verified(&self, message: Message) -> Verified<CheckedMessage> {
        verify_one(&self.members, &TestVerifier, &self.cache, message).expect("the signatures are valid")
    }

    /// The single-request batch that a primary proposes for a slot. `flavour` says by how many
    /// milliseconds the primary's clock is ahead: 0 if the primary's id is even, and 1 if it is
    /// odd. The clocks differ so that successive primaries propose batches with different
    /// timestamps, and thus different digests.
    pub(crate) fn batch(slot: u64, flavour: u64) -> Arc<Batch> {
        Arc::new(Batch { time: LedgerTime(WALL_CLOCK_MS + flavour), transactions: vec![transaction(slot)] })
    }
}

/// Something that a correct replica must never do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Violation {
    /// The replica signed two statements that contradict each other (S6).
    Contradiction,
    /// The replica voted in a view that it had left (S7).
    VoteInLeftView,
    /// The replica executed two different batches in one slot, or skipped a slot (S2, S10).
    WayBack,
    /// The replica halted permanently, although at most f members are faulty (N9, K4).
    Halted,
    /// After a restart, the replica found that its log lacks votes that it had sent (D6).
    LostVotes,
    /// The replica sent a statement before the required log records were durable (table D of
    /// `docs/internals/protocol.md`). After a crash, it could contradict that statement.
    NotDurable,
    /// A pair's standby signed a statement, or its primary did not wait for STORED (P3, P4).
    Unreplicated,
}

/// What a replica has done, across restarts. The model checks the properties against this history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    /// The batch digest of each executed slot.
    pub(crate) executed: BTreeMap<Seq, Digest>,
    /// The prepared certificates that the replica built.
    pub(crate) prepared: BTreeSet<(View, Seq, Digest)>,
    /// For each accepted NEW-VIEW, the height of its checkpoint and the digests that it proposes
    /// for the following slots.
    pub(crate) accepted: BTreeMap<View, (Seq, Vec<Digest>)>,
    /// The highest view for which the replica sent a VIEW-CHANGE.
    left_for: View,
    pair: PairHistory,
    pub(crate) violations: BTreeSet<Violation>,
}

/// An event at one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stimulus {
    Deliver(EnvelopeId),
    /// Two other members report that they suspect the primary (V1). The replica leaves its view.
    Suspect,
    /// The new-view timer expires (V6), or a pair's primary goes on alone (P4).
    Expire,
    /// A pair's primary receives the next request.
    Request,
    /// The process crashes and restarts from its durable files.
    Crash(Crash),
    /// The process crashes while it handles the event in [`Turn`]. The `u8` says how many of the
    /// resulting log records reach the disk. Before the crash, the replica sends only the messages
    /// that need not wait for the log to sync (D7).
    CrashIn(Turn, u8, Crash),
}

/// One step of a replica, named after the event that triggers it. In each turn, the replica handles
/// the event, writes log records and sends messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Turn {
    Deliver(EnvelopeId),
    Suspect,
    Expire,
    Request,
}

/// The details of a crash: what is lost, and how peers answer HELLO after the restart. Unsynced log
/// records are always lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Crash {
    /// Whether the crash destroys all blocks. A crash can destroy blocks and spare the log, because
    /// a replica writes its log to disk before its blocks.
    pub(crate) blocks_lost: bool,
    /// Whether the peers remember this replica's statements. If true, they answer its HELLO after
    /// the restart with the highest statements that it ever sent. If false, their answers contain
    /// no statements.
    pub(crate) peers_know: bool,
}

/// A correct replica.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    me: ReplicaId,
    replica: Replica<TestSigner>,
    /// The write-ahead log. `None` if this replica never crashes in this exploration (see [`Row`]).
    disk: Option<Disk>,
    blocks: Vec<(Header, Digest)>,
    /// The ids of the messages that the replica has sent, sorted and without duplicates.
    pub(crate) sent: Vec<EnvelopeId>,
    pub(crate) history: History,
    expiries: u64,
    crashes: u8,
    /// The complete NEW-VIEW that the replica recorded in the current turn.
    recorded_new_view: Option<Arc<NewView>>,
    /// The highest [`Reservation`] that has reached the disk since the last start. For the reserved
    /// slots, the replica may send a PRE-PREPARE or PREPARE without waiting for the log to sync
    /// (D7).
    reserved: Option<Reservation>,
}

impl Node {
    /// Starts a replica, completes its HELLO exchange, and gives it the client requests that
    /// `context.row` specifies.
    pub(crate) fn start(context: &mut Context, me: ReplicaId) -> Self {
        let mut out = Outbox::new();
        let recovered = Recovered {
            records: Vec::new(),
            executed: (Seq::ZERO, Digest::ZERO, LedgerTime(0)),
            batches: Vec::new(),
            certified: Seq::ZERO,
            headers: Vec::new(),
            pending_work: PendingWork::default(),
            disputed: Seq::ZERO,
        };
        let config = Self::config(context, me, 0);
        let replica = Replica::start(config, key(me), recovered, now(me, 0), &mut out);
        let mut node = Self {
            me,
            replica,
            disk: (context.row.pair || context.row.crash == Some(me.get())).then(Disk::default),
            blocks: Vec::new(),
            sent: Vec::new(),
            history: History::default(),
            expiries: 0,
            crashes: 0,
            recorded_new_view: None,
            reserved: None,
        };
        node.release(context, out);
        node.deliver_evidence(context);
        node.answer_hello(context, false);
        let at_once = if context.row.pair { 0 } else { context.row.slots };
        for slot in 1..=at_once {
            let request = verify_one(&context.members, &TestVerifier, &context.cache, transaction(slot));
            node.turn(context, Input::Requests(vec![request.expect("signed by the client")]));
        }
        node
    }

    fn config(context: &Context, me: ReplicaId, starts: u8) -> Config {
        Config {
            me,
            members: context.members.clone(),
            may_vote: true,
            has_opening: false,
            parameters: context.parameters.clone(),
            tuning: Tuning::default(),
            nonce: [starts; 32],
        }
    }

    /// Whether `envelope` holds a vote or proposal for a view that this replica has not entered
    /// yet. The core would buffer such a message (R2). The model instead delays its delivery until
    /// the replica enters that view.
    pub(crate) fn waits_for(&self, envelope: &Envelope) -> bool {
        let status = self.replica.status();
        matches!(envelope.message, Message::Vote(_) | Message::Proposal(_))
            && envelope
                .statements
                .iter()
                .filter_map(Statement::view)
                .any(|view| view > status.view || (view == status.view && !status.active))
    }

    /// The events that can move this replica to the next view: suspicion of the primary, or expiry
    /// of the new-view timer. Yields nothing in the last view that `row` allows.
    pub(crate) fn own_stimuli(&self, row: &Row) -> impl Iterator<Item = Turn> + use<> {
        let status = self.replica.status();
        let more = status.view.get() + 1 < row.views;
        let suspect = (more && status.active).then_some(Turn::Suspect);
        let expire = (more && !status.active).then_some(Turn::Expire);
        if row.pair { self.pair_stimuli(row) } else { [suspect, expire] }.into_iter().flatten()
    }

    /// Makes the replica handle the event `stimulus`. Returns the number of log records that the
    /// replica wrote, or `None` if the replica reached a view beyond the bounds of the exploration.
    pub(crate) fn apply(&mut self, context: &mut Context, stimulus: Stimulus) -> Option<u8> {
        let records = match stimulus {
            Stimulus::Deliver(envelope) => self.take_turn(context, Turn::Deliver(envelope)),
            Stimulus::Suspect => self.take_turn(context, Turn::Suspect),
            Stimulus::Expire => self.take_turn(context, Turn::Expire),
            Stimulus::Request => self.take_turn(context, Turn::Request),
            Stimulus::Crash(crash) => {
                self.crash(context, crash);
                0
            }
            Stimulus::CrashIn(turn, kept, crash) => {
                self.crash_within(context, turn, usize::from(kept));
                self.crash(context, crash);
                0
            }
        };
        (self.replica.status().view.get() < context.row.views).then_some(records)
    }

    fn take_turn(&mut self, context: &mut Context, turn: Turn) -> u8 {
        let before = self.clone();
        let mut records = 0;
        for input in self.inputs(context, turn) {
            records += self.turn(context, input);
        }
        self.recorded_new_view = None;
        if turn == Turn::Expire
            && !context.row.pair
            && self.replica.status().view == before.replica.status().view
        {
            // The model explores only timeouts that move the replica to a new view. This timeout
            // left the view unchanged, so undo its effects.
            *self = before;
            return 0;
        }
        if self.disk.is_some() && self.sent != before.sent {
            self.check_durability(context);
        }
        u8::try_from(records).unwrap_or(u8::MAX)
    }

    /// The inputs that make up `turn`. Most turns have one input. `Turn::Suspect` has two: a STATUS
    /// from each of two members that suspect the primary (V1).
    fn inputs(&mut self, context: &Context, turn: Turn) -> Vec<Input> {
        match turn {
            Turn::Deliver(envelope) => {
                let envelope = context.envelopes.get(envelope);
                self.note_stored(&envelope.message);
                vec![Input::Message { from: envelope.from, message: envelope.verified.clone() }]
            }
            Turn::Suspect => {
                let status = Message::Notice(Notice::Status(self.suspicious_status()));
                let message = context.verified(status);
                let others = ReplicaId::all(N).filter(|other| *other != self.me).take(2);
                others.map(|from| Input::Message { from, message: message.clone() }).collect()
            }
            Turn::Expire => {
                self.expiries += 1;
                vec![Input::Deadline]
            }
            Turn::Request => {
                self.history.pair.requests += 1;
                let signed = transaction(self.history.pair.requests);
                let request = verify_one(&context.members, &TestVerifier, &context.cache, signed);
                vec![Input::Requests(vec![request.expect("signed by the client")])]
            }
        }
    }

    /// The STATUS of a member that suspects the primary and is not missing any messages.
    fn suspicious_status(&self) -> Status {
        let own = self.replica.status();
        Status {
            epoch: own.epoch,
            view: own.view,
            active: true,
            suspicion: Some(Suspicion::Silence),
            stable_checkpoint: own.stable_checkpoint,
            local_checkpoint: own.local_checkpoint,
            executed: own.executed,
            certified: own.certified,
            view_changes: 0,
            slots: Vec::new(),
            checkpoints: 0,
            attests: 0,
        }
    }

    fn turn(&mut self, context: &mut Context, input: Input) -> usize {
        let mut out = Outbox::new();
        let _ = self.replica.handle(now(self.me, self.expiries), input, &mut out);
        self.release(context, out)
    }

    /// Writes the log records in `out` durably, then performs the effects in `out`, such as sending
    /// messages. Returns the number of records written.
    fn release(&mut self, context: &mut Context, mut out: Outbox) -> usize {
        let early = out.leave_early(self.reserved);
        let mut scratch = Disk::default();
        let mut log = RecordingLog { disk: self.disk.as_mut().unwrap_or(&mut scratch), written: Vec::new() };
        let Ok(released) = release(&mut log, vec![out]);
        let written = log.written;
        self.reserved = self.reserved.max(released.reserved);
        for record in &written {
            self.track_record(record);
        }
        for effect in early.into_iter().chain(released.effects) {
            match effect {
                Effect::Broadcast(message) | Effect::Send { message, .. } => self.send(context, message),
                Effect::Execute { seq, batch } => self.execute(context, seq, batch.as_deref()),
                Effect::MakeDurable { seq } => {
                    self.turn(context, Input::CheckpointDurable { seq });
                }
                Effect::Report(report) => self.track_report(&report),
                // Ignore these effects. The model does not cover block certificates, stored states,
                // catching up or epoch changes.
                Effect::StoreCertificate(_)
                | Effect::StoreState { .. }
                | Effect::SupplyBlocks { .. }
                | Effect::SupplyState { .. }
                | Effect::InstallState { .. }
                | Effect::CloseEpoch { .. }
                | Effect::SupplyHandover { .. } => {}
            }
        }
        written.len()
    }

    fn track_record(&mut self, record: &Record) {
        match record {
            Record::Prepared(certificate) => {
                self.history.prepared.insert((certificate.view, certificate.seq, certificate.digest));
            }
            Record::NewView(new_view) => {
                if let Statement::NewView { view, min, proposals, .. } = &new_view.statement.statement {
                    self.history.accepted.insert(*view, (*min, proposals.clone()));
                }
                self.recorded_new_view = Some(new_view.clone());
            }
            _ => {}
        }
    }

    fn track_report(&mut self, report: &Report) {
        match report {
            Report::Diverged { .. } | Report::Contradiction { .. } | Report::ViewsExhausted => {
                self.history.violations.insert(Violation::Halted);
            }
            Report::Alone { .. } => self.history.pair.was_alone = true,
            Report::Amnesia => {
                self.history.violations.insert(Violation::LostVotes);
            }
            _ => {}
        }
    }

    /// If `message` matters for agreement, adds it to the network, where it stays forever.
    /// Otherwise drops it.
    fn send(&mut self, context: &mut Context, message: Message) {
        let message = match message {
            // Real replicas send a NEW-VIEW without its VIEW-CHANGEs, and the receiver fetches
            // those that it lacks (V8). In the model, the NEW-VIEW is sent with all its
            // VIEW-CHANGEs.
            Message::NewView(brief) => {
                let whole = self.recorded_new_view.clone();
                Message::NewView(whole.filter(|whole| whole.statement == brief.statement).unwrap_or(brief))
            }
            message => message,
        };
        if context.row.pair {
            self.check_pair_message(&message);
        }
        let is_stored = matches!(message, Message::Notice(Notice::Stored { .. }));
        let kept = match &message {
            Message::Vote(signed) => match signed.statement.kind() {
                StatementKind::Checkpoint => context.row.slots >= context.row.checkpoint_every,
                kind => kind != StatementKind::Attest,
            },
            Message::Proposal(_) | Message::ViewChange(_) | Message::NewView(_) => true,
            _ => is_stored,
        };
        if !kept {
            return;
        }
        let envelope = context.envelope(self.me, message);
        if context.envelopes.get(envelope).from != self.me {
            return;
        }
        self.check_statements(context, envelope);
        if let Err(place) = self.sent.binary_search(&envelope) {
            let beyond =
                |statement: &Statement| statement.seq().is_some_and(|seq| seq.get() > context.row.slots);
            if is_stored || !context.envelopes.get(envelope).statements.iter().all(beyond) {
                self.sent.insert(place, envelope);
            }
        }
    }

    /// Checks a message that this replica sends or resends (S6, S7). Its statements must not
    /// contradict the replica's earlier statements, and must not vote in a view that the replica
    /// has left.
    fn check_statements(&mut self, context: &Context, envelope: EnvelopeId) {
        let new = &context.envelopes.get(envelope).statements;
        for earlier in self.sent.iter().flat_map(|sent| &context.envelopes.get(*sent).statements) {
            if new.iter().any(|statement| contradict(earlier, statement)) {
                self.history.violations.insert(Violation::Contradiction);
            }
        }
        for statement in new {
            match statement {
                Statement::PrePrepare { view, .. }
                | Statement::Prepare { view, .. }
                | Statement::Commit { view, .. } => {
                    let entered = self.history.accepted.keys().next_back().copied().unwrap_or(View::ZERO);
                    if *view < self.history.left_for.max(entered) {
                        self.history.violations.insert(Violation::VoteInLeftView);
                    }
                }
                Statement::ViewChange { view, .. } => {
                    self.history.left_for = self.history.left_for.max(*view);
                }
                _ => {}
            }
        }
    }

    /// Executes a batch: appends a header to the chain.
    fn execute(&mut self, context: &mut Context, seq: Seq, batch: Option<&HashedBatch>) {
        let last = self.blocks.last();
        let (parent, parent_time) =
            last.map_or((Digest::ZERO, LedgerTime(0)), |(header, hash)| (*hash, header.time));
        let digest = batch.map_or_else(null_batch_digest, HashedBatch::digest);
        let expected = last.map_or(Seq::new(1), |(header, _)| header.height.next());
        let known = self.history.executed.get(&seq);
        if seq != expected || known.is_some_and(|known| *known != digest) {
            self.history.violations.insert(Violation::WayBack);
            return;
        }
        self.history.executed.insert(seq, digest);
        let header = Header {
            ledger: *context.members.ledger(),
            epoch: Epoch::ZERO,
            height: seq,
            parent,
            time: batch.map_or(parent_time, |batch| parent_time.max(batch.batch().time)),
            batch_digest: digest,
            transactions_root: Digest::ZERO,
            results_root: Digest::ZERO,
            state_root: Digest::ZERO,
            members_hash: Digest::ZERO,
            transaction_count: 0,
        };
        let hash = header_hash(&header);
        let time = header.time;
        self.blocks.push((header, hash));
        let transactions = batch.iter().flat_map(|batch| &batch.batch().transactions);
        let consumed = transactions.map(|signed| signed.transaction.nonce()).collect();
        let execution = ExecutedSlot {
            seq,
            header_hash: hash,
            time,
            consumed,
            costs: Vec::new(),
            pending_work: PendingWork::default(),
        };
        self.turn(context, Input::Executed(execution));
    }

    /// Adds this replica's history to `summary`. The model checks the protocol's properties on that
    /// summary.
    pub(crate) fn summarise(&self, context: &Context, summary: &mut Summary) {
        let history = &self.history;
        let executed = history.executed.iter();
        summary.executed.extend(executed.map(|(seq, digest)| (*seq, *digest)));
        summary.prepared.extend(&history.prepared);
        let accepted = history.accepted.iter();
        summary.accepted.extend(accepted.map(|(view, (min, proposals))| (*view, *min, proposals.clone())));
        summary.violations.extend(&history.violations);
        if context.row.pair && context.members.counts(self.me) {
            // A primary that crashes before its COMMIT leaves has still committed the slot.
            summary.commits.extend(history.executed.iter().map(|(seq, digest)| (View::ZERO, *seq, *digest)));
        }
        let sent = self.sent.iter().flat_map(|envelope| &context.envelopes.get(*envelope).statements);
        summary.commits.extend(sent.filter_map(|statement| match statement {
            Statement::Commit { view, seq, digest } => Some((*view, *seq, *digest)),
            _ => None,
        }));
    }

    /// Whether other replicas can notice the difference between `before` and `self`.
    pub(crate) fn differs_visibly(&self, before: &Self) -> bool {
        self.sent != before.sent || self.crashes != before.crashes
    }
}

fn now(me: ReplicaId, expiries: u64) -> Now {
    Now {
        monotonic: Monotonic(EXPIRY_STEP_US * (expiries + 1)),
        wall: Wall(WALL_CLOCK_MS + u64::from(me.get() % 2)),
    }
}

fn contradict(first: &Statement, second: &Statement) -> bool {
    first.kind() == second.kind()
        && first.view() == second.view()
        && first.seq() == second.seq()
        && first != second
}
