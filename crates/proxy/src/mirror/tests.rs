//! Tests of snapshots, replay and history.

use quorate_types::coord::{
    Code, Compare, Ending, Head, Op, Output, Relation, Request, Target, Txn, entry_key, lease_key,
};
use quorate_types::roles::KeyRange;

use super::fixture::{Committed, PLENTY, Pair, brief, delete, grant, put, put_op, txn};
use super::{Diverged, Item, Mirror, Snapshot};

fn keys(snapshot: &Snapshot, range: &KeyRange) -> Vec<String> {
    snapshot.range(range).map(|item| item.key.escape_ascii().to_string()).collect()
}

#[test]
fn a_snapshot_reads_keys_and_ignores_later_writes() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[grant(1, Ending::Delete), put("b", "1"), put("a/1", "2"), put_op("b", "3", 1).into()]);
    let snapshot = pair.mirror.latest();
    pair.write(&[delete("")]);

    let item = Item { key: "b".into(), created: 2, modified: 4, version: 2, lease: 1, value: "3".into() };
    assert_eq!(snapshot.item(b"b"), Some(item));
    assert_eq!(snapshot.item(b"a"), None);
    assert_eq!(keys(&snapshot, &KeyRange::ALL), ["a/1", "b"]);
    assert_eq!(keys(&snapshot, &KeyRange::prefix(b"a")), ["a/1"]);
    for to in ["", "a", "b"] {
        assert!(keys(&snapshot, &KeyRange { from: "b".into(), to: Some(to.into()) }).is_empty());
    }
    assert!(keys(&pair.mirror.latest(), &KeyRange::ALL).is_empty());
}

#[test]
fn a_snapshot_lists_leases_and_their_keys() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[grant(-1, Ending::Detach), grant(255, Ending::Delete), grant(256, Ending::Delete)]);
    pair.write(&[txn(vec![
        put_op("b", "", 255),
        put_op("a", "", 255),
        put_op("c", "", -1),
        put_op("d", "", 256),
    ])]);
    let snapshot = pair.mirror.latest();
    let serials: Vec<_> = snapshot.leases().map(|(id, lease)| (id, lease.serial)).collect();
    assert_eq!(serials, [(255, 2), (256, 3), (-1, 1)]);
    assert_eq!(snapshot.lease_keys(255).collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(snapshot.lease_keys(-1).collect::<Vec<_>>(), ["c"]);
    assert_eq!(snapshot.lease(-1).unwrap().ending, Ending::Detach);
    assert_eq!(snapshot.lease(7), None);
}

#[test]
fn each_step_of_a_txn_has_its_events_and_its_snapshot() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[put("a/1", "old"), put("a/2", "old")]);
    let compare =
        vec![Compare { range: KeyRange::key(b"a/1"), relation: Relation::Equal, target: Target::Version(9) }];
    let nested = Txn { compare, success: vec![], failure: vec![Op::Delete(KeyRange::prefix(b"a/"))] };
    let id = pair.ledger.context.id;
    let request = txn(vec![Op::Delete(KeyRange::key(b"x")), put_op("b", "new", 0), Op::Txn(nested)]);
    let written = pair.write(&[request]).remove(0);

    assert_eq!((written.before.revision(), written.after.revision()), (3, 4));
    assert_eq!((written.branches, written.transaction), (vec![true, false], Some(id)));
    let [nothing, put, deleted] = &written.steps[..] else { panic!("{:?}", written.steps) };
    assert_eq!((nothing.events.len(), nothing.after.revision()), (0, 3));
    assert_eq!((brief(&put.events), put.after.revision()), (vec![("b", 4)], 4));
    assert_eq!(keys(&put.after, &KeyRange::ALL), ["a/1", "a/2", "b"]);
    assert_eq!(brief(&deleted.events), [("a/1", 4), ("a/2", 4)]);
    assert_eq!(deleted.events[0].item, None);
    assert_eq!(deleted.events[0].previous.as_ref().unwrap().value, "old");
    assert_eq!(keys(&deleted.after, &KeyRange::ALL), ["b"]);
}

#[test]
fn a_refused_request_is_reported_and_not_replayed() {
    let mut pair = Pair::new(PLENTY);
    // Only the replicas' limits refuse the long key. The mirror would execute it.
    let results = pair.run(&[put(&"k".repeat(1_025), ""), Request::Renew(7), put("a", "")], 4_096);
    let codes: Vec<_> = results.into_iter().map(Result::err).collect();
    assert_eq!(codes, [Some(Code::BadKey), Some(Code::LeaseNotFound), None]);
    assert_eq!(keys(&pair.mirror.latest(), &KeyRange::ALL), ["a"]);
}

#[test]
fn a_wrong_output_diverges_and_changes_nothing() {
    let mut pair = Pair::new(PLENTY);
    let mut watch = pair.mirror.watch(KeyRange::ALL, 1);
    let Committed { id, payload, output } = pair.commit(&[put("a", "1"), Request::Renew(7)], 1_024);
    let forgeries: [fn(&mut Output); 9] = [
        |output| output.head.hash[0] ^= 1,
        |output| output.head.revision += 1,
        |output| output.head.compacted = 1,
        |output| output.head.serial += 1,
        |output| output.head.bytes += 1,
        |output| output.outcomes[0].revision += 1,
        |output| output.outcomes[0].code = Code::Denied,
        |output| output.outcomes[1].code = Code::Done,
        |output| output.outcomes.truncate(1),
    ];
    for forge in forgeries {
        let mut forged = Output::from_bytes(&output).unwrap();
        forge(&mut forged);
        assert_eq!(pair.mirror.apply(id, &payload, &forged.to_bytes()).unwrap_err(), Diverged::Result(id));
        assert_eq!(pair.mirror.latest().head(), Head::EMPTY);
        assert_eq!(watch.poll(PLENTY), Ok(vec![]));
    }
    pair.mirror.apply(id, &payload, &output).unwrap();
    assert_eq!(brief(&watch.poll(PLENTY).unwrap()), [("a", 2)]);
}

