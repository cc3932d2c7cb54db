//! F5: a client can obtain a proof that its transaction will never execute. These tests check that
//! the transaction indeed never executes, even after the ledger has discarded old data.

use quorate_crypto::{HashedBatch, genesis_ledger_id, transaction_id};
use quorate_ledger::{Machine, built_in_applications};
use quorate_proof::{Expiry, never_commits};
use quorate_simulator::Random;
use quorate_types::{
    Batch, Genesis, GenesisMember, LedgerTime, NamedKey, Number, Operations, Parameters, PublicKey,
    SessionId, Signature, SignedTransaction, Transaction, TransactionId, operation,
};
use std::collections::BTreeSet;
use std::sync::Arc;

const VALIDITY_MS: u64 = 1_000;

/// A genesis whose ledger drops idle sessions after the shortest time that the rules allow.
fn forgetful() -> Genesis {
    let key = |id: u8| PublicKey([id; 32]);
    let member = |id: u8| GenesisMember::new(format!("r{id}"), key(100 + id), key(200 + id));
    Genesis {
        parameters: Parameters {
            max_validity_ms: VALIDITY_MS,
            evict_after_ms: 2 * VALIDITY_MS + 500,
            tick_ms: 500,
            session_window: 16,
            ..Parameters::default()
        },
        clients: vec![NamedKey { name: "c".to_owned(), key: key(1) }],
        operators: vec![NamedKey { name: "o".to_owned(), key: key(2) }],
        ..Genesis::new("forgetful", LedgerTime(10_000), (0..4).map(member).collect()).with_first_rules()
    }
}

/// A random history of transactions. Some transactions share a session and number. Any transaction
/// may arrive early, late, more than once, or after the ledger has dropped its session.
struct History {
    machine: Machine,
    parameters: Parameters,
    random: Random,
    pool: Vec<Transaction>,
    executed: BTreeSet<TransactionId>,
    /// Transactions that provably can never execute.
    ruled_out: BTreeSet<TransactionId>,
    /// How many transactions were ruled out because they expired, and how many because a rival
    /// executed. A rival is another transaction with the same number.
    proofs: (usize, usize),
}

impl History {
    fn new(seed: u64) -> Self {
        let (genesis, mut random) = (forgetful(), Random::new(seed));
        let pool = (0..24).map(|_| Transaction {
            ledger: genesis_ledger_id(&genesis),
            sender: genesis.clients[0].key,
            session: SessionId::new(random.below(2)),
            number: Number::new(random.below(3)),
            valid_until: LedgerTime(10_000 + random.below(9_000)),
            app: operation::APP.to_owned(),
            payload: Operations::default().to_payload(),
        });
        Self {
            pool: pool.collect(),
            machine: Machine::genesis(&genesis, built_in_applications()).expect("a legal genesis"),
            parameters: genesis.parameters,
            random,
            executed: BTreeSet::new(),
            ruled_out: BTreeSet::new(),
            proofs: (0, 0),
        }
    }

    fn block(&mut self) {
        let time = LedgerTime(self.machine.state().time().0 + self.random.below(700));
        let count = self.random.below(4);
        let chosen: Vec<SignedTransaction> = (0..count)
            .map(|_| self.pool[self.random.index(self.pool.len())].clone())
            .map(|transaction| SignedTransaction { transaction, signature: Signature([0; 64]) })
            .collect();
        let batch = HashedBatch::new(Arc::new(Batch { time, transactions: chosen }));
        let block = self.machine.execute(self.machine.height().next(), Some(Arc::new(batch)));
        for (id, signed, result) in block.transactions() {
            if result.is_outcome() {
                assert!(
                    !self.ruled_out.contains(&id),
                    "{id} was executed, although a proof had ruled this out"
                );
                assert!(self.executed.insert(id), "{id} was executed twice");
                self.rule_out_rivals(&signed.transaction, time);
            }
        }
        self.rule_out_expired(time);
    }

    /// Call this after the transaction `done` has executed. Looks for other transactions with the
    /// same session and number, and adds those that can now never execute to `ruled_out`.
    fn rule_out_rivals(&mut self, done: &Transaction, time: LedgerTime) {
        let place = |transaction: &Transaction| (transaction.session, transaction.number);
        for rival in &self.pool {
            if rival != done
                && place(rival) == place(done)
                && self.parameters.excludes(rival.valid_until, time)
            {
                let id = transaction_id(rival);
                assert!(!self.executed.contains(&id), "{id} counts as superseded, but was executed");
                self.ruled_out.insert(id);
                self.proofs.1 += 1;
            }
        }
    }

    fn rule_out_expired(&mut self, time: LedgerTime) {
        let state = self.machine.state();
        for transaction in &self.pool {
            let leaf =
                state.snapshot().tree.get(&Expiry::key_of(transaction)).unwrap().map(|leaf| leaf.to_vec());
            if never_commits(transaction, (time, leaf.as_deref()), &self.parameters).is_ok() {
                let id = transaction_id(transaction);
                assert!(!self.executed.contains(&id), "{id} counts as expired, but was executed");
                self.ruled_out.insert(id);
                self.proofs.0 += 1;
            }
        }
    }
}

#[test]
pub(crate) fn f5_c3_an_expired_transaction_never_commits() {
    let mut proofs = (0, 0);
    for seed in 0..300 {
        let mut history = History::new(seed);
        for _ in 0..40 {
            history.block();
        }
        proofs = (proofs.0 + history.proofs.0, proofs.1 + history.proofs.1);
    }
    assert!(proofs.0 > 1_000 && proofs.1 > 1_000, "both proofs occur: {proofs:?}");
}
