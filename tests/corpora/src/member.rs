//! Runs one of the four members of a ledger on simulated disks, using a real node's engine, storage
//! and ledger code. Members sign with [`TestSigner`], which is fast and not secure.

use quorate_codec::Caps;
use quorate_crypto::{Cache, HashedBatch, Signer, genesis_ledger_id, verify_one};
use quorate_engine::{Action, Event, Host, HostConfig};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, StateProof, applications};
use quorate_pbft::{Config, Effect, Tuning, release};
use quorate_storage::recovery::{Replayed, local_checkpoint_in, recover, replay};
use quorate_storage::steps::{self, BlockStoreRestart, PeerBlocks};
use quorate_storage::{
    BlockStore, SegmentedLog, SimulatedDisk, SimulatedDisks, StateStore, StateSupply, TransferFile,
};
use quorate_test_signer::{TestSigner, TestVerifier};
use quorate_types::{
    BlockCertificate, Genesis, GenesisMember, LedgerTime, Members, Message, Monotonic, NamedKey, Now, Number,
    Operation, Operations, Parameters, Record, ReplicaId, Reservation, Seq, SessionId, SignedTransaction,
    Transaction, Wall,
};
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

/// The initial wall-clock time, in milliseconds.
pub(crate) const START_MS: u64 = 1_000_000_000_000;
const SEGMENT_BYTES: usize = 16 * 1024;

/// The genesis of the ledger, its members, and its limits on message sizes.
pub(crate) struct Ledger {
    pub(crate) genesis: Genesis,
    pub(crate) members: Members,
    pub(crate) caps: Caps,
}

pub(crate) fn ledger() -> &'static Ledger {
    static LEDGER: OnceLock<Ledger> = OnceLock::new();
    LEDGER.get_or_init(|| {
        let member = |id: u16| {
            GenesisMember::new(
                format!("node{id}"),
                vote_key(id).public_key(),
                TestSigner::named(&format!("transport {id}")).public_key(),
            )
        };
        let client = |id: u8| NamedKey { name: format!("c{id}"), key: client_key(id).public_key() };
        let parameters = Parameters { checkpoint_every: 4, window: 8, depth: 4, ..Parameters::default() };
        let genesis = Genesis {
            parameters,
            clients: (0..3).map(client).collect(),
            ..Genesis::new("fuzzed", LedgerTime(START_MS), (0..4).map(member).collect()).with_first_rules()
        };
        let members =
            genesis.members_of_epoch_0(genesis_ledger_id(&genesis)).expect("the genesis must be valid");
        let caps = Caps::new(&members, &genesis.parameters);
        Ledger { genesis, members, caps }
    })
}

/// The key with which a member signs its votes.
pub(crate) fn vote_key(member: u16) -> TestSigner {
    TestSigner::named(&format!("vote {member}"))
}

fn client_key(client: u8) -> TestSigner {
    TestSigner::named(&format!("client {client}"))
}

/// A client's transaction with one operation.
pub(crate) fn transaction(client: u8, number: u64) -> SignedTransaction {
    let key = client_key(client);
    let put = Operation::Put { key: vec![client], value: number.to_be_bytes().to_vec() };
    let transaction = Transaction {
        ledger: *ledger().members.ledger(),
        sender: key.public_key(),
        session: SessionId::new(1),
        number: Number::new(number),
        valid_until: LedgerTime(START_MS + 600_000),
        app: "kv".to_owned(),
        payload: Operations(vec![put]).to_payload(),
    };
    let signature = key.sign(&transaction.signed_bytes());
    SignedTransaction { transaction, signature }
}

/// Work that a real node hands to other threads. In this harness, the work stays queued until a
/// fuzz target calls [`Member::step`].
#[derive(Clone, Debug)]
pub(crate) enum Work {
    Execute { seq: Seq, batch: Option<Arc<HashedBatch>> },
    MakeDurable { seq: Seq },
    StoreState { seq: Seq, certificate: Option<BlockCertificate> },
}

