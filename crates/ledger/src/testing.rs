//! Ledgers, transactions and batches for the tests of this crate.

use crate::apps::built_in_applications;
use crate::machine::Machine;
use crate::{Application, ExecutedBlock, Program, Snapshot};
use quorate_crypto::{Claim, HashedBatch, Verifier, genesis_ledger_id, sha256};
use quorate_state::testing::MemoryLog;
use quorate_state::tree::TreeSizes;
use quorate_types::{
    Approval, Batch, Declaration, Genesis, GenesisMember, LedgerTime, NamedKey, Number, Operation,
    OperationOutput, Operations, Parameters, PublicKey, Raise, RaiseTarget, SessionId, Signature,
    SignedTransaction, StoreId, Transaction, TransactionResult, governance, operation, raise,
};
use std::sync::Arc;

/// The time of block 0.
pub(crate) const CREATED: u64 = 1_000_000;
/// The `max_validity_ms` of the test genesis.
pub(crate) const VALIDITY: u64 = 1_000;
/// The `evict_after_ms` of the test genesis.
pub(crate) const EVICT: u64 = 2_500;
/// The `session_window` of the test genesis.
pub(crate) const WINDOW: u64 = 16;

/// A made-up key. Execution does not verify transaction signatures, so the key need not be valid.
pub(crate) fn key(id: u8) -> PublicKey {
    PublicKey([id; 32])
}

/// A made-up signature, which [`TestVerifier`] accepts.
pub(crate) fn sign(key: &PublicKey, message: &[u8]) -> Signature {
    let half = sha256(&[&key.0[..], message].concat()).0;
    Signature([half, half].concat().try_into().expect("64 bytes"))
}

/// Accepts the signatures that [`sign`] makes.
pub(crate) struct TestVerifier;

impl Verifier for TestVerifier {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        claims.iter().map(|claim| claim.signature == sign(&claim.key, &claim.message)).collect()
    }

    /// Accepts every key that [`key`] makes, except `key(0)`.
    fn accepts_key(&self, key: &PublicKey) -> bool {
        key.0 != [0; 32]
    }
}

/// A program whose only application is `application`.
pub(crate) fn program_of(application: impl Application + 'static) -> Program {
    let applications: Vec<Arc<dyn Application>> = vec![Arc::new(application)];
    applications.into()
}

/// A genesis with four members, clients 1 to 9 and operator 10. Each client may have three
/// sessions.
pub(crate) fn genesis() -> Genesis {
    let member = |id: u8| GenesisMember::new(format!("r{id}"), key(100 + id), key(200 + id));
    let named = |id: u8| NamedKey { name: format!("c{id}"), key: key(id) };
    Genesis {
        parameters: Parameters {
            max_validity_ms: VALIDITY,
            evict_after_ms: EVICT,
            tick_ms: 500,
            session_window: 16,
            sessions_per_client: 3,
            ..Parameters::default()
        },
        clients: (1..10).map(named).collect(),
        operators: vec![named(10)],
        ..Genesis::new("test", LedgerTime(CREATED), (0..4).map(member).collect()).with_first_rules()
    }
}

pub(crate) struct Ledger {
    pub(crate) genesis: Genesis,
    pub(crate) machine: Machine,
}

/// Sender, session and number of a transaction.
pub(crate) type Nonce = (u8, u64, u64);

impl Ledger {
    pub(crate) fn new() -> Self {
        Self::of(genesis(), built_in_applications())
    }

    pub(crate) fn of(genesis: Genesis, program: impl Into<Program>) -> Self {
        let program = Program { verifier: Arc::new(TestVerifier), ..program.into() };
        let machine = Machine::genesis(&genesis, program).expect("the test genesis is legal");
        Self { genesis, machine }
    }

    /// A ledger that writes its state to `log`, and has a checkpoint every eight blocks.
    pub(crate) fn in_log(log: &MemoryLog) -> Self {
        let mut genesis = genesis();
        genesis.parameters.checkpoint_every = 8;
        let program = Program { verifier: Arc::new(TestVerifier), ..built_in_applications().into() };
        let machine = Machine::genesis_in(&genesis, program, &log.tree(TreeSizes::TINY));
        Self { genesis, machine: machine.expect("the test genesis is legal") }
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        self.machine.state().snapshot()
    }

