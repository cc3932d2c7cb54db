use super::*;
use crate::recovery::{RecoveryError, open_blocks, replay, resume};
use crate::state::tests::{copied_to, leaves_of, open};
use crate::steps::{append_executed, install};
use crate::{Handovers, SegmentedLog, SimulatedDisk};
use quorate_crypto::{Claim, Ed25519Signer, HashedBatch, Signer, Verifier, genesis_ledger_id};
use quorate_ledger::{Fetched, StoredState, applications};
use quorate_types::{
    Batch, BlockCertificate, CertificateKind, Epoch, Genesis, GenesisMember, Governance, Header, LedgerTime,
    NamedKey, Number, Ready, ReplicaId, Seq, SessionId, Signature, SignedTransaction, StoreId, Transaction,
    governance,
};
use std::sync::Arc;

/// The last block of epoch 0.
const LAST: u64 = 8;

/// Accepts all signatures.
struct Trusting;

impl Verifier for Trusting {
    fn verify(&self, claims: &[Claim]) -> Vec<bool> {
        vec![true; claims.len()]
    }
}

fn genesis() -> Genesis {
    let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]).public_key();
    let member = |id: u8| GenesisMember::new(format!("node{id}"), key(id), key(100 + id));
    let mut genesis = Genesis::new("epochs", LedgerTime(1), (0..4).map(member).collect()).with_first_rules();
    genesis.clients = vec![NamedKey { name: "client".to_owned(), key: key(50) }];
    (genesis.parameters.checkpoint_every, genesis.parameters.window) = (LAST, 2 * LAST);
    genesis
}

/// A batch that assigns a new data directory to a member. This membership change ends the epoch.
fn change(genesis: &Genesis) -> Arc<HashedBatch> {
    let (vote, store, signature) = (genesis.members[0].vote, StoreId([7; 16]), Signature([0; 64]));
    let ready = Ready { vote, store, height: Seq::ZERO, signature };
    let transaction = Transaction {
        ledger: genesis_ledger_id(genesis),
        sender: genesis.clients[0].key,
        session: SessionId::new(1),
        number: Number::ZERO,
        valid_until: LedgerTime(500),
        app: governance::APP.to_owned(),
        payload: Governance::Recover { ready }.to_payload(),
    };
    let transactions = vec![SignedTransaction { transaction, signature }];
    Arc::new(HashedBatch::new(Arc::new(Batch { time: LedgerTime(1), transactions })))
}

fn checkpoint(header: &Header) -> BlockCertificate {
    BlockCertificate {
        epoch: Epoch::ZERO,
        height: header.height,
        header: header_hash(header),
        kind: CertificateKind::Checkpoint,
        signatures: (0..3).map(|id| (ReplicaId::new(id), Signature([0; 64]))).collect(),
    }
}

/// A running replica's stores, state machine and disks.
struct Replica {
    disk: SimulatedDisk,
    blocks: BlockStore<SimulatedDisk>,
    store: StateStore,
    machine: Machine,
    state_disk: SimulatedDisk,
    /// The state after each block that this process has executed.
    states: Vec<StoredState>,
}

impl Replica {
    /// A replica that has executed `count` blocks.
    fn after(count: u64) -> Self {
        let (genesis, disk) = (genesis(), SimulatedDisk::new());
        let mut blocks = BlockStore::open(disk.clone(), genesis_ledger_id(&genesis)).unwrap();
        let (state_disk, mut states) = (SimulatedDisk::new(), Vec::new());
        let store = open(&state_disk).unwrap();
        let mut machine = Machine::genesis_in(&genesis, applications(), store.empty_tree()).unwrap();
        for height in 1..=count {
            let batch = (height == 2).then(|| change(&genesis));
            append_executed(&mut blocks, &machine.execute(Seq::new(height), batch)).unwrap();
            states.extend(machine.take_checkpoint(Seq::new(height)).unwrap());
        }
        blocks.sync().unwrap();
        Self { disk, blocks, store, machine, state_disk, states }
    }

