//! Simulated clients. Each keeps several transactions in flight, and retries at random gateways
//! until it learns their outcomes. Sometimes a client sends invalid transactions, or two different
//! transactions with the same number.

use crate::cluster::{Cluster, StoredOutcome};
use crate::imitations::imitation;
use crate::random::Random;
use quorate_engine::Answer;
use quorate_ledger::State;
use quorate_types::{
    ErrorCode, Governance, Operation, Operations, PublicKey, ReplicaId, SessionId, SignedTransaction,
};
use std::collections::BTreeMap;

/// The load that clients create. Rates are in permille.
#[derive(Clone, Debug)]
pub struct Workload {
    pub clients: usize,
    /// The number of transactions that a client keeps in flight.
    pub under_way: usize,
    /// The probability that a client starts another transaction in a given step.
    pub starts: u64,
    /// Whether clients alternate between a busy and an idle second.
    pub burst: bool,
    /// How many keys the clients read and write. Fewer keys mean more conflicts.
    pub keys: u64,
    /// The number of bytes added to every value.
    pub value_bytes: usize,
    /// The probability that a client, when it starts a transaction, also signs a different
    /// transaction with the same number. This second transaction is called a rival (Byzantine
    /// behaviour 43).
    pub rivals: u64,
    /// The share of submissions that go to two gateways at once.
    pub copies: u64,
    /// The probability, per step, that a client sends a transaction that can never commit
    /// (behaviours 44 and 45).
    pub nonsense: u64,
    /// The share of transactions that use a lease.
    pub leases: u64,
    /// The share of values that imitate a replica's own files and messages.
    pub imitations: u64,
}

/// A transaction without an outcome.
#[derive(Clone, Debug)]
struct Waiting {
    transaction: SignedTransaction,
    /// The virtual time of the next attempt, in microseconds.
    again: u64,
    /// The last gateway that refused the transaction for its sender's budget.
    over_budget_at: Option<ReplicaId>,
}

impl Waiting {
    fn new(transaction: SignedTransaction, cluster: &Cluster) -> Self {
        Self { transaction, again: cluster.now(), over_budget_at: None }
    }
}

/// Draws the operations of a transaction, as [`operations`] does.
type DrawOperations = fn(&mut Random, &Workload, (usize, u64, u8)) -> Operations;

/// All senders of transactions in a run: the clients, the operator, and the
/// [people](crate::council) who change access rights.
#[derive(Debug)]
pub(crate) struct Clients {
    workload: Workload,
    next: Vec<u64>,
    waiting: BTreeMap<(usize, u64, u8), Waiting>,
    tokens: BTreeMap<u64, (ReplicaId, (usize, u64, u8))>,
    /// The bytes that each key has sent to each gateway, unless refused for its budget.
    offered: BTreeMap<(ReplicaId, PublicKey), u64>,
    pub(crate) draw_operations: DrawOperations,
    /// Whether a gateway has ever refused a transaction for its sender's budget.
    pub(crate) refused_for_budget: bool,
    pub(crate) answered: u64,
    pub(crate) stopped: bool,
}

impl Clients {
    pub(crate) fn new(workload: Workload) -> Self {
        Self {
            // One transaction counter for each client, then one for the operator. `join` appends
            // counters for further senders.
            next: vec![0; workload.clients + 1],
            workload,
            waiting: BTreeMap::new(),
            tokens: BTreeMap::new(),
            offered: BTreeMap::new(),
            draw_operations: operations,
            refused_for_budget: false,
            answered: 0,
            stopped: false,
        }
    }

    /// Continues the sessions of `old` in a reopened ledger, which begins with `state`. Each client
    /// goes back to its lowest unused number, and so signs its lost transactions anew.
    pub(crate) fn resume(&mut self, cluster: &Cluster, state: &State, old: &Self) {
        let operator = self.workload.clients;
        self.next[operator] = old.next[operator];
        for (next, key) in self.next[..operator].iter_mut().zip(cluster.client_keys()) {
            *next = state.session(key.0, SessionId::new(1)).map_or(0, |session| session.low.get());
        }
    }

