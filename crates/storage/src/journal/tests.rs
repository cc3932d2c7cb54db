use super::*;
use quorate_crypto::{Ed25519Signer, HashedBatch, Signer, genesis_ledger_id};
use quorate_ledger::applications;
use quorate_types::{
    Batch, Genesis, GenesisMember, LedgerTime, Number, Operation, Operations, RegistryMode, SessionId,
    Signature, SignedTransaction, Transaction,
};
use std::collections::BTreeSet;

/// A replica, and the keys that have left its state in each block without a transaction.
struct Replica {
    directory: tempfile::TempDir,
    ledger: LedgerId,
    machine: Machine,
    journal: Journal,
    blocks: Vec<(StoredBlock, BTreeSet<Vec<u8>>)>,
}

impl Replica {
    fn new(table_bytes: usize) -> Self {
        let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]).public_key();
        let mut genesis = Genesis::new(
            "journal",
            LedgerTime(1),
            vec![GenesisMember::new("node0".to_owned(), key(0), key(1))],
        );
        (genesis.registry, genesis.allow_crash_only) = (RegistryMode::Open, true);
        let (directory, ledger) = (tempfile::tempdir().unwrap(), genesis_ledger_id(&genesis));
        let journal = Journal::with_table(directory.path(), ledger, table_bytes);
        Self {
            directory,
            ledger,
            machine: Machine::genesis(&genesis, applications()).unwrap(),
            journal,
            blocks: Vec::new(),
        }
    }

    fn restart(&mut self) {
        self.journal = Journal::open(self.directory.path(), self.ledger);
    }

    fn keys(&self) -> BTreeSet<Vec<u8>> {
        let state = self.machine.state().snapshot();
        (0..4_000).map(name).filter(|key| state.kv_get(key).unwrap().is_some()).collect()
    }

    /// Executes a block, one second after the last, that sets each key with its lifetime in seconds.
    fn block(&mut self, keys: impl IntoIterator<Item = (u64, u64)>) {
        let (height, keys) = (self.machine.height().next(), Vec::from_iter(keys));
        let time = LedgerTime(1_000 * height.get());
        let transactions = (0..).zip(keys.chunks(100)).map(|(number, keys)| {
            let operations = keys.iter().flat_map(|(key, seconds)| {
                let expire = Operation::Expire { key: name(*key), lasts_ms: 1_000 * seconds };
                [Operation::Put { key: name(*key), value: Vec::new() }, expire]
            });
            let transaction = Transaction {
                ledger: self.ledger,
                sender: Ed25519Signer::from_seed(&[9; 32]).public_key(),
                session: SessionId::ZERO,
                number: Number::new(20 * height.get() + number),
                valid_until: time.plus_millis(1_000),
                app: "kv".to_owned(),
                payload: Operations(operations.collect()).to_payload(),
            };
            SignedTransaction { transaction, signature: Signature([0; 64]) }
        });
        let batch = HashedBatch::new(Arc::new(Batch { time, transactions: transactions.collect() }));
        let before = self.keys();
        self.journal.prepare(&self.machine);
        let block = self.machine.execute(height, Some(Arc::new(batch)));
        self.journal.add(&block);
        assert!(
            keys.iter().all(|(key, _)| self
                .machine
                .state()
                .snapshot()
                .kv_get(&name(*key))
                .unwrap()
                .is_some())
        );
        self.blocks.push((
            StoredBlock { block: block.block(), results: block.results.clone() },
            &before - &self.keys(),
        ));
    }

    /// The blocks that the journal lacks. It must be right about all others.
    fn gaps(&self) -> Vec<u64> {
        self.journal.wait_for_table();
        let lacks = |(height, (_, gone)): (u64, &(_, BTreeSet<_>))| {
            let expired = self.journal.expired(height).map(BTreeSet::from_iter);
            assert!(expired.as_ref().is_none_or(|expired| expired == gone), "block {height}");
            expired.is_none().then_some(height)
        };
        (1..).zip(&self.blocks).filter_map(lacks).collect()
    }
}

fn name(key: u64) -> Vec<u8> {
    key.to_string().into()
}

#[test]
fn a_restart_learns_the_lifetimes_from_the_state_however_many_there_are() {
    for count in [10, 1_500] {
        let mut replica = Replica::new(TABLE_BYTES);
        replica.block((0..count).map(|key| (key, 2 + key % 3)));
        replica.journal.sync();
        replica.restart();
        replica.block([(0, 9)]);
        (0..4).for_each(|_| replica.block([]));
        assert_eq!((replica.gaps(), replica.blocks[3].1.len() as u64), (Vec::new(), count / 3));
    }
}

#[test]
fn a_full_table_is_loaded_again_and_lacks_only_a_block_with_more_expiries_than_it_holds() {
    let mut replica = Replica::new(40 * 2 * (2 + quorate_types::effects::Expiries::KEY_OVERHEAD_BYTES));
    replica.block((0..100).map(|key| (key, 20 - key / 5)).chain((100..200).map(|key| (key, 25))));
    (0..28).for_each(|_| replica.block([]));
    assert_eq!(replica.gaps(), [26]);

    // After the first 25 keys the table is not running out, but has only a part of the next 30.
    replica.block((0..55).map(|key| (key, if key < 25 { 2 } else { 3 })));
    (0..4).for_each(|_| replica.block([]));
    assert_eq!(replica.gaps(), [26]);
}

#[test]
fn damage_leaves_a_gap_which_the_blocks_can_fill() {
    let mut replica = Replica::new(TABLE_BYTES);
    for key in 0..12 {
        replica.block([(key, 2)]);
        if key == 7 {
            replica.journal.sync();
            replica.restart();
        }
    }
    let path = replica.directory.path().join("journal/00000000000000000001.expiries");
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    replica.journal.sync();
    replica.restart();
    assert_eq!((replica.gaps(), replica.journal.resumes_after(6, true)), (vec![6, 7, 8], Some(9)));
    assert!(!replica.journal.fill(7, 12, |_| None));
    assert!(
        replica
            .journal
            .fill(7, 12, |height| Some(replica.blocks[usize::try_from(height.get()).unwrap() - 1].0.clone()))
    );
    assert_eq!(replica.gaps(), [0; 0]);
    replica.journal.prune(Seq::new(10));
    assert_eq!(replica.gaps(), Vec::from_iter(1..=8));
}
