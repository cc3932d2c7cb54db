//! Serves keys and their values, and topics and their entries, from this replica's state.

use super::input::{Encoding, Written, next_entries, next_page};
use super::problem::{self, Path, Problem, Query};
use super::shapes::{Entry, Listed, Topic, TopicEntries, Topics};
use crate::api::reads::max_entries;
use crate::api::service::Service;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::v1;
use quorate_api::v1::read_local_request::{KvList, Query as Local, TopicPage, TopicRead};
use quorate_types::ErrorCode;
use serde::Deserialize;
use utoipa::IntoParams;

/// The node stops adding entries to an answer once the keys and values total this many bytes.
const MAX_ANSWER_BYTES: usize = 8 * 1024 * 1024;

fn read_local(service: &Service, query: Local) -> Result<v1::ReadLocalResponse, Problem> {
    Ok(service.read_local(v1::ReadLocalRequest { query: Some(query), asked_ms: 0 })?)
}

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
    let answer = read_local(&service, Local::KvGet(written.encoding.read(key)?))?;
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
    /// The largest number of entries in one answer, up to 1,000. An answer is also limited to about
    /// 8 MiB. If there are more entries, the answer's field `next` has the path of the next page.
    #[serde(default = "hundred")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
    /// The encoding of `prefix` and `after`.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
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
    let (limit, encoding) = (asked.limit, asked.encoding);
    let (prefix, after) = (encoding.read(asked.prefix)?, encoding.read(asked.after)?);
    let answer = entries_of_one_answer(&service, &prefix, after, limit)?;
    let headers = read_headers(&answer);
    let last = answer.entries.last().filter(|_| answer.more == Some(true));
    let next = last.map(|last| next_page("/v1/kv", &[("prefix", &prefix), ("after", &last.key)], limit));
    let entries = answer.entries.into_iter().map(Entry::from).collect();
    Ok((headers, Json(Listed { height: answer.height, entries, next })).into_response())
}

/// Reads keys with their values until the JSON answer is full. A JSON answer may be larger than a
/// gRPC answer, but `read_local` returns at most one gRPC answer's worth of data. This function may
/// therefore call it several times.
fn entries_of_one_answer(
    service: &Service,
    prefix: &[u8],
    mut after: Vec<u8>,
    limit: u32,
) -> Result<v1::ReadLocalResponse, Problem> {
    let most = max_entries(limit);
    let size = |entry: &v1::KvEntry| entry.key.len() + entry.value.len();
    let (mut entries, mut bytes) = (Vec::new(), 0);
    loop {
        let limit = u32::try_from(most - entries.len()).unwrap_or(limit);
        let list = KvList { prefix: prefix.to_vec(), after, limit };
        let mut answer = read_local(service, Local::KvList(list))?;
        bytes += answer.entries.iter().map(size).sum::<usize>();
        entries.append(&mut answer.entries);
        match entries.last() {
            Some(last) if answer.more == Some(true) && entries.len() < most && bytes < MAX_ANSWER_BYTES => {
                after = last.key.clone();
            }
            _ => return Ok(v1::ReadLocalResponse { entries, ..answer }),
        }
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
    let (limit, encoding) = (asked.limit, asked.encoding);
    let (prefix, after) = (encoding.read(asked.prefix)?, encoding.read(asked.after)?);
    let answer = read_local(&service, Local::TopicPage(TopicPage { prefix: prefix.clone(), after, limit }))?;
    let headers = read_headers(&answer);
    let last = answer.topics.last().filter(|_| answer.more == Some(true));
    let next =
        last.map(|last| next_page("/v1/topics", &[("prefix", &prefix), ("after", &last.topic)], limit));
    let topics = answer.topics.into_iter().map(Topic::from).collect();
    Ok((headers, Json(Topics { height: answer.height, topics, next })).into_response())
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
    let read = Local::TopicRead(TopicRead { topic: topic.clone(), from, limit });
    let read = v1::ReadLocalRequest { query: Some(read), asked_ms: 0 };
    let answer = service.read_local(read).map_err(|status| match status.code() {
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
