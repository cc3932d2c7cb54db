//! The payloads for `members` that store the parts of modules, and remove unused ones (W1).

use crate::Digest;

/// The first byte of an upload, among the payloads for `members`.
const UPLOAD: u8 = 8;
/// The first byte of a [`Pruning`].
const PRUNE: u8 = 9;

/// The payload for `members` that stores `part` under its SHA-256 (W1).
pub fn upload_payload(part: &[u8]) -> Vec<u8> {
    [&[UPLOAD], part].concat()
}

/// The part that a payload for `members` uploads, if it is an upload.
pub fn part_in(payload: &[u8]) -> Option<&[u8]> {
    payload.strip_prefix(&[UPLOAD])
}

/// An operator's request to remove parts that no contract and no waiting proposal names. The ledger examines
/// a limited number of parts, in the order of their hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pruning {
    /// The lowest hash to examine.
    pub from: Digest,
}

impl Pruning {
    /// Encodes the payload.
    pub fn to_payload(self) -> Vec<u8> {
        [&[PRUNE], &self.from.0[..]].concat()
    }

    /// Decodes a payload for `members`, if it is a pruning.
    pub fn from_payload(payload: &[u8]) -> Option<Self> {
        Some(Self { from: Digest(payload.strip_prefix(&[PRUNE])?.try_into().ok()?) })
    }
}

/// The output of a committed [`Pruning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pruned {
    /// How many parts it has removed.
    pub parts: u32,
    /// The request that continues it. `None` if it has examined the last part.
    pub next: Option<Pruning>,
}

impl Pruned {
    /// Encodes the output.
    pub fn to_bytes(self) -> Vec<u8> {
        self.parts
            .to_be_bytes()
            .into_iter()
            .chain(self.next.into_iter().flat_map(|next| next.from.0))
            .collect()
    }

    /// Decodes an output. `None` if it is malformed.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (parts, rest) = bytes.split_first_chunk()?;
        let next = if rest.is_empty() { None } else { Some(Pruning { from: Digest(rest.try_into().ok()?) }) };
        Some(Self { parts: u32::from_be_bytes(*parts), next })
    }
}
