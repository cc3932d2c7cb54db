//! Serves single blocks, and streams new blocks as server-sent events.

use super::expiry_tables::Follower;
use super::input::NoParameters;
use super::problem::{self, Path, Problem, Query};
use super::shapes::Block;
use crate::api::service::Service;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use quorate_api::v1;
use quorate_api::v1::read_local_request::{KvExpiring, Query as Local};
use quorate_types::Seq;
use serde::Deserialize;
use std::convert::Infallible;
use std::time::Duration;
use tonic::Status;
use utoipa::IntoParams;

/// After this long without an event, the node sends a comment, so that proxies keep the stream open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// A block with its transactions and its signers. Ask for height 0 to get the newest block.
#[utoipa::path(
    get,
    path = "/v1/blocks/{height}",
    params(("height" = u64, Path, description = "from 1 on; 0 is the newest")),
    responses((status = 200, body = Block), (status = 400, body = Problem, content_type = problem::TYPE), (status = 404, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn block(
    State(service): State<Service>,
    Path(height): Path<u64>,
    _: Query<NoParameters>,
) -> Result<Response, Problem> {
    let read = service.slowly(move |service| {
        if height > 0 && service.is_pruned(Seq::new(height)) {
            return Err(Problem::pruned(service.lacks(Seq::new(height))));
        }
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
        (status = 200, body = Block, content_type = "text/event-stream"),
        (status = 204, description = "an EventSource asked for a block that this replica has removed; this status tells the EventSource not to reconnect"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica has removed the first block"),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn events(
    State(service): State<Service>,
    Query(asked): Query<Since>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let newest = service.shared.proven().borrow().get();
    let first = match last_event(&headers)? {
        Some(last) => last.saturating_add(1),
        None => asked.from.map_or(newest + 1, |from| from.max(1)),
    };
    let held = service.slowly(move |service| {
        let lacks = service.is_pruned(Seq::new(first)).then(|| service.lacks(Seq::new(first)));
        service.first_block().map(|oldest| (oldest, lacks))
    });
    let (oldest, lacks) = held.await?;
    if let Some(why) = lacks {
        // Retrying cannot bring back a pruned block. The status 204 tells a browser's EventSource
        // not to connect again.
        return if is_event_source(&headers) {
            Ok(StatusCode::NO_CONTENT.into_response())
        } else {
            Err(Problem::pruned(why))
        };
    }
    let place = service.subscriber_place(first)?;
    let (follower, from_height) = follow(&service, first, oldest.get(), newest).await?;
    let encode = event_encoder(first, follower);
    let blocks = service.blocks(place, v1::SubscribeRequest { from_height, without_outputs: false }, encode);
    let events = stream::unfold(blocks, |mut blocks| async move {
        let event = match tokio::time::timeout(KEEP_ALIVE, blocks.next()).await {
            Ok(block) => block?.unwrap_or_else(|status| {
                format!("event: end\ndata: {}\n\n", status.message().replace(['\r', '\n'], " ")).into()
            }),
            Err(_) => Bytes::from_static(b":\n\n"),
        };
        Some((Ok::<_, Infallible>(event), blocks))
    });
    let headers = [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    Ok((headers, Body::from_stream(events.fuse())).into_response())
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
            Status::resource_exhausted(
                "this stream has fallen too far behind: connect again with Last-Event-ID",
            )
        })?;
        let mut event = format!("event: block\nid: {height}\ndata: ").into_bytes();
        let block = Block::from(block).with_expired(expired);
        serde_json::to_writer(&mut event, &block).expect("a block must have a JSON form");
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

/// Returns a table that has the expiry time of each expiring key in the state, and the first block
/// that the stream must read.
async fn follow(service: &Service, first: u64, oldest: u64, newest: u64) -> Result<(Follower, u64), Status> {
    let found = service
        .slowly(move |service| Ok::<_, Status>(service.reading.expiry_tables.follow(first, oldest, newest)));
    let (follower, from_height) = found.await?;
    loop {
        let loading = follower.clone();
        let page = service.slowly(move |service| {
            loading
                .load(|after| service.read(Local::KvExpiring(KvExpiring { after, ..KvExpiring::default() })))
        });
        if !page.await? {
            return Ok((follower, from_height));
        }
    }
}

#[cfg(test)]
mod tests;
