//! A cluster of replicas for unit tests, with simple stand-ins for the network, the disks and
//! execution. Messages wait in a queue until a test delivers or drops them. Each replica's log is
//! in memory, and [`release`] writes and syncs its records. Executing a batch only appends a header
//! to a hash chain.

use crate::{
    Config, Effect, ExecutedSlot, Input, Log, Outbox, Recovered, Replica, Report, Tuning, Verdict, release,
};
use quorate_crypto::{
    Cache, CheckedMessage, HashedTransaction, Signer, Verified, null_batch_digest, sha256, verify_all,
    verify_one,
};
use quorate_test_signer::{TestSigner, TestVerifier};
use quorate_types::{
    Block, BlockCertificate, CertifiedBlock, Digest, Epoch, Header, LedgerId, LedgerTime, Member, Members,
    Message, Monotonic, Notice, Now, Number, Parameters, PendingWork, PublicKey, Record, ReplicaId,
    Reservation, Seq, SessionId, SignedStatement, SignedTransaction, Statement, Transaction, Wall,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

pub(crate) fn members(n: u16) -> Members {
    let member = |id: u16| Member {
        name: format!("node{id}"),
        vote: key(id).0,
        transport: PublicKey(sha256(&[b"transport", &id.to_be_bytes()[..]].concat()).0),
        store: None,
    };
    Members::new(LedgerId([7; 32]), Epoch::ZERO, (n - 1) / 3, (0..n).map(member).collect()).expect("legal")
}

pub(crate) fn key(id: u16) -> TestSigner {
    TestSigner(PublicKey(sha256(&[b"vote", &id.to_be_bytes()[..]].concat()).0))
}

pub(crate) fn id(index: u16) -> ReplicaId {
    ReplicaId::new(index)
}

pub(crate) fn parameters() -> Parameters {
    Parameters { checkpoint_every: 4, window: 8, depth: 4, ..Parameters::default() }
}

pub(crate) fn transaction(client: u8, number: u64) -> SignedTransaction {
    sized(client, number, 1)
}

/// A transaction with a payload of `bytes`. From four bytes on, it claims no operations.
pub(crate) fn sized(client: u8, number: u64, bytes: usize) -> SignedTransaction {
    let sender = PublicKey([client; 32]);
    let transaction = Transaction {
        ledger: LedgerId([7; 32]),
        sender,
        session: SessionId::new(1),
        number: Number::new(number),
        valid_until: LedgerTime(u64::MAX),
        app: "kv".into(),
        payload: vec![if bytes < 4 { client } else { 0 }; bytes],
    };
    let signature = TestSigner(sender).sign(&transaction.signed_bytes());
    SignedTransaction { transaction, signature }
}

pub(crate) fn signed(signer: u16, statement: Statement) -> SignedStatement {
    let bytes = statement.signed_bytes(&LedgerId([7; 32]), Epoch::ZERO);
    let signature = key(signer).sign(&bytes);
    SignedStatement { epoch: Epoch::ZERO, signer: id(signer), statement, signature }
}

/// A log in memory. A sync moves its records from `unsynced` to `durable`.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestLog {
    pub(crate) durable: Vec<Record>,
    pub(crate) unsynced: Vec<Record>,
}

impl Log for TestLog {
    type Error = std::convert::Infallible;

