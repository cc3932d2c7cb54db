//! Fuzz targets that start a node, or reopen a ledger, from damaged log and block files. Either must
//! fail, or continue from a prefix of the written data.

use crate::cursor::Cursor;
use crate::disks::{disk_of, edit, files_of};
use crate::member::{Member, START, ledger, records, transaction, vote_key};
use quorate_crypto::Signer;
use quorate_engine::Event;
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Program, applications};
use quorate_storage::reopen::{Scratch, Search, Source, Store, find_end};
use quorate_storage::{BlockStore, SimulatedDisk, SimulatedDisks, StoredBlock};
use quorate_test_signer::TestVerifier;
use quorate_types::{
    BlockCertificate, Header, HelloReply, Message, Monotonic, Notice, Record, ReplicaId, Seq, StoreId,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

/// The files of a member after a power cut.
struct Image {
    me: ReplicaId,
    disks: SimulatedDisks,
    /// The headers of all blocks, also of those that the power cut has lost.
    executed: Vec<Header>,
    records: Vec<Record>,
    blocks: Vec<StoredBlock>,
    certificates: Vec<Option<BlockCertificate>>,
}

/// Four members that exchange messages. One of them may be stopped.
struct Cluster {
    members: Vec<Member>,
    stopped: Option<usize>,
    /// One example of each kind of message that the members have sent.
    samples: BTreeMap<String, Message>,
}

impl Cluster {
    fn new() -> Self {
        let start = |index| {
            Member::start(ReplicaId::new(index), SimulatedDisks::default(), START, 0)
                .expect("a new member must start")
        };
        Self { members: (0..4).map(start).collect(), stopped: None, samples: BTreeMap::new() }
    }

    /// Delivers messages and runs the queued work of all members, until nothing is left.
    fn settle(&mut self) {
        let mut queue = VecDeque::new();
        loop {
            for at in 0..self.members.len() {
                let member = &mut self.members[at];
                while !member.work.is_empty() {
                    member.step();
                }
                let from = member.me;
                for (to, message) in member.sent.drain(..) {
                    let debug = format!("{message:?}");
                    let kind = debug.split([' ', '(', '{']).filter(|word| !word.is_empty()).take(6).collect();
                    self.samples.entry(kind).or_insert_with(|| message.clone());
                    let all =
                        ReplicaId::all(4).filter(|other| *other != from && to.is_none_or(|to| to == *other));
                    queue.extend(all.map(|to| (from, to, message.clone())));
                }
            }
            let Some((from, to, message)) = queue.pop_front() else { return };
            if [from, to].iter().all(|end| self.stopped != Some(end.index())) {
                self.members[to.index()].deliver(from, message);
            }
        }
    }

    fn advance(&mut self, micros: u64) {
        for (at, member) in self.members.iter_mut().enumerate() {
            member.advance(micros);
            if self.stopped != Some(at) && member.host.next_deadline(member.now) <= member.now.monotonic {
                member.event(Event::Deadline);
            }
        }
        self.settle();
    }

    /// Submits a transaction to member `at` and waits until that member executes it.
    fn order(&mut self, at: usize, number: u64) {
        let height = self.members[at].machine.height();
        self.members[at].submit(number, transaction(0, number));
        self.settle();
        for _ in 0..1_000 {
            if self.members[at].machine.height() > height {
                return;
            }
            self.advance(10_000);
        }
        panic!("the transaction does not commit");
    }
}

/// Commits seven blocks, stops the first primary to force a view change, and commits four more
/// blocks.
fn run() -> (Vec<Image>, Vec<Message>) {
    let mut cluster = Cluster::new();
    cluster.settle();
    for number in 0..7 {
        cluster.order(0, number);
    }
    cluster.stopped = Some(0);
    for number in 7..11 {
        cluster.order(1, number);
    }
    assert!(cluster.members[1].host.status().view.get() > 0, "there was a view change");
    let samples = cluster.samples.into_values().collect();
    (cluster.members.into_iter().skip(1).map(Image::of).collect(), samples)
}

impl Image {
    fn of(member: Member) -> Self {
        let block = |height| member.blocks.block(Seq::new(height)).expect("the block must be intact");
        let executed =
            (1..=member.blocks.tip().get()).filter_map(block).map(|stored| stored.block.header).collect();
        let Member { me, disks, .. } = member;
        disks.lose_unsynced_writes();
        let records = records(&disks.fork()).expect("an intact log must open");
        let store = open(&disks.fork());
        let heights = || (1..=store.tip().get()).map(Seq::new);
        let blocks = heights()
            .map(|height| {
                store.block(height).expect("the block must be intact").expect("the block must be stored")
            })
            .collect();
        let certificates = heights()
            .map(|height| store.certificate(height).expect("the certificate must be intact"))
            .collect();
        Self { me, disks, executed, records, blocks, certificates }
    }

    /// Opens the damaged files on `disks`. Checks that the log records and blocks read from them
    /// are a prefix of what the member originally wrote.
    fn compare(&self, disks: &SimulatedDisks) {
        if let Ok(found) = records(&disks.fork()) {
            let names: Vec<String> = files_of(&disks.log).into_keys().collect();
            assert!(
                found.len() <= self.records.len(),
                "the log returns {} records, but only {} were written; its files are {names:?}",
                found.len(),
                self.records.len()
            );
            assert_eq!(
                found[..],
                self.records[..found.len()],
                "the log returns a prefix of the written records"
            );
        }
        let store = open(&disks.fork());
        assert!(store.tip().get() <= self.blocks.len() as u64);
        for (block, height) in self.blocks.iter().zip(1..=store.tip().get()) {
            let found = store.block(Seq::new(height)).expect("the store can read what it has just checked");
            assert_eq!(found.as_ref(), Some(block), "the store has a prefix of the written blocks");
        }
        for (certificate, height) in self.certificates.iter().zip(1..) {
            let found =
                store.certificate(Seq::new(height)).expect("the store can read what it has just checked");
            assert!(
                found.is_none() || found == *certificate,
                "the store returns only certificates that were written"
            );
        }
        let links = ledger().genesis.parameters.most_links();
        store.certified_blocks(Seq::new(1), 32, usize::MAX, links).expect("indexed blocks can be read");
    }
}

fn open(disks: &SimulatedDisks) -> BlockStore<SimulatedDisk> {
    BlockStore::open(disks.blocks.clone(), *ledger().members.ledger())
        .expect("opening must cut off damaged blocks")
}

fn history() -> &'static (Vec<Image>, Vec<Message>) {
    static HISTORY: OnceLock<(Vec<Image>, Vec<Message>)> = OnceLock::new();
    HISTORY.get_or_init(run)
}

