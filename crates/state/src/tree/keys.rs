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

/// A search in a row first compares only one key in so many.
const SEARCH_STRIDE: usize = 8;

fn misplaced() -> io::Error {
    damaged("a page does not belong to the list of keys")
}

/// Applies `changes`, which must be sorted by key, to the B-tree at `root`. Changes branches in
/// place, unless a snapshot shares them. The tree is unusable after an error.
pub(super) fn apply(pages: &Pages, root: &mut Link, changes: &[Change<'_>]) -> io::Result<()> {
    let Some(mut level) = apply_below(pages, root, changes)? else { return Ok(()) };
    while level.len() > 1 {
        level = branches(pages, &level);
    }
    *root = level.pop().map(|(_, link)| link).unwrap_or_default();
    Ok(())
}

/// Applies `changes` to the node at `link`. Returns the nodes that must replace it, if it has split
/// or become empty.
fn apply_below(pages: &Pages, link: &mut Link, changes: &[Change<'_>]) -> io::Result<Option<Vec<Bounded>>> {
    let node = pages.edit(link)?;
    let replacements = match node {
        Node::Empty => apply_to_row(pages, node, &[], changes),
        Node::Row(row) => {
            let row = row.clone();
            apply_to_row(pages, node, &row, changes)
        }
        Node::Branch(children) => apply_to_children(pages, Arc::make_mut(children), changes)?,
        Node::Fork(_) => return Err(misplaced()),
    };
    link.sum_up();
    Ok(replacements)
}

fn apply_to_children(
    pages: &Pages,
    children: &mut [Bounded],
    mut changes: &[Change<'_>],
) -> io::Result<Option<Vec<Bounded>>> {
    let (mut replaced, mut next) = (Vec::new(), 1);
    while let Some((first, _)) = changes.first() {
        let at = next - 1 + children[next..].partition_point(|(bound, _)| **bound <= **first);
        let is_own = |(key, _): &Change<'_>| children.get(at + 1).is_none_or(|(bound, _)| **key < **bound);
        let (own, later) = changes.split_at(changes.partition_point(is_own));
        replaced.extend(apply_below(pages, &mut children[at].1, own)?.map(|nodes| (at, nodes)));
        (changes, next) = (later, at + 1);
    }
    if replaced.is_empty() {
        return Ok(None);
    }
    let (mut level, mut kept) = (Vec::with_capacity(children.len() + replaced.len()), 0);
    for (at, nodes) in replaced {
        level.extend_from_slice(&children[kept..at]);
        // One or more new nodes may replace the child. The first of them must keep the child's
        // lower bound, because the bound that `apply_below` returns for it may be higher than some
        // of its keys.
        let mut nodes = nodes.into_iter();
        level.extend(nodes.next().map(|(_, first)| (children[at].0.clone(), first)));
        level.extend(nodes);
        kept = at + 1;
    }
    level.extend_from_slice(&children[kept..]);
    Ok(Some(branches(pages, &level)))
}

/// Applies `changes` to `node`, which holds `row`. Copies the unchanged entries as they are encoded.
fn apply_to_row(
    pages: &Pages,
    node: &mut Node,
    mut row: &[u8],
    changes: &[Change<'_>],
) -> Option<Vec<Bounded>> {
    row::with_buffer(|changed| {
        for (key, value) in changes {
            // Stepping over an entry is much cheaper than comparing its key.
            let from = skip_below(skip_below(row, key, SEARCH_STRIDE), key, 1);
            changed.extend_from_slice(&row[..row.len() - from.len()]);
            row = from;
            if row::take_entry(&mut row).is_none_or(|(other, _)| other != *key) {
                row = from;
            }
            if let Some(value) = value {
                row::put_field(changed, key);
                row::put_field(changed, value);
            }
        }
        changed.extend_from_slice(row);
        if changed.is_empty() || changed.len() > pages.sizes.row_bytes {
            return Some(rows(pages, changed));
        }
        *node = Node::Row(changed[..].into());
        None
    })
}

/// Skips `stride` entries of `row` at a time, as long as all their keys are less than `key`.
fn skip_below<'a>(mut row: &'a [u8], key: &[u8], stride: usize) -> &'a [u8] {
    loop {
        let mut rest = row;
        match std::iter::from_fn(|| row::take_entry(&mut rest)).nth(stride - 1) {
            Some((last, _)) if last < key => row = rest,
            _ => return row,
        }
    }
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

/// Divides `row` into leaf pages of the B-tree.
fn rows(pages: &Pages, row: &[u8]) -> Vec<Bounded> {
    let entries: Vec<_> = row::entries(row).collect();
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
