//! Reads a list page by page, from one state if a gateway can hold it.

use super::linearizable::try_read_index;
use super::proven::{LocalRead, OTHER_REQUEST};
use super::scan::{ask_local, ask_page};
use crate::error::ClientError;
use crate::gateways::{Api, Limit, Pool, READ_TIMEOUT, wall_ms};
use quorate_api::v1::ReadLocalResponse;
use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::{KvScan, Query};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::{Response, Status};

/// How long a list waits for a quorum to say which block is the newest, and then for a gateway to
/// reach that block. After this time, the list does without.
const CURRENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before the client asks again, if all gateways were behind.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The blocks from whose states a list was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListHeights {
    /// The lowest height.
    pub first: u64,
    /// The highest height.
    pub last: u64,
}

impl ListHeights {
    /// Whether the whole list is the state after one block. If not, each entry existed at some
    /// block from `first` to `last`, but the list as a whole may never have.
    pub fn is_snapshot(&self) -> bool {
        self.first == self.last
    }

    /// The heights of a list that is the state after the block at `height`.
    pub fn at(height: u64) -> Self {
        Self { first: height, last: height }
    }

    /// The range that covers both `self` and `other`.
    pub(crate) fn with(self, other: Option<Self>) -> Self {
        other.map_or(self, |other| Self {
            first: self.first.min(other.first),
            last: self.last.max(other.last),
        })
    }
}

/// Reads the pages of one list, so that the caller needs memory for only one of them.
/// [`crate::Client::pager`] makes one. The pages have no proof.
///
/// The gateway that sends the first page holds its state for the others. If it fails or cannot hold
/// the state, the list goes on in a newer one, and [`Pager::heights`] shows that.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
/// use quorate_client::v1::read_local_request::{KvScan, Query};
/// let (mut pager, mut scan) = (client.pager().await, KvScan::default());
/// loop {
///     let page = pager.page(Query::KvScan(scan.clone())).await?.answer;
///     println!("{} keys", page.entries.len());
///     if page.more != Some(true) {
///         break;
///     }
///     scan.after = Some(page.next);
/// }
/// println!("one moment: {}", pager.heights().is_snapshot());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Pager {
    pool: Arc<Pool>,
    /// The read index (X1), if the first page satisfies it.
    current: Option<u64>,
    /// The gateway that sent the latest page, and the heights so far.
    begun: Option<(String, ListHeights)>,
    /// The length of the topic in the state of the first page.
    topic_length: Option<u64>,
}

enum Asked {
    Held(List),
    Local(Query),
}

impl Pager {
    pub(crate) async fn new(pool: Arc<Pool>) -> Self {
        let mut current = None;
        if pool.gateways().len() >= pool.quorum() {
            current = timeout(CURRENT_TIMEOUT, try_read_index(&pool, false)).await.ok().flatten();
        }
        Self { pool, current, begun: None, topic_length: None }
    }

    /// Reads the next page of keys (`KvScan`), of topics (`TopicPage`), or of a topic's entries
    /// (`TopicRead`). A topic ends where it ended in the state of the first page.
    ///
    /// # Errors
    /// If no gateway answers, or none has reached the block of the first page.
    pub async fn page(&mut self, query: Query) -> Result<LocalRead, ClientError> {
        self.read(match query {
            Query::KvScan(scan) => Asked::Held(List::Keys(scan)),
            Query::TopicPage(topics) => Asked::Held(List::Topics(topics)),
            other => Asked::Local(other),
        })
        .await
    }

    /// Reads the next page of leases. The `key` of an entry is a lease's name, and
    /// [`crate::Lease::from_bytes`] decodes its `value`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Pager::page`].
    pub async fn leases(&mut self, scan: KvScan) -> Result<LocalRead, ClientError> {
        self.read(Asked::Held(List::Leases(scan))).await
    }

    /// The blocks of the pages so far.
    pub fn heights(&self) -> ListHeights {
        self.begun.as_ref().map_or_else(ListHeights::default, |(_, heights)| *heights)
    }

