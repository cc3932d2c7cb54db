//! The fuzz target for payloads of `coord`.

use crate::memory::bounded;
use quorate_ledger::coord::{Coord, Limits, View, execute};
use quorate_ledger::{Execution, TestLedger};
use quorate_types::FailReason;
use quorate_types::coord::{
    ATTACHED, Code, Compare, ENTRY, Ending, Entry, Head, LEASE, LeaseGrant, LeaseId, LeaseRecord, Op, Output,
    PIECE, Put, RULES, Relation, Request, Staged, Target, Txn, WIDER_RULES, attached_key, decode_bundle,
    encode_requests as payload, lease_key, part_keys, split_length,
};
use quorate_types::roles::KeyRange;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Executes `bytes` as a payload, twice, on a state with a few keys and leases.
pub fn bundle(bytes: &[u8]) {
    let mut pair = Pair { ledger: TestLedger::new(Coord), head: Head::EMPTY, leaves: BTreeMap::new() };
    pair.ledger.is_upgraded = true;
    let Ok(requests) = bounded(bytes, decode_bundle) else {
        let malformed = Execution::Failed { reason: FailReason::Malformed, operation: 0, output: Vec::new() };
        return assert_eq!(pair.ledger.execute(bytes), malformed);
    };
    assert_eq!(payload(&requests, bytes.len()), bytes, "a bundle has one layout");
    let first = [
        grant(1, KeyRange::ALL, Ending::Delete),
        grant(2, KeyRange::prefix(b"b"), Ending::Detach),
        put(b"a", 1, 0).into(),
        put(b"b", 2_000, 1).into(),
        put(b"b1", 0, 2).into(),
        put(b"c", 1, 1).into(),
    ];
    pair.run(&first, 0);
    pair.run(&requests, bytes.len());
    pair.run(&requests, bytes.len());
    pair.check_sums();
}

/// A ledger, and a mirror that replays the requests that took effect.
struct Pair {
    ledger: TestLedger<Coord>,
    head: Head,
    /// The mirror's leaves, without the head.
    leaves: BTreeMap<Vec<u8>, Arc<[u8]>>,
}

impl View for Pair {
    fn get(&self, leaf: &[u8]) -> Option<Arc<[u8]>> {
        self.leaves.get(leaf).cloned()
    }

    fn next_key(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.leaves.range(from.to_vec()..).next().map(|(leaf, _)| leaf.clone())
    }
}

impl Pair {
    fn run(&mut self, requests: &[Request], length: usize) {
        let payload = payload(requests, length);
        let Execution::Committed { output } = self.ledger.execute(&payload) else {
            panic!("a bundle failed")
        };
        #[cfg(feature = "transport")]
        quorate::fuzzing::describe_bundle(&payload, &output);
        let output = Output::from_bytes(&output).expect("an output must decode");
        assert_eq!(output.outcomes.len(), requests.len());
        let (mut limits, mut changed) = (Limits::none().priced_by(&WIDER_RULES), Vec::new());
        for (request, outcome) in requests.iter().zip(output.outcomes) {
            if outcome.code == Code::Done {
                let effect = execute(request, &self.head, self, &mut limits).expect("a replay must succeed");
                self.head = effect.head;
                for (leaf, value) in effect.changes {
                    match value {
                        Some(value) => self.leaves.insert(leaf.clone(), value.into()),
                        None => self.leaves.remove(&leaf),
                    };
                    changed.push(leaf);
                }
            }
            assert_eq!(outcome.revision, self.head.revision);
        }
        assert_eq!(output.head, self.head);
        assert!(changed.iter().all(|leaf| self.stored(leaf) == self.get(leaf)), "the leaves differ");
        assert!(limits.used * RULES.bytes_per_unit <= payload.len() as u64, "some work is unpaid");
    }

    /// A leaf of the ledger, with the parts of a split entry joined.
    fn stored(&self, leaf: &[u8]) -> Option<Arc<[u8]>> {
        let value = self.ledger.get(leaf)?;
        let Some(length) = split_length(&value).filter(|_| leaf[0] == ENTRY) else { return Some(value) };
        Some(
            part_keys(&leaf[1..], length)
                .map(|part| self.ledger.get(&part))
                .collect::<Option<Vec<_>>>()?
                .concat()
                .into(),
        )
    }

