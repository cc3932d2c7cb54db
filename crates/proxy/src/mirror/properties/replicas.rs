//! Two real machines that execute the same blocks. One keeps its state in memory. The other reads
//! it from disk, and begins each block with an empty cache.

use std::sync::Arc;

use quorate_crypto::{Claim, HashedBatch, Verifier, genesis_ledger_id, transaction_id};
use quorate_ledger::{Machine, Program, StoredState, built_in_applications};
use quorate_state::testing::{MemoryLog, all_leaves};
use quorate_state::tree::TreeSizes;
use quorate_types::roles::{DEFAULT, Grant, LedgerChange};
use quorate_types::{
    Approval, Batch, Declaration, Genesis, GenesisMember, LedgerTime, NamedKey, Number, PublicKey, Raise,
    RaiseTarget, SessionId, Signature, SignedTransaction, StoreId, Transaction, TransactionResult, coord,
    governance, raise,
};

use crate::mirror::fixture::Committed;

/// The clients are numbered from 0.
pub(super) const CLIENTS: u8 = 3;
const OPERATOR: u8 = CLIENTS;
const NOW: LedgerTime = LedgerTime(1_000_000);
const UNTIL: LedgerTime = LedgerTime(NOW.0 + 1_000);
const SIGNATURE: Signature = Signature([0; 64]);

struct AcceptsAll;

impl Verifier for AcceptsAll {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        vec![true; claims.len()]
    }

    fn accepts_key(&self, _: &PublicKey) -> bool {
        true
    }
}

fn program() -> Program {
    Program { verifier: Arc::new(AcceptsAll), ..built_in_applications().into() }
}

fn key(id: u8) -> PublicKey {
    PublicKey([id + 1; 32])
}

pub(super) struct Replicas {
    genesis: Genesis,
    in_memory: Machine,
    on_disk: Machine,
    log: MemoryLog,
    numbers: [u64; OPERATOR as usize + 1],
    /// The leaves of `coord` in order, with the head.
    pub(super) leaves: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Replicas {
    /// A ledger with version 5 of the rules and `coord`, in which each client has only its `grants`.
    pub(super) fn new(grants: &[Vec<Grant>]) -> Self {
        let member = |id: u8| GenesisMember::new(format!("r{id}"), key(100 + id), key(200 + id));
        let named = |id: u8| NamedKey { name: format!("c{id}"), key: key(id) };
        let genesis = Genesis {
            clients: (0..CLIENTS).map(named).collect(),
            operators: vec![named(OPERATOR)],
            ..Genesis::new("test", NOW, (0..4).map(member).collect()).with_first_rules()
        };
        let log = MemoryLog::default();
        let mut replicas = Self {
            in_memory: Machine::genesis(&genesis, program()).unwrap(),
            on_disk: Machine::genesis_in(&genesis, program(), &log.tree(TreeSizes::TINY)).unwrap(),
            genesis,
            log,
            numbers: Default::default(),
            leaves: Vec::new(),
        };
        for version in 2..=5 {
            let declare =
                |id: u8| Declaration { vote: key(100 + id), store: StoreId([9; 16]), signature: SIGNATURE };
            let raise = Raise {
                target: RaiseTarget { application: raise::LEDGER.to_owned(), version, until: UNTIL },
                approvals: vec![Approval { key: key(OPERATOR), signature: SIGNATURE }],
                declarations: (0..4).map(declare).collect(),
            };
            replicas.commit(governance::APP, vec![(OPERATOR, raise.to_payload())]);
        }
        let mut changes = vec![
            LedgerChange::AddApplication(coord::APP.to_owned()),
            LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING },
        ];
        for (client, grants) in (0..).zip(grants) {
            let role = || format!("role{client}");
            changes
                .extend(grants.iter().cloned().map(|grant| LedgerChange::AddGrant { role: role(), grant }));
            changes.push(LedgerChange::GiveRole { role: role(), client: key(client) });
        }
        replicas.commit(governance::APP, vec![(OPERATOR, LedgerChange::to_payload(&changes))]);
        replicas
    }

    /// Executes one block of payloads, each with its sender. All must commit.
    pub(super) fn commit(&mut self, app: &str, payloads: Vec<(u8, Vec<u8>)>) -> Vec<Committed> {
        let sign = |(sender, payload)| {
            let number = &mut self.numbers[usize::from(sender)];
            let transaction = Transaction {
                ledger: genesis_ledger_id(&self.genesis),
                sender: key(sender),
                session: SessionId::new(0),
                number: Number::new(std::mem::replace(number, *number + 1)),
                valid_until: UNTIL,
                app: app.to_owned(),
                payload,
            };
            SignedTransaction { transaction, signature: SIGNATURE }
        };
        let batch = Arc::new(Batch { time: NOW, transactions: payloads.into_iter().map(sign).collect() });
        let (height, hashed) = (self.in_memory.height().next(), Arc::new(HashedBatch::new(batch.clone())));
        let block = self.in_memory.execute(height, Some(hashed.clone()));
        assert_eq!(self.on_disk.execute(height, Some(hashed)).header, block.header);

        let stored = self.on_disk.take_checkpoint(height).unwrap().unwrap();
        let namespace = quorate_types::state::namespace(coord::APP);
        let own = |(key, value): (Vec<u8>, _)| Some((key.strip_prefix(&namespace[..])?.to_vec(), value));
        self.leaves = all_leaves(&stored.tree).into_iter().filter_map(own).collect();
        let cold = StoredState { tree: self.log.reopen(&stored.tree, TreeSizes::TINY), ..stored };
        self.on_disk = Machine::restore(&self.genesis, program(), cold, &block.header).unwrap();

        let committed = |(signed, result): (&SignedTransaction, &TransactionResult)| {
            let TransactionResult::Committed { output } = result else { panic!("{signed:?}: {result:?}") };
            let (id, payload) = (transaction_id(&signed.transaction), signed.transaction.payload.clone());
            Committed { id, payload, output: output.clone() }
        };
        batch.transactions.iter().zip(&block.results).map(committed).collect()
    }
}
