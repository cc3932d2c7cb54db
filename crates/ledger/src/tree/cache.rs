//! A cache of decoded pages, limited in bytes. It evicts by the clock algorithm: a page that was
//! read after the hand last passed it stays for another round.

use super::node::Node;
use slab::Slab;

#[expect(clippy::disallowed_types, reason = "nothing iterates over this map")]
type ByAddress = std::collections::HashMap<u64, usize>;

/// What the cache itself needs for each page.
const ENTRY_BYTES: usize = 112;

struct Entry {
    address: u64,
    node: Node,
    bytes: usize,
    was_read: bool,
}

#[derive(Default)]
pub(super) struct Cache {
    by_address: ByAddress,
    entries: Slab<Entry>,
    hand: usize,
    bytes: usize,
    max_bytes: usize,
}

impl Cache {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    pub(super) fn get(&mut self, address: u64) -> Option<Node> {
        let entry = &mut self.entries[*self.by_address.get(&address)?];
        entry.was_read = true;
        Some(entry.node.clone())
    }

    pub(super) fn remove(&mut self, address: u64) -> Option<Node> {
        let entry = self.entries.remove(self.by_address.remove(&address)?);
        self.bytes -= entry.bytes;
        Some(entry.node)
    }

    /// Adds a node that takes `bytes` of memory.
    pub(super) fn insert(&mut self, address: u64, node: Node, bytes: usize) {
        let bytes = bytes + ENTRY_BYTES;
        if bytes > self.max_bytes || self.by_address.contains_key(&address) {
            return;
        }
        while self.bytes + bytes > self.max_bytes {
            self.hand = (self.hand + 1) % self.entries.capacity();
            if let Some(entry) = self.entries.get_mut(self.hand)
                && !std::mem::take(&mut entry.was_read)
            {
                let evicted = entry.address;
                self.remove(evicted);
            }
        }
        // An inner page serves many more keys than a row, so it starts with a round in hand.
        let was_read = !matches!(node, Node::Row(_));
        self.by_address.insert(address, self.entries.insert(Entry { address, node, bytes, was_read }));
        self.bytes += bytes;
    }
}