    fn append(&mut self, record: &Record) -> Result<(), Self::Error> {
        self.unsynced.push(record.clone());
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Self::Error> {
        self.durable.append(&mut self.unsynced);
        Ok(())
    }

    fn compact(&mut self, records: &[Record]) -> Result<(), Self::Error> {
        self.unsynced.clear();
        self.durable = records.to_vec();
        Ok(())
    }
}

/// A replica with its disk.
pub(crate) struct Node {
    pub(crate) replica: Option<Replica<TestSigner>>,
    pub(crate) log: TestLog,
    /// The executed blocks: header, header hash and batch.
    pub(crate) blocks: Vec<(Header, Digest, Option<Arc<quorate_crypto::HashedBatch>>)>,
    pub(crate) certificates: BTreeMap<Seq, BlockCertificate>,
    pub(crate) reports: Vec<Report>,
    starts: u8,
    /// Whether this member's execution results differ from those of the other members. This
    /// simulates, for example, a member that runs another version of the application.
    otherwise: bool,
    /// Whether the member's data directory is admitted for voting in this epoch (L2).
    pub(crate) may_vote: bool,
    /// Whether the member starts at height 0, without the final state of the previous epoch.
    pub(crate) blank: bool,
    /// The heights of the states that the replica has asked its host to store.
    pub(crate) stored: Vec<Seq>,
    /// For each epoch that the replica has ended, the height of the epoch's last block (G2).
    pub(crate) closed: Vec<Seq>,
    /// The handovers that the replica has sent, as (peer, epoch) pairs. A handover proves to a
    /// lagging peer that its epoch has ended.
    pub(crate) handovers: Vec<(ReplicaId, Epoch)>,
    /// D7: the latest [`Reservation`] that the replica has made durable since it last started. In
    /// the reserved slots, it may send a PRE-PREPARE or PREPARE before syncing its log.
    reserved: Option<Reservation>,
}

/// A batch that waits for execution at a member.
type Handed = (u16, Seq, Option<Arc<quorate_crypto::HashedBatch>>);

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) queue: VecDeque<(ReplicaId, ReplicaId, Message)>,
    pub(crate) now: Now,
    pub(crate) members: Members,
    pub(crate) parameters: Parameters,
    tuning: Tuning,
    /// Every statement that any replica has sent so far.
    pub(crate) sent: Vec<SignedStatement>,
    /// G1: a simulated membership change, as two heights. The first is that of the block that
    /// contains the change. The second is that of the epoch's last block.
    pub(crate) change: Option<(Seq, Seq)>,
    /// Batches that wait for [`Cluster::execute_next`]. `None` if execution is immediate.
    pub(crate) held: Option<VecDeque<Handed>>,
    /// What execution reports as the cost of a request.
    pub(crate) cost: fn(&SignedTransaction) -> u32,
    cache: Cache,
}

/// Returns the height at which a membership change ends the epoch. Returns `None` if no block up to
/// `seq` contains such a change.
fn closes(change: Option<(Seq, Seq)>, seq: Seq) -> Option<Seq> {
    change.filter(|(change, _)| *change <= seq).map(|(_, last)| last)
}

impl Cluster {
    /// Creates `n` replicas and runs their startup handshakes, so that they are ready to vote.
    pub(crate) fn new(n: u16) -> Self {
        let mut cluster = Self::cold(n, parameters());
        cluster.deliver_all();
        assert!(cluster.nodes.iter().all(|node| node.status().hello_missing == 0));
        cluster
    }

    /// `n` replicas that have just started.
    pub(crate) fn cold(n: u16, parameters: Parameters) -> Self {
        Self::of(members(n), parameters)
    }

    /// Newly started replicas, one for each of `members`.
    pub(crate) fn of(members: Members, parameters: Parameters) -> Self {
        Self::tuned(members, parameters, Tuning { gather_requests: 0, ..Tuning::default() })
    }

    /// Like [`Cluster::of`], but with `tuning`.
    pub(crate) fn tuned(members: Members, parameters: Parameters, tuning: Tuning) -> Self {
        let n = members.count();
        let node = |_| Node {
            replica: None,
            log: TestLog::default(),
            blocks: Vec::new(),
            certificates: BTreeMap::new(),
            reports: Vec::new(),
            starts: 0,
            otherwise: false,
            may_vote: true,
            blank: false,
            stored: Vec::new(),
            closed: Vec::new(),
            handovers: Vec::new(),
            reserved: None,
        };
        let now = Now { monotonic: Monotonic(1_000_000), wall: Wall(1_000_000) };
        let mut cluster = Self {
            nodes: (0..n).map(node).collect(),
            queue: VecDeque::new(),
            now,
            members,
            parameters,
            tuning,
            sent: Vec::new(),
            change: None,
            held: None,
            cost: |_| 0,
            cache: Cache::new(1 << 14),
        };
        for member in 0..n {
            cluster.start(member);
        }
        cluster
    }

