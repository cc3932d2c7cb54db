use super::*;
use crate::clients::Workload;
use crate::cluster::{Network, Setup};
use crate::draw::Draw;
use crate::replica::{EPOCH_MS, program};
use quorate_crypto::HashedBatch;
use quorate_ledger::Machine;
use quorate_types::roles::{Budget, DEFAULT, RoleRefusal};
use quorate_types::{
    Batch, FailReason, LedgerTime, Operation, Operations, ReplicaId, SignedTransaction, TransactionResult,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const ONE: ReplicaId = ReplicaId::new(1);

/// The real ledger beside the simulator's reference model. It bypasses consensus, because a whole
/// cluster would execute far fewer requests in the same time.
struct Ledgers {
    cluster: Cluster,
    machine: Machine,
    seed: u64,
    /// How many transactions [`Self::signed`] has made.
    signed: u64,
}

impl Ledgers {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new(&Setup::of(4), Network::Manual(VecDeque::new()), seed);
        let machine = Machine::genesis(&cluster.genesis, program()).expect("a legal genesis");
        cluster.start(ONE);
        Self { cluster, machine, seed, signed: 0 }
    }

    /// Executes a block, and checks that the model agrees.
    fn block(&mut self, transactions: Vec<SignedTransaction>) -> Vec<TransactionResult> {
        let Self { cluster, machine, seed, .. } = self;
        let now = Duration::from_micros(cluster.now());
        let time = LedgerTime(EPOCH_MS + cluster.now() / 1_000);
        for signed in &transactions {
            cluster.checkers.submitted(signed, now);
        }
        let batch = Arc::new(HashedBatch::new(Arc::new(Batch { time, transactions })));
        let block = machine.execute(machine.height().next(), Some(batch));
        cluster.checkers.executed(ONE, &block, &machine.state(), now);
        let violations = &cluster.checkers.violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:#?}");
        block.results.clone()
    }

    /// The operator's next transaction.
    fn signed(&mut self, app: &str, payload: Vec<u8>) -> SignedTransaction {
        self.signed += 1;
        self.cluster.signed_with(&self.cluster.operator_key(), (1, self.signed - 1), (app, payload))
    }

    fn raise(&mut self) -> SignedTransaction {
        self.signed(governance::APP, self.cluster.raise().expect("a replica runs").to_payload())
    }

    fn raise_to(&mut self, version: u32) {
        for _ in self.cluster.rules_version()..version {
            let raise = self.raise();
            self.block(vec![raise]);
        }
        assert_eq!(self.cluster.rules_version(), version);
    }
}

/// Executes random requests on both ledgers, and returns their results.
fn random_results(seed: u64, rules: u32) -> Vec<TransactionResult> {
    let mut ledgers = Ledgers::new(seed);
    let mut clients = Clients::new(Workload { leases: 300, ..Draw::of(1).workload });
    let mut council = Council::new(&ledgers.cluster, &mut clients, 1_000, 8_000);
    if rules >= ROLES_RULES {
        council.change_roles(rules, &mut clients);
    }
    let mut results = Vec::new();
    for _ in 0..120 {
        let cluster = &mut ledgers.cluster;
        if cluster.rules_version() == council.rules {
            // Advance the virtual clock. Stop the replica first, so that the simulator has no
            // events to process meanwhile. The jump must stay well below a day: the ledger
            // drops a session after an idle day, but the model does not.
            cluster.crash(ONE);
            let minutes = cluster.random.pick(&[0, 0, 0, 0, 1, 5, 61]);
            cluster.run_for(Duration::from_secs(60 * minutes));
        }
        for _ in 0..cluster.random.between(1, 6) {
            council.act(cluster, &mut clients);
        }
        results.extend(ledgers.block(clients.take_all()));
    }
    results
}

/// The reason, operation and output of a failure.
fn failure(result: &TransactionResult) -> Option<(FailReason, u32, &[u8])> {
    let TransactionResult::Failed { reason, operation, output } = result else { return None };
    Some((*reason, *operation, output))
}

#[test]
fn s11_the_ledger_and_its_model_agree_on_who_may_do_what() {
    let results: Vec<_> = (0..60).flat_map(|seed| random_results(seed, RULES)).collect();
    let refused = results.iter().filter_map(failure).count();
    let void = results.iter().filter(|result| !result.is_outcome()).count();
    let counts = [results.len() - refused - void, refused, void];
    assert!(counts.iter().all(|count| *count > 1_000), "committed, refused and void: {counts:?}");
}

