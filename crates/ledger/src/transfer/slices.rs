//! Divides a part of a state along the tree (T2). A slice is a subtree of a part. Its siblings
//! prove it under the hash of the part. A replica fetches the slices of a part from left to right.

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

/// The lowest key hash that part `index` covers in a state that is cut at `depth`.
pub fn start_of(depth: usize, index: usize) -> Digest {
    with_prefix((0..depth).rev().map(|shift| index >> shift & 1 == 1))
}

/// Whether the range of a subtree at `depth` begins at `from`.
pub fn begins_at(depth: usize, from: &Digest) -> bool {
    depth <= StateSlice::MAX_DEPTH && (depth..StateSlice::MAX_DEPTH).all(|at| !bit(from, at))
}

/// The key hash that follows `slice`, or `None` if the slice ends its part at `depth`.
pub(super) fn cursor_after(depth: usize, slice: &StateSlice) -> Option<Digest> {
    let last_left = (depth..depth + slice.siblings.len()).rfind(|at| !bit(&slice.from, *at))?;
    Some(with_prefix((0..last_left).map(|at| bit(&slice.from, at)).chain([true])))
}

fn hashed(leaves: &PartLeaves) -> Vec<(Digest, Digest)> {
    leaves.iter().map(|(key, value)| (key_hash(key), sha256(value))).collect()
}

/// The hash to which `slice` leads at `depth`. Returns `None` if a key lies outside the slice or
/// occurs twice. The caller must have checked the depth of the slice with [`begins_at`].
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
