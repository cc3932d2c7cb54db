mod large;

use super::*;
use crate::TestLedger;
use quorate_types::coord::{
    Compare, Ending, Entry, LeaseGrant, LeaseRecord, Op, Put, RULES, Relation, Target, Txn, attached_key,
    encode_requests, entry_key, lease_key,
};
use quorate_types::roles::KeyRange;
use std::collections::BTreeMap;

struct Ledger(TestLedger<Coord>);

impl Ledger {
    fn with(requests: &[Request]) -> Self {
        let mut ledger = Self(TestLedger::new(Coord));
        assert!(ledger.run(requests).iter().all(|(code, _)| *code == Code::Done));
        ledger
    }

    fn padded(&mut self, requests: &[Request], length: usize) -> Vec<(Code, i64)> {
        let Execution::Committed { output } = self.0.execute(&encode_requests(requests, length)) else {
            panic!()
        };
        let output = Output::from_bytes(&output).unwrap();
        assert_eq!(output.head, self.head());
        output.outcomes.iter().map(|outcome| (outcome.code, outcome.revision)).collect()
    }

    fn run(&mut self, requests: &[Request]) -> Vec<(Code, i64)> {
        self.padded(requests, 200_000)
    }

    fn refuses(&mut self, request: Request, code: Code) {
        let before = self.head();
        assert_eq!(self.run(&[request]), [(code, before.revision)]);
        assert_eq!(self.head(), before);
    }

    fn head(&self) -> Head {
        self.0.get(HEAD_KEY).map_or(Head::EMPTY, |leaf| Head::from_bytes(&leaf).unwrap())
    }

    /// Creation revision, last revision, version and lease.
    fn numbers(&self, key: &str) -> Option<[i64; 4]> {
        let leaf = self.0.get(&entry_key(key.as_bytes()))?;
        let entry = Entry::from_bytes(&leaf).unwrap();
        Some([entry.created, entry.modified, entry.version, entry.lease])
    }

    fn lease(&self, id: i64) -> Option<LeaseRecord> {
        self.0.get(&lease_key(id)).map(|leaf| LeaseRecord::from_bytes(&leaf).unwrap())
    }
}

fn sized(key: &str, length: usize, lease: i64) -> Op {
    Op::Put(Put { key: key.into(), value: Some(vec![7; length]), lease: Some(lease) })
}

fn put(key: &str) -> Op {
    sized(key, 1, 0)
}

fn delete(prefix: &str) -> Op {
    Op::Delete(KeyRange::prefix(prefix.as_bytes()))
}

fn all(success: Vec<Op>) -> Request {
    Request::Txn(Txn { success, ..Txn::default() })
}

fn grant(id: i64, scope: &str, ending: Ending) -> Request {
    let scope = KeyRange::prefix(scope.as_bytes());
    Request::Grant(LeaseGrant { id, ttl_s: 5, scope, ending, note: Vec::new() })
}

fn revoke(id: i64) -> Request {
    Request::Revoke { id, serial: None }
}

#[test]
fn a_request_that_changes_keys_makes_one_revision() {
    let mut ledger = Ledger::with(&[]);
    let requests = [
        all(vec![put("a"), put("b")]),
        put("a").into(),
        delete("c").into(),
        Request::Skip,
        delete("b").into(),
    ];
    assert_eq!(ledger.run(&requests), [2, 3, 3, 4, 5].map(|revision| (Code::Done, revision)));
    assert_eq!((ledger.numbers("a"), ledger.numbers("b")), (Some([2, 3, 2, 0]), None));
    assert_eq!(ledger.head().bytes, 2 + 33 + 256);
    ledger.run(&[put("b").into()]);
    assert_eq!(ledger.numbers("b"), Some([6, 6, 1, 0]));
}

