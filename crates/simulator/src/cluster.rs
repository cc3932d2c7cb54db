//! The simulated cluster: replicas, messages in flight, and virtual time.

mod access;
mod actions;
mod crashes;
mod epochs;
mod faults;
mod healing;
mod instances;
mod pair_checks;
pub(crate) mod pipes;
mod reopening;
mod seats;
mod setup;
pub(crate) mod tap;
mod wire;

use crate::adversary::{Adversary, Agreed};
use crate::checkers::{Checkers, repairs};
use crate::costs::{Costs, Meter};
use crate::expected_log::WatchedLog;
use crate::link::LinkFaults;
use crate::random::Random;
use crate::replica::{EPOCH_MS, Node};
use crate::twins::Script;
pub use actions::StoredOutcome;
pub use crashes::{CrashKind, CrashPoint};
pub use faults::DiskFault;
use quorate_codec::Caps;
use quorate_crypto::{Cache, CheckedMessage, HashedTransaction, Malformed, Verified, verify_one};
use quorate_engine::{Answer, Event, Output};
use quorate_pbft::{Outbox, Released, ReplicaStatus, Report, release};
use quorate_test_signer::TestVerifier;
use quorate_types::{
    Epoch, Genesis, LedgerTime, Members, Message, Notice, Now, ReplicaId, SignedTransaction,
};
pub use setup::Setup;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// A message in flight.
#[derive(Clone, Debug)]
pub struct InFlight {
    pub from: ReplicaId,
    pub to: ReplicaId,
    sent: Rc<Sent>,
    incarnation: u64,
}

impl InFlight {
    pub fn message(&self) -> &Message {
        &self.sent.message
    }
}

/// A sent message, shared by all its receivers. The result of verifying the message depends on the
/// receiver's member set, but not on the receiver itself. So receivers in the same epoch can reuse
/// the result of the first check.
#[derive(Debug)]
struct Sent {
    message: Message,
    bytes: usize,
    /// Caches the result of verifying `message`, with one entry for each epoch that a receiver is
    /// in.
    checked: RefCell<BTreeMap<Epoch, Result<Verified<CheckedMessage>, Malformed>>>,
}

impl Sent {
    fn new(message: Message, bytes: usize) -> Rc<Self> {
        Rc::new(Self { message, bytes, checked: RefCell::default() })
    }
}

/// An event that is scheduled for a virtual time.
#[derive(Clone, Debug)]
enum ScheduledEvent {
    Deliver(InFlight),
    /// A path with a rate is free for more bytes.
    Pump(pipes::Path),
    /// The receiver has finished decoding and verifying the message (see [`Costs`]).
    Handle(InFlight),
    /// The execution thread hands a result to the core.
    Done {
        member: ReplicaId,
        incarnation: u64,
        event: Event,
    },
    Sync {
        member: ReplicaId,
        incarnation: u64,
    },
    Deadline {
        member: ReplicaId,
        incarnation: u64,
    },
    /// The replica's epoch is over, so the replica restarts as a member of the next epoch.
    OpenEpoch {
        member: ReplicaId,
        incarnation: u64,
    },
}

impl ScheduledEvent {
    /// The replica that handles the event.
    fn member(&self) -> ReplicaId {
        match self {
            Self::Deliver(in_flight) | Self::Handle(in_flight) => in_flight.to,
            Self::Pump((from, _)) => *from,
            Self::Sync { member, .. }
            | Self::Deadline { member, .. }
            | Self::OpenEpoch { member, .. }
            | Self::Done { member, .. } => *member,
        }
    }
}

/// How messages are delivered.
#[derive(Clone, Debug)]
pub enum Network {
    /// The cluster delivers messages itself, with delays and faults.
    Automatic(LinkFaults),
    /// Messages wait until a test delivers or drops them.
    Manual(VecDeque<InFlight>),
}

/// An event in a simulated run. Scenario files list these events, and the option `--trace` prints
/// them.
#[derive(Clone, Debug)]
pub enum StoryEvent {
    Sent { from: ReplicaId, to: ReplicaId, message: Message },
    Crashed { member: ReplicaId },
    Started { member: ReplicaId },
    Executed { member: ReplicaId, height: u64, digest: quorate_types::Digest },
}