/// The messages, log records and blocks that the sample cluster produced. The fuzzer's initial
/// inputs are built from these samples.
pub(crate) fn samples() -> (&'static [Message], &'static [Record], &'static [StoredBlock]) {
    let (images, messages) = history();
    (messages, &images[0].records, &images[0].blocks)
}

/// Fuzz target: damages a member's files, then starts the member from them. The first input byte
/// selects the member, and the second decides whether that member loses its stored state. The
/// remaining bytes describe edits to the member's files. Each edit starts with a byte that selects
/// the log (even) or the block files (odd).
pub fn store(bytes: &[u8]) {
    let (image, disks) = damaged(bytes);
    image.compare(&disks);
    let now = quorate_types::Now { monotonic: Monotonic(START.monotonic.0 + 60_000_000), ..START };
    if let Ok(member) = Member::start(image.me, disks, now, 9) {
        continue_running(member);
    }
}

/// Fuzz target: damages a member's files as [`store`] does, then searches them for the ledger's end.
pub fn reopen(bytes: &[u8]) {
    let ((image, disks), genesis) = (damaged(bytes), &ledger().genesis);
    let name = format!("node{}", image.me.get());
    let mut store = Store::new(name.clone(), vote_key(image.me.get()).public_key(), StoreId([0; 16]));
    store.sealed = true;
    let program = Program { verifier: Arc::new(TestVerifier), ..applications().into() };
    let mut search = Search::new(genesis, &program, Scratch::Disk(Arc::new(SimulatedDisk::new())));
    search.sizes = TreeSizes::TINY;
    let end = find_end(&search, &[Source::simulated(&name, genesis, &disks, Some(store))], |_| {});
    if bytes.len() == 1 {
        let last = image.executed.last();
        assert_eq!(end.as_ref().ok().map(|end| &end.header), last, "intact files lose nothing");
    }
    if let Ok(end) = end {
        assert!(end.header.height.get() == 0 || image.executed.contains(&end.header), "the end is invented");
    }
}

fn damaged(bytes: &[u8]) -> (&'static Image, SimulatedDisks) {
    let mut cursor = Cursor::new(bytes);
    let image = &history().0[cursor.below(history().0.len())];
    let state = if cursor.flag() { SimulatedDisk::new() } else { image.disks.state.fork() };
    let (mut log, mut blocks) = (files_of(&image.disks.log), files_of(&image.disks.blocks));
    while !cursor.is_empty() {
        if cursor.flag() {
            edit(&mut blocks, ".blk", &mut cursor);
        } else {
            edit(&mut log, ".log", &mut cursor);
        }
    }
    let disks =
        SimulatedDisks { log: disk_of(&log), blocks: disk_of(&blocks), state, ..SimulatedDisks::default() };
    (image, disks)
}

/// Checks that `member` keeps working. Connects it to its peers, submits a transaction to it, and
/// lets it run. Then crashes and restarts the member, and checks that no block has changed.
fn continue_running(mut member: Member) {
    for peer in ReplicaId::all(4).filter(|peer| *peer != member.me).collect::<Vec<_>>() {
        member.event(Event::PeerUp(peer));
        let reply = HelloReply { nonce: [9; 32], view: None, vote: None, commits: Vec::new() };
        member.deliver(peer, Message::Notice(Notice::HelloReply(Box::new(reply))));
    }
    member.submit(1, transaction(1, 0));
    for _ in 0..8 {
        while !member.work.is_empty() {
            member.step();
        }
        member.advance(400_000);
        member.event(Event::Deadline);
    }
    let read =
        |member: &Member, height| member.blocks.block(Seq::new(height)).expect("the block must be intact");
    let before: Vec<_> = (1..=member.blocks.tip().get()).map(|height| read(&member, height)).collect();
    let again = member.restart(10);
    for (block, height) in before.iter().zip(1..=again.blocks.tip().get()) {
        assert_eq!(read(&again, height), *block, "a restart changes no block");
    }
}
