//! Moves the times in a state back, for an opening that is earlier than the end (O9).
//!
//! All times move by the same amount. So whatever has ended stays so, and all else lasts as long after
//! the opening as it would have after the end.

use crate::apps::kv::{due_of, expiry_key};
use crate::state::State;
use quorate_state::tree::{Changes, Tree};
use quorate_types::contracts::{ContractKey, Reserve};
use quorate_types::operation::{APP, StoredValue};
use quorate_types::roles::{RoleKey, Usage};
use quorate_types::state::{KV_EXPIRY, namespace};
use quorate_types::{KeyRecord, Lease, LedgerTime, SessionLeaf, StateKey};
use std::io;

/// The tree of `old`, with each time of the ledger and of `kv` earlier by `millis`. `coord` stores no times.
pub(super) fn set_back(old: &State, millis: u64) -> io::Result<Tree> {
    if millis == 0 {
        return Ok(old.tree.clone());
    }
    // Zero stands for "never", so no other time may become zero.
    let back = |time: LedgerTime| LedgerTime(time.0.saturating_sub(millis).max(1)).min(time);
    let mut draft = Draft { tree: old.tree.clone(), changes: Changes::new(), bytes: 0 };
    // Keys that begin with a time move down. In ascending order, none lands on one that has yet to move.
    for (key, leaf) in old.leaves() {
        if let Some(moved) = own_key(key, back) {
            draft.rename(key.clone(), moved)?;
        } else if let Some(leaf) = own_leaf(key, leaf, back) {
            draft.set(key.clone(), Some(leaf))?;
        }
    }
    if old.applications().iter().any(|name| name == APP) {
        set_kv_back(&old.tree, &mut draft, back)?;
    }
    draft.tree.changed(&draft.changes)
}

/// The new key of an empty leaf that schedules something.
fn own_key(key: &[u8], back: impl Fn(LedgerTime) -> LedgerTime) -> Option<Vec<u8>> {
    let review = StateKey::review_from_bytes(key).map(|(due, by, id)| StateKey::Review(back(due), by, id));
    let end = StateKey::key_end_from_bytes(key).map(|(ends, of)| StateKey::KeyEnd(back(ends), of));
    review.or(end).ok().map(|key| key.to_bytes())
}

/// The new value of a leaf that holds a time. The opening drops proposals and counts of recoveries.
fn own_leaf(key: &[u8], leaf: &[u8], back: impl Fn(LedgerTime) -> LedgerTime) -> Option<Vec<u8>> {
    Some(match *key.first_chunk()? {
        StateKey::SESSIONS => {
            let session = SessionLeaf::from_bytes(leaf).ok()?;
            SessionLeaf { last_activity: back(session.last_activity), ..session }.to_bytes()
        }
        StateKey::EXTRA_SESSIONS => {
            back(LedgerTime(u64::from_be_bytes(leaf.try_into().ok()?))).0.to_be_bytes().to_vec()
        }
        StateKey::KEY_RECORDS => {
            let record = KeyRecord::from_bytes(leaf).ok()?;
            KeyRecord { since: back(record.since), ends: record.ends.map(back), ..record }.to_bytes()
        }
        RoleKey::USAGES | RoleKey::MEMBERS_USAGES => {
            let usage = Usage::from_bytes(leaf).ok()?;
            Usage { time: back(usage.time), ..usage }.to_bytes()
        }
        ContractKey::RESERVES | ContractKey::SMALL_RESERVES => {
            let reserve = Reserve::from_bytes(leaf).ok()?;
            Reserve { time: back(reserve.time), ..reserve }.to_bytes()
        }
        _ => return None,
    })
}

fn set_kv_back(old: &Tree, draft: &mut Draft, back: impl Fn(LedgerTime) -> LedgerTime) -> io::Result<()> {
    for leaf in old.leaves(&StateKey::Lease(&[]).to_bytes(), &[]) {
        let (key, leaf) = leaf?;
        if let Ok(lease) = Lease::from_bytes(&leaf) {
            draft.set(key, Some(Lease { expires: back(lease.expires), ..lease }.to_bytes()))?;
        }
    }
    // Each value that expires has an expiry entry, so the others need not be read.
    let prefix = namespace(APP).len();
    for entry in old.keys(&StateKey::Of(APP, &[KV_EXPIRY]).to_bytes(), &[]) {
        let entry = entry?;
        let Some((due, name)) = due_of(&entry[prefix..]) else {
            // This is the cursor. It would hide the entries that now come before it.
            draft.set(entry, None)?;
            continue;
        };
        let key = StateKey::Kv(name).to_bytes();
        if let Some(Ok(value)) = old.get(&key)?.map(|leaf| StoredValue::from_bytes(&leaf)) {
            draft.set(key, Some(StoredValue { expires: value.expires.map(&back), ..value }.to_bytes()))?;
        }
        let moved = StateKey::Of(APP, &expiry_key(back(due), name)).to_bytes();
        draft.rename(entry, moved)?;
    }
    Ok(())
}

/// A tree that takes its changes in steps, since all values of a large state may expire.
struct Draft {
    tree: Tree,
    changes: Changes,
    bytes: usize,
}

impl Draft {
    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> io::Result<()> {
        self.bytes += key.len() + value.as_ref().map_or(0, Vec::len);
        self.changes.insert(key, value.map(Into::into));
        if self.bytes >= super::STEP_BYTES {
            self.tree.apply(&std::mem::take(&mut self.changes))?;
            self.bytes = 0;
        }
        Ok(())
    }

    fn rename(&mut self, from: Vec<u8>, to: Vec<u8>) -> io::Result<()> {
        self.set(from, None)?;
        self.set(to, Some(Vec::new()))
    }
}
