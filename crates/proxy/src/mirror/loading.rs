//! Builds a snapshot from the leaves of a certified state, as they arrive.

use quorate_types::coord::{ATTACHED, ENTRY, Entry, HEAD_KEY, Head, LEASE, LeaseId, LeaseRecord};

use super::{Diverged, Snapshot};

/// Takes leaves in any order.
pub(crate) struct Loading {
    snapshot: Snapshot,
    has_head: bool,
    /// The key of the first leaf that this program does not understand.
    unknown: Option<Vec<u8>>,
}

impl Default for Loading {
    fn default() -> Self {
        Self { snapshot: Snapshot::empty(), has_head: false, unknown: None }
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
    pub(super) fn finish(self) -> Result<Snapshot, Diverged> {
        let is_empty = self.snapshot.entries.is_empty() && self.snapshot.leases.is_empty();
        match self.unknown {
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
        _ => false,
    }
}
