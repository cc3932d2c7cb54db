//! One simulated replica: its disks, its clock, and its process while it runs.

use crate::expected_log::{ExpectedLog, LostRecords, WatchedLog};
use quorate_codec::Caps;
use quorate_crypto::Signer;
use quorate_engine::{Host, HostConfig};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, Program, applications};
use quorate_pbft::{Config, Outbox, Tuning};
use quorate_storage::recovery::{LedgerSource, Opened, OpenedLedger, Resumed};
use quorate_storage::{
    BlockStore, Handovers, SegmentedLog, SimulatedDisk, SimulatedDisks, StateStore, StateSupply, TransferFile,
};
use quorate_test_signer::{MemberSigner, TestSigner, TestVerifier};
use quorate_types::{
    Epoch, Genesis, LedgerId, Members, Monotonic, Now, PublicKey, ReplicaId, Reservation, Seq, StoreId, Wall,
};
use std::collections::VecDeque;
use std::sync::Arc;

/// Log segments are small, so that each run fills several of them.
pub(crate) const SEGMENT_BYTES: usize = 16 * 1024;
/// Block files are kept small, so that even a short simulation fills several of them and can prune
/// the oldest.
const BLOCK_FILE_BYTES: usize = 16 * 1024;

/// The wall clock at virtual time zero, in milliseconds.
pub(crate) const EPOCH_MS: u64 = 1_000_000_000_000;

/// The clocks of one machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    pub(crate) ahead_ms: i64,
    /// How many microseconds the monotonic clock advances per 1,000 microseconds of virtual time.
    pub(crate) rate: u64,
}

impl Clock {
    /// Reads the wall clock and the monotonic clock at the virtual time `now`, given in
    /// microseconds.
    pub(crate) fn at(self, now: u64) -> Now {
        let wall = (EPOCH_MS + now / 1_000).saturating_add_signed(self.ahead_ms);
        Now { monotonic: Monotonic(now * self.rate / 1_000), wall: Wall(wall) }
    }

    /// Converts a reading of the replica's monotonic clock to the simulator's time, in
    /// microseconds. Rounds up.
    pub(crate) fn moment(self, at: Monotonic) -> u64 {
        (u128::from(at.0) * 1_000).div_ceil(u128::from(self.rate)).try_into().unwrap_or(u64::MAX)
    }
}

/// A running replica process.
pub(crate) struct Process {
    pub(crate) host: Host<MemberSigner>,
    /// The members of the epoch in which the process runs.
    pub(crate) members: Members,
    /// The key with which the process signs its votes.
    pub(crate) key: TestSigner,
    pub(crate) log: SegmentedLog<SimulatedDisk>,
    pub(crate) blocks: BlockStore<SimulatedDisk>,
    pub(crate) state: StateStore,
    pub(crate) machine: Machine,
    /// Outputs of the core whose effects, such as sending votes, must wait until the log is next
    /// synced.
    pub(crate) outboxes: VecDeque<Outbox>,
    pub(crate) sync_due: bool,
    /// The latest durable reservation. A reservation is a log record that names slots on which the
    /// replica may soon vote. For a reserved slot, the replica may send a PRE-PREPARE or PREPARE
    /// without first syncing that message to its log (D7).
    pub(crate) reserved: Option<Reservation>,
    pub(crate) deadline: Option<u64>,
    /// The virtual time, in microseconds, at which the simulator delivers the result of the last
    /// executed block to the core.
    pub(crate) execution_done_at: u64,
    /// How many execution results the core has not received yet.
    pub(crate) unreported: u64,
    /// Serves state transfers to peers.
    pub(crate) supply: StateSupply,
    /// While this replica fetches a state from its peers, this file holds the parts that have
    /// arrived.
    pub(crate) transfer: TransferFile<SimulatedDisk>,
    pub(crate) handovers: Handovers<SimulatedDisk>,
}

/// Tracks a replica through three stages: its process is killed, the process restarts, and the
/// machine loses power. The power cut can destroy unsynced data that the new process inherited from
/// the killed one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CrashHistory {
    #[default]
    None,
    Killed,
    /// The process has started again after the kill.
    Restarted,
    /// The machine has lost power after the restart.
    LostPower,
}

