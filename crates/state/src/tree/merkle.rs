//! The sparse Merkle tree, in which the hash of a key determines the place of its leaf.
//! `quorate_crypto::sparse` defines the hashes.
//!
//! A small subtree is stored as one *row*: a buffer of leaves, sorted by key hash. A larger subtree
//! is a *fork*, which has two children. A row keeps no hashes: computing them again is cheaper than
//! storing them. A large value has a row of its own, which is read only if the value is needed.

use super::node::{Link, Node, Subtree, Target};
use super::outline::{Glimpse, LargeLeaf, Outline, Tail};
use super::pages::{Pages, TreeSizes};
use super::{damaged, row};
use quorate_crypto::sparse::{EMPTY, Terminal, bit, key_hash, leaf_hash, node_hash};
use quorate_crypto::{SparsePath, sha256};
use quorate_types::{Digest, StatePart};
use std::cell::Cell;
use std::io;
use std::sync::Arc;

/// The number of bits in a key hash.
pub(super) const MAX_DEPTH: usize = 256;
/// The encoding overhead of each leaf in a message.
const LEAF_ENCODING_BYTES: u64 = 16;

/// How many paths the tree prefetches at once. The limit is low enough that all inner nodes on
/// these paths fit into the processor's cache.
const PREFETCH_PATHS: usize = 48;
/// The tree prefetches only in subtrees with at least this many leaves. Smaller ones gain nothing.
const MIN_LEAVES_TO_PREFETCH: u64 = 1_024;

/// A callback for each leaf that is overwritten or removed. It receives the key and the outline of
/// the old value.
pub(super) type Replaced<'a> = &'a mut dyn FnMut(&[u8], Outline);

/// A key with its new value, or with `None` if the key is removed.
pub(super) struct Change<'a> {
    pub(super) key_hash: Digest,
    pub(super) key: &'a [u8],
    pub(super) value: Option<&'a [u8]>,
    /// How many bytes of the old value come before `value` in the new one.
    kept: usize,
    /// [`Subtree::apply`] sets this flag if the key had a value before.
    pub(super) existed: Cell<bool>,
}

impl<'a> Change<'a> {
    pub(super) fn new(key: &'a [u8], value: Option<&'a [u8]>) -> Self {
        Self { key_hash: key_hash(key), key, value, kept: 0, existed: Cell::new(false) }
    }

    /// Gives the value of `key`, which must exist, a new end.
    pub(super) fn of_tail(key: &'a [u8], tail: &'a Tail) -> Self {
        Self { kept: tail.kept, ..Self::new(key, Some(&tail.bytes)) }
    }

    /// The length of the new value.
    pub(super) fn length(&self) -> usize {
        self.kept + self.value.map_or(0, <[u8]>::len)
    }

    /// The new value of a change that keeps a part of the old value, which is in `row`.
    fn joined(&self, row: &[u8]) -> io::Result<Vec<u8>> {
        let old = row::entries(row).find(|(key, _)| *key == self.key);
        let kept = old.and_then(|(_, value)| value.get(..self.kept)).ok_or_else(misplaced)?;
        Ok([kept, self.value.unwrap_or_default()].concat())
    }
}

/// A key hash, with its key and value.
type Leaf<'a> = (Digest, row::Entry<'a>);

pub(super) fn leaves_in(row: &[u8]) -> impl Iterator<Item = Leaf<'_>> {
    row::entries(row).map(|entry| (key_hash(entry.0), entry))
}

/// Divides sorted leaves between the children of a node at `depth`.
fn split<'a, 'b>(depth: usize, leaves: &'a [Leaf<'b>]) -> [&'a [Leaf<'b>]; 2] {
    leaves.split_at(leaves.partition_point(|(hash, _)| !bit(hash, depth))).into()
}

