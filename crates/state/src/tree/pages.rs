//! Writes tree nodes from memory to the page log on disk, and reads them back.

use super::cache::Cache;
use super::merkle::Change;
use super::node::{Link, Node, Place, Target};
use super::outline::{LargeLeaf, LargePage};
use super::{damaged, page, prefetch, row};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Before a subtree is written, it is prefetched if it has at most this many bytes. Such a subtree
/// fits into the processor's cache.
const PREFETCH_BYTES: usize = 128 << 10;
/// The limit on the entries of [`Backing::large_leaves`]. They take about 150 bytes each.
const REMEMBERED_LEAVES: usize = 1 << 16;

/// An append-only sequence of bytes, to which trees write their pages.
pub trait PageLog: Send + Sync {
    /// Appends `page`, and returns its address. Each address is higher than all earlier ones.
    ///
    /// # Errors
    /// If the disk fails.
    fn append(&self, page: &[u8]) -> io::Result<u64>;

    /// A reader of all pages appended so far, from the address `oldest` on. The reader can still
    /// read these pages after the log has removed them.
    ///
    /// # Errors
    /// If the disk fails.
    fn reader(&self, oldest: u64) -> io::Result<Arc<dyn PageReader>>;

    /// Tells the log that no tree needs the pages at `addresses` any more, apart from those that
    /// already have a reader. The log may then free their space.
    ///
    /// # Errors
    /// If the disk fails.
    fn release(&self, _addresses: Range<u64>) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the pages in one address range of a [`PageLog`].
pub trait PageReader: Send + Sync {
    /// Fills `page` with the bytes at `address`.
    ///
    /// # Errors
    /// If the disk fails. The kind is [`io::ErrorKind::InvalidData`] if the page is missing.
    fn read(&self, address: u64, page: &mut [u8]) -> io::Result<()>;
}

/// The sizes of a tree's nodes and buffers. These sizes affect neither the root hash nor any proof.
#[derive(Clone, Copy, Debug)]
pub struct TreeSizes {
    /// The memory for cached pages and for changed nodes.
    pub cache_bytes: usize,
    /// The maximum number of leaves in a row of the Merkle tree. A row is a bottom-level node that
    /// stores several leaves together.
    pub row_leaves: u64,
    /// The maximum size of a row in bytes. A row with a single leaf may be larger.
    pub row_bytes: usize,
    /// The maximum number of children of a node in the B-tree.
    pub branch_children: usize,
    /// The page log is compacted only if its obsolete pages take at least this many bytes.
    pub min_garbage_bytes: usize,
}

impl Default for TreeSizes {
    fn default() -> Self {
        Self {
            cache_bytes: 128 << 20,
            row_leaves: 6,
            row_bytes: 2_048,
            branch_children: 32,
            min_garbage_bytes: 16 << 20,
        }
    }
}

impl TreeSizes {
    /// Sizes for tests. They are so small that even a few keys cause splits, evictions and
    /// compactions.
    pub const TINY: Self = Self {
        cache_bytes: 32 << 10,
        row_leaves: 3,
        row_bytes: 256,
        branch_children: 4,
        min_garbage_bytes: 4_096,
    };

    /// The tier, or size class, of a Merkle subtree. The size limit grows eightfold from one tier
    /// to the next. An inner node (a fork) is stored in its parent's page if both nodes are in the
    /// same tier. This rule keeps pages similar in size.
    fn tier(&self, leaves: u64, bytes: u64) -> u32 {
        let rows = (leaves / self.row_leaves).max(bytes / self.row_bytes as u64).min(leaves);
        rows.max(1).ilog2() / 3
    }