impl CrashHistory {
    pub(crate) fn after_kill(self) -> Self {
        if self == Self::None { Self::Killed } else { self }
    }

    pub(crate) fn after_start(self) -> Self {
        if self == Self::Killed { Self::Restarted } else { self }
    }

    pub(crate) fn after_power_cut(self) -> Self {
        match self {
            Self::Restarted | Self::LostPower => Self::LostPower,
            Self::None | Self::Killed => Self::None,
        }
    }
}

/// One machine with its disks, and the replica process if it runs.
pub(crate) struct Node {
    pub(crate) disks: SimulatedDisks,
    /// How many times this member has lost its store (its data directory). Each epoch names the one
    /// store with which a member may vote. The genesis names no stores, so at first each member
    /// votes with its original store (L2).
    pub(crate) stores_before: u8,
    /// Whether the process votes even if its store is not the one registered for this member. True
    /// for Byzantine replicas.
    pub(crate) votes_regardless: bool,
    /// The member's keys for signing votes, oldest first. The genesis lists the first one.
    pub(crate) keys: Vec<TestSigner>,
    pub(crate) process: Option<Process>,
    /// How many times the replica has started. The simulator uses this number to drop messages that
    /// were sent to the replica before its latest start.
    pub(crate) incarnation: u64,
    pub(crate) clock: Clock,
    pub(crate) expected_log: ExpectedLog,
    /// The duration of a log sync.
    pub(crate) sync_micros: u64,
    /// How long it takes to execute one block.
    pub(crate) execution_micros: u64,
    /// The process is paused until this virtual time, in microseconds.
    pub(crate) paused_until: u64,
    /// An earlier copy of the disks. The simulator may inject a fault by rolling the disks back to
    /// this copy.
    pub(crate) backup: Option<SimulatedDisks>,
    pub(crate) tuning: Tuning,
    /// When the member prunes, it keeps this many blocks below the height of its last saved state.
    /// With `None`, it never prunes.
    pub(crate) retain_blocks: Option<u64>,
    /// Set if, at the replica's last start, the log lacked records that it should have kept.
    pub(crate) lost: Option<LostRecords>,
    pub(crate) crash_history: CrashHistory,
    /// Whether a fault has damaged the state store. The replica must repair the damage without help
    /// from an operator.
    pub(crate) state_was_damaged: bool,
    /// Whether the replica treats damaged blocks as a node does: it goes on, and gets them back from its peers.
    pub(crate) heals: bool,
    /// Why the replica could not use its stored blocks or state at its last start. `None` if both
    /// were usable, or if the simulator had damaged the state on purpose.
    pub(crate) set_aside: Option<String>,
    /// The transport key with which the process last started.
    pub(crate) transport: Option<PublicKey>,
    /// Whether the last start failed because the machine is no member of the epoch on its disk.
    pub(crate) is_outside: bool,
    /// The ledger's height when this machine last lost a disk.
    pub(crate) wiped_at: Seq,
    /// Whether the machine runs on an old copy of the disk that it had as a pair's primary.
    pub(crate) is_outdated: bool,
    /// The epochs in which the replica has found that it lost votes. A node keeps them in a file.
    pub(crate) lost_votes_in: Vec<Epoch>,
}

impl Node {
    pub(crate) fn new(member: ReplicaId) -> Self {
        Self {
            disks: SimulatedDisks::default(),
            stores_before: 0,
            votes_regardless: false,
            keys: vec![vote_key(member)],
            process: None,
            incarnation: 0,
            clock: Clock { ahead_ms: 0, rate: 1_000 },
            expected_log: ExpectedLog::default(),
            sync_micros: 300,
            execution_micros: 0,
            paused_until: 0,
            backup: None,
            tuning: Tuning::default(),
            retain_blocks: None,
            lost: None,
            crash_history: CrashHistory::default(),
            state_was_damaged: false,
            heals: false,
            set_aside: None,
            transport: None,
            is_outside: false,
            wiped_at: Seq::ZERO,
            is_outdated: false,
            lost_votes_in: Vec::new(),
        }
    }

