//! The host of a replica: it admits requests, answers clients, measures round trips to peers, and
//! passes inputs to the protocol core. The core's type is [`quorate_pbft::Replica`], so comments in
//! this crate also call the core "the replica".

mod clients;
mod pair;
mod state_transfer;

use crate::action::Action;
use crate::budgets::PooledBytes;
use crate::forwarded::EarlyRequests;
use crate::held_back::HeldBack;
use crate::peer_health::PeerHealth;
use crate::recent_blocks::{CertifiedOutcome, RecentBlocks};
use crate::transfer::{Taken, Transfer};
use crate::waiting_clients::WaitingClients;
use quorate_crypto::{CheckedMessage, HashedTransaction, Signer, Verified};
use quorate_ledger::{AdmissionControl, ExecutedBlock, StateProof};
use quorate_pbft::{
    Config, Copies, Effect, Ignored, Input, Installed, Outbox, Recovered, Replica, ReplicaStatus, Signal,
    Verdict, Waits,
};
use quorate_types::{
    BlockCertificate, CertifiedBlock, Message, Monotonic, Notice, Now, ReplicaId, Seq, StoreId, TransactionId,
};
use std::sync::Arc;
use std::time::Duration;

/// The configuration that a host starts with.
#[derive(Clone, Debug)]
pub struct HostConfig {
    pub config: Config,
    /// The initial admission rules, derived from the executed state.
    pub admission: AdmissionControl,
}

/// Something that happened outside of the host.
#[derive(Clone, Debug)]
pub enum Event {
    /// A verified message from a connected peer.
    Message {
        from: ReplicaId,
        message: Verified<CheckedMessage>,
    },
    PeerUp(ReplicaId),
    /// What the transport measures of the path to a peer.
    PathRoundTrip(ReplicaId, Option<std::time::Duration>),
    PeerDown(ReplicaId),
    /// Clients submit transactions, each with a token. The [`Action::Answer`] for a transaction has
    /// the same token.
    Submits(Vec<(u64, Verified<HashedTransaction>)>),
    /// A client waits for a transaction that was submitted earlier, to this gateway or another one.
    Await {
        token: u64,
        id: TransactionId,
    },
    /// The client that `token` identifies has left and needs no answer.
    Forget {
        token: u64,
    },
    /// The answer to [`Action::CatchUp`]. `None` if no quorum has answered in time.
    CaughtUp(Option<Seq>),
    Executed(Arc<ExecutedBlock>),
    CheckpointDurable {
        seq: Seq,
    },
    /// A block's certificate has been stored.
    Certified(BlockCertificate),
    BlocksRead {
        to: ReplicaId,
        blocks: Vec<Arc<CertifiedBlock>>,
    },
    /// This replica has removed the blocks that a peer asked for. `first` is the first block that
    /// this replica still has.
    BlocksGone {
        to: ReplicaId,
        first: Seq,
    },
    /// The core has asked for the installation of a fetched state ([`Effect::InstallState`]). By
    /// now, all earlier log records are durable, and all earlier slots have been handed to
    /// execution.
    InstallState {
        seq: Seq,
    },
    /// A state that was fetched from peers is now durable, and has replaced this replica's own
    /// state.
    Installed {
        installed: Box<Installed>,
        /// Decides which transactions to admit, based on the new state.
        admission: AdmissionControl,
    },
    /// A response is ready for peer `to`, which is fetching a checkpoint's state. A state is
    /// transferred in parts. The response either lists the parts or contains the leaves of one
    /// part.
    StateRead {
        to: ReplicaId,
        message: Message,
    },
    /// The certificate of a past epoch's last checkpoint has been read. The host sends it to peer
    /// `to`, which is still in that epoch.
    HandoverRead {
        to: ReplicaId,
        certificate: BlockCertificate,
    },
    /// The deadline returned by [`Host::next_deadline`] has been reached.
    Deadline,
}

/// The result of handling one event. The host's caller must pass the outbox to
/// [`quorate_pbft::release`], and may perform the actions at once.
#[derive(Debug, Default)]
#[must_use]
pub struct Output {
    pub outbox: Outbox,
    pub actions: Vec<Action>,
    /// The core's verdict, if the event was an input for the core.
    pub verdict: Option<Verdict>,
}

