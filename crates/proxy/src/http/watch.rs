//! `watch`: one server-sent event for each block with a match.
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
    BlockRows, Client, ClientError, Event as Did, Row, Selector, StateKey, public_key_to_text,
};
use serde::{Deserialize, Serialize};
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
    /// Watch the keys that begin with this, which may be empty. They are those of `kv`, unless `app` names a contract.
    prefix: Option<String>,
    prefix_hex: Option<String>,
    /// Watch the entries of this topic.
    topic: Option<String>,
    topic_hex: Option<String>,
    /// Without `prefix`, watch the committed calls of this contract or application.
    app: Option<String>,
    /// The first block. By default, the watch begins after the newest. The header `Last-Event-ID` goes before
    /// it.
    from_block: Option<u64>,
    /// With `agreed`, the default, f + 1 members sign the changes. With `proven`, they come from one replica's whole
    /// blocks, which need the right to read everything, and show no expiries and no keys of contracts.
    #[serde(default)]
    #[param(value_type = Option<String>)]
    consistency: Consistency,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Consistency {
    #[default]
    #[serde(alias = "current")]
    Agreed,
    Proven,
}

/// The data of an event: what one block has done.
#[derive(Serialize, ToSchema)]
pub(super) struct Event {
    height: u64,
    /// In the block's order.
    changes: Vec<Change>,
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

struct Watch {
    service: Service,
    source: quorate_client::Watch,
    /// The client has got all events up to this block.
    height: u64,
    /// The newest block when the watch began.
    newest: u64,
    /// Held while the watch is far behind, and so reads for itself.
    behind: Option<OwnedSemaphorePermit>,
    _place: OwnedSemaphorePermit,
}

/// Streams every change of some keys, a topic or a contract
///
/// Give `prefix`, `topic` or `app`, or `app` with `prefix`. The `data` of each server-sent event is an `Event`. To resume, send
/// the last `id` as `Last-Event-ID`; a stream also has ids without data. A stream that fails ends with an event
/// of the type `error`, whose data is a `Problem`.
#[utoipa::path(get, path = "/watch",
    params(Asked, ("Last-Event-ID" = Option<u64>, Header, description = "Begin after this block")),
    responses(
        (status = 200, description = "The stream", content_type = "text/event-stream", body = String),
        (status = 410, description = "The members keep no record of the first block"),
    ),
)]
pub(super) async fn watch(
    State(service): State<Service>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let Asked { prefix, prefix_hex, topic, topic_hex, app, from_block, consistency } = parameters(&uri)?;
    let subject =
        (join("prefix", prefix, prefix_hex)?, join("topic", topic, topic_hex)?, other_than_kv(app)?);
    let resumed = headers.get("last-event-id").filter(|id| !id.is_empty()).map(|id| {
        let after = id.to_str().ok().and_then(|id| id.parse::<u64>().ok()?.checked_add(1));
        after.ok_or_else(|| Problem::input("`Last-Event-ID` must be the `id` of an event"))
    });
    let (client, from) = (&service.0.client, resumed.transpose()?.or(from_block));
    let selector = match &subject {
        (Some(prefix), None, None) => Selector::prefix(StateKey::Kv(prefix)),
        (Some(prefix), None, Some(app)) => Selector::prefix(StateKey::Of(app, prefix)),
        (None, Some(topic), None) => Selector::key(StateKey::Topic(topic)),
        (None, None, Some(app)) => Selector::calls(app, false),
        _ => {
            return Err(Problem::input(
                "give exactly one of `prefix`, `topic` and `app`, or `app` with `prefix`; `prefix=` watches all of kv",
            ));
        }
    };
    if !selector.is_answerable() {
        return Err(Problem::input(
            "members keep the changes of the keys of kv and of contracts, but of no others",
        ));
    }
    if consistency == Consistency::Proven && selector.needs_journaled_writes() {
        return Err(Problem::input("blocks do not show the keys of a contract, so leave `consistency` out"));
    }
    let place = service.0.watches.clone().try_acquire_owned();
    let place = place.map_err(|_| Problem::busy("it serves too many watches"))?;
    let (from, newest) = first_block(client, from).await?;
    let open = |from| match client.watch(selector.clone(), from) {
        watch if consistency == Consistency::Proven => watch.proven(),
        watch => watch,
    };
    // What would end the stream at once gets a status.
    let tried = from.min(newest).max(1);
    match tokio::time::timeout(QUIET_LIMIT, open(tried).through(tried.min(newest))).await {
        Ok(Err(error)) if error.is_pruned() && from > newest => {}
        Ok(Err(error)) if !matches!(error, ClientError::Unreachable(_)) => return Err(error.into()),
        _ => {}
    }
    let watch = Watch {
        service: service.clone(),
        source: open(from),
        height: from - 1,
        newest,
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

/// Returns the first block and the newest.
async fn first_block(client: &Client, from: Option<u64>) -> Result<(u64, u64), Problem> {
    let newest = client.current_height().await?;
    let from = from.unwrap_or(newest + 1).max(1);
    if from > newest + 1 {
        return Err(Problem::input(format!(
            "the watch would begin at block {from}, but the newest is {newest}"
        ))
        .fix("begin at most one block after the newest; an id of another ledger does not count here"));
    }
    Ok((from, newest))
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
                let height = self.height;
                return Ok(format!("id: {height}\ndata: {}\n\n", to_text(&Event { height, changes })));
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
        let BlockRows { height, rows, .. } = self.source.next().await?;
        self.height = height;
        Ok(Some(Vec::from_iter(rows.into_iter().map(Change::of))).filter(|changes| !changes.is_empty()))
    }
}

impl Change {
    fn of(row: Row) -> Self {
        let base = Self {
            revision: row.by.map(|by| revision(row.height, by.index)),
            txid: row.by.map(|by| by.id.to_string()),
            sender: row.by.map(|by| public_key_to_text(&by.sender)),
            ..Self::default()
        };
        let (key, key_hex) = split(Some(row.name().into()));
        match row.event {
            Did::Appended { index, entry } => {
                let (entry, entry_hex) = split(entry);
                Self { event: "append", index: Some(index), entry, entry_hex, ..base }
            }
            Did::Called { payload, output, .. } => {
                let ((request, request_hex), (output, output_hex)) = (split(payload), split(output));
                Self { event: "call", request, request_hex, output, output_hex, ..base }
            }
            Did::Set { value, .. } => {
                let (value, value_hex) = split(value);
                Self { event: "put", key, key_hex, value, value_hex, ..base }
            }
            Did::Deleted { .. } => Self { event: "delete", key, key_hex, ..base },
            Did::Expired | Did::Lifetime(_) => Self { event: "expire", key, key_hex, ..base },
        }
    }
}
