//! Holds the manual's formula for the room of blocks against the files of executed ones.

use crate::index::{SUFFIX, stored_entries};
use crate::steps::append_executed;
use crate::{BlockStore, RealDisk, StateStore};
use quorate_crypto::{HashedBatch, Signer, genesis_ledger_id, header_hash};
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{Machine, applications};
use quorate_test_signer::TestSigner;
use quorate_types::{
    Batch, BlockCertificate, CertificateKind, Epoch, Genesis, GenesisMember, LedgerTime, NamedKey, Number,
    Operation, Operations, ReplicaId, Seq, SessionId, Signature, SignedTransaction, Transaction,
    TransactionResult,
};
use std::path::Path;
use std::sync::Arc;

const BLOCKS: u64 = 64;
const KEY_BYTES: u64 = 8;

fn bytes_in(folder: &Path, suffix: &str) -> u64 {
    let files = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.file_name().to_string_lossy().ends_with(suffix));
    files.map(|file| file.metadata().unwrap().len()).sum()
}

/// The size of the block files and the index after [`BLOCKS`] blocks with `puts` transactions each.
fn stored_bytes(quorum: u16, puts: u64, value_bytes: u16) -> u64 {
    let key = |name: &str| TestSigner::named(name).public_key();
    let member = |id| GenesisMember::new(format!("n{id}"), key(&format!("v{id}")), key(&format!("t{id}")));
    let mut genesis = Genesis::new("room", LedgerTime(1), (0..4_u8).map(member).collect()).with_first_rules();
    let parameters = &mut genesis.parameters;
    (parameters.checkpoint_every, parameters.window, parameters.depth) = (BLOCKS, 2 * BLOCKS, 4);
    let named = |name: &str| NamedKey { name: name.to_owned(), key: key(name) };
    (genesis.clients, genesis.operators) = (vec![named("client")], vec![named("operator")]);
    genesis.approvals = 1;
    let (ledger, client) = (genesis_ledger_id(&genesis), TestSigner::named("client"));
    let put = |number: u64| {
        let put = Operation::Put { key: number.to_be_bytes().to_vec(), value: vec![1; value_bytes.into()] };
        let transaction = Transaction {
            ledger,
            sender: client.public_key(),
            session: SessionId::new(1),
            number: Number::new(number),
            valid_until: LedgerTime(60_000),
            app: "kv".to_owned(),
            payload: Operations(vec![put]).to_payload(),
        };
        let signature = client.sign(&transaction.signed_bytes());
        SignedTransaction { transaction, signature }
    };

    let (block_folder, state_folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut blocks = BlockStore::open(RealDisk::open(block_folder.path()).unwrap(), ledger).unwrap();
    let state_disk = Arc::new(RealDisk::open(state_folder.path()).unwrap());
    let store = StateStore::open(state_disk, ledger, TreeSizes::default()).unwrap();
    let mut machine = Machine::genesis_in(&genesis, applications(), store.empty_tree()).unwrap();
    for height in (1..=BLOCKS).map(Seq::new) {
        let transactions = (height.previous().get() * puts..height.get() * puts).map(put).collect();
        let batch = Arc::new(Batch { time: LedgerTime(height.get()), transactions });
        let block = machine.execute(height, Some(Arc::new(HashedBatch::new(batch))));
        assert!(block.results.iter().all(|result| matches!(result, TransactionResult::Committed { .. })));
        append_executed(&mut blocks, &block).unwrap();
        let certificate = BlockCertificate {
            epoch: Epoch::ZERO,
            height,
            header: header_hash(&block.header),
            kind: CertificateKind::Attest,
            signatures: ReplicaId::all(quorum).map(|signer| (signer, Signature([1; 64]))).collect(),
        };
        blocks.append_certificate(certificate).unwrap();
        store.index().add_entries(&stored_entries(&blocks.block(height).unwrap().unwrap())).unwrap();
    }
    blocks.seal_all(0).unwrap();
    store.commit(machine.take_checkpoint(Seq::new(BLOCKS)).unwrap().unwrap(), None, Seq::ZERO).unwrap();
    bytes_in(block_folder.path(), "") + bytes_in(state_folder.path(), SUFFIX)
}

#[test]
fn the_formula_of_the_checklist_fits_stored_blocks() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operate/checklist.md");
    let page = std::fs::read_to_string(page).unwrap();
    let formula = page.lines().find(|line| line.starts_with("bytes = ")).expect("the formula");
    let numbers: Vec<u64> = formula.split([' ', '(']).filter_map(|word| word.parse().ok()).collect();
    let [a_block, a_signature, a_transaction] = numbers[..] else { panic!("{formula}") };
    for (quorum, puts, value_bytes) in [(3_u16, 1_u64, 120_u16), (11, 1, 120), (3, 10, 1), (5, 2, 2_000)] {
        let transaction = a_transaction + KEY_BYTES + u64::from(value_bytes);
        let planned = BLOCKS * (a_block + a_signature * u64::from(quorum) + puts * transaction);
        let stored = stored_bytes(quorum, puts, value_bytes);
        assert!(
            stored.abs_diff(planned) <= planned / 25,
            "quorum {quorum}, {puts} puts of {value_bytes} bytes: {stored} stored, {planned} planned"
        );
    }
}
