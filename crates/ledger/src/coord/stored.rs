//! The leaves of `coord` in the ledger's state, which splits an entry that exceeds `max-tx-bytes`.

use super::{OWN_LEAF, View};
use crate::namespace::Namespace;
use quorate_types::coord::{Code, ENTRY, LeaseId, PART_BYTES, RULES, part_keys, split_length};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest key of a leaf, which is one that lists a user's key under its lease.
const LONGEST_KEY: usize = 1 + size_of::<LeaseId>() + RULES.max_key_bytes;

/// The leaves as they are stored. A split entry shows only its length.
impl View for Namespace<'_> {
    fn get(&self, leaf: &[u8]) -> Option<Arc<[u8]>> {
        Namespace::get(self, leaf)
    }

    fn next_key(&self, from: &[u8]) -> Option<Vec<u8>> {
        // The block remembers where a search began, and later searches copy that key without paying
        // for it. No key tells `from` apart from its beginning, if that is longer than every key.
        Namespace::next_key(self, &from[..from.len().min(LONGEST_KEY + 1)])
    }

    fn get_paid(
        &self,
        leaf: &[u8],
        pay: impl FnOnce(usize) -> Result<(), Code>,
    ) -> Result<Option<Arc<[u8]>>, Code> {
        let glimpse = self.glimpse(leaf);
        pay(glimpse.as_ref().map_or(0, |glimpse| glimpse.outline.length))?;
        Ok(glimpse.map(|glimpse| self.value_of(leaf, &glimpse)))
    }
}

/// Shows whole entries to one request, and then stores its changes.
pub(super) struct Stored<'s, 'n> {
    state: &'s mut Namespace<'n>,
    /// The lengths of the split entries that the request has read. It reads all that it changes.
    split: RefCell<BTreeMap<Vec<u8>, usize>>,
}

impl<'s, 'n> Stored<'s, 'n> {
    pub(super) fn new(state: &'s mut Namespace<'n>) -> Self {
        Self { state, split: RefCell::default() }
    }

    pub(super) fn set(&mut self, leaf: &[u8], value: Option<Vec<u8>>) {
        let (key, old_length) = (&leaf[1..], self.split.get_mut().remove(leaf).unwrap_or(0));
        part_keys(key, old_length).for_each(|part| self.state.delete(&part));
        match value {
            Some(entry) if leaf[0] == ENTRY && entry.len() > self.state.max_tx_bytes as usize => {
                for (part, bytes) in part_keys(key, entry.len()).zip(entry.chunks(PART_BYTES)) {
                    self.state.put(&part, bytes.to_vec());
                }
                self.state.put(leaf, (entry.len() as u64).to_be_bytes().to_vec());
            }
            Some(value) => self.state.put(leaf, value),
            None => self.state.delete(leaf),
        }
    }
}

impl View for Stored<'_, '_> {
    fn get(&self, leaf: &[u8]) -> Option<Arc<[u8]>> {
        self.get_paid(leaf, |_| Ok(())).unwrap_or_default()
    }

    fn next_key(&self, from: &[u8]) -> Option<Vec<u8>> {
        View::next_key(self.state, from)
    }

    fn get_paid(
        &self,
        leaf: &[u8],
        pay: impl FnOnce(usize) -> Result<(), Code>,
    ) -> Result<Option<Arc<[u8]>>, Code> {
        let Some(glimpse) = self.state.glimpse(leaf) else { return pay(0).map(|()| None) };
        if leaf.first() != Some(&ENTRY) || glimpse.outline.length != size_of::<u64>() {
            return pay(glimpse.outline.length).map(|()| Some(self.state.value_of(leaf, &glimpse)));
        }
        let length = split_length(&self.state.value_of(leaf, &glimpse)).expect(OWN_LEAF);
        pay(length)?;
        self.split.borrow_mut().insert(leaf.to_vec(), length);
        let mut entry = Vec::with_capacity(length);
        for part in part_keys(&leaf[1..], length) {
            entry.extend_from_slice(&self.state.get(&part).expect(OWN_LEAF));
        }
        Ok(Some(entry.into()))
    }
}
