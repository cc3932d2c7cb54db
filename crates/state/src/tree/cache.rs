//! A cache of decoded pages, with a limit on its memory use.
//!
//! The cache is set-associative: the address of a page selects one small set of slots. A lookup
//! searches only that set, so it reads one place in memory, and its cost does not depend on which
//! pages are cached.
//!
//! Eviction follows the clock algorithm. A hand moves over all slots, and evicts each page that
//! no tree has read since the hand's last round.

use super::node::Node;

/// The number of slots in a set.
const WAYS: usize = 8;
/// The cache's table of slots also uses memory. To account for it, the cache adds this many bytes
/// to the size of each page. The value is the size of three slots, because the table has three
/// slots per page right after it grows. The table never shrinks.
const TABLE_BYTES_PER_PAGE: usize = 3 * size_of::<Option<Entry>>();

struct Entry {
    address: u64,
    node: Node,
    bytes: u32,
    was_read: bool,
}

pub(super) struct Cache {
    sets: Vec<[Option<Entry>; WAYS]>,
    pages: usize,
    hand: usize,
    bytes: usize,
    max_bytes: usize,
}

impl Cache {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { sets: vec![Default::default()], pages: 0, hand: 0, bytes: 0, max_bytes }
    }

    /// The memory that the cached pages take.
    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the limit, and evicts pages until they fit.
    pub(super) fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
        while self.bytes > max_bytes {
            self.advance_hand();
        }
    }

    fn index_of(&self, address: u64) -> usize {
        let mix = |number: u64| (number ^ (number >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mix(mix(address)) >> 32) as usize % self.sets.len()
    }

    fn set_of(&mut self, address: u64) -> &mut [Option<Entry>; WAYS] {
        let index = self.index_of(address);
        &mut self.sets[index]
    }

    /// Speeds up a later lookup of `address`, by loading its set of slots into the CPU cache.
    pub(super) fn prefetch(&self, address: u64) {
        std::hint::black_box(self.sets[self.index_of(address)].iter().filter(|slot| slot.is_some()).count());
    }

    /// Like [`Cache::get`], but does not mark the page as read, so the lookup does not delay
    /// eviction.
    pub(super) fn peek(&self, address: u64) -> Option<&Node> {
        let mut entries = self.sets[self.index_of(address)].iter().flatten();
        entries.find(|entry| entry.address == address).map(|entry| &entry.node)
    }

    fn slot_of(&mut self, address: u64) -> Option<&mut Option<Entry>> {
        self.set_of(address)
            .iter_mut()
            .find(|slot| slot.as_ref().is_some_and(|entry| entry.address == address))
    }

    pub(super) fn get(&mut self, address: u64) -> Option<Node> {
        let entry = self.slot_of(address)?.as_mut()?;
        entry.was_read = true;
        Some(entry.node.clone())
    }

    pub(super) fn remove(&mut self, address: u64) -> Option<Node> {
        let entry = self.slot_of(address)?.take()?;
        Some(self.release(entry))
    }

    /// Adds a node that takes `bytes` of memory.
    pub(super) fn insert(&mut self, address: u64, node: Node, bytes: usize) {
        let Ok(bytes) = u32::try_from(bytes + TABLE_BYTES_PER_PAGE) else { return };
        if bytes as usize > self.max_bytes || self.slot_of(address).is_some() {
            return;
        }
        while self.bytes + bytes as usize > self.max_bytes {
            self.advance_hand();
        }
        if 2 * self.pages >= WAYS * self.sets.len() {
            self.grow();
        }
        self.pages += 1;
        self.bytes += bytes as usize;
        // Lookups of many keys pass through an inner node, whereas a row (a node at the bottom of
        // the tree) holds only a few keys. Inner nodes are therefore more useful to keep. So mark a
        // new inner node as already read, which makes the clock hand spare it in the next round.
        self.place(Entry { address, was_read: !matches!(node, Node::Row(_)), node, bytes });
    }

    /// Puts `entry` into its set. If the set is full, evicts a page, preferably an unread one.
    fn place(&mut self, entry: Entry) {
        let slots = self.set_of(entry.address).iter_mut();
        let slot = slots.min_by_key(|slot| slot.as_ref().map(|other| other.was_read));
        if let Some(evicted) = slot.and_then(|slot| slot.replace(entry)) {
            self.release(evicted);
        }
    }

    fn release(&mut self, entry: Entry) -> Node {
        self.pages -= 1;
        self.bytes -= entry.bytes as usize;
        entry.node
    }

    fn advance_hand(&mut self) {
        let slots = self.sets.as_flattened_mut();
        self.hand = (self.hand + 1) % slots.len();
        if let Some(evicted) = slots[self.hand].take_if(|entry| !std::mem::take(&mut entry.was_read)) {
            self.release(evicted);
        }
    }

    fn grow(&mut self) {
        let larger =
            std::iter::repeat_with(Default::default).take((3 * self.sets.len()).div_ceil(2)).collect();
        for entry in std::mem::replace(&mut self.sets, larger).into_iter().flatten().flatten() {
            self.place(entry);
        }
    }
}
