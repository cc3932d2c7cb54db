//! Read-only access to application data as of one block.

use quorate_state::tree::{Leaf, Tree};
use quorate_types::operation::StoredValue;
use quorate_types::state::{KV_ENTRY, KV_EXPIRY, KV_LEASE, split_namespace};
use quorate_types::{Lease, LedgerTime, Seq, StateKey, TopicLeaf, limits, operation};
use std::io;
use std::sync::Arc;

/// The state after one block. A snapshot holds no lock, so execution continues while a reader waits
/// for the disk. A snapshot's methods return the same errors as the methods of [`Tree`].
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The height of the block.
    pub height: Seq,
    /// The time of the block.
    pub time: LedgerTime,
    /// All keys and values.
    pub tree: Tree,
}

/// The result of [`Snapshot::kv_page`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvPage {
    /// The keys with their values, in order.
    pub entries: Vec<(Vec<u8>, StoredValue)>,
    /// Whether more keys follow.
    pub more: bool,
}

/// The result of [`Snapshot::kv_scan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvScan {
    /// The keys with their values, in order.
    pub entries: Vec<(Vec<u8>, StoredValue)>,
    /// The key after which the next scan begins. `None` at the end of the list.
    pub next: Option<Vec<u8>>,
}

impl KvScan {
    /// How many keys one scan examines at most.
    pub const KEYS: usize = 2_048;
    /// A scan ends once it has read this many bytes of leaves.
    pub const BYTES: usize = 8 << 20;
}

impl Snapshot {
    /// The bytes of the leaf stored under `key`, if there is one.
    pub fn get(&self, key: &StateKey<'_>) -> io::Result<Option<Arc<[u8]>>> {
        self.tree.get(&key.to_bytes())
    }

    /// The value that the built-in application stores under `key`.
    pub fn kv_get(&self, key: &[u8]) -> io::Result<Option<StoredValue>> {
        Ok(self.get(&StateKey::Kv(key))?.and_then(|leaf| self.unexpired(&leaf)))
    }

    fn unexpired(&self, leaf: &[u8]) -> Option<StoredValue> {
        StoredValue::from_bytes(leaf).ok().filter(|stored| stored.holds_at(self.time))
    }

    /// Lists the built-in application's keys that begin with `prefix` and are greater than `after`.
    /// A page has at most `limit` keys, and never more than [`limits::MAX_LIST_ENTRIES`]. It also
    /// ends once its size reaches [`limits::MAX_PAGE_BYTES`]. The values are empty unless
    /// `with_values` is set.
    pub fn kv_page(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        with_values: bool,
    ) -> io::Result<KvPage> {
        let found = self.scan(prefix, after, limit, with_values, |_, _| false)?;
        Ok(KvPage { entries: found.entries, more: found.next.is_some() })
    }

