//! Lists the keys that have an expiry time.

// Until 0.6: only the watches of release 0.4 use the list.

use quorate_api::v1::{KvEntry, read_local_request::KvExpiring};
use quorate_ledger::{KvScan, Snapshot};
use quorate_types::operation::{self, StoredValue};
use quorate_types::state::KV_EXPIRY;
use quorate_types::{LedgerTime, StateKey};
use std::io;

/// How many expiry records the node examines for one answer. The answer also ends once the
/// node has read [`KvScan::BYTES`] of values, which hold the exact times.
const EXAMINED: usize = 4_096;
/// The length of the timestamp in an expiry record. In the state, each record consists of the
/// timestamp followed by the key that expires.
const TIME_BYTES: usize = 8;

/// Returns up to `limit` keys that will expire, without their values. Also returns the cursor for
/// the next page. The cursor is empty if there are no more such keys.
///
/// When a client changes the time at which a key expires, the old expiry record stays in the state.
/// So one key may have several records, but only one of them is in effect (see `counting_expiry`).
/// A record holds the key's expiry time rounded up, not the exact time.
pub(crate) fn expiring(
    state: &Snapshot,
    asked: &KvExpiring,
    limit: usize,
) -> io::Result<(Vec<KvEntry>, Vec<u8>)> {
    let kind = StateKey::Of(operation::APP, &[KV_EXPIRY]).to_bytes();
    // Append a zero byte, so that the scan begins just after the cursor `asked.after`. With an
    // empty cursor, the scan skips only the state key that equals the prefix `kind`. That is
    // intended, because that key is not an expiry record.
    let from = [&kind[..], &asked.after, &[0]].concat();
    let (mut entries, mut read) = (Vec::new(), 0);
    for (examined, key) in (1..).zip(state.tree.keys(&kind, &from)) {
        let expiry = &key?[kind.len()..];
        entries.extend(entry(state, expiry, &asked.prefix, &mut read)?);
        if examined == EXAMINED || read >= KvScan::BYTES || entries.len() == limit {
            return Ok((entries, expiry.to_vec()));
        }
    }
    Ok((entries, Vec::new()))
}

/// Whether a key may have expired after the block `since`, given as its height and time, without
/// being in the list. Looks at the expiry records of one page, which ends at the cursor `next`.
///
/// An expired key leaves the state in two ways. The ledger removes it together with its record, in
/// the order of the records, and remembers the last record that it has removed. Or a transaction
/// writes or deletes the key first, and the record stays.
pub(crate) fn may_lack(
    state: &Snapshot,
    asked: &KvExpiring,
    next: &[u8],
    (height, time): (u64, u64),
) -> io::Result<bool> {
    if state.time.0 <= time {
        return Ok(false);
    }
    let due_of = |record: &[u8]| record.first_chunk().map_or(u64::MAX, |due| u64::from_be_bytes(*due));
    let kind = StateKey::Of(operation::APP, &[KV_EXPIRY]).to_bytes();
    if state.tree.get(&kind)?.is_some_and(|removed| due_of(removed.get(1..).unwrap_or_default()) > time) {
        return Ok(true);
    }
    for key in state.tree.keys(&kind, &[&kind[..], &asked.after, &[0]].concat()) {
        let record = &key?[kind.len()..];
        if !next.is_empty() && record > next {
            break;
        }
        // `due` is the expiry time, rounded up to a multiple of a power of two.
        let due = due_of(record);
        let earliest = due & due.wrapping_sub(1);
        let key = record.get(TIME_BYTES..).unwrap_or_default();
        if due > time && earliest < state.time.0 && key.starts_with(&asked.prefix) {
            let stored = state.get(&StateKey::Kv(key))?.and_then(|leaf| StoredValue::from_bytes(&leaf).ok());
            if stored.is_none_or(|stored| stored.height > height) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Converts an expiry record, which consists of a time and a key, into an entry of the response.
/// Returns `None` if the key does not begin with `prefix`, or if the record does not belong to the
/// key's current expiry time. Adds the size of the key's leaf to `read`.
fn entry(state: &Snapshot, expiry: &[u8], prefix: &[u8], read: &mut usize) -> io::Result<Option<KvEntry>> {
    let record = expiry.split_at_checked(TIME_BYTES).filter(|(_, key)| key.starts_with(prefix));
    let Some((due, key)) = record else { return Ok(None) };
    let leaf = state.get(&StateKey::Kv(key))?.inspect(|leaf| *read += leaf.len());
    let stored = leaf.and_then(|leaf| StoredValue::from_bytes(&leaf).ok());
    let Some(StoredValue { height, index, expires: Some(expires), .. }) = stored else { return Ok(None) };
    let counts = counting_expiry(state, key, expires)?.is_some_and(|counts| counts == due);
    Ok(counts.then(|| KvEntry {
        key: key.to_vec(),
        value: Vec::new(),
        height,
        index,
        expires_ms: Some(expires.0),
    }))
}

/// Returns the time under which the state stores the expiry record of `key`. The ledger derives
/// that time by rounding the key's expiry time, `expires`, up to a multiple of some power of two.
/// This function does not know which power the ledger used, so it looks for a record under each
/// candidate time. If several records of `key` match, the earliest one is in effect.
fn counting_expiry(
    state: &Snapshot,
    key: &[u8],
    expires: LedgerTime,
) -> io::Result<Option<[u8; TIME_BYTES]>> {
    let steps = (0..u64::BITS).map(|bit| 1_u64 << bit);
    for time in steps.map(|step| expires.0.div_ceil(step).saturating_mul(step).to_be_bytes()) {
        let expiry = [&[KV_EXPIRY][..], &time, key].concat();
        if state.get(&StateKey::Of(operation::APP, &expiry))?.is_some() {
            return Ok(Some(time));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