    pub(crate) fn workload(&self) -> &Workload {
        &self.workload
    }

    /// Adds a sender of transactions. Returns the sender's index among all senders.
    pub(crate) fn join(&mut self) -> usize {
        self.next.push(0);
        self.next.len() - 1
    }

    /// The transaction number that the sender at index `place` will use next.
    pub(crate) fn next_number(&self, place: usize) -> u64 {
        self.next[place]
    }

    /// Whether the sender at index `place` has a transaction without an outcome.
    pub(crate) fn is_busy(&self, place: usize) -> bool {
        self.waiting.range((place, 0, 0)..=(place, u64::MAX, u8::MAX)).next().is_some()
    }

    /// Submits the next transaction of the sender at index `place`.
    pub(crate) fn ask(&mut self, cluster: &Cluster, place: usize, transaction: SignedTransaction) {
        let number = self.next[place];
        self.next[place] += 1;
        self.waiting.insert((place, number, 0), Waiting::new(transaction, cluster));
    }

    /// Removes and returns all transactions that have no outcome yet.
    #[cfg(test)]
    pub(crate) fn take_all(&mut self) -> Vec<SignedTransaction> {
        std::mem::take(&mut self.waiting).into_values().map(|waiting| waiting.transaction).collect()
    }

    /// The next transaction number of each sender. The clients come first, then the operator.
    pub(crate) fn marks(&self) -> Vec<u64> {
        self.next.clone()
    }

    /// The transactions that the cluster has yet to answer. Leaves out transactions from
    /// unauthorized senders, such as removed clients, and from senders without budget, because the
    /// cluster owes them no answer.
    fn entitled(&self, cluster: &Cluster) -> impl Iterator<Item = &(usize, u64, u8)> {
        let may_send = |waiting: &Waiting| cluster.may_send(&waiting.transaction.transaction.sender);
        // A refused transaction also holds up those behind it in the session's window.
        let refused = self.waiting.iter().filter(|(_, waiting)| self.lacks_budget(cluster, waiting));
        let excused: Vec<usize> = refused.map(|((place, ..), _)| *place).collect();
        let is_entitled = move |(key, waiting): &(&(usize, u64, u8), &Waiting)| {
            may_send(waiting) && !excused.contains(&key.0)
        };
        self.waiting.iter().filter(is_entitled).map(|(key, _)| key)
    }

    /// A16: whether a gateway has refused `waiting` for its sender's budget, and still has reason to.
    fn lacks_budget(&self, cluster: &Cluster, waiting: &Waiting) -> bool {
        waiting.over_budget_at.is_some_and(|gateway| {
            let offered = self.offered.iter().filter(|((to, _), _)| *to == gateway);
            let offered = offered.map(|((_, key), bytes)| (*key, *bytes));
            cluster.checkers.may_be_refused(waiting.transaction.transaction.sender, offered)
        })
    }

    /// Counts the transactions that still need an outcome, but only those that had already begun
    /// when [`Self::marks`] returned `marks`.
    pub(crate) fn waiting_since(&self, cluster: &Cluster, marks: &[u64]) -> usize {
        self.entitled(cluster).filter(|(client, number, _)| *number < marks[*client]).count()
    }

    /// The number of transactions that still need an outcome.
    pub(crate) fn waiting(&self, cluster: &Cluster) -> usize {
        self.entitled(cluster).count()
    }

    /// Submits the governance call `asked` on behalf of the operator.
    pub(crate) fn governance_call(&mut self, cluster: &Cluster, asked: &Governance) {
        let operator = self.workload.clients;
        let transaction = cluster.governance_call(self.next[operator], asked);
        self.ask(cluster, operator, transaction);
    }