/// Records every input to the core, along with the result of that input. The inputs and their times
/// determine everything that the core does, so a recording is enough to run the core again
/// elsewhere.
pub trait Recorder: std::fmt::Debug + Send {
    /// Called before the core takes an input.
    fn input(&mut self, now: Now, input: &Input);

    /// Called with the result of the most recent input.
    fn outcome(&mut self, verdict: &Verdict, outbox: &Outbox);
}

/// A replica together with its host. Neither performs IO.
#[derive(Debug)]
pub struct Host<S> {
    recorder: Option<Box<dyn Recorder>>,
    replica: Replica<S>,
    /// The replica's status after its last input.
    status: ReplicaStatus,
    /// The stored blocks that are on their way to peers (R3).
    supplied: Copies,
    early_requests: EarlyRequests,
    admission: AdmissionControl,
    /// See [`Host::ignore_rights`].
    checks_rights: bool,
    held_back: HeldBack,
    pooled: PooledBytes,
    recent: RecentBlocks,
    waiting: WaitingClients,
    peers: PeerHealth,
    transfer: Transfer,
    /// The proof of a fetched state that is not installed yet.
    fetched: Option<Box<StateProof>>,
    /// The data directory on which this replica runs, if the caller has named it.
    store: Option<StoreId>,
}

/// How far ahead the host sets its next deadline when nothing is pending.
const NOTHING_DUE: Duration = Duration::from_secs(1);

impl<S: Signer> Host<S> {
    /// Starts a replica from what the caller found on disk.
    pub fn start(config: HostConfig, signer: S, recovered: Recovered, now: Now) -> (Self, Output) {
        let mut output = Output::default();
        let replica = Replica::start(config.config, signer, recovered, now, &mut output.outbox);
        let host = Self {
            recorder: None,
            status: replica.status(),
            supplied: Copies::default(),
            early_requests: EarlyRequests::default(),
            replica,
            admission: config.admission,
            checks_rights: true,
            held_back: HeldBack::default(),
            pooled: PooledBytes::default(),
            recent: RecentBlocks::default(),
            waiting: WaitingClients::default(),
            peers: PeerHealth::default(),
            transfer: Transfer::default(),
            fetched: None,
            store: None,
        };
        (host, output)
    }

    /// Passes all subsequent inputs of the core to `recorder`.
    pub fn record_with(&mut self, recorder: Box<dyn Recorder>) {
        self.recorder = Some(recorder);
    }

    /// Makes this host a faulty gateway, which disregards A20. Simulations need such gateways to reach the check
    /// of rights at execution.
    pub fn ignore_rights(&mut self) {
        self.checks_rights = false;
    }

    /// Handles `event`. The caller may pass any event, whatever state the host is in.
    pub fn handle(&mut self, now: Now, event: Event) -> Output {
        let mut output = Output::default();
        match event {
            Event::Message { from, message } => self.on_message(now, from, message, &mut output),
            Event::PathRoundTrip(peer, time) => self.peers.path_round_trip(peer, time),
            Event::PeerUp(peer) => {
                self.transfer.reconnected(peer);
                self.supplied.reconnected(peer);
                self.peers.connected(peer, true, now.monotonic);
                self.input(now, Input::PeerConnected { peer }, &mut output);
            }
            Event::PeerDown(peer) => {
                self.peers.connected(peer, false, now.monotonic);
                self.lose_partner(now, peer, &mut output);
            }
            Event::Submits(submits) => self.on_submits(now, submits, false, &mut output),
            Event::CaughtUp(current) => self.on_caught_up(current, &mut output),
            Event::Await { token, id } => self.on_await(token, id, &mut output),
            Event::Forget { token } => self.waiting.forget(token),
            Event::Executed(block) => self.on_executed(now, block, &mut output),
            Event::CheckpointDurable { seq } => {
                self.input(now, Input::CheckpointDurable { seq }, &mut output)
            }
            Event::Certified(certificate) => self.on_certified(certificate, &mut output),
            Event::BlocksRead { to, blocks } => {
                for block in blocks.into_iter().map(Message::Block) {
                    if self.supplied.admits(to, &block, now.monotonic, &mut output.outbox) {
                        send(to, block, &mut output);
                    }
                }
            }
            Event::InstallState { seq } => {
                let fetched = self.fetched.take_if(|fetched| fetched.header.height == seq);
                output.actions.extend(fetched.map(Action::Install));
            }
            Event::Installed { installed, admission } => {
                self.on_installed(now, *installed, admission, &mut output);
            }
            Event::BlocksGone { to, first } => {
                send(to, Message::Notice(Notice::Pruned { first }), &mut output)
            }
            Event::StateRead { to, message } => send(to, message, &mut output),
            Event::HandoverRead { to, certificate } => {
                send(to, Message::BlockCertificate(certificate), &mut output);
            }
            Event::Deadline => self.input(now, Input::Deadline, &mut output),
        }
        self.judge_held_back(now, &mut output);
        self.follow_timeouts(now, &mut output);
        self.look_ahead(now, &mut output);
        self.watch_primary(now, &mut output);
        self.fetch_state(now, &mut output);
        output.actions.extend(self.transfer.take_records().map(Action::KeepTransfer));
        output
    }

