//! The encoding of a page, the unit in which the state tree is stored on disk. Numbers and fields
//! are encoded as in [`super::row`].
//!
//! ```text
//! page    = 1 row | 2 subtree subtree | 3 (bound link)+
//! subtree = 0 | 2 subtree subtree | 4 hash leaves bytes link
//! link    = length [address checksum (address - oldest) page_bytes]
//! roots   = subtree link
//! ```
//!
//! A link with length zero stands for an empty Merkle tree or B-tree. A checksum is XXH3-64, in
//! big-endian order.

use super::node::{Link, Node, Place, Subtree, Target};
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
    match node {
        Node::Empty => out.push(EMPTY),
        Node::Row(row) => {
            out.push(ROW);
            out.extend_from_slice(row);
        }
        Node::Fork(halves) => {
            out.push(FORK);
            halves.iter().for_each(|half| put_subtree(out, half));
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
        FORK => Some(Node::Fork(Arc::new([take_subtree(rest, 1)?, take_subtree(rest, 1)?]))),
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

pub(super) fn encode_roots(merkle: &Subtree, keys: &Link) -> Vec<u8> {
    let mut out = Vec::new();
    put_subtree(&mut out, merkle);
    put_link(&mut out, keys);
    out
}

pub(super) fn decode_roots(mut roots: &[u8]) -> Option<(Subtree, Link)> {
    Some((take_subtree(&mut roots, LEVELS)?, take_link(&mut roots)?))
}

fn put_subtree(out: &mut Vec<u8>, subtree: &Subtree) {
    if let Target::Memory { node, .. } = &subtree.link.target {
        return encode(node, out);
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
    let Target::Page(place) = link.target else { return put_number(out, 0) };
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
