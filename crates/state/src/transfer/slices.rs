//! A state is transferred in *parts*, which are subtrees of its Merkle tree. This module splits a
//! part into smaller subtrees, called *slices* (T2). Each slice comes with the sibling hashes which
//! prove that it belongs to the part. A replica fetches the slices of a part from left to right.

use super::PartLeaves;
use quorate_crypto::sha256;
use quorate_crypto::sparse::parts::subtree_hash;
use quorate_crypto::sparse::{bit, key_hash, node_hash};
use quorate_types::{Digest, StateSlice};

/// The lowest key hash that begins with `bits`.
fn with_prefix(bits: impl Iterator<Item = bool>) -> Digest {
    let mut hash = Digest::ZERO;
    for (at, set) in bits.enumerate() {
        hash.0[at / 8] |= u8::from(set) << (7 - at % 8);
    }
    hash
}

/// The lowest key hash that can belong to part number `index` of the state. The parts are the
/// subtrees whose roots lie `depth` levels below the root of the state tree.
pub fn start_of(depth: usize, index: usize) -> Digest {
    with_prefix((0..depth).rev().map(|shift| index >> shift & 1 == 1))
}

/// Whether `from` is the lowest key hash of some subtree at `depth`.
pub fn begins_at(depth: usize, from: &Digest) -> bool {
    depth <= StateSlice::MAX_DEPTH && (depth..StateSlice::MAX_DEPTH).all(|at| !bit(from, at))
}

/// The key hash where the next slice begins, or `None` if `slice` is the last slice of its part.
/// `depth` is the depth of the part in the tree.
pub(super) fn cursor_after(depth: usize, slice: &StateSlice) -> Option<Digest> {
    let last_left = (depth..depth + slice.siblings.len()).rfind(|at| !bit(&slice.from, *at))?;
    Some(with_prefix((0..last_left).map(|at| bit(&slice.from, at)).chain([true])))
}

fn hashed(leaves: &PartLeaves) -> Vec<(Digest, Digest)> {
    leaves.iter().map(|(key, value)| (key_hash(key), sha256(value))).collect()
}

/// Computes a part's hash from the leaves and sibling hashes in `slice`. `depth` is the depth of
/// the part in the tree. Returns `None` if a key lies outside the slice or occurs twice. The caller
/// must have checked the depth of the slice with [`begins_at`].
pub(super) fn part_hash(depth: usize, slice: &StateSlice) -> Option<Digest> {
    let bottom = depth + slice.siblings.len();
    let mut hashes = hashed(&slice.leaves);
    hashes.sort_unstable();
    let distinct = hashes.windows(2).all(|pair| pair[0].0 != pair[1].0);
    let inside = hashes.iter().all(|(key, _)| (0..bottom).all(|at| bit(key, at) == bit(&slice.from, at)));
    let parent = |hash, (at, sibling)| {
        if bit(&slice.from, at) { node_hash(sibling, &hash) } else { node_hash(&hash, sibling) }
    };
    (distinct && inside)
        .then(|| (depth..bottom).zip(&slice.siblings).rfold(subtree_hash(bottom, &hashes), parent))
}