#[test]
fn a_missed_transaction_diverges() {
    let mut pair = Pair::new(PLENTY);
    pair.commit(&[grant(1, Ending::Delete)], 1_024);
    let Committed { id, payload, output } = pair.commit(&[put("a", "1")], 1_024);
    assert_eq!(pair.mirror.apply(id, &payload, &output).unwrap_err(), Diverged::Result(id));
}

#[test]
fn an_unknown_payload_or_output_diverges() {
    let mut pair = Pair::new(PLENTY);
    let Committed { id, payload, output } = pair.commit(&[], 0);
    for (payload, output) in [(&[2][..], &output[..]), (&[1, 99], &output), (&[], &output), (&payload, &[1])]
    {
        assert_eq!(pair.mirror.apply(id, payload, output).unwrap_err(), Diverged::Unknown(id));
    }
}

#[test]
fn the_history_reaches_back_to_the_compacted_revision() {
    let mut pair = Pair::new(PLENTY);
    let written = pair.write(&[put("a", "2"), put("a", "3"), Request::Skip, put("a", "5")]);
    let mirror = pair.mirror.clone();
    let value = |revision| mirror.at(revision).map(|snapshot| snapshot.item(b"a").map(|item| item.value));
    assert_eq!((mirror.oldest(), value(1), value(4)), (1, Ok(None), Ok(Some("3".into()))));
    assert_eq!(mirror.at(4).unwrap().revision(), 4);
    assert_eq!((value(6), value(i64::MAX)), (Err(Code::FutureRevision), Err(Code::FutureRevision)));
    assert_eq!([1, 4, 6].map(|revision| mirror.transaction(revision)), [None, written[2].transaction, None]);

    pair.write(&[Request::Compact(3)]);
    assert_eq!((mirror.oldest(), value(2), value(3)), (3, Err(Code::Compacted), Ok(Some("3".into()))));
    assert_eq!((value(i64::MIN), mirror.transaction(2)), (Err(Code::Compacted), None));
    assert_eq!(mirror.at(5).unwrap().head().compacted, 3);
}

#[test]
fn the_history_keeps_to_its_size_but_keeps_the_newest_revision() {
    let mut pair = Pair::new(100_000);
    for n in 0..50 {
        pair.write(&[put(&format!("k{n}"), &"v".repeat(10_000))]);
    }
    assert_eq!((pair.mirror.latest().revision(), pair.mirror.oldest()), (51, 43));
    pair.write(&[put("large", &"v".repeat(150_000))]);
    assert_eq!((pair.mirror.oldest(), pair.mirror.at(51).err()), (52, Some(Code::Compacted)));
    assert_eq!(brief(&pair.mirror.watch(KeyRange::ALL, 52).poll(0).unwrap()), [("large", 52)]);
}

#[test]
fn the_last_change_counts_deletions_and_the_start_of_the_history() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[put("a/1", ""), put("b", ""), put("a/2", ""), delete("a/1"), put("c", "")]);
    let mirror = pair.mirror.clone();
    let last =
        || ["a/", "a/2", "b", "x", ""].map(|prefix| mirror.last_change(&KeyRange::prefix(prefix.as_bytes())));
    assert_eq!(last(), [5, 4, 3, 1, 6]);
    assert_eq!(mirror.last_change(&KeyRange { from: "c".into(), to: Some("a".into()) }), 1);
    // This forgets the put of a/1, but not its deletion.
    pair.write(&[Request::Compact(4)]);
    assert_eq!(last(), [5, 4, 4, 4, 6]);
}

#[test]
fn a_downloaded_state_has_no_events_until_the_next_revision() {
    let mut pair = Pair::new(PLENTY);
    pair.mirror.reset(vec![]).unwrap();
    assert_eq!(pair.mirror.oldest(), 1);
    pair.commit(&[put("a", "1"), put("b", "2")], 1_024);
    pair.mirror.reset(pair.leaves()).unwrap();
    assert_eq!((pair.mirror.oldest(), pair.mirror.at(2).err()), (4, Some(Code::Compacted)));
    pair.write(&[Request::Skip]);
    assert_eq!(keys(&pair.mirror.at(3).unwrap(), &KeyRange::ALL), ["a", "b"]);
    assert_eq!(pair.mirror.watch(KeyRange::ALL, 4).poll(PLENTY), Ok(vec![]));
}

#[test]
fn a_malformed_or_older_state_is_refused() {
    let mut pair = Pair::new(PLENTY);
    pair.write(&[put("a", "1")]);
    let leaves = pair.leaves();
    for key in [vec![], vec![0], vec![3, 1], vec![4], entry_key(b"short"), lease_key(1)] {
        let bad = [leaves.clone(), vec![(key.clone(), vec![0])]].concat();
        assert_eq!(pair.mirror.reset(bad), Err(Diverged::Leaf(key)));
    }
    assert_eq!(Mirror::new(PLENTY).reset(leaves[1..].to_vec()), Err(Diverged::Leaf(vec![0])));
    pair.write(&[put("a", "2")]);
    assert_eq!(pair.mirror.reset(leaves), Err(Diverged::Older { state: 2, mirror: 3 }));
    assert_eq!((pair.mirror.latest().revision(), pair.mirror.oldest()), (3, 1));
}
