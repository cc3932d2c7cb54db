//! Keys that are quick to compare. A write can search the changes of its block dozens of times, and
//! comparing bytes on the heap would take most of that time.

use std::ops::Deref;

/// A key of the state. Keys sort like their bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The first 16 bytes, padded with zeros. They decide most comparisons.
    head: (u64, u64),
    bytes: Vec<u8>,
}

impl Key {
    /// The least key that is greater than this one.
    pub(super) fn successor(&self) -> Self {
        Self { head: self.head, bytes: [&self.bytes[..], &[0]].concat() }
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

impl From<Vec<u8>> for Key {
    fn from(bytes: Vec<u8>) -> Self {
        let (mut head, length) = ([[0; 8]; 2], bytes.len().min(16));
        head.as_flattened_mut()[..length].copy_from_slice(&bytes[..length]);
        Self { head: head.map(u64::from_be_bytes).into(), bytes }
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}
