//! Splits a state tree into parts (T2). The parts are the 2^depth subtrees at a given depth, from
//! left to right. The hashes of the parts determine the root of the tree. So a replica first checks
//! the list of hashes against a known root. It can then fetch each part from any peer, and check
//! the part against its hash.

use super::{EMPTY, bit, key_hash, leaf_hash, node_hash};
use crate::digest::sha256;
use quorate_types::{Digest, StatePart as Part, limits};

/// The largest depth at which a tree is cut into parts.
pub const MAX_DEPTH: usize = limits::MAX_STATE_PARTS.ilog2() as usize;

/// The hash of a part's subtree.
pub fn hash_of(part: &Part) -> Digest {
    match part {
        Part::Empty => EMPTY,
        Part::One { key_hash, value_hash } => leaf_hash(key_hash, value_hash),
        Part::Many(hash) => *hash,
    }
}

/// Joins two sibling subtrees into their parent.
fn joined(left: Part, right: Part) -> Part {
    match (left, right) {
        (Part::Empty | Part::One { .. }, Part::Empty) => left,
        (Part::Empty, Part::One { .. }) => right,
        _ => Part::Many(node_hash(&hash_of(&left), &hash_of(&right))),
    }
}

/// The root of the tree that consists of `parts`. The number of parts must be 2^depth, for a depth
/// of at most [`MAX_DEPTH`]. A single-leaf part must be at the index that `part_of_key` gives for
/// its key. Returns `None` if either condition fails.
///
/// If the result equals the root of a known tree, every part has the same hash as the corresponding
/// subtree of that tree.
pub fn root_of(parts: &[Part]) -> Option<Digest> {
    if !parts.len().is_power_of_two() || parts.len() > 1 << MAX_DEPTH {
        return None;
    }
    let depth = parts.len().trailing_zeros() as usize;
    let in_place = |(index, part): (usize, &Part)| match part {
        Part::One { key_hash, .. } => part_of_key(key_hash, depth) == index,
        Part::Empty | Part::Many(_) => true,
    };
    if !parts.iter().enumerate().all(in_place) {
        return None;
    }
    let mut level = parts.to_vec();
    while level.len() > 1 {
        level = level.chunks(2).map(|pair| joined(pair[0], pair[1])).collect();
    }
    level.first().map(hash_of)
}

/// The index of the part that covers `key_hash` when the tree is split into 2^depth parts.
pub fn part_of_key(key_hash: &Digest, depth: usize) -> usize {
    (0..depth).fold(0, |index, at| index << 1 | usize::from(bit(key_hash, at)))
}

/// Builds part number `index` at `depth` from `leaves`, which are key-value pairs. Returns `None`
/// if a key belongs to another part or occurs twice.
pub fn part_with<'a>(
    depth: usize,
    index: usize,
    leaves: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> Option<Part> {
    let hashes = leaves.into_iter().map(|(key, value)| (key_hash(key), sha256(value)));
    part_with_hashes(depth, index, hashes.collect())
}

/// Like [`part_with`], but takes each leaf as a pair of key hash and value hash.
pub fn part_with_hashes(depth: usize, index: usize, mut hashes: Vec<(Digest, Digest)>) -> Option<Part> {
    hashes.sort_unstable();
    let distinct = hashes.windows(2).all(|pair| pair[0].0 != pair[1].0);
    let here = hashes.iter().all(|(key, _)| part_of_key(key, depth) == index);
    (distinct && here).then(|| built(depth, &hashes))
}

/// The hash of the subtree at `depth` whose leaves are `hashes`. Each leaf is a pair of key hash
/// and value hash. The key hashes must be sorted, distinct, and equal in their first `depth` bits.
pub fn subtree_hash(depth: usize, hashes: &[(Digest, Digest)]) -> Digest {
    hash_of(&built(depth, hashes))
}

/// The subtree at `depth` whose leaves are `hashes`. Each leaf is a pair of key hash and value
/// hash. The pairs are sorted and distinct.
fn built(depth: usize, hashes: &[(Digest, Digest)]) -> Part {
    match hashes {
        [] => Part::Empty,
        [(key_hash, value_hash)] => Part::One { key_hash: *key_hash, value_hash: *value_hash },
        _ => {
            let (left, right) = hashes.split_at(hashes.partition_point(|(key, _)| !bit(key, depth)));
            joined(built(depth + 1, left), built(depth + 1, right))
        }
    }
}

#[cfg(test)]
mod tests;
