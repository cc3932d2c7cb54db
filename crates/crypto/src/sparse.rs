//! Hash functions for the state tree, and proofs of a key's presence or absence (X5). The tree is a
//! sparse binary Merkle tree, in which the hash of a key determines the place of its leaf. A
//! subtree with only one leaf is represented by the leaf itself. `quorate-state` builds the tree.

pub mod parts;

use crate::digest::{sha256, sha256_of, sha256_short};
use quorate_types::Digest;

/// The domain tags of the hashes of keys, leaves and inner nodes.
const KEY_TAG: &str = "quorate/state-key/v1";
const LEAF_TAG: &str = "quorate/state-leaf/v1";
const NODE_TAG: &str = "quorate/state-node/v1";

/// The hash of an empty subtree.
pub const EMPTY: Digest = Digest::ZERO;

/// Hashes the concatenation of `tag`, a zero byte, `one` and `other` (M1).
#[inline(always)]
fn tagged_hash(tag: &str, one: &Digest, other: &Digest) -> Digest {
    sha256_short(&[tag.as_bytes(), &[0], &one.0, &other.0])
}

/// The hash of `key`. The bits of the hash spell out the path from the root to the key's leaf,
/// beginning with the highest bit of byte 0.
pub fn key_hash(key: &[u8]) -> Digest {
    if key.len() <= 96 {
        return sha256_short(&[KEY_TAG.as_bytes(), &[0], key]);
    }
    sha256_of(&[KEY_TAG.as_bytes(), &[0], key])
}

/// The hash of a subtree with exactly one leaf.
pub fn leaf_hash(key_hash: &Digest, value_hash: &Digest) -> Digest {
    tagged_hash(LEAF_TAG, key_hash, value_hash)
}

/// The hash of a subtree with more than one leaf.
pub fn node_hash(left: &Digest, right: &Digest) -> Digest {
    tagged_hash(NODE_TAG, left, right)
}

/// Whether a key's path goes to the right child at `depth`. The root has depth 0.
pub fn bit(key_hash: &Digest, depth: usize) -> bool {
    key_hash.0[depth / 8] >> (7 - depth % 8) & 1 == 1
}

/// The subtree at the end of a key's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Terminal {
    /// An empty subtree, so the key is absent.
    Empty,
    /// A subtree with one leaf. If this leaf belongs to a different key than the one being looked
    /// up, it proves that the looked-up key is absent.
    Leaf {
        /// The hash of the leaf's key.
        key_hash: Digest,
        /// The hash of the leaf's value.
        value_hash: Digest,
    },
}

/// A proof, relative to a state root, that a key has a given value or is absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SparsePath {
    /// The sibling hash at each level of the path, from the root down.
    pub siblings: Vec<Digest>,
    /// The subtree at the end of the path.
    pub terminal: Terminal,
}

impl SparsePath {
    /// Whether this path proves that `key` has `value` in the state whose root is `root`. A `value`
    /// of `None` means that the key is absent. This function never panics, even if the path comes
    /// from a lying peer.
    pub fn verify(&self, root: &Digest, key: &[u8], value: Option<&[u8]>) -> bool {
        let wanted = key_hash(key);
        if self.siblings.len() > 256 {
            return false;
        }
        let mut hash = match (&self.terminal, value) {
            (Terminal::Empty, None) => EMPTY,
            (Terminal::Leaf { key_hash, value_hash }, None) if *key_hash != wanted => {
                let shared =
                    (0..self.siblings.len()).all(|depth| bit(key_hash, depth) == bit(&wanted, depth));
                if !shared {
                    return false;
                }
                leaf_hash(key_hash, value_hash)
            }
            (Terminal::Leaf { key_hash, value_hash }, Some(value))
                if *key_hash == wanted && *value_hash == sha256(value) =>
            {
                leaf_hash(key_hash, value_hash)
            }
            _ => return false,
        };
        for (depth, sibling) in self.siblings.iter().enumerate().rev() {
            hash = if bit(&wanted, depth) { node_hash(sibling, &hash) } else { node_hash(&hash, sibling) };
        }
        hash == *root
    }
}

#[cfg(test)]
mod tests;