    /// How much of `cache_bytes` is reserved for changed nodes. They may borrow as much again: see
    /// [`Pages::make_room`]. The reserve is at most 64 MiB, so that writing these nodes to the log
    /// does not take too long.
    pub(super) fn unsaved_bytes(&self) -> usize {
        (self.cache_bytes / 3).min(64 << 20)
    }
}

/// A page log and its cache. All trees that write their pages to this log share both.
struct Backing {
    log: Arc<dyn PageLog>,
    cache: Mutex<Cache>,
    /// The pages that only outdated trees have read. Nothing else would remove them from `cache`.
    outdated: Mutex<Cache>,
    /// The address after the last page appended, or zero before the first.
    end: AtomicU64,
    /// Large leaves that had to be read because their links do not describe them, by address.
    large_leaves: Mutex<BTreeMap<u64, LargeLeaf>>,
    /// See [`TreeSizes::row_bytes`].
    row_bytes: usize,
}

/// The handle through which one tree reads and writes its pages.
#[derive(Clone, Default)]
pub(super) struct Pages {
    pub(super) sizes: TreeSizes,
    /// Whether changed rows of the Merkle tree go to the log at once: see [`Pages::write_early`].
    pub(super) writes_early: bool,
    /// See [`super::Tree::mark_outdated`].
    pub(super) is_outdated: bool,
    backing: Option<Arc<Backing>>,
    reader: Option<Arc<dyn PageReader>>,
}

impl Backing {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends the in-memory node at `link` to the log as a page, and points `link` to that page.
    fn append(&self, link: &mut Link, is_cached: bool) -> io::Result<()> {
        let Target::Memory { node, bytes } = &link.target else { return Ok(()) };
        let place @ Place { address, length, .. } = row::with_buffer(|page| {
            page::encode(node, page);
            let length = u32::try_from(page.len()).map_err(|_| io::Error::other("a value exceeds 4 GiB"))?;
            self.log.append(page).map(|address| Place { address, length, checksum: page::checksum(page) })
        })?;
        if is_cached {
            self.cache().insert(address, node.clone(), *bytes);
        }
        self.end.store(address + u64::from(length), Ordering::Relaxed);
        let leaf = match node {
            Node::Row(row) if row.len() > self.row_bytes => LargeLeaf::in_row(row),
            _ => None,
        };
        link.target =
            leaf.map_or(Target::Page(place), |leaf| Target::Large(Arc::new(LargePage { place, leaf })));
        link.oldest = link.oldest.min(address);
        link.page_bytes += u64::from(length);
        Ok(())
    }
}

impl Pages {
    pub(super) fn new(log: Arc<dyn PageLog>, sizes: TreeSizes) -> Self {
        let cache = Mutex::new(Cache::new(sizes.cache_bytes - sizes.unsaved_bytes()));
        let (end, large_leaves) = Default::default();
        let outdated = Mutex::new(Cache::new(sizes.cache_bytes / 8));
        let backing = Backing { log, cache, outdated, end, large_leaves, row_bytes: sizes.row_bytes };
        Self { sizes, backing: Some(Arc::new(backing)), ..Self::default() }
    }

    /// The address after the last page appended, or zero if this process has appended none.
    pub(super) fn end(&self) -> u64 {
        self.backing.as_ref().map_or(0, |backing| backing.end.load(Ordering::Relaxed))
    }

    /// Whether changed nodes of `bytes` may stay in memory. Beyond their reserve, they borrow from the
    /// cache. They serve reads as well as cached pages do, and are likely to change again.
    pub(super) fn make_room(&self, bytes: usize) -> bool {
        let Some(backing) = &self.backing else { return true };
        let reserve = self.sizes.unsaved_bytes();
        let fits = bytes <= 2 * reserve;
        backing
            .cache()
            .set_max_bytes(self.sizes.cache_bytes - if fits { bytes.max(reserve) } else { reserve });
        fits
    }

    #[cfg(test)]
    pub(super) fn cached_bytes(&self) -> usize {
        self.backing.as_ref().map_or(0, |backing| backing.cache().bytes())
    }

    /// See [`PageLog::release`].
    pub(super) fn release(&self, addresses: Range<u64>) -> io::Result<()> {
        self.backing.as_ref().map_or(Ok(()), |backing| backing.log.release(addresses))
    }

    #[inline]
    pub(super) fn has_log(&self) -> bool {
        self.backing.is_some()
    }

    /// Makes all pages from the address `oldest` on readable, and releases older ones.
    pub(super) fn read_from(&mut self, oldest: u64) -> io::Result<()> {
        self.reader = self.backing.as_ref().map(|backing| backing.log.reader(oldest)).transpose()?;
        Ok(())
    }

    /// Writes the unsaved nodes of the subtree at `link` to the log. The caller must call
    /// [`Pages::read_from`] before it follows the link again.
    pub(super) fn write(&self, link: &mut Link) -> io::Result<()> {
        self.write_below(link, None, false)
    }

