//! The data structure of the state: a map from keys to values in memory, with a Merkle root.
//!
//! A [`Tree`] keeps its entries in two forms. A map sorted by key serves lookups and listings. A
//! sparse Merkle tree, indexed by key hash, provides the root and the proofs
//! (`quorate_crypto::sparse` defines that tree's shape). A block changes both forms in place and
//! copies nothing.
//!
//! The whole state is in memory. [`crate::StateStore`] stores the changes of the blocks.

mod hashed;

use quorate_crypto::sparse::key_hash;
use quorate_crypto::{SparsePath, sha256};
use quorate_types::{Digest, StateKey};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The changes of a block: each key with its new value, or `None` if it is removed.
pub type Changes = BTreeMap<Vec<u8>, Option<Arc<[u8]>>>;

/// Keys with their values, sorted.
pub type Leaves = BTreeMap<Vec<u8>, Arc<[u8]>>;

/// A collection of leaves that supports lookup by key.
pub(crate) trait Lookup {
    /// The value of a leaf, if there is one.
    fn leaf(&self, key: &StateKey<'_>) -> Option<&[u8]>;
}

impl Lookup for Leaves {
    fn leaf(&self, key: &StateKey<'_>) -> Option<&[u8]> {
        self.get(&key.to_bytes()).map(AsRef::as_ref)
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

/// The leaves whose key begins with `prefix` and is `from` or greater, in order.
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

/// The state.
#[derive(Debug, Default)]
pub struct Tree {
    leaves: Leaves,
    hashed: hashed::Tree,
}

impl Tree {
    /// Builds a tree from `leaves`. If a key occurs twice, the last value wins.
    pub fn from_leaves(leaves: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Self {
        let changes = leaves.into_iter().map(|(key, value)| (key, Some(Arc::from(value)))).collect();
        let mut tree = Self::default();
        tree.apply(&changes);
        tree
    }

    /// Applies `changes`. Each inner node is hashed only once, even if many leaves below it change.
    pub fn apply(&mut self, changes: &Changes) {
        let mut hashed = Vec::with_capacity(changes.len());
        for (key, value) in changes {
            change(&mut self.leaves, key, value.as_ref());
            let value_hash = value.as_ref().map(|value| sha256(value));
            hashed.push(hashed::Change { key_hash: key_hash(key), value_hash });
        }
        hashed.sort_unstable_by_key(|change| change.key_hash);
        self.hashed.apply(&hashed);
    }

    /// All keys with their values, in order.
    pub fn leaves(&self) -> &Leaves {
        &self.leaves
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Arc<[u8]>> {
        self.leaves.get(key)
    }

    /// The root of the sparse Merkle tree. The root of an empty state is
    /// [`quorate_crypto::sparse::EMPTY`].
    pub fn root(&self) -> Digest {
        self.hashed.root()
    }

    /// The proof of a key's value, or of the key's absence (X5).
    pub fn prove(&self, key: &[u8]) -> SparsePath {
        self.hashed.prove(&key_hash(key))
    }
}

#[cfg(test)]
mod tests;