    /// Returns a copy of this machine, in the state that it would have if the power failed now.
    pub(crate) fn after_crash(&self) -> Self {
        let disks = self.disks.fork();
        disks.lose_unsynced_writes();
        Self {
            disks,
            process: None,
            incarnation: self.incarnation,
            stores_before: self.stores_before,
            votes_regardless: self.votes_regardless,
            keys: self.keys.clone(),
            clock: Clock { ahead_ms: 0, rate: 1_000 },
            expected_log: self.expected_log.clone(),
            sync_micros: 300,
            execution_micros: 0,
            paused_until: 0,
            backup: None,
            tuning: Tuning::default(),
            retain_blocks: None,
            lost: None,
            crash_history: CrashHistory::default(),
            state_was_damaged: self.state_was_damaged,
            heals: self.heals,
            set_aside: None,
            lost_votes_in: self.lost_votes_in.clone(),
            transport: None,
            is_outside: false,
            wiped_at: self.wiped_at,
            is_outdated: self.is_outdated,
        }
    }

    /// Starts the replica's process, which recovers its state from the disks as a real node does.
    ///
    /// # Errors
    /// If the disks are unusable, or the replica is not a member.
    pub(crate) fn start(
        &mut self,
        genesis: &Genesis,
        ledger: LedgerId,
        me: ReplicaId,
        now: Now,
    ) -> Result<Outbox, String> {
        self.incarnation += 1;
        self.is_outside = false;
        let mut handovers = Handovers::new(self.disks.handovers.clone(), ledger);
        let (log, OpenedLedger { blocks, state, machine, .. }, Resumed { members, recovered }) =
            self.open_stores(genesis, ledger, &mut handovers)?;
        let seated = self.keys.iter().find_map(|key| Some((members.by_vote_key(&key.public_key())?, key)));
        let seated = seated.filter(|(seat, _)| *seat == me || genesis.standby);
        self.is_outside = seated.is_none();
        let (seat, signer) =
            seated.map(|(seat, key)| (seat, key.clone())).ok_or("the replica is no longer a member")?;
        self.transport = members.get(seat).map(|member| member.transport);
        let config = HostConfig {
            config: self.config((me, seat), &members, genesis),
            admission: machine.state().admission_control(),
        };
        let (mut host, turn) = Host::start(config, MemberSigner(signer.clone()), recovered, now);
        let caps = Caps::new(&members, &genesis.parameters);
        let (transfer, kept) =
            TransferFile::open(self.disks.transfer.clone(), &caps, &members, &TestVerifier)
                .map_err(refused("transfer"))?;
        if let Some(parts) = &kept {
            state.remove_set_aside(parts.header.height).map_err(refused("state"))?;
        }
        host.resume_transfer(kept);
        host.run_on(store(me, self.stores_before));
        assert!(turn.actions.is_empty(), "a start returns only an outbox");
        self.process = Some(Process {
            host,
            members,
            key: signer,
            log,
            blocks,
            state,
            machine,
            outboxes: VecDeque::new(),
            sync_due: false,
            supply: supply_of(me, &caps),
            transfer,
            handovers,
            reserved: None,
            deadline: None,
            execution_done_at: 0,
            unreported: 0,
        });
        Ok(turn.outbox)
    }