    /// A valid request to switch `application` to the given version of its rules. Enough operators
    /// have approved the request, and every member has signed a declaration that it is ready.
    pub(crate) fn raise_to(&self, application: &str, version: u32) -> Raise {
        let until = LedgerTime(self.time() + VALIDITY);
        let target = RaiseTarget { application: application.to_owned(), version, until };
        let (ledger, epoch) = (genesis_ledger_id(&self.genesis), self.machine.epoch());
        let operators = self.genesis.operators.iter().take(usize::from(self.genesis.approvals));
        let approvals = operators.map(|operator| Approval {
            key: operator.key,
            signature: sign(&operator.key, &target.approved_bytes(&ledger)),
        });
        let members = self.machine.members(epoch).expect("it has members");
        let declarations = members.iter().map(|(_, member)| {
            let (vote, store) = (member.vote, member.store.unwrap_or(StoreId([9; 16])));
            let signature = sign(&vote, &target.declared_bytes(&ledger, epoch, (&vote, &store)));
            Declaration { vote, store, signature }
        });
        Raise { approvals: approvals.collect(), declarations: declarations.collect(), target }
    }

    /// Executes `asked`, a request to raise the version of the rules, in a block of its own. Client
    /// 9 sends the request, with the transaction number `number`.
    pub(crate) fn ask_to_raise(&mut self, number: u64, asked: &Raise) -> TransactionResult {
        let mut signed = self.transaction((9, 0, number), vec![]);
        signed.transaction.app = governance::APP.to_owned();
        signed.transaction.payload = asked.to_payload();
        self.block(self.time(), vec![signed]).results[0].clone()
    }

    /// A ledger that follows version 2 of the rules.
    pub(crate) fn with_rules_2(genesis: Genesis) -> Self {
        let mut ledger = Self::of(genesis, built_in_applications());
        let raised = ledger.ask_to_raise(0, &ledger.raise_to(raise::LEDGER, 2));
        assert_eq!(raised, TransactionResult::Committed { output: vec![] });
        ledger
    }

    pub(crate) fn time(&self) -> u64 {
        self.machine.state().time().0
    }

    /// A transaction that stays valid for half of [`VALIDITY`], counted from the current ledger
    /// time.
    pub(crate) fn transaction(&self, place: Nonce, operations: Vec<Operation>) -> SignedTransaction {
        self.valid_until(place, self.time() + VALIDITY / 2, operations)
    }

    pub(crate) fn valid_until(
        &self,
        (sender, session, number): Nonce,
        valid_until: u64,
        operations: Vec<Operation>,
    ) -> SignedTransaction {
        let transaction = Transaction {
            ledger: genesis_ledger_id(&self.genesis),
            sender: key(sender),
            session: SessionId::new(session),
            number: Number::new(number),
            valid_until: LedgerTime(valid_until),
            app: operation::APP.to_owned(),
            payload: Operations(operations).to_payload(),
        };
        SignedTransaction { transaction, signature: Signature([sender; 64]) }
    }

    /// Executes the next block.
    pub(crate) fn block(&mut self, time: u64, transactions: Vec<SignedTransaction>) -> Arc<ExecutedBlock> {
        let batch = batch(time, transactions);
        self.machine.execute(self.machine.height().next(), Some(batch))
    }

    /// Executes one transaction in a block of its own, without advancing ledger time. Returns the
    /// transaction's result.
    pub(crate) fn run(&mut self, place: Nonce, operations: Vec<Operation>) -> TransactionResult {
        let transaction = self.transaction(place, operations);
        self.block(self.time(), vec![transaction]).results[0].clone()
    }
}

pub(crate) fn batch(time: u64, transactions: Vec<SignedTransaction>) -> Arc<HashedBatch> {
    Arc::new(HashedBatch::new(Arc::new(Batch { time: LedgerTime(time), transactions })))
}

pub(crate) fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: key.into(), value: value.into() }
}

pub(crate) fn get(key: &str) -> Operation {
    Operation::Get { key: key.into() }
}

pub(crate) fn append(topic: &str, entry: &str) -> Operation {
    Operation::Append { topic: topic.into(), entry: entry.into() }
}

/// The outputs of a committed transaction.
pub(crate) fn outputs(result: &TransactionResult) -> Vec<OperationOutput> {
    match result {
        TransactionResult::Committed { output } => OperationOutput::list_from_bytes(output).expect("outputs"),
        other => panic!("not committed: {other:?}"),
    }
}
