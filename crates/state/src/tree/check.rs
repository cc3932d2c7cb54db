//! Reads all pages of a tree in small steps, to find damage in pages that nobody else reads.

use super::Tree;
use super::node::{Link, Node};
use std::io;

/// A disk reads whole sectors, so a shorter page counts as this many bytes.
const SECTOR_BYTES: u64 = 4_096;

/// How far a check of the pages has come. The position is a key or a key's hash, not an address. So
/// each step may use a newer version of the tree, and a long check keeps no old page file alive.
#[derive(Clone, Debug, Default)]
pub struct PageCheck {
    has_checked_values: bool,
    /// In the Merkle tree, the path to the next subtree, with a byte for each fork. In the B-tree,
    /// the next key.
    from: Vec<u8>,
    is_done: bool,
}

impl PageCheck {
    /// Whether the check has reached the end of the tree.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Reads the next pages of `tree` past the cache, and verifies their checksums. Stops at the
    /// first row after `max_bytes`. Returns how many bytes it has read.
    ///
    /// # Errors
    /// If a page is damaged or cannot be read.
    pub fn step(&mut self, tree: &Tree, max_bytes: u64) -> io::Result<u64> {
        let mut walk = Walk { tree, from: &self.from, max_bytes, bytes: 0 };
        let top = if self.has_checked_values { &tree.keys } else { &tree.merkle.link };
        let (next, bytes) = (walk.below(top, &[])?, walk.bytes);
        if next.is_none() {
            self.is_done = std::mem::replace(&mut self.has_checked_values, true);
        }
        self.from = next.unwrap_or_default();
        Ok(bytes)
    }
}

struct Walk<'a> {
    tree: &'a Tree,
    from: &'a [u8],
    max_bytes: u64,
    bytes: u64,
}

impl Walk<'_> {
    /// Reads the subtree at `link`, which begins at the position `start`. Returns the position of
    /// the first page that it has left unread, if any.
    fn below(&mut self, link: &Link, start: &[u8]) -> io::Result<Option<Vec<u8>>> {
        if let Some(place) = link.place() {
            self.bytes += u64::from(place.length).max(SECTOR_BYTES);
        }
        let node = self.tree.pages.read(link)?;
        let children: Vec<(Vec<u8>, &Link)> = match &node {
            Node::Empty | Node::Row(_) => Vec::new(),
            Node::Fork(halves) => {
                (0..).zip(halves.iter()).map(|(bit, half)| ([start, &[bit]].concat(), &half.link)).collect()
            }
            Node::Branch(children) => children.iter().map(|(bound, child)| (bound.to_vec(), child)).collect(),
        };
        let first = children.iter().skip(1).take_while(|(start, _)| start[..] <= *self.from).count();
        for (at, (start, child)) in children.into_iter().enumerate().skip(first) {
            if at > first && self.bytes >= self.max_bytes {
                return Ok(Some(start));
            }
            if let Some(next) = self.below(child, &start)? {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }
}
