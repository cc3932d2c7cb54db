//! Reads the entries of one topic backwards, as far as their authors can be proven.

use super::{PastWrite, WriteKind, predecessor};
use crate::client::Client;
use crate::error::ClientError;
use crate::read::{Authored, Authors, Guarantee, Lack, Level, Pages};
use quorate_api::v1;
use quorate_proof::changes::{By, Event, Row};
use quorate_types::{StateKey, TopicLeaf};
use std::collections::VecDeque;

/// How many entries the client asks for at once.
const PAGE: u64 = 64;

/// The entries of one topic, newest first. [`crate::Topic::history`] creates this value.
#[derive(Debug)]
pub struct TopicHistory {
    client: Client,
    topic: Vec<u8>,
    authors: Authors,
    /// Whether to ask the members first. This ends once they have failed, since each failure takes time.
    asks_members: bool,
    /// The block whose state has the topic's length.
    height: u64,
    /// The next page holds the entries just below this index; `None` until the first call of
    /// [`TopicHistory::next`].
    end: Option<u64>,
    before: u64,
    page: u64,
    found: VecDeque<PastWrite>,
    is_over: bool,
    stale_at: Option<u64>,
    predecessor: Option<v1::Predecessor>,
}

impl TopicHistory {
    pub(crate) fn new(client: Client, topic: Vec<u8>) -> Self {
        let found = VecDeque::new();
        Self {
            authors: Authors::new(client.pool.clone(), topic.clone()),
            client,
            topic,
            asks_members: true,
            height: 0,
            end: None,
            before: u64::MAX,
            page: PAGE,
            found,
            is_over: false,
            stale_at: None,
            predecessor: None,
        }
    }

    /// Leaves out the entry at index `entry` and all later ones. To continue where you stopped
    /// reading, pass the index of the oldest entry that you have received.
    #[must_use]
    pub fn before(mut self, entry: u64) -> Self {
        self.before = entry;
        self
    }

    /// Reads the next older entry; `None` if there is none. It is safe to retry after an error.
    ///
    /// # Errors
    /// If no gateway can be reached, none sends a valid answer, or a block is still
    /// [on its way](ClientError::is_on_its_way). Also if fewer than f + 1 gateways confirm that older blocks are gone.
    pub async fn next(&mut self) -> Result<Option<PastWrite>, ClientError> {
        loop {
            if let Some(write) = self.found.pop_front() {
                return Ok(Some(write));
            }
            let end = match self.end {
                Some(end) => end,
                None => self.begin().await?,
            };
            if end == 0 || self.is_over {
                return Ok(None);
            }
            let begin = end.saturating_sub(self.page);
            let (is_inherited, error) = match self.entries(begin, end).await {
                Ok(found) => {
                    self.found.extend(found.into_iter().rev());
                    self.end = Some(begin);
                    continue;
                }
                Err(Lack::Doubtful(error)) if self.page == 1 => return Err(error),
                Err(lack) => (matches!(lack, Lack::NoProof { .. }), lack.into_error()),
            };
            match error {
                // No reachable gateway has the blocks of the page's oldest entries, but they may have
                // the rest. Retry with the newer half of the page.
                ClientError::NotFound(_) | ClientError::Pruned(_) if self.page > 1 => {
                    self.page = self.page.min(end) / 2
                }
                ClientError::NotFound(_) | ClientError::Pruned(_) => {
                    if is_inherited {
                        self.predecessor = predecessor::agreed(&self.client.pool).await;
                    }
                    self.is_over = true;
                }
                error => return Err(error),
            }
            self.page = self.page.max(1);
        }
    }

    /// The index of the last entry that [`TopicHistory::next`] returned. If this index is above 0
    /// when the history ends, no reachable gateway has the older entries. A gateway lacks them if
    /// it has pruned their blocks or joined the ledger later. See also [`TopicHistory::predecessor`].
    pub fn complete_from(&self) -> u64 {
        let unread = self.found.front().and_then(|next| next.entry).map(|next| next + 1);
        unread.or(self.end).unwrap_or(u64::MAX)
    }

    /// `Some(height)` if the history may lack its newest entries, because no quorum answered when it
    /// began. It then begins at this block, which one gateway chose. Call [`TopicHistory::next`] first.
    pub fn stale_at(&self) -> Option<u64> {
        self.stale_at
    }

    /// The ledger from which this one was reopened, if the history has ended at the opening. The
    /// older entries' senders can be proven only by that ledger's archive. Nothing proves the answer, but
    /// f + 1 gateways have given it.
    pub fn predecessor(&self) -> Option<&v1::Predecessor> {
        self.predecessor.as_ref()
    }

    async fn begin(&mut self) -> Result<u64, ClientError> {
        let read = self.client.read_newest(StateKey::Topic(&self.topic)).await?;
        self.stale_at = (read.guarantee != Guarantee::Current).then_some(read.state.header.height.get());
        self.height = read.state.header.height.get();
        let leaf = read.state.leaves.first().and_then(|leaf| leaf.value.as_deref());
        let length = leaf.and_then(|leaf| TopicLeaf::from_bytes(leaf).ok()).map_or(0, |leaf| leaf.length);
        let end = length.min(self.before);
        self.end = Some(end);
        Ok(end)
    }

    /// The entries with the indexes `begin..end`. Receipts prove them if too few members can sign them.
    async fn entries(&mut self, begin: u64, end: u64) -> Result<Vec<PastWrite>, Lack> {
        let mut found = Vec::new();
        while begin + (found.len() as u64) < end {
            let indexes = begin + found.len() as u64..end;
            if self.asks_members
                && let Ok(signed) = self.signed(indexes.clone(), false).await
            {
                found.extend(signed);
                continue;
            }
            let step = self.authors.step(indexes.clone());
            let proven = self.client.in_time(async { Ok(step.await) }).await?;
            self.asks_members = matches!(&proven, Err(Lack::NoProof { why: ClientError::MayNotRead(_), .. }));
            match self.asks_members {
                true => found.extend(self.signed(indexes, true).await?),
                false => found.extend(proven?.into_iter().map(past_write)),
            }
        }
        Ok(found)
    }

    /// The first of the entries at `indexes`: at least one.
    async fn signed(&self, indexes: std::ops::Range<u64>, retries: bool) -> Result<Vec<PastWrite>, Lack> {
        let asked = (&self.topic[..], indexes.start, u32::try_from(indexes.count()).unwrap_or(u32::MAX));
        let mut pages = Pages::of_entries(&self.client, asked, Level::Since(self.height));
        pages.retries = retries;
        let write = |Row { height, time, by, event, .. }: Row| {
            let (By { index, id, sender }, Event::Appended { index: place, entry }) = (by?, event) else {
                return None;
            };
            let (kind, value, index, entry) = (WriteKind::Append, Some(entry), Some(index), Some(place));
            Some(PastWrite { kind, value, height, index, time, sender, id, entry, created: false })
        };
        let writes = Vec::from_iter(pages.rows().await?.0.into_iter().map_while(write));
        if writes.first().is_none_or(|first| first.time.0 == 0) {
            let why = ClientError::NotFound("the entry is from before a reopening".into());
            return Err(Lack::NoProof { until: asked.1 + 1, why });
        }
        Ok(writes)
    }
}

fn past_write(Authored { entry, sender, position, time }: Authored) -> PastWrite {
    PastWrite {
        kind: WriteKind::Append,
        value: Some(entry.entry),
        height: entry.height,
        index: Some(position),
        time,
        sender,
        id: entry.id,
        entry: Some(entry.index),
        created: false,
    }
}