    /// Opens the log, the blocks and the state. Reports missing log records in `self.lost`. If the
    /// replica finds its blocks or its state unusable, stores the reason in `self.set_aside`.
    fn open_stores(
        &mut self,
        genesis: &Genesis,
        ledger: LedgerId,
        handovers: &mut Handovers<SimulatedDisk>,
    ) -> Result<Stores, String> {
        let (mut log, mut found) =
            SegmentedLog::open_with(self.disks.log.clone(), ledger, SEGMENT_BYTES).map_err(refused("log"))?;
        self.lost = self.expected_log.found(&found.records).err();
        let mut source = LedgerSource {
            journal: None,
            program: &program(),
            genesis,
            ledger,
            blocks: &|| Ok(self.disks.blocks.clone()),
            block_file_bytes: BLOCK_FILE_BYTES,
            retention: Default::default(),
            state: Arc::new(self.disks.state.clone()),
            sizes: TreeSizes::TINY,
            handovers,
            // A simulated replica does not execute the blocks that it has set aside, so it needs intact peers.
            is_alone: !self.heals,
        };
        let mut watched = WatchedLog { log: &mut log, expected_log: &mut self.expected_log };
        let note = |why: &str, _| self.set_aside = (!self.state_was_damaged).then(|| why.to_owned());
        let (mut opened, resumed) = source
            .start((&mut watched, &mut found.records), &TestVerifier, note)
            .map_err(refused("ledger"))?;
        watched.mark_synced().map_err(refused("log"))?;
        opened.blocks.use_quick_checksums();
        if let Opened::Damaged(why) = &opened.opened {
            self.set_aside = Some(why.clone());
        }
        Ok((log, opened, resumed))
    }

    /// `me` is the machine, which has `seat` among `members`.
    fn config(&self, (me, seat): (ReplicaId, ReplicaId), members: &Members, genesis: &Genesis) -> Config {
        let admitted_store = members.get(seat).and_then(|member| member.store);
        let is_barred = members.is_pair() && self.lost_votes_in.contains(&members.epoch());
        let own_store = store(me, self.stores_before);
        Config {
            me: seat,
            members: members.clone(),
            may_vote: self.votes_regardless
                || (admitted_store.map_or(self.stores_before == 0, |admitted| admitted == own_store)
                    && !is_barred),
            has_opening: quorate_ledger::reopen::has_opening(genesis),
            parameters: genesis.parameters.clone(),
            tuning: self.tuning,
            nonce: nonce(me, self.incarnation),
        }
    }
}

/// The program that each simulated process runs. Its verifier accepts the test signatures that
/// [`TestSigner`] makes.
pub(crate) fn program() -> Program {
    Program { verifier: Arc::new(TestVerifier), ..applications().into() }
}

/// The log, the ledger, and what the protocol resumes with.
type Stores = (SegmentedLog<SimulatedDisk>, OpenedLedger<SimulatedDisk>, Resumed);

/// Prefixes an error with the name of the startup step that failed.
fn refused<E: std::fmt::Display>(step: &str) -> impl Fn(E) -> String {
    move |error| format!("{step}: {error}")
}

/// The HELLO nonce of member `me` (D6). `incarnation` is how many times the member has started.
pub(crate) fn nonce(me: ReplicaId, incarnation: u64) -> [u8; 32] {
    let mut nonce = [0; 32];
    nonce[..8].copy_from_slice(&incarnation.to_be_bytes());
    nonce[8..10].copy_from_slice(&me.get().to_be_bytes());
    nonce
}

/// The ID of `member`'s store. `before` is how many stores the member had earlier.
pub(crate) fn store(member: ReplicaId, before: u8) -> StoreId {
    let mut id = [before; 16];
    id[..2].copy_from_slice(&member.get().to_be_bytes());
    StoreId(id)
}

/// The name of the member that runs on `machine`.
pub(crate) fn name_of(machine: ReplicaId) -> String {
    format!("node{machine}")
}

/// The vote key of `member` in the genesis.
pub(crate) fn vote_key(member: ReplicaId) -> TestSigner {
    TestSigner::named(&format!("vote {member}"))
}

/// The transport key of a member. Simulations do not use it.
pub(crate) fn transport_key(member: ReplicaId) -> TestSigner {
    TestSigner::named(&format!("transport {member}"))
}

/// Creates the `StateSupply` with which `member` serves state transfers. Odd-numbered members split
/// even small states into slices for transfer, so that simulations cover the slicing code.
fn supply_of(member: ReplicaId, caps: &Caps) -> StateSupply {
    const TINY_SLICE_BYTES: usize = 4_096;
    if member.get() % 2 == 1 { StateSupply::with_limit(TINY_SLICE_BYTES) } else { StateSupply::new(caps) }
}