#[test]
fn comparisons_see_the_state_before_the_request() {
    let holds = |range: KeyRange, relation, target| {
        let mut ledger = Ledger::with(&[put("k1").into(), put("k2").into(), put("k2").into()]);
        let compare = vec![Compare { range, relation, target }];
        let inner = Txn { compare, success: vec![put("then")], failure: vec![put("else")] };
        ledger.run(&[all(vec![put("new"), delete("k"), Op::Txn(inner)])]);
        assert_ne!(ledger.numbers("then").is_some(), ledger.numbers("else").is_some());
        ledger.numbers("then").is_some()
    };
    let (new, both) = (KeyRange::key(b"new"), KeyRange::prefix(b"k"));
    assert!(holds(new.clone(), Relation::Equal, Target::Created(0)));
    assert!(!holds(new, Relation::NotEqual, Target::Value(vec![1])));
    assert!(holds(KeyRange::prefix(b"none"), Relation::Less, Target::Version(1)));
    assert!(holds(both.clone(), Relation::Equal, Target::Value(vec![7])));
    assert!(holds(both.clone(), Relation::Greater, Target::Modified(1)));
    assert!(!holds(both.clone(), Relation::Greater, Target::Modified(2)));
    assert!(!holds(both.clone(), Relation::Less, Target::Modified(4)));
    assert!(holds(both, Relation::NotEqual, Target::Lease(3)));
}

#[test]
fn a_refused_request_changes_nothing() {
    let mut ledger = Ledger::with(&[put("a").into(), grant(1, "l/", Ending::Delete), Request::Compact(2)]);
    let keeping = |value, lease| Op::Put(Put { key: b"absent".to_vec(), value, lease });
    for (op, code) in [
        (put("first"), Code::DuplicateKey),
        (delete("f"), Code::DuplicateKey),
        (put(""), Code::BadKey),
        (keeping(None, Some(0)), Code::KeyNotFound),
        (keeping(Some(vec![]), None), Code::KeyNotFound),
        (sized("l/a", 1, 2), Code::LeaseNotFound),
        (sized("m", 1, 1), Code::OutOfScope),
        (Op::CheckRevision(1), Code::Compacted),
        (Op::CheckRevision(3), Code::FutureRevision),
    ] {
        ledger.refuses(all(vec![put("first"), op]), code);
        assert_eq!(ledger.numbers("first"), None);
    }
    ledger.refuses(all(vec![delete("a"), put("a")]), Code::DuplicateKey);
    ledger.refuses(grant(1, "", Ending::Delete), Code::LeaseExists);
    ledger.refuses(Request::Renew(2), Code::LeaseNotFound);
    ledger.refuses(Request::Compact(2), Code::Compacted);
    ledger.refuses(Request::Compact(3), Code::FutureRevision);
    assert_eq!(ledger.run(&[all(vec![Op::CheckRevision(2), delete("a"), delete("")])]), [(Code::Done, 3)]);
    assert!(matches!(ledger.0.execute(&[0]), Execution::Failed { reason: FailReason::Malformed, .. }));
}

#[test]
fn the_end_of_a_lease_deletes_or_detaches_its_keys() {
    let keys = [("a", -1), ("b", -1), ("moved", -1), ("c", 2)].map(|(key, lease)| sized(key, 1, lease));
    let mut ledger =
        Ledger::with(&[grant(-1, "", Ending::Delete), grant(2, "", Ending::Detach), all(keys.into())]);
    let keep_lease = Op::Put(Put { key: b"b".to_vec(), value: Some(vec![0; 3_000]), lease: None });
    ledger.run(&[all(vec![sized("moved", 1, 2), keep_lease])]);
    assert_eq!([-1, 2].map(|id| ledger.lease(id).unwrap().weight), [9, 4]);
    assert_eq!(ledger.run(&[revoke(-1), revoke(2)]), [(Code::Done, 4), (Code::Done, 5)]);
    let expected = [None, None, Some([2, 5, 3, 0]), Some([2, 5, 2, 0])];
    assert_eq!(["a", "b", "moved", "c"].map(|key| ledger.numbers(key)), expected);
    assert_eq!((ledger.lease(2), ledger.0.get(&attached_key(2, b"c"))), (None, None));
    ledger.run(&[delete("").into()]);
    assert_eq!(ledger.head().bytes, 0);
}

