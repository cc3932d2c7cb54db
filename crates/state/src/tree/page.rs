//! The encoding of a page, the unit in which the state tree is stored on disk. Numbers and fields
//! are encoded as in [`super::row`].
//!
//! ```text
//! page    = 1 row | 2 subtree subtree large* | 3 (bound link)+
//! subtree = 0 | 2 subtree subtree | 4 hash leaves bytes link
//! link    = length [address checksum (address - oldest) page_bytes]
//! large   = address key_hash length head tail
//! roots   = subtree link
//! ```
//!
//! A link with length zero stands for an empty Merkle tree or B-tree. A checksum is XXH3-64, in
//! big-endian order.
//!
//! Each `large` describes the leaf in one of the linked pages, in the order of the links: see
//! [`super::outline`]. These entries only save reads. A page need not have them, and a program may
//! ignore them.

use super::node::{Link, Node, Place, Subtree, Target};
use super::outline::{LargeLeaf, LargePage, Outline};
use super::row::{put_field, put_number, take_field, take_number};
use quorate_types::Digest;
use std::sync::Arc;

/// The maximum depth of the subtree in a page, which equals the depth of the whole Merkle tree. The
/// decoder rejects deeper pages.
const LEVELS: usize = 256;

const EMPTY: u8 = 0;
const ROW: u8 = 1;
const FORK: u8 = 2;
const BRANCH: u8 = 3;
const LINKED: u8 = 4;

pub(super) fn checksum(page: &[u8]) -> [u8; 8] {
    twox_hash::XxHash3_64::oneshot(page).to_be_bytes()
}

/// Encodes `node` as one page. The page refers to other pages by their addresses, so the
/// descendants of `node` must already be in the page log. The exception is forks (inner Merkle
/// nodes) that are encoded inside this same page.
pub(super) fn encode(node: &Node, out: &mut Vec<u8>) {
    let mut large = Vec::new();
    put_node(out, node, &mut large);
    for LargePage { place, leaf: LargeLeaf { key_hash, outline } } in large {
        put_number(out, place.address);
        out.extend_from_slice(&key_hash.0);
        put_number(out, outline.length as u64);
        out.extend_from_slice(&outline.head);
        out.extend_from_slice(&outline.tail);
    }
}

/// Encodes `node`, and adds the large leaves that its forks link to `large`.
fn put_node<'a>(out: &mut Vec<u8>, node: &'a Node, large: &mut Vec<&'a LargePage>) {
    match node {
        Node::Empty => out.push(EMPTY),
        Node::Row(row) => {
            out.push(ROW);
            out.extend_from_slice(row);
        }
        Node::Fork(halves) => {
            out.push(FORK);
            halves.iter().for_each(|half| put_subtree(out, half, large));
        }
        Node::Branch(children) => {
            out.push(BRANCH);
            for (bound, child) in children.iter() {
                put_field(out, bound);
                put_link(out, child);
            }
        }
    }
}

pub(super) fn decode(mut page: &[u8]) -> Option<Node> {
    let rest = &mut page;
    match *rest.split_off_first()? {
        ROW => Some(Node::Row(Arc::from(*rest))),
        FORK => {
            let mut halves = [take_subtree(rest, 1)?, take_subtree(rest, 1)?];
            take_large(rest, &mut halves)?;
            Some(Node::Fork(Arc::new(halves)))
        }
        BRANCH => {
            let mut children = Vec::new();
            while children.is_empty() || !rest.is_empty() {
                children.push((Arc::from(take_field(rest)?), take_link(rest)?));
            }
            Some(Node::Branch(children.into()))
        }
        _ => None,
    }
}

/// Decodes the descriptions of large leaves, and adds each to its link below `halves`.
fn take_large(rest: &mut &[u8], halves: &mut [Subtree; 2]) -> Option<()> {
    for Subtree { link, .. } in halves {
        if rest.is_empty() {
            break;
        }
        match &mut link.target {
            Target::Memory { node: Node::Fork(inner), .. } => {
                take_large(rest, Arc::make_mut(inner))?;
                link.sum_up();
            }
            Target::Page(place) if take_number(&mut &**rest)? == place.address => {
                take_number(rest)?;
                let key_hash = Digest(rest.split_off(..32)?.try_into().ok()?);
                let outline = Outline {
                    length: take_number(rest)?.try_into().ok()?,
                    head: rest.split_off(..16)?.try_into().ok()?,
                    tail: rest.split_off(..8)?.try_into().ok()?,
                };
                let page = LargePage { place: *place, leaf: LargeLeaf { key_hash, outline } };
                link.target = Target::Large(Arc::new(page));
            }
            _ => {}
        }
    }
    Some(())
}

pub(super) fn encode_roots(merkle: &Subtree, keys: &Link) -> Vec<u8> {
    let mut out = Vec::new();
    put_subtree(&mut out, merkle, &mut Vec::new());
    put_link(&mut out, keys);
    out
}

pub(super) fn decode_roots(mut roots: &[u8]) -> Option<(Subtree, Link)> {
    Some((take_subtree(&mut roots, LEVELS)?, take_link(&mut roots)?))
}

fn put_subtree<'a>(out: &mut Vec<u8>, subtree: &'a Subtree, large: &mut Vec<&'a LargePage>) {
    match &subtree.link.target {
        Target::Memory { node, .. } => return put_node(out, node, large),
        Target::Large(page) => large.push(page),
        Target::Page(_) => {}
    }
    out.push(LINKED);
    out.extend_from_slice(&subtree.hash.0);
    put_number(out, subtree.leaves);
    put_number(out, subtree.bytes);
    put_link(out, &subtree.link);
}

/// Decodes a subtree that is `level` levels below the top of its page.
fn take_subtree(rest: &mut &[u8], level: usize) -> Option<Subtree> {
    match *rest.split_off_first()? {
        EMPTY => Some(Subtree::default()),
        FORK if level < LEVELS => {
            Some(Subtree::fork(take_subtree(rest, level + 1)?, take_subtree(rest, level + 1)?))
        }
        LINKED => Some(Subtree {
            hash: Digest(rest.split_off(..32)?.try_into().ok()?),
            leaves: take_number(rest)?,
            bytes: take_number(rest)?,
            link: take_link(rest)?,
        }),
        _ => None,
    }
}

fn put_link(out: &mut Vec<u8>, link: &Link) {
    let Some(place) = link.place() else { return put_number(out, 0) };
    put_number(out, place.length.into());
    put_number(out, place.address);
    out.extend_from_slice(&place.checksum);
    put_number(out, place.address - link.oldest);
    put_number(out, link.page_bytes);
}

fn take_link(rest: &mut &[u8]) -> Option<Link> {
    let length = u32::try_from(take_number(rest)?).ok()?;
    if length == 0 {
        return Some(Link::default());
    }
    let address = take_number(rest)?;
    let checksum = rest.split_off(..8)?.try_into().ok()?;
    Some(Link {
        target: Target::Page(Place { address, length, checksum }),
        oldest: address.checked_sub(take_number(rest)?)?,
        page_bytes: take_number(rest)?,
    })
}
