use super::*;
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, LedgerId, LedgerTime, Number, PublicKey, SessionId,
    Signature, SignedTransaction, Transaction,
};

/// A block whose transactions have outputs of the given sizes.
fn block(height: u64, outputs: &[usize]) -> WithResults {
    let signed = |number| {
        let transaction = Transaction {
            ledger: LedgerId([1; 32]),
            sender: PublicKey([2; 32]),
            session: SessionId::new(height),
            number: Number::new(number),
            valid_until: LedgerTime(0),
            app: "kv".to_owned(),
            payload: Vec::new(),
        };
        SignedTransaction { transaction, signature: Signature([0; 64]) }
    };
    let batch = Batch { time: LedgerTime(0), transactions: (0..outputs.len() as u64).map(signed).collect() };
    let header = Header::for_tests(LedgerId([1; 32]), Seq::new(height));
    let results =
        outputs.iter().map(|size| TransactionResult::Committed { output: vec![3; *size] }).collect();
    (Block { header, batch: Some(Arc::new(batch)) }, results)
}

/// Makes a receipt, and says whether the whole block was read for it.
fn make(receipts: &mut Receipts, stored: &WithResults, index: u32) -> (Receipt, bool) {
    let header = stored.0.header.clone();
    let certificate = BlockCertificate {
        epoch: Epoch::ZERO,
        height: header.height,
        header: Digest([0; 32]),
        kind: CertificateKind::Attest,
        signatures: Vec::new(),
    };
    let mut is_read = false;
    let whole = || {
        is_read = true;
        Ok::<_, ()>(Some(stored.clone()))
    };
    let made = receipts.make((header, Vec::new(), certificate), index, || Ok(stored.0.batch.clone()), whole);
    (made.unwrap().unwrap(), is_read)
}

#[test]
fn a_block_is_read_once_for_all_its_small_results() {
    let (mut receipts, blocks) =
        (Receipts::default(), [1, 2].map(|height| block(height, &[5, 9_000, 7, 9_000])));
    let asked = [
        (0, 0, true),
        (1, 0, true),
        (0, 2, false),
        (1, 1, false),
        (0, 1, true),
        (0, 3, false),
        (1, 2, false),
    ];
    for (at, index, is_read) in asked {
        let (fresh, _) = make(&mut Receipts::default(), &blocks[at], index);
        assert_eq!(fresh.result, blocks[at].1[index as usize]);
        assert_eq!(make(&mut receipts, &blocks[at], index), (fresh, is_read), "block {at}, index {index}");
    }
}

#[test]
fn the_trees_stay_within_their_limit() {
    let mut receipts = Receipts::default();
    let often = block(1, &[1]);
    for height in 2..40 {
        assert_eq!(make(&mut receipts, &often, 0).1, height == 2);
        make(&mut receipts, &block(height, &[900; 400]), 0);
        assert!(receipts.trees.values().map(|trees| trees.bytes).sum::<usize>() <= MAX_BYTES);
    }
    assert!(!receipts.trees.contains_key(&Seq::new(2)));
}
