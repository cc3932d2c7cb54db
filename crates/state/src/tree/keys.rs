//! The B-tree, which keeps the keys in order. A full node splits, and an empty node is removed.
//! Underfull nodes are never merged. This wastes only a bounded amount of space per key, because
//! every node holds at least one key.

use super::node::{Bounded, Link, Node};
use super::pages::Pages;
use super::{Leaf, damaged, row};
use std::io;
use std::sync::Arc;

/// A key and the value to store for it in the B-tree. `None` removes the key.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

fn misplaced() -> io::Error {
    damaged("a page does not belong to the list of keys")
}

/// Applies `changes` to the B-tree and returns its new root. The changes must be sorted by key.
pub(super) fn changed(pages: &Pages, root: &Link, changes: &[Change<'_>]) -> io::Result<Link> {
    let mut level = changed_level(pages, root, changes)?;
    while level.len() > 1 {
        level = branches(pages, &level);
    }
    Ok(level.pop().map(|(_, link)| link).unwrap_or_default())
}

/// Applies `changes` to the node at `link`, and returns the nodes that replace it. There are
/// several if the node splits, and none if it becomes empty.
fn changed_level(pages: &Pages, link: &Link, mut changes: &[Change<'_>]) -> io::Result<Vec<Bounded>> {
    let children = match pages.take(link)? {
        Node::Empty => return Ok(rows(pages, &[], changes)),
        Node::Row(row) => return Ok(rows(pages, &row, changes)),
        Node::Branch(children) => children,
        Node::Fork(_) => return Err(misplaced()),
    };
    let mut level = Vec::with_capacity(children.len() + 1);
    for (at, (bound, child)) in children.iter().enumerate() {
        let is_own = |(key, _): &&Change<'_>| children.get(at + 1).is_none_or(|(next, _)| **key < **next);
        let (own, later) = changes.split_at(changes.iter().take_while(is_own).count());
        changes = later;
        if own.is_empty() {
            level.push((bound.clone(), child.clone()));
            continue;
        }
        let mut replaced = changed_level(pages, child, own)?.into_iter();
        // One or more new nodes may replace the child. The first of them must keep the child's
        // lower bound, because the bound that `changed_level` returns for it may be higher than
        // some of its keys.
        level.extend(replaced.next().map(|(_, first)| (bound.clone(), first)));
        level.extend(replaced);
    }
    Ok(branches(pages, &level))
}

/// Divides `total` evenly into as few shares as possible, none larger than `most`. Returns the size
/// of one share.
fn even_share(total: usize, most: usize) -> usize {
    total.div_ceil(total.div_ceil(most).max(1)).max(1)
}

fn branches(pages: &Pages, level: &[Bounded]) -> Vec<Bounded> {
    let groups = level.chunks(even_share(level.len(), pages.sizes.branch_children));
    groups.map(|group| (group[0].0.clone(), Link::to(Node::Branch(group.into())))).collect()
}

/// Applies `changes` to `row`, a leaf page of the B-tree. Returns the leaf pages that replace it.
fn rows(pages: &Pages, row: &[u8], changes: &[Change<'_>]) -> Vec<Bounded> {
    let mut entries = Vec::with_capacity(changes.len() + row.len() / 16);
    let mut old = row::entries(row).peekable();
    for (key, value) in changes {
        entries.extend(std::iter::from_fn(|| old.next_if(|entry| entry.0 < *key)));
        old.next_if(|entry| entry.0 == *key);
        entries.extend(value.map(|value| (*key, value)));
    }
    entries.extend(old);
    let share = even_share(entries.iter().copied().map(row::size).sum(), pages.sizes.row_bytes);
    let (mut rows, mut first, mut bytes) = (Vec::new(), 0, 0);
    for (at, entry) in entries.iter().enumerate() {
        bytes += row::size(*entry);
        if bytes >= share || at + 1 == entries.len() {
            let row = row::of(entries[first..=at].iter().copied());
            let key = entries[first].0;
            let bound = first.checked_sub(1).map_or(key, |before| separator(entries[before].0, key));
            rows.push((bound.into(), Link::to(Node::Row(row))));
            (first, bytes) = (at + 1, 0);
        }
    }
    rows
}

/// The shortest beginning of `key` that is greater than `before`, which must be less than `key`. With
/// whole keys as bounds, the branches above long keys would be as large as the rows.
fn separator<'a>(before: &[u8], key: &'a [u8]) -> &'a [u8] {
    let shared = before.iter().zip(key).take_while(|(one, other)| one == other).count();
    key.get(..=shared).unwrap_or(key)
}

/// Iterates over a range of keys. The iteration ends after an error.
pub(super) struct Cursor {
    pages: Pages,
    prefix: Vec<u8>,
    from: Vec<u8>,
    /// The B-tree's branch pages on the path from the root to `row`, the current leaf page. Each
    /// branch comes with the index of the child to visit next.
    path: Vec<(Arc<[Bounded]>, usize)>,
    row: Arc<[u8]>,
    /// The offset of the next entry in `row`.
    offset: usize,
}

impl Cursor {
    /// A cursor over the keys that begin with `prefix`. It skips keys that sort before `from`.
    pub(super) fn new(pages: &Pages, root: &Link, prefix: &[u8], from: &[u8]) -> Self {
        Self {
            pages: pages.clone(),
            prefix: prefix.to_vec(),
            from: from.max(prefix).to_vec(),
            path: vec![(Arc::from([(Arc::default(), root.clone())]), 0)],
            row: Arc::default(),
            offset: 0,
        }
    }

    fn step(&mut self) -> io::Result<Option<Leaf>> {
        loop {
            let mut rest = &self.row[self.offset..];
            while let Some((key, value)) = row::take_entry(&mut rest) {
                self.offset = self.row.len() - rest.len();
                if *key >= *self.from {
                    return Ok(key.starts_with(&self.prefix).then(|| (key.to_vec(), value.to_vec())));
                }
            }
            let Some((children, next)) = self.path.last_mut() else { return Ok(None) };
            let Some((_, child)) = children.get(*next) else {
                self.path.pop();
                continue;
            };
            *next += 1;
            match self.pages.get(child)? {
                Node::Empty => {}
                Node::Row(row) => (self.row, self.offset) = (row, 0),
                Node::Branch(children) => {
                    let first = children[1..].partition_point(|(bound, _)| **bound <= *self.from);
                    self.path.push((children, first));
                }
                Node::Fork(_) => return Err(misplaced()),
            }
        }
    }
}

impl Iterator for Cursor {
    type Item = io::Result<Leaf>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.step().inspect_err(|_| self.path.clear()).transpose()
    }
}
