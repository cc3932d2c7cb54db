//! Reads from this replica's own state. The answers may be out of date, and have no proof.

use crate::api::access_log;
use crate::api::expiring::expiring;
use crate::api::service::Service;
use crate::api::status::QUARANTINED;
use quorate_api::v1;
use quorate_api::v1::read_local_request::{KvKeys, KvList, Query, TopicList, TopicPage, TopicRead};
use quorate_ledger::State;
use quorate_pbft::Phase;
use quorate_types::operation::StoredValue;
use quorate_types::{PublicKey, SessionId, limits};
use serde_json::{Value, json};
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
    pub(crate) fn read_local(&self, request: v1::ReadLocalRequest) -> Result<v1::ReadLocalResponse, Status> {
        access_log::reads(|| query_text(request.query.as_ref()));
        if self.shared.status().phase == Phase::Halted {
            return Err(Status::unavailable(QUARANTINED));
        }
        let state = self.shared.state.read();
        let mut response = v1::ReadLocalResponse {
            height: state.height().get(),
            block_time_ms: state.time().0,
            silent_ms: self.shared.silence_ms(),
            asked_ms: request.asked_ms,
            ..v1::ReadLocalResponse::default()
        };
        match request.query {
            Some(Query::KvGet(key)) => {
                response.entries =
                    state.kv_get(&key).map(|stored| kv_entry((key, stored))).into_iter().collect();
            }
            Some(Query::KvList(KvList { prefix, after, limit })) => {
                drop(state);
                let asked = KvKeys { prefix, after, limit };
                (response.entries, response.more) = self.kv_page(&asked, max_entries(limit), true);
            }
            Some(Query::KvKeys(asked)) => {
                drop(state);
                (response.entries, response.more) = self.kv_page(&asked, max_entries(asked.limit), false);
            }
            Some(Query::KvExpiring(asked)) => {
                (response.entries, response.next) = expiring(&state, &asked, max_entries(asked.limit));
                response.more = Some(!response.next.is_empty());
            }
            Some(Query::Topic(topic)) => {
                let found = state.topic(&topic);
                response.topics = found.map(|leaf| topic_info(topic, leaf)).into_iter().collect();
            }
            Some(Query::TopicList(TopicList { prefix, limit })) => {
                let asked = TopicPage { prefix, after: Vec::new(), limit };
                (response.topics, response.more) = topic_page(&state, &asked, max_entries(limit));
            }
            Some(Query::TopicPage(asked)) => {
                (response.topics, response.more) = topic_page(&state, &asked, max_entries(asked.limit));
            }
            Some(Query::TopicRead(read)) => {
                let (leaf, height) = (state.topic(&read.topic), state.height());
                // Execution waits while this function holds the lock on the state. Reading blocks
                // from disk is slow, so release the lock first.
                drop(state);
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
                let held = state.session(sender, SessionId::new(query.session));
                response.session =
                    Some(v1::Session { exists: held.is_some(), low: held.map_or(0, |leaf| leaf.low.get()) });
            }
            None => return Err(Status::invalid_argument("no query")),
        }
        Ok(response)
    }

    /// Returns as many keys as fit into an answer, up to `limit`, and whether more keys remain.
    fn kv_page(&self, asked: &KvKeys, limit: usize, with_values: bool) -> (Vec<v1::KvEntry>, Option<bool>) {
        let entries = self.kv_entries(asked, limit, with_values);
        let more = entries.last().is_some_and(|last| self.has_key_after(&asked.prefix, &last.key));
        (entries, Some(more))
    }

    /// Reads the state in several pages, so that execution can continue between pages. The entries
    /// can therefore come from different blocks.
    fn kv_entries(&self, asked: &KvKeys, limit: usize, with_values: bool) -> Vec<v1::KvEntry> {
        let mut after = Some(asked.after.clone()).filter(|after| !after.is_empty());
        let (mut found, mut bytes) = (Vec::new(), 0);
        loop {
            let page = self.shared.state.read().kv_page(&asked.prefix, after.as_deref(), limit - found.len());
            for (key, mut stored) in page.entries {
                if !with_values {
                    stored.value = Vec::new();
                }
                bytes += key.len() + stored.value.len();
                found.push(kv_entry((key, stored)));
                if bytes >= limits::MAX_PAGE_BYTES {
                    return found;
                }
            }
            match page.rest {
                Some(rest) => after = Some(rest),
                None => return found,
            }
        }
    }

    /// Whether any key after `last` begins with `prefix`.
    fn has_key_after(&self, prefix: &[u8], last: &[u8]) -> bool {
        let mut after = last.to_vec();
        loop {
            let page = self.shared.state.read().kv_page(prefix, Some(&after), 1);
            match page.rest {
                _ if !page.entries.is_empty() => return true,
                Some(rest) => after = rest,
                None => return false,
            }
        }
    }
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
fn topic_page(state: &State, asked: &TopicPage, limit: usize) -> (Vec<v1::TopicInfo>, Option<bool>) {
    let after = Some(&asked.after[..]).filter(|after| !after.is_empty());
    let found = state.topics(&asked.prefix, after, limit);
    let has_more = |last: &[u8]| !state.topics(&asked.prefix, Some(last), 1).is_empty();
    let more = found.last().is_some_and(|(last, _)| has_more(last));
    (found.into_iter().map(|(topic, leaf)| topic_info(topic, leaf)).collect(), Some(more))
}

fn kv_entry((key, stored): (Vec<u8>, StoredValue)) -> v1::KvEntry {
    let expires_ms = stored.expires.map(|expires| expires.0);
    v1::KvEntry { key, value: stored.value, height: stored.height, index: stored.index, expires_ms }
}

fn topic_info(topic: Vec<u8>, leaf: quorate_types::TopicLeaf) -> v1::TopicInfo {
    v1::TopicInfo { topic, length: leaf.length, hash: leaf.running_hash.0.to_vec() }
}
