//! A cluster in which the test controls message delivery. Clients retry until they get an answer.

use quorate_engine::Answer;
use quorate_pbft::{Phase, ReplicaStatus};
use quorate_simulator::cluster::{InFlight, Network, StoredOutcome};
use quorate_simulator::{Cluster, Random, Setup};
use quorate_types::{
    AccessChange, AccessRequest, Governance, Operation, Operations, Parameters, ReplicaId, Seq,
    SignedTransaction, TransactionResult, governance,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

const STEP: Duration = Duration::from_millis(10);
/// A client without an outcome retries at a random gateway after this many steps.
const RETRY_STEPS: u64 = 30;

pub(crate) fn id(member: u16) -> ReplicaId {
    ReplicaId::new(member)
}

/// Parameters with short checkpoint intervals, so that the window advances quickly.
pub(crate) fn small() -> Parameters {
    Parameters {
        checkpoint_every: 2,
        window: 4,
        depth: 2,
        view_timeout_ms: 400,
        view_timeout_max_ms: 3_200,
        ..Parameters::default()
    }
}

struct Waiting {
    transaction: SignedTransaction,
    again: u64,
}

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) n: u16,
    random: Random,
    /// Whether messages arrive in random order.
    pub(crate) shuffled: bool,
    /// Members whose messages are lost, in both directions.
    pub(crate) cut: BTreeSet<ReplicaId>,
    /// Members that are down or Byzantine. Tests do not wait for them.
    pub(crate) lost: BTreeSet<ReplicaId>,
    waiting: BTreeMap<u64, Waiting>,
    tokens: BTreeMap<u64, (ReplicaId, u64)>,
    next: u64,
    governance_calls: u64,
    steps: u64,
    pub(crate) answered: u64,
    /// The block of each transaction that has failed, by its number.
    pub(crate) failed_in: BTreeMap<u64, Seq>,
}

impl World {
    pub(crate) fn new(n: u16, parameters: Parameters, seed: u64) -> Self {
        let setup = Setup { parameters, ..Setup::of(n) };
        let mut cluster = Cluster::new(&setup, Network::Manual(VecDeque::new()), seed);
        cluster.set_gather_requests(0);
        for member in ReplicaId::all(n) {
            cluster.start(member);
        }
        let mut world = Self {
            cluster,
            n,
            random: Random::new(seed),
            shuffled: false,
            cut: BTreeSet::new(),
            lost: BTreeSet::new(),
            waiting: BTreeMap::new(),
            tokens: BTreeMap::new(),
            next: 0,
            governance_calls: 0,
            steps: 0,
            answered: 0,
            failed_in: BTreeMap::new(),
        };
        world.deliver(&mut |_| true);
        world
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        ReplicaId::all(self.n)
    }

    /// The status of all members that are up, reachable and honest.
    pub(crate) fn present(&self) -> Vec<ReplicaStatus> {
        self.members()
            .filter(|member| !self.cut.contains(member) && !self.lost.contains(member))
            .filter_map(|member| self.cluster.status(member))
            .collect()
    }

    pub(crate) fn status(&self, member: u16) -> ReplicaStatus {
        self.cluster.status(id(member)).unwrap_or_else(|| panic!("{member} is down"))
    }

    /// The primary of the highest view that any member in [`Self::present`] has reached.
    pub(crate) fn primary(&self) -> ReplicaId {
        self.present().iter().max_by_key(|status| status.view).expect("someone is present").primary
    }

    fn waiting_for(&mut self) -> Option<&mut VecDeque<InFlight>> {
        match &mut self.cluster.network {
            Network::Manual(waiting) => Some(waiting),
            Network::Automatic(_) => None,
        }
    }

    /// Takes the next message from the network. Messages to and from members that are cut off are
    /// lost.
    pub(crate) fn take(&mut self) -> Option<InFlight> {
        self.cluster.settle();
        loop {
            let pick = if self.shuffled { self.random.any() } else { 0 };
            let waiting = self.waiting_for()?;
            let place = pick.checked_rem(waiting.len() as u64).unwrap_or(0);
            let message = waiting.remove(usize::try_from(place).unwrap())?;
            if !self.cut.contains(&message.from) && !self.cut.contains(&message.to) {
                return Some(message);
            }
        }
    }

