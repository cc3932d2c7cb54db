//! Serves keys and their values, and topics and their entries, from this replica's state.

use super::input::{Encoding, Written, next_entries, next_page};
use super::problem::{self, Path, Problem, Query};
use super::shapes::{Entry, Listed, Topic, TopicEntries, Topics};
use crate::api::access_log;
use crate::api::reads::{max_entries, topic_page};
use crate::api::service::Service;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::v1;
use quorate_api::v1::read_local_request::{KvScan, Query as Local, TopicRead};
use quorate_types::{ErrorCode, limits};
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;

/// The node stops adding entries to an answer once the keys and values total this many bytes.
const MAX_ANSWER_BYTES: usize = 8 * 1024 * 1024;

/// The headers that tell a client the consistency of a read, and the age of its data.
fn read_headers(answer: &v1::ReadLocalResponse) -> [(&'static str, String); 4] {
    [
        ("quorate-consistency", "local".to_owned()),
        ("quorate-height", answer.height.to_string()),
        ("quorate-block-time-ms", answer.block_time_ms.to_string()),
        ("quorate-silent-ms", answer.silent_ms.to_string()),
    ]
}

/// The value of a key in this replica's state. The value may be out of date, and comes without a
/// proof.
#[utoipa::path(
    get,
    path = "/v1/kv/{key}",
    params(("key" = String, Path, description = "the key, percent-encoded; slashes need no encoding"), Written),
    responses((status = 200, body = Entry), (status = 400, body = Problem, content_type = problem::TYPE), (status = 404, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn kv_get(
    State(service): State<Service>,
    Path(key): Path<String>,
    Query(written): Query<Written>,
) -> Result<Response, Problem> {
    let answer = service.read(Local::KvGet(written.encoding.read(key)?))?;
    let headers = read_headers(&answer);
    let found = answer.entries.into_iter().next().ok_or(ErrorCode::NotFound)?;
    Ok((headers, Json(Entry::from(found))).into_response())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ListOf {
    /// List only the keys or topics that begin with this prefix.
    #[serde(default)]
    prefix: String,
    /// List only the keys or topics that come after this one.
    #[serde(default)]
    after: String,
    /// Whether an empty `after` means the empty key or topic, and not the start of the list.
    #[serde(default)]
    after_empty: bool,
    /// The largest number of entries in one answer, up to 1,000. An answer is also limited to about
    /// 8 MiB. If more entries may follow, the answer's field `next` has the path of the next page.
    /// Where many keys have expired, a page can be empty and still have `next`.
    #[serde(default = "hundred")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
    /// The encoding of `prefix` and `after`.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
}

impl ListOf {
    /// The prefix, and the name after which the page begins.
    fn range(self) -> Result<(Vec<u8>, Option<Vec<u8>>), Problem> {
        let after =
            Some(self.encoding.read(self.after)?).filter(|after| self.after_empty || !after.is_empty());
        Ok((self.encoding.read(self.prefix)?, after))
    }
}

/// The path and query of the page that begins after the name `after`.
fn page_after(path: &str, prefix: &[u8], after: &[u8], limit: u32) -> String {
    let page = next_page(path, &[("prefix", prefix), ("after", after)], limit);
    if after.is_empty() { page + "&after_empty=true" } else { page }
}

fn hundred() -> u32 {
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
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let (limit, (prefix, after)) = (asked.limit, asked.range()?);
    let read = service.slowly(move |service| {
        let answer = entries_of_one_answer(service, &prefix, after, limit)?;
        let headers = read_headers(&answer);
        let next = (answer.more == Some(true)).then(|| page_after("/v1/kv", &prefix, &answer.next, limit));
        let entries = answer.entries.into_iter().map(Entry::from).collect();
        Ok((headers, Json(Listed { height: answer.height, entries, next })).into_response())
    });
    read.await
}

/// Reads keys with their values for one JSON answer, which may be larger than a gRPC answer. So if
/// the size of a gRPC answer is what ended a scan, this function scans again.
fn entries_of_one_answer(
    service: &Service,
    prefix: &[u8],
    mut after: Option<Vec<u8>>,
    limit: u32,
) -> Result<v1::ReadLocalResponse, Problem> {
    let most = max_entries(limit);
    let size = |entry: &v1::KvEntry| entry.key.len() + entry.value.len();
    let (mut entries, mut bytes) = (Vec::new(), 0);
    loop {
        let limit = u32::try_from(most - entries.len()).unwrap_or(limit);
        let scan = KvScan { prefix: prefix.to_vec(), after, limit, without_values: false };
        let mut answer = service.read(Local::KvScan(scan))?;
        let added = answer.entries.iter().map(size).sum::<usize>();
        bytes += added;
        entries.append(&mut answer.entries);
        let is_full = entries.len() == most || bytes >= MAX_ANSWER_BYTES;
        if is_full || answer.more == Some(false) || added < limits::MAX_PAGE_BYTES {
            return Ok(v1::ReadLocalResponse { entries, ..answer });
        }
        after = Some(answer.next);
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
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let (limit, (prefix, after)) = (asked.limit, asked.range()?);
    access_log::reads(|| json!({ "topics": access_log::text(&prefix) }));
    let read = service.slowly(move |service| {
        let (state, answer) = service.begin_read()?;
        let (topics, more) =
            service.or_stop(topic_page(&state, &prefix, after.as_deref(), max_entries(limit)))?;
        let last = topics.last().filter(|_| more == Some(true));
        let next = last.map(|last| page_after("/v1/topics", &prefix, &last.topic, limit));
        let topics = topics.into_iter().map(Topic::from).collect();
        Ok((read_headers(&answer), Json(Topics { height: answer.height, topics, next })).into_response())
    });
    read.await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct EntriesOf {
    /// The index of the first entry in the answer. The first entry of a topic has index 0.
    #[serde(default)]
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
    Path(topic): Path<String>,
    Query(asked): Query<EntriesOf>,
) -> Result<Response, Problem> {
    let (from, limit, topic) = (asked.from, asked.limit, asked.encoding.read(topic)?);
    service.slowly(move |service| entries(service, topic, from, limit)).await
}

fn entries(service: &Service, topic: Vec<u8>, from: u64, limit: u32) -> Result<Response, Problem> {
    let read = Local::TopicRead(TopicRead { topic: topic.clone(), from, limit });
    let answer = service.read(read).map_err(|status| match status.code() {
        tonic::Code::NotFound => Problem::pruned(status.message()),
        _ => Problem::from(status),
    })?;
    let headers = read_headers(&answer);
    let info = answer.topics.into_iter().next().ok_or(ErrorCode::NotFound)?;
    let last = answer.topic_entries.last().filter(|_| answer.more == Some(true));
    let next = last.map(|last| next_entries(&topic, last.index + 1, limit));
    let found = TopicEntries::new(answer.height, info, answer.topic_entries, next);
    Ok((headers, Json(found)).into_response())
}
