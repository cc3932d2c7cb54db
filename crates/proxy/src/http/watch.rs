//! `watch`: one server-sent event for each verified block with a match.
//!
//! An event's id is the height of its block. A client that sends the last id again misses nothing, and gets
//! nothing twice.

use super::Service;
use super::body::to_text;
use super::bytes::{join, split};
use super::problem::Problem;
use super::reads::other_than_kv;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use quorate_api::json::revision;
use quorate_client::{
    BlockChanges, Blocks, Changes, Client, ClientError, TransactionResult, VerifiedBlock, public_key_to_text,
};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use utoipa::{IntoParams, ToSchema};

/// A quiet stream repeats its position this often, so that a client can tell it from a broken one.
const QUIET_LIMIT: Duration = Duration::from_secs(10);
/// A watch that lacks more blocks than this is behind.
const NEAR_BLOCKS: u64 = 16;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    /// Watch the keys of `kv` that begin with this. May be empty.
    prefix: Option<String>,
    prefix_hex: Option<String>,
    /// Watch the entries of this topic.
    topic: Option<String>,
    topic_hex: Option<String>,
    /// Watch the committed calls of this contract or application.
    app: Option<String>,
    /// The first block. By default, the watch begins after the newest. The header `Last-Event-ID` goes before
    /// it.
    from_block: Option<u64>,
}

/// The data of an event: what one block has done.
#[derive(Serialize, ToSchema)]
pub(super) struct Event {
    height: u64,
    /// In the block's order.
    changes: Vec<Change>,
    /// Whether the watch may miss that a key has expired, because the key was set long before its first
    /// block. If so, the first event comes at once. List the keys then, and treat those that are gone as
    /// expired.
    may_miss_expiries: bool,
}

#[derive(Default, Serialize, ToSchema)]
pub(super) struct Change {
    /// `put`, `delete` or `expire` for a key; `append` for a topic; `call` for an application.
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// The block and the index of the transaction. An expiry has no transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    txid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sender: Option<String>,
    /// The entry's place in its topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_hex: Option<String>,
}

enum Source {
    Keys(Box<Changes>),
    Topic(Blocks, Vec<u8>),
    Calls(Blocks, String),
}

struct Watch {
    service: Service,
    source: Source,
    /// The client has got all events up to this block.
    height: u64,
    /// The newest block when the watch began.
    newest: u64,
    /// Held while the watch is far behind, and so may need a subscription of its own at a gateway.
    behind: Option<OwnedSemaphorePermit>,
    /// `None` until the watch has begun.
    may_miss_expiries: Option<bool>,
    _place: OwnedSemaphorePermit,
}

