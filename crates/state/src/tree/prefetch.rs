//! Loads forks (inner nodes of the Merkle tree) into the processor's cache just before the tree
//! changes them.
//!
//! In a large tree, almost every step from a node to its child is a cache miss. The functions here
//! walk many paths together, level by level, so that the processor can serve several misses at
//! once. The functions change nothing and never read from disk.

use super::cache::Cache;
use super::merkle::{Change, MAX_DEPTH};
use super::node::{Link, Node, Subtree, Target};
use quorate_crypto::sparse::bit;
use std::hint::black_box;
use std::sync::Arc;

/// Prefetches the nodes on the path from `top` down to each changed key. `changes` must be sorted,
/// and `depth` is the depth of `top`. Stops following a path at the first page that is not in
/// `cache`.
pub(super) fn paths(cache: &Cache, top: &Link, depth: usize, changes: &[&Change<'_>]) {
    let (mut links, mut nodes) = (Vec::with_capacity(changes.len()), Vec::with_capacity(changes.len()));
    links.push((top, changes));
    for depth in depth..MAX_DEPTH {
        // Each loop that loads from memory has a small body, so that the processor can overlap the
        // loads of many iterations.
        for (link, _) in &links {
            if let Target::Page(place) = link.target {
                cache.prefetch(place.address);
            }
        }
        nodes.extend(links.drain(..).filter_map(|(link, changes)| match &link.target {
            Target::Memory { node, .. } => Some((node, changes)),
            Target::Page(place) => Some((cache.peek(place.address)?, changes)),
            Target::Large(_) => None,
        }));
        if nodes.is_empty() {
            return;
        }
        nodes.iter().for_each(|(node, _)| touch(node));
        for (node, changes) in nodes.drain(..) {
            let Node::Fork(halves) = node else { continue };
            let (left, right) =
                changes.split_at(changes.partition_point(|change| !bit(&change.key_hash, depth)));
            let children = [(&halves[0].link, left), (&halves[1].link, right)];
            links.extend(children.into_iter().filter(|(_, changes)| !changes.is_empty()));
        }
    }
}

/// Loads the unsaved forks (inner nodes) below `node` into the processor's cache.
pub(super) fn unsaved(node: &Node) {
    let (mut level, mut next) = (vec![node], Vec::new());
    while !level.is_empty() {
        level.iter().for_each(|node| touch(node));
        for node in level.drain(..) {
            let Node::Fork(halves) = node else { continue };
            next.extend(halves.iter().filter_map(|half| match &half.link.target {
                Target::Memory { node, .. } => Some(node),
                Target::Page(_) | Target::Large(_) => None,
            }));
        }
        std::mem::swap(&mut level, &mut next);
    }
}

/// Loads a fork into the processor's cache by reading from each of its cache lines. Safe Rust has
/// no prefetch instruction that could do this.
fn touch(node: &Node) {
    if let Node::Fork(halves) = node {
        let read = |half: &Subtree| half.bytes ^ half.link.oldest;
        black_box(Arc::strong_count(halves) as u64 ^ read(&halves[0]) ^ read(&halves[1]));
    }
}