    /// Like [`Snapshot::kv_page`], but within [`KvScan::KEYS`] and [`KvScan::BYTES`]. `limit` must
    /// not be zero. Expired keys count, so a page can be empty although more keys follow.
    /// Values count even if they are not wanted, because they must be read if their pages
    /// have no outlines (see `state/src/tree/outline.rs`).
    pub fn kv_scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        with_values: bool,
    ) -> io::Result<KvScan> {
        self.scan(prefix, after, limit, with_values, |keys, bytes| {
            keys == KvScan::KEYS || bytes >= KvScan::BYTES
        })
    }

    /// Like [`Snapshot::kv_scan`] with values, but ends once it has read `most_bytes` of them.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn short_kv_scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        most_bytes: usize,
    ) -> io::Result<KvScan> {
        self.scan(prefix, after, limit, true, |keys, bytes| keys == KvScan::KEYS || bytes >= most_bytes)
    }

    /// `is_enough` ends the scan early. It gets the numbers of keys and bytes read so far.
    fn scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        with_values: bool,
        is_enough: impl Fn(usize, usize) -> bool,
    ) -> io::Result<KvScan> {
        let (mut entries, mut bytes, mut read, mut last) = (Vec::new(), 0, 0, Vec::new());
        let kind = StateKey::Kv(&[]).to_bytes();
        let from = after.map(|after| [&kind, after, &[0]].concat()).unwrap_or_default();
        for (examined, full) in self.tree.keys(&[&kind, prefix].concat(), &from).enumerate() {
            if is_enough(examined, read) {
                return Ok(KvScan { entries, next: Some(last) });
            }
            let full = full?;
            let missing = || io::Error::new(io::ErrorKind::InvalidData, "a listed key has no value");
            let (key, found) = (full[kind.len()..].to_vec(), self.tree.glimpse(&full)?.ok_or_else(missing)?);
            read += found.outline.length;
            if let Some(mut stored) = crate::apps::kv::without_value(&found.outline, self.time) {
                if entries.len() == limit.min(limits::MAX_LIST_ENTRIES) || bytes >= limits::MAX_PAGE_BYTES {
                    return Ok(KvScan { entries, next: Some(last) });
                }
                if with_values {
                    let leaf = if found.value.is_some() { found.value } else { self.tree.get(&full)? };
                    stored = leaf.and_then(|leaf| self.unexpired(&leaf)).ok_or_else(missing)?;
                }
                bytes += key.len() + stored.value.len();
                entries.push((key.clone(), stored));
            }
            last = key;
        }
        Ok(KvScan { entries, next: None })
    }

    /// The length of the leaf at the state key `key`, which must exist, and the leaf unless it has expired. Without
    /// its value, a leaf is empty, except that a key of the built-in application keeps its revision and expiry.
    pub fn live_leaf(&self, key: &[u8], without_value: bool) -> io::Result<(usize, Option<Arc<[u8]>>)> {
        let missing = || io::Error::new(io::ErrorKind::InvalidData, "a listed key has no value");
        let found = self.tree.glimpse(key)?.ok_or_else(missing)?;
        let whole = || found.value.clone().map_or_else(|| self.tree.get(key)?.ok_or_else(missing), Ok);
        let wanted = || if without_value { Ok(Arc::default()) } else { whole() };
        let leaf = match split_namespace(key) {
            Some((operation::APP, [KV_ENTRY, ..])) => {
                match crate::apps::kv::without_value(&found.outline, self.time) {
                    Some(stored) if without_value => Some(stored.to_bytes().into()),
                    stored => stored.map(|_| whole()).transpose()?,
                }
            }
            Some((operation::APP, [KV_LEASE, ..])) => {
                let lease = Lease::from_bytes(&whole()?).ok().filter(|lease| lease.holds_at(self.time));
                lease.map(|_| wanted()).transpose()?
            }
            _ => Some(wanted()?),
        };
        Ok((found.outline.length, leaf))
    }

    /// For each record of an expiry: its key and the exact time, if the key is still to expire. A key may come twice.
    pub fn expiring(&self) -> impl Iterator<Item = io::Result<Option<(Vec<u8>, LedgerTime)>>> {
        let records = StateKey::Of(operation::APP, &[KV_EXPIRY]).to_bytes();
        self.tree.keys(&records, &[]).map(move |record| {
            let Some(key) = record?.get(records.len() + size_of::<u64>()..).map(<[u8]>::to_vec) else {
                return Ok(None);
            };
            let found = self.tree.glimpse(&StateKey::Kv(&key).to_bytes())?;
            let stored = found.and_then(|found| crate::apps::kv::without_value(&found.outline, self.time));
            Ok(stored.and_then(|stored| Some((key, stored.expires?))))
        })
    }

    /// Whether any key may ever have been due to expire after `time`. Each lifetime leaves a record that is due no
    /// sooner than the key. The ledger removes the records in order, and keeps the last removed one as its cursor.
    pub fn has_expiry_after(&self, time: LedgerTime) -> io::Result<bool> {
        let later = crate::apps::kv::expiry_key(time.plus_millis(1), &[]);
        let full = |key| StateKey::Of(operation::APP, key).to_bytes();
        let has_removed = self.tree.get(&full(&[KV_EXPIRY]))?.is_some_and(|last| *last >= *later);
        Ok(has_removed || self.tree.keys(&full(&[KV_EXPIRY]), &full(&later)).next().transpose()?.is_some())
    }

    /// Looks up the append-only log named `topic`. Returns `None` if the log has no entries.
    pub fn topic(&self, topic: &[u8]) -> io::Result<Option<TopicLeaf>> {
        Ok(self.get(&StateKey::Topic(topic))?.and_then(|leaf| TopicLeaf::from_bytes(&leaf).ok()))
    }

    /// The topics whose names begin with `prefix` and are greater than `after`, in order. Returns
    /// up to `limit` topics, but never more than [`limits::MAX_LIST_ENTRIES`].
    pub fn topics(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> io::Result<Vec<(Vec<u8>, TopicLeaf)>> {
        let topic = |(name, leaf): Leaf| Some((name, TopicLeaf::from_bytes(&leaf).ok()?));
        let leaves =
            self.list(&StateKey::Topic(&[]), prefix, after).take(limit.min(limits::MAX_LIST_ENTRIES));
        leaves.filter_map(|leaf| leaf.map(topic).transpose()).collect()
    }

    /// The leaves of one `kind` whose names begin with `prefix` and are greater than `after`.
    fn list(
        &self,
        kind: &StateKey<'_>,
        prefix: &[u8],
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = io::Result<Leaf>> + use<> {
        let kind = kind.to_bytes();
        // Appending a zero byte to `after` gives the smallest key that is greater than `after`.
        let from = after.map(|after| [&kind, after, &[0]].concat()).unwrap_or_default();
        let leaves = self.tree.leaves(&[&kind, prefix].concat(), &from);
        leaves.map(move |leaf| leaf.map(|(mut key, value)| (key.split_off(kind.len()), value)))
    }
}

#[cfg(test)]
mod tests;
