//! The state of a replica, and the methods that dispatch each input to its handler.

use crate::config::Config;
use crate::diagnostics::status::{Phase, ReplicaStatus};
use crate::facts::{Facts, facts};
use crate::flow::Flow;
use crate::input::{Input, Recovered};
use crate::measured::Measured;
use crate::monitor::Monitor;
use crate::normal::attestation::Attestations;
use crate::normal::checkpoint::Checkpoints;
use crate::normal::slot::Slot;
use crate::outbox::{Outbox, Report};
use crate::pair::Role;
use crate::peers::Peers;
use crate::progress::Progress;
use crate::recovery::handshake::StartupHandshake;
use crate::safety_rules::SafetyRules;
use crate::timers::{Timer, Timers};
use crate::verdict::{Evidence, Ignored, Verdict};
use crate::view::view_state::ViewState;
use quorate_crypto::{CheckedMessage, Signer, Verified};
use quorate_types::{
    CheckpointProof, Digest, Epoch, LedgerTime, Monotonic, Now, Parameters, PublicKey, Quorums, ReplicaId,
    Seq, StatementKind, View, limits,
};
use std::collections::BTreeMap;

/// The protocol state of one replica (section S of `docs/internals/protocol.md`). This state depends only on
/// the arguments passed to [`Replica::start`] and [`Replica::handle`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica<S> {
    pub(crate) config: Config,
    pub(crate) safety: SafetyRules<S>,
    pub(crate) view: ViewState,
    pub(crate) progress: Progress,
    /// Slots above the local checkpoint.
    pub(crate) slots: BTreeMap<Seq, Slot>,
    /// Header hashes of the local checkpoint and of executed blocks above it (K4).
    pub(crate) headers: BTreeMap<Seq, Digest>,
    /// The ledger time at which the next block is due even if no transaction arrives, for example
    /// because a key expires then (K6). `None` if no block is due.
    pub(crate) obligation: Option<LedgerTime>,
    /// The last slot of this epoch, once this replica knows it (G1). No later slot of this epoch is
    /// executed, even if it is committed.
    pub(crate) closes: Option<Seq>,
    /// The next slot that this replica would propose as primary.
    pub(crate) next_proposal: Seq,
    pub(crate) attestations: Attestations,
    pub(crate) checkpoints: Checkpoints,
    /// The first evidence of misbehaviour found against each faulty member.
    pub(crate) evidence: BTreeMap<ReplicaId, Evidence>,
    pub(crate) timers: Timers,
    pub(crate) flow: Flow,
    pub(crate) monitor: Measured<Monitor>,
    /// The last executed block when this replica last declined to lead (V16).
    pub(crate) declined: Option<Seq>,
    pub(crate) peers: Peers,
    pub(crate) handshake: StartupHandshake,
    pub(crate) role: Role,
    /// Whether this replica follows the ledger without voting (L1).
    pub(crate) learner: bool,
    /// Whether this replica has stopped voting for ever (K4, N9).
    pub(crate) halted: bool,
    /// This replica signs no headers up to this height, because it may have signed wrong headers
    /// for those blocks before it restarted (K4).
    pub(crate) disputed: Seq,
    /// True while this replica is catching up, either by fetching certified blocks or by waiting
    /// for a state transfer (K5, T1).
    pub(crate) catching_up: bool,
    /// The height of the fetched state that the host is installing, if any. No slot is handed to
    /// execution during the installation (T3).
    pub(crate) installing: Option<Seq>,
    /// The slot that this replica must have executed before it answers linearizable reads (N9, F2).
    /// At startup, it is set to the maximum of three values: the highest slot with a certificate in
    /// the log, the last slot of the previous epoch, and the highest block that the replica may
    /// have executed and then discarded ([`Self::given_up`]).
    pub(crate) read_index_floor: Seq,
    /// The current progress counters ([`Position`]), and when they last changed. If they stay
    /// unchanged for a long time while work is pending, this replica sends STATUS more often (R1).
    pub(crate) last_change: (Position, Monotonic),
    /// Whether the input being handled has moved the window. If so, the slots of some buffered
    /// messages may now lie inside the window (N2).
    pub(crate) window_moved: bool,
}