/// A running member, with all parts of its process.
pub(crate) struct Member {
    pub(crate) me: ReplicaId,
    pub(crate) disks: SimulatedDisks,
    pub(crate) host: Host<TestSigner>,
    pub(crate) blocks: BlockStore<SimulatedDisk>,
    pub(crate) machine: Machine,
    state: StateStore,
    supply: StateSupply,
    transfer: TransferFile<SimulatedDisk>,
    log: SegmentedLog<SimulatedDisk>,
    pub(crate) now: Now,
    pub(crate) work: VecDeque<Work>,
    /// The sent messages. The receiver is `None` for a broadcast.
    pub(crate) sent: VecDeque<(Option<ReplicaId>, Message)>,
    cache: Cache,
    /// The latest [`Reservation`] on disk. A reservation is a log record that lets the member send
    /// PRE-PREPAREs and PREPAREs for certain slots without first syncing the log (D7).
    reserved: Option<Reservation>,
}

/// The initial values of the monotonic clock and the wall clock.
pub(crate) const START: Now = Now { monotonic: Monotonic(1_000_000), wall: Wall(START_MS + 1_000) };

/// Reads the records of the log on `disks`. Fails if the log cannot be opened.
pub(crate) fn records(disks: &SimulatedDisks) -> Result<Vec<Record>, String> {
    let opened = SegmentedLog::open_with(disks.log.clone(), *ledger().members.ledger(), SEGMENT_BYTES);
    opened.map(|(_, found)| found.records).map_err(|error| error.to_string())
}

impl Member {
    /// Starts a member from its disks, as a real node does.
    pub(crate) fn start(me: ReplicaId, disks: SimulatedDisks, now: Now, nonce: u8) -> Result<Self, String> {
        let Ledger { genesis, members, .. } = ledger();
        let id = *members.ledger();
        let (log, found) = SegmentedLog::open_with(disks.log.clone(), id, SEGMENT_BYTES)
            .map_err(|error| error.to_string())?;
        let mut blocks = BlockStore::open(disks.blocks.clone(), id).map_err(|error| error.to_string())?;
        let stable = local_checkpoint_in(&found.records);
        let state = StateStore::open(Arc::new(disks.state.clone()), id, TreeSizes::TINY)
            .map_err(|error| error.to_string())?;
        let Replayed { machine, .. } =
            replay((&applications().into(), genesis), &mut blocks, &state, (stable, None), None)
                .map_err(|error| error.to_string())?;
        let recovered =
            recover(members, genesis.parameters.window, &TestVerifier, found.records, &blocks, &machine)
                .map_err(|error| error.to_string())?;
        let config = Config {
            me,
            members: members.clone(),
            may_vote: true,
            has_opening: false,
            parameters: genesis.parameters.clone(),
            tuning: Tuning::default(),
            nonce: [nonce; 32],
        };
        let config = HostConfig { config, admission: machine.state().admission_control() };
        let (mut host, turn) = Host::start(config, vote_key(me.get()), recovered, now);
        let (transfer, kept) =
            TransferFile::open(disks.transfer.clone(), &ledger().caps, members, &TestVerifier)
                .map_err(|error| error.to_string())?;
        host.resume_transfer(kept);
        let (work, sent, cache) = (VecDeque::new(), VecDeque::new(), Cache::new(1 << 10));
        let reserved = None;
        let supply = StateSupply::new(&ledger().caps);
        let mut member = Self {
            me,
            disks,
            host,
            blocks,
            machine,
            state,
            supply,
            transfer,
            log,
            now,
            work,
            sent,
            cache,
            reserved,
        };
        member.release(turn);
        Ok(member)
    }

    /// Cuts the power of the member, so that unsynced writes are lost, and starts it again.
    pub(crate) fn restart(self, nonce: u8) -> Self {
        let Self { me, disks, now, .. } = self;
        disks.lose_unsynced_writes();
        Self::start(me, disks, now, nonce).expect("a member starts from the disks after a crash")
    }

    /// Delivers a message from a peer. Drops the message if its signatures are invalid, as a real
    /// node does.
    pub(crate) fn deliver(&mut self, from: ReplicaId, message: Message) {
        if let Ok(message) = verify_one(&ledger().members, &TestVerifier, &self.cache, message) {
            self.event(Event::Message { from, message });
        }
    }

    pub(crate) fn submit(&mut self, token: u64, transaction: SignedTransaction) {
        if let Ok(transaction) = verify_one(&ledger().members, &TestVerifier, &self.cache, transaction) {
            self.event(Event::Submits(vec![(token, transaction)]));
        }
    }

    pub(crate) fn event(&mut self, event: Event) {
        let turn = self.host.handle(self.now, event);
        self.release(turn);
    }

