//! In-memory maps of state entries (*leaves*). They hold the entries that the ledger itself
//! maintains, such as sessions.

use quorate_types::StateKey;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// State entries, sorted by key.
pub(crate) type Leaves = BTreeMap<Vec<u8>, Arc<[u8]>>;

/// A collection of leaves that supports lookup by key.
pub(crate) trait Lookup {
    /// The value stored under the encoded key `key`, if any.
    fn at(&self, key: &[u8]) -> Option<&[u8]>;

    /// The value stored under `key`, if any.
    fn leaf(&self, key: &StateKey<'_>) -> Option<&[u8]> {
        self.at(&key.to_bytes())
    }
}

impl Lookup for Leaves {
    fn at(&self, key: &[u8]) -> Option<&[u8]> {
        self.get(key).map(AsRef::as_ref)
    }
}

/// Sets or removes one leaf. Removing an absent key is not an error.
pub(crate) fn change(leaves: &mut Leaves, key: &[u8], value: Option<&Arc<[u8]>>) {
    match (value, leaves.get_mut(key)) {
        (Some(value), Some(held)) => *held = value.clone(),
        (Some(value), None) => {
            leaves.insert(key.to_vec(), value.clone());
        }
        (None, Some(_)) => {
            leaves.remove(key);
        }
        (None, None) => {}
    }
}

/// Iterates in key order over the leaves whose keys begin with `prefix`. Skips keys less than
/// `from`.
pub(crate) fn prefixed<'a>(
    leaves: &'a Leaves,
    prefix: &'a [u8],
    from: &[u8],
) -> impl Iterator<Item = (&'a [u8], &'a Arc<[u8]>)> + use<'a> {
    let begin = (Bound::Included(from.max(prefix)), Bound::Unbounded);
    leaves
        .range::<[u8], _>(begin)
        .map(|(key, value)| (key.as_slice(), value))
        .take_while(move |(key, _)| key.starts_with(prefix))
}