/// A snapshot of the replica's progress counters. If none of them changes for a while although work
/// is pending, this replica assumes that it lacks messages (R1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Position {
    executed: Seq,
    certified: Seq,
    stable_checkpoint: Seq,
    view: View,
}

impl<S: Signer> Replica<S> {
    /// Starts a replica from `recovered`, which the host read from disk. The replica signs no
    /// statement until q−1 other members have answered its HELLO (D6).
    ///
    /// # Panics
    /// If `config.me` is not a member, if `signer` does not have this member's vote key, or if the
    /// recovered records contradict each other. The caller must rule out all three cases first.
    pub fn start(config: Config, signer: S, recovered: Recovered, now: Now, out: &mut Outbox) -> Self {
        let member = config.members.get(config.me).expect("`config.me` must be a member");
        assert_eq!(member.vote, signer.public_key(), "the signer must have the member's vote key");
        let mut replica = Self::blank(config, signer, now.monotonic);
        replica.recover(recovered, now, out);
        replica.check_invariants();
        replica
    }

    /// The parameters that the members agreed on. They come from the genesis, except that the view
    /// timeouts reflect any later change by the operators.
    pub fn parameters(&self) -> &Parameters {
        &self.config.parameters
    }

    /// The sender of each request in this replica's pool, in order.
    pub fn senders(&self) -> impl Iterator<Item = &PublicKey> {
        self.flow.pool.senders()
    }

    fn blank(config: Config, signer: S, now: Monotonic) -> Self {
        let epoch = config.members.epoch();
        let timeout = config.parameters.view_timeout();
        Self {
            safety: SafetyRules::new(signer, config.me, *config.members.ledger(), epoch),
            view: ViewState::new(timeout),
            progress: Progress::new(CheckpointProof::Genesis, Seq::ZERO, LedgerTime::default()),
            slots: BTreeMap::new(),
            headers: BTreeMap::new(),
            obligation: None,
            closes: None,
            next_proposal: Seq::new(1),
            attestations: Attestations::default(),
            checkpoints: Checkpoints::default(),
            evidence: BTreeMap::new(),
            timers: Timers::default(),
            flow: Flow::new(&config.parameters),
            monitor: Measured(Monitor::new(config.members.count(), now)),
            declined: None,
            peers: Peers::default(),
            handshake: StartupHandshake::new(config.nonce),
            role: Role::of(&config.members, config.me),
            learner: !config.may_vote,
            halted: false,
            disputed: Seq::ZERO,
            catching_up: false,
            installing: None,
            read_index_floor: Seq::ZERO,
            last_change: (Position::default(), Monotonic::default()),
            window_moved: false,
            config,
        }
    }