/// Hours pass here, so budgets drain and replaced keys end, which seeds are too short for.
#[test]
fn s11_the_ledger_and_its_model_agree_on_roles_and_budgets() {
    let results: Vec<_> = (0..40).flat_map(|seed| random_results(seed, ROLES_RULES)).collect();
    let failures = || results.iter().filter_map(failure);
    let codes: BTreeSet<&[u8]> = failures().map(|(.., output)| output).collect();
    // These rules know no upgrade of an application.
    let is_possible = |refusal: &RoleRefusal| *refusal != RoleRefusal::NoUpgrade;
    for refusal in (0..=u8::MAX).filter_map(RoleRefusal::from_code).filter(is_possible) {
        assert!(codes.contains(&[refusal.code()][..]), "no change was refused with {refusal:?}");
    }
    for reason in [FailReason::Application, FailReason::LimitExceeded] {
        let count = failures().filter(|(found, _, output)| *found == reason && *output == [0; 4]).count();
        assert!(count > 50, "{count} transactions for kv failed with {reason:?}");
    }
}

#[test]
fn s11_the_ledger_and_its_model_agree_on_contracts() {
    use quorate_types::contracts::ContractRefusal::{self, TooManyChecks, TooManyContracts};
    let results: Vec<_> = (0..30).flat_map(|seed| random_results(seed, CONTRACT_RULES)).collect();
    let codes: BTreeSet<&[u8]> = results.iter().filter_map(failure).map(|(.., output)| output).collect();
    let refusals = (0..=u8::MAX).filter_map(ContractRefusal::from_code);
    for refusal in refusals.filter(|refusal| ![TooManyChecks, TooManyContracts].contains(refusal)) {
        assert!(codes.contains(&[refusal.code()][..]), "no change was refused with {refusal:?}");
    }
}

#[test]
fn s11_the_ledger_and_its_model_agree_on_trades() {
    let results: Vec<_> = (0..8).flat_map(|seed| random_results(seed, TRADE_RULES)).collect();
    let outputs: BTreeSet<&[u8]> = results.iter().filter_map(failure).map(|(.., output)| output).collect();
    for why in [
        "escrow: else",
        "escrow: used",
        "none: the ledger has no such contract",
        "count: the contract takes no messages",
    ] {
        assert!(outputs.contains(why.as_bytes()), "no call failed with {why}");
    }
}

#[test]
fn a12_roles_begin_in_the_block_after_the_raise() {
    let mut ledgers = Ledgers::new(0);
    ledgers.raise_to(ROLES_RULES - 1);
    let change =
        LedgerChange::to_payload(&[LedgerChange::SetBudget { role: DEFAULT.to_owned(), budget: Budget(1) }]);
    let block = vec![ledgers.raise(), ledgers.signed(governance::APP, change.clone())];
    assert_eq!(failure(&ledgers.block(block)[1]), Some((FailReason::Malformed, 0, &[][..])));
    let again = ledgers.signed(governance::APP, change);
    assert_eq!(ledgers.block(vec![again]), [TransactionResult::Committed { output: Vec::new() }]);
}

#[test]
fn a17_the_ledger_and_its_model_agree_on_the_limit_of_expire() {
    let put = |key: &[u8], bytes| Operation::Put { key: key.to_vec(), value: vec![7; bytes] };
    let expire = |key: &[u8], times| vec![Operation::Expire { key: key.to_vec(), lasts_ms: 60_000 }; times];
    let mut ledgers = Ledgers::new(0);
    let mut failed_operations = |version, transactions: &[Vec<Operation>]| {
        ledgers.raise_to(version);
        let sign =
            |operations: &Vec<_>| ledgers.signed(operation::APP, Operations(operations.clone()).to_payload());
        let block = transactions.iter().map(sign).collect();
        let results = ledgers.block(block);
        results.iter().map(|result| failure(result).map(|(_, operation, _)| operation)).collect::<Vec<_>>()
    };
    failed_operations(3, &[vec![put(b"large", 128 << 10), put(b"small", 6 << 10)]]);
    let lost = Operation::Guard { name: Vec::new(), fence: 0 };
    let block = [
        [expire(b"large", 500), vec![lost]].concat(),
        expire(b"large", 13),
        expire(b"small", 1),
        expire(b"small", 2),
    ];
    assert_eq!(failed_operations(3, &block), [Some(500), None, None, None]);
    // The 64 MiB hold 512 large values. The second time shows that each block begins anew.
    for _ in 0..2 {
        assert_eq!(failed_operations(4, &block), [Some(500), Some(12), None, Some(1)]);
    }
}
