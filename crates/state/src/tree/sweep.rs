//! Removes many leaves at once, each only if it meets a condition.
//!
//! The keys can take far more memory than a block may use. But the Merkle tree needs only their
//! hashes, so one pass over it decides and removes all leaves, and leaves the pages alone in which
//! nothing goes. The keys are then listed again, and the B-tree drops them in batches.

use super::merkle::{MAX_DEPTH, fits_row, leaves_in, misplaced};
use super::node::{Node, Subtree};
use super::outline::{LargeLeaf, Outline};
use super::pages::Pages;
use super::{CHANGES_PER_STEP, Tree, keys};
use quorate_crypto::sparse::{bit, key_hash};
use quorate_types::Digest;
use std::borrow::Cow;
use std::io;

/// How many bytes of keys the B-tree drops at once.
const BATCH_BYTES: usize = if cfg!(test) { 32 } else { 8 << 20 };

/// A sweep of this many leaves changes more nodes than a tree should keep in memory.
const MANY_REMOVALS: usize = if cfg!(test) { 1_000 } else { 100_000 };

/// When a leaf is removed.
pub enum Condition<'a> {
    /// Whatever its value is.
    Always,
    /// If the outline of its value passes this test. A large value is not read.
    Outline(&'a dyn Fn(&Outline) -> bool),
    /// If its value passes this test.
    Value(&'a dyn Fn(&[u8]) -> bool),
}

impl Condition<'_> {
    fn holds_for(&self, value: &[u8]) -> bool {
        match self {
            Self::Always => true,
            Self::Outline(test) => test(&Outline::of(value)),
            Self::Value(test) => test(value),
        }
    }

    /// `None` if the outline cannot tell.
    fn holds_for_outline(&self, outline: &Outline) -> Option<bool> {
        match self {
            Self::Always => Some(true),
            Self::Outline(test) => Some(test(outline)),
            Self::Value(_) => None,
        }
    }
}

/// A key, and when to remove it.
pub type Candidate<'a> = (Cow<'a, [u8]>, &'a Condition<'a>);

/// A candidate without its key.
struct Removal<'a> {
    key_hash: Digest,
    condition: &'a Condition<'a>,
    /// The position among the candidates.
    at: usize,
}

impl Tree {
    /// Returns a copy of the tree without those candidates that meet their condition, or `None` if
    /// none does. `candidates` must list the same each time that it is called. A key may be absent,
    /// and may be listed more than once with the same condition. `removed` gets each key that goes.
    pub fn swept<'a, I: Iterator<Item = io::Result<Candidate<'a>>>>(
        &self,
        candidates: impl Fn() -> I,
        mut removed: impl FnMut(&[u8]),
    ) -> io::Result<Option<Self>> {
        let mut tree = self.clone();
        let is_removed = tree.remove_leaves(candidates())?;
        if tree.key_count() == self.key_count() {
            return Ok(None);
        }
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (candidate, is_removed) in candidates().zip(is_removed) {
            let (key, _) = candidate?;
            if is_removed {
                removed(&key);
                bytes += key.len();
                batch.push(key);
            }
            if bytes >= BATCH_BYTES {
                tree.unlist(std::mem::take(&mut batch))?;
                bytes = 0;
            }
        }
        tree.unlist(batch).map(|()| Some(tree))
    }

