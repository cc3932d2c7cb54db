use super::*;

/// A state at time 10. Each of `keys` has a value of `size` bytes, and has expired or not.
fn state(keys: impl Iterator<Item = (String, bool)>, size: usize) -> Snapshot {
    let leaf = |(key, has_expired): (String, bool)| {
        let expires = has_expired.then_some(LedgerTime(5));
        let stored = StoredValue { value: vec![7; size], height: 1, index: 0, expires };
        (StateKey::Kv(key.as_bytes()).to_bytes(), stored.to_bytes())
    };
    Snapshot { height: Seq::new(1), time: LedgerTime(10), tree: Tree::from_leaves(keys.map(leaf)) }
}

/// Follows the cursor to the end, and returns the number of entries on each page.
fn pages(state: &Snapshot, limit: usize) -> Vec<usize> {
    let (mut pages, mut after) = (Vec::new(), None);
    loop {
        let page = state.kv_scan(b"", after.as_deref(), limit, false).unwrap();
        pages.push(page.entries.len());
        if page.next.is_none() {
            return pages;
        }
        assert!(page.next > after, "the cursor advances");
        after = page.next;
    }
}

#[test]
fn a_scan_steps_over_a_limited_number_of_expired_keys() {
    let live = 2 * KvScan::KEYS + 5;
    let state = state((0..live + 2).map(|number| (format!("{number:05}"), number < live)), 1);
    assert_eq!(pages(&state, 1), [0, 0, 1, 1]);
    assert_eq!(state.kv_page(b"", None, 5, true).unwrap().entries.len(), 2);
}

#[test]
fn a_scan_without_values_counts_the_values_that_it_reads() {
    let state = state((0..40).map(|number| (format!("{number:02}"), false)), KvScan::BYTES / 32);
    assert_eq!(pages(&state, 1_000), [32, 8]);
}

#[test]
fn a_scan_goes_on_after_the_empty_key() {
    let state = state(["", "\0", "a"].into_iter().map(|key| (key.to_owned(), false)), 1);
    assert_eq!(pages(&state, 1), [1, 1, 1]);
}
