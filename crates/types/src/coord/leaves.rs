//! What `coord` stores. The keys here lack the application's namespace.

use super::bundle::{read_bytes, read_range, read_signed, write_range};
use super::{LeaseId, Revision};
use crate::layout::{LayoutError, Reader, Writer};
use crate::roles::KeyRange;

/// The key of the [`Head`].
pub const HEAD_KEY: &[u8] = &[0];
/// The first byte of the key of an [`Entry`]. The user's key follows.
pub const ENTRY: u8 = 1;
/// The first byte of the key of a [`LeaseRecord`]. The id follows.
pub const LEASE: u8 = 2;
/// The first byte of the empty leaf that lists a key under its lease. Id and key follow.
pub const ATTACHED: u8 = 3;
/// The first byte of the key of a staged piece. The lease's id and the piece's SHA-256 follow.
pub const PIECE: u8 = 4;
/// The first byte of the key of a part of a long entry. The part's number and the user's key follow.
///
/// A leaf must fit into a message, so the state splits an entry that exceeds `max-tx-bytes`. The
/// entry's own leaf then holds its length. Requests, the head and mirrors know only whole entries.
pub const PART: u8 = 5;
/// The length of each part but the last.
pub const PART_BYTES: usize = 64 << 10;

/// A read has named something that no leaf of `coord` begins with. It probably means a key of etcd, so the answer
/// "absent" would be false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotALeaf;

impl std::fmt::Display for NotALeaf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("coord stores its keys under other names: read them at the proxy's etcd port, or with quorate sql query")
    }
}

impl std::error::Error for NotALeaf {}

/// Checks a key or a prefix that a read names for `app`. The application of the genesis may be another `coord`.
///
/// # Errors
/// If `app` is the built-in `coord`, and none of its leaves can begin with `name`.
pub fn check_leaf(genesis_app: &str, app: &str, name: &[u8]) -> Result<(), NotALeaf> {
    let is_foreign = app == super::APP && app != genesis_app && name.first().is_some_and(|kind| *kind > PART);
    if is_foreign { Err(NotALeaf) } else { Ok(()) }
}

/// The key of the leaf that holds the user's `key`.
pub fn entry_key(key: &[u8]) -> Vec<u8> {
    [&[ENTRY], key].concat()
}

/// The key of the leaf that holds the lease `id`.
pub fn lease_key(id: LeaseId) -> Vec<u8> {
    [&[LEASE][..], &id.to_be_bytes()].concat()
}

/// The key of the leaf that lists `key` under the lease `id`. With an empty `key`, the prefix of
/// all such leaves.
pub fn attached_key(id: LeaseId, key: &[u8]) -> Vec<u8> {
    [&[ATTACHED][..], &id.to_be_bytes(), key].concat()
}

/// The key of the leaf that holds a piece of the lease `id`. With an empty `hash`, the prefix of all
/// such leaves.
pub fn piece_key(id: LeaseId, hash: &[u8]) -> Vec<u8> {
    [&[PIECE][..], &id.to_be_bytes(), hash].concat()
}

/// The length of the whole entry, if the leaf of an entry holds only that. No entry is as short.
pub fn split_length(leaf: &[u8]) -> Option<usize> {
    usize::try_from(u64::from_be_bytes(leaf.try_into().ok()?)).ok()
}

/// The keys of the parts of the user's `key`, whose whole entry has `length` bytes.
pub fn part_keys(key: &[u8], length: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..=u8::MAX).take(length.div_ceil(PART_BYTES)).map(move |number| [&[PART, number], key].concat())
}

/// The summary of all leaves. Until the first request takes effect, the state lacks this leaf, and
/// the head is [`Head::EMPTY`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The newest revision.
    pub revision: Revision,
    /// The oldest revision that clients may read, or -1 before the first compaction.
    pub compacted: Revision,
    /// The serial of the latest grant or renewal.
    pub serial: u64,
    /// The keys and values of all other leaves, and [`Head::LEAF_BYTES`] more for each.
    pub bytes: u64,
    /// A running hash of all changes. A mirror with the same hash has made the same changes.
    pub hash: [u8; 32],
}

