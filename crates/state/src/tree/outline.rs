//! Outlines: what the tree can tell about a large value without reading it.
//!
//! A few bytes of a transaction can name a key whose value has hundreds of kilobytes. Most
//! operations do not need that value: they ask whether the key exists, or remove it, or add a key
//! next to it. So the link to a large leaf carries the hash of its key and the outline of its value.

use super::node::Place;
use super::row;
use quorate_crypto::sparse::key_hash;
use quorate_types::Digest;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The length of a value, and the bytes at both of its ends. A short value is padded with zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The length of the value.
    pub length: usize,
    /// The first bytes of the value.
    pub head: [u8; 16],
    /// The last bytes of the value.
    pub tail: [u8; 8],
}

impl Outline {
    /// The outline of `value`.
    #[inline]
    pub fn of(value: &[u8]) -> Self {
        Self { length: value.len(), head: first_bytes(value), tail: last_bytes(value) }
    }
}

#[inline]
fn first_bytes<const N: usize>(value: &[u8]) -> [u8; N] {
    let padded = || std::array::from_fn(|at| value.get(at).copied().unwrap_or(0));
    value.first_chunk().copied().unwrap_or_else(padded)
}

#[inline]
fn last_bytes<const N: usize>(value: &[u8]) -> [u8; N] {
    value.last_chunk().copied().unwrap_or_else(|| first_bytes(value))
}

/// What a lookup finds without reading a large value.
#[derive(Clone, Debug)]
pub struct Glimpse {
    /// The outline of the value.
    pub outline: Outline,
    /// The value, if it was at hand.
    pub value: Option<Arc<[u8]>>,
}

impl Glimpse {
    /// The glimpse of a value that is at hand.
    #[inline]
    pub fn of(value: Arc<[u8]>) -> Self {
        Self { outline: Outline::of(&value), value: Some(value) }
    }
}

/// A new end for a value: the first `kept` bytes stay, and `bytes` replaces the rest.
#[derive(Clone, Copy, Debug)]
pub struct Tail {
    /// How many bytes of the value stay.
    pub kept: usize,
    /// The bytes that follow them.
    pub bytes: [u8; 8],
}

impl Tail {
    /// Returns `value` with this end.
    ///
    /// # Panics
    /// If `value` has fewer than `kept` bytes.
    #[inline]
    pub fn joined_to(&self, value: &[u8]) -> Vec<u8> {
        [&value[..self.kept], &self.bytes].concat()
    }
}

/// New ends for values, by key.
pub type Tails = BTreeMap<Vec<u8>, Tail>;

/// Describes a leaf that has a row of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LargeLeaf {
    pub(super) key_hash: Digest,
    pub(super) outline: Outline,
}

impl LargeLeaf {
    /// `None` unless `row` has exactly one leaf.
    pub(super) fn in_row(mut row: &[u8]) -> Option<Self> {
        let (key, value) = row::take_entry(&mut row)?;
        row.is_empty().then(|| Self { key_hash: key_hash(key), outline: Outline::of(value) })
    }
}

/// A page that holds one large leaf.
pub(super) struct LargePage {
    pub(super) place: Place,
    pub(super) leaf: LargeLeaf,
}
