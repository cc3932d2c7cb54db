//! etcd's `DeleteRange`, which may take steps if the keys are too many for one transaction.

use quorate_ledger::coord::weight;
use quorate_types::coord::{Op, RULES, Request, Txn};
use quorate_types::roles::KeyRange;
use tonic::Status;

use super::errors::{Failure, status, too_large};
use super::kv::Kv;
use super::range::bounded;
use super::{key_range, pb};
use crate::{Error, Snapshot, Store};

const ADVICE: &str = "one transaction cannot delete so much; delete smaller ranges, or let the proxy take steps, \
                      which is not atomic: --split-deletes";

pub(super) async fn delete(
    kv: &Kv,
    request: pb::DeleteRangeRequest,
) -> Result<pb::DeleteRangeResponse, Status> {
    match kv.delete_at_once(request.clone()).await {
        Err(Failure::Store(Error::TooLarge)) if !request.range_end.is_empty() => {}
        result => return Ok(result?),
    }
    let store = &kv.store;
    if !kv.splits_deletes {
        return Err(too_large(ADVICE));
    }
    let mut rest = key_range(&request.key, &request.range_end);
    // The ledger checks the rights of a branch that does not run, so no step is refused after another.
    let trial = Txn { failure: vec![Op::Delete(rest.clone())], ..Txn::default() };
    let state = store.write(Request::Txn(trial)).await.map_err(status)?.after;
    if request.prev_kv {
        let range = rest.clone();
        bounded(move |budget| {
            state.range(&range).try_for_each(|item| budget.hold(item.key.len() + item.value.len()))
        })
        .await?;
    }
    let mut all = pb::DeleteRangeResponse::default();
    loop {
        let next = next_step(store, &store.mirror().latest(), &rest);
        let range_end = next.clone().unwrap_or_else(|| request.range_end.clone());
        let step = pb::DeleteRangeRequest { key: rest.from, range_end, prev_kv: request.prev_kv };
        let done =
            kv.delete_at_once(step).await.map_err(Status::from).map_err(|error| match all.deleted {
                0 => error,
                gone => Status::new(
                    error.code(),
                    format!("{}. Earlier steps have deleted {gone} keys", error.message()),
                ),
            })?;
        (all.header, all.deleted) = (done.header, all.deleted + done.deleted);
        all.prev_kvs.extend(done.prev_kvs);
        let Some(from) = next else { return Ok(all) };
        rest.from = from;
    }
}

/// The first key of `range` that its first step leaves. A step takes half of a bundle's units at the
/// highest prices, so that it still fits if others write meanwhile.
fn next_step(store: &Store, state: &Snapshot, range: &KeyRange) -> Option<Vec<u8>> {
    let (most, mut units) = (store.max_request_bytes() as u64 / RULES.bytes_per_unit / 2, 0);
    let next = state.range(range).find(|item| {
        let is_full = units > most;
        units += weight(item.key.len() + item.value.len());
        if item.lease != 0 {
            // The lease, and the key's place in its list.
            units += 1 + weight(item.key.len());
        }
        is_full
    });
    next.map(|item| item.key.to_vec())
}

#[cfg(test)]
mod tests;
