//! The data structure of the state: a map from keys to values, with a Merkle root.
//!
//! A [`Tree`] has two indexes. The Merkle tree orders the leaves by key hash, and provides values,
//! the root and proofs. A B-tree keeps the keys in order, for listing keys and finding expired
//! ones.
//!
//! Both are copy-on-write, so a clone of a tree is a cheap snapshot. At each checkpoint, the tree
//! encodes the changed nodes as pages and appends them to a [`PageLog`]. If the changed nodes take
//! too much memory, the tree writes them before the checkpoint. A parent stores the checksum of
//! each child page, so a read detects a damaged, missing or outdated page.
//!
//! Pages that the tree still uses are *live*; replaced pages are garbage. Compaction begins once
//! the log is two to three times the size of the live pages. During compaction, each change to the
//! tree also moves some of the oldest live pages to the end of the log. The store can then delete
//! the oldest part of the log.
//!
//! The store can delete that part only at a checkpoint, because a restart needs the last one. But
//! a restart needs none of the pages written since then. If those pile up, the tree vacates the
//! older ones and releases their space at once.

mod builder;
mod cache;
mod check;
mod keys;
mod merkle;
mod node;
pub(crate) mod outline;
mod page;
mod pages;
mod prefetch;
mod row;
mod sharing;
pub(crate) mod sweep;

use merkle::{Change, Replaced};
use node::{Link, Place, Subtree, Target};
use outline::{Glimpse, Outline, Tails};
use pages::Pages;
use quorate_crypto::sparse::key_hash;
use quorate_crypto::{SparsePath, sha256_of};
use quorate_types::probes::hit;
use quorate_types::{Digest, StateKey, StatePart};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

pub use builder::TreeBuilder;
pub use check::PageCheck;
pub use pages::{PageLog, PageReader, TreeSizes};

/// A key with its value.
pub type Leaf = (Vec<u8>, Vec<u8>);

/// The state changes that a block makes. Maps each key to its new value, or to `None` for a
/// removal.
pub type Changes = BTreeMap<Vec<u8>, Option<Arc<[u8]>>>;

/// How many changes the tree applies between two checks of its memory use.
const CHANGES_PER_STEP: usize = 1_024;
/// The tree also checks its memory use once the new values of a step have this many bytes.
const BYTES_PER_STEP: usize = 2 << 20;

/// One version of the state. The default tree is empty, and stays in memory no matter how large it
/// grows.
///
/// # Errors
/// A method that returns a `Result` fails if the disk fails. The error has the kind
/// [`io::ErrorKind::InvalidData`] if a page is damaged. An error never means that a key is absent.
#[derive(Clone, Default)]
pub struct Tree {
    merkle: Subtree,
    keys: Link,
    pages: Pages,
    /// The goal of the current compaction: it moves every page below this address that is still in
    /// use to the end of the log.
    compact_below: u64,
    /// The addresses that [`Tree::release_garbage`] has vacated. The range begins where the tree
    /// ended when it was last saved.
    vacated: Range<u64>,
}

impl std::fmt::Debug for Tree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tree").field("root", &self.root()).finish_non_exhaustive()
    }
}

pub(crate) fn damaged(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// The value that the B-tree stores for `key`. For the ledger's internal keys, the B-tree stores a
/// copy of `value`, so that a replica can read all internal values in one scan at startup. For
/// application keys, it stores an empty value.
fn copied_value<'a>(key: &[u8], value: &'a [u8]) -> &'a [u8] {
    if StateKey::is_own(key) { value } else { &[] }
}

impl Tree {
    /// An empty tree that writes to `log`. All trees derived from this tree share one cache.
    pub fn empty_in(log: Arc<dyn PageLog>, sizes: TreeSizes) -> Self {
        Self { pages: Pages::new(log, sizes), ..Self::default() }
    }

    /// Builds a tree in memory. If a key occurs twice, the last value wins.
    pub fn from_leaves(leaves: impl IntoIterator<Item = Leaf>) -> Self {
        let changes = leaves.into_iter().map(|(key, value)| (key, Some(Arc::from(value)))).collect();
        Self::default().changed(&changes).expect("a tree in memory reads no pages")
    }

