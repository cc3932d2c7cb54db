use super::*;
use crate::blocks::tests::{LEDGER, block, certificate};
use crate::simulated::SimulatedDisk;
use quorate_types::{
    Digest, LedgerTime, Number, PublicKey, SessionId, Signature, SignedTransaction, Transaction,
    TransactionResult,
};

const PAYLOAD_BYTES: usize = 5_000;

/// Three blocks with large results. Only the last one has a certificate.
fn store(disk: &SimulatedDisk) -> BlockStore<SimulatedDisk> {
    let (mut store, mut parent) = (BlockStore::open(disk.clone(), LEDGER).unwrap(), Digest([0; 32]));
    for height in 1..=3 {
        let transaction = Transaction {
            ledger: LEDGER,
            sender: PublicKey([2; 32]),
            session: SessionId::new(0),
            number: Number::new(height),
            valid_until: LedgerTime(0),
            app: "kv".to_owned(),
            payload: vec![1; PAYLOAD_BYTES],
        };
        let transactions = vec![SignedTransaction { transaction, signature: Signature([0; 64]) }];
        let batch = Arc::new(Batch { time: LedgerTime(0), transactions });
        let mut stored = block(height);
        stored.block.header.parent = parent;
        stored.block.header.batch_digest = HashedBatch::new(batch.clone()).digest();
        stored.block.batch = Some(batch);
        stored.results = vec![TransactionResult::Committed { output: vec![2; 100_000] }];
        parent = header_hash(&stored.block.header);
        store.append(stored).unwrap();
    }
    store.append_certificate(BlockCertificate { header: parent, ..certificate(3) }).unwrap();
    store
}

/// Changes the byte at `offset` in the frame of a block.
fn damage(store: &mut BlockStore<SimulatedDisk>, height: u64, offset: usize) {
    let place = store.locate(Seq::new(height)).unwrap().unwrap().block;
    let (name, at) = (name_of(place.file()), (place.offset() + offset) as u64);
    let byte = store.disk.read_at(&name, at, 1).unwrap()[0];
    store.disk.write_at(&name, at, &[byte ^ 1]).unwrap();
}

#[test]
fn batches_and_headers_are_read_without_the_results() {
    let (mut store, first) = (store(&SimulatedDisk::new()), Seq::new(1));
    let whole = store.block(first).unwrap().unwrap().block;
    let (links, certificate) = store.proof(first, 2).unwrap().unwrap();
    // Any read of the results would fail from here on.
    (1..=3).for_each(|height| damage(&mut store, height, 50_000));
    assert!(store.block(first).is_err());
    assert_eq!(store.batch(first).unwrap(), whole.batch);
    assert_eq!(store.proven_header(first, 2).unwrap(), Some((whole.header, links, certificate)));
    assert_eq!(store.proven_header(first, 1).unwrap(), None);
}

#[test]
fn damage_to_a_batch_or_a_header_is_reported() {
    let mut store = store(&SimulatedDisk::new());
    damage(&mut store, 1, PAYLOAD_BYTES / 2);
    assert_eq!(store.batch(Seq::new(1)).unwrap_err().kind(), io::ErrorKind::InvalidData);
    damage(&mut store, 2, 150);
    assert_eq!(store.proven_header(Seq::new(2), 2).unwrap_err().kind(), io::ErrorKind::InvalidData);
}
