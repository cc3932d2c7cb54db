//! Serves single blocks, and streams new blocks as server-sent events.

use super::escaped::{self, Json};
use super::input::NoParameters;
use super::problem::{self, Path, Problem, Query};
use super::shapes::Block;
use crate::api::blocks::lacks;
use crate::api::service::Service;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use quorate_api::v1;
use quorate_types::{ErrorCode, Seq};
use serde::Deserialize;
use std::convert::Infallible;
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
/// the height of its block, so a client that reconnects with `Last-Event-ID` misses no event.
#[utoipa::path(
    get,
    path = "/v1/events",
    params(Since, ("last-event-id" = Option<u64>, Header, description = "the height of the last block received")),
    responses(
        (status = 200, body = Block, content_type = "text/event-stream", description = "if the first block is on its way to this replica, an EventSource gets only the event `end`, and reconnects"),
        (status = 204, description = "an EventSource asked for a block that this replica has removed; this status tells the EventSource not to reconnect, and the header `quorate-error` says why"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica has removed the first block, or does not know which keys expired in it"),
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
        let unknown = || (first < state.height).then(|| service.expired_in(first.get()).err()).flatten();
        Ok::<_, Status>((first.get(), lacks.or_else(unknown)))
    });
    let (first, lacks) = held.await?;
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
    let (asked, encoder) =
        (v1::SubscribeRequest { from_height: first, without_outputs: false }, service.clone());
    let blocks = service.blocks(place, asked, move |block| event(&encoder, block));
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
        tonic::Code::OutOfRange | tonic::Code::NotFound => format!(" ({})", ErrorCode::Pruned.code()),
        tonic::Code::DataLoss => format!(" ({})", ErrorCode::NotReady.code()),
        _ => String::new(),
    };
    format!("event: end\ndata: {why}{code}\n\n").into()
}

fn event(service: &Service, block: v1::Block) -> Result<Vec<u8>, Status> {
    let height = block.header.as_ref().map_or(0, |header| header.height);
    let mut event = format!("event: block\nid: {height}\ndata: ").into_bytes();
    escaped::append(&mut event, &Block::from(block).with_expired(service.expired_in(height)?));
    event.extend(b"\n\n");
    event.shrink_to_fit();
    Ok(event)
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

#[cfg(test)]
mod tests;