impl Head {
    /// The head before the first request.
    pub const EMPTY: Self = Self { revision: 1, compacted: -1, serial: 0, bytes: 0, hash: [0; 32] };

    /// What a leaf adds to [`Head::bytes`] beyond its key and value.
    pub const LEAF_BYTES: u64 = 256;

    /// The value of the leaf.
    pub fn to_bytes(&self) -> Vec<u8> {
        let writer = &mut Writer::untagged();
        writer.u64(self.revision.cast_unsigned()).u64(self.compacted.cast_unsigned());
        writer.u64(self.serial).u64(self.bytes).fixed(&self.hash).finish()
    }

    /// Reads the value of the leaf.
    ///
    /// # Errors
    /// If `bytes` are no head.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let head = Self::read(&mut reader)?;
        reader.end().map(|()| head)
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        Ok(Self {
            revision: read_signed(reader)?,
            compacted: read_signed(reader)?,
            serial: reader.u64()?,
            bytes: reader.u64()?,
            hash: reader.array()?,
        })
    }
}

/// What a user's key holds. The default stands for an absent key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The revision that created the key.
    pub created: Revision,
    /// The revision that last wrote it.
    pub modified: Revision,
    /// How often it was written since its creation.
    pub version: i64,
    /// Its lease, or 0.
    pub lease: LeaseId,
    /// The user's value.
    pub value: &'a [u8],
}

impl<'a> Entry<'a> {
    /// The value of the leaf.
    pub fn to_bytes(&self) -> Vec<u8> {
        let numbers = [self.created, self.modified, self.version, self.lease].map(i64::to_be_bytes);
        [numbers.as_flattened(), self.value].concat()
    }

    /// Reads the value of the leaf.
    ///
    /// # Errors
    /// If `bytes` are too short.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, LayoutError> {
        let (numbers, value) = bytes.split_at_checked(32).ok_or(LayoutError::Short)?;
        let reader = &mut Reader::new(numbers);
        Ok(Self {
            created: read_signed(reader)?,
            modified: read_signed(reader)?,
            version: read_signed(reader)?,
            lease: read_signed(reader)?,
            value,
        })
    }
}

/// What the end of a lease does to its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// Deletes them.
    Delete,
    /// Writes them again without a lease.
    Detach,
}

impl Ending {
    pub(super) const fn code(self) -> u8 {
        match self {
            Self::Delete => 0,
            Self::Detach => 1,
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        match reader.u8()? {
            0 => Ok(Self::Delete),
            1 => Ok(Self::Detach),
            _ => Err(LayoutError::Invalid("ending of a lease")),
        }
    }
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// How long it lasts without a renewal, in seconds.
    pub ttl_s: i64,
    /// The serial of its grant or latest renewal.
    pub serial: u64,
    /// The units of work that its keys and pieces weigh together.
    pub weight: u64,
    /// The range in which its keys lie.
    pub scope: KeyRange,
    /// What its end does to its keys.
    pub ending: Ending,
    /// The note from its grant.
    pub note: Vec<u8>,
}

impl LeaseRecord {
    /// The value of the leaf.
    pub fn to_bytes(&self) -> Vec<u8> {
        let writer = &mut Writer::untagged();
        writer.u64(self.ttl_s.cast_unsigned()).u64(self.serial).u64(self.weight);
        write_range(writer, &self.scope).u8(self.ending.code()).long(&self.note).finish()
    }

    /// Reads the value of the leaf.
    ///
    /// # Errors
    /// If `bytes` are no lease.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let lease = Self {
            ttl_s: read_signed(&mut reader)?,
            serial: reader.u64()?,
            weight: reader.u64()?,
            scope: read_range(&mut reader)?,
            ending: Ending::read(&mut reader)?,
            note: read_bytes(&mut reader)?,
        };
        reader.end().map(|()| lease)
    }
}