    /// Whether a quorum has confirmed that the first page's block includes every write that was
    /// acknowledged before this pager was made.
    pub fn is_current(&self) -> bool {
        self.current.is_some()
    }

    async fn read(&mut self, asked: Asked) -> Result<LocalRead, ClientError> {
        let start = Instant::now();
        let mut read = loop {
            match self.ask(&asked).await {
                Err(ClientError::TooOld(_)) if start.elapsed() < READ_TIMEOUT => {
                    // A faulty member may have claimed a block that does not exist.
                    if self.begun.is_none() && start.elapsed() > CURRENT_TIMEOUT {
                        self.current = None;
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                read => break read?,
            }
        };
        let (page, before) = (&mut read.answer, self.begun.as_ref().map(|(_, heights)| *heights));
        let mut heights = ListHeights::at(page.height).with(before);
        if matches!(asked, Asked::Local(Query::TopicRead(_))) {
            if before.is_none() {
                self.topic_length = page.topics.first().map(|topic| topic.length);
            }
            // Entries never change, so those below the first length are the same in later states.
            if let Some(length) = self.topic_length {
                page.topic_entries.retain(|entry| entry.index < length);
                page.more = Some(page.topic_entries.last().is_some_and(|last| last.index + 1 < length));
                heights = before.unwrap_or(heights);
            }
        }
        self.begun = Some((read.endpoint.clone(), heights));
        Ok(read)
    }

    /// Asks the gateway of the latest page. Only that one holds the state, so the others are asked
    /// only if it fails or is very slow.
    async fn ask(&self, asked: &Asked) -> Result<LocalRead, ClientError> {
        let (pool, asked_ms) = (&self.pool, wall_ms());
        let ask = |api: Api| self.ask_one(api, asked, asked_ms);
        let check = |answer: ReadLocalResponse| {
            if answer.asked_ms == asked_ms { Ok(answer) } else { Err(OTHER_REQUEST.to_owned()) }
        };
        let any = pool.first_valid(&pool.local_delay, ask, |_| None, check);
        let gateways = pool.gateways();
        let latest = self.begun.as_ref().and_then(|(url, _)| gateways.iter().find(|one| one.url == *url));
        let (endpoint, answer) = match latest {
            None => any.await?,
            Some(gateway) => {
                let same = async {
                    let answer = gateway
                        .ask(Limit::Stall(READ_TIMEOUT), ask)
                        .await
                        .map_err(String::from)
                        .and_then(check);
                    answer.map(|answer| (gateway.url.clone(), answer))
                };
                tokio::pin!(same);
                match timeout(READ_TIMEOUT, &mut same).await {
                    Ok(Ok(found)) => found,
                    Ok(Err(_)) => any.await?,
                    Err(_) => tokio::select! {
                        Ok(found) = same => found,
                        found = any => found?,
                    },
                }
            }
        };
        Ok(LocalRead { endpoint, answer })
    }

    /// Asks one gateway. An answer from too old a state counts as a refusal.
    async fn ask_one(
        &self,
        api: Api,
        asked: &Asked,
        asked_ms: u64,
    ) -> Result<Response<ReadLocalResponse>, Status> {
        let first = self.heights().first;
        let answer = match asked {
            Asked::Held(list) => ask_page(api, list.clone(), first, asked_ms).await?.map(|(page, _)| page),
            Asked::Local(query) => ask_local(api, query.clone(), asked_ms).await?,
        };
        let (page, least) = (answer.get_ref(), first.max(self.current.unwrap_or(0)));
        if page.height < least {
            return Err(Status::failed_precondition(format!("it has not reached block {least}")));
        }
        // A node counts a new entry shortly before it can send it.
        if let Asked::Local(Query::TopicRead(read)) = asked
            && let Some(length) = self.topic_length.or(page.topics.first().map(|topic| topic.length))
            && page.topic_entries.is_empty()
            && read.from < length
        {
            return Err(Status::failed_precondition(format!("it does not have entry {} yet", read.from)));
        }
        Ok(answer)
    }
}