#[test]
fn a_renewal_defeats_the_revocation_of_an_older_serial() {
    let mut ledger = Ledger::with(&[grant(1, "", Ending::Delete), Request::Renew(1)]);
    ledger.refuses(Request::Revoke { id: 1, serial: Some(1) }, Code::Renewed);
    // A new lease with the same id does not inherit a serial.
    ledger.run(&[revoke(1), grant(1, "", Ending::Delete)]);
    ledger.refuses(Request::Revoke { id: 1, serial: Some(2) }, Code::Renewed);
    assert_eq!(ledger.run(&[Request::Revoke { id: 1, serial: Some(3) }]), [(Code::Done, 1)]);
    assert_eq!(ledger.lease(1), None);
}

#[test]
fn a_bundle_pays_for_its_work_with_its_length() {
    let mut ledger = Ledger::with(&[all(vec![sized("k1", 10 << 10, 0), sized("k2", 10 << 10, 0)])]);
    // The put weighs 1, the search 1, each key 6, and the skip 1.
    let requests = [put("a").into(), delete("k").into(), Request::Skip];
    assert_eq!(ledger.padded(&requests, 14 * 32 - 1), [(Code::Done, 3), (Code::Short, 3), (Code::Short, 3)]);
    assert!(ledger.numbers("k1").is_some());
    assert_eq!(ledger.padded(&requests, 15 * 32), [4, 5, 6].map(|revision| (Code::Done, revision)));
    assert_eq!(ledger.padded(&[Request::Skip], 31), [(Code::Short, 6)]);
}

#[test]
fn a_key_pays_for_each_lease_that_it_joins_or_leaves() {
    let key = "k".repeat(600);
    let leases = [1, 2].map(|id| grant(id, "", Ending::Delete));
    let mut ledger = Ledger::with(&leases);
    ledger.run(&[sized(&key, 0, 1).into()]);
    // The key and its place in a list weigh 2 each, and each lease 1.
    for (lease, units) in [(1, 3), (2, 8), (0, 5)] {
        let (request, mut limits) = (sized(&key, 0, lease).into(), Limits::none());
        let leaves = [entry_key(key.as_bytes()), lease_key(1), lease_key(2)];
        let view: BTreeMap<Vec<u8>, Arc<[u8]>> =
            leaves.map(|leaf| (leaf.clone(), ledger.0.get(&leaf).unwrap())).into();
        execute(&request, &ledger.head(), &view, &mut limits).unwrap();
        assert_eq!(limits.used, units, "lease {lease}");
    }
}

#[test]
fn a_search_may_begin_at_a_key_of_any_length() {
    let [first, second] = ["a", "b"].map(|letter| letter.repeat(RULES.max_key_bytes));
    let leased = [&first, &second].map(|key| sized(key, 1, 1));
    let mut ledger = Ledger::with(&[grant(1, "", Ending::Detach), all(leased.into()), revoke(1)]);
    let from = [first.as_bytes(), &[0; 100_000]].concat();
    ledger.run(&[Op::Delete(KeyRange { from, to: None }).into()]);
    assert_eq!((ledger.numbers(&first), ledger.numbers(&second)), (Some([2, 3, 2, 0]), None));
}

#[test]
fn one_bundle_can_revoke_the_heaviest_lease() {
    let most = quorate_types::limits::MAX_TRANSACTION_BYTES as usize;
    let mut ledger = Ledger::with(&[grant(1, "", Ending::Detach)]);
    for key in 0..51 {
        assert_eq!(ledger.run(&[sized(&key.to_string(), 79 << 10, 1).into()])[0].0, Code::Done);
    }
    assert_eq!(ledger.lease(1).unwrap().weight, 8_160);
    ledger.refuses(sized("more", 0, 1).into(), Code::LeaseFull);
    assert_eq!(ledger.padded(&[revoke(1)], most - 512)[0].0, Code::Done);
}

#[test]
fn a_full_store_accepts_what_does_not_grow_it() {
    let mut ledger = Ledger::with(&[put("a").into(), grant(1, "", Ending::Delete)]);
    ledger.0.put(HEAD_KEY, Head { bytes: RULES.max_stored_bytes, ..ledger.head() }.to_bytes());
    ledger.refuses(sized("a", 2, 0).into(), Code::NoSpace);
    ledger.refuses(grant(2, "", Ending::Delete), Code::NoSpace);
    let requests = [put("a").into(), Request::Renew(1), delete("a").into(), put("b").into()];
    assert!(ledger.run(&requests).iter().all(|(code, _)| *code == Code::Done));
}

