//! Removes the leaf of a key or a lease if it has ended.
//!
//! Each write names up to three such leaves, so a block can name hundreds of thousands. Looking them
//! up one by one would jump all over the state tree. But no operation can tell a leaf that has ended
//! from one that is gone, and the scans that name them never go back within a block. So the built-in
//! application only notes the keys, and the block looks them all up at its end, in the order of the
//! tree. It skips the keys that it has changed: whatever a block writes outlasts the block's time.
//!
//! Expiry entries and their keys can be long, so they are not even noted. The built-in application
//! only moves its cursor, and the block then goes through the entries that the cursor has passed.

use super::due_of;
use super::entry::live_length;
use crate::namespace::{BlockState, Namespace};
use crate::tree::{Glimpse, Tree};
use quorate_types::operation::APP;
use quorate_types::state::{KV_EXPIRY, KV_LEASE};
use quorate_types::{Lease, LedgerTime, StateKey};
use std::io;

/// How many bytes of expiry entries a block removes at once.
const BATCH_BYTES: usize = if cfg!(test) { 32 } else { 8 << 20 };

/// The expiry entries that a block's cursor has passed, and that are still in the state.
pub(crate) struct PassedExpiries {
    keys: Box<dyn Iterator<Item = io::Result<Vec<u8>>>>,
    is_done: bool,
}

impl PassedExpiries {
    /// The entries between the cursor in `tree` and the one in `block`, which has changed `tree`.
    /// The block has added none of them, because a new entry is never due at once.
    pub(crate) fn of(block: &BlockState<'_>, tree: &Tree) -> io::Result<Option<Self>> {
        let full = |key: &[u8]| StateKey::Of(APP, key).to_bytes();
        let cursor = full(&[KV_EXPIRY]);
        let Some(last) = block.written(&cursor).map(|last| full(&last)) else { return Ok(None) };
        let before = tree.get(&cursor)?.map_or_else(|| cursor.clone(), |before| full(&before));
        let keys = tree.keys(&cursor, &[&before[..], &[0]].concat());
        let keys = keys.take_while(move |key| !key.as_ref().is_ok_and(|key| *key > last));
        Ok(Some(Self { keys: Box::new(keys), is_done: false }))
    }

    /// Removes the next batch of entries in `block`, and notes their keys for its sweep.
    pub(crate) fn remove_some(&mut self, block: &mut BlockState<'_>) -> io::Result<()> {
        let mut bytes = 0;
        while bytes < BATCH_BYTES && !self.is_done {
            let Some(entry) = self.keys.next().transpose()? else {
                self.is_done = true;
                break;
            };
            bytes += entry.len();
            if let Some((_, key)) = due_of(&entry[1 + APP.len()..]) {
                block.defer_sweep(StateKey::Kv(key).to_bytes());
            }
            block.set(entry, None);
        }
        Ok(())
    }

    /// Removes the remaining entries from `tree`, which already has the block's other changes.
    pub(crate) fn remove_rest(mut self, tree: &mut Tree, time: LedgerTime) -> io::Result<()> {
        let no_leaves = crate::leaves::Leaves::new();
        while !self.is_done {
            let mut block = BlockState::new(&no_leaves, tree);
            self.remove_some(&mut block)?;
            block.sweep(time)?;
            let (changes, _) = block.into_changes()?;
            tree.apply(&changes)?;
        }
        Ok(())
    }
}

/// Removes the leaf `key` if it has ended at `time`, at the latest when the block ends.
pub(super) fn sweep(state: &mut Namespace<'_>, key: &[u8], time: LedgerTime) {
    if state.defer_sweep(key) {
        return;
    }
    let has_ended = match key.first() {
        Some(&KV_LEASE) => state.get(key).is_some_and(|leaf| lease_has_ended(&leaf, time)),
        _ => state.glimpse(key).is_some_and(|found| entry_has_ended(&found, time)),
    };
    if has_ended {
        state.delete(key);
    }
}

/// Decides a deferred [`sweep`]. `key` is the full key in `tree`.
pub(crate) fn has_ended(tree: &Tree, key: &[u8], time: LedgerTime) -> io::Result<bool> {
    // The namespace is the application's name behind its length.
    Ok(match key.get(1 + APP.len()) {
        Some(&KV_LEASE) => tree.get(key)?.is_some_and(|leaf| lease_has_ended(&leaf, time)),
        _ => tree.glimpse(key)?.is_some_and(|found| entry_has_ended(&found, time)),
    })
}

fn lease_has_ended(leaf: &[u8], time: LedgerTime) -> bool {
    Lease::from_bytes(leaf).is_ok_and(|lease| !lease.holds_at(time))
}

fn entry_has_ended(found: &Glimpse, time: LedgerTime) -> bool {
    live_length(&found.outline, time).is_none()
}