    fn input(&mut self, now: Now, input: Input, output: &mut Output) {
        let verdict = self.core(now, input, output);
        output.verdict = Some(verdict);
    }

    /// Passes an input to the core, and updates `status`.
    fn core(&mut self, now: Now, input: Input, output: &mut Output) -> Verdict {
        let verdict = match &mut self.recorder {
            None => self.replica.handle(now, input, &mut output.outbox),
            Some(recorder) => {
                recorder.input(now, &input);
                let mut outbox = Outbox::new();
                let verdict = self.replica.handle(now, input, &mut outbox);
                recorder.outcome(&verdict, &outbox);
                output.outbox.then(outbox);
                verdict
            }
        };
        self.status = self.replica.status();
        self.answer_dropped(now, output);
        verdict
    }

    fn on_message(
        &mut self,
        now: Now,
        from: ReplicaId,
        message: Verified<CheckedMessage>,
        output: &mut Output,
    ) {
        // D9: a replica supplies some blocks to itself.
        if from != self.status.me {
            self.peers.heard(from, now.monotonic);
        }
        match &*message {
            CheckedMessage::Notice(Notice::Ping { number }) => {
                send(from, Message::Notice(Notice::Pong { number: *number }), output);
            }
            CheckedMessage::Notice(Notice::Pong { number }) => {
                if let Some(signal) = Signal::of(*number) {
                    self.supplied.answered(from, signal, now.monotonic);
                    return self.input(now, Input::Message { from, message }, output);
                }
                self.peers.pong(from, *number, now.monotonic);
                if let Some(round_trip) = self.peers.changed_round_trip() {
                    let _ = self.core(now, Input::RoundTrip(round_trip), output);
                }
            }
            CheckedMessage::StateParts(_)
            | CheckedMessage::StateLeaves(_)
            | CheckedMessage::StateSlice(_) => {
                self.prove_checkpoint(now, from, &message, output);
                let above = self.above_stable_checkpoint(&message).is_some();
                let taken = match message.into_inner() {
                    CheckedMessage::StateParts(_) if above => Taken::Unasked,
                    CheckedMessage::StateParts(parts) => self.transfer.take_parts(from, *parts),
                    CheckedMessage::StateLeaves(leaves) => self.transfer.take_leaves(from, *leaves),
                    CheckedMessage::StateSlice(slice) => self.transfer.take_slice(from, *slice),
                    _ => Taken::Unasked,
                };
                output.verdict = Some(match taken {
                    Taken::Used => Verdict::Accepted,
                    Taken::Unasked => Verdict::Ignored(Ignored::Unasked),
                    Taken::Lie => Verdict::Ignored(Ignored::Invalid),
                });
            }
            CheckedMessage::Forward(_) => self.on_forward(now, from, message, output),
            _ => self.input(now, Input::Message { from, message }, output),
        }
    }

