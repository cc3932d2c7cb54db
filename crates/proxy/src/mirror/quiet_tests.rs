//! Tests of watches that start before the history.

use proptest::collection::vec;
use proptest::prelude::{Strategy, prop_oneof, proptest};
use proptest::sample::select;
use quorate_types::TransactionId;
use quorate_types::coord::{Head, Request};
use quorate_types::roles::KeyRange;

use super::fixture::{Committed, PLENTY, Pair, brief, delete, put};
use super::history::History;
use super::{Compacted, Deletions, Loading, Mirror, Snapshot};

/// What a new process makes of the mirror's image.
fn restarted(pair: &Pair, history_bytes: usize) -> Mirror {
    let (image, mirror) = (pair.mirror.image(), Mirror::new(history_bytes));
    let mut deletions = Deletions::new(image.known_after);
    image.deletions.into_iter().for_each(|span| deletions.add(span));
    mirror.restore(Loading::of(pair.leaves()), deletions).unwrap();
    mirror
}

fn change() -> impl Strategy<Value = (Request, bool)> {
    let key = || select(vec!["a", "a/1", "a/2", "b"]);
    let request = prop_oneof![
        6 => key().prop_map(|key| put(key, "")),
        3 => key().prop_map(delete),
        1 => (1..12i64).prop_map(Request::Compact),
    ];
    (request, proptest::bool::weighted(0.15))
}

proptest! {
    #[test]
    fn a_watch_is_refused_only_if_it_would_miss_an_event(
        changes in vec(change(), 1..25),
        history_bytes in select(vec![0, 2_000]),
    ) {
        let (mut pair, whole) = (Pair::new(history_bytes), Mirror::new(PLENTY));
        for (request, restarts) in changes {
            let Committed { id, payload, output } = pair.commit(&[request], 1_024);
            for mirror in [&pair.mirror, &whole] {
                mirror.apply(id, &payload, &output).unwrap();
            }
            if restarts {
                pair.mirror = restarted(&pair, history_bytes);
            }
        }
        let oldest = pair.mirror.oldest();
        for range in [KeyRange::ALL, KeyRange::prefix(b"a/"), KeyRange::key(b"a"), KeyRange::key(b"b")] {
            for from in 1..=oldest {
                let all = whole.watch(range.clone(), from).poll(PLENTY).ok();
                let expected = all.filter(|all| all.iter().all(|event| event.revision >= oldest));
                let found = pair.mirror.watch(range.clone(), from).poll(PLENTY);
                assert_eq!(found, expected.ok_or(Compacted(oldest)), "{range:?} from {from}");
            }
        }
        assert!(pair.mirror.state().watchers.is_empty());
    }
}

#[test]
fn after_a_download_only_a_key_that_has_stayed_is_known_to_be_quiet() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[put("a", "")]);
    let ranges = [KeyRange::key(b"a"), KeyRange::prefix(b"a"), KeyRange::key(b"a/1"), KeyRange::key(b"b")];
    let running = ranges.clone().map(|range| pair.mirror.watch(range, 3));
    pair.commit(&[put("a/1", ""), delete("a/1"), put("b", "")], 1_024);
    pair.mirror.reset(pair.leaves()).unwrap();
    let new = ranges.map(|range| pair.mirror.watch(range, 3));
    pair.write(&[delete("a")]);
    for [mut stayed, others @ ..] in [running, new] {
        assert_eq!(brief(&stayed.poll(PLENTY).unwrap()), [("a", 6)]);
        for mut watch in others {
            assert_eq!(watch.poll(PLENTY), Err(Compacted(6)));
        }
    }
}

#[test]
fn a_jump_of_the_revision_begins_the_history_anew() {
    let mut history = History::new(Snapshot::empty(), None, PLENTY);
    for revision in [2, 1_000, 1_001] {
        let head = Head { revision, compacted: revision.min(1_000), ..Head::EMPTY };
        let after = Snapshot { head, ..Snapshot::empty() };
        history.push(&after, Vec::new(), TransactionId([0; 32]));
        history.set_latest(after);
        history.trim(|_| true);
    }
    assert_eq!((history.oldest(), history.at(1_000).unwrap().revision()), (1_000, 1_000));
    assert!(history.at(999).is_err() && history.without_deletions(&KeyRange::ALL, 999).is_none());
}
