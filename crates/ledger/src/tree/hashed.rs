//! The sparse Merkle tree, in which the hash of a key determines the place of its leaf.
//!
//! A subtree with only one leaf is stored as that leaf, so the depth grows with the logarithm of
//! the number of keys. An attacker can make the tree deeper only with keys whose hashes have a long
//! common prefix.
//!
//! An inner node stores the hashes of both its children, so updating a leaf touches only the nodes
//! on the path from the root to that leaf.

use quorate_crypto::SparsePath;
use quorate_crypto::sparse::{EMPTY, Terminal, bit, leaf_hash, node_hash};
use quorate_types::Digest;
use slab::Slab;

/// A change of one key: its new value's hash, or `None` if the key is removed.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) key_hash: Digest,
    pub(super) value_hash: Option<Digest>,
}

#[derive(Clone, Copy, Debug)]
struct Leaf {
    key_hash: Digest,
    value_hash: Digest,
}

/// The position of a subtree's top node in the slabs of the tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Nowhere,
    Leaf(u32),
    Inner(u32),
}

/// A subtree with its hash.
#[derive(Clone, Copy, Debug)]
struct Subtree {
    hash: Digest,
    place: Place,
}

const EMPTY_SUBTREE: Subtree = Subtree { hash: EMPTY, place: Place::Nowhere };

/// The tree.
#[derive(Debug)]
pub(super) struct Tree {
    root: Subtree,
    leaves: Slab<Leaf>,
    /// The left and the right subtree of each inner node.
    inner: Slab<[Subtree; 2]>,
}

impl Default for Tree {
    fn default() -> Self {
        Self { root: EMPTY_SUBTREE, leaves: Slab::new(), inner: Slab::new() }
    }
}

/// # Panics
/// If there are more than 2³² nodes: their hashes alone would take 128 GiB.
fn number(place: usize) -> u32 {
    u32::try_from(place).expect("fewer than 4 billion keys fit into memory")
}

fn split<T>(depth: usize, items: &[T], key_hash: impl Fn(&T) -> &Digest) -> (&[T], &[T]) {
    items.split_at(items.partition_point(|item| !bit(key_hash(item), depth)))
}

impl Tree {
    pub(super) fn root(&self) -> Digest {
        self.root.hash
    }

    /// Applies `changes`, which must be sorted by key hash.
    pub(super) fn apply(&mut self, changes: &[Change]) {
        self.root = self.changed(self.root, 0, changes);
    }

    /// Applies `changes` to `subtree`, which is at `depth`. All changed keys must belong to
    /// `subtree`.
    fn changed(&mut self, subtree: Subtree, depth: usize, changes: &[Change]) -> Subtree {
        if changes.is_empty() {
            return subtree;
        }
        match subtree.place {
            Place::Nowhere => {
                let leaves: Vec<Leaf> = present(changes).collect();
                self.built(depth, &leaves)
            }
            Place::Leaf(at) => self.joined(at, depth, changes),
            Place::Inner(at) => {
                let [left, right] = self.inner[at as usize];
                let (to_left, to_right) = split(depth, changes, |change| &change.key_hash);
                let left = self.changed(left, depth + 1, to_left);
                let right = self.changed(right, depth + 1, to_right);
                self.combined(left, right, Some(at))
            }
        }
    }

    /// Applies changes to a subtree that consists of one leaf.
    fn joined(&mut self, at: u32, depth: usize, changes: &[Change]) -> Subtree {
        let old = self.leaves.remove(at as usize);
        let mut leaves: Vec<Leaf> = present(changes).collect();
        if changes.binary_search_by_key(&old.key_hash, |change| change.key_hash).is_err() {
            let place = leaves.partition_point(|leaf| leaf.key_hash < old.key_hash);
            leaves.insert(place, old);
        }
        self.built(depth, &leaves)
    }

    /// Builds a subtree at `depth` from `leaves`, which must be sorted by key hash. The key hashes
    /// differ, so the recursion reaches depth 256 at most.
    fn built(&mut self, depth: usize, leaves: &[Leaf]) -> Subtree {
        match leaves {
            [] => EMPTY_SUBTREE,
            [leaf] => {
                let place = Place::Leaf(number(self.leaves.insert(*leaf)));
                Subtree { hash: leaf_hash(&leaf.key_hash, &leaf.value_hash), place }
            }
            _ => {
                let (left, right) = split(depth, leaves, |leaf| &leaf.key_hash);
                let left = self.built(depth + 1, left);
                let right = self.built(depth + 1, right);
                self.combined(left, right, None)
            }
        }
    }

    /// Joins `left` and `right` under an inner node. If `replaces` gives the position of an old
    /// inner node, the new node reuses that position.
    fn combined(&mut self, left: Subtree, right: Subtree, replaces: Option<u32>) -> Subtree {
        let alone = match (left.place, right.place) {
            (Place::Nowhere | Place::Leaf(_), Place::Nowhere) => Some(left),
            (Place::Nowhere, Place::Leaf(_)) => Some(right),
            _ => None,
        };
        if let Some(alone) = alone {
            if let Some(at) = replaces {
                self.inner.remove(at as usize);
            }
            return alone;
        }
        let children = [left, right];
        let at = match replaces {
            Some(at) => {
                self.inner[at as usize] = children;
                at
            }
            None => number(self.inner.insert(children)),
        };
        Subtree { hash: node_hash(&left.hash, &right.hash), place: Place::Inner(at) }
    }

    /// The proof for the key hash `wanted`: the hashes of the siblings on the path from the root
    /// towards `wanted`, and the leaf or empty subtree at the end of this path.
    pub(super) fn prove(&self, wanted: &Digest) -> SparsePath {
        let mut siblings = Vec::new();
        let mut subtree = self.root;
        loop {
            match subtree.place {
                Place::Nowhere => return SparsePath { siblings, terminal: Terminal::Empty },
                Place::Leaf(at) => {
                    let Leaf { key_hash, value_hash } = self.leaves[at as usize];
                    return SparsePath { siblings, terminal: Terminal::Leaf { key_hash, value_hash } };
                }
                Place::Inner(at) => {
                    let [left, right] = self.inner[at as usize];
                    let goes_right = bit(wanted, siblings.len());
                    let (next, sibling) = if goes_right { (right, left) } else { (left, right) };
                    siblings.push(sibling.hash);
                    subtree = next;
                }
            }
        }
    }

    /// How many leaves and how many inner nodes are in memory.
    #[cfg(test)]
    pub(super) fn kept(&self) -> (usize, usize) {
        (self.leaves.len(), self.inner.len())
    }
}

fn present(changes: &[Change]) -> impl Iterator<Item = Leaf> {
    changes
        .iter()
        .filter_map(|change| Some(Leaf { key_hash: change.key_hash, value_hash: change.value_hash? }))
}
