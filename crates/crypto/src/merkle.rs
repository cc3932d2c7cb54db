//! The Merkle trees over the transactions and the results of a block (M7). Leaves and nodes are
//! hashed as in RFC 6962, and the root also covers the number of leaves.

use crate::digest::{MAX_SHORT_BYTES, sha256, sha256_of, sha256_short};
use quorate_types::{Digest, layout::Writer};

/// The domain separation tag for the hash of a Merkle root.
const TAG: &str = "quorate/merkle/v1";

fn leaf_hash(leaf: &[u8]) -> Digest {
    if leaf.len() < MAX_SHORT_BYTES { sha256_short(&[&[0], leaf]) } else { sha256_of(&[&[0], leaf]) }
}

fn node_hash(left: &Digest, right: &Digest) -> Digest {
    sha256_short(&[&[1], &left.0, &right.0])
}

fn bind(count: u32, tree: &Digest) -> Digest {
    sha256(&Writer::tagged(TAG).u32(count).fixed(&tree.0).finish())
}

/// A Merkle tree that keeps all its levels, so that it can produce an inclusion proof for any leaf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MerkleTree {
    /// Level 0 has the hashes of the leaves. If a level has an odd number of nodes, its last node
    /// is carried up unchanged to the next level. This gives the same tree as RFC 6962.
    levels: Vec<Vec<Digest>>,
}

/// A proof that a leaf belongs to a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MerklePath {
    /// The index of the leaf.
    pub index: u32,
    /// The number of leaves.
    pub count: u32,
    /// The hashes of the siblings on the way from the leaf to the root.
    pub siblings: Vec<Digest>,
}

impl MerkleTree {
    /// Builds the Merkle tree over `leaves`.
    pub fn new<L: AsRef<[u8]>>(leaves: impl IntoIterator<Item = L>) -> Self {
        let mut levels = vec![leaves.into_iter().map(|leaf| leaf_hash(leaf.as_ref())).collect::<Vec<_>>()];
        while let Some(level) = levels.last().filter(|level| level.len() > 1) {
            let above = level
                .chunks(2)
                .map(|pair| match pair {
                    [left, right] => node_hash(left, right),
                    _ => pair[0],
                })
                .collect();
            levels.push(above);
        }
        Self { levels }
    }

    fn count(&self) -> u32 {
        u32::try_from(self.levels[0].len()).expect("a tree must have fewer than 2^32 leaves")
    }

    /// The root: a hash over the leaf count and the top node. The top node of an empty tree is the
    /// hash of the empty string, as in RFC 6962.
    pub fn root(&self) -> Digest {
        let top = self.levels.last().and_then(|level| level.first().copied()).unwrap_or_else(|| sha256(&[]));
        bind(self.count(), &top)
    }

    /// The inclusion proof for the leaf at `index`, or `None` if `index` is out of range.
    pub fn path(&self, index: u32) -> Option<MerklePath> {
        if index >= self.count() {
            return None;
        }
        let mut siblings = Vec::new();
        let mut at = index as usize;
        for level in &self.levels[..self.levels.len() - 1] {
            if let Some(sibling) = level.get(at ^ 1) {
                siblings.push(*sibling);
            }
            at /= 2;
        }
        Some(MerklePath { index, count: self.count(), siblings })
    }
}

/// The root of the Merkle tree over `leaves`.
pub fn merkle_root<L: AsRef<[u8]>>(leaves: impl IntoIterator<Item = L>) -> Digest {
    MerkleTree::new(leaves).root()
}

impl MerklePath {
    /// Whether this path proves that `leaf` is at `self.index` in a tree of `self.count` leaves
    /// whose root is `root`.
    pub fn verify(&self, leaf: &[u8], root: &Digest) -> bool {
        if self.index >= self.count {
            return false;
        }
        let (mut at, mut width) = (self.index, self.count);
        let mut hash = leaf_hash(leaf);
        let mut siblings = self.siblings.iter();
        while width > 1 {
            let has_sibling = at ^ 1 < width;
            if has_sibling {
                let Some(sibling) = siblings.next() else { return false };
                hash = if at % 2 == 0 { node_hash(&hash, sibling) } else { node_hash(sibling, &hash) };
            }
            at /= 2;
            width = width.div_ceil(2);
        }
        siblings.next().is_none() && bind(self.count, &hash) == *root
    }
}

#[cfg(test)]
mod tests;
