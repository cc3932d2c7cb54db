//! Builds a snapshot from the leaves of a certified state, as they arrive.

use std::collections::BTreeMap;

use quorate_types::coord::{
    ATTACHED, ENTRY, Entry, HEAD_KEY, Head, LEASE, LeaseId, LeaseRecord, PART, PIECE, part_keys, split_length,
};

use super::{Diverged, Snapshot};

/// Takes leaves in any order.
pub(crate) struct Loading {
    snapshot: Snapshot,
    has_head: bool,
    /// The keys and lengths of the entries that the state has split.
    split: Vec<(Vec<u8>, usize)>,
    parts: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The key of the first leaf that this program does not understand.
    unknown: Option<Vec<u8>>,
}

impl Default for Loading {
    fn default() -> Self {
        Self {
            snapshot: Snapshot::empty(),
            has_head: false,
            split: Vec::new(),
            parts: BTreeMap::new(),
            unknown: None,
        }
    }
}

impl Extend<(Vec<u8>, Vec<u8>)> for Loading {
    fn extend<I: IntoIterator<Item = (Vec<u8>, Vec<u8>)>>(&mut self, leaves: I) {
        for (key, value) in leaves {
            if key == HEAD_KEY
                && let Ok(head) = Head::from_bytes(&value)
                && (1..i64::MAX).contains(&head.revision)
            {
                (self.snapshot.head, self.has_head) = (head, true);
            } else if let (Some(&ENTRY), Some(length)) = (key.first(), split_length(&value)) {
                self.split.push((key, length));
            } else if key.first() == Some(&PART) {
                self.parts.insert(key, value);
            } else if is_known(&key, &value) {
                self.snapshot.set(key, Some(value));
            } else {
                self.unknown.get_or_insert(key);
            }
        }
    }
}

impl Loading {
    pub(crate) fn of(leaves: Vec<(Vec<u8>, Vec<u8>)>) -> Self {
        let mut loading = Self::default();
        loading.extend(leaves);
        loading
    }

    /// Only a state without any leaf may lack the head.
    pub(super) fn finish(mut self) -> Result<Snapshot, Diverged> {
        for (key, length) in self.split {
            let parts = part_keys(&key[1..], length).map_while(|part| self.parts.remove(&part));
            let entry = Vec::from_iter(parts).concat();
            if entry.len() != length || !is_known(&key, &entry) {
                return Err(Diverged::Leaf(key));
            }
            self.snapshot.set(key, Some(entry));
        }
        let is_empty = self.snapshot.entries.is_empty() && self.snapshot.leases.is_empty();
        match self.unknown.or(self.parts.into_keys().next()) {
            Some(key) => Err(Diverged::Leaf(key)),
            None if self.has_head || is_empty => Ok(self.snapshot),
            None => Err(Diverged::Leaf(HEAD_KEY.to_vec())),
        }
    }
}

fn is_known(key: &[u8], value: &[u8]) -> bool {
    match key.split_first() {
        Some((&ENTRY, _)) => Entry::from_bytes(value).is_ok(),
        Some((&LEASE, id)) => id.len() == size_of::<LeaseId>() && LeaseRecord::from_bytes(value).is_ok(),
        Some((&ATTACHED, rest)) => rest.len() > size_of::<LeaseId>(),
        Some((&PIECE, rest)) => rest.len() == size_of::<LeaseId>() + 32,
        _ => false,
    }
}