/// A simulated cluster.
pub struct Cluster {
    pub(crate) genesis: Genesis,
    pub(crate) members: Members,
    /// One entry for each member, then one for each twin. A twin is a second process that uses a
    /// member's key.
    pub(crate) nodes: Vec<Node>,
    /// For each twin, the member whose key it shares (see [`crate::twins`]).
    twins: Vec<ReplicaId>,
    /// The script that decides which messages are delivered in a Twins scenario. Such a scenario
    /// imitates a Byzantine member by running two replicas with the same key.
    pub(crate) script: Option<Script>,
    pub network: Network,
    /// If set, these links carry all messages, instead of `network`.
    pub(crate) pipes: Option<pipes::Pipes>,
    /// How long each member takes to execute a transaction, if that matters.
    pub(crate) transaction_micros: BTreeMap<ReplicaId, u64>,
    pub random: Random,
    /// The random stream for sampling. It picks the messages that get expensive checks. It also
    /// picks the processes to kill while they install a fetched state. This stream is separate from
    /// `random`, so that these choices change nothing else in the run.
    samples: Random,
    /// Virtual time in microseconds.
    now: u64,
    /// By when they happen, when they first fell due, and their order. The two times differ after a pause.
    schedule: BTreeMap<(u64, u64, u64), ScheduledEvent>,
    /// The number of messages in flight on each directed link.
    under_way: BTreeMap<(ReplicaId, ReplicaId), u64>,
    /// Sent messages that the network may deliver again.
    heard_before: Vec<InFlight>,
    order: u64,
    caps: Caps,
    cache: Cache,
    /// Whether each receiver verifies messages itself and remembers valid signatures in `cache`, as
    /// nodes do. If false, all receivers of a message share the result of the first check.
    remembers: bool,
    /// The gateways that check rights (A20) from their next start on. By default none does, so that workloads
    /// reach the check at execution.
    pub checking_rights: Vec<ReplicaId>,
    pub checkers: Checkers,
    /// Answers to clients, oldest first. Each has the token that [`Self::submit`] returned.
    pub answers: VecDeque<(u64, Answer)>,
    pub reports: Vec<(ReplicaId, Report)>,
    /// The recorded events, or `None` if recording is off.
    pub story: Option<Vec<StoryEvent>>,
    next_token: u64,
    /// The replicas that will crash during their next log sync, and when and how each will crash.
    planned_crashes: BTreeMap<ReplicaId, (CrashPoint, CrashKind)>,
    /// How much virtual time each kind of work takes a replica. `None` if work takes no time.
    costs: Option<Costs>,
    meters: Vec<Meter>,
    agreed_lies: Agreed,
    /// The Byzantine replicas.
    adversaries: BTreeMap<ReplicaId, Adversary>,
    tap: tap::Tap,
    /// How many of every 1,000 sent messages the simulator checks for durability. The check copies
    /// the sender's disk, simulates a crash, and starts a replica from the copy. The restarted
    /// replica must refuse to sign anything that contradicts the message.
    durability_checks: u64,
    /// The probability, in permille, that a process is killed between two writes while it installs
    /// a state.
    pub(crate) cut_installs: u64,
    pub events: u64,
    /// A hash of all sent messages and their times. Two runs with the same seed produce the same
    /// hash.
    pub trace: u64,
}

impl Cluster {
    /// Creates a cluster whose replicas have not started.
    ///
    /// # Panics
    /// If `setup` does not yield a valid genesis.
    pub fn new(setup: &Setup, network: Network, seed: u64) -> Self {
        let genesis = setup::genesis(setup);
        genesis.check().expect("the setup must give a valid genesis");
        let ledger = quorate_crypto::genesis_ledger_id(&genesis);
        let members = genesis.members_of_epoch_0(ledger).expect("the setup must give a valid genesis");
        let caps = Caps::new(&members, &genesis.parameters);
        Self {
            checkers: Checkers::new(&members, &genesis),
            nodes: ReplicaId::all(setup.n).map(Node::new).collect(),
            twins: Vec::new(),
            checking_rights: Vec::new(),
            script: None,
            genesis,
            caps,
            members,
            network,
            pipes: None,
            transaction_micros: BTreeMap::new(),
            random: Random::new(seed),
            samples: Random::new(seed ^ 0x5A3B),
            now: 1_000_000,
            schedule: BTreeMap::new(),
            under_way: BTreeMap::new(),
            heard_before: Vec::new(),
            order: 0,
            // Real nodes cache valid signatures. The simulator's test signatures are faster to
            // verify than to look up, so the cache only slows a run down. One seed in eight still
            // uses the cache, so that it gets tested.
            remembers: seed.is_multiple_of(8),
            cache: Cache::new(if seed.is_multiple_of(8) { 1 << 12 } else { 0 }),
            answers: VecDeque::new(),
            reports: Vec::new(),
            story: None,
            next_token: 0,
            planned_crashes: BTreeMap::new(),
            costs: None,
            meters: vec![Meter::default(); usize::from(setup.n)],
            agreed_lies: Agreed::default(),
            adversaries: BTreeMap::new(),
            tap: tap::Tap::default(),
            durability_checks: 1,
            cut_installs: 0,
            events: 0,
            trace: 0,
        }
    }