    /// Stores the state as of block `height`.
    fn store_state(&mut self, height: u64) {
        let state = self.states.iter().find(|state| state.height.get() == height).unwrap();
        self.store.commit(state.clone(), None, Seq::ZERO).unwrap();
    }

    fn header(&self, height: u64) -> Header {
        self.blocks.header(Seq::new(height)).unwrap().unwrap()
    }

    fn take_over(&mut self, records: &[Record]) -> bool {
        take_over(&self.blocks, &self.store, &self.machine, records)
    }

    /// Simulates a restart: recovers a new replica from the disks of `self`.
    fn recovered(&self, records: &[Record]) -> Self {
        let (genesis, disk, state_disk) = (genesis(), self.disk.clone(), self.state_disk.fork());
        let store = open(&state_disk).unwrap();
        let place = (genesis_ledger_id(&genesis), 1 << 20);
        let (mut blocks, _) = open_blocks(|| Ok(disk.clone()), place, &store, (records, Seq::ZERO)).unwrap();
        let local = crate::recovery::local_checkpoint_in(records);
        let machine = replay((&applications().into(), &genesis), &mut blocks, &store, (local, None), None)
            .unwrap()
            .machine;
        Self { disk, blocks, store, machine, state_disk, states: Vec::new() }
    }

    /// Opens the next epoch. Returns the replica's data as text, so that tests can compare two
    /// replicas.
    fn next_epoch(mut self, mut records: Vec<Record>) -> Vec<String> {
        let (genesis, ledger) = (genesis(), genesis_ledger_id(&genesis()));
        let (mut log, _) = SegmentedLog::open(SimulatedDisk::new(), ledger).unwrap();
        let mut handovers = Handovers::new(SimulatedDisk::new(), ledger);
        let stores = (&mut self.blocks, &self.machine);
        let checks = (&Trusting as _, genesis.parameters.window);
        let resumed = resume((&mut log, &mut records), &mut handovers, checks, stores).unwrap();
        assert_eq!(resumed.members.epoch(), Epoch::new(1));
        let state = self.machine.state();
        let (sender, session) = (genesis.clients[0].key, SessionId::new(1));
        assert!(state.session(sender, session).is_some(), "the change must have used a number");
        vec![
            format!("{records:?}"),
            format!("{resumed:?}"),
            format!("{:?}", (state.height(), state.root(), state.header_hash(), state.time())),
            format!("{:?}", state.session(sender, session)),
            format!("{:?}", (self.machine.epoch(), self.machine.pending_work(), self.machine.versions())),
            format!("{:?}", leaves_of(&state.snapshot().tree)),
            format!("{:?}", (self.blocks.first(), self.blocks.tip(), self.blocks.certified())),
        ]
    }
}

#[test]
fn g2_an_epoch_that_takes_over_the_state_begins_like_one_that_recovers_it() {
    for stored in [3, LAST] {
        let mut replica = Replica::after(LAST);
        replica.store_state(stored);
        let records = vec![Record::LocalCheckpoint(checkpoint(&replica.header(LAST)))];
        let recovered = replica.recovered(&records);
        assert!(replica.take_over(&records), "the state after block {stored} is stored");
        assert_eq!(replica.next_epoch(records.clone()), recovered.next_epoch(records));
    }
}

