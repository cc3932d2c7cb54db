//! Answers read requests from this replica's own state. The answers may be out of date, and have no
//! proof.

use crate::api::access_log;
use crate::api::expiring::expiring;
use crate::api::service::Service;
use crate::api::status::QUARANTINED;
use quorate_api::v1;
use quorate_api::v1::read_local_request::{KvKeys, KvList, Query, TopicList, TopicPage, TopicRead};
use quorate_ledger::Snapshot;
use quorate_pbft::Phase;
use quorate_types::operation::StoredValue;
use quorate_types::{PublicKey, SessionId, SessionLeaf, StateKey, limits};
use serde_json::{Value, json};
use std::io;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tonic::Status;

/// Limits the number of concurrent list queries, such as a query for a list of keys. A list query
/// reads many pages from disk, so it runs on its own thread, where it cannot delay network tasks.
static LONG_READS: Semaphore = Semaphore::const_new(16);

/// The maximum number of entries in an answer, given the request's `limit`. A `limit` of zero asks
/// for as many as the node allows.
pub(crate) fn max_entries(limit: u32) -> usize {
    match limit as usize {
        0 => limits::MAX_LIST_ENTRIES,
        limit => limit.min(limits::MAX_LIST_ENTRIES),
    }
}

impl Service {
    pub(crate) fn read_local(&self, request: v1::ReadLocalRequest) -> Result<v1::ReadLocalResponse, Status> {
        access_log::reads(|| query_text(request.query.as_ref()));
        let is_short = matches!(request.query, Some(Query::KvGet(_) | Query::Topic(_) | Query::Session(_)));
        let has_workers =
            Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        match LONG_READS.try_acquire() {
            Ok(_permit) if has_workers && !is_short => {
                tokio::task::block_in_place(|| self.read_snapshot(request))
            }
            _ => self.read_snapshot(request),
        }
    }

    fn read_snapshot(&self, request: v1::ReadLocalRequest) -> Result<v1::ReadLocalResponse, Status> {
        self.check_readable()?;
        let state = self.shared.state.snapshot();
        let mut response = v1::ReadLocalResponse {
            height: state.height.get(),
            block_time_ms: state.time.0,
            silent_ms: self.shared.silence_ms(),
            asked_ms: request.asked_ms,
            ..v1::ReadLocalResponse::default()
        };
        match request.query {
            Some(Query::KvGet(key)) => {
                response.entries = self
                    .or_stop(state.kv_get(&key))?
                    .map(|stored| kv_entry((key, stored)))
                    .into_iter()
                    .collect();
            }
            Some(Query::KvList(KvList { prefix, after, limit })) => {
                let asked = KvKeys { prefix, after, limit };
                (response.entries, response.more) = self.or_stop(kv_page(&state, &asked, true))?;
            }
            Some(Query::KvKeys(asked)) => {
                (response.entries, response.more) = self.or_stop(kv_page(&state, &asked, false))?;
            }
            Some(Query::KvExpiring(asked)) => {
                (response.entries, response.next) =
                    self.or_stop(expiring(&state, &asked, max_entries(asked.limit)))?;
                response.more = Some(!response.next.is_empty());
            }
            Some(Query::Topic(topic)) => {
                let found = self.or_stop(state.topic(&topic))?;
                response.topics = found.map(|leaf| topic_info(topic, leaf)).into_iter().collect();
            }
            Some(Query::TopicList(TopicList { prefix, limit })) => {
                let asked = TopicPage { prefix, after: Vec::new(), limit };
                (response.topics, response.more) =
                    self.or_stop(topic_page(&state, &asked, max_entries(limit)))?;
            }
            Some(Query::TopicPage(asked)) => {
                (response.topics, response.more) =
                    self.or_stop(topic_page(&state, &asked, max_entries(asked.limit)))?;
            }
            Some(Query::TopicRead(read)) => {
                let (leaf, height) = (self.or_stop(state.topic(&read.topic))?, state.height);
                response.more = Some(false);
                if let Some(leaf) = leaf {
                    let length = leaf.length;
                    response.topic_entries =
                        self.topic_entries(&read, max_entries(read.limit), (length, height))?;
                    let last = response.topic_entries.last();
                    response.more = Some(last.is_some_and(|last| last.index + 1 < length));
                    response.topics = vec![topic_info(read.topic, leaf)];
                }
            }
            Some(Query::Session(query)) => {
                let sender = query.sender[..].try_into().map(PublicKey);
                let sender = sender.map_err(|_| Status::invalid_argument("sender must have 32 bytes"))?;
                let leaf =
                    self.or_stop(state.get(&StateKey::Session(sender, SessionId::new(query.session))))?;
                let held = leaf.and_then(|leaf| SessionLeaf::from_bytes(&leaf).ok());
                response.session =
                    Some(v1::Session { exists: held.is_some(), low: held.map_or(0, |leaf| leaf.low.get()) });
            }
            None => return Err(Status::invalid_argument("no query")),
        }
        Ok(response)
    }

