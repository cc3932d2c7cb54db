//! The functions that use the most CPU time per transaction, and inputs for measuring each one in
//! isolation.

use quorate_codec::{Caps, decode_message, encode_message};
use quorate_crypto::{
    Cache, Ed25519Signer, Ed25519Verifier, HashedBatch, Signer, Verified, genesis_ledger_id, verify_all,
};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{ExecutedBlock, Machine, built_in_applications};
use quorate_storage::{SimulatedDisk, StateStore};
use quorate_types::{
    Batch, Genesis, GenesisMember, LedgerId, LedgerTime, Members, Message, Number, Operation, Operations,
    PublicKey, RegistryMode, Seq, SessionId, Signature, SignedTransaction, Transaction, operation,
};
use std::sync::Arc;

/// The number of transactions per block. A load of 256 clients produces blocks of about this size.
pub(crate) const BLOCK: usize = 64;
/// The number of client keys. Each key has 16 sessions.
const SIGNERS: u8 = 16;
const CREATED: u64 = 1_000_000;

fn signer(number: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[number; 32])
}

fn genesis() -> Genesis {
    let key = |number: u8| signer(number).public_key();
    let member = |id: u8| GenesisMember::new(format!("r{id}"), key(100 + id), key(200 + id));
    let members = (0..4).map(member).collect();
    Genesis {
        registry: RegistryMode::Open,
        ..Genesis::new("bench", LedgerTime(CREATED), members).with_first_rules()
    }
}

/// Generates transactions that each put a 128-byte value, cycling through the client keys and their
/// sessions.
struct Load {
    genesis: Genesis,
    ledger: LedgerId,
    keys: Vec<PublicKey>,
    made: u64,
}

impl Load {
    fn new() -> Self {
        let keys = (0..SIGNERS).map(|number| signer(number).public_key()).collect();
        let genesis = genesis();
        Self { ledger: genesis_ledger_id(&genesis), genesis, keys, made: 0 }
    }

    /// The next unsigned transaction.
    fn next(&mut self, key: u64) -> Transaction {
        let (sender, session) = (self.made % u64::from(SIGNERS), self.made / u64::from(SIGNERS) % 16);
        let number = self.made / (u64::from(SIGNERS) * 16);
        self.made += 1;
        let put = Operation::Put { key: format!("bench/{key:08}").into_bytes(), value: vec![7; 128] };
        Transaction {
            ledger: self.ledger,
            sender: self.keys[usize::try_from(sender).expect("few")],
            session: SessionId::new(session),
            number: Number::new(number),
            valid_until: LedgerTime(CREATED + 1_000),
            app: operation::APP.to_owned(),
            payload: Operations(vec![put]).to_payload(),
        }
    }

    fn batch(&mut self, mut key: impl FnMut() -> u64) -> Arc<HashedBatch> {
        let unsigned = |transaction| SignedTransaction { transaction, signature: Signature([0; 64]) };
        let transactions = (0..BLOCK).map(|_| unsigned(self.next(key()))).collect();
        Arc::new(HashedBatch::new(Arc::new(Batch { time: LedgerTime(CREATED), transactions })))
    }
}

/// A ledger with many keys, and the blocks to execute on it. The blocks overwrite keys that are
/// scattered across the ledger.
pub(crate) struct Executing {
    machine: Machine,
    blocks: Vec<Arc<HashedBatch>>,
}

impl Executing {
    pub(crate) fn with(keys: u64, blocks: usize) -> Self {
        let mut load = Load::new();
        let mut machine =
            Machine::genesis(&load.genesis, built_in_applications()).expect("the genesis must be valid");
        let mut key = 0;
        while key < keys {
            let batch = load.batch(|| {
                key += 1;
                key
            });
            let seq = machine.height().next();
            machine.execute(seq, Some(batch));
        }
        let mut place = 0;
        let blocks = (0..blocks)
            .map(|_| {
                load.batch(|| {
                    place = (place + 7_919) % keys;
                    place
                })
            })
            .collect();
        Self { machine, blocks }
    }

    /// Executes all blocks. The state is in memory.
    pub(crate) fn run(mut self) -> Self {
        for batch in std::mem::take(&mut self.blocks) {
            let seq = self.machine.height().next();
            self.machine.execute(seq, Some(batch));
        }
        self
    }
}

/// Signed transactions to verify.
pub(crate) struct Verifying {
    members: Members,
    signed: Vec<SignedTransaction>,
}

impl Verifying {
    pub(crate) fn of(transactions: usize) -> Self {
        let mut load = Load::new();
        let signed = (0..transactions)
            .map(|number| {
                let transaction = load.next(number as u64);
                let number = u8::try_from(number % usize::from(SIGNERS)).expect("few");
                let signature = signer(number).sign(&transaction.signed_bytes());
                SignedTransaction { transaction, signature }
            })
            .collect();
        let members = load.genesis.members_of_epoch_0(load.ledger).expect("the genesis must be valid");
        Self { members, signed }
    }

    /// Verifies all signatures with a single call, and returns their number.
    ///
    /// # Panics
    /// If a signature is invalid.
    pub(crate) fn run(&self) -> usize {
        let checked = verify_all(&self.members, &Ed25519Verifier, &Cache::new(1_024), self.signed.clone());
        let checked: Vec<Verified<_>> =
            checked.into_iter().map(|one| one.expect("the signature must be valid")).collect();
        checked.len()
    }
}

/// A message that carries the transactions of a block.
pub(crate) struct Encoding {
    message: Message,
    caps: Caps,
}

impl Encoding {
    pub(crate) fn new() -> Self {
        let mut load = Load::new();
        let members = load.genesis.members_of_epoch_0(load.ledger).expect("the genesis must be valid");
        let caps = Caps::new(&members, &load.genesis.parameters);
        Self { message: Message::Batch(load.batch(|| 1).batch().clone()), caps }
    }

    /// Encodes and decodes the message.
    ///
    /// # Panics
    /// If decoding fails.
    pub(crate) fn run(&self) -> Message {
        decode_message(&encode_message(&self.message), &self.caps).expect("an encoded message must be valid")
    }
}

/// An empty state store, and a block to add to the store's index.
pub(crate) type Indexing = (StateStore, Arc<ExecutedBlock>);

pub(crate) fn indexing() -> Indexing {
    let Executing { mut machine, mut blocks } = Executing::with(1, 1);
    let store = StateStore::open(Arc::new(SimulatedDisk::new()), LedgerId([0; 32]), TreeSizes::default());
    (store.expect("the disk must work"), machine.execute(Seq::new(2), blocks.pop()))
}

pub(crate) fn indexed((store, block): Indexing) -> Indexing {
    store.index().add_block(&block).expect("the disk must work");
    (store, block)
}