    pub fn members(&self) -> &Members {
        &self.members
    }

    /// Virtual time in microseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Sets how many of every 1,000 sent messages the simulator checks for durability. A message
    /// passes the check if its sender would not contradict it after a crash and restart.
    pub fn set_durability_checks(&mut self, permille: u64) {
        self.durability_checks = permille;
    }

    /// Sets how long each kind of work takes. Before this call, work takes no time.
    pub fn set_costs(&mut self, costs: Costs) {
        self.costs = Some(costs);
    }

    /// The work that each replica has done since [`Self::set_costs`].
    pub fn meters(&self) -> &[Meter] {
        &self.meters
    }

    fn clocks(&self, member: ReplicaId) -> Now {
        self.nodes[member.index()].clock.at(self.now)
    }

    fn schedule_at(&mut self, at: u64, happening: ScheduledEvent) {
        self.order += 1;
        self.schedule.insert((at, at, self.order), happening);
    }

    pub fn is_up(&self, member: ReplicaId) -> bool {
        self.nodes[member.index()].process.is_some()
    }

    pub fn status(&self, member: ReplicaId) -> Option<ReplicaStatus> {
        self.nodes[member.index()].process.as_ref().map(|process| process.host.status())
    }

    pub(crate) fn ledger_time(&self, member: ReplicaId) -> Option<LedgerTime> {
        self.nodes[member.index()].process.as_ref().map(|process| process.host.ledger_time())
    }

    /// Starts `member` from the contents of its disks.
    ///
    /// # Panics
    /// If the disks are damaged, or if the replica is not a member of the epoch recorded on its
    /// disks.
    pub fn start(&mut self, member: ReplicaId) {
        self.try_start(member).unwrap_or_else(|why| panic!("{member} does not start: {why}"));
    }

    /// Starts `member` from the contents of its disks.
    ///
    /// # Errors
    /// If the disks are damaged, or if the replica is not a member of the epoch recorded on its
    /// disks.
    pub fn try_start(&mut self, member: ReplicaId) -> Result<(), String> {
        if self.is_up(member) {
            return Ok(());
        }
        let now = self.clocks(member);
        let me = self.member_of(member);
        let node = &mut self.nodes[member.index()];
        let outbox = match node.start(&self.genesis, *self.members.ledger(), me, now) {
            // The machine has left, or waits to join.
            Err(_) if node.is_outside && self.genesis.standby => return Ok(()),
            started => started?,
        };
        node.crash_history = node.crash_history.after_start();
        if let Some(lost) = node.lost.take() {
            self.checkers.lost_records(me, lost);
        }
        if let Some(why) = node.set_aside.take().filter(|_| !node.heals) {
            self.checkers.unreadable(member, &why);
        }
        if let Some(process) = &mut node.process {
            if !self.checking_rights.contains(&member) {
                process.host.ignore_rights();
            }
            self.checkers.agreement.restarted(member, &process.blocks);
            self.checkers.epoch(&process.members);
            if let Some(adversary) = self.adversaries.get_mut(&member) {
                adversary.enter(&process.members, Box::new(process.key.clone()));
            }
        }
        if let Some(story) = &mut self.story {
            story.push(StoryEvent::Started { member });
        }
        self.enqueue(member, outbox);
        for peer in self.others(member) {
            if let Some((own, theirs)) = self.link(member, peer).filter(|_| self.is_up(peer)) {
                self.event(member, Event::PeerUp(theirs));
                self.event(peer, Event::PeerUp(own));
            }
        }
        self.schedule_deadline(member);
        Ok(())
    }

    /// Hands an event to a replica.
    fn event(&mut self, member: ReplicaId, event: Event) {
        let now = self.clocks(member);
        let Some(process) = &mut self.nodes[member.index()].process else { return };
        self.events += 1;
        let repairs = match &event {
            Event::Message { from, message } => {
                matches!(&**message, CheckedMessage::Notice(Notice::Status(_))).then_some(*from)
            }
            _ => None,
        };
        let turn = process.host.handle(now, event);
        if let Some(peer) = repairs {
            let budget = self.nodes[member.index()].tuning.repair_bytes;
            self.checkers.note(repairs::within(member, budget, turn.outbox.sent_to(peer)));
        }
        self.turn(member, turn);
        self.schedule_deadline(member);
    }

