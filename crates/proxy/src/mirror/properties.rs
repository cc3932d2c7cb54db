//! Random bundles give the mirror the ledger's leaves, and watches the differences between them.

mod replicas;

use std::cell::RefCell;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
use proptest::sample::{Index, select};
use quorate_ledger::coord::View;
use quorate_types::coord::{
    APP, Code, Compare, Ending, HEAD_KEY, Head, LeaseGrant, LeaseId, Op, Put, Relation, Request, Target, Txn,
    encode_bundle,
};
use quorate_types::roles::{KeyRange, Permission, Verb};

use super::fixture::{Committed, KEYS, LEASES, PLENTY, Pair};
use super::{Event, Mirror, Snapshot};
use replicas::{CLIENTS, Replicas};

fn key() -> impl Strategy<Value = Vec<u8>> {
    select(&KEYS[..]).prop_map(<[u8]>::to_vec)
}

fn lease() -> impl Strategy<Value = LeaseId> {
    select(&LEASES[..])
}

fn range() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        key().prop_map(|key| KeyRange::key(&key)),
        key().prop_map(|key| KeyRange::prefix(&key)),
        (key(), option::of(key())).prop_map(|(from, to)| KeyRange { from, to }),
    ]
}

fn compare() -> impl Strategy<Value = Compare> {
    let relation = select(vec![Relation::Equal, Relation::Greater, Relation::Less, Relation::NotEqual]);
    let target = prop_oneof![
        (0..3i64).prop_map(Target::Version),
        (0..20i64).prop_map(Target::Created),
        (0..20i64).prop_map(Target::Modified),
        Just(Target::Value(vec![1])),
        lease().prop_map(Target::Lease),
    ];
    (range(), relation, target).prop_map(|(range, relation, target)| Compare { range, relation, target })
}

fn op() -> impl Strategy<Value = Op> {
    let value = option::weighted(0.9, select(vec![vec![], vec![1], vec![2; 1_500]]));
    let lease = option::weighted(0.9, prop_oneof![Just(0), lease()]);
    let simple = prop_oneof![
        8 => (key(), value, lease).prop_map(|(key, value, lease)| Op::Put(Put { key, value, lease })),
        2 => range().prop_map(Op::Delete),
        1 => (0..20i64).prop_map(Op::CheckRevision),
    ];
    simple.prop_recursive(2, 6, 3, |op| {
        (vec(compare(), 0..2), vec(op.clone(), 0..4), vec(op, 0..3))
            .prop_map(|(compare, success, failure)| Op::Txn(Txn { compare, success, failure }))
    })
}

fn request() -> impl Strategy<Value = Request> {
    let scope = prop_oneof![3 => Just(KeyRange::ALL), 1 => range()];
    let grant = (lease(), scope, select(vec![Ending::Delete, Ending::Detach]))
        .prop_map(|(id, scope, ending)| LeaseGrant { id, ttl_s: 5, scope, ending, note: vec![] });
    prop_oneof![
        14 => op().prop_map(Request::from),
        4 => grant.prop_map(Request::Grant),
        1 => lease().prop_map(Request::Renew),
        2 => (lease(), option::of(0..6u64)).prop_map(|(id, serial)| Request::Revoke { id, serial }),
        1 => (0..20i64).prop_map(Request::Compact),
        1 => Just(Request::Skip),
    ]
}

/// The requests of a bundle and its length. The small lengths often leave too few units of work.
fn bundle() -> impl Strategy<Value = (Vec<Request>, usize)> {
    (vec(request(), 0..10), select(vec![0, 0, 200, 20_000]))
}

/// The leaves of `snapshot` in order, without the head.
fn leaves(snapshot: &Snapshot) -> Vec<(Vec<u8>, Vec<u8>)> {
    let next = |key: &Vec<u8>| snapshot.next_key(&[key, &[0][..]].concat());
    let keys = std::iter::successors(snapshot.next_key(&[]), next);
    keys.map(|key| (key.clone(), snapshot.get(&key).unwrap().to_vec())).collect()
}

/// Checks that `mirror` has exactly the `expected` leaves, which include any head.
fn assert_has(mirror: &Mirror, mut expected: Vec<(Vec<u8>, Vec<u8>)>) {
    let head = if expected.first().is_some_and(|(key, _)| key == HEAD_KEY) {
        Head::from_bytes(&expected.remove(0).1).unwrap()
    } else {
        Head::EMPTY
    };
    let latest = mirror.latest();
    assert_eq!((latest.head(), leaves(&latest)), (head, expected));
}