    /// Whether a governance call has no outcome yet.
    pub(crate) fn awaits_governance(&self) -> bool {
        self.is_busy(self.workload.clients)
    }

    /// Handles answers, starts new transactions, and resends those that are due for a retry.
    pub(crate) fn act(&mut self, cluster: &mut Cluster) {
        while let Some((token, answer)) = cluster.answers.pop_front() {
            self.on_answer(cluster, token, &answer);
        }
        let idle = self.stopped || (self.workload.burst && cluster.now() / 1_000_000 % 2 == 1);
        for client in 0..self.workload.clients {
            let busy = self.waiting.range((client, 0, 0)..=(client, u64::MAX, u8::MAX)).count();
            let another = busy < self.workload.under_way && cluster.random.permille(self.workload.starts);
            if another && !idle {
                self.start(cluster, client);
            }
        }
        if !self.stopped && cluster.random.permille(self.workload.nonsense) {
            self.send_nonsense(cluster);
        }
        let now = cluster.now();
        let due: Vec<_> =
            self.waiting.iter().filter(|(_, waiting)| waiting.again <= now).map(|(key, _)| *key).collect();
        for key in due {
            self.send(cluster, key);
        }
    }

    /// Begins the next transaction of `client`.
    pub(crate) fn start(&mut self, cluster: &mut Cluster, client: usize) {
        let number = self.next[client];
        self.next[client] += 1;
        let rivals = if cluster.random.permille(self.workload.rivals) { 2 } else { 1 };
        for rival in 0..rivals {
            let mut operations =
                (self.draw_operations)(&mut cluster.random, &self.workload, (client, number, rival));
            if let [Operation::Put { value, .. } | Operation::Append { entry: value, .. }] =
                &mut operations.0[..]
                && self.workload.imitations > 0
                && cluster.random.permille(self.workload.imitations)
            {
                value.extend(imitation(cluster));
            }
            let transaction = cluster.transaction(client, (1, number), 1_800_000, &operations);
            self.waiting.insert((client, number, rival), Waiting::new(transaction, cluster));
        }
    }

    /// Sends an invalid transaction, which the ledger must never execute. Either its number is far
    /// too high for its session, or its signature is damaged (behaviours 44 and 45).
    fn send_nonsense(&self, cluster: &mut Cluster) {
        let client = cluster.random.index(self.workload.clients);
        let operations = operations(&mut cluster.random, &self.workload, (client, 0, 9));
        let mut transaction = cluster.transaction(client, (1, u64::MAX), 1_800_000, &operations);
        let known = self.waiting.values().next().map(|waiting| waiting.transaction.clone());
        if let Some(known) = known.filter(|_| cluster.random.permille(500)) {
            transaction = known;
            transaction.signature.0[20] ^= 1;
        }
        let gateway = gateway(cluster);
        cluster.submit_nonsense(gateway, transaction);
    }

    fn send(&mut self, cluster: &mut Cluster, key: (usize, u64, u8)) {
        let pause = cluster.random.between(300_000, 1_200_000);
        let Some(waiting) = self.waiting.get_mut(&key) else { return };
        waiting.again = cluster.now() + pause;
        let copies = if cluster.random.permille(self.workload.copies) { 2 } else { 1 };
        for _ in 0..copies {
            let gateway = gateway(cluster);
            if cluster.is_up(gateway) {
                let token = cluster.submit(gateway, waiting.transaction.clone());
                self.tokens.insert(token, (gateway, key));
                let sender = waiting.transaction.transaction.sender;
                *self.offered.entry((gateway, sender)).or_default() += waiting.transaction.size() as u64;
            }
        }
    }