    fn turn(&mut self, member: ReplicaId, turn: Output) {
        self.enqueue(member, turn.outbox);
        for action in turn.actions {
            self.perform(member, action);
        }
    }

    fn enqueue(&mut self, member: ReplicaId, mut outbox: Outbox) {
        let Some(process) = &self.nodes[member.index()].process else { return };
        for effect in outbox.leave_early(process.reserved) {
            self.apply(member, effect);
        }
        if outbox.is_empty() {
            return;
        }
        let node = &mut self.nodes[member.index()];
        let at = self.now + if outbox.needs_sync() { node.sync_micros } else { 10 };
        let incarnation = node.incarnation;
        let Some(process) = &mut node.process else { return };
        process.outboxes.push_back(outbox);
        if !process.sync_due {
            process.sync_due = true;
            self.schedule_at(at, ScheduledEvent::Sync { member, incarnation });
        }
    }

    fn schedule_deadline(&mut self, member: ReplicaId) {
        let now = self.clocks(member);
        let earliest = self.now;
        let node = &mut self.nodes[member.index()];
        let incarnation = node.incarnation;
        let Some(process) = &mut node.process else { return };
        let due = node.clock.moment(process.host.next_deadline(now)).max(earliest + 1);
        if process.deadline.is_none_or(|planned| planned > due || planned <= earliest) {
            process.deadline = Some(due);
            self.schedule_at(due, ScheduledEvent::Deadline { member, incarnation });
        }
    }

    /// Simulates the log thread. Each queued outbox holds log records, and effects (such as
    /// messages to send) that must wait until those records are durable (D1). This function writes
    /// all the records, syncs once, and then performs the effects.
    fn sync(&mut self, member: ReplicaId) {
        let planned = self.planned_crashes.remove(&member);
        let node = &mut self.nodes[member.index()];
        let Some(process) = &mut node.process else { return };
        process.sync_due = false;
        let outboxes: Vec<Outbox> = process.outboxes.drain(..).collect();
        match planned {
            // Make the sync fail, so that the write stays unsynced. `crash` then chooses at random
            // how much of the unsynced write survives.
            Some((CrashPoint::BeforeSync, CrashKind::PowerCut)) => node.disks.log.fail_syncs(),
            Some((CrashPoint::BeforeSync, CrashKind::Kill)) => node.disks.log.omit_syncs(),
            _ => {}
        }
        let mut log = WatchedLog { log: &mut process.log, expected_log: &mut node.expected_log };
        let released = release(&mut log, outboxes);
        // A NEW-VIEW binds nobody until it is durable. Of three members, two can still commit in the
        // old view after its new primary has crashed before the sync.
        let is_durable = released.is_ok() && !matches!(planned, Some((CrashPoint::BeforeSync, _)));
        for new_view in node.expected_log.take_new_views().into_iter().filter(|_| is_durable) {
            self.checkers.accepted(member, &new_view);
        }
        let Ok(Released { effects, reserved }) = released else {
            // D3: a failed sync ends the process, and the messages that waited for the sync are
            // never sent.
            return match planned {
                Some((_, kind)) => self.end_as(member, kind),
                None => self.exit(member),
            };
        };
        process.reserved = process.reserved.max(reserved);
        let most = match planned {
            None => usize::MAX,
            Some((CrashPoint::BeforeSync, kind)) => return self.end_as(member, kind),
            Some((CrashPoint::AfterEffects(most), _)) => most,
        };
        for effect in effects.into_iter().take(most) {
            self.apply(member, effect);
        }
        if let Some((_, kind)) = planned {
            self.end_as(member, kind);
        }
    }

    /// Submits a transaction to a gateway. Returns the token that will identify the answer in
    /// [`Self::answers`].
    ///
    /// # Panics
    /// If the signature of the transaction is invalid.
    pub fn submit(&mut self, gateway: ReplicaId, transaction: SignedTransaction) -> u64 {
        self.submit_together(gateway, vec![transaction])
    }