    /// Delivers the messages for which `keep` returns `true`, and drops the rest.
    pub(crate) fn deliver(&mut self, keep: &mut dyn FnMut(&InFlight) -> bool) {
        for _ in 0..200_000 {
            let Some(message) = self.take() else { return };
            if keep(&message) {
                self.cluster.deliver(&message);
            }
        }
        panic!("the cluster does not come to rest");
    }

    /// Advances time by 10 ms and delivers the messages for which `keep` returns `true`.
    pub(crate) fn step_with(&mut self, keep: &mut dyn FnMut(&InFlight) -> bool) {
        self.deliver(keep);
        self.pass();
        self.deliver(keep);
    }

    /// Advances time by 10 ms for clients and timers. Delivers no messages between replicas.
    pub(crate) fn pass(&mut self) {
        self.steps += 1;
        self.ask_again();
        self.cluster.run_for(STEP);
        self.cluster.observe();
        self.hear();
        let violations = &self.cluster.checkers.violations;
        assert!(violations.is_empty(), "{violations:?}");
    }

    pub(crate) fn step(&mut self) {
        self.step_with(&mut |_| true);
    }

    pub(crate) fn run(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / STEP.as_millis() {
            self.step();
        }
    }

    /// Advances time until `done` returns `true`.
    ///
    /// # Panics
    /// If `done` is still false after the virtual duration `within`.
    pub(crate) fn until(&mut self, what: &str, within: Duration, done: impl Fn(&Self) -> bool) {
        for _ in 0..within.as_millis() / STEP.as_millis() {
            if done(self) {
                return;
            }
            self.step();
        }
        let position: Vec<_> = self.members().map(|member| self.cluster.status(member)).collect();
        assert!(
            done(self),
            "waited {within:?} in vain: {what}; {} transactions have no outcome; {position:#?}",
            self.waiting.len()
        );
    }

    /// Submits a new transaction. Returns the transaction number.
    pub(crate) fn submit(&mut self, gateway: ReplicaId) -> u64 {
        let number = self.next;
        let key = format!("key{}", number % 7).into_bytes();
        self.submit_put(gateway, key, number.to_be_bytes().to_vec())
    }

    /// Submits a new transaction that sets `key` to `value`. Returns the transaction number.
    pub(crate) fn submit_put(&mut self, gateway: ReplicaId, key: Vec<u8>, value: Vec<u8>) -> u64 {
        let number = self.next;
        self.next += 1;
        let put = Operation::Put { key, value };
        // The four clients take turns as the sender.
        let client = usize::try_from(number % 4).unwrap();
        let transaction =
            self.cluster.transaction(client, (1, number / 4), 3_000_000, &Operations(vec![put]));
        let again = self.steps + RETRY_STEPS;
        self.waiting.insert(number, Waiting { transaction, again });
        self.send(gateway, number);
        number
    }

    /// Submits the governance call `asked` on behalf of the operator. Returns the number under
    /// which the `World` tracks the transaction.
    pub(crate) fn governance_call(&mut self, gateway: ReplicaId, asked: &Governance) -> u64 {
        let transaction = self.cluster.governance_call(self.next_call(), asked);
        self.ask(gateway, transaction)
    }

    /// The number under which [`Self::ask`] will track its next transaction. These numbers have
    /// their own counter. The counter for ordinary client transactions also numbers them within
    /// their sessions, so sharing it would leave gaps in those sessions.
    pub(crate) fn next_call(&self) -> u64 {
        (1 << 40) + self.governance_calls + 1
    }

    /// Submits `transaction`, which may be of any kind, and retries until it has an outcome.
    /// Returns the number under which the `World` tracks the transaction.
    pub(crate) fn ask(&mut self, gateway: ReplicaId, transaction: SignedTransaction) -> u64 {
        let number = self.next_call();
        self.governance_calls += 1;
        let again = self.steps + RETRY_STEPS;
        self.waiting.insert(number, Waiting { transaction, again });
        self.send(gateway, number);
        number
    }

    /// Upgrades the ledger to the rules version in which clients and operators can be changed.
    pub(crate) fn raise_rules(&mut self) {
        while self.cluster.rules_version() < 3 {
            let raise = self.cluster.raise().expect("a replica runs").to_payload();
            self.operator_call(raise);
        }
    }

