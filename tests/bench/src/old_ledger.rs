//! Writes a long ledger straight to disk, with the execution and the stores of a node, but without the
//! protocol. Each block has one transaction and a certificate, as under a light load.
//!
//! The first blocks raise the rules, unless they are the newest. The next one sets all keys, and appends the only
//! entry of a topic. All others overwrite one key each, except that the last block of an epoch gives a
//! member new keys. So the size of the state does not depend on the number of blocks.

mod members;

use crate::copying::copy;
use clap::{Args, value_parser};
use members::{Keys, Members};
use quorate_crypto::{Ed25519Signer, HashedBatch, Signer};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, StateProof, built_in_applications};
use quorate_proof::TrustRoot;
use quorate_storage::steps::append_executed;
use quorate_storage::{BlockStore, Handovers, RealDisk, SegmentedLog, StateStore};
use quorate_types::{
    Batch, CheckpointProof, Handover, LedgerId, LedgerTime, Number, Operation, Operations, Record, Seq,
    SessionId, SignedTransaction, Transaction, TransactionResult, View, governance, operation, rules,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// The topic whose only entry lies in the first epoch.
pub(crate) const TOPIC: &str = "early";
pub(crate) const MOST_BLOCKS: u64 = 1_000_000_000;
const KEYS: u64 = 100;
const VALUE_BYTES: usize = 128;
/// A node syncs its stores at every checkpoint, which would take much of the time here.
const CHECKPOINTS_PER_SYNC: u64 = 64;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// A testnet that `quorate testnet new` has created, and that has never run
    dir: PathBuf,
    /// The number of blocks. The ledger ends at the next checkpoint
    #[arg(long, value_parser = value_parser!(u64).range(1..=MOST_BLOCKS))]
    blocks: u64,
    /// The number of epochs
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    epochs: u64,
}

/// Gives all members of a testnet an old ledger.
pub(crate) fn run(Plan { dir, blocks, epochs }: &Plan) -> Result<(), String> {
    let history = tempfile::tempdir_in(dir).map_err(|why| format!("{}: {why}", dir.display()))?;
    let last = write(dir, history.path(), *blocks, *epochs)?;
    hand_out(history.path(), dir)?;
    println!("{} has {last} blocks, and is in epoch {}", dir.display(), epochs - 1);
    Ok(())
}

/// The last block of a ledger with at least `blocks` blocks, and a checkpoint after `every` blocks.
///
/// # Errors
/// If that is too short for `epochs`.
pub(crate) fn last_block(blocks: u64, epochs: u64, every: u64) -> Result<u64, String> {
    // Each epoch needs a checkpoint, and the first one also the blocks that raise the rules.
    let least = epochs.saturating_mul(every.max(u64::from(rules::NEWEST) + 1));
    let last = blocks.next_multiple_of(every);
    if last < least {
        let fix = "raise --blocks, or lower --epochs";
        return Err(format!("{blocks} blocks are too few for {epochs} epochs, which need {least}: {fix}"));
    }
    Ok(last)
}

/// Writes a ledger for `testnet` into the folder `history`, and returns its last block. The members get the
/// keys of the last epoch, and can start once [`hand_out`] has given them the files.
pub(crate) fn write(testnet: &Path, history: &Path, blocks: u64, epochs: u64) -> Result<u64, String> {
    write_stores(testnet, history, blocks, epochs).map_err(|why| format!("{}: {why}", testnet.display()))
}

/// Copies `history` into the data directory of each member of `testnet`.
pub(crate) fn hand_out(history: &Path, testnet: &Path) -> Result<(), String> {
    let folders = (0..u16::MAX).map(|member| testnet.join(format!("node{member}/data")));
    folders.take_while(|data| data.exists()).try_for_each(|data| copy(history, &data).map(drop))
}

/// The name of one of the ledger's keys.
pub(crate) fn key(number: u64) -> String {
    format!("key/{:03}", number % KEYS)
}

/// Overwrites a key with a value of the usual size.
pub(crate) fn put(number: u64) -> Operation {
    Operation::Put { key: key(number).into_bytes(), value: format!("{number:0VALUE_BYTES$}").into_bytes() }
}

/// A key of the testnet, with one session.
struct Sender {
    ledger: LedgerId,
    key: Ed25519Signer,
    next: Number,
}

impl Sender {
    fn read(file: &Path, ledger: LedgerId) -> Fallible<Self> {
        Ok(Self { ledger, key: Ed25519Signer::read_file(file, None)?, next: Number::ZERO })
    }