    pub(crate) fn start(&mut self, member: u16) {
        let node = &mut self.nodes[usize::from(member)];
        node.starts += 1;
        node.reserved = None;
        let config = Config {
            me: id(member),
            members: self.members.clone(),
            may_vote: node.may_vote,
            has_opening: false,
            parameters: self.parameters.clone(),
            tuning: self.tuning,
            nonce: [node.starts; 32],
        };
        let records = verify_all(&self.members, &TestVerifier, &self.cache, node.log.durable.clone());
        let first = if node.blank { Seq::ZERO } else { self.members.after() };
        let begin = (first, Digest::ZERO, LedgerTime(0));
        let executed =
            node.blocks.last().map_or(begin, |(header, hash, _)| (header.height, *hash, header.time));
        let mut certified = first;
        while node.certificates.contains_key(&certified.next()) {
            certified = certified.next();
        }
        let recovered = Recovered {
            records: records
                .into_iter()
                .map(|record| record.expect("the replica's own log must verify"))
                .collect(),
            executed,
            batches: node.blocks.iter().map(|(header, _, _)| (header.height, header.batch_digest)).collect(),
            certified,
            headers: node.blocks.iter().map(|(header, hash, _)| (header.height, *hash)).collect(),
            pending_work: PendingWork { obligation: None, closes: closes(self.change, executed.0) },
            disputed: Seq::ZERO,
        };
        let mut out = Outbox::new();
        node.replica = Some(Replica::start(config, key(member), recovered, self.now, &mut out));
        self.release(member, out);
    }

    /// Crashes `member`. Everything that is not durable is lost.
    pub(crate) fn crash(&mut self, member: u16) {
        let node = &mut self.nodes[usize::from(member)];
        node.replica = None;
        node.log.unsynced.clear();
        self.queue.retain(|(_, to, _)| *to != id(member));
    }

    pub(crate) fn input(&mut self, member: u16, input: Input) -> Verdict {
        let mut out = Outbox::new();
        let Some(replica) = &mut self.nodes[usize::from(member)].replica else {
            return Verdict::Ignored(crate::Ignored::NotVoting);
        };
        let verdict = replica.handle(self.now, input, &mut out);
        self.release(member, out);
        verdict
    }

    fn release(&mut self, member: u16, mut out: Outbox) {
        let node = &mut self.nodes[usize::from(member)];
        let early = out.leave_early(node.reserved);
        let Ok(released) = release(&mut node.log, vec![out]);
        node.reserved = node.reserved.max(released.reserved);
        for effect in early.into_iter().chain(released.effects) {
            self.apply(member, effect);
        }
    }

    fn apply(&mut self, member: u16, effect: Effect) {
        match effect {
            Effect::Broadcast(message) => {
                for to in ReplicaId::all(self.members.count()).filter(|to| *to != id(member)) {
                    self.send(member, to, message.clone());
                }
            }
            Effect::Send { to, message } => self.send(member, to, message),
            Effect::Execute { seq, batch } => match &mut self.held {
                None => self.execute(member, seq, batch),
                Some(held) => held.push_back((member, seq, batch)),
            },
            Effect::CloseEpoch { last } => self.nodes[usize::from(member)].closed.push(last),
            Effect::SupplyHandover { to, epoch } => {
                self.nodes[usize::from(member)].handovers.push((to, epoch));
            }
            Effect::MakeDurable { seq } => {
                let _ = self.input(member, Input::CheckpointDurable { seq });
            }
            Effect::StoreCertificate(certificate) => {
                self.nodes[usize::from(member)].certificates.insert(certificate.height, certificate);
            }
            Effect::SupplyBlocks { to, from } => self.supply(member, to, from),
            // This test cluster stores no states. It only records the requested heights, for tests
            // to inspect.
            Effect::StoreState { seq, .. } => self.nodes[usize::from(member)].stored.push(seq),
            Effect::SupplyState { .. } | Effect::InstallState { .. } => {}
            Effect::Report(report) => self.nodes[usize::from(member)].reports.push(report),
        }
    }