/// The hash of the subtree at `depth` that consists of the sorted `leaves`.
fn hash_of(depth: usize, leaves: &[Leaf<'_>]) -> Digest {
    match leaves {
        [] => EMPTY,
        [(key_hash, (_, value))] => leaf_hash(key_hash, &sha256(value)),
        // Several leaves can reach this depth together only if they have the same key hash. That
        // happens only if the stored data was forged. Return a wrong hash, so that verification
        // fails.
        _ if depth >= MAX_DEPTH => EMPTY,
        _ => {
            let [left, right] = split(depth, leaves);
            node_hash(&hash_of(depth + 1, left), &hash_of(depth + 1, right))
        }
    }
}

fn bytes_of(leaves: &[Leaf<'_>]) -> u64 {
    leaves.iter().map(|(_, (key, value))| (key.len() + value.len()) as u64).sum()
}

pub(super) fn fits_row(sizes: &TreeSizes, leaves: u64, bytes: u64) -> bool {
    leaves <= 1 || (leaves <= sizes.row_leaves && bytes <= sizes.row_bytes as u64)
}

pub(super) fn misplaced() -> io::Error {
    damaged("a page does not match its position in the Merkle tree")
}

/// Looks up `key`, starting from `node`, which lies at `depth` on the key's path. `wanted` is the
/// hash of `key`. Leaves out a large value unless `reads_large` is set.
fn find(
    pages: &Pages,
    mut node: &Node,
    (key, wanted, reads_large): (&[u8], &Digest, bool),
    mut depth: usize,
) -> io::Result<Option<Glimpse>> {
    loop {
        let half = match node {
            Node::Empty => return Ok(None),
            Node::Row(row) => {
                let found = row::entries(row).find(|entry| entry.0 == key);
                return Ok(found.map(|entry| Glimpse::of(entry.1.into())));
            }
            Node::Fork(halves) if depth < MAX_DEPTH => &halves[usize::from(bit(wanted, depth))],
            Node::Fork(_) | Node::Branch(_) => return Err(misplaced()),
        };
        // A caller that wants the value must not pay twice for a link that lacks the description.
        let may_skip = !reads_large || matches!(half.link.target, Target::Large(_));
        if may_skip && half.is_large_leaf(&pages.sizes) {
            let LargeLeaf { key_hash, outline } = pages.large_leaf(&half.link)?;
            if key_hash != *wanted || !reads_large {
                return Ok((key_hash == *wanted).then_some(Glimpse { outline, value: None }));
            }
        }
        depth += 1;
        node = match &half.link.target {
            Target::Memory { node, .. } => node,
            _ => return find(pages, &pages.get(&half.link)?, (key, wanted, reads_large), depth),
        };
    }
}

impl Subtree {
    /// Builds the subtree at `depth` from the sorted `leaves`.
    pub(super) fn built(sizes: &TreeSizes, depth: usize, leaves: &[Leaf<'_>]) -> Self {
        let (count, bytes) = (leaves.len() as u64, bytes_of(leaves));
        if count == 0 {
            return Self::default();
        }
        if !fits_row(sizes, count, bytes) {
            let [left, right] = split(depth, leaves).map(|half| Self::built(sizes, depth + 1, half));
            return Self::fork(left, right);
        }
        let link = Link::to(Node::Row(row::of(leaves.iter().map(|(_, entry)| *entry))));
        Self { hash: hash_of(depth, leaves), leaves: count, bytes, link }
    }

    pub(super) fn is_large_leaf(&self, sizes: &TreeSizes) -> bool {
        self.leaves == 1 && self.bytes > sizes.row_bytes as u64
    }

    /// Prepares a subtree that is one large leaf for `changes`, so that applying them does not read,
    /// hash or write the leaf's value without need. If they replace the value, the subtree becomes
    /// empty. If they concern other keys, the leaf moves one level down, which leaves its hash as
    /// it is.
    #[cold]
    fn make_way(
        &mut self,
        pages: &Pages,
        depth: usize,
        changes: &[&Change<'_>],
        replaced: Replaced<'_>,
    ) -> io::Result<()> {
        let LargeLeaf { key_hash, outline } = pages.large_leaf(&self.link)?;
        match changes.iter().find(|change| change.key_hash == key_hash) {
            Some(change) if change.kept > 0 => {}
            Some(change) => {
                change.existed.set(true);
                replaced(change.key, outline);
                pages.forget(&std::mem::take(self).link);
            }
            None => {
                let mut halves = <[Self; 2]>::default();
                halves[usize::from(bit(&key_hash, depth))] = self.clone();
                self.link = Link::to(Node::Fork(Arc::new(halves)));
            }
        }
        Ok(())
    }

    /// Applies `changes`, which must belong to this subtree and be sorted by key hash. The subtree
    /// is unusable after an error.
    pub(super) fn apply(
        &mut self,
        pages: &Pages,
        depth: usize,
        changes: &[&Change<'_>],
        replaced: Replaced<'_>,
    ) -> io::Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        if self.is_large_leaf(&pages.sizes) {
            self.make_way(pages, depth, changes, replaced)?;
        }
        *self = match pages.edit(&mut self.link)? {
            Node::Empty => Self::changed_row(pages, depth, &[], changes, replaced)?,
            Node::Row(row) => Self::changed_row(pages, depth, row, changes, replaced)?,
            Node::Branch(_) => return Err(misplaced()),
            Node::Fork(halves) => {
                let [left, right] = Arc::make_mut(halves);
                let to_left = changes.partition_point(|change| !bit(&change.key_hash, depth));
                for (half, own) in [(&mut *left, &changes[..to_left]), (&mut *right, &changes[to_left..])] {
                    let is_prefetched = depth > 0 && changes.len() <= PREFETCH_PATHS;
                    if !is_prefetched
                        && (2..=PREFETCH_PATHS).contains(&own.len())
                        && half.leaves >= MIN_LEAVES_TO_PREFETCH
                    {
                        pages.prefetch(&half.link, depth + 1, own);
                    }
                    half.apply(pages, depth + 1, own, replaced)?;
                }
                (self.leaves, self.bytes) = (left.leaves + right.leaves, left.bytes + right.bytes);
                if !fits_row(&pages.sizes, self.leaves, self.bytes) {
                    // This subtree is too large for one row (a buffer of leaves), so it keeps its
                    // two children. They will not change again in this call, so they can be written
                    // to disk now.
                    pages.write_early(&mut left.link)?;
                    pages.write_early(&mut right.link)?;
                    self.hash = node_hash(&left.hash, &right.hash);
                    self.link.sum_up();
                    return Ok(());
                }
                Self::joined(pages, std::mem::take(left), std::mem::take(right))?
            }
        };
        Ok(())
    }

    /// The parent of two subtrees whose leaves fit into one row. No leaf is hashed again.
    pub(super) fn joined(pages: &Pages, left: Self, right: Self) -> io::Result<Self> {
        let (leaves, bytes) = (left.leaves + right.leaves, left.bytes + right.bytes);
        if leaves <= 1 {
            // The last leaf moves up with its row, which may be large.
            return Ok(if left.leaves == 1 { left } else { right });
        }
        let mut joined = Vec::new();
        for half in [&left, &right] {
            half.each_row(pages, &mut |row| joined.extend_from_slice(row))?;
        }
        let link = Link::to(Node::Row(joined.into()));
        Ok(Self { hash: node_hash(&left.hash, &right.hash), leaves, bytes, link })
    }

    fn changed_row(
        pages: &Pages,
        depth: usize,
        row: &[u8],
        changes: &[&Change<'_>],
        replaced: Replaced<'_>,
    ) -> io::Result<Self> {
        let mut joined = Vec::new();
        for change in changes.iter().filter(|change| change.kept > 0) {
            joined.push(change.joined(row)?);
        }
        let mut joined = joined.iter().map(Vec::as_slice);
        let mut leaves = Vec::with_capacity(changes.len() + 6);
        let mut old = leaves_in(row).peekable();
        for change in changes {
            leaves.extend(std::iter::from_fn(|| old.next_if(|(hash, _)| *hash < change.key_hash)));
            if let Some((_, (key, value))) = old.next_if(|(hash, _)| *hash == change.key_hash) {
                change.existed.set(true);
                replaced(key, Outline::of(value));
            }
            let value = if change.kept > 0 { joined.next() } else { change.value };
            leaves.extend(value.map(|value| (change.key_hash, (change.key, value))));
        }
        leaves.extend(old);
        Ok(Self::built(&pages.sizes, depth, &leaves))
    }

    fn each_row(&self, pages: &Pages, see: &mut impl FnMut(&[u8])) -> io::Result<()> {
        match pages.read(&self.link)? {
            Node::Empty => {}
            Node::Row(row) => see(&row),
            Node::Fork(halves) => halves.iter().try_for_each(|half| half.each_row(pages, see))?,
            Node::Branch(_) => return Err(misplaced()),
        }
        Ok(())
    }

    /// Looks up `key`. Leaves out a large value unless `reads_large` is set. `self` must be the
    /// root.
    pub(super) fn find(&self, pages: &Pages, key: &[u8], reads_large: bool) -> io::Result<Option<Glimpse>> {
        find(pages, &pages.get(&self.link)?, (key, &key_hash(key), reads_large), 0)
    }

    /// The two children of this subtree, which is at `depth`.
    fn halves(&self, pages: &Pages, depth: usize) -> io::Result<[Self; 2]> {
        match pages.get(&self.link)? {
            Node::Empty => Ok(Default::default()),
            Node::Row(row) => {
                let leaves: Vec<_> = leaves_in(&row).collect();
                Ok(split(depth, &leaves).map(|half| Self::built(&pages.sizes, depth + 1, half)))
            }
            Node::Fork(halves) => Ok((*halves).clone()),
            Node::Branch(_) => Err(misplaced()),
        }
    }

    /// Returns the child on the path to `wanted`, and appends the other child's hash to `siblings`.
    /// `siblings` must already hold the sibling hashes from the root down to this subtree.
    fn towards(&self, pages: &Pages, wanted: &Digest, siblings: &mut Vec<Digest>) -> io::Result<Self> {
        let [left, right] = self.halves(pages, siblings.len())?;
        let (next, sibling) = if bit(wanted, siblings.len()) { (right, left) } else { (left, right) };
        siblings.push(sibling.hash);
        Ok(next)
    }

    fn as_part(&self, pages: &Pages) -> io::Result<StatePart> {
        match self.leaves {
            0 => Ok(StatePart::Empty),
            1 => {
                let Node::Row(row) = pages.get(&self.link)? else { return Err(misplaced()) };
                let (key_hash, (_, value)) = leaves_in(&row).next().ok_or_else(misplaced)?;
                Ok(StatePart::One { key_hash, value_hash: sha256(value) })
            }
            _ => Ok(StatePart::Many(self.hash)),
        }
    }

    /// See [`super::Tree::prove`].
    pub(super) fn prove(&self, pages: &Pages, wanted: &Digest) -> io::Result<SparsePath> {
        let (mut subtree, mut siblings) = (self.clone(), Vec::new());
        let terminal = loop {
            match subtree.as_part(pages)? {
                StatePart::Empty => break Terminal::Empty,
                StatePart::One { key_hash, value_hash } => break Terminal::Leaf { key_hash, value_hash },
                StatePart::Many(_) => subtree = subtree.towards(pages, wanted, &mut siblings)?,
            }
        };
        Ok(SparsePath { siblings, terminal })
    }

    /// See [`super::Tree::parts`].
    pub(super) fn parts(&self, pages: &Pages, depth: usize) -> io::Result<Vec<StatePart>> {
        let mut level = vec![self.clone()];
        for above in 0..depth {
            let halves = level.iter().map(|subtree| subtree.halves(pages, above));
            level = halves.collect::<io::Result<Vec<_>>>()?.into_flattened();
        }
        level.iter().map(|subtree| subtree.as_part(pages)).collect()
    }

    /// See [`super::Tree::slice`].
    pub(super) fn slice(
        &self,
        pages: &Pages,
        depth: usize,
        from: &Digest,
        max_bytes: u64,
    ) -> io::Result<Option<(Vec<Digest>, Vec<super::Leaf>)>> {
        // The slice must be a subtree whose lowest possible key hash is exactly `from`. That hash
        // is the path to the subtree, padded with zeros. So the path must include every set bit of
        // `from`, and `begins` is the length of the shortest path that does.
        let begins = (0..MAX_DEPTH).rfind(|at| bit(from, *at)).map_or(0, |at| at + 1);
        let (mut subtree, mut siblings) = (self.clone(), Vec::new());
        let fits = |subtree: &Self| subtree.bytes + LEAF_ENCODING_BYTES * subtree.leaves <= max_bytes;
        while siblings.len() < depth || (subtree.leaves > 1 && (siblings.len() < begins || !fits(&subtree))) {
            subtree = subtree.towards(pages, from, &mut siblings)?;
        }
        if siblings.len() < begins {
            return Ok(None);
        }
        let mut leaves = Vec::new();
        subtree.each_row(pages, &mut |row| {
            leaves.extend(row::entries(row).map(|(key, value)| (key.to_vec(), value.to_vec())));
        })?;
        Ok(Some((siblings.split_off(depth), leaves)))
    }

    /// Checks the subtree by recomputing every stored hash and size. Calls `see` with each key and
    /// its value.
    pub(super) fn verify(
        &self,
        pages: &Pages,
        depth: usize,
        see: &mut impl FnMut(&[u8], &[u8]),
    ) -> io::Result<()> {
        let found = match pages.read(&self.link)? {
            Node::Empty => (EMPTY, 0, 0),
            Node::Row(row) => {
                row::entries(&row).for_each(|(key, value)| see(key, value));
                let leaves: Vec<_> = leaves_in(&row).collect();
                let is_misdescribed = matches!(
                    &self.link.target,
                    Target::Large(page) if Some(page.leaf) != LargeLeaf::in_row(&row)
                );
                if is_misdescribed || !leaves.is_sorted_by(|one, next| one.0 < next.0) {
                    return Err(misplaced());
                }
                (hash_of(depth, &leaves), leaves.len() as u64, bytes_of(&leaves))
            }
            Node::Fork(halves) if depth < MAX_DEPTH => {
                halves.iter().try_for_each(|half| half.verify(pages, depth + 1, see))?;
                let [left, right] = &*halves;
                (node_hash(&left.hash, &right.hash), left.leaves + right.leaves, left.bytes + right.bytes)
            }
            Node::Fork(_) | Node::Branch(_) => return Err(misplaced()),
        };
        if found == (self.hash, self.leaves, self.bytes) { Ok(()) } else { Err(misplaced()) }
    }
}