    /// Submits the operator's proposal to change the ledger's clients or operators.
    pub(crate) fn change(&mut self, changes: Vec<AccessChange>) {
        self.operator_call(AccessRequest::Propose { changes }.to_payload());
    }

    fn operator_call(&mut self, payload: Vec<u8>) {
        let place = (self.next_call(), 0);
        let signed =
            self.cluster.signed_with(&self.cluster.operator_key(), place, (governance::APP, payload));
        let number = self.ask(self.primary(), signed);
        self.until("the operator has an answer", Duration::from_secs(5), |world| !world.waits_for(number));
    }

    /// Whether transaction `number` is still waiting for its outcome.
    pub(crate) fn waits_for(&self, number: u64) -> bool {
        self.waiting.contains_key(&number)
    }

    fn send(&mut self, gateway: ReplicaId, number: u64) {
        if !self.cluster.is_up(gateway) {
            return;
        }
        let transaction = self.waiting[&number].transaction.clone();
        let token = self.cluster.submit(gateway, transaction);
        self.tokens.insert(token, (gateway, number));
    }

    /// Submits new transactions to random gateways until `count` transactions are waiting for an
    /// outcome.
    pub(crate) fn load(&mut self, count: usize) {
        let gateways = self.gateways();
        while self.waiting.len() < count && !gateways.is_empty() {
            let gateway = gateways[self.random.index(gateways.len())];
            self.submit(gateway);
        }
    }

    fn gateways(&self) -> Vec<ReplicaId> {
        self.present().iter().map(|status| status.me).collect()
    }

    pub(crate) fn unanswered(&self) -> usize {
        self.waiting.len()
    }

    /// Stops the retries of all waiting transactions.
    pub(crate) fn no_new_traffic(&mut self) {
        for waiting in self.waiting.values_mut() {
            waiting.again = u64::MAX;
        }
    }

    /// Makes all clients without an outcome retry at once.
    pub(crate) fn ask_everyone_again(&mut self) {
        for waiting in self.waiting.values_mut() {
            waiting.again = 0;
        }
    }

    fn ask_again(&mut self) {
        let gateways = self.gateways();
        let due: Vec<u64> = self
            .waiting
            .iter()
            .filter(|(_, waiting)| waiting.again <= self.steps)
            .map(|(number, _)| *number)
            .collect();
        for number in due {
            if let Some(waiting) = self.waiting.get_mut(&number) {
                waiting.again = self.steps + RETRY_STEPS;
            }
            if !gateways.is_empty() {
                let gateway = gateways[self.random.index(gateways.len())];
                self.send(gateway, number);
            }
        }
    }

    fn hear(&mut self) {
        while let Some((token, answer)) = self.cluster.answers.pop_front() {
            let Some((gateway, number)) = self.tokens.remove(&token) else { continue };
            let Some(waiting) = self.waiting.get(&number) else { continue };
            let transaction = waiting.transaction.clone();
            self.cluster.checkers.answered(&transaction, &answer);
            if let Answer::Outcome(outcome) = &answer
                && let TransactionResult::Failed { .. } = outcome.block.results[outcome.index as usize]
            {
                self.failed_in.insert(number, outcome.block.header.height);
            }
            let done = match answer {
                Answer::Outcome(_) | Answer::Superseded(_) => true,
                // The transaction may have executed despite the refusal, for example before the
                // gateway restarted. Look for its outcome in the gateway's block store.
                Answer::Refused(_) => match self.cluster.stored_outcome(gateway, &transaction) {
                    StoredOutcome::Proven => true,
                    StoredOutcome::Pending => false,
                    StoredOutcome::Pruned => self.cluster.is_search_over(&transaction),
                },
            };
            if done {
                self.waiting.remove(&number);
                self.answered += 1;
            }
        }
    }

    /// Whether all running, reachable, honest members are active in the same view and have executed
    /// the same blocks.
    pub(crate) fn agreed(&self) -> bool {
        let present = self.present();
        let one = |of: fn(&ReplicaStatus) -> u64| present.iter().map(of).collect::<BTreeSet<_>>().len() == 1;
        present.iter().all(|status| status.phase == Phase::Normal)
            && one(|status| status.view.get())
            && one(|status| status.executed.get())
    }

    pub(crate) fn restart(&mut self, member: ReplicaId) {
        self.cluster.crash(member);
        self.cluster.start(member);
    }
}
