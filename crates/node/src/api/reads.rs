//! Answers read requests from this replica's own state. The answers may be out of date, and have no
//! proof.

use crate::api::access_log;
use crate::api::errors::{Reason, on_its_way, refuse};
use crate::api::expiring::expiring;
use crate::api::service::Service;
use crate::api::status::QUARANTINED;
use quorate_api::v1;
use quorate_api::v1::read_local_request::{KvKeys, KvList, KvScan, Query, TopicList, TopicPage, TopicRead};
use quorate_ledger::Snapshot;
use quorate_types::operation::StoredValue;
use quorate_types::{PublicKey, Seq, SessionId, SessionLeaf, StateKey, limits};
use serde_json::{Value, json};
use std::io;
use tonic::Status;

/// The maximum number of entries in an answer, given the request's `limit`. A `limit` of zero asks
/// for as many as the node allows.
pub(crate) fn max_entries(limit: u32) -> usize {
    match limit as usize {
        0 => limits::MAX_LIST_ENTRIES,
        limit => limit.min(limits::MAX_LIST_ENTRIES),
    }
}

impl Service {
    pub(crate) async fn read_local(
        &self,
        request: v1::ReadLocalRequest,
    ) -> Result<v1::ReadLocalResponse, Status> {
        let asked_ms = request.asked_ms;
        let answer = match request.query.ok_or_else(|| refuse(Reason::BadRequest, "no query"))? {
            short @ (Query::KvGet(_) | Query::Topic(_) | Query::Session(_)) => self.read(short)?,
            Query::KvList(KvList { prefix, after, limit }) => {
                self.keys_without_cursor(KvKeys { prefix, after, limit }, false).await?
            }
            Query::KvKeys(asked) => self.keys_without_cursor(asked, true).await?,
            list => self.slowly(|service| service.read(list)).await?,
        };
        Ok(v1::ReadLocalResponse { asked_ms, ..answer })
    }

    /// Lists keys for a client that goes on after the last key of the answer. Such a client takes an
    /// empty answer for the end of the list, and cannot go on after the empty key. So this function
    /// scans until it has another key, and lets other clients have their turns between the scans.
    async fn keys_without_cursor(
        &self,
        KvKeys { prefix, after, limit }: KvKeys,
        without_values: bool,
    ) -> Result<v1::ReadLocalResponse, Status> {
        let after = Some(after).filter(|after| !after.is_empty());
        let (mut scan, mut entries) = (KvScan { prefix, after, limit, without_values }, Vec::new());
        loop {
            let query = Query::KvScan(scan.clone());
            let mut answer = self.slowly(|service| service.read(query)).await?;
            entries.append(&mut answer.entries);
            if answer.more == Some(false) || entries.last().is_some_and(|last| !last.key.is_empty()) {
                return Ok(v1::ReadLocalResponse { entries, next: Vec::new(), ..answer });
            }
            scan.after = Some(answer.next);
            scan.limit = u32::try_from(max_entries(limit) - entries.len()).unwrap_or(limit).max(1);
        }
    }

    /// Returns the state for a read, and an answer without entries that describes this state.
    pub(crate) fn begin_read(&self) -> Result<(Snapshot, v1::ReadLocalResponse), Status> {
        self.check_readable()?;
        let state = self.shared.state.snapshot();
        let response = v1::ReadLocalResponse {
            height: state.height.get(),
            block_time_ms: state.time.0,
            silent_ms: self.shared.silence_ms(),
            ..v1::ReadLocalResponse::default()
        };
        Ok((state, response))
    }

    /// Answers `query` with a limited amount of work. Reading any list is a slow read.
    pub(crate) fn read(&self, query: Query) -> Result<v1::ReadLocalResponse, Status> {
        access_log::reads(|| query_text(&query));
        let (state, mut response) = self.begin_read()?;
        match query {
            Query::KvGet(key) => {
                response.entries = self
                    .or_stop(state.kv_get(&key))?
                    .map(|stored| kv_entry((key, stored)))
                    .into_iter()
                    .collect();
            }
            Query::KvList(_) | Query::KvKeys(_) => unreachable!("these queries are answered by scans"),
            Query::KvScan(scan) => self.or_stop(add_keys(&state, &scan, &mut response))?,
            Query::KvExpiring(asked) => {
                (response.entries, response.next) =
                    self.or_stop(expiring(&state, &asked, max_entries(asked.limit)))?;
                response.more = Some(!response.next.is_empty());
            }
            Query::Topic(topic) => {
                let found = self.or_stop(state.topic(&topic))?;
                response.topics = found.map(|leaf| topic_info(topic, leaf)).into_iter().collect();
            }
            Query::TopicList(TopicList { prefix, limit }) => {
                (response.topics, response.more) =
                    self.or_stop(topic_page(&state, &prefix, None, max_entries(limit)))?;
            }
            Query::TopicPage(page) => self.or_stop(add_topics(&state, &page, &mut response))?,
            Query::TopicRead(read) => {
                let (leaf, height) = (self.or_stop(state.topic(&read.topic))?, state.height);
                if height == Seq::ZERO && self.shared.is_behind(&self.shared.status()) {
                    return Err(on_its_way("the ledger"));
                }
                response.more = Some(false);
                if let Some(leaf) = leaf {
                    let length = leaf.length;
                    let most = (max_entries(read.limit), limits::MAX_PAGE_BYTES);
                    response.topic_entries = self.topic_entries(&read, most, (length, height))?;
                    let last = response.topic_entries.last();
                    response.more = Some(last.is_some_and(|last| last.index + 1 < length));
                    response.topics = vec![topic_info(read.topic, leaf)];
                }
            }
            Query::Session(query) => {
                let sender = query.sender[..].try_into().map(PublicKey);
                let sender = sender.map_err(|_| refuse(Reason::BadRequest, "sender must have 32 bytes"))?;
                let leaf =
                    self.or_stop(state.get(&StateKey::Session(sender, SessionId::new(query.session))))?;
                let held = leaf.and_then(|leaf| SessionLeaf::from_bytes(&leaf).ok());
                response.session =
                    Some(v1::Session { exists: held.is_some(), low: held.map_or(0, |leaf| leaf.low.get()) });
            }
        }
        Ok(response)
    }