    /// Does the work of [`Pages::write`]. `above` is the tier of the parent fork, or `None` if
    /// there is no parent fork.
    fn write_below(&self, link: &mut Link, above: Option<u32>, is_prefetched: bool) -> io::Result<()> {
        let (Some(backing), Target::Memory { node, bytes }) = (&self.backing, &mut link.target) else {
            return Ok(());
        };
        let is_small = *bytes <= PREFETCH_BYTES;
        if is_small && !is_prefetched {
            prefetch::unsaved(node);
        }
        let tier = match node {
            Node::Empty => return Ok(()),
            Node::Fork(halves) => {
                Some(self.sizes.tier(halves[0].leaves + halves[1].leaves, halves[0].bytes + halves[1].bytes))
            }
            Node::Row(_) | Node::Branch(_) => None,
        };
        node.relink(|child| self.write_below(child, tier, is_small))?;
        link.sum_up();
        if tier.is_none() || tier != above { backing.append(link, true) } else { Ok(()) }
    }

    /// Appends a changed row to the log at once if `writes_early` is set. The tree sets that flag
    /// when changes are spread over many keys. The row is then unlikely to change again before the
    /// checkpoint, so there is little risk of writing it twice. And writing it now is cheaper than
    /// at the checkpoint, because the row is still in the processor's cache.
    pub(super) fn write_early(&self, link: &mut Link) -> io::Result<()> {
        match (&self.backing, &link.target) {
            (Some(backing), Target::Memory { node: Node::Row(_), .. }) if self.writes_early => {
                backing.append(link, false)
            }
            _ => Ok(()),
        }
    }

    /// See [`prefetch::paths`].
    pub(super) fn prefetch(&self, top: &Link, depth: usize, changes: &[&Change<'_>]) {
        if let Some(backing) = &self.backing {
            prefetch::paths(&backing.cache(), top, depth, changes);
        }
    }

    /// Reads the node that `link` points to. Bypasses the cache, so that scanning the tree does not
    /// evict frequently used pages.
    pub(super) fn read(&self, link: &Link) -> io::Result<Node> {
        let place = match &link.target {
            Target::Memory { node, .. } => return Ok(node.clone()),
            Target::Page(place) => place,
            Target::Large(page) => &page.place,
        };
        let is_damaged = || damaged(format!("the page at address {:#x} is damaged", place.address));
        let reader = self.reader.as_ref().ok_or_else(is_damaged)?;
        row::with_buffer(|bytes| {
            bytes.resize(place.length as usize, 0);
            reader.read(place.address, bytes)?;
            if page::checksum(bytes) != place.checksum {
                return Err(is_damaged());
            }
            page::decode(bytes).ok_or_else(is_damaged)
        })
    }

    /// Returns the node that `link` points to. Looks in the cache first, and caches the node on a
    /// miss.
    pub(super) fn get(&self, link: &Link) -> io::Result<Node> {
        let (Some(place), Some(backing)) = (link.place(), &self.backing) else {
            return self.read(link);
        };
        if let Some(node) = backing.cache().get(place.address) {
            return Ok(node);
        }
        let own = if self.is_outdated { &backing.outdated } else { &backing.cache };
        let own = || own.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(node) = self.is_outdated.then(|| own().get(place.address)).flatten() {
            return Ok(node);
        }
        let node = self.read(link)?;
        own().insert(place.address, node.clone(), Link::to(node.clone()).memory());
        Ok(node)
    }

    /// Returns the node that `link` points to, and removes its page from the cache. Use this method
    /// when the node is about to be replaced.
    pub(super) fn take(&self, link: &Link) -> io::Result<Node> {
        let (Some(place), Some(backing)) = (link.place(), &self.backing) else {
            return self.read(link);
        };
        let cached = backing.cache().remove(place.address);
        cached.map_or_else(|| self.read(link), Ok)
    }

    /// Shows the node at `link` to `replace`, which may return what takes its place. Afterwards the
    /// cache holds the node only if it stays.
    pub(super) fn revise<T>(
        &self,
        link: &Link,
        replace: impl FnOnce(&Node) -> io::Result<Option<T>>,
    ) -> io::Result<Option<T>> {
        if let Target::Memory { node, .. } = &link.target {
            return replace(node);
        }
        let (Some(place), Some(backing)) = (link.place(), &self.backing) else {
            return replace(&self.read(link)?);
        };
        let cached = backing.cache().get(place.address);
        let was_cached = cached.is_some();
        let node = cached.map_or_else(|| self.read(link), Ok)?;
        let replacement = replace(&node)?;
        if was_cached && replacement.is_some() {
            self.forget(link);
        } else if !was_cached && replacement.is_none() {
            backing.cache().insert(place.address, node.clone(), Link::to(node).memory());
        }
        Ok(replacement)
    }

    /// Describes the only leaf of the row at `link`. Reads the row only if the link lacks the
    /// description, and then only once.
    pub(super) fn large_leaf(&self, link: &Link) -> io::Result<LargeLeaf> {
        let read = || {
            let leaf = if let Node::Row(row) = self.read(link)? { LargeLeaf::in_row(&row) } else { None };
            leaf.ok_or_else(|| damaged("a page does not hold the one leaf that its parent expects"))
        };
        let (address, backing) = match (&link.target, &self.backing) {
            (Target::Large(page), _) => return Ok(page.leaf),
            (Target::Page(place), Some(backing)) => (place.address, backing),
            _ => return read(),
        };
        let known = || backing.large_leaves.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(leaf) = known().get(&address) {
            return Ok(*leaf);
        }
        let leaf = read()?;
        let mut known = known();
        if known.len() == REMEMBERED_LEAVES {
            known.clear();
        }
        known.insert(address, leaf);
        Ok(leaf)
    }

    /// Removes the page at `link` from the cache, because its node is being replaced.
    pub(super) fn forget(&self, link: &Link) {
        if let (Some(place), Some(backing)) = (link.place(), &self.backing) {
            backing.cache().remove(place.address);
        }
    }

    /// Returns the node that `link` points to, for editing. The caller must call [`Link::sum_up`]
    /// after the edit.
    pub(super) fn edit<'a>(&self, link: &'a mut Link) -> io::Result<&'a mut Node> {
        if link.place().is_some() {
            *link = Link::to(self.take(link)?);
        }
        match &mut link.target {
            Target::Memory { node, .. } => Ok(node),
            Target::Page(_) | Target::Large(_) => unreachable!("the node is in memory"),
        }
    }