/// The events that lead from `before` to `after`, by key.
fn differences(before: &Snapshot, after: &Snapshot) -> impl Iterator<Item = Event> {
    let revision = after.revision();
    KEYS.into_iter()
        .map(move |key| Event {
            key: key.into(),
            revision,
            item: after.item(key),
            previous: before.item(key),
        })
        .filter(|event| event.item != event.previous)
}

proptest! {
    #[test]
    fn the_mirror_has_the_leaves_of_the_ledger(
        missed in vec(bundle(), 0..4),
        followed in vec((bundle(), any::<bool>()), 1..10),
        ranges in vec(range(), 1..6),
    ) {
        let mut pair = Pair::new(PLENTY);
        for (requests, length) in &missed {
            pair.commit(requests, *length);
        }
        pair.mirror.reset(pair.leaves()).unwrap();
        let from = pair.mirror.oldest();
        let mut watches: Vec<_> =
            ranges.iter().map(|range| (range, pair.mirror.watch(range.clone(), from), Vec::new())).collect();
        let mut events = Vec::new();

        for ((requests, length), poll) in &followed {
            for written in pair.run(requests, *length).into_iter().flatten() {
                events.extend(differences(&written.before, &written.after));
            }
            assert_has(&pair.mirror, pair.leaves());
            for (_, watch, seen) in watches.iter_mut().filter(|_| *poll) {
                seen.extend(watch.poll(500).unwrap());
            }
        }

        for (range, mut watch, mut seen) in watches {
            seen.extend(watch.poll(PLENTY).unwrap());
            assert!(seen.is_sorted_by_key(|event| event.revision));
            seen.sort_by_key(|event| (event.revision, event.key.clone()));
            let expected: Vec<_> = events.iter().filter(|event| range.contains(&event.key)).cloned().collect();
            assert_eq!((seen, watch.synced()), (expected, pair.mirror.latest().revision()));
        }
    }
}

/// The verbs and ranges that one client has in `coord`.
fn role() -> impl Strategy<Value = Vec<(Verb, KeyRange)>> {
    let range =
        prop_oneof![Just(KeyRange::ALL), range().prop_filter("it has keys", |range| !range.is_empty())];
    vec((select(vec![Verb::Read, Verb::Write, Verb::Write]), range), 1..4)
}

fn payload() -> impl Strategy<Value = Vec<u8>> {
    bundle().prop_map(|(requests, length)| {
        let requests: Vec<_> = requests.iter().map(Request::to_bytes).collect();
        encode_bundle(requests.iter().map(Vec::as_slice), length)
    })
}

#[test]
fn the_mirror_has_the_leaves_of_real_machines_with_roles() {
    let refusals = RefCell::new(Vec::new());
    proptest!(|(
        roles in vec(role(), usize::from(CLIENTS)),
        blocks in vec(vec((0..CLIENTS, payload()), 1..5), 1..8),
        start in any::<Index>(),
    )| {
        let grants_of = |role: &Vec<(Verb, KeyRange)>| {
            let permission = |(verb, range)| Permission { app: Some(APP.into()), verb, range: Some(range) };
            role.iter().cloned().flat_map(|allowed| permission(allowed).grants().unwrap()).collect()
        };
        let mut replicas = Replicas::new(&roles.iter().map(grants_of).collect::<Vec<_>>());
        let (missed, followed) = blocks.split_at(start.index(blocks.len()));
        for block in missed {
            replicas.commit(APP, block.clone());
        }
        let mirror = Mirror::new(PLENTY);
        mirror.reset(replicas.leaves.clone()).unwrap();

        for block in followed {
            for ((sender, _), committed) in block.iter().zip(replicas.commit(APP, block.clone())) {
                let may_write = |event: Event| {
                    let mut role = roles[usize::from(*sender)].iter();
                    role.any(|(verb, range)| *verb == Verb::Write && range.contains(&event.key))
                };
                let Committed { id, payload, output } = committed;
                for (request, result) in mirror.apply(id, &payload, &output).unwrap() {
                    match result {
                        Ok(done) => assert!(differences(&done.before, &done.after).all(may_write), "{request:?}"),
                        Err(code) => refusals.borrow_mut().push(code),
                    }
                }
            }
            assert_has(&mirror, replicas.leaves.clone());
        }
    });
    for code in [Code::Short, Code::Denied] {
        assert!(refusals.borrow().contains(&code), "no request got the code {code:?}");
    }
}