    fn on_answer(&mut self, cluster: &mut Cluster, token: u64, answer: &Answer) {
        let Some((gateway, key)) = self.tokens.remove(&token) else { return };
        let Some(waiting) = self.waiting.get_mut(&key) else { return };
        cluster.checkers.answered(&waiting.transaction, answer);
        match answer {
            Answer::Outcome(_) | Answer::Superseded(_) => {
                self.waiting.remove(&key);
                self.answered += 1;
            }
            // A restarted gateway knows that the transaction's number was used, but has forgotten
            // the transaction's outcome. So search the gateway's block store for the outcome, as a
            // real node does.
            Answer::Refused(refusal) if refusal.code == ErrorCode::NumberUsed => {
                let done = match cluster.stored_outcome(gateway, &waiting.transaction) {
                    StoredOutcome::Proven => true,
                    StoredOutcome::Pending => false,
                    // This gateway has pruned the block with the outcome, but another gateway may
                    // still have it.
                    StoredOutcome::Pruned => cluster.is_search_over(&waiting.transaction),
                };
                if done {
                    self.waiting.remove(&key);
                    self.answered += 1;
                } else {
                    waiting.again = cluster.now() + 500_000;
                }
            }
            Answer::Refused(refusal) => {
                if refusal.over_budget {
                    (waiting.over_budget_at, self.refused_for_budget) = (Some(gateway), true);
                    let sender = waiting.transaction.transaction.sender;
                    *self.offered.entry((gateway, sender)).or_default() -= waiting.transaction.size() as u64;
                }
                let pause_ms = if refusal.code == ErrorCode::Unregistered { 1_000 } else { 100 };
                waiting.again = cluster.now() + u64::from(refusal.retry_after_ms.max(pause_ms)) * 1_000;
            }
        }
    }
}

/// Picks a random member as the gateway. Where machines come and go, it is one that runs.
fn gateway(cluster: &mut Cluster) -> ReplicaId {
    if cluster.genesis.standby {
        let up: Vec<ReplicaId> = cluster.instances().filter(|machine| cluster.is_up(*machine)).collect();
        return up.get(cluster.random.index(up.len())).copied().unwrap_or(ReplicaId::new(0));
    }
    let n = u64::from(cluster.members().count());
    ReplicaId::new(u16::try_from(cluster.random.below(n)).unwrap_or(0))
}

/// Draws a random read or write. All clients use the same keys, so that the order of execution
/// affects the results.
pub(crate) fn operations(
    random: &mut Random,
    workload: &Workload,
    (client, number, rival): (usize, u64, u8),
) -> Operations {
    // Test `leases > 0` first, so that a run without leases consumes no random number here.
    // Consuming one would shift all of that run's later random choices.
    if workload.leases > 0 && random.permille(workload.leases) {
        return Operations(vec![of_lease(random, client)]);
    }
    let key = |random: &mut Random| format!("key{}", random.below(workload.keys)).into_bytes();
    let mut value = format!("{client}/{number}/{rival}").into_bytes();
    value.resize(value.len() + workload.value_bytes, b'.');
    let operation = match random.below(6) {
        0 => Operation::Get { key: key(random) },
        1 => Operation::Delete { key: key(random) },
        2 => Operation::PutIfAbsent { key: key(random), value },
        3 => Operation::Cas { key: key(random), expected: None, value },
        4 => Operation::Append { topic: b"log".to_vec(), entry: value },
        _ => Operation::Put { key: key(random), value },
    };
    Operations(vec![operation])
}

/// Picks a random lease operation. All clients compete for the same two leases. If the operation is
/// a write guarded by a lease, its fencing token is a random guess, which may be wrong.
fn of_lease(random: &mut Random, client: usize) -> Operation {
    let name = format!("lease{}", random.below(2)).into_bytes();
    let holder = [u8::try_from(client).unwrap_or(u8::MAX); 16];
    match random.below(5) {
        0 => Operation::Release { name, holder },
        1 => Operation::Holds { name },
        2 => Operation::Guard { name, fence: random.below(20) << 20 },
        _ => Operation::Acquire {
            name,
            holder,
            lasts_ms: random.pick(&[1_000, 5_000, 60_000]),
            about: Vec::new(),
        },
    }
}
