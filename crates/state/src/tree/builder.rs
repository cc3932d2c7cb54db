//! Builds a state tree of any size from a stream of leaves. Memory use stays within the size limit
//! of the tree's cache.

use super::merkle::Change;
use super::node::Link;
use super::{CHANGES_PER_STEP, Leaf, Tree, copied_value, damaged, keys};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;

/// The memory overhead of each entry in `TreeBuilder::unsorted`, beyond its key and value bytes.
const KEY_OVERHEAD_BYTES: usize = size_of::<Leaf>() + 16;

/// Builds a tree from batches of leaves. If the batches arrive in ascending order of key hash, the
/// builder writes almost every page of the Merkle tree only once.
///
/// The tree also indexes its keys in a B-tree. That index needs the keys in key order, which is
/// unrelated to hash order. So the builder collects keys in memory up to a limit, sorts them, and
/// writes them as one *run*. At the end, it merges all runs into the B-tree.
pub struct TreeBuilder {
    tree: Tree,
    unsorted: Vec<Leaf>,
    unsorted_bytes: usize,
    /// A cursor for each run (sorted group of keys) written so far. Each run is stored as a
    /// separate B-tree.
    runs: Vec<keys::Cursor>,
}

impl TreeBuilder {
    /// Creates a builder for a new tree. The new tree writes its pages to the same page log as the
    /// existing tree passed in `beside`.
    pub fn beside(beside: &Tree) -> Self {
        let tree = Tree { pages: beside.pages.clone(), ..Tree::default() };
        Self { tree, unsorted: Vec::new(), unsorted_bytes: 0, runs: Vec::new() }
    }

    /// Adds `leaves`.
    ///
    /// # Errors
    /// If the disk fails, or a key occurs twice.
    pub fn add(&mut self, leaves: Vec<Leaf>) -> io::Result<()> {
        let changes: Vec<_> = leaves.iter().map(|(key, value)| Change::new(key, Some(value))).collect();
        let mut by_hash: Vec<_> = changes.iter().collect();
        by_hash.sort_unstable_by_key(|change| change.key_hash);
        by_hash.dedup_by_key(|change| change.key_hash);
        let expected = self.tree.key_count() + leaves.len() as u64;
        self.tree.merkle.apply(&self.tree.pages, 0, &by_hash, &mut |_, _| {})?;
        if self.tree.key_count() != expected {
            return Err(damaged("a key occurs twice"));
        }
        self.tree.tidy(0)?;
        for (key, value) in leaves {
            let value = copied_value(&key, &value).to_vec();
            self.unsorted_bytes += key.len() + value.len() + KEY_OVERHEAD_BYTES;
            self.unsorted.push((key, value));
        }
        if self.unsorted_bytes > self.tree.pages.sizes.unsaved_bytes() / 2 {
            self.write_run()
        } else {
            Ok(())
        }
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.unsorted.sort_unstable();
        let mut pages = self.tree.pages.clone();
        let mut run = Link::default();
        keys::apply(&pages, &mut run, &as_changes(&self.unsorted))?;
        pages.write(&mut run)?;
        pages.read_from(run.oldest)?;
        self.runs.push(keys::Cursor::new(&pages, &run, &[], &[]));
        self.unsorted.clear();
        self.unsorted_bytes = 0;
        Ok(())
    }

    /// Merges all added leaves into one tree, saves the tree and returns it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish(mut self) -> io::Result<Tree> {
        self.write_run()?;
        let Self { mut tree, mut runs, .. } = self;
        let mut heads = BinaryHeap::new();
        for (at, run) in runs.iter_mut().enumerate() {
            heads.extend(run.next().transpose()?.map(|entry| Reverse((entry, at))));
        }
        let mut sorted = Vec::new();
        while let Some(Reverse((entry, at))) = heads.pop() {
            sorted.push(entry);
            heads.extend(runs[at].next().transpose()?.map(|entry| Reverse((entry, at))));
            if sorted.len() == CHANGES_PER_STEP || heads.is_empty() {
                keys::apply(&tree.pages, &mut tree.keys, &as_changes(&sorted))?;
                tree.tidy(0)?;
                sorted.clear();
            }
        }
        tree.save().map(|()| tree)
    }
}

fn as_changes(entries: &[Leaf]) -> Vec<keys::Change<'_>> {
    entries.iter().map(|(key, value)| (&key[..], Some(&value[..]))).collect()
}