/// An error from opening the next epoch must distinguish a damaged file from a failed sync. The
/// node handles a damaged file by running its recovery. After a failed sync it must exit instead,
/// because the disk itself is failing.
#[test]
fn d3_an_epoch_does_not_begin_again_after_a_failed_sync() {
    let begin = |harm: fn(&SimulatedDisk, &SimulatedDisk)| {
        let mut replica = Replica::after(LAST);
        replica.store_state(LAST);
        let mut records = vec![Record::LocalCheckpoint(checkpoint(&replica.header(LAST)))];
        assert!(replica.take_over(&records));
        let (ledger, log_disk) = (genesis_ledger_id(&genesis()), SimulatedDisk::new());
        let (mut log, _) = SegmentedLog::open(log_disk.clone(), ledger).unwrap();
        let mut handovers = Handovers::new(SimulatedDisk::new(), ledger);
        harm(&replica.disk, &log_disk);
        let stores = (&mut replica.blocks, &replica.machine);
        resume((&mut log, &mut records), &mut handovers, (&Trusting, 2 * LAST), stores).unwrap_err()
    };
    let failed = [begin(|blocks, _| blocks.fail_syncs()), begin(|_, log| log.fail_syncs())];
    assert!(failed.iter().all(|error| !error.is_damage()), "{failed:?}");
    let flipped = begin(|blocks, _| {
        let name = &blocks.list().unwrap()[0];
        blocks.flip(name, blocks.read(name).unwrap().len() - 1, 0);
    });
    let cut = begin(|blocks, _| blocks.clone().truncate(&blocks.list().unwrap()[0], 1).unwrap());
    let damaged = [flipped, cut];
    assert!(damaged.iter().all(|error| matches!(error, RecoveryError::Blocks(_))), "{damaged:?}");
    assert!(damaged.iter().all(RecoveryError::is_damage));
}

/// A lagging replica fetches the epoch's final state from its peers instead of executing the last
/// blocks. It must begin the next epoch with the same data, whether or not it restarts first.
#[test]
fn g2_a_fetched_state_is_taken_over_like_an_executed_one() {
    let mut ahead = Replica::after(LAST);
    ahead.store_state(LAST);
    let (header, state) = (ahead.header(LAST), ahead.store.stored().unwrap().0);
    let certificate = checkpoint(&header);
    let records = vec![Record::LocalCheckpoint(certificate.clone())];
    let mut behind = Replica::after(3);
    let fetched = Fetched { header, certificate, state: copied_to(&behind.store, &state) };
    let replace = |state, proof| behind.store.commit(state, Some(proof), Seq::ZERO).map(drop);
    install(fetched, &mut behind.machine, replace, |begin| begin.apply(&mut behind.blocks)).unwrap();
    let recovered = behind.recovered(&records);
    assert!(behind.take_over(&records));
    assert_eq!(behind.next_epoch(records.clone()), recovered.next_epoch(records));
}

#[test]
fn g2_a_state_that_does_not_end_the_epoch_is_not_taken_over() {
    let fits = |count: u64, certified: &Header| {
        let mut replica = Replica::after(count);
        replica.store_state(1);
        replica.take_over(&[Record::LocalCheckpoint(checkpoint(certified))])
    };
    let replica = Replica::after(LAST);
    let last = replica.header(LAST);
    assert!(fits(LAST, &last));
    assert!(!fits(LAST - 1, &last), "the replica has not executed the last block");
    assert!(!fits(LAST - 1, &replica.header(LAST - 1)), "the epoch goes on after this checkpoint");
    assert!(!fits(LAST + 1, &last), "there is a block of the next epoch");
    let other = Header { time: LedgerTime(2), ..last };
    assert!(!fits(LAST, &other), "K4: the members have computed another header");
    let mut replica = Replica::after(LAST);
    let records = [Record::LocalCheckpoint(checkpoint(&replica.header(LAST)))];
    assert!(replica.take_over(&records), "the machine has the state, even if none is stored");
    replica.store_state(LAST);
    assert!(!replica.take_over(&[]), "the log has no local checkpoint");
    assert!(replica.take_over(&records));
    let later = StoredState { height: Seq::new(LAST + 1), ..replica.store.stored().unwrap().0 };
    replica.store.commit(later, None, Seq::ZERO).unwrap();
    assert!(!replica.take_over(&records), "the stored state is ahead of the machine");
}
