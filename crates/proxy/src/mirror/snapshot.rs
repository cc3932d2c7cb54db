//! One state of `coord`, which later changes leave untouched.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use quorate_ledger::coord::View;
use quorate_types::coord::{
    ENTRY, Entry, Head, LEASE, LeaseId, LeaseRecord, Revision, attached_key, entry_key, lease_key,
};
use quorate_types::roles::KeyRange;
use rpds::RedBlackTreeMapSync;

pub(super) type Leaves = RedBlackTreeMapSync<Bytes, Arc<[u8]>>;

/// A user's key with what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The key.
    pub key: Bytes,
    /// The revision that created the key.
    pub created: Revision,
    /// The revision that last wrote it.
    pub modified: Revision,
    /// How often it was written since its creation.
    pub version: i64,
    /// Its lease, or 0.
    pub lease: LeaseId,
    /// The value.
    pub value: Bytes,
}

impl Item {
    /// Reads the leaf of an entry without copying its key or value.
    fn from_leaf((key, leaf): (&Bytes, &Arc<[u8]>)) -> Option<Self> {
        let Entry { created, modified, version, lease, value } = Entry::from_bytes(leaf).ok()?;
        let value = Bytes::from_owner(Arc::clone(leaf)).slice(leaf.len() - value.len()..);
        Some(Self { key: key.slice(1..), created, modified, version, lease, value })
    }
}

/// One state of `coord`. It is cheap to clone, and holds no lock.
#[derive(Clone)]
pub struct Snapshot {
    pub(super) head: Head,
    pub(super) entries: Leaves,
    /// The leases, their pieces and their lists of keys. They have their own map, which the history does not
    /// keep, so that renewals add nothing to it.
    pub(super) leases: Leaves,
}

impl Snapshot {
    pub(super) fn empty() -> Self {
        Self { head: Head::EMPTY, entries: Leaves::new_sync(), leases: Leaves::new_sync() }
    }

    /// The summary of the state.
    pub fn head(&self) -> Head {
        self.head
    }

    /// The revision of the state.
    pub fn revision(&self) -> Revision {
        self.head.revision
    }

    /// What `key` holds, if it exists.
    pub fn item(&self, key: &[u8]) -> Option<Item> {
        self.entries.get_key_value(entry_key(key).as_slice()).and_then(Item::from_leaf)
    }

    /// The keys in `range`, in ascending order.
    pub fn range<'a>(&'a self, range: &KeyRange) -> impl Iterator<Item = Item> + use<'a> {
        within(&self.entries, range.behind(ENTRY)).filter_map(Item::from_leaf)
    }

    /// The lease `id`, if it exists.
    pub fn lease(&self, id: LeaseId) -> Option<LeaseRecord> {
        LeaseRecord::from_bytes(self.leases.get(lease_key(id).as_slice())?).ok()
    }

    /// All leases, in the order of their ids as unsigned numbers.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, LeaseRecord)> {
        within(&self.leases, KeyRange::prefix(&[LEASE])).filter_map(|(key, leaf)| {
            Some((LeaseId::from_be_bytes(*key.last_chunk()?), LeaseRecord::from_bytes(leaf).ok()?))
        })
    }

    /// The keys of the lease `id`, in ascending order.
    pub fn lease_keys(&self, id: LeaseId) -> impl Iterator<Item = Bytes> {
        let prefix = attached_key(id, &[]);
        within(&self.leases, KeyRange::prefix(&prefix)).map(move |(key, _)| key.slice(prefix.len()..))
    }

    /// Writes or deletes a leaf other than the head.
    pub(super) fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        let leaves = if key.first() == Some(&ENTRY) { &mut self.entries } else { &mut self.leases };
        match value {
            Some(value) => leaves.insert_mut(key.into(), value.into()),
            None => _ = leaves.remove_mut(key.as_slice()),
        }
    }
}

fn within(leaves: &Leaves, KeyRange { from, to }: KeyRange) -> impl Iterator<Item = (&Bytes, &Arc<[u8]>)> {
    let from = Bytes::from(from);
    // The map panics if a range ends before it starts.
    let to = to.map_or(Bound::Unbounded, |to| Bound::Excluded(Bytes::from(to).max(from.clone())));
    leaves.range::<Bytes, _>((Bound::Included(from), to))
}

impl View for Snapshot {
    fn get(&self, leaf: &[u8]) -> Option<Arc<[u8]>> {
        let leaves = if leaf.first() == Some(&ENTRY) { &self.entries } else { &self.leases };
        leaves.get(leaf).cloned()
    }

    fn next_key(&self, from: &[u8]) -> Option<Vec<u8>> {
        let bounds = (Bound::Included(from), Bound::Unbounded);
        let mut keys = self.entries.range::<[u8], _>(bounds).chain(self.leases.range::<[u8], _>(bounds));
        keys.next().map(|(key, _)| key.to_vec())
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Snapshot").field("head", &self.head).finish_non_exhaustive()
    }
}
