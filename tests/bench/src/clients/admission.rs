//! Measures how long it takes to check whether a transaction is admissible. Gateways make this
//! check, and replicas make it again when they execute a block.

use super::signer;
use quorate_crypto::{
    Cache, Ed25519Verifier, HashedBatch, HashedTransaction, Signer, genesis_ledger_id, verify_all, verify_one,
};
use quorate_ledger::{Admission, AdmissionControl, Machine, built_in_applications};
use quorate_types::{
    Batch, Genesis, GenesisMember, LedgerTime, Members, NamedKey, Number, Operation, Operations, SessionId,
    SignedTransaction, Transaction, Wall, operation,
};
use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

const CREATED: u64 = 1_000_000;
/// How many times a measurement repeats its work. The first count is for work that verifies
/// signatures. The second count is for the much faster work without signature checks.
const REPEATS: [usize; 2] = [1, 25];

/// The setup for the measurement: a ledger with registered clients. Some or all of these clients
/// have signed one transaction each.
pub(super) struct Admitting {
    machine: Machine,
    gateway: AdmissionControl,
    members: Members,
    transactions: Vec<SignedTransaction>,
    /// A block of expired transactions. A replica checks expired transactions but does not apply
    /// them, so executing this block measures only the checks.
    block: Arc<HashedBatch>,
}

impl Admitting {
    /// The first `senders` clients send transactions. The others are only registered.
    pub(super) fn with(clients: &[NamedKey], senders: usize) -> Self {
        let member = |id: usize| {
            let key = |which: usize| signer(usize::MAX - 2 * id - which).public_key();
            GenesisMember::new(format!("r{id}"), key(0), key(1))
        };
        let genesis =
            Genesis::new("bench", LedgerTime(CREATED), (0..4).map(member).collect()).with_first_rules();
        let genesis = Genesis { clients: clients.to_vec(), ..genesis };
        let ledger = genesis_ledger_id(&genesis);
        let sign = |number: usize| {
            let signer = signer(number);
            let put = Operation::Put { key: b"bench".to_vec(), value: vec![7; 128] };
            let transaction = Transaction {
                ledger,
                sender: signer.public_key(),
                session: SessionId::new(0),
                number: Number::new(0),
                valid_until: LedgerTime(CREATED + 1_000),
                app: operation::APP.to_owned(),
                payload: Operations(vec![put]).to_payload(),
            };
            let signature = signer.sign(&transaction.signed_bytes());
            SignedTransaction { transaction, signature }
        };
        let transactions: Vec<SignedTransaction> = (0..senders).map(sign).collect();
        let batch = Batch { time: LedgerTime(CREATED + 1_001), transactions: transactions.clone() };
        let machine = Machine::genesis(&genesis, built_in_applications()).expect("a legal genesis");
        let gateway = machine.state().admission_control();
        Self {
            gateway,
            members: genesis.members_of_epoch_0(ledger).expect("a legal genesis"),
            block: Arc::new(HashedBatch::new(Arc::new(batch))),
            machine,
            transactions,
        }
    }

    /// Returns the microseconds per transaction for three tasks:
    /// - admission at a gateway;
    /// - the same admission without the signature check;
    /// - a replica's checks when it executes all the transactions as one block.
    ///
    /// # Panics
    /// If a gateway refuses a transaction.
    pub(super) fn measure(&mut self) -> [f64; 3] {
        let cache = Cache::new(0);
        let admit = |transaction: &Transaction| {
            let admission = self.gateway.check(black_box(transaction), Wall(CREATED));
            assert!(admission == Admission::Ok && !self.gateway.needs_later_rules(transaction));
        };
        let with_signature = self.microseconds(REPEATS[0], || {
            for signed in &self.transactions {
                let hashed = HashedTransaction::new(signed.clone());
                let verified = verify_one(&self.members, &Ed25519Verifier, &cache, hashed);
                let verified = verified.expect("it is signed");
                admit(&verified.signed().transaction);
            }
        });
        let alone = self.microseconds(REPEATS[1], || {
            self.transactions.iter().for_each(|signed| admit(&signed.transaction));
        });
        let mut machine_time = 0.0;
        for _ in 0..REPEATS[0] {
            let (seq, block) = (self.machine.height().next(), self.block.clone());
            let transactions = self.transactions.clone();
            let start = Instant::now();
            let verified = verify_all(&self.members, &Ed25519Verifier, &cache, transactions);
            assert!(verified.iter().all(Result::is_ok), "all are signed");
            black_box(self.machine.execute(seq, Some(block)));
            machine_time += start.elapsed().as_secs_f64();
        }
        let in_block = 1e6 * machine_time / (REPEATS[0] * self.transactions.len()) as f64;
        [with_signature, alone, in_block]
    }

    fn microseconds(&self, repeats: usize, work: impl Fn()) -> f64 {
        let start = Instant::now();
        (0..repeats).for_each(|_| work());
        1e6 * start.elapsed().as_secs_f64() / (repeats * self.transactions.len()) as f64
    }
}
