//! Checks `docs/reference/vectors/coord.json`, the test vectors for `coord`: bundles that run one
//! after the other on an empty state. With QUORATE_REWRITE=1, the test first writes the file.

use quorate_ledger::coord::Coord;
use quorate_ledger::{Execution, TestLedger};
use quorate_types::coord::{
    Compare, Ending, HEAD_KEY, LeaseGrant, Op, Put, Relation, Request, Target, Txn, attached_key,
    encode_bundle, entry_key, lease_key,
};
use quorate_types::roles::KeyRange;
use serde_json::json;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/coord.json");

fn put(key: &str, value: Option<&str>, lease: Option<i64>) -> Op {
    Op::Put(Put { key: key.into(), value: value.map(Vec::from), lease })
}

fn set(key: &str, lease: i64) -> Op {
    put(key, Some("v"), Some(lease))
}

fn all(success: Vec<Op>) -> Request {
    Request::Txn(Txn { success, ..Txn::default() })
}

fn grant(id: i64, ttl_s: i64, scope: &str, ending: Ending) -> Request {
    let scope = KeyRange::prefix(scope.as_bytes());
    Request::Grant(LeaseGrant { id, ttl_s, scope, ending, note: b"note".to_vec() })
}

/// Each bundle's description, least length and requests.
fn bundles() -> Vec<(&'static str, usize, Vec<Request>)> {
    let compare = |relation, target| Compare { range: KeyRange::prefix(b"a"), relation, target };
    let inner = Txn {
        compare: vec![Compare { range: KeyRange::key(b"c"), ..compare(Relation::Equal, Target::Version(1)) }],
        success: Vec::new(),
        failure: vec![Op::Delete(KeyRange::key(b"a1"))],
    };
    let txn = Txn {
        compare: vec![
            compare(Relation::Equal, Target::Version(1)),
            compare(Relation::Greater, Target::Created(1)),
            compare(Relation::Less, Target::Modified(4)),
            compare(Relation::Equal, Target::Value(b"v".to_vec())),
            compare(Relation::NotEqual, Target::Lease(7)),
        ],
        success: vec![Op::CheckRevision(3), set("c", 0), Op::Txn(inner)],
        failure: vec![Op::Delete(KeyRange::ALL)],
    };
    let leases = vec![
        grant(7, 5, "", Ending::Delete),
        grant(-2, 60, "b", Ending::Detach),
        all(vec![set("b1", -2), set("b2", 7), put("c", None, Some(7))]),
        all(vec![put("b1", Some("w"), None), set("b2", -2)]),
        Request::Renew(7),
    ];
    let refused = vec![
        set("", 0).into(),
        (0..16).fold(set("d", 0), |op, _| Op::Txn(Txn { success: vec![op], ..Txn::default() })).into(),
        all(vec![set("d", 0), Op::Delete(KeyRange::ALL)]),
        put("d", None, Some(0)).into(),
        grant(0, 5, "", Ending::Delete),
        grant(8, 1, "", Ending::Delete),
        Request::Renew(8),
        grant(7, 5, "", Ending::Delete),
        Request::Revoke { id: 7, serial: Some(1) },
        set("d", -2).into(),
        Op::CheckRevision(3).into(),
        Request::Compact(8),
    ];
    let (detach, delete) =
        (Request::Revoke { id: -2, serial: None }, Request::Revoke { id: 7, serial: Some(3) });
    vec![
        ("no request", 0, Vec::new()),
        ("two puts", 0, vec![set("a1", 0).into(), set("a2", 0).into()]),
        ("nested txns", 640, vec![Request::Txn(txn)]),
        ("leases and their keys", 544, leases),
        ("skip and compact", 32, vec![Request::Skip, Request::Compact(4)]),
        ("refusals", 640, refused),
        ("one byte short", 319, vec![detach, delete.clone(), Request::Skip]),
        ("just enough", 128, vec![delete]),
        ("a lease that stays", 128, vec![grant(7, 5, "", Ending::Delete), set("a2", 7).into()]),
    ]
}

#[test]
fn the_vectors_of_coord_are_current() {
    let mut ledger = TestLedger::new(Coord);
    let run = |(what, length, requests): (&str, usize, Vec<Request>)| {
        let requests: Vec<_> = requests.iter().map(Request::to_bytes).collect();
        let payload = encode_bundle(requests.iter().map(Vec::as_slice), length);
        let Execution::Committed { output } = ledger.execute(&payload) else { panic!("{what} failed") };
        json!({ "what": what, "payload": hex::encode(payload), "output": hex::encode(output) })
    };
    let bundles: Vec<_> = bundles().into_iter().map(run).collect();
    let entries = ["a2", "b1", "b2"].map(|key| entry_key(key.as_bytes()));
    let keys = [HEAD_KEY.to_vec()].into_iter().chain(entries).chain([lease_key(7), attached_key(7, b"a2")]);
    let leaf =
        |key: Vec<u8>| json!({ "key": hex::encode(&key), "value": hex::encode(ledger.get(&key).unwrap()) });
    let vectors = json!({ "bundles": bundles, "leaves": keys.map(leaf).collect::<Vec<_>>() });
    let text = serde_json::to_string_pretty(&vectors).unwrap() + "\n";
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(FILE, &text).unwrap();
    }
    assert!(std::fs::read_to_string(FILE).unwrap() == text, "coord.json differs: a format changed");
}