    /// One step of compaction: moves the subtree's pages out of the oldest part of the log, which
    /// ends at the address `below`. Rows are appended to the log again, and inner nodes are loaded
    /// into memory. `rows` is a budget: each moved row reduces it, and the method stops at zero.
    pub(super) fn lift(&self, link: &mut Link, below: u64, rows: &mut usize) -> io::Result<()> {
        if link.oldest >= below || *rows == 0 {
            return Ok(());
        }
        let node = self.edit(link)?;
        if let (Node::Row(row), Some(backing)) = (&node, &self.backing) {
            *rows = rows.saturating_sub(row.len().div_ceil(self.sizes.row_bytes));
            return backing.append(link, false);
        }
        node.relink(|child| self.lift(child, below, rows))?;
        link.sum_up();
        Ok(())
    }

    /// Appends the subtree's pages that lie at `addresses` to the log again, and the pages above
    /// them too. Returns whether it has moved any. Unlike [`Pages::lift`], it leaves older pages
    /// alone, and keeps no further node in memory.
    pub(super) fn vacate(&self, link: &mut Link, addresses: &Range<u64>) -> io::Result<bool> {
        if link.oldest >= addresses.end {
            return Ok(false);
        }
        if let Target::Memory { node, .. } = &mut link.target {
            let mut has_moved = false;
            node.relink(|child| self.vacate(child, addresses).map(|moved| has_moved |= moved))?;
            link.sum_up();
            return Ok(has_moved);
        }
        // A page is younger than all pages below it.
        let address = link.place().map(|place| place.address).filter(|at| *at >= addresses.start);
        let (Some(address), Some(backing)) = (address, &self.backing) else { return Ok(false) };
        let cached = backing.cache().peek(address).cloned();
        let is_cached = cached.is_some();
        let mut copy = Link::to(cached.map_or_else(|| self.read(link), Ok)?);
        let moves = self.vacate(&mut copy, addresses)? || address < addresses.end;
        if moves {
            self.forget(link);
            backing.append(&mut copy, is_cached)?;
            *link = copy;
        }
        Ok(moves)
    }
}