    /// Opens a saved tree that is stored in the same log as `self`. `roots` must be the bytes that
    /// [`Tree::roots`] returned for the saved tree. Opening does not read any page.
    pub fn open(&self, roots: &[u8]) -> io::Result<Self> {
        let (merkle, keys) = page::decode_roots(roots).ok_or_else(|| damaged("the roots are damaged"))?;
        let mut tree = Self { merkle, keys, pages: self.pages.clone(), ..Self::default() };
        tree.vacated = tree.addresses().end..tree.addresses().end;
        tree.renew_reader().map(|()| tree)
    }

    /// The bytes from which [`Tree::open`] restores this tree. `None` unless the tree is saved.
    pub fn roots(&self) -> Option<Vec<u8>> {
        (self.unsaved_bytes() == 0).then(|| page::encode_roots(&self.merkle, &self.keys))
    }

    /// The range of log addresses within which all pages of this tree lie. Save the tree before
    /// calling this method.
    pub fn addresses(&self) -> Range<u64> {
        self.merkle.link.oldest.min(self.keys.oldest)..self.merkle.link.end().max(self.keys.end())
    }

    /// Whether the tree writes to a log.
    #[inline]
    pub fn has_log(&self) -> bool {
        self.pages.has_log()
    }

    /// How much memory is used by nodes that have not been written to the log.
    fn unsaved_bytes(&self) -> usize {
        self.merkle.link.memory() + self.keys.memory()
    }

    /// Returns a copy of the tree with `changes` applied.
    pub fn changed(&self, changes: &Changes) -> io::Result<Self> {
        let mut tree = self.clone();
        tree.apply(changes).map(|()| tree)
    }

    /// Applies `changes`. Changes nodes in place, unless they are shared with a snapshot. After an
    /// error, every read from this tree fails.
    pub fn apply(&mut self, changes: &Changes) -> io::Result<()> {
        self.replace((changes, &Tails::new()), |_, _| {})
    }

    /// Like [`Tree::apply`]. Also gives new ends to values of the application that exist, and that
    /// the changes leave alone. Passes each overwritten or removed leaf to `replaced`.
    pub fn replace(
        &mut self,
        changes: (&Changes, &Tails),
        mut replaced: impl FnMut(&[u8], Outline),
    ) -> io::Result<()> {
        self.try_apply(changes, &mut replaced).inspect_err(|_| self.spoil())
    }

    /// Whether the state is so small that the operating system probably caches all its pages.
    #[inline]
    pub fn is_probably_cached(&self) -> bool {
        self.bytes() / 4 <= self.pages.sizes.cache_bytes as u64
    }

    /// Makes every read fail, because a change was applied only in part.
    fn spoil(&mut self) {
        self.keys.target = Target::Page(Place { address: 0, length: 0, checksum: [0; 8] });
        (self.merkle.link, self.pages) = (self.keys.clone(), Pages::default());
    }

    fn try_apply(&mut self, (changes, tails): (&Changes, &Tails), replaced: Replaced<'_>) -> io::Result<()> {
        let by_key: Vec<_> = changes.iter().map(|(key, value)| Change::new(key, value.as_deref())).collect();
        let tails: Vec<_> = tails.iter().map(|(key, tail)| Change::of_tail(key, tail)).collect();
        let mut by_hash: Vec<_> = by_key.iter().chain(&tails).collect();
        by_hash.sort_unstable_by_key(|change| change.key_hash);
        let mut rest = &by_hash[..];
        while !rest.is_empty() {
            let (mut count, mut bytes) = (0, 0);
            while count < rest.len().min(CHANGES_PER_STEP) && bytes < BYTES_PER_STEP {
                (count, bytes) = (count + 1, bytes + rest[count].length());
            }
            let (some, later) = rest.split_at(count);
            self.merkle.apply(&self.pages, 0, some, replaced)?;
            self.tidy(some.iter().map(|change| change.length() / self.pages.sizes.row_bytes + 1).sum())?;
            rest = later;
        }
        let listed: Vec<keys::Change<'_>> = by_key
            .iter()
            .filter(|change| StateKey::is_own(change.key) || change.existed.get() != change.value.is_some())
            .map(|change| (change.key, change.value.map(|value| copied_value(change.key, value))))
            .collect();
        for some in listed.chunks(CHANGES_PER_STEP) {
            keys::apply(&self.pages, &mut self.keys, some)?;
            self.tidy(some.len())?;
        }
        Ok(())
    }