impl View for BTreeMap<Vec<u8>, Arc<[u8]>> {
    fn get(&self, leaf: &[u8]) -> Option<Arc<[u8]>> {
        BTreeMap::get(self, leaf).cloned()
    }

    fn next_key(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.range(from.to_vec()..).next().map(|(leaf, _)| leaf.clone())
    }
}

#[test]
fn the_hash_tells_apart_histories_that_end_in_the_same_numbers() {
    let head =
        |op: Op| execute(&op.into(), &Head::EMPTY, &BTreeMap::new(), &mut Limits::none()).unwrap().head;
    assert_eq!(head(put("a")), Ledger::with(&[put("a").into()]).head());
    assert_ne!(head(put("a")), head(put("b")));
}

/// Runs `requests` for a sender whose only right is `permission`.
fn codes_with(verb: quorate_types::roles::Verb, prefix: &str, requests: &[Request]) -> Vec<Code> {
    let range = KeyRange::prefix(prefix.as_bytes()).behind(quorate_types::coord::ENTRY);
    let permission = quorate_types::roles::Permission { app: Some("any".into()), verb, range: Some(range) };
    let allowed = crate::roles::Allowed::of(&permission.grants().unwrap().iter().collect::<Vec<_>>());
    let (mut head, mut leaves) = (Head::EMPTY, BTreeMap::new());
    for request in [grant(1, "", Ending::Delete), grant(2, "acme/", Ending::Delete)] {
        let effect = execute(&request, &head, &leaves, &mut Limits::none()).unwrap();
        leaves.extend(effect.changes.into_iter().map(|(leaf, value)| (leaf, value.unwrap().into())));
        head = effect.head;
    }
    let limits = &mut Limits::of_bundle(&RULES, 10_000, 10_000, Some(crate::ClientRights(vec![&allowed])));
    requests
        .iter()
        .map(|request| execute(request, &head, &leaves, limits).err().unwrap_or(Code::Done))
        .collect()
}

#[test]
fn a_narrow_key_stays_within_its_range() {
    use quorate_types::roles::Verb;
    let comparing = |key: &str| {
        let compare = Compare {
            range: KeyRange::key(key.as_bytes()),
            relation: Relation::Equal,
            target: Target::Version(0),
        };
        Request::Txn(Txn { compare: vec![compare], ..Txn::default() })
    };
    let own = [
        sized("acme/a", 1, 2).into(),
        delete("acme/").into(),
        grant(3, "acme/x", Ending::Delete),
        Request::Renew(2),
        revoke(2),
        Request::Skip,
        Request::Stage { lease: 2, bytes: vec![1] },
        large::staged("acme/a", 2, &[]).into(),
    ];
    let wider = [
        put("other").into(),
        delete("acme").into(),
        comparing("other"),
        Op::Txn(Txn { failure: vec![put("other")], ..Txn::default() }).into(),
        sized("acme/a", 1, 1).into(),
        grant(3, "", Ending::Delete),
        Request::Renew(1),
        revoke(1),
        Request::Compact(1),
        Request::Stage { lease: 1, bytes: vec![1] },
        large::staged("other", 2, &[]).into(),
        // The pieces of another tenant.
        large::staged("acme/a", 1, &[]).into(),
    ];
    assert_eq!(codes_with(Verb::Write, "acme/", &[Request::Advance(9)]), [Code::Denied]);
    assert_eq!(codes_with(Verb::Write, "acme/", &own), [Code::Done; 8]);
    assert_eq!(codes_with(Verb::Write, "acme/", &wider), [Code::Denied; 12]);
    assert_eq!(codes_with(Verb::Write, "", &wider), [Code::Done; 12]);
    assert_eq!(codes_with(Verb::Read, "", &own), [Code::Denied; 8]);
    assert_eq!(codes_with(Verb::Read, "acme/", &[comparing("acme/a")]), [Code::Done]);
}