    fn release(&mut self, turn: quorate_engine::Output) {
        let quorate_engine::Output { mut outbox, actions, .. } = turn;
        let early = outbox.leave_early(self.reserved);
        let released = release(&mut self.log, vec![outbox]).expect("the disk must work");
        self.reserved = self.reserved.max(released.reserved);
        let effects = early.into_iter().chain(released.effects);
        for action in actions.into_iter().chain(effects.map(Action::Core)) {
            self.perform(action);
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Core(effect) => self.apply(effect),
            Action::KeepTransfer(record) => {
                steps::keep_transfer(&mut self.transfer, &self.state, &record).expect("the disk must work");
            }
            Action::Install(fetched) => self.install(*fetched),
            Action::CatchUp => self.event(Event::CaughtUp(Some(self.machine.height()))),
            Action::Answer { .. } => {}
        }
    }

    fn apply(&mut self, effect: Effect) {
        match effect {
            Effect::Send { to, message } => self.sent.push_back((Some(to), message)),
            Effect::Broadcast(message) => self.sent.push_back((None, message)),
            Effect::Execute { seq, batch } => self.work.push_back(Work::Execute { seq, batch }),
            Effect::MakeDurable { seq } => self.work.push_back(Work::MakeDurable { seq }),
            Effect::StoreState { seq, certificate } => {
                self.work.push_back(Work::StoreState { seq, certificate });
            }
            Effect::StoreCertificate(certificate) => {
                self.blocks.append_certificate(certificate.clone()).expect("the disk must work");
                self.event(Event::Certified(certificate));
            }
            Effect::SupplyBlocks { to, from } => {
                let parameters = &ledger().genesis.parameters;
                match steps::blocks_for_peer(&self.blocks, from, parameters).expect("the disk must work") {
                    PeerBlocks::Blocks(blocks) => self.event(Event::BlocksRead { to, blocks }),
                    PeerBlocks::Gone { first } => self.event(Event::BlocksGone { to, first }),
                }
            }
            Effect::SupplyState { to, fetch } => {
                let answer = self.supply.answer(&fetch, &self.blocks, &self.state);
                if let Some(message) = answer.expect("the disk must work") {
                    self.event(Event::StateRead { to, message });
                }
            }
            Effect::InstallState { seq } => self.event(Event::InstallState { seq }),
            // The membership never changes in this harness, so no epoch ends and no handover
            // exists.
            Effect::CloseEpoch { .. } | Effect::SupplyHandover { .. } | Effect::Report(_) => {}
        }
    }

    fn install(&mut self, proof: StateProof) {
        let fetched = steps::read_fetched(proof, &self.transfer, &self.state).expect("the disk must work");
        let (store, blocks) = (&self.state, &mut self.blocks);
        let replace_state = |state, proof| store.commit(state, Some(proof), Seq::ZERO).map(drop);
        let begin_blocks = |begin: BlockStoreRestart| begin.apply(blocks);
        let installed = steps::install(fetched, &mut self.machine, replace_state, begin_blocks);
        let (installed, admission) = installed.expect("the disk must work");
        self.event(Event::Installed { installed: Box::new(installed), admission });
    }

    /// Runs the oldest item in the work queue.
    pub(crate) fn step(&mut self) {
        match self.work.pop_front() {
            Some(Work::Execute { seq, batch }) => {
                let block = self.machine.execute(seq, batch);
                steps::append_executed(&mut self.blocks, &block).expect("the disk must work");
                self.event(Event::Executed(block));
            }
            Some(Work::MakeDurable { seq }) => {
                self.blocks.sync().expect("the disk must work");
                self.event(Event::CheckpointDurable { seq });
            }
            Some(Work::StoreState { seq, certificate }) => {
                let state = steps::state_to_store(&mut self.machine, &self.state, seq);
                let Some(state) = state.expect("the disk must work") else { return };
                let proof = steps::proof_of_state(&self.blocks, state.height, certificate);
                proof
                    .and_then(|proof| self.state.commit(state, proof, self.blocks.first()))
                    .expect("the disk must work");
            }
            None => {}
        }
    }

    /// Advances the monotonic clock and the wall clock by `micros`.
    pub(crate) fn advance(&mut self, micros: u64) {
        self.now.monotonic = Monotonic(self.now.monotonic.0.saturating_add(micros));
        self.now.wall = Wall(self.now.wall.0.saturating_add(micros / 1_000));
    }
}