/// Streams changes from verified blocks
///
/// Give one of `prefix`, `topic` and `app`. The `data` of each server-sent event is an `Event`. To resume, send
/// the last `id` as `Last-Event-ID`; a stream also has ids without data. A stream that fails ends with an event
/// of the type `error`, whose data is a `Problem`.
#[utoipa::path(get, path = "/watch",
    params(Asked, ("Last-Event-ID" = Option<u64>, Header, description = "Begin after this block")),
    responses(
        (status = 200, description = "The stream", content_type = "text/event-stream", body = String),
        (status = 410, description = "The members have pruned the first block"),
    ),
)]
pub(super) async fn watch(
    State(service): State<Service>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let Asked { prefix, prefix_hex, topic, topic_hex, app, from_block } = parameters(&uri)?;
    let subject =
        (join("prefix", prefix, prefix_hex)?, join("topic", topic, topic_hex)?, other_than_kv(app)?);
    let resumed = headers.get("last-event-id").filter(|id| !id.is_empty()).map(|id| {
        let after = id.to_str().ok().and_then(|id| id.parse::<u64>().ok()?.checked_add(1));
        after.ok_or_else(|| Problem::input("`Last-Event-ID` must be the `id` of an event"))
    });
    let (client, from) = (&service.0.client, resumed.transpose()?.or(from_block));
    let source: Box<dyn FnOnce(u64) -> Source + Send> = match subject {
        (Some(prefix), None, None) => Box::new(|from| Source::Keys(client.kv().watch(prefix, from).into())),
        (None, Some(topic), None) => Box::new(|from| Source::Topic(client.blocks(from), topic)),
        (None, None, Some(app)) => Box::new(|from| Source::Calls(client.blocks(from), app)),
        _ => {
            return Err(Problem::input(
                "give exactly one of `prefix`, `topic` and `app`; `prefix=` watches all of kv",
            ));
        }
    };
    let place = service.0.watches.clone().try_acquire_owned();
    let place = place.map_err(|_| Problem::busy("it serves too many watches"))?;
    let (from, newest) = first_block(client, from).await?;
    let (source, service) = (source(from), service.clone());
    let watch = Watch {
        service,
        source,
        height: from - 1,
        newest,
        may_miss_expiries: None,
        behind: None,
        _place: place,
    };
    // The first id lets a client resume even if no event has come.
    let first = stream::iter([Ok::<_, Infallible>(watch.position())]);
    let rest = stream::unfold(Some(watch), async |watch| {
        let mut watch = watch?;
        Some(match watch.next().await {
            Ok(text) => (Ok(text), Some(watch)),
            Err(error) => (Ok(format!("event: error\ndata: {}\n\n", to_text(&Problem::from(error)))), None),
        })
    });
    let headers = [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-store")];
    Ok((headers, Body::from_stream(stream::StreamExt::chain(first, rest))).into_response())
}

fn parameters(uri: &Uri) -> Result<Asked, Problem> {
    let Query(asked) =
        Query::<Asked>::try_from_uri(uri).map_err(|error| Problem::input(error.body_text()))?;
    // The decoder replaces bytes that are not UTF-8, and the watch would then never match.
    let replaced =
        [&asked.prefix, &asked.topic].into_iter().flatten().flat_map(|text| text.matches('\u{fffd}'));
    if replaced.count() > uri.query().unwrap_or_default().to_ascii_uppercase().matches("%EF%BF%BD").count() {
        return Err(Problem::input("a name in the URL is not UTF-8").fix("use `prefix_hex` or `topic_hex`"));
    }
    Ok(asked)
}

/// Returns the first block and the newest. Also finds what would end the stream at once, so that the client gets a status for it.
async fn first_block(client: &Client, from: Option<u64>) -> Result<(u64, u64), Problem> {
    let newest = client.current_height().await?;
    let from = from.unwrap_or(newest + 1).max(1);
    if from > newest + 1 {
        return Err(Problem::input(format!(
            "the watch would begin at block {from}, but the newest is {newest}"
        ))
        .fix("begin at most one block after the newest; an id of another ledger does not count here"));
    }
    match client.with_timeout(QUIET_LIMIT).block(from.min(newest)).await {
        Err(error @ ClientError::MayNotRead(_)) => Err(error.into()),
        Err(error) if error.is_pruned() && from <= newest => Err(error.into()),
        _ => Ok((from, newest)),
    }
}

impl Watch {
    fn position(&self) -> String {
        format!("id: {}\n\n", self.height)
    }

    /// The next event, or the position after a quiet time.
    async fn next(&mut self) -> Result<String, ClientError> {
        let end = Instant::now() + QUIET_LIMIT;
        while Instant::now() < end
            && let Ok(found) = timeout_at(end, self.step()).await
        {
            // The watch outwaits a block that is on its way. `step` pauses between its attempts.
            let found = found.or_else(|error| if error.is_on_its_way() { Ok(None) } else { Err(error) });
            if let Some(changes) = found? {
                let (height, may_miss_expiries) = (self.height, self.may_miss_expiries == Some(true));
                return Ok(format!(
                    "id: {height}\ndata: {}\n\n",
                    to_text(&Event { height, changes, may_miss_expiries })
                ));
            }
        }
        Ok(self.position())
    }

    /// Reads one block. Returns its changes, if they are worth an event. This is cancel safe.
    async fn step(&mut self) -> Result<Option<Vec<Change>>, ClientError> {
        if self.newest.max(*self.service.0.judge.proven.borrow()) <= self.height + NEAR_BLOCKS {
            self.behind = None;
        } else if self.behind.is_none() {
            self.behind = self.service.0.behind.clone().acquire_owned().await.ok();
        }
        let changes;
        (self.height, changes) = match &mut self.source {
            Source::Keys(keys) if self.may_miss_expiries.is_none() => {
                let has_gap = keys.expiry_gap().await?.is_some();
                self.may_miss_expiries = Some(has_gap);
                return Ok(has_gap.then(Vec::new));
            }
            Source::Keys(keys) => keys.next_block().await.map(|block| (block.height, of_keys(block)))?,
            Source::Topic(blocks, topic) => {
                blocks.next().await.map(|block| (block.header.height.get(), of_topic(&block, topic)))?
            }
            Source::Calls(blocks, app) => {
                blocks.next().await.map(|block| (block.header.height.get(), of_calls(&block, app)))?
            }
        };
        Ok(Some(changes).filter(|changes| !changes.is_empty()))
    }
}

fn of_keys(BlockChanges { height, changes, .. }: BlockChanges) -> Vec<Change> {
    Vec::from_iter(changes.into_iter().map(|(change, sender)| {
        let event = match (&change.value, sender) {
            (Some(_), _) => "put",
            (None, Some(_)) => "delete",
            (None, None) => "expire",
        };
        let ((key, key_hex), (value, value_hex)) = (split(change.key), split(change.value));
        let (revision, txid) =
            sender.map(|_| (revision(height, change.index), change.id.to_string())).unzip();
        let sender = sender.as_ref().map(public_key_to_text);
        Change { event, key, key_hex, value, value_hex, revision, txid, sender, ..Change::default() }
    }))
}

/// The fields of the transaction at `index`.
fn made_by(event: &'static str, block: &VerifiedBlock, index: u32) -> Change {
    let (id, signed, _) = &block.transactions[index as usize];
    let (txid, sender) = (Some(id.to_string()), Some(public_key_to_text(&signed.transaction.sender)));
    Change {
        event,
        revision: Some(revision(block.header.height.get(), index)),
        txid,
        sender,
        ..Change::default()
    }
}

fn of_topic(block: &VerifiedBlock, topic: &[u8]) -> Vec<Change> {
    let places: HashMap<_, _> = block.transactions.iter().map(|(id, ..)| *id).zip(0..).collect();
    Vec::from_iter(block.appended().into_iter().filter(|appended| appended.topic == topic).map(|appended| {
        let (entry, entry_hex) = split(appended.entry);
        Change {
            index: Some(appended.place),
            entry,
            entry_hex,
            ..made_by("append", block, places[&appended.id])
        }
    }))
}

fn of_calls(block: &VerifiedBlock, app: &str) -> Vec<Change> {
    let own = (0..).zip(&block.transactions).filter(|(_, (_, signed, _))| signed.transaction.app == app);
    Vec::from_iter(own.filter_map(|(index, (_, signed, result))| {
        let TransactionResult::Committed { output } = result else { return None };
        let ((request, request_hex), (output, output_hex)) =
            (split(signed.transaction.payload.clone()), split(output.clone()));
        Some(Change { request, request_hex, output, output_hex, ..made_by("call", block, index) })
    }))
}