    /// Fails if this replica's state is unfit for reads: the replica has halted or is replacing a
    /// damaged state.
    pub(crate) fn check_readable(&self) -> Result<(), Status> {
        match self.shared.why_unreadable() {
            None => Ok(()),
            Some(Reason::Halted) => Err(refuse(Reason::Halted, QUARANTINED)),
            Some(reason) => Err(refuse(reason, "this replica is replacing a damaged state: ask another one")),
        }
    }
}

/// Describes `query` for the access log.
pub(super) fn query_text(query: &Query) -> Value {
    let (field, name) = match query {
        Query::KvGet(key) => ("key", key),
        Query::KvList(KvList { prefix, .. })
        | Query::KvKeys(KvKeys { prefix, .. })
        | Query::KvScan(KvScan { prefix, .. }) => ("keys", prefix),
        Query::KvExpiring(asked) => ("expiring-keys", &asked.prefix),
        Query::Topic(topic) | Query::TopicRead(TopicRead { topic, .. }) => ("topic", topic),
        Query::TopicList(TopicList { prefix, .. }) | Query::TopicPage(TopicPage { prefix, .. }) => {
            ("topics", prefix)
        }
        Query::Session(asked) => ("session-of", &asked.sender),
    };
    json!({ field: access_log::text(name) })
}

/// Puts one page of keys into `response`.
pub(super) fn add_keys(
    state: &Snapshot,
    KvScan { prefix, after, limit, without_values }: &KvScan,
    response: &mut v1::ReadLocalResponse,
) -> io::Result<()> {
    let page = state.kv_scan(prefix, after.as_deref(), max_entries(*limit), !without_values)?;
    response.entries = page.entries.into_iter().map(kv_entry).collect();
    (response.more, response.next) = (Some(page.next.is_some()), page.next.unwrap_or_default());
    Ok(())
}

/// Puts one page of topics into `response`.
pub(super) fn add_topics(
    state: &Snapshot,
    TopicPage { prefix, after, limit }: &TopicPage,
    response: &mut v1::ReadLocalResponse,
) -> io::Result<()> {
    let after = Some(&after[..]).filter(|after| !after.is_empty());
    (response.topics, response.more) = topic_page(state, prefix, after, max_entries(*limit))?;
    // The client could not ask for what follows the empty topic.
    if response.topics.last().is_some_and(|last| last.topic.is_empty()) {
        (response.topics, response.more) = topic_page(state, prefix, after, 2)?;
    }
    Ok(())
}

/// Returns up to `limit` topics, and whether more topics remain.
pub(crate) fn topic_page(
    state: &Snapshot,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> io::Result<(Vec<v1::TopicInfo>, Option<bool>)> {
    let found = state.topics(prefix, after, limit)?;
    let next = found.last().map(|(last, _)| state.topics(prefix, Some(last), 1)).transpose()?;
    let more = next.is_some_and(|next| !next.is_empty());
    Ok((found.into_iter().map(|(topic, leaf)| topic_info(topic, leaf)).collect(), Some(more)))
}

pub(super) fn kv_entry((key, stored): (Vec<u8>, StoredValue)) -> v1::KvEntry {
    let expires_ms = stored.expires.map(|expires| expires.0);
    v1::KvEntry { key, value: stored.value, height: stored.height, index: stored.index, expires_ms }
}

fn topic_info(topic: Vec<u8>, leaf: quorate_types::TopicLeaf) -> v1::TopicInfo {
    v1::TopicInfo { topic, length: leaf.length, hash: leaf.running_hash.0.to_vec() }
}
