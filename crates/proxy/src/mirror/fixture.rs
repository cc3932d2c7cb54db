//! A ledger with a mirror that follows it, for tests.

use quorate_ledger::coord::Coord;
use quorate_ledger::{Execution, TestLedger};
use quorate_types::TransactionId;
use quorate_types::coord::{
    Code, Ending, HEAD_KEY, LeaseGrant, LeaseId, Op, Put, Request, Revision, Txn, attached_key,
    encode_bundle, entry_key, lease_key,
};
use quorate_types::roles::KeyRange;

use super::{Event, Mirror, Written};

/// The keys whose leaves [`Pair::leaves`] finds.
pub(super) const KEYS: [&[u8]; 7] = [b"a", b"a\0", b"a/1", b"a/2", b"a\xff", b"b", b"\xff"];
/// The leases whose leaves [`Pair::leaves`] finds.
pub(super) const LEASES: [LeaseId; 3] = [1, 255, -1];
/// More than any test needs, as a size of the history or of a poll.
pub(super) const PLENTY: usize = usize::MAX;

pub(super) struct Pair {
    pub(super) ledger: TestLedger<Coord>,
    pub(super) mirror: Mirror,
}

/// A transaction that the ledger has committed.
pub(super) struct Committed {
    pub(super) id: TransactionId,
    pub(super) payload: Vec<u8>,
    pub(super) output: Vec<u8>,
}

impl Pair {
    pub(super) fn new(history_bytes: usize) -> Self {
        Self { ledger: TestLedger::new(Coord), mirror: Mirror::new(history_bytes) }
    }

    /// Executes a bundle of at least `length` bytes on the ledger alone.
    pub(super) fn commit(&mut self, requests: &[Request], length: usize) -> Committed {
        let requests: Vec<_> = requests.iter().map(Request::to_bytes).collect();
        let payload = encode_bundle(requests.iter().map(Vec::as_slice), length);
        let id = self.ledger.context.id;
        match self.ledger.execute(&payload) {
            Execution::Committed { output } => Committed { id, payload, output },
            other => panic!("the bundle failed: {other:?}"),
        }
    }

    /// Executes a bundle on the ledger and replays it in the mirror.
    pub(super) fn run(&mut self, requests: &[Request], length: usize) -> Vec<Result<Written, Code>> {
        let Committed { id, payload, output } = self.commit(requests, length);
        let (replayed, results): (Vec<_>, _) =
            self.mirror.apply(id, &payload, &output).unwrap().into_iter().unzip();
        assert_eq!(replayed, requests);
        results
    }

    /// Runs requests that must all take effect.
    pub(super) fn write(&mut self, requests: &[Request]) -> Vec<Written> {
        self.run(requests, 1_024 + requests.len() * 128).into_iter().map(Result::unwrap).collect()
    }

    /// The ledger's leaves in order, with the head.
    pub(super) fn leaves(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut keys = vec![HEAD_KEY.to_vec()];
        keys.extend(KEYS.map(entry_key));
        keys.extend(LEASES.map(lease_key));
        keys.extend(LEASES.iter().flat_map(|id| KEYS.map(|key| attached_key(*id, key))));
        keys.into_iter().filter_map(|key| self.ledger.get(&key).map(|value| (key, value.to_vec()))).collect()
    }
}

pub(super) fn put_op(key: &str, value: &str, lease: LeaseId) -> Op {
    Op::Put(Put { key: key.into(), value: Some(value.into()), lease: Some(lease) })
}

pub(super) fn put(key: &str, value: &str) -> Request {
    put_op(key, value, 0).into()
}

pub(super) fn delete(prefix: &str) -> Request {
    Op::Delete(KeyRange::prefix(prefix.as_bytes())).into()
}

pub(super) fn txn(success: Vec<Op>) -> Request {
    Request::Txn(Txn { success, ..Txn::default() })
}

pub(super) fn grant(id: LeaseId, ending: Ending) -> Request {
    Request::Grant(LeaseGrant { id, ttl_s: 10, scope: KeyRange::ALL, ending, note: b"note".to_vec() })
}

/// The key and revision of each event.
pub(super) fn brief(events: &[Event]) -> Vec<(&str, Revision)> {
    events.iter().map(|event| (str::from_utf8(&event.key).unwrap(), event.revision)).collect()
}