    fn send(&mut self, from: u16, to: ReplicaId, message: Message) {
        match &message {
            Message::Vote(signed) => self.sent.push(signed.clone()),
            Message::Proposal(proposal) => self.sent.push(proposal.pre_prepare.clone()),
            Message::ViewChange(view_change) => self.sent.push(view_change.statement.clone()),
            Message::NewView(new_view) => self.sent.push(new_view.statement.clone()),
            _ => {}
        }
        self.queue.push_back((id(from), to, message));
    }

    fn execute(&mut self, member: u16, seq: Seq, batch: Option<Arc<quorate_crypto::HashedBatch>>) {
        let node = &mut self.nodes[usize::from(member)];
        let (parent, parent_time) = node
            .blocks
            .last()
            .map_or((Digest::ZERO, LedgerTime(0)), |(header, hash, _)| (*hash, header.time));
        let time = batch.as_ref().map_or(parent_time, |batch| parent_time.max(batch.batch().time));
        let header = Header {
            ledger: LedgerId([7; 32]),
            epoch: Epoch::ZERO,
            height: seq,
            parent,
            time,
            batch_digest: batch.as_ref().map_or_else(null_batch_digest, |batch| batch.digest()),
            transactions_root: Digest::ZERO,
            results_root: Digest([u8::from(node.otherwise); 32]),
            state_root: Digest::ZERO,
            members_hash: Digest::ZERO,
            transaction_count: 0,
        };
        let header_hash = quorate_crypto::header_hash(&header);
        let (consumed, costs) = batch
            .iter()
            .flat_map(|batch| batch.batch().transactions.iter())
            .map(|signed| (signed.transaction.nonce(), (self.cost)(signed)))
            .unzip();
        node.blocks.push((header, header_hash, batch));
        let pending_work = PendingWork { obligation: None, closes: closes(self.change, seq) };
        let execution = ExecutedSlot { seq, header_hash, time, consumed, costs, pending_work };
        let _ = self.input(member, Input::Executed(execution));
    }

    /// Makes the given `members` diverge: starting with the next block, their execution results
    /// differ from those of the other members.
    pub(crate) fn compute_otherwise(&mut self, members: &[u16]) {
        for member in members {
            self.nodes[usize::from(*member)].otherwise = true;
        }
    }

    /// Executes the oldest waiting batch of each member.
    pub(crate) fn execute_next(&mut self) {
        (0..self.members.count()).for_each(|member| self.execute_next_at(member));
    }

    pub(crate) fn execute_next_at(&mut self, member: u16) {
        let held = self.held.as_mut().expect("the test must have held back execution");
        let next = held.iter().position(|(of, _, _)| *of == member);
        if let Some((_, seq, batch)) = next.and_then(|next| held.remove(next)) {
            self.execute(member, seq, batch);
        }
    }

    fn supply(&mut self, member: u16, to: ReplicaId, from: Seq) {
        let node = &self.nodes[usize::from(member)];
        let blocks: Vec<Message> = node
            .blocks
            .iter()
            .filter(|(header, _, _)| header.height >= from)
            .take(8)
            .map_while(|(header, _, batch)| {
                let certificate = node.certificates.get(&header.height)?.clone();
                let batch = batch.as_ref().map(|batch| batch.batch().clone());
                let block = Block { header: header.clone(), batch };
                Some(Message::Block(Arc::new(CertifiedBlock { block, links: Vec::new(), certificate })))
            })
            .collect();
        for block in blocks {
            self.send(member, to, block);
        }
    }

    pub(crate) fn verified(&self, message: Message) -> Verified<CheckedMessage> {
        verify_one(&self.members, &TestVerifier, &self.cache, message).expect("the signatures must be valid")
    }

