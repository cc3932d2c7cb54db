//! Admission control keeps a copy of the ledger's *own leaves*. These are the state entries that
//! the ledger itself maintains, as opposed to the application's entries.

use crate::leaves::{Leaves, Lookup, change};
use quorate_types::StateKey;
use std::sync::Arc;

#[expect(clippy::disallowed_types, reason = "nothing iterates over this map")]
type ByKey = std::collections::HashMap<Box<[u8]>, Arc<[u8]>>;

/// The state entries that the ledger itself maintains, such as sessions and clients. A lookup takes
/// the same time regardless of the number of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OwnLeaves {
    by_key: ByKey,
    /// The leaves that say when the ledger will next check whether a session is idle. These leaves
    /// must be sorted by time, so they cannot be in the hash map `by_key`.
    reviews: Leaves,
}

impl OwnLeaves {
    /// Copies the ledger's own entries from `leaves`, and skips the application's entries.
    pub(super) fn of(leaves: &Leaves) -> Self {
        let mut own = Self::default();
        for (key, value) in leaves.iter().take_while(|(key, _)| StateKey::is_own(key)) {
            own.change(key, Some(value));
        }
        own
    }

    /// Sets or removes one leaf. Removing an absent key is not an error.
    pub(super) fn change(&mut self, key: &[u8], value: Option<&Arc<[u8]>>) {
        if key.starts_with(&StateKey::REVIEWS) {
            return change(&mut self.reviews, key, value);
        }
        match (value, self.by_key.get_mut(key)) {
            (Some(value), Some(held)) => *held = value.clone(),
            (Some(value), None) => drop(self.by_key.insert(key.into(), value.clone())),
            (None, _) => drop(self.by_key.remove(key)),
        }
    }

    pub(super) fn reviews(&self) -> &Leaves {
        &self.reviews
    }
}

impl Lookup for OwnLeaves {
    fn at(&self, key: &[u8]) -> Option<&[u8]> {
        self.by_key.get(key).map(AsRef::as_ref)
    }
}