    /// Sweeps the Merkle tree. Tells for each candidate whether it has removed a leaf.
    fn remove_leaves<'a>(
        &mut self,
        candidates: impl Iterator<Item = io::Result<Candidate<'a>>>,
    ) -> io::Result<Vec<bool>> {
        let mut removals = Vec::new();
        for (at, candidate) in candidates.enumerate() {
            let (key, condition) = candidate?;
            removals.push(Removal { key_hash: key_hash(&key), condition, at });
        }
        let mut is_removed = vec![false; removals.len()];
        // Numbers compare faster than bytes.
        let head = |removal: &Removal<'_>| removal.key_hash.0.first_chunk().copied().map(u64::from_be_bytes);
        removals.sort_unstable_by(|a, b| head(a).cmp(&head(b)).then_with(|| a.key_hash.cmp(&b.key_hash)));
        for some in removals.chunks(CHANGES_PER_STEP) {
            if let Some(swept) = self.merkle.swept(&self.pages, 0, some, &mut is_removed)? {
                let before = std::mem::replace(&mut self.merkle, swept).leaves;
                let count = usize::try_from(before - self.merkle.leaves).unwrap_or(some.len());
                self.tidy(count)?;
                // The pass does not come back to these nodes. If it changes too many to keep, write
                // them while they are in the processor's cache.
                if removals.len() >= MANY_REMOVALS && count > some.len() / 2 {
                    self.write()?;
                }
            }
        }
        Ok(is_removed)
    }

    /// Removes `batch` from the B-tree.
    fn unlist(&mut self, mut batch: Vec<Cow<'_, [u8]>>) -> io::Result<()> {
        batch.sort();
        for some in batch.chunks(CHANGES_PER_STEP) {
            let changes: Vec<keys::Change<'_>> = some.iter().map(|key| (&**key, None)).collect();
            keys::apply(&self.pages, &mut self.keys, &changes)?;
            self.tidy(some.len())?;
        }
        Ok(())
    }
}

impl Subtree {
    /// This subtree after `removals`, which must belong to it and be sorted by key hash. `None` if
    /// they remove nothing.
    fn swept(
        &self,
        pages: &Pages,
        depth: usize,
        removals: &[Removal<'_>],
        is_removed: &mut [bool],
    ) -> io::Result<Option<Self>> {
        if removals.is_empty() || self.leaves == 0 {
            return Ok(None);
        }
        let of = |hash: &Digest| removals.iter().find(|removal| removal.key_hash == *hash);
        if self.is_large_leaf(&pages.sizes) {
            let LargeLeaf { key_hash, outline } = pages.large_leaf(&self.link)?;
            let Some(removal) = of(&key_hash) else { return Ok(None) };
            if let Some(goes) = removal.condition.holds_for_outline(&outline) {
                is_removed[removal.at] = goes;
                return Ok(goes.then(|| {
                    pages.forget(&self.link);
                    Self::default()
                }));
            }
        }
        pages.revise(&self.link, |node| match node {
            Node::Row(row) => {
                let mut leaves = Vec::with_capacity(6);
                for leaf @ (hash, (_, value)) in leaves_in(row) {
                    match of(&hash).filter(|removal| removal.condition.holds_for(value)) {
                        Some(removal) => is_removed[removal.at] = true,
                        None => leaves.push(leaf),
                    }
                }
                Ok(((leaves.len() as u64) < self.leaves).then(|| Self::built(&pages.sizes, depth, &leaves)))
            }
            Node::Fork(halves) if depth < MAX_DEPTH => {
                let to_left = removals.partition_point(|removal| !bit(&removal.key_hash, depth));
                let left = halves[0].swept(pages, depth + 1, &removals[..to_left], is_removed)?;
                let right = halves[1].swept(pages, depth + 1, &removals[to_left..], is_removed)?;
                if left.is_none() && right.is_none() {
                    return Ok(None);
                }
                let mut left = left.unwrap_or_else(|| halves[0].clone());
                let mut right = right.unwrap_or_else(|| halves[1].clone());
                // Joining rows only saves a little space, which is not worth reading a page. The next
                // change to one of them joins them.
                let (leaves, bytes) = (left.leaves + right.leaves, left.bytes + right.bytes);
                let is_at_hand = left.link.page_bytes == 0 && right.link.page_bytes == 0;
                if leaves <= 1 || (is_at_hand && fits_row(&pages.sizes, leaves, bytes)) {
                    return Self::joined(pages, left, right).map(Some);
                }
                pages.write_early(&mut left.link)?;
                pages.write_early(&mut right.link)?;
                Ok(Some(Self::fork(left, right)))
            }
            Node::Empty | Node::Fork(_) | Node::Branch(_) => Err(misplaced()),
        })
    }
}