    /// Handles `input`. The caller may pass any input, whatever state the replica is in. Adds
    /// records and effects to `out`. The returned verdict says what the replica did with the input.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Verdict {
        self.flow.pool.begin_input(now.monotonic);
        let verdict = match input {
            Input::Requests(requests) => {
                self.on_requests(now, None, requests.into_iter().map(Verified::into_inner))
            }
            Input::Message { from, message } => self.on_message(now, from, message.into_inner(), out),
            Input::Deadline => self.on_deadline(now, out),
            Input::PrimarySilent => self.on_primary_silent(out),
            Input::PrimaryHeard => self.on_primary_heard(out),
            Input::PeerConnected { peer } => self.on_peer_connected(now, peer, out),
            Input::RoundTrip(round_trip) => {
                self.flow.set_round_trip(round_trip);
                Verdict::Accepted
            }
            Input::Executed(execution) => self.on_executed(now, execution, out),
            Input::SendersRemoved(senders) => self.on_senders_removed(&senders),
            Input::ViewTimeouts(timeouts) => self.on_view_timeouts(timeouts),
            Input::StaysPrimary => self.on_stays_primary(),
            Input::CheckpointDurable { seq } => self.on_checkpoint_durable(seq, out),
            Input::StateFetched { seq } => self.on_state_fetched(seq, out),
            Input::Installed(installed) => self.on_installed(*installed, out),
        };
        self.settle(now, out);
        self.check_invariants();
        verdict
    }

    fn on_message(
        &mut self,
        now: Now,
        from: ReplicaId,
        message: CheckedMessage,
        out: &mut Outbox,
    ) -> Verdict {
        // D9: the host supplies the blocks that it has set aside.
        if let CheckedMessage::Block(block) = &message
            && from == self.me()
            && block.header.height <= self.progress.stable_checkpoint()
        {
            return self.on_block(block, out);
        }
        if from.index() >= usize::from(self.n()) || from == self.me() {
            return Verdict::Ignored(Ignored::WrongSender);
        }
        self.hear_primary(Some(now.monotonic));
        let signed = match &message {
            CheckedMessage::Vote(signed) => Some(signed),
            CheckedMessage::ViewChange(view_change) => Some(&view_change.statement),
            _ => None,
        };
        let own = signed.filter(|signed| signed.signer == from).map(|signed| &signed.statement);
        self.monitor.presence.note_message(from, own, now.monotonic);
        // Take nothing from such a message: its record would hide the loss from the next start.
        if self.finds_lost_votes(&message, out) {
            return Verdict::Ignored(Ignored::TooFarAhead);
        }
        match message {
            CheckedMessage::Proposal { pre_prepare, .. } if pre_prepare.signer == self.me() => {
                Verdict::Ignored(Ignored::Duplicate)
            }
            CheckedMessage::Proposal { pre_prepare, batch } => {
                self.on_proposal(now, from, pre_prepare, batch, out)
            }
            // Ignore this replica's own vote if a peer sends it back. A replica restores its own
            // statements only from its log (D6).
            CheckedMessage::Vote(signed) if signed.signer == self.me() => {
                Verdict::Ignored(Ignored::Duplicate)
            }
            CheckedMessage::Vote(signed) => match signed.statement.kind() {
                StatementKind::Prepare | StatementKind::Commit => self.on_vote(signed, out),
                StatementKind::Attest => self.on_attest(&signed, out),
                StatementKind::Checkpoint => self.on_checkpoint(&signed, out),
                _ => Verdict::Ignored(Ignored::Invalid),
            },
            CheckedMessage::ViewChange(view_change) => self.on_view_change(now, view_change, out),
            CheckedMessage::NewView(new_view) => self.on_new_view(now, new_view, out),
            CheckedMessage::CommitCertificate(certificate) => self.on_commit_certificate(certificate, out),
            CheckedMessage::BlockCertificate(certificate) => self.on_block_certificate(certificate, out),
            CheckedMessage::Batch(batch) => self.on_batch(now, &batch, out),
            CheckedMessage::Block(block) => self.on_block(&block, out),
            CheckedMessage::Forward(transactions) => self.on_requests(now, Some(from), transactions),
            CheckedMessage::Evidence(pair) => self.on_evidence(*pair, out),
            CheckedMessage::Notice(notice) => self.on_notice(now, from, notice, out),
            // The core ignores the pieces of a state transfer. The host assembles them, and tells
            // the core once the state is complete (T3).
            CheckedMessage::StateParts(_)
            | CheckedMessage::StateLeaves(_)
            | CheckedMessage::StateSlice(_) => Verdict::Ignored(Ignored::Unasked),
        }
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Verdict {
        while let Some(timer) = self.timers.take_due(now.monotonic) {
            match timer {
                Timer::Request => {
                    let _ = self.on_request_timeout(out);
                }
                Timer::NewView => self.on_new_view_timeout(now, out),
                Timer::Status => self.on_status_timer(now, out),
                Timer::Forward => self.on_forward_timer(now, out),
                Timer::Hello => self.on_hello_timer(now, out),
                Timer::Supply => self.on_supply_timer(now, out),
                Timer::Tick => self.on_tick(now, out),
                Timer::Fetch => self.on_fetch_timer(now, out),
                Timer::Gather => {
                    if let Some(at) = self.flow.on_gather_timer(&facts!(self), now) {
                        self.timers.set(Timer::Gather, at);
                    }
                }
                // `settle` compares these deadlines with the time after every input.
                Timer::Pair | Timer::Order | Timer::Term => {}
            }
        }
        Verdict::Accepted
    }

    /// Runs after every input and takes the steps that have become possible: view changes,
    /// execution, checkpoints, proposals and timers.
    fn settle(&mut self, now: Now, out: &mut Outbox) {
        self.settle_pair(now, out);
        self.watch_term(now.monotonic, out);
        self.consider_view_change(now, out);
        let moved = std::mem::take(&mut self.window_moved);
        if moved {
            self.replay_buffered(now, out);
        }
        self.execute_committed(out);
        self.update_local_checkpoint(out);
        if moved {
            self.forget_settled(out);
        }
        self.reserve(out);
        self.drop_expired(now);
        self.forward_waiting(now, out);
        self.propose(now, out);
        self.execute_committed(out);
        self.catch_up(now, out);
        self.flow.watch_arrivals(&facts!(self), now.monotonic, self.monitor.is_service_bad());
        self.update_order_timer(now, out);
        self.judge_service(now, out);
        if self.monitor.overdue().is_some() || self.monitor.suspects_service() {
            self.consider_view_change(now, out);
        }
        self.update_request_timer(now);
        self.flow.rebroadcast_in_doubt(&facts!(self), self.doubts_primary(), now, out);
        self.update_periodic_timers(now);
    }

    fn update_periodic_timers(&mut self, now: Now) {
        if (self.flow.pool.has_ready() || self.flow.pool.has_timed()) && !self.timers.is_set(Timer::Forward) {
            self.timers.set(Timer::Forward, now.monotonic.plus(self.config.tuning.forward));
        }
        if self.obligation.is_some() && !self.timers.is_set(Timer::Tick) {
            self.timers.set(Timer::Tick, now.monotonic.plus(self.config.parameters.tick()));
        }
        let position = self.position();
        if position != self.last_change.0 {
            self.last_change = (position, now.monotonic);
        }
        if self.something_missing(now) {
            let soon = now.monotonic.plus(self.config.tuning.status_busy);
            self.timers.set_no_later(Timer::Status, soon);
        }
    }

    /// When the host must send the next [`Input::Deadline`].
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.next().into_iter().chain(self.monitor.service_deadline()).min()
    }

    /// Why this replica would refuse to sign `statement`, or `None` if it may sign. The simulator
    /// uses this method to check that a restarted replica does not contradict its earlier
    /// statements (D1).
    pub fn violation(&self, statement: &quorate_types::Statement) -> Option<String> {
        match statement.seq() {
            Some(seq) if statement.kind() != StatementKind::Attest && seq <= self.settled() => {
                Some(format!("{seq} is settled: the local checkpoint or the window has passed it"))
            }
            _ => self.safety.violation(statement),
        }
    }

    /// Reports this replica's progress and what it is currently doing.
    pub fn status(&self) -> ReplicaStatus {
        ReplicaStatus {
            me: self.me(),
            epoch: self.epoch(),
            view: self.view.number(),
            active: self.view.is_active(),
            primary: self.primary(),
            phase: self.phase(),
            stable_checkpoint: self.progress.stable_checkpoint(),
            local_checkpoint: self.progress.local_checkpoint(),
            proposed: self.facts().highest_proposed(),
            prepared: self.highest_prepared(),
            committed: self.progress.committed(),
            executed: self.progress.executed(),
            certified: self.attestations.certified(),
            two_results: self.two_results_at(),
            pool_requests: self.flow.pool.len(),
            pool_bytes: self.flow.pool.bytes(),
            waiting: self.flow.pool.len() > 0 || self.progress.committed() < self.facts().highest_proposed(),
            suspicion: self.suspicion(),
            is_term_overdue: self.term_is_overdue(),
            bad_service: self.monitor.lasting_bad_service(&self.facts()),
            doubted: self
                .peers
                .suspicions(self.view.number())
                .any(|(_, suspicion)| suspicion.is_of_primary()),
            view_timeout_ms: u64::try_from(self.view.timeout().as_millis()).unwrap_or(u64::MAX),
            view_changes: self.view_changes_for_pending(),
            hello_missing: self.hello_missing(),
            needs_state: self.needs_state(),
            installing: self.installing.is_some(),
            may_serve_read_index: self.may_serve_read_index(),
            pair: self.pair_standing(),
        }
    }

    /// X1: whether this replica may take part in linearizable reads, by reporting its last executed
    /// block in a READ-MARK. The replica must first have executed every block that it ever
    /// attested, including in earlier runs and earlier epochs. It must stop answering reads once it
    /// has executed the last block of its epoch.
    fn may_serve_read_index(&self) -> bool {
        let remembers = self.progress.executed() >= self.read_index_floor;
        let goes_on = self.closes.is_none_or(|last| self.progress.executed() < last);
        self.can_vote() && remembers && goes_on
    }

    fn phase(&self) -> Phase {
        if self.halted {
            Phase::Halted
        } else if self.learner {
            Phase::Learner
        } else if !self.handshake.complete || self.lacks_opening() {
            Phase::Starting
        } else if self.catching_up {
            Phase::CatchingUp
        } else if !self.view.is_active() {
            Phase::ViewChange
        } else {
            Phase::Normal
        }
    }

    pub(crate) fn facts(&self) -> Facts<'_> {
        facts!(self)
    }

    pub(crate) fn me(&self) -> ReplicaId {
        self.config.me
    }

    pub(crate) fn n(&self) -> u16 {
        self.config.members.count()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.config.members.epoch()
    }

    /// The quorum sizes of the present epoch.
    pub fn quorums(&self) -> Quorums {
        self.config.members.quorums()
    }

    pub(crate) fn primary(&self) -> ReplicaId {
        self.config.members.primary(self.view.number())
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.primary() == self.me()
    }

    /// Whether this replica may sign statements. It may if it has completed the HELLO handshake
    /// (D6), is not a learner (L1), and has not halted (K4). A standby never may (P3).
    pub(crate) fn can_vote(&self) -> bool {
        self.handshake.complete && !self.learner && !self.halted && self.role.signs() && !self.lacks_opening()
    }

    /// O6: whether this replica has begun empty in a reopened ledger, and knows no checkpoint yet. With
    /// its votes, an empty ledger could begin under the same id.
    fn lacks_opening(&self) -> bool {
        self.config.has_opening && self.progress.stable_checkpoint() == Seq::ZERO
    }

    fn position(&self) -> Position {
        let certified = self.attestations.certified();
        let (executed, stable_checkpoint) = (self.progress.executed(), self.progress.stable_checkpoint());
        Position { executed, certified, stable_checkpoint, view: self.view.number() }
    }

    fn highest_prepared(&self) -> Seq {
        let prepared = self.slots.iter().rev().find(|(_, slot)| slot.prepared.is_some());
        prepared.map_or(self.progress.executed(), |(seq, _)| (*seq).max(self.progress.executed()))
    }

    /// Stops voting for ever and reports why (K4, N9).
    pub(crate) fn halt(&mut self, report: Report, out: &mut Outbox) {
        if !self.halted {
            self.halted = true;
            quorate_types::probes::hit("a replica stops for ever");
            out.report(report);
        }
    }

    /// Returns slot `seq`, creating it if necessary. Returns `None` if `seq` is at or below the
    /// local checkpoint, or beyond the window. During catch-up, also returns `None` for slots far
    /// above the last executed one. The replica later fetches those slots as blocks.
    pub(crate) fn slot_mut(&mut self, seq: Seq) -> Option<&mut Slot> {
        let near = self.progress.executed().plus(2 * limits::FETCH_BLOCKS as u64);
        let transferred = seq <= self.progress.stable_checkpoint() && seq > near;
        if seq <= self.progress.local_checkpoint() || seq > self.facts().window_end() || transferred {
            return None;
        }
        Some(self.slots.entry(seq).or_default())
    }
}

#[cfg(test)]
mod tests;