    /// Does a step of compaction after `rows` rows have changed. The more rows changed, the larger
    /// the step. A row is a bottom-level node, which stores leaves (see `tree/merkle.rs`). Also
    /// writes the changed nodes to the log if they take too much memory.
    fn tidy(&mut self, rows: usize) -> io::Result<()> {
        if !self.has_log() {
            return Ok(());
        }
        self.renew_reader()?;
        self.compact(2 * rows)?;
        let (unsaved, most) = (self.unsaved_bytes(), self.pages.sizes.unsaved_bytes());
        // A small state fits into memory whole, and its rows would soon be read back.
        self.pages.writes_early = unsaved > most / 8 && self.bytes() > most as u64 / 2;
        if self.pages.make_room(unsaved) { Ok(()) } else { self.write() }
    }

    fn renew_reader(&mut self) -> io::Result<()> {
        self.pages.read_from(self.addresses().start)
    }

    /// If a compaction is under way, moves the oldest rows (bottom-level nodes) that are still in
    /// use to the end of the log. `rows` limits how many are moved.
    fn compact(&mut self, mut rows: usize) -> io::Result<()> {
        if self.addresses().start >= self.compact_below {
            return Ok(());
        }
        self.pages.lift(&mut self.merkle.link, self.compact_below, &mut rows)?;
        self.pages.lift(&mut self.keys, self.compact_below, &mut rows)?;
        self.renew_reader()
    }

    fn write(&mut self) -> io::Result<()> {
        // The written nodes move to the cache, which gets back what they had borrowed.
        self.pages.make_room(0);
        self.pages.write(&mut self.merkle.link)?;
        self.pages.write(&mut self.keys)?;
        self.renew_reader()
    }

    /// Like [`Tree::save`], but returns a saved copy and leaves this tree unchanged.
    pub fn saved(&self) -> io::Result<Self> {
        let mut tree = self.clone();
        tree.save().map(|()| tree)
    }

    /// Writes all unsaved nodes to the log. The state store must sync the log afterwards to make
    /// them durable. Fails in the same way as [`Tree::apply`].
    pub fn save(&mut self) -> io::Result<()> {
        let TreeSizes { min_garbage_bytes, row_bytes, .. } = self.pages.sizes;
        // If a compaction is under way, advance it by a fixed amount at every save, however few
        // keys have changed. Otherwise, a ledger with few writes would reclaim disk space very
        // slowly.
        let rows = (min_garbage_bytes / 64).div_ceil(row_bytes);
        self.compact(rows).and_then(|()| self.write()).inspect_err(|_| self.spoil())?;
        let Range { start, end } = self.addresses();
        self.vacated = end..end;
        let (length, live) = (end.saturating_sub(start), self.merkle.link.page_bytes + self.keys.page_bytes);
        // Compaction must copy the old pages that the tree still uses (the live pages). The later
        // it runs, the fewer old pages are live, and the less it copies. So let the log grow to
        // twice the size of all live pages, or up to three times that size for a small state.
        let wanted = 2 * live + live.min(16 * min_garbage_bytes as u64);
        if start >= self.compact_below && length > wanted + min_garbage_bytes as u64 {
            hit("the pages of a state are compacted");
            self.compact_below = (start + length / 8).max(end - wanted);
        }
        Ok(())
    }

    /// Whether the pages written since the last save take far more space than the tree needs.
    pub fn has_much_garbage(&self) -> bool {
        let most = self.live_bytes() * 3 / 2 + 2 * self.pages.sizes.min_garbage_bytes as u64;
        self.pages.end().saturating_sub(self.vacated.end) > most
    }

    fn live_bytes(&self) -> u64 {
        self.merkle.link.page_bytes + self.keys.page_bytes + self.unsaved_bytes() as u64
    }

    /// Returns a copy of the tree that does without the older pages written since the last save,
    /// and lets the log free their space. Snapshots can still be read afterwards, but only the copy
    /// may be changed or saved.
    pub fn release_garbage(&self) -> io::Result<Self> {
        let mut tree = self.clone();
        // The newest pages are the most likely to be live, so spare them.
        let older =
            self.vacated.end..self.pages.end().saturating_sub(self.live_bytes()).max(self.vacated.end);
        self.pages.vacate(&mut tree.merkle.link, &older)?;
        self.pages.vacate(&mut tree.keys, &older)?;
        tree.vacated.end = older.end;
        tree.pages.release(tree.vacated.clone())?;
        tree.renew_reader().map(|()| tree)
    }

