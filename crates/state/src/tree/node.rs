//! The nodes of the Merkle tree and the B-tree, and the links between them.

use super::outline::LargePage;
use quorate_crypto::sparse::{EMPTY, node_hash};
use quorate_types::Digest;
use std::io;
use std::sync::Arc;

/// The memory overhead of one allocation: the counters of an `Arc`, and the allocator's own data.
const ALLOCATION_BYTES: usize = 32;

/// One child of an inner B-tree node: a lower bound for the child's keys, and the link to the
/// child. The bound does not apply to a node's first child, which also holds all smaller keys.
pub(super) type Bounded = (Arc<[u8]>, Link);

#[derive(Clone)]
pub(super) enum Node {
    Empty,
    /// A node at the bottom of the Merkle tree or the B-tree. It holds a few keys with their
    /// values: see [`super::row`].
    Row(Arc<[u8]>),
    /// An inner node of the Merkle tree, with at least two leaves below it.
    Fork(Arc<[Subtree; 2]>),
    /// An inner node of the B-tree, with at least one child.
    Branch(Arc<[Bounded]>),
}

/// A subtree of the Merkle tree.
#[derive(Clone)]
pub(super) struct Subtree {
    pub(super) hash: Digest,
    pub(super) leaves: u64,
    /// The total size of the keys and values.
    pub(super) bytes: u64,
    pub(super) link: Link,
}

/// The location of a page in the page log, and the checksum that the page must have. A page is a
/// node encoded for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) address: u64,
    pub(super) length: u32,
    pub(super) checksum: [u8; 8],
}

#[derive(Clone)]
pub(super) enum Target {
    /// A node in memory. `bytes` is the memory that the node and its in-memory descendants use.
    Memory {
        node: Node,
        bytes: usize,
    },
    Page(Place),
    /// A page with one large leaf, and what is known about that leaf.
    Large(Arc<LargePage>),
}

/// A pointer to a node, which is either in memory or in a page on disk. The link also records the
/// lowest address and the total size of the pages in the node's subtree.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) target: Target,
    /// The lowest address of any page in the linked subtree, or `u64::MAX` if it has no pages.
    pub(super) oldest: u64,
    /// The total size of the pages in the linked subtree.
    pub(super) page_bytes: u64,
}

impl Default for Link {
    fn default() -> Self {
        Self::to(Node::Empty)
    }
}

impl Default for Subtree {
    fn default() -> Self {
        Self { hash: EMPTY, leaves: 0, bytes: 0, link: Link::default() }
    }
}

impl Subtree {
    /// Joins two subtrees under a new parent. Together they must have at least two leaves.
    pub(super) fn fork(left: Self, right: Self) -> Self {
        Self {
            hash: node_hash(&left.hash, &right.hash),
            leaves: left.leaves.saturating_add(right.leaves),
            bytes: left.bytes.saturating_add(right.bytes),
            link: Link::to(Node::Fork(Arc::new([left, right]))),
        }
    }
}

impl Link {
    /// A link to a node in memory.
    pub(super) fn to(node: Node) -> Self {
        let mut link = Self { target: Target::Memory { node, bytes: 0 }, oldest: u64::MAX, page_bytes: 0 };
        link.sum_up();
        link
    }

    /// Recomputes `oldest`, `page_bytes` and the memory use after the node in memory has changed.
    pub(super) fn sum_up(&mut self) {
        let Self { target: Target::Memory { node, bytes }, oldest, page_bytes } = self else { return };
        (*oldest, *page_bytes, *bytes) = (u64::MAX, 0, 0);
        let mut add = |child: &Self, own: usize| {
            *oldest = child.oldest.min(*oldest);
            *page_bytes = page_bytes.saturating_add(child.page_bytes);
            *bytes += own
                + match child.target {
                    Target::Memory { bytes, .. } => bytes,
                    Target::Page(_) => 0,
                    Target::Large(_) => size_of::<LargePage>() + ALLOCATION_BYTES,
                };
        };
        match node {
            Node::Empty => {}
            Node::Row(row) => *bytes = row.len() + ALLOCATION_BYTES,
            Node::Fork(halves) => {
                halves.iter().for_each(|half| add(&half.link, size_of::<Subtree>() + ALLOCATION_BYTES / 2));
            }
            Node::Branch(children) => {
                for (bound, child) in children.iter() {
                    add(child, size_of::<Bounded>() + bound.len() + ALLOCATION_BYTES);
                }
            }
        }
    }

    /// The memory that this link keeps alive, in bytes.
    pub(super) fn memory(&self) -> usize {
        match self.target {
            Target::Memory { bytes, .. } => bytes,
            Target::Page(_) | Target::Large(_) => 0,
        }
    }

    /// Where the linked node's page is, or `None` if the node is in memory.
    pub(super) fn place(&self) -> Option<&Place> {
        match &self.target {
            Target::Memory { .. } => None,
            Target::Page(place) => Some(place),
            Target::Large(page) => Some(&page.place),
        }
    }

    /// The address at which the linked node's page ends, or zero if the node is in memory. The page
    /// log stores children before their parent, so all pages of the subtree lie below the end of
    /// that page.
    pub(super) fn end(&self) -> u64 {
        self.place().map_or(0, |place| place.address.saturating_add(place.length.into()))
    }
}

impl Node {
    /// Calls `relink` on the link to each child. `relink` may change where the child is stored, but
    /// not what the child contains. If a snapshot shares this node, the function first copies the
    /// node, so that the snapshot does not change.
    pub(super) fn relink(&mut self, mut relink: impl FnMut(&mut Link) -> io::Result<()>) -> io::Result<()> {
        match self {
            Self::Empty | Self::Row(_) => Ok(()),
            Self::Fork(halves) => {
                Arc::make_mut(halves).iter_mut().try_for_each(|half| relink(&mut half.link))
            }
            Self::Branch(children) => {
                Arc::make_mut(children).iter_mut().try_for_each(|(_, child)| relink(child))
            }
        }
    }
}