    /// Fails if this replica's state is unfit for reads: the replica has halted or is replacing a
    /// damaged state.
    pub(crate) fn check_readable(&self) -> Result<(), Status> {
        if self.shared.status().phase == Phase::Halted {
            return Err(Status::unavailable(QUARANTINED));
        }
        if self.shared.state.read().height() < self.shared.given_up {
            return Err(Status::unavailable("this replica is replacing a damaged state: ask another one"));
        }
        Ok(())
    }
}

/// Returns as many keys as fit into an answer, and whether more keys remain.
fn kv_page(
    state: &Snapshot,
    asked: &KvKeys,
    with_values: bool,
) -> io::Result<(Vec<v1::KvEntry>, Option<bool>)> {
    let after = Some(&asked.after[..]).filter(|after| !after.is_empty());
    let page = state.kv_page(&asked.prefix, after, max_entries(asked.limit), with_values)?;
    Ok((page.entries.into_iter().map(kv_entry).collect(), Some(page.more)))
}

/// Describes `query` for the access log.
fn query_text(query: Option<&Query>) -> Value {
    let (field, name) = match query {
        Some(Query::KvGet(key)) => ("key", key),
        Some(Query::KvList(KvList { prefix, .. }) | Query::KvKeys(KvKeys { prefix, .. })) => ("keys", prefix),
        Some(Query::KvExpiring(asked)) => ("expiring-keys", &asked.prefix),
        Some(Query::Topic(topic) | Query::TopicRead(TopicRead { topic, .. })) => ("topic", topic),
        Some(Query::TopicList(TopicList { prefix, .. }) | Query::TopicPage(TopicPage { prefix, .. })) => {
            ("topics", prefix)
        }
        Some(Query::Session(asked)) => ("session-of", &asked.sender),
        None => return Value::Null,
    };
    json!({ field: access_log::text(name) })
}

/// Returns up to `limit` topics, and whether more topics remain.
fn topic_page(
    state: &Snapshot,
    asked: &TopicPage,
    limit: usize,
) -> io::Result<(Vec<v1::TopicInfo>, Option<bool>)> {
    let after = Some(&asked.after[..]).filter(|after| !after.is_empty());
    let found = state.topics(&asked.prefix, after, limit)?;
    let next = found.last().map(|(last, _)| state.topics(&asked.prefix, Some(last), 1)).transpose()?;
    let more = next.is_some_and(|next| !next.is_empty());
    Ok((found.into_iter().map(|(topic, leaf)| topic_info(topic, leaf)).collect(), Some(more)))
}

fn kv_entry((key, stored): (Vec<u8>, StoredValue)) -> v1::KvEntry {
    let expires_ms = stored.expires.map(|expires| expires.0);
    v1::KvEntry { key, value: stored.value, height: stored.height, index: stored.index, expires_ms }
}

fn topic_info(topic: Vec<u8>, leaf: quorate_types::TopicLeaf) -> v1::TopicInfo {
    v1::TopicInfo { topic, length: leaf.length, hash: leaf.running_hash.0.to_vec() }
}
