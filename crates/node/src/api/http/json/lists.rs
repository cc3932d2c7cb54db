//! Serves keys and their values, and topics and their entries, from this replica's state.

use super::escaped::Json;
use super::freshness::{Freshness, Read};
use super::input::{Encoding, Written, next_entries};
use super::paging::{Paging, Start};
use super::problem::{self, Path, Problem, Query};
use super::shapes::{Entry, Listed, Topic, TopicEntries, Topics};
use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::reads::max_entries;
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::v1::read_local_request::TopicRead;
use quorate_ledger::KvScan;
use quorate_types::operation::StoredValue;
use quorate_types::{ErrorCode, StateKey, TopicLeaf, limits};
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;

/// The value of a key. It comes without a proof.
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
    /// List only this key or name, and those that come after it.
    #[serde(default)]
    from: String,
    /// Goes on with a list, in place of `from`. Only the path in a page's `next` has a valid value.
    #[serde(default)]
    after: String,
    /// The largest number of entries in one answer, up to 1,000. An answer is also limited to about
    /// 8 MiB. If more entries may follow, the answer's field `next` has the path of the next page.
    /// Where many keys have expired, a page can be empty and still have `next`.
    #[serde(default = "hundred")]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    limit: u32,
    /// The encoding of `prefix` and `from`.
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
}

impl ListOf {
    pub(super) fn paging(self) -> Result<Paging, Problem> {
        let Self { prefix, from, after, limit, encoding, read, wait_ms } = self;
        let (prefix, start) = (encoding.read(prefix)?, Start::of(encoding.read(from)?, &after)?);
        Ok(Paging { prefix, start, limit, freshness: Freshness(read, wait_ms) })
    }
}

pub(super) fn hundred() -> u32 {
    100
}

/// Keys with their values, in order, from this replica's state.
#[utoipa::path(
    get,
    path = "/v1/kv",
    params(ListOf),
    responses((status = 200, body = Listed), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn kv_list(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let paging = asked.paging()?;
    access_log::reads(|| json!({ "keys": access_log::text(&paging.prefix) }));
    reader.needs([Need::prefix(StateKey::Kv(&paging.prefix))])?;
    let read = paging.answer(&service, |page| {
        let entries = page.scan(&StateKey::Kv(&[]).to_bytes(), KvScan::BYTES, |_, key, leaf| {
            Ok(StoredValue::from_bytes(leaf).ok().map(|stored| Entry::from((key.to_vec(), stored))))
        })?;
        Ok(Listed { height: page.height(), entries, next: page.next("/v1/kv") })
    });
    read.await
}

/// Lists the topics in this replica's state, in order, with the number of entries in each.
#[utoipa::path(
    get,
    path = "/v1/topics",
    params(ListOf),
    responses((status = 200, body = Topics), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn topics(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let paging = asked.paging()?;
    access_log::reads(|| json!({ "topics": access_log::text(&paging.prefix) }));
    reader.needs([Need::prefix(StateKey::Topic(&paging.prefix))])?;
    let read = paging.answer(&service, |page| {
        let topics = page.scan(&StateKey::Topic(&[]).to_bytes(), KvScan::BYTES, |_, name, leaf| {
            Ok(TopicLeaf::from_bytes(leaf).ok().map(|leaf| Topic::from((name.to_vec(), leaf))))
        })?;
        Ok(Topics { height: page.height(), topics, next: page.next("/v1/topics") })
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
}

/// The entries of a topic, in order, from the blocks that this replica has. A topic only grows, so its
/// pages need no common block.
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
    let EntriesOf { from, limit, encoding, read, wait_ms } = asked;
    let (freshness, read) =
        (Freshness(read, wait_ms), TopicRead { topic: encoding.read(topic)?, from, limit });
    access_log::reads(|| json!({ "topic": access_log::text(&read.topic) }));
    reader.needs([Need::key(StateKey::Topic(&read.topic))])?;
    let answer = freshness.slowly(&service, move |service, state| {
        let length = service.or_stop(state.topic(&read.topic))?.ok_or(ErrorCode::NotFound)?.length;
        let entries = service.topic_entries(
            &read,
            (max_entries(limit), limits::MAX_PAGE_BYTES),
            (length, state.height),
        )?;
        // A page is empty while the newest entries are not indexed, and the list must not end
        // there.
        let rest = Some(entries.last().map_or(from, |last| last.index + 1)).filter(|rest| *rest < length);
        let next = rest.map(|rest| freshness.next(&next_entries(&read.topic, rest, limit)));
        let found = TopicEntries::new(state.height.get(), (read.topic, length), entries, next);
        Ok(Json(found).into_response())
    });
    answer.await
}
