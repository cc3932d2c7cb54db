//! The checks that etcd makes on writes and txns before it looks at any key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use quorate_types::coord::{Code, RULES};
use tonic::Status;

use super::errors::{invalid, refusal};
use super::pb::{self, request_op::Request as Op};
use super::range::{self, check_key};

pub(super) fn put(request: &pb::PutRequest) -> Result<(), Status> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(invalid("value is provided"));
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(invalid("lease is provided"));
    }
    Ok(())
}

/// Checks both branches, whichever will run.
pub(super) fn txn(request: &pb::TxnRequest) -> Result<(), Status> {
    shape(request, RULES.max_list, RULES.max_depth)?;
    writes(&request.success)?;
    writes(&request.failure).map(drop)
}

/// The longest list of a txn uses up `room` for the txns inside it.
fn shape(txn: &pb::TxnRequest, room: usize, levels: usize) -> Result<(), Status> {
    let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if longest > room || levels == 0 {
        return Err(refusal(Code::TooManyOps));
    }
    txn.compare.iter().try_for_each(|compare| check_key(&compare.key))?;
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
        Some(Op::RequestRange(request)) => range::check(request),
        Some(Op::RequestPut(request)) => put(request),
        Some(Op::RequestDeleteRange(request)) => check_key(&request.key),
        Some(Op::RequestTxn(inner)) => shape(inner, room - longest, levels - 1),
        None => Err(refusal(Code::KeyNotFound)),
    })
}

/// What a list of operations may write.
#[derive(Default)]
struct Writes<'a> {
    put: BTreeSet<&'a [u8]>,
    /// The starts and ends of ranges that do not overlap.
    deleted: BTreeMap<&'a [u8], Vec<u8>>,
}

impl<'a> Writes<'a> {
    /// The last deleted range that starts at or before `key`.
    fn last_deletion(&self, key: &[u8]) -> Option<(&'a [u8], &[u8])> {
        let mut earlier = self.deleted.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        earlier.next_back().map(|(from, to)| (*from, &to[..]))
    }

    fn put(&mut self, key: &'a [u8]) -> Result<(), Status> {
        let deleted = self.last_deletion(key).is_some_and(|(_, to)| key < to);
        if deleted || !self.put.insert(key) { Err(refusal(Code::DuplicateKey)) } else { Ok(()) }
    }

    fn delete(&mut self, mut from: &'a [u8], mut to: Vec<u8>) {
        if *to <= *from {
            return;
        }
        while let Some((start, end)) = self.last_deletion(&to)
            && end >= from
        {
            (from, to) = (from.min(start), to.max(end.to_vec()));
            self.deleted.remove(start);
        }
        self.deleted.insert(from, to);
    }
}

/// Refuses a list that puts a key twice, or both puts and deletes it.
///
/// Like etcd, this misses a deletion without an end, and one in a later nested txn than the put. The
/// ledger refuses those if a key would really change twice.
fn writes(ops: &[pb::RequestOp]) -> Result<Writes<'_>, Status> {
    let ops = || ops.iter().filter_map(|op| op.request.as_ref());
    let mut all = Writes::default();
    for op in ops() {
        if let Op::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, .. }) = op {
            all.delete(key, if range_end.is_empty() { [key, &[0][..]].concat() } else { range_end.clone() });
        }
    }
    for op in ops() {
        if let Op::RequestTxn(txn) = op {
            // Only one of the branches runs, so they may write the same keys.
            let (success, failure) = (writes(&txn.success)?, writes(&txn.failure)?);
            success.put.union(&failure.put).try_for_each(|key| all.put(key))?;
            for (from, to) in success.deleted.into_iter().chain(failure.deleted) {
                all.delete(from, to);
            }
        }
    }
    for op in ops() {
        if let Op::RequestPut(request) = op {
            all.put(&request.key)?;
        }
    }
    Ok(all)
}
