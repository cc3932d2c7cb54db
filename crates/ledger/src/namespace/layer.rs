//! The uncommitted changes of a block or of a transaction, as a layer over the state below them.

use super::key::Key;
use quorate_state::tree::Changes;
use quorate_state::{Tail, Tails};
use quorate_types::StateKey;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A key that a search has found, with its value if a layer has written one.
pub(super) type Found = (Key, Option<Arc<[u8]>>);

/// The changes of a block over the state, or those of a transaction over its block.
#[derive(Debug, Default)]
pub(crate) struct Layer {
    /// All changes except those in `removed`.
    pub(super) written: BTreeMap<Key, Option<Arc<[u8]>>>,
    /// The removed keys of the application. They are kept apart, so that a search of `written` need
    /// not step over them.
    removed: BTreeSet<Key>,
    /// New ends for the values in `written` or below the layer. Keeping them apart saves a copy of
    /// the value for each change.
    tails: BTreeMap<Key, Tail>,
    /// Leases to remove at the end of the block if they have ended (see `apps/kv/sweeps.rs`).
    pub(super) sweeps: Vec<Vec<u8>>,
    /// Ranges that searches have stepped over, from the first key to the first key after the range.
    /// The layer has changed every key that the state below it has in such a range. That stays true
    /// whatever the layer changes later.
    passed: RefCell<BTreeMap<Key, Key>>,
}

impl Layer {
    /// The value that the layer gives to `key`, without its new end. `None` if the layer has
    /// neither set nor removed the key.
    pub(super) fn get(&self, key: &Key) -> Option<&Option<Arc<[u8]>>> {
        self.written.get(key).or_else(|| self.removed.contains(key).then_some(&None))
    }

    pub(super) fn tail(&self, key: &Key) -> Option<&Tail> {
        self.tails.get(key)
    }

    pub(super) fn has_changed(&self, key: &Key) -> bool {
        self.get(key).is_some() || self.tails.contains_key(key)
    }

    /// Every key that the layer has changed. A key may occur twice.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.written.keys().chain(&self.removed).chain(self.tails.keys())
    }

    /// How many bytes each change stores. A new end rewrites the whole value.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = usize> {
        let written =
            self.written.iter().map(|(key, value)| key.len() + value.as_deref().map_or(0, <[u8]>::len));
        let rewritten = self.tails.iter().map(|(key, tail)| key.len() + tail.kept);
        written.chain(rewritten).chain(self.removed.iter().map(|key| key.len()))
    }

    pub(super) fn set(&mut self, key: Key, value: Option<Arc<[u8]>>) {
        self.tails.remove(&key);
        if value.is_some() || StateKey::is_own(&key) {
            self.removed.remove(&key);
            self.written.insert(key, value);
        } else {
            self.written.remove(&key);
            self.removed.insert(key);
        }
    }

    pub(super) fn set_tail(&mut self, key: Key, tail: Tail) {
        self.tails.insert(key, tail);
    }

    /// Adds the changes of `above`.
    pub(super) fn merge(&mut self, above: Self) {
        above.written.into_iter().for_each(|(key, value)| self.set(key, value));
        above.removed.into_iter().for_each(|key| self.set(key, None));
        self.tails.extend(above.tails);
        self.sweeps.extend(above.sweeps);
    }

    /// The first application key that is `from` or greater. `below` answers the same question for
    /// the state below the layer. All calls together step over each removed key about once.
    pub(super) fn first(&self, from: &Key, below: impl Fn(&Key) -> Option<Found>) -> Option<Found> {
        // Skip the search if all written keys are less than `from`, which is the usual case.
        let reaches = self.written.last_key_value().is_some_and(|(last, _)| last >= from);
        let own = reaches.then(|| self.written.range(from..).next()).flatten();
        let below = match own {
            Some((key, _)) if key == from => None,
            _ if self.removed.is_empty() => below(from),
            _ => self.first_not_removed(from, below),
        };
        let is_first = |(key, _): &(&Key, _)| below.as_ref().is_none_or(|(other, _)| *key <= other);
        own.filter(is_first).map(|(key, value)| (key.clone(), value.clone())).or(below)
    }

    /// Like `below`, but skips removed keys. May also skip keys that are in `written`.
    fn first_not_removed(&self, from: &Key, below: impl Fn(&Key) -> Option<Found>) -> Option<Found> {
        let mut passed = self.passed.borrow_mut();
        let mut range: Option<(Key, Key)> = None;
        let found = loop {
            let (start, end) = range.as_ref().map_or((from, from), |(start, end)| (start, end));
            let touching = passed.range(..=end).next_back().filter(|(_, after)| *after >= end);
            if let Some((first, after)) =
                touching.map(|(first, _)| first.clone()).and_then(|first| passed.remove_entry(&first))
            {
                range = Some((first.min(start.clone()), after));
            }
            match below(range.as_ref().map_or(from, |(_, end)| end)) {
                Some((key, _)) if self.removed.contains(&key) => {
                    range = Some((range.map_or_else(|| from.clone(), |(start, _)| start), key.successor()));
                }
                found => break found,
            }
        };
        passed.extend(range);
        found
    }

    /// The changes, and the new ends for values that the layer has not written.
    pub(crate) fn finish(self) -> (Changes, Tails) {
        let Self { mut written, removed, mut tails, .. } = self;
        tails.retain(|key, tail| {
            let Some(Some(value)) = written.get_mut(key) else { return true };
            *value = tail.joined_to(value).into();
            false
        });
        let changes = written.into_iter().chain(removed.into_iter().map(|key| (key, None)));
        (
            changes.map(|(key, value)| (key.into_bytes(), value)).collect(),
            tails.into_iter().map(|(key, tail)| (key.into_bytes(), tail)).collect(),
        )
    }
}
