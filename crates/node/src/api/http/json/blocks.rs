//! Serves single blocks, and streams new blocks as server-sent events.

use super::escaped::{self, Json};
use super::expiry_tables::{Follower, Origin};
use super::input::NoParameters;
use super::problem::{self, Path, Problem, Query};
use super::shapes::Block;
use crate::api::blocks::lacks;
use crate::api::errors::{Reason, refuse};
use crate::api::expiring::expiring;
use crate::api::service::{Service, with_blocks};
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use quorate_api::v1;
use quorate_api::v1::read_local_request::KvExpiring;
use quorate_ledger::Snapshot;
use quorate_types::state::KV_EXPIRY;
use quorate_types::{ErrorCode, LedgerTime, Seq, StateKey, limits, operation};
use serde::Deserialize;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use utoipa::IntoParams;

/// After this long without an event, the node sends a comment, so that proxies keep the stream
/// open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// A block with its transactions and its signers. Ask for height 0 to get the newest block.
#[utoipa::path(
    get,
    path = "/v1/blocks/{height}",
    params(("height" = u64, Path, description = "from 1 on; 0 is the newest")),
    responses((status = 200, body = Block), (status = 400, body = Problem, content_type = problem::TYPE), (status = 404, body = Problem, content_type = problem::TYPE, description = "there is no such block yet (Q0506), or this replica has removed it (Q0509)"), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn block(
    State(service): State<Service>,
    Path(height): Path<u64>,
    _: Query<NoParameters>,
) -> Result<Response, Problem> {
    let read = service.slowly(move |service| {
        let block = service.block(v1::GetBlockRequest { height, without_outputs: false })?;
        Ok(Json(Block::from(block)).into_response())
    });
    read.await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Since {
    /// The height of the first block. By default, the stream begins with the next new block.
    from: Option<u64>,
}

/// Sends each new block as a server-sent event, once the block is certified. The id of an event is
/// the height of its block, so a client that reconnects with `Last-Event-ID` misses no event. An
/// event whose list of expired keys may be incomplete has `may_miss_expiries`.
#[utoipa::path(
    get,
    path = "/v1/events",
    params(Since, ("last-event-id" = Option<u64>, Header, description = "the height of the last block received")),
    responses(
        (status = 200, body = Block, content_type = "text/event-stream", description = "if the first block is on its way to this replica, an EventSource gets only the event `end`, and reconnects"),
        (status = 204, description = "an EventSource asked for a block that this replica has removed; this status tells the EventSource not to reconnect, and the header `quorate-error` says why"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica has removed the first block"),
        (status = 503, body = Problem, content_type = problem::TYPE, description = "the replica is not ready, or the first block is on its way to it (Q0503)")
    )
)]
pub(super) async fn events(
    State(service): State<Service>,
    Query(asked): Query<Since>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let first = match last_event(&headers)? {
        Some(last) => Some(last.saturating_add(1)),
        None => asked.from.map(|from| from.max(1)),
    };
    let held = service.slowly(move |service| {
        let (state, _) = service.begin_read()?;
        let first = Seq::new(first.unwrap_or(state.height.next().get()));
        let is_missing = first < service.first_block()?;
        let lacks = is_missing.then(|| lacks(&service.shared, (tonic::Code::NotFound, first)));
        Ok::<_, Status>((first.get(), lacks, origin(service, state, first)?))
    });
    let (first, lacks, origin) = held.await?;
    if let Some(status) = lacks {
        // An EventSource connects again after a stream has ended, but never after another status than 200.
        return match status.code() {
            _ if !is_event_source(&headers) => Err(status.into()),
            tonic::Code::NotFound => {
                let why = format!("{}: {}", ErrorCode::Pruned.code(), status.message());
                Ok((StatusCode::NO_CONTENT, [("quorate-error", why)]).into_response())
            }
            _ => Ok(event_stream(last_words(&status).into())),
        };
    }
    let place = service.subscriber_place(first)?;
    let (follower, from_height) = follow(&service, first, origin).await?;
    let encode = event_encoder(first, follower);
    let blocks = service.blocks(place, v1::SubscribeRequest { from_height, without_outputs: false }, encode);
    let events = stream::unfold(blocks, |mut blocks| async move {
        let event = match tokio::time::timeout(KEEP_ALIVE, blocks.next()).await {
            Ok(block) => block?.unwrap_or_else(|status| last_words(&status)),
            Err(_) => Bytes::from_static(b":\n\n"),
        };
        Some((Ok::<_, Infallible>(event), blocks))
    });
    Ok(event_stream(Body::from_stream(events.fuse())))
}

fn event_stream(events: Body) -> Response {
    let headers = [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    // Without the last header, nginx holds events back until its buffer is full.
    (headers, [("x-accel-buffering", "no")], events).into_response()
}

/// The event that says why a stream ends.
fn last_words(status: &Status) -> Bytes {
    let why = status.message().replace(quorate_types::text_file::is_control, " ");
    let code = match status.code() {
        tonic::Code::OutOfRange => format!(" ({})", ErrorCode::Pruned.code()),
        tonic::Code::DataLoss => format!(" ({})", ErrorCode::NotReady.code()),
        _ => String::new(),
    };
    format!("event: end\ndata: {why}{code}\n\n").into()
}

/// Returns a function that encodes each block of a stream as an event. The blocks before `first`
/// only update the table of `follower`, and yield no bytes.
fn event_encoder(first: u64, follower: Follower) -> impl FnMut(v1::Block) -> Result<Vec<u8>, Status> {
    move |block| {
        let height = block.header.as_ref().map_or(0, |header| header.height);
        let expired = follower.expired(height, &block)?;
        if height < first {
            return Ok(Vec::new());
        }
        let expired = expired.ok_or_else(|| {
            refuse(Reason::Busy, "this stream has fallen too far behind: connect again with Last-Event-ID")
        })?;
        let mut event = format!("event: block\nid: {height}\ndata: ").into_bytes();
        escaped::append(&mut event, &Block::from(block).with_expired(expired, follower.is_complete(height)?));
        event.extend(b"\n\n");
        event.shrink_to_fit();
        Ok(event)
    }
}

/// The height that the header `Last-Event-ID` names.
fn last_event(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(last) = headers.get("last-event-id").filter(|last| !last.is_empty()) else { return Ok(None) };
    let last = last.to_str().ok().and_then(|last| last.parse().ok());
    last.map(Some).ok_or_else(|| Problem::input("last-event-id must be the height of a block"))
}

/// Whether the client is an EventSource, which reconnects automatically.
fn is_event_source(headers: &HeaderMap) -> bool {
    let accepts = headers.get(header::ACCEPT).and_then(|accepted| accepted.to_str().ok());
    headers.contains_key("last-event-id")
        || accepts.is_some_and(|accepted| accepted.contains("text/event-stream"))
}

/// Describes `state` for the table of a stream that begins with the block `first`. This is a slow
/// read.
fn origin(service: &Service, state: Snapshot, first: Seq) -> Result<Origin, Status> {
    // Keys that have expired by this time do not concern the stream. The state may still hold them.
    let before = if first > state.height {
        state.time
    } else {
        let header = with_blocks(&service.shared, |blocks| blocks.header(Seq::new(first.get() - 1)));
        header.ok().flatten().map_or(LedgerTime(0), |header| header.time)
    };
    let (height, may_have_expired) = (state.height.get(), service.or_stop(has_expiry_after(&state, before))?);
    let (oldest, service) = (service.first_block()?.get(), service.clone());
    let pages = Arc::new(move |after| {
        let asked = KvExpiring { after, ..KvExpiring::default() };
        let (mut entries, next) = service.or_stop(expiring(&state, &asked, limits::MAX_LIST_ENTRIES))?;
        entries.retain(|entry| entry.expires_ms > Some(before.0));
        Ok((entries, next))
    });
    Ok(Origin { oldest, height, pages, may_have_expired })
}

/// Whether any key may ever have been due to expire after `time`. Each time to live leaves a record
/// that is due no sooner than the key. The ledger removes the records in order, and keeps the last
/// removed one as its cursor.
fn has_expiry_after(state: &Snapshot, time: LedgerTime) -> io::Result<bool> {
    let later = [&[KV_EXPIRY][..], &time.0.saturating_add(1).to_be_bytes()].concat();
    let full = |key| StateKey::Of(operation::APP, key).to_bytes();
    let has_removed = state.tree.get(&full(&[KV_EXPIRY]))?.is_some_and(|last| *last >= *later);
    Ok(has_removed || state.tree.keys(&full(&[KV_EXPIRY]), &full(&later)).next().transpose()?.is_some())
}

/// Returns a table that has the expiry time of each expiring key in the state, and the first block
/// that the stream must read.
async fn follow(service: &Service, first: u64, origin: Origin) -> Result<(Follower, u64), Status> {
    let found =
        service.slowly(move |service| Ok::<_, Status>(service.reading.expiry_tables.follow(first, origin)));
    let (follower, from_height) = found.await?;
    loop {
        let loading = follower.clone();
        if !service.slowly(move |_| loading.load()).await? {
            return Ok((follower, from_height));
        }
    }
}

#[cfg(test)]
mod tests;
