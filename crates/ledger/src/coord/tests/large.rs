//! What version 7 of the rules and the upgrade add: lower prices, pieces, and the advance.

use super::*;
use quorate_types::coord::{Staged, WIDER_RULES, part_keys, piece_key, split_length};

pub(super) fn staged(key: &str, staged_under: i64, pieces: &[&[u8]]) -> Op {
    let pieces = pieces.iter().map(|piece| quorate_crypto::sha256(piece).0).collect();
    Op::PutStaged(Staged { key: key.into(), staged_under, pieces, lease: Some(0) })
}

fn stage(lease: i64, bytes: &[u8]) -> Request {
    Request::Stage { lease, bytes: bytes.to_vec() }
}

impl Ledger {
    fn upgraded() -> Self {
        let mut ledger = Self::with(&[]);
        ledger.0.is_upgraded = true;
        ledger
    }

    fn does(&mut self, request: impl Into<Request>) {
        assert_eq!(self.run(&[request.into()])[0].0, Code::Done);
    }

    /// The value of `key`, and how many parts of it the state has.
    fn value(&self, key: &str) -> (Vec<u8>, usize) {
        let parts = Vec::from_iter(part_keys(key.as_bytes(), 2 << 20).filter_map(|part| self.0.get(&part)));
        let leaf = self.0.get(&entry_key(key.as_bytes())).unwrap_or_default();
        let entry = if parts.is_empty() { leaf.to_vec() } else { parts.concat() };
        assert_eq!(split_length(&leaf), (!parts.is_empty()).then_some(entry.len()));
        (entry.get(32..).unwrap_or_default().to_vec(), parts.len())
    }
}

#[test]
fn a_value_that_is_only_read_costs_a_quarter_under_the_wider_rules() {
    let mut ledger = Ledger::with(&[grant(1, "", Ending::Delete), grant(2, "", Ending::Detach)]);
    ledger.does(all(vec![sized("a", 10 << 10, 0), sized("b", 10 << 10, 1), sized("c", 10 << 10, 2)]));
    let entries = [b"a", b"b", b"c"].map(|key| entry_key(key)).into_iter();
    let leaves = entries.chain([lease_key(1), lease_key(2), attached_key(1, b"b"), attached_key(2, b"c")]);
    let view: BTreeMap<_, _> = leaves.map(|leaf| (leaf.clone(), ledger.0.get(&leaf).unwrap())).collect();
    let compare =
        Compare { range: KeyRange::key(b"a"), relation: Relation::Equal, target: Target::Version(1) };
    for (request, units) in [
        (Request::Txn(Txn { compare: vec![compare], ..Txn::default() }), [21, 6]),
        (put("a").into(), [21, 6]),
        (Op::Delete(KeyRange::key(b"a")).into(), [21, 6]),
        (Op::Put(Put { key: b"a".to_vec(), value: None, lease: None }).into(), [21, 21]),
        (revoke(1), [24, 9]),
        (revoke(2), [24, 24]),
    ] {
        let used = [RULES, WIDER_RULES].map(|rules| {
            let mut limits = Limits::none().priced_by(&rules);
            execute(&request, &ledger.head(), &view, &mut limits).unwrap();
            limits.used
        });
        assert_eq!(used, units, "{request:?}");
    }
}

#[test]
fn a_long_entry_is_split_only_in_the_state() {
    let (mut ledger, one, two) = (Ledger::upgraded(), [1; 64 << 10], [2; 64 << 10]);
    let steps = [grant(1, "", Ending::Delete), stage(1, &one), stage(1, &two), stage(1, &one)];
    assert_eq!(ledger.run(&steps), [(Code::Done, 1); 4]);
    assert_eq!(ledger.lease(1).unwrap().weight, 2 * 129);
    let pieces = [&one[..], &two].repeat(12);
    ledger.refuses(staged("a", 1, &[&pieces[..], &[&one]].concat()).into(), Code::BadLength);
    ledger.refuses(staged("a", 1, &[&one, b"other"]).into(), Code::PieceNotFound);
    ledger.refuses(staged("a", 2, &[&one]).into(), Code::LeaseNotFound);
    assert_eq!(ledger.padded(&[staged("a", 1, &pieces).into()], 24 * 129 * 32)[0].0, Code::Short);

    // An entry has 32 bytes more than its value, so four pieces just exceed `max-tx-bytes`.
    for (count, parts) in [(24, 25), (4, 5), (3, 0), (5, 6)] {
        ledger.does(staged("a", 1, &pieces[..count]));
        assert!(ledger.value("a") == (pieces[..count].concat(), parts), "{count} pieces");
    }
    ledger.does(grant(2, "", Ending::Detach));
    ledger.does(Op::Put(Put { key: b"a".to_vec(), value: None, lease: Some(2) }));
    ledger.run(&[revoke(2), revoke(1)]);
    assert!(ledger.value("a") == (pieces[..5].concat(), 6));
    assert_eq!(ledger.0.get(&piece_key(1, &quorate_crypto::sha256(&one).0)), None);
    assert_eq!(ledger.head().bytes, 2 + 32 + 5 * (64 << 10) + 256);
    ledger.does(delete(""));
    assert_eq!((ledger.value("a"), ledger.head().bytes), ((Vec::new(), 0), 0));
}

#[test]
fn pieces_count_against_their_lease_and_the_store() {
    let mut ledger = Ledger::upgraded();
    ledger.does(grant(1, "", Ending::Detach));
    (0..63).for_each(|byte| ledger.does(stage(1, &[byte; 64 << 10])));
    ledger.refuses(stage(1, &[63; 64 << 10]), Code::LeaseFull);
    let head = ledger.head();
    ledger.0.put(HEAD_KEY, Head { bytes: RULES.max_stored_bytes, ..head }.to_bytes());
    ledger.refuses(stage(1, b"x"), Code::NoSpace);
    ledger.0.put(HEAD_KEY, head.to_bytes());
    ledger.does(revoke(1));
    assert_eq!((ledger.head().bytes, ledger.head().revision), (0, 1));
}

#[test]
fn only_an_empty_store_advances_and_only_upwards() {
    let mut ledger = Ledger::upgraded();
    for (fill, empty) in [(put("a").into(), delete("").into()), (grant(1, "", Ending::Delete), revoke(1))] {
        ledger.does(fill);
        ledger.refuses(Request::Advance(100), Code::NotEmpty);
        ledger.does(empty);
    }
    for revision in [i64::MIN, 3, RULES.max_advance + 1] {
        ledger.refuses(Request::Advance(revision), Code::BadAdvance);
    }
    assert_eq!(ledger.run(&[Request::Advance(100), put("a").into()]), [(Code::Done, 100), (Code::Done, 101)]);
    ledger.refuses(Op::CheckRevision(99).into(), Code::Compacted);
}