    /// Checks that the head, the leases and their lists agree with the entries.
    fn check_sums(&self) {
        let size = |(leaf, value): (&Vec<u8>, &Arc<[u8]>)| (leaf.len() + value.len()) as u64;
        assert_eq!(
            self.head.bytes,
            self.leaves.iter().map(|leaf| size(leaf) + Head::LEAF_BYTES).sum::<u64>()
        );
        let of_kind = |kind: u8| self.leaves.iter().filter(move |(leaf, _)| leaf[0] == kind);
        let lease = |value: &[u8]| LeaseRecord::from_bytes(value).expect("a lease must decode");
        let (mut listed, mut weights) = (BTreeSet::new(), BTreeMap::new());
        for (leaf, value) in of_kind(ENTRY) {
            let id = Entry::from_bytes(value).expect("an entry must decode").lease;
            if id != 0 {
                assert!(lease(&self.leaves[&lease_key(id)]).scope.contains(&leaf[1..]));
                let listing = attached_key(id, &leaf[1..]).len() as u64;
                listed.insert(attached_key(id, &leaf[1..]));
                *weights.entry(lease_key(id)).or_insert(0) += 2 + size((leaf, value)) / 512 + listing / 512;
            }
        }
        for piece @ (leaf, _) in of_kind(PIECE) {
            let lease = [&[LEASE], &leaf[1..9]].concat();
            assert!(self.leaves.contains_key(&lease), "a piece has outlived its lease");
            *weights.entry(lease).or_insert(0) += 1 + size(piece) / 512;
        }
        assert!(of_kind(ATTACHED).map(|(leaf, _)| leaf).eq(&listed), "the lists of the leases are wrong");
        for (leaf, value) in of_kind(LEASE) {
            assert_eq!(lease(value).weight, weights.get(leaf).copied().unwrap_or(0));
        }
    }
}

fn grant(id: LeaseId, scope: KeyRange, ending: Ending) -> Request {
    Request::Grant(LeaseGrant { id, ttl_s: 5, scope, ending, note: b"note".to_vec() })
}

fn put(key: &[u8], length: usize, lease: LeaseId) -> Op {
    Op::Put(Put { key: key.to_vec(), value: Some(vec![7; length]), lease: Some(lease) })
}

/// Payloads with every kind of request, each with a name.
pub(crate) fn samples() -> [(&'static str, Vec<u8>); 8] {
    let compare = |relation, target| Compare { range: KeyRange::prefix(b"b"), relation, target };
    let keeping = |key: &[u8], value, lease| Op::Put(Put { key: key.to_vec(), value, lease });
    let inner = Txn {
        compare: vec![compare(Relation::Equal, Target::Value(vec![7]))],
        success: vec![put(b"e", 1, 0)],
        failure: vec![Op::Delete(KeyRange::key(b"a")), Op::Delete(KeyRange::ALL)],
    };
    let txn = Txn {
        compare: vec![
            compare(Relation::Equal, Target::Version(1)),
            compare(Relation::Greater, Target::Created(1)),
            compare(Relation::Less, Target::Modified(9)),
            compare(Relation::NotEqual, Target::Lease(0)),
        ],
        success: vec![Op::CheckRevision(3), put(b"b2", 1, 0)],
        failure: vec![Op::Txn(inner)],
    };
    let puts = [keeping(b"b", None, Some(2)), keeping(b"c", Some(Vec::new()), None), put(b"b1", 1, 1)];
    let leases = [
        grant(3, KeyRange::key(b"a"), Ending::Detach),
        put(b"a", 1, 3).into(),
        Request::Renew(1),
        Request::Revoke { id: 2, serial: Some(2) },
        Request::Revoke { id: 1, serial: None },
    ];
    let hash = quorate_crypto::sha256(b"piece").0;
    let pieces = [
        Request::Stage { lease: 2, bytes: b"piece".to_vec() },
        Op::PutStaged(Staged { key: b"c".to_vec(), staged_under: 2, pieces: vec![hash; 2], lease: None })
            .into(),
        Request::Revoke { id: 2, serial: None },
    ];
    let [first, second] = [1, 2].map(|id| Request::Revoke { id, serial: None });
    [
        ("pieces", payload(&pieces, 500)),
        ("advance", payload(&[first, second, Op::Delete(KeyRange::ALL).into(), Request::Advance(99)], 800)),
        ("txn", payload(&[Request::Txn(txn)], 400)),
        ("puts", payload(&puts.map(Request::from), 200)),
        ("leases", payload(&leases, 250)),
        ("revisions", payload(&[Request::Skip, Request::Compact(4), Op::CheckRevision(3).into()], 0)),
        ("short", payload(&[Op::Delete(KeyRange::ALL).into(), Request::Skip], 0)),
        ("lying-list", vec![1, 1, 255, 255, 255, 255]),
    ]
}
