//! The space that the state takes while blocks rewrite it between two checkpoints.

use super::*;
use quorate_crypto::{HashedBatch, genesis_ledger_id};
use quorate_ledger::{Machine, built_in_applications};
use quorate_types::{
    Batch, Genesis, GenesisMember, LedgerTime, Number, Operation, Operations, PublicKey, RegistryMode,
    SessionId, Signature, SignedTransaction, Transaction, TransactionResult,
};
use std::os::unix::fs::MetadataExt;

const VALUES: u8 = 20;
const VALUE_BYTES: usize = 20_000;

struct Renewals {
    genesis: Genesis,
    machine: Machine,
}

impl Renewals {
    fn on(store: &StateStore) -> Self {
        let member = |id: u8| GenesisMember::new(format!("r{id}"), PublicKey([id; 32]), PublicKey([!id; 32]));
        let genesis =
            Genesis::new("test", LedgerTime(1_000), (1..5).map(member).collect()).with_first_rules();
        let genesis = Genesis { registry: RegistryMode::Open, ..genesis };
        let machine = Machine::genesis_in(&genesis, built_in_applications(), store.empty_tree()).unwrap();
        let mut ledger = Self { genesis, machine };
        ledger.run((0..VALUES).map(|key| Operation::Put { key: vec![key], value: vec![key; VALUE_BYTES] }));
        ledger
    }

    fn run(&mut self, operations: impl Iterator<Item = Operation>) {
        let height = self.machine.height();
        let transaction = Transaction {
            ledger: genesis_ledger_id(&self.genesis),
            sender: PublicKey([9; 32]),
            session: SessionId::new(0),
            number: Number::new(height.get()),
            valid_until: LedgerTime(9_000),
            app: "kv".to_owned(),
            payload: Operations(operations.collect()).to_payload(),
        };
        let transactions = vec![SignedTransaction { transaction, signature: Signature([0; 64]) }];
        let batch = Arc::new(Batch { time: LedgerTime(1_000 + height.get()), transactions });
        let block = self.machine.execute(height.next(), Some(Arc::new(HashedBatch::new(batch))));
        assert!(matches!(block.results[0], TransactionResult::Committed { .. }));
    }

    /// Renews the values from `first` on. The others stay in use, wherever their pages are.
    fn renew(&mut self, first: u8) {
        self.run((first..VALUES).map(|key| Operation::Expire { key: vec![key], lasts_ms: 100_000 }));
    }

    fn commit(&mut self, store: &StateStore) -> Digest {
        let state = self.machine.take_checkpoint(self.machine.height()).unwrap().unwrap();
        assert!(store.commit(state, None, Seq::ZERO).unwrap());
        self.machine.state().root()
    }
}

#[test]
fn renewals_between_checkpoints_do_not_fill_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let open = || StateStore::open(Arc::new(RealDisk::open(folder.path()).unwrap()), LEDGER, TreeSizes::TINY);
    let used = || -> u64 {
        let files = std::fs::read_dir(folder.path()).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum()
    };
    let store = open().unwrap();
    let mut ledger = Renewals::on(&store);
    let mut root = ledger.commit(&store);
    ledger.renew(0);
    let early = ledger.machine.state().snapshot();
    for round in 1..=120 {
        ledger.renew(round % 40 / 5);
        if round % 40 == 0 {
            root = ledger.commit(&store);
        }
        assert!(used() < 7 * early.tree.bytes(), "{} bytes in round {round}", used());
    }
    early.tree.verify().unwrap();
    let reopened = tree_of(&open().unwrap());
    assert_eq!(reopened.verify().map(|()| reopened.root()).unwrap(), root);
}

#[test]
fn a_power_cut_after_files_were_released_leaves_the_last_checkpoint() {
    let disk = SimulatedDisk::new();
    let store = open(&disk).unwrap();
    let mut ledger = Renewals::on(&store);
    let mut root = ledger.commit(&store);
    for round in 1..=14 {
        ledger.renew(2 + round % 6);
        if round % 6 == 0 {
            root = ledger.commit(&store);
        }
        for cut in CUTS {
            let found = tree_of(&open(&after_cut(&disk, cut)).unwrap());
            assert_eq!(found.verify().map(|()| found.root()).unwrap(), root, "round {round}");
        }
    }
}