    /// Tells the core which view timeouts are set in the executed state. The core starts with the
    /// timeouts of the genesis, but operators may have changed them since (A9).
    fn follow_timeouts(&mut self, now: Now, output: &mut Output) {
        let timeouts = self.admission.view_timeouts();
        if timeouts != self.replica.parameters().view_timeouts() {
            let _ = self.core(now, Input::ViewTimeouts(timeouts), output);
        }
    }

    /// Sends PINGs to peers. Tells the core if the primary stops responding while requests are
    /// pending (V1).
    fn watch_primary(&mut self, now: Now, output: &mut Output) {
        let primary = self.status.primary;
        let backup_waits = self.backup_waits();
        let watches = self.peers.watches(backup_waits, now.monotonic) && primary != self.status.me;
        for (peer, ping) in self.peers.pings(now.monotonic, watches.then_some(primary)) {
            send(peer, ping, output);
        }
        self.peers.need_others(self.replica.quorums().strong() - 1);
        let changed = self.peers.silence_changed(primary, (backup_waits, self.status.doubted), now.monotonic);
        if let Some(silent) = changed {
            let input = if silent { Input::PrimarySilent } else { Input::PrimaryHeard };
            let _ = self.core(now, input, output);
        }
    }

    /// Whether this replica is a backup that is waiting for the primary to order requests. A
    /// standby is none, since it could not replace the primary (P2).
    fn backup_waits(&self) -> bool {
        let status = &self.status;
        status.waiting && status.active && status.primary != status.me && status.pair.is_none()
    }

    /// When the next [`Event::Deadline`] is due. The deadline can move earlier only while the host
    /// handles an event. So it is enough to call this method once after each event.
    pub fn next_deadline(&self, now: Now) -> Monotonic {
        let look = self.peers.next_look(self.backup_waits(), now.monotonic);
        let fetching = self.transfer.next_deadline().filter(|_| self.status.needs_state);
        let due = self.replica.next_deadline().into_iter().chain(look).chain(fetching).min();
        due.unwrap_or(now.monotonic.plus(NOTHING_DUE))
    }

    /// Checks whether this replica may sign `statement`. Returns `None` if it may, or else the rule
    /// that the signature would break.
    pub fn violation(&self, statement: &quorate_types::Statement) -> Option<String> {
        self.replica.violation(statement)
    }

    /// Lists the replica's in-memory collections that can grow when peers send messages. Yields
    /// each collection's name, size and upper bound (section S of `docs/internals/protocol.md`).
    pub fn sizes(&self) -> impl Iterator<Item = (&'static str, usize, usize)> + use<S> {
        self.replica.sizes()
    }

    /// Reports what the replica needs in order to make progress, such as votes for a slot.
    pub fn waits(&self, now: Now) -> Waits {
        self.replica.waits(now.monotonic)
    }

    /// The height of the state that is being fetched, the number of parts that have arrived, and
    /// the total number of parts.
    pub fn transfer(&self) -> Option<(Seq, usize, usize)> {
        self.transfer.progress()
    }

    /// Whether a peer is connected, and for how long it has been silent.
    pub fn link(&self, peer: ReplicaId, now: Now) -> (bool, Option<Duration>) {
        self.peers.state(peer, now.monotonic)
    }

    /// The time of the last executed block.
    pub fn ledger_time(&self) -> quorate_types::LedgerTime {
        self.admission.time()
    }

    pub fn status(&self) -> ReplicaStatus {
        self.status
    }

    /// How many peers are connected.
    pub fn connected(&self) -> usize {
        self.peers.count_connected()
    }

    /// The smoothed round-trip time to a connected peer.
    pub fn rtt(&self, peer: ReplicaId) -> Option<Duration> {
        self.peers.rtt(peer)
    }

    /// The outcome of the transaction `id`, if the transaction is in a recent, certified block.
    pub fn recent_outcome(&self, id: &TransactionId) -> Option<CertifiedOutcome> {
        self.recent.by_id(id).flatten()
    }
}

fn send(to: ReplicaId, message: Message, output: &mut Output) {
    output.actions.push(Action::Core(Effect::Send { to, message }));
}
