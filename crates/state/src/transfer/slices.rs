//! A state is transferred in *parts*, which are subtrees of its Merkle tree. This module splits a
//! part into smaller subtrees, called *slices* (T2). Each slice comes with the sibling hashes which
//! prove that it belongs to the part. A replica fetches the slices of a part from left to right.

use super::PartLeaves;
use crate::tree::{Tree, damaged};
use quorate_crypto::sha256;
use quorate_crypto::sparse::parts::subtree_hash;
use quorate_crypto::sparse::{bit, key_hash, node_hash};
use quorate_types::{Digest, StateSlice};
use std::io;
use std::ops::Range;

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
    next_within(depth..depth + slice.siblings.len(), &slice.from)
}

/// The lowest key hash after the subtree at `depths.end` that begins at `from`, unless that hash lies
/// outside the enclosing subtree at `depths.start`.
fn next_within(mut depths: Range<usize>, from: &Digest) -> Option<Digest> {
    let last_left = depths.rfind(|at| !bit(from, *at))?;
    Some(with_prefix((0..last_left).map(|at| bit(from, at)).chain([true])))
}

/// All leaves of `tree` in the order of their key hashes, in slices of at most `max_bytes` or of one
/// leaf. Unlike a listing in the order of keys, this reads each row once. Ends after an error.
pub fn in_hash_order(tree: &Tree, max_bytes: usize) -> impl Iterator<Item = io::Result<PartLeaves>> {
    let mut cursor = Some(Digest::ZERO);
    std::iter::from_fn(move || {
        let from = cursor.take()?;
        Some(tree.slice(0, &from, max_bytes).and_then(|slice| {
            let (siblings, leaves) =
                slice.ok_or_else(|| damaged("a subtree has a wrong number of leaves"))?;
            cursor = next_within(0..siblings.len(), &from);
            Ok(leaves)
        }))
    })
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
