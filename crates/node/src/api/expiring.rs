//! Finds the keys that will expire, for clients that report expiries.

use quorate_api::v1::{KvEntry, read_local_request::KvExpiring};
use quorate_ledger::State;
use quorate_types::operation::{self, StoredValue};
use quorate_types::state::KV_EXPIRY;
use quorate_types::{LedgerTime, StateKey};

/// How many expiry records the node examines for one answer. The limit is low, since the scan
/// blocks execution.
const EXAMINED: usize = 4_096;
/// The length of the timestamp in an expiry record. In the state, each record consists of the
/// timestamp followed by the key that expires.
const TIME_BYTES: usize = 8;

/// Returns up to `limit` keys that will expire, without their values. Also returns the cursor for
/// the next page. The cursor is empty if there are no more such keys.
///
/// When a client changes the time at which a key expires, the old expiry record stays in the state.
/// So one key may have several records, of which only one is in effect (see `counting_expiry`). The
/// times in the records are rounded up.
pub(crate) fn expiring(state: &State, asked: &KvExpiring, limit: usize) -> (Vec<KvEntry>, Vec<u8>) {
    let kind = StateKey::Of(operation::APP, &[KV_EXPIRY]).to_bytes();
    // The zero byte makes the range begin just after `asked.after`. If `asked.after` is empty, the
    // range leaves out the leaf whose key is only `kind`, since that leaf is not an expiry record.
    let from = [&kind[..], &asked.after, &[0]].concat();
    let leaves = state.tree().leaves().range(from..).map(|(leaf, _)| leaf.as_slice());
    let expiries = leaves.map_while(|leaf| leaf.strip_prefix(&kind[..]));
    let mut entries = Vec::new();
    for (examined, expiry) in (1..).zip(expiries) {
        entries.extend(entry(state, expiry, &asked.prefix));
        if examined == EXAMINED || entries.len() == limit {
            return (entries, expiry.to_vec());
        }
    }
    (entries, Vec::new())
}

/// The entry for the key in the record `expiry`. `None` if the key does not begin with `prefix`, or
/// if the record is not in effect.
fn entry(state: &State, expiry: &[u8], prefix: &[u8]) -> Option<KvEntry> {
    let (due, key) = expiry.split_at_checked(TIME_BYTES)?;
    if !key.starts_with(prefix) {
        return None;
    }
    let stored = StoredValue::from_bytes(state.get(&StateKey::Kv(key))?).ok()?;
    let expires = stored.expires?;
    let (value, index, expires_ms) = (Vec::new(), stored.index, Some(expires.0));
    let counts = counting_expiry(state, key, expires).is_some_and(|counts| counts == due);
    counts.then(|| KvEntry { key: key.to_vec(), value, height: stored.height, index, expires_ms })
}

/// Finds the expiry record that is in effect for `key`, and returns the time in that record. The
/// returned time is `expires`, rounded up to a multiple of some power of two. If several records of
/// `key` have such a time, the earliest one is in effect.
fn counting_expiry(state: &State, key: &[u8], expires: LedgerTime) -> Option<[u8; TIME_BYTES]> {
    let steps = (0..u64::BITS).map(|bit| 1_u64 << bit);
    let mut times = steps.map(|step| expires.0.div_ceil(step).saturating_mul(step).to_be_bytes());
    times.find(|time| {
        let expiry = [&[KV_EXPIRY][..], time, key].concat();
        state.get(&StateKey::Of(operation::APP, &expiry)).is_some()
    })
}

#[cfg(test)]
mod tests;