    /// Hands a message to member `to` as if `from` had sent it. Answers a PING, as the host would.
    pub(crate) fn hand(&mut self, from: u16, to: u16, message: Message) -> Verdict {
        if let Message::Notice(Notice::Ping { number }) = message {
            self.send(to, id(from), Message::Notice(Notice::Pong { number }));
        }
        let message = self.verified(message);
        self.input(to, Input::Message { from: id(from), message })
    }

    pub(crate) fn deliver_at(&mut self, index: usize) {
        if let Some((from, to, message)) = self.queue.remove(index) {
            let _ = self.hand(from.get(), to.get(), message);
        }
    }

    /// Delivers the messages that `keep` accepts, in order, and drops the others. Ends when the
    /// queue is empty.
    pub(crate) fn deliver_if(&mut self, keep: impl Fn(ReplicaId, ReplicaId, &Message) -> bool) {
        for _ in 0..200_000 {
            let Some((from, to, message)) = self.queue.pop_front() else { return };
            if keep(from, to, &message) {
                let _ = self.hand(from.get(), to.get(), message);
            }
        }
        panic!("the cluster does not come to rest");
    }

    pub(crate) fn deliver_all(&mut self) {
        self.deliver_if(|_, _, _| true);
    }

    pub(crate) fn request(&mut self, member: u16, signed: SignedTransaction) {
        let request = verify_one(&self.members, &TestVerifier, &self.cache, signed)
            .expect("the client has signed the request");
        let _: &HashedTransaction = &request;
        let _ = self.input(member, Input::Requests(vec![request]));
    }

    pub(crate) fn advance(&mut self, duration: Duration) {
        self.now.monotonic = self.now.monotonic.plus(duration);
        self.now.wall = Wall(self.now.wall.0 + u64::try_from(duration.as_millis()).expect("small"));
        for member in 0..self.members.count() {
            let due = self.nodes[usize::from(member)].replica.as_ref().and_then(Replica::next_deadline);
            if due.is_some_and(|at| at <= self.now.monotonic) {
                let _ = self.input(member, Input::Deadline);
            }
        }
    }

    /// Advances time in small steps until `done` holds or `bound` has elapsed, delivering all
    /// messages between steps. Returns whether `done` holds.
    pub(crate) fn run_until(&mut self, bound: Duration, done: impl Fn(&Self) -> bool) -> bool {
        let steps = bound.as_millis() / 10;
        for _ in 0..steps {
            self.deliver_all();
            if done(self) {
                return true;
            }
            self.advance(Duration::from_millis(10));
        }
        self.deliver_all();
        done(self)
    }

    pub(crate) fn executed(&self, member: u16) -> u64 {
        self.nodes[usize::from(member)].status().executed.get()
    }

    pub(crate) fn waits(&self, member: u16) -> crate::Waits {
        let node = &self.nodes[usize::from(member)];
        node.replica.as_ref().expect("the replica runs").waits(self.now.monotonic)
    }

    pub(crate) fn status(&self, member: u16) -> crate::ReplicaStatus {
        self.nodes[usize::from(member)].status()
    }

    /// Checks that all members have executed the same blocks, and that no member has contradicted
    /// its own statements, even after a restart.
    pub(crate) fn assert_safe(&self) {
        for pair in self.nodes.windows(2) {
            for (a, b) in pair[0].blocks.iter().zip(&pair[1].blocks) {
                assert_eq!(a.1, b.1, "S1: two ledgers differ at {}", a.0.height);
            }
        }
        let mut statements: BTreeMap<(ReplicaId, String), &Statement> = BTreeMap::new();
        for signed in &self.sent {
            let statement = &signed.statement;
            let place = format!("{:?} {:?} {:?}", statement.kind(), statement.view(), statement.seq());
            let earlier = statements.insert((signed.signer, place), statement);
            assert!(earlier.is_none_or(|earlier| earlier == statement), "S6: {earlier:?} then {statement:?}");
        }
    }
}

impl Node {
    pub(crate) fn status(&self) -> crate::ReplicaStatus {
        self.replica.as_ref().expect("running").status()
    }
}
