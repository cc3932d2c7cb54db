use super::*;
use quorate_ledger::tree::Tree;
use quorate_types::operation::StoredValue;
use quorate_types::{Seq, StateKey};

fn key(index: u32) -> Vec<u8> {
    StateKey::Kv(&index.to_be_bytes()).to_bytes()
}

/// A state at the time 10, with a key for each size. A size of 0 stands for an expired key.
fn state(sizes: impl IntoIterator<Item = usize>) -> Snapshot {
    let leaf = |(index, size)| {
        let expires = Some(LedgerTime(if size == 0 { 10 } else { 11 }));
        (key(index), StoredValue { value: vec![7; size], height: 1, index, expires }.to_bytes())
    };
    Snapshot {
        height: Seq::new(1),
        time: LedgerTime(10),
        tree: Tree::from_leaves((0..).zip(sizes).map(leaf)),
    }
}

fn cut(state: &Snapshot, limit: u32, without_values: bool) -> (usize, Vec<u8>) {
    let page = leaves(state, &Leaves { limit, without_values, ..Leaves::default() }).unwrap();
    (page.leaves().count(), page.next)
}

#[test]
fn x8_pages_end_where_the_format_says() {
    assert_eq!(cut(&state([1, 0, 1, 0, 1]), 2, false), (2, key(4)));
    assert_eq!(cut(&state([1, 0, 1, 0]), 2, false), (2, Vec::new()));
    assert_eq!(cut(&state([0; 4_097]), 0, false), (0, key(4_096)));
    assert_eq!(cut(&state([1; 4_096]), 0, false), (4_096, Vec::new()));
    let large = state([128 << 10; 70]);
    assert_eq!([cut(&large, 0, false), cut(&large, 0, true)], [(2, key(2)), (64, key(64))]);
}

#[test]
fn a_key_without_its_value_keeps_revision_and_expiry() {
    let page = leaves(&state([0, 5]), &Leaves { without_values: true, ..Leaves::default() }).unwrap();
    let stored = StoredValue { value: Vec::new(), height: 1, index: 1, expires: Some(LedgerTime(11)) };
    assert_eq!(Vec::from_iter(page.leaves()), [Ok((&key(1)[..], &stored.to_bytes()[..]))]);
}