    fn sign(&mut self, app: &str, payload: Vec<u8>, valid_until: LedgerTime) -> SignedTransaction {
        let transaction = Transaction {
            ledger: self.ledger,
            sender: self.key.public_key(),
            session: SessionId::new(1),
            number: self.next,
            valid_until,
            app: app.to_owned(),
            payload,
        };
        self.next = self.next.next();
        SignedTransaction { signature: self.key.sign(&transaction.signed_bytes()), transaction }
    }
}

fn write_stores(testnet: &Path, history: &Path, blocks: u64, epochs: u64) -> Fallible<u64> {
    let trust = TrustRoot::read_file(testnet.join("genesis.toml"))?;
    let (genesis, ledger) = (trust.genesis(), trust.ledger());
    if genesis.app != operation::APP || genesis.approvals != 1 || genesis.standby {
        return Err("create the testnet without --app, --operators and --standby".into());
    }
    let every = genesis.parameters.checkpoint_every;
    let last = last_block(blocks, epochs, every)?;
    let mut members = Members::open(testnet, &trust)?;
    let mut client = Sender::read(&testnet.join("keys/client.pem"), ledger)?;
    let mut operator = Sender::read(&testnet.join("keys/operator.pem"), ledger)?;

    let disk = |name: &str| {
        let folder = history.join(name);
        std::fs::create_dir_all(&folder).and_then(|()| RealDisk::open(&folder))
    };
    let state_store = StateStore::open(Arc::new(disk("state")?), ledger, TreeSizes::default())?;
    let mut block_store = BlockStore::open(disk("blocks")?, ledger)?;
    block_store.use_quick_checksums();
    let mut handovers = Handovers::new(disk("handovers")?, ledger);
    let mut machine = Machine::genesis_in(genesis, built_in_applications(), state_store.empty_tree())?;

    for height in (1..=last).map(Seq::new) {
        // The real time, because a ledger's time must not be ahead of its members' clocks.
        let time = LedgerTime(u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?);
        let (until, version) = (time.plus_millis(60_000), machine.versions().ledger);
        let (next_epoch, is_checkpoint) = (machine.epoch().next(), height.is_checkpoint(every));
        let ends_epoch =
            is_checkpoint && next_epoch.get() < epochs && height.get() >= next_epoch.get() * last / epochs;
        let new_keys = ends_epoch.then(Keys::generate);
        let transaction = if let Some(keys) = &new_keys {
            operator.sign(governance::APP, members.rotation(keys, height.previous()).to_payload(), until)
        } else if version < rules::NEWEST {
            let raise = members.raise(version + 1, until, &operator.key);
            operator.sign(governance::APP, raise.to_payload(), until)
        } else if client.next == Number::ZERO {
            let entry = Operation::Append { topic: TOPIC.into(), entry: b"first".to_vec() };
            client.sign(
                operation::APP,
                Operations((0..KEYS).map(put).chain([entry]).collect()).to_payload(),
                until,
            )
        } else {
            client.sign(operation::APP, Operations(vec![put(height.get())]).to_payload(), until)
        };
        let batch = HashedBatch::new(Arc::new(Batch { time, transactions: vec![transaction] }));
        let block = machine.try_execute(height, Some(Arc::new(batch)))?;
        if !matches!(block.results.as_slice(), [TransactionResult::Committed { .. }]) {
            return Err(
                format!("the transaction of block {height} did not commit: {:?}", block.results).into()
            );
        }

        let certificate = members.certify(&block, is_checkpoint);
        append_executed(&mut block_store, &block)?;
        block_store.append_certificate(certificate.clone())?;
        state_store.index().add_block(&block)?;
        if let Some(keys) = new_keys {
            let next = machine.state().member_set(next_epoch).ok_or("the epoch has not ended")?;
            handovers.keep(&Handover {
                header: block.header.clone(),
                certificate: certificate.clone(),
                next,
            })?;
            members.rotate(keys);
        }
        if height.is_checkpoint(every * CHECKPOINTS_PER_SYNC) || height.get() == last {
            let state = machine.take_checkpoint(height)?.ok_or("the checkpoint has no state")?;
            let proof = StateProof { header: block.header.clone(), certificate };
            block_store.sync()?;
            state_store.commit(state, Some(proof), Seq::ZERO)?;
            block_store.seal(height)?;
        }
    }

    // The last block is a stable checkpoint, so the log needs no votes, and is the same for all members.
    let StateProof { header, certificate } = state_store.proof().ok_or("no state is stored")?;
    let checkpoint = CheckpointProof::Checkpoint(certificate);
    let (mut log, _) = SegmentedLog::open(disk("wal")?, ledger)?;
    log.add_salt(&[Record::Anchor {
        epoch: header.epoch,
        view: View::ZERO,
        active: true,
        stable_checkpoint: checkpoint.clone(),
        local_checkpoint: checkpoint,
    }])?;
    members.store(header.time, machine.versions())?;
    Ok(last)
}