    /// The root of the Merkle tree. The root of an empty state is
    /// [`quorate_crypto::sparse::EMPTY`].
    #[inline]
    pub fn root(&self) -> Digest {
        self.merkle.hash
    }

    /// The number of keys.
    #[inline]
    pub fn key_count(&self) -> u64 {
        self.merkle.leaves
    }

    /// The total size of all keys and values.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.merkle.bytes
    }

    /// The value of a key.
    #[inline]
    pub fn get(&self, key: &[u8]) -> io::Result<Option<Arc<[u8]>>> {
        Ok(self.merkle.find(&self.pages, key, true)?.and_then(|found| found.value))
    }

    /// Like [`Tree::get`], but the cost does not depend on the size of the value.
    #[inline]
    pub fn glimpse(&self, key: &[u8]) -> io::Result<Option<Glimpse>> {
        self.merkle.find(&self.pages, key, false)
    }

    /// The proof of a key's value, or of the key's absence (X5).
    pub fn prove(&self, key: &[u8]) -> io::Result<SparsePath> {
        self.merkle.prove(&self.pages, &key_hash(key))
    }

    /// Iterates in ascending order over the keys that begin with `prefix`. Skips keys that sort
    /// before `from`.
    pub fn keys(&self, prefix: &[u8], from: &[u8]) -> impl Iterator<Item = io::Result<Vec<u8>>> + use<> {
        keys::Cursor::new(&self.pages, &self.keys, prefix, from).map(|entry| entry.map(|(key, _)| key))
    }

    /// Like [`Tree::keys`], but returns each key together with its value.
    pub fn leaves(&self, prefix: &[u8], from: &[u8]) -> impl Iterator<Item = io::Result<Leaf>> + use<> {
        let tree = self.clone();
        keys::Cursor::new(&self.pages, &self.keys, prefix, from).map(move |entry| {
            let (key, copy) = entry?;
            if StateKey::is_own(&key) {
                return Ok((key, copy));
            }
            let value = tree.get(&key)?.ok_or_else(|| damaged("a listed key has no value"))?;
            Ok((key, value.to_vec()))
        })
    }

    /// Describes the 2^`depth` parts into which a state transfer splits the state (T2). Each part
    /// is one subtree at `depth`.
    pub fn parts(&self, depth: usize) -> io::Result<Vec<StatePart>> {
        self.merkle.parts(&self.pages, depth)
    }

    /// Returns a slice of the state for a transfer: the leaves of one subtree, and the sibling
    /// hashes along the path from `depth` down to that subtree. The subtree lies at `depth` or
    /// deeper, and its range of key hashes begins at `from`. Of the subtrees that meet these
    /// conditions, the method chooses the largest that fits into `max_bytes`. A subtree with a
    /// single leaf is returned even if it exceeds `max_bytes`. Returns `None` if no subtree begins
    /// at `from`.
    pub fn slice(
        &self,
        depth: usize,
        from: &Digest,
        max_bytes: usize,
    ) -> io::Result<Option<(Vec<Digest>, Vec<Leaf>)>> {
        self.merkle.slice(&self.pages, depth, from, max_bytes as u64)
    }

    /// Reads every page. Checks that the keys and values hash to [`Tree::root`], and that the
    /// B-tree lists the same keys.
    pub fn verify(&self) -> io::Result<()> {
        // The Merkle tree and the B-tree must hold the same entries, but list them in different
        // orders. To compare them regardless of order, add up the hashes of each tree's entries and
        // compare the two sums.
        let term = |key: &[u8], value: &[u8]| {
            let hash = sha256_of(&[&(key.len() as u64).to_be_bytes(), key, copied_value(key, value)]);
            u128::from_be_bytes(*hash.0.first_chunk().expect("a hash has 32 bytes"))
        };
        let (mut sum, mut count, mut last) = (0_u128, 0, None);
        self.merkle.verify(&self.pages, 0, &mut |key, value| sum = sum.wrapping_add(term(key, value)))?;
        for entry in keys::Cursor::new(&self.pages, &self.keys, &[], &[]) {
            let (key, value) = entry?;
            (sum, count) = (sum.wrapping_sub(term(&key, &value)), count + 1);
            if last.replace(key) >= last {
                return Err(damaged("the list of keys is not sorted"));
            }
        }
        let same = sum == 0 && count == self.key_count();
        if same { Ok(()) } else { Err(damaged("the list of keys does not match the state")) }
    }
}

#[cfg(test)]
mod tests;
