//! Removes the leaf of a key or a lease if it has ended.
//!
//! Each write names up to three such leaves, so a block can name hundreds of thousands. Looking them
//! up one by one would jump all over the state tree. But no operation can tell a leaf that has ended
//! from one that is gone, and the scans that name them never go back within a block. So the built-in
//! application only notes the keys, and the tree sweeps them all at the end of the block. It does so
//! before it takes the block's other changes, so whatever the block has written stays.
//!
//! Expiry entries and their keys can be long, so they are not even noted. The built-in application
//! only moves its cursor, and the block then goes through the entries that the cursor has passed.

use super::due_of;
use super::entry::live_length;
use crate::namespace::{BlockState, Namespace};
use quorate_state::tree::Tree;
use quorate_state::{Candidate, Condition, Outline};
use quorate_types::operation::APP;
use quorate_types::state::KV_EXPIRY;
use quorate_types::{Lease, LedgerTime, StateKey};
use std::io;

/// The sweeps that the transactions of a block have deferred.
#[derive(Default)]
pub(crate) struct Sweeps {
    /// The full keys of the leases that the block has reviewed.
    leases: Vec<Vec<u8>>,
    /// The full key of the last expiry entry that the block's cursor has passed.
    last_expiry: Option<Vec<u8>>,
}

fn full(key: &[u8]) -> Vec<u8> {
    StateKey::Of(APP, key).to_bytes()
}

impl Sweeps {
    /// Takes the sweeps from a block of the built-in application.
    pub(crate) fn of(block: &mut BlockState<'_>) -> Self {
        let last_expiry = block.written(&full(&[KV_EXPIRY])).map(|last| full(&last));
        Self { leases: block.take_sweeps(), last_expiry }
    }

    /// Carries out the sweeps on a copy of `tree`, which is the state before the block. Returns
    /// `None` if they remove nothing. `removed` gets each key that goes.
    pub(crate) fn carry_out(
        self,
        tree: &Tree,
        time: LedgerTime,
        removed: impl FnMut(&[u8]),
    ) -> io::Result<Option<Tree>> {
        if self.leases.is_empty() && self.last_expiry.is_none() {
            return Ok(None);
        }
        let lease = Condition::Value(&|leaf| lease_has_ended(leaf, time));
        let value = Condition::Outline(&|outline| entry_has_ended(outline, time));
        let cursor = full(&[KV_EXPIRY]);
        let before = if self.last_expiry.is_some() { tree.get(&cursor)? } else { None };
        let from = [before.map_or_else(|| cursor.clone(), |before| full(&before)), vec![0]].concat();
        // The block has added none of the passed entries, because a new entry is never due at once.
        let passed = |last| {
            tree.keys(&cursor, &from).take_while(move |entry| !entry.as_ref().is_ok_and(|entry| entry > last))
        };
        let candidates = || {
            let expiries = self.last_expiry.iter().flat_map(passed).flat_map(|entry| {
                // The namespace is the application's name behind its length.
                let due = entry.as_ref().ok().and_then(|entry| due_of(&entry[1 + APP.len()..]));
                let key: Option<Candidate<'_>> =
                    due.map(|(_, key)| (StateKey::Kv(key).to_bytes().into(), &value));
                key.map(Ok).into_iter().chain([entry.map(|entry| (entry.into(), &Condition::Always))])
            });
            expiries.chain(self.leases.iter().map(|key| Ok((key.into(), &lease))))
        };
        tree.swept(candidates, removed)
    }
}

/// Removes the lease `key` if it has ended at `time`, at the latest when the block ends.
pub(super) fn sweep_lease(state: &mut Namespace<'_>, key: &[u8], time: LedgerTime) {
    if state.defers_sweeps {
        state.defer_sweep(key);
    } else if state.get(key).is_some_and(|leaf| lease_has_ended(&leaf, time)) {
        state.delete(key);
    }
}

/// Removes the value `key` at once if it has expired at `time`.
pub(super) fn sweep_entry(state: &mut Namespace<'_>, key: &[u8], time: LedgerTime) {
    if state.glimpse(key).is_some_and(|found| entry_has_ended(&found.outline, time)) {
        state.delete(key);
    }
}

fn lease_has_ended(leaf: &[u8], time: LedgerTime) -> bool {
    Lease::from_bytes(leaf).is_ok_and(|lease| !lease.holds_at(time))
}

fn entry_has_ended(outline: &Outline, time: LedgerTime) -> bool {
    live_length(outline, time).is_none()
}
