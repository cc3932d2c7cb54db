//! Reads a topic of any size, and proves each entry.
//!
//! By default, f + 1 members sign the entries with their authors. Receipts prove them if too few members can, as
//! when only one keeps the old blocks. The topic's hash serves a caller that accepts unproven authors.

use super::authors::Authors;
use super::outline::Outline;
use super::pages::{Level, Pages};
use super::proven::{Freshness, Guarantee, read_keys};
use super::scan::LIMIT;
use super::sources::Lack;
use super::topic::TopicEntry;
use crate::client::Client;
use crate::error::ClientError;
use futures_util::future::BoxFuture;
use quorate_types::{StateKey, TopicLeaf};

/// The running hash is cheaper for each entry than a receipt, but it needs unwanted entries too. A read
/// prefers it only if it needs at most this many times the wanted ones.
const HASHED_PER_WANTED: u64 = 4;

/// Which entries a caller wants, and what must be proven of them.
#[derive(Debug)]
pub(crate) struct Wanted {
    pub(crate) topic: Vec<u8>,
    /// The leaf at which the running hash begins.
    pub(crate) since: TopicLeaf,
    /// The index of the next entry: at least the length of `since`.
    pub(crate) from: u64,
    /// The index after the last wanted entry.
    pub(crate) end: u64,
    /// Whether to prove authors, where that is possible.
    pub(crate) authors: bool,
}

/// The proven entries of a topic as of one block, page by page. [`crate::Topic::proven_pages`]
/// returns them. See [`TopicEntry::unproven`] for authors that cannot be proven.
#[derive(Debug)]
pub struct ProvenEntries {
    client: Client,
    wanted: Wanted,
    /// Whether each entry must have a proven author.
    needs_authors: bool,
    /// Whether to ask the members first. This ends once they have failed, since each failure takes time.
    asks_members: bool,
    height: u64,
    leaf: TopicLeaf,
    authors: Authors,
    /// The entries below this index get no proof of their authors.
    authors_from: u64,
    outline: Option<Outline>,
    /// The first page, until the caller takes it.
    first: Option<Vec<TopicEntry>>,
}

impl ProvenEntries {
    /// Reads the topic's length in a state at `height` or later, and the first page.
    pub(crate) async fn new(
        client: &Client,
        mut wanted: Wanted,
        (guarantee, height): (Guarantee, u64),
    ) -> Result<Self, ClientError> {
        let key = StateKey::Topic(&wanted.topic).to_bytes();
        let read = read_keys(&client.pool, vec![key], Freshness { height, max_age: None }).await?;
        let height = read.state.header.height.get();
        let leaf = read.leaf(0).and_then(|leaf| TopicLeaf::from_bytes(leaf).ok()).unwrap_or(TopicLeaf::EMPTY);
        let Some(hashed) = leaf.length.checked_sub(wanted.since.length) else {
            return Err(ClientError::TooOld(
                format!(
                    "the topic has {} entries as of block {height}, but the earlier leaf counts {}",
                    leaf.length, wanted.since.length
                )
                .into(),
            ));
        };
        // With no entries to hash, nothing else would compare the leaves.
        if hashed == 0 && leaf != wanted.since {
            let why = "its certified state shows that the earlier leaf is not one of this topic".to_owned();
            return Err(ClientError::bad_answer(read.endpoint, why));
        }
        wanted.end = wanted.end.min(leaf.length);
        let are_few = wanted.end.saturating_sub(wanted.from).saturating_mul(HASHED_PER_WANTED) < hashed;
        let by_receipts = wanted.authors || are_few;
        let has_skipped = wanted.from > wanted.since.length;
        let needs_authors = wanted.authors && guarantee == Guarantee::Current;
        let mut entries = Self {
            client: client.clone(),
            needs_authors,
            asks_members: needs_authors,
            height,
            leaf,
            authors: Authors::new(client.pool.clone(), wanted.topic.clone()),
            authors_from: if by_receipts { 0 } else { u64::MAX },
            outline: None,
            first: None,
            wanted,
        };
        entries.first = match entries.next().await {
            // The running hash needs the pruned entries too, but receipts do not.
            Err(error) if error.is_pruned() && !by_receipts && has_skipped => {
                entries.authors_from = 0;
                entries.next().await?
            }
            first => first?,
        };
        Ok(entries)
    }

    /// The block whose state proves the topic's length.
    pub fn height(&self) -> u64 {
        self.height
    }

    /// How many entries the topic has after that block.
    pub fn topic_length(&self) -> u64 {
        self.leaf.length
    }

    /// The topic's length and hash after that block. Once you have read to the end, a later read can
    /// go on from there with [`crate::Topic::since`].
    pub fn leaf(&self) -> TopicLeaf {
        self.leaf
    }

    /// Reads the next entries; `None` after the last. It is safe to retry after an error.
    ///
    /// # Errors
    /// If no gateway sends the right entries.
    pub async fn next(&mut self) -> Result<Option<Vec<TopicEntry>>, ClientError> {
        if self.first.is_some() || self.wanted.from >= self.wanted.end {
            return Ok(self.first.take());
        }
        let page = self.page().await?;
        self.wanted.from += page.len() as u64;
        Ok(Some(page))
    }

    fn page(&mut self) -> BoxFuture<'_, Result<Vec<TopicEntry>, ClientError>> {
        Box::pin(async move {
            let mut lie = None;
            if self.asks_members {
                match self.signed_page(false).await {
                    Ok(page) => return Ok(page),
                    Err(error @ ClientError::BadAnswer { .. }) => lie = Some(error),
                    Err(_) => {}
                }
                self.asks_members = false;
            }
            let (pool, topic, from) = (&*self.client.pool, &self.wanted.topic[..], self.wanted.from);
            if from >= self.authors_from {
                match self.authors.step(from..self.wanted.end).await {
                    Ok(found) => return Ok(found.into_iter().map(|one| one.entry).collect()),
                    Err(Lack::NoProof { .. }) if self.needs_authors => {
                        self.asks_members = true;
                        return self.signed_page(true).await;
                    }
                    Err(Lack::NoProof { until, .. }) => self.authors_from = until,
                    Err(lack) => return Err(lie.unwrap_or_else(|| lack.into_error())),
                }
            }
            let end = self.authors_from.min(self.wanted.end);
            let outline = match &mut self.outline {
                Some(outline) => outline,
                none => none.insert(Outline::read(pool, topic, self.wanted.since, self.leaf).await?),
            };
            let mut entries = outline.page(pool, topic, from).await?;
            entries.retain(|entry| (from..end).contains(&entry.index));
            Ok(entries)
        })
    }

    async fn signed_page(&self, retries: bool) -> Result<Vec<TopicEntry>, ClientError> {
        let Wanted { topic, from, end, .. } = &self.wanted;
        let limit = u32::try_from(end - from).map_or(LIMIT, |left| left.min(LIMIT));
        let mut pages = Pages::of_entries(&self.client, (topic, *from, limit), Level::Since(self.height));
        pages.retries = retries;
        let (entries, _) = pages.entries().await?;
        let gateway = pages.source().map_or("", |(gateway, _)| gateway);
        // Otherwise a faulty primary of a pair could keep the caller's loop going.
        if entries.is_empty() {
            Err(ClientError::bad_answer(gateway, "it sends no entry"))
        } else {
            Ok(entries)
        }
    }
}
