use super::*;
use quorate_types::{
    LedgerId, LedgerTime, Number, PublicKey, SessionId, Signature, SignedTransaction, Transaction, operation,
};
use std::cell::Cell;
use std::time::Instant;

/// A batch with one transaction, which appends many entries.
fn batch(entries: u32) -> Arc<Batch> {
    let append =
        |number: u32| Operation::Append { topic: b"t".to_vec(), entry: number.to_be_bytes().repeat(50) };
    let transaction = Transaction {
        ledger: LedgerId([1; 32]),
        sender: PublicKey([2; 32]),
        session: SessionId::new(0),
        number: Number::new(0),
        valid_until: LedgerTime(0),
        app: operation::APP.to_owned(),
        payload: Operations((0..entries).map(append).collect()).to_payload(),
    };
    let signed = SignedTransaction { transaction, signature: Signature([0; 64]) };
    Arc::new(Batch { time: LedgerTime(0), transactions: vec![signed] })
}

/// The transaction must be decoded and hashed only once. Repeating that work for each entry would
/// make reading all entries a thousand times as slow as reading one.
#[test]
fn the_entries_of_one_transaction_are_read_together() {
    let stored = batch(1_000);
    let time = |entries: u32| {
        let (start, reads, mut last) = (Instant::now(), Cell::new(0), LastRead::default());
        for operation in 0..entries {
            let batch = |_| {
                reads.set(reads.get() + 1);
                Ok::<_, ()>(Some(stored.clone()))
            };
            let (_, entry) = last.entry(b"t", (Seq::new(7), 0, operation), batch).unwrap().unwrap();
            assert_eq!(entry[..4], operation.to_be_bytes());
        }
        assert_eq!(reads.get(), 1);
        start.elapsed()
    };
    // Other work on the machine only adds time, so the shortest of several runs counts.
    let [one, all] = [1, 1_000].map(|entries| (0..10).map(|_| time(entries)).min().unwrap());
    assert!(all < one * 200, "all entries took {all:?}, the first alone {one:?}");
}

#[test]
fn a_false_index_gives_no_entry_of_another_topic() {
    let read = |topic: &[u8]| {
        LastRead::default().entry(topic, (Seq::new(7), 0, 0), |_| Ok::<_, ()>(Some(batch(1)))).unwrap()
    };
    assert!(read(b"t").is_some() && read(b"other").is_none());
}

/// Runs [`first_held`] on a topic of `length` entries, of which the replica has only those in the
/// range `held`. Returns the result and the number of look-ups.
fn search(from: u64, length: u64, held: std::ops::Range<u64>) -> (Option<u64>, usize) {
    let mut looked = 0;
    let found = first_held(from, length, |index| {
        looked += 1;
        Ok::<_, ()>(held.contains(&index))
    });
    (found.unwrap(), looked)
}

#[test]
fn the_first_entry_that_a_replica_has_is_found() {
    for length in 1..40 {
        for first in 1..length {
            for from in 0..first {
                assert_eq!(search(from, length, first..length).0, Some(first), "{from} {first} {length}");
            }
        }
        assert_eq!(search(0, length, length..length).0, None);
    }
    let (found, looked) = search(0, 1_000_000_000, 999_000..1_000_000_000);
    assert_eq!(found, Some(999_000));
    assert!(looked < 70, "{looked}");
}

#[test]
fn entries_that_are_not_indexed_yet_do_not_hide_the_others() {
    assert_eq!(search(0, 1_000, 400..990).0, Some(400));
}