    /// Submits `transactions` in a single event, just as a real node batches queued submissions.
    /// Each transaction gets a token that will identify its answer in [`Self::answers`]. The tokens
    /// are consecutive numbers, and this function returns the first.
    ///
    /// # Panics
    /// If the signature of a transaction is invalid.
    pub fn submit_together(&mut self, gateway: ReplicaId, transactions: Vec<SignedTransaction>) -> u64 {
        let first = self.next_token;
        let mut submits = Vec::with_capacity(transactions.len());
        for transaction in transactions {
            self.checkers.submitted(&transaction, Duration::from_micros(self.now));
            let refused =
                self.adversaries.contains_key(&gateway) && !self.may_send(&transaction.transaction.sender);
            if let Some(adversary) = self.adversaries.get_mut(&gateway).filter(|_| refused) {
                adversary.drops(&transaction);
            }
            if let Some(costs) = &self.costs {
                self.meters[gateway.index()].called(costs, self.now, &transaction);
            }
            let checked: Verified<HashedTransaction> =
                verify_one(&self.members, &TestVerifier, &self.cache, transaction)
                    .expect("a simulated client signs");
            submits.push((self.next_token, checked));
            self.next_token += 1;
        }
        self.event(gateway, Event::Submits(submits));
        first
    }

    /// Submits a transaction that must never execute. This function hides the submission from the
    /// checkers. So if a replica does execute the transaction, they report that nobody submitted it
    /// (property S3).
    pub fn submit_nonsense(&mut self, gateway: ReplicaId, transaction: SignedTransaction) {
        let token = self.next_token;
        self.next_token += 1;
        if let Ok(checked) = verify_one(&self.members, &TestVerifier, &self.cache, transaction) {
            self.event(gateway, Event::Submits(vec![(token, checked)]));
        }
    }

    /// If the next event is due by `until`, handles it and returns `true`. Otherwise advances the
    /// time to `until` and returns `false`.
    pub fn step(&mut self, until: u64) -> bool {
        let Some(entry) = self.schedule.first_entry().filter(|entry| entry.key().0 <= until) else {
            self.now = self.now.max(until);
            return false;
        };
        let ((at, due, order), happening) = entry.remove_entry();
        self.now = self.now.max(at);
        let resumes = self.nodes[happening.member().index()].paused_until;
        if resumes > self.now {
            self.schedule.insert((resumes, due, order), happening);
            return true;
        }
        match happening {
            ScheduledEvent::Deliver(in_flight) => self.arrive(in_flight),
            ScheduledEvent::Pump(path) => self.pump(path),
            ScheduledEvent::Handle(in_flight) => self.deliver(&in_flight),
            ScheduledEvent::Done { member, incarnation, event } => {
                let node = &mut self.nodes[member.index()];
                if let Some(process) = node.process.as_mut().filter(|_| node.incarnation == incarnation) {
                    process.unreported -= 1;
                    self.event(member, event);
                }
            }
            ScheduledEvent::Sync { member, incarnation } => {
                if self.nodes[member.index()].incarnation == incarnation {
                    self.sync(member);
                }
            }
            ScheduledEvent::Deadline { member, incarnation } => self.deadline(member, incarnation, at),
            ScheduledEvent::OpenEpoch { member, incarnation } => self.open_epoch(member, incarnation),
        }
        true
    }

    fn deadline(&mut self, member: ReplicaId, incarnation: u64, at: u64) {
        let now = self.clocks(member);
        let node = &mut self.nodes[member.index()];
        let Some(process) = node.process.as_mut().filter(|_| node.incarnation == incarnation) else { return };
        if process.deadline != Some(at) {
            return;
        }
        process.deadline = None;
        if process.host.next_deadline(now) <= now.monotonic {
            self.event(member, Event::Deadline);
        } else {
            self.schedule_deadline(member);
        }
    }

    /// Reports the status of every running replica to the checkers.
    pub fn observe(&mut self) {
        for (machine, node) in (0_u64..).zip(&self.nodes) {
            if let Some(process) = &node.process {
                // Two machines can have one seat in different epochs, so tell their starts apart.
                let start = node.incarnation ^ (machine << 48);
                self.checkers.seen(start, &process.host.status(), process.host.sizes());
            }
        }
        let running = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let together: Vec<ReplicaStatus> = running.map(|process| process.host.status()).collect();
        self.checkers.seen_together(&together);
    }

    /// Advances the virtual time by `duration` and handles all events that fall due in that period.
    pub fn run_for(&mut self, duration: Duration) {
        let until = self.now + u64::try_from(duration.as_micros()).unwrap_or(u64::MAX / 2);
        while self.step(until) {}
    }

    /// Runs all pending syncs without advancing time.
    pub fn settle(&mut self) {
        loop {
            let due =
                self.schedule.iter().find(|(_, happening)| matches!(happening, ScheduledEvent::Sync { .. }));
            let Some(key) = due.map(|(key, _)| *key) else { return };
            if let Some(ScheduledEvent::Sync { member, incarnation }) = self.schedule.remove(&key)
                && self.nodes[member.index()].incarnation == incarnation
            {
                self.sync(member);
            }
        }
    }
}
