//! Serves keys and their values, and topics and their entries, from this replica's state.

use super::escaped::Json;
use super::freshness::{Freshness, Read};
use super::input::{Encoding, Written, next_entries, next_page};
use super::problem::{self, Path, Problem, Query};
use super::shapes::{Entry, Listed, Topic, TopicEntries, Topics};
use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::reads::{max_entries, topic_page};
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::v1::read_local_request::TopicRead;
use quorate_ledger::{KvScan, Snapshot};
use quorate_types::{ErrorCode, StateKey, limits};
use serde::Deserialize;
use serde_json::json;
use std::io;
use utoipa::IntoParams;

/// The node stops adding entries to an answer once the keys and values total this many bytes.
const MAX_ANSWER_BYTES: usize = 8 * 1024 * 1024;

/// The value of a key. It comes without a proof, and may be out of date unless the read is current.
#[utoipa::path(
    get,
    path = "/v1/kv/{key}",
    params(("key" = String, Path, description = "the key, percent-encoded; slashes need no encoding"), Written),
    responses((status = 200, body = Entry), (status = 400, body = Problem, content_type = problem::TYPE), (status = 404, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn kv_get(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(key): Path<String>,
    Query(asked): Query<Written>,
) -> Result<Response, Problem> {
    let key = asked.encoding.read(key)?;
    access_log::reads(|| json!({ "key": access_log::text(&key) }));
    reader.needs([Need::key(StateKey::Kv(&key))])?;
    let read = Freshness(asked.read, asked.wait_ms).quickly(&service, |service, state| {
        let stored = service.or_stop(state.kv_get(&key))?.ok_or(ErrorCode::NotFound)?;
        Ok(Json(Entry::from((key, stored))).into_response())
    });
    read.await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ListOf {
    /// List only the keys or names that begin with this prefix.
    #[serde(default)]
    prefix: String,
    /// List only the keys or names that come after this one.
    #[serde(default)]
    after: String,
    /// Whether an empty `after` means the empty key or name, and not the start of the list.
    #[serde(default)]
    after_empty: bool,
    /// The largest number of entries in one answer, up to 1,000. An answer is also limited to about
    /// 8 MiB. If more entries may follow, the answer's field `next` has the path of the next page.
    /// Where many keys have expired, a page can be empty and still have `next`.
    #[serde(default = "hundred")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    pub(super) limit: u32,
    /// The encoding of `prefix` and `after`.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
    /// The `height` of the list's first page, which `next` passes on. It decides `moved`.
    #[serde(default)]
    #[param(value_type = i64, format = "uint64", minimum = 0)]
    pub(super) first_height: Option<u64>,
}

impl ListOf {
    pub(super) fn freshness(&self) -> Freshness {
        Freshness(self.read, self.wait_ms)
    }

    /// The prefix, and the name after which the page begins.
    pub(super) fn range(&self) -> Result<(Vec<u8>, Option<Vec<u8>>), Problem> {
        range(self.encoding, &self.prefix, &self.after, self.after_empty)
    }
}

/// Decodes a list's prefix, and the name after which its page begins.
pub(super) fn range(
    encoding: Encoding,
    prefix: &str,
    after: &str,
    after_empty: bool,
) -> Result<(Vec<u8>, Option<Vec<u8>>), Problem> {
    let after = Some(encoding.read(after.to_owned())?).filter(|after| after_empty || !after.is_empty());
    Ok((encoding.read(prefix.to_owned())?, after))
}

/// The path and query of the page that begins after the name `after`.
pub(super) fn page_after(path: &str, prefix: &[u8], after: &[u8], limit: u32) -> String {
    let page = next_page(path, &[("prefix", prefix), ("after", after)], limit);
    if after.is_empty() { page + "&after_empty=true" } else { page }
}

pub(super) fn hundred() -> u32 {
    100
}

/// Keys with their values, in order, from this replica's state.
#[utoipa::path(
    get,
    path = "/v1/kv",
    params(ListOf),
    responses((status = 200, body = Listed), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn kv_list(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let (freshness, (prefix, after)) = (asked.freshness(), asked.range()?);
    access_log::reads(|| json!({ "keys": access_log::text(&prefix) }));
    reader.needs([Need::prefix(StateKey::Kv(&prefix))])?;
    let read = freshness.slowly(&service, move |service, state| {
        let found =
            service.or_stop(entries_of_one_answer(state, &prefix, after, max_entries(asked.limit)))?;
        let height = state.height.get();
        let paging = freshness.page(asked.first_height, height);
        let next = found.next.map(|last| paging.next(page_after("/v1/kv", &prefix, &last, asked.limit)));
        let entries = found.entries.into_iter().map(Entry::from).collect();
        Ok(Json(Listed { height, moved: paging.has_moved, entries, next }).into_response())
    });
    read.await
}

/// Reads up to `most` keys with their values for one JSON answer, which may be larger than a gRPC
/// answer. So if the size of a gRPC answer is what ended a scan, this function scans again.
fn entries_of_one_answer(
    state: &Snapshot,
    prefix: &[u8],
    mut after: Option<Vec<u8>>,
    most: usize,
) -> io::Result<KvScan> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    loop {
        let mut found = state.kv_scan(prefix, after.as_deref(), most - entries.len(), true)?;
        let added = found.entries.iter().map(|(key, stored)| key.len() + stored.value.len()).sum::<usize>();
        bytes += added;
        entries.append(&mut found.entries);
        let is_full = entries.len() == most || bytes >= MAX_ANSWER_BYTES;
        if is_full || found.next.is_none() || added < limits::MAX_PAGE_BYTES {
            return Ok(KvScan { entries, next: found.next });
        }
        after = found.next;
    }
}

/// Lists the topics in this replica's state, in order, with the number of entries in each.
#[utoipa::path(
    get,
    path = "/v1/topics",
    params(ListOf),
    responses((status = 200, body = Topics), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn topics(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let (freshness, (prefix, after)) = (asked.freshness(), asked.range()?);
    access_log::reads(|| json!({ "topics": access_log::text(&prefix) }));
    reader.needs([Need::prefix(StateKey::Topic(&prefix))])?;
    let read = freshness.slowly(&service, move |service, state| {
        let (topics, more) =
            service.or_stop(topic_page(state, &prefix, after.as_deref(), max_entries(asked.limit)))?;
        let height = state.height.get();
        let paging = freshness.page(asked.first_height, height);
        let last = topics.last().filter(|_| more == Some(true));
        let next = last.map(|last| paging.next(page_after("/v1/topics", &prefix, &last.topic, asked.limit)));
        let topics = topics.into_iter().map(Topic::from).collect();
        Ok(Json(Topics { height, moved: paging.has_moved, topics, next }).into_response())
    });
    read.await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct EntriesOf {
    /// The index of the first entry in the answer. The first entry of a topic has index 0.
    #[serde(default)]
    #[param(format = "uint64")]
    from: u64,
    /// The largest number of entries in one answer, up to 1,000. An answer is also limited to about
    /// 3 MiB. If there are more entries, the answer's field `next` has the path of the next page.
    #[serde(default = "hundred")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
    /// The encoding of the topic in the URL.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
    /// The `height` of the list's first page, which `next` passes on. It decides `moved`.
    #[serde(default)]
    #[param(value_type = i64, format = "uint64", minimum = 0)]
    first_height: Option<u64>,
}

/// The entries of a topic, in order, from the blocks that this replica has.
#[utoipa::path(
    get,
    path = "/v1/topics/{topic}",
    params(("topic" = String, Path, description = "the topic, percent-encoded; slashes need no encoding"), EntriesOf),
    responses(
        (status = 200, body = TopicEntries),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "there is no such topic, or this replica lacks the block with the first entry"),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn topic(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(topic): Path<String>,
    Query(asked): Query<EntriesOf>,
) -> Result<Response, Problem> {
    let EntriesOf { from, limit, encoding, read, wait_ms, first_height } = asked;
    let (freshness, read) =
        (Freshness(read, wait_ms), TopicRead { topic: encoding.read(topic)?, from, limit });
    access_log::reads(|| json!({ "topic": access_log::text(&read.topic) }));
    reader.needs([Need::key(StateKey::Topic(&read.topic))])?;
    let answer = freshness.slowly(&service, move |service, state| {
        let length = service.or_stop(state.topic(&read.topic))?.ok_or(ErrorCode::NotFound)?.length;
        let entries = service.topic_entries(
            &read,
            (max_entries(limit), quorate_types::limits::MAX_PAGE_BYTES),
            (length, state.height),
        )?;
        let height = state.height.get();
        let paging = freshness.page(first_height, height);
        // A page is empty while the newest entries are not indexed, and the list must not end
        // there.
        let rest = Some(entries.last().map_or(from, |last| last.index + 1)).filter(|rest| *rest < length);
        let next = rest.map(|rest| paging.next(next_entries(&read.topic, rest, limit)));
        let found = TopicEntries::new((height, paging.has_moved), (read.topic, length), entries, next);
        Ok(Json(found).into_response())
    });
    answer.await
}
