//! Proves the bytes of a topic's entries, but not their authors, by the topic's running hash.
//!
//! The certified state has one hash over all entries, so no entry is proven until the last one has
//! been read. The client therefore reads the topic twice. The first time, it keeps only the hash
//! after each page. The second time, these hashes prove the pages one by one.
//!
//! The first pass may begin at any earlier leaf of the topic. That leaf needs no trust: only the true
//! one, with the true entries, leads to the certified hash.

use super::scan::is_full;
use super::sources::{Lack, Progress, forged, from_any};
use super::topic::{TopicEntry, listed};
use crate::error::ClientError;
use crate::gateways::{Gateway, Pool};
use quorate_crypto::sha256;
use quorate_types::TopicLeaf;

const MISMATCH: &str = "its entries do not match the certified state";
const MISMATCH_SINCE: &str =
    "its entries do not match the certified state, or the earlier leaf is not one of this topic";

/// The proven hashes between the pages of a topic.
#[derive(Debug)]
pub(super) struct Outline {
    pages: Vec<Page>,
    /// The gateway that has delivered last.
    source: String,
}

/// The topic's leaf before and after a run of entries, and the size of these entries.
#[derive(Clone, Copy, Debug)]
struct Page {
    before: TopicLeaf,
    after: TopicLeaf,
    bytes: usize,
}

impl Outline {
    /// Reads all entries between the leaf `since` and the proven `leaf`.
    pub(super) async fn read(
        pool: &Pool,
        topic: &[u8],
        since: TopicLeaf,
        leaf: TopicLeaf,
    ) -> Result<Self, ClientError> {
        let (gateways, progress) = (pool.gateways(), Progress::default());
        let read = |gateway| Self::read_at(gateway, topic, since, leaf, &progress);
        from_any(pool, pool.in_order(&gateways), &progress, read).await.map_err(Lack::into_error)
    }

    async fn read_at(
        gateway: &Gateway,
        topic: &[u8],
        since: TopicLeaf,
        leaf: TopicLeaf,
        progress: &Progress,
    ) -> Result<Self, Lack> {
        let (mut pages, mut before) = (Vec::new(), since);
        while before.length < leaf.length {
            let (mut page, mut count) = (Page { before, after: before, bytes: 0 }, 0);
            while page.after.length < leaf.length && !is_full(count, page.bytes) {
                let entries = listed(gateway, topic, page.after.length..leaf.length).await?;
                page.after = entries.iter().fold(page.after, leaf_after);
                (page.bytes, count) = (page.bytes + size(&entries), count + entries.len());
            }
            progress.note();
            pages.push(page);
            before = page.after;
        }
        if before != leaf {
            let why = if since == TopicLeaf::EMPTY { MISMATCH } else { MISMATCH_SINCE };
            return Err(forged(gateway, why).into());
        }
        Ok(Self { pages, source: gateway.url.clone() })
    }

    /// Reads the page that has the entry at `index`.
    pub(super) async fn page(
        &mut self,
        pool: &Pool,
        topic: &[u8],
        index: u64,
    ) -> Result<Vec<TopicEntry>, ClientError> {
        let page = self.pages[self.pages.partition_point(|page| page.after.length <= index)];
        let gateways = pool.gateways();
        let mut order = Vec::from_iter(pool.in_order(&gateways));
        order.sort_by_key(|gateway| gateway.url != self.source);
        let read = from_any(pool, order, &Progress::default(), |gateway| page.read_at(gateway, topic)).await;
        let (source, entries) = read.map_err(Lack::into_error)?;
        self.source = source;
        Ok(entries)
    }
}

impl Page {
    async fn read_at(self, gateway: &Gateway, topic: &[u8]) -> Result<(String, Vec<TopicEntry>), Lack> {
        let (mut entries, mut leaf) = (Vec::new(), self.before);
        while leaf.length < self.after.length && size(&entries) <= self.bytes {
            let more = listed(gateway, topic, leaf.length..self.after.length).await?;
            leaf = more.iter().fold(leaf, leaf_after);
            entries.extend(more);
        }
        if leaf != self.after {
            return Err(forged(gateway, MISMATCH).into());
        }
        Ok((gateway.url.clone(), entries))
    }
}

/// The leaf of a topic after `entry` is appended.
fn leaf_after(before: TopicLeaf, entry: &TopicEntry) -> TopicLeaf {
    TopicLeaf { length: before.length + 1, running_hash: sha256(&before.entry_bytes(&sha256(&entry.entry))) }
}

fn size(entries: &[TopicEntry]) -> usize {
    entries.iter().map(|entry| entry.entry.len()).sum()
}
