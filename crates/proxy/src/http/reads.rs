//! `get`, `list` and `query`.

use super::Service;
use super::body::{Json, Text};
use super::bytes::{join, needed, split};
use super::problem::Problem;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_api::json::revision;
use quorate_client::v1::question::What;
use quorate_client::v1::read_list_request::AppScan;
use quorate_client::v1::read_local_request::{KvScan, TopicRead};
use quorate_client::{
    AgreedAnswer, ClientError, Error, ErrorCode, PublicKey, StateKey, StateProof, public_key_to_text, v1,
};
use quorate_types::{Epoch, coord, limits, operation};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// How long a list or a query waits for its turn.
const TURN_LIMIT: Duration = Duration::from_secs(5);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GetRequest {
    key: Option<String>,
    key_hex: Option<String>,
    /// The contract or application that has the key. The default is `kv`.
    app: Option<String>,
    /// Whether to return the proof.
    proof: Option<bool>,
    /// Leaves out of the proof the handovers that lead to this epoch.
    from_epoch: Option<u64>,
}

#[derive(Default, Serialize, ToSchema)]
pub(super) struct Reading {
    found: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// In `kv`: the block and the index of the transaction that set the value, such as `7.0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
    /// In `kv`: the ledger time at which the key expires, if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    /// The block whose state proves the answer. 0 before the first block.
    height: u64,
    /// `current`: the answer is proven, and includes every write that was acknowledged before the request.
    guarantee: &'static str,
    /// The text of a file that `verify` and `quorate receipt verify` check.
    #[serde(skip_serializing_if = "Option::is_none")]
    proof: Option<String>,
}

/// Reads a key
#[utoipa::path(post, path = "/get", request_body = GetRequest, responses(
    (status = 200, description = "The value, or that there is none", body = Reading),
))]
pub(super) async fn get(State(service): State<Service>, body: Text) -> Result<Json<Reading>, Problem> {
    let (client, GetRequest { key, key_hex, app, proof, from_epoch }) = (&service.0.client, body.parse()?);
    let (key, app, wants_proof) = (needed("key", key, key_hex)?, other_than_kv(app)?, proof == Some(true));
    check_leaf(&service, app.as_deref().unwrap_or_default(), &key)?;
    if key.len() > usize::from(u16::MAX) {
        return Err(Problem::input(format!("no key has {} bytes", key.len())));
    }
    let key = app.as_deref().map_or(StateKey::Kv(&key), |app| StateKey::Of(app, &key));
    let (keys, absent) = ([key], Reading { guarantee: "current", ..Reading::default() });
    let read = match client.read_current(&keys).await {
        // No certificate covers the state before the first block.
        Err(ClientError::TooOld(_)) if app.is_none() && !wants_proof => {
            match client.current_height().await? {
                0 => return Ok(Json(absent)),
                _ => client.read_current(&keys).await?,
            }
        }
        read => read.map_err(|error| unread(&service, error.into()))?,
    };
    let stored = read.kv(0).filter(|_| app.is_none());
    let revision = stored.as_ref().map(|stored| revision(stored.height, stored.index));
    let expires_ms = stored.as_ref().and_then(|stored| stored.expires).map(|expires| expires.0);
    let value =
        if app.is_none() { stored.map(|stored| stored.value) } else { read.leaf(0).map(<[u8]>::to_vec) };
    let (found, (value, value_hex), height) = (value.is_some(), split(value), read.state.header.height.get());
    let proof = wants_proof.then(|| {
        let from = Epoch::new(from_epoch.unwrap_or(0));
        let handovers = client.trust().handovers_between(from, read.state.certificate.epoch);
        StateProof { key: keys[0].to_bytes(), state: read.state, handovers }.to_json()
    });
    Ok(Json(Reading { found, value, value_hex, revision, expires_ms, height, proof, ..absent }))
}

fn check_leaf(service: &Service, app: &str, name: &[u8]) -> Result<(), Problem> {
    coord::check_leaf(&service.0.client.trust().genesis().app, app, name)
        .map_err(|why| Problem::input(why.to_string()))
}

/// Checks the field `app`. `None` stands for `kv`.
pub(super) fn other_than_kv(app: Option<String>) -> Result<Option<String>, Problem> {
    if app.as_ref().is_some_and(|app| !(1..=limits::MAX_APP_BYTES).contains(&app.len())) {
        return Err(Problem::input(format!("`app` must have 1 to {} bytes", limits::MAX_APP_BYTES)));
    }
    Ok(app.filter(|app| app != operation::APP))
}

/// Give `prefix` for keys, or `topic` for the entries of a topic.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListRequest {
    /// List the keys that begin with this. The default is all keys.
    prefix: Option<String>,
    prefix_hex: Option<String>,
    /// The contract or application that has the keys. The default is `kv`.
    app: Option<String>,
    topic: Option<String>,
    topic_hex: Option<String>,
    /// The `next` of the previous page: a key, or the index of an entry.
    after: Option<String>,
    after_hex: Option<String>,
    /// The most entries to return, from 1 to 1,000. The default is 1,000.
    limit: Option<u32>,
}

/// One page of a list. Two pages may come from different blocks.
#[derive(Serialize, ToSchema)]
pub(super) struct Page {
    entries: Vec<Entry>,
    /// Whether more entries may follow, even if this page is short or empty.
    more: bool,
    /// With `more`: the `after` of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_hex: Option<String>,
    /// The page comes from this block or a later one.
    height: u64,
    /// `agreed`: f + 1 members have signed the page, and it includes every write that was acknowledged before
    /// the request.
    guarantee: &'static str,
}

/// A key with its value, or an entry of a topic with its author.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// In `kv`: the block and the index of the transaction that set the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    /// The entry's place in its topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry_hex: Option<String>,
    /// The transaction that appended the entry, its block, and its sender's key.
    #[serde(skip_serializing_if = "Option::is_none")]
    txid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    height: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sender: Option<String>,
}

impl From<v1::KvEntry> for Entry {
    fn from(v1::KvEntry { key, value, height, index, expires_ms }: v1::KvEntry) -> Self {
        let ((key, key_hex), (value, value_hex)) = (split(key), split(value));
        let revision = (height > 0).then(|| revision(height, index));
        Self { key, key_hex, value, value_hex, revision, expires_ms, ..Self::default() }
    }
}

impl From<v1::TopicEntry> for Entry {
    fn from(v1::TopicEntry { index, entry, txid, height, sender }: v1::TopicEntry) -> Self {
        let ((entry, entry_hex), txid) = (split(entry), Some(hex::encode(txid)));
        let sender = sender.try_into().ok().map(|key| public_key_to_text(&PublicKey(key)));
        Self { index: Some(index), entry, entry_hex, txid, height: Some(height), sender, ..Self::default() }
    }
}

/// Reads one page of keys, or of a topic's entries
#[utoipa::path(post, path = "/list", request_body = ListRequest, responses(
    (status = 200, description = "The page", body = Page),
    (status = 410, description = "The members have pruned the block with the first entry"),
))]
pub(super) async fn list(State(service): State<Service>, body: Text) -> Result<Json<Page>, Problem> {
    let ListRequest { prefix, prefix_hex, app, topic, topic_hex, after, after_hex, limit } = body.parse()?;
    let (prefix, topic) = (join("prefix", prefix, prefix_hex)?, join("topic", topic, topic_hex)?);
    let after = join("after", after, after_hex)?;
    if limit.is_some_and(|limit| !(1..=limits::MAX_LIST_ENTRIES).contains(&(limit as usize))) {
        return Err(Problem::input(format!("`limit` must be from 1 to {}", limits::MAX_LIST_ENTRIES)));
    }
    let limit = limit.unwrap_or(0);
    let what = match (topic, prefix, other_than_kv(app)?) {
        (None, prefix, None) => {
            What::Keys(KvScan { prefix: prefix.unwrap_or_default(), after, limit, without_values: false })
        }
        (None, prefix, Some(app)) => {
            let prefix = prefix.unwrap_or_default();
            check_leaf(&service, &app, &prefix)?;
            What::App(AppScan { app, prefix, after, limit })
        }
        (Some(topic), None, None) => {
            let next = |after: Vec<u8>| String::from_utf8(after).ok()?.parse::<u64>().ok()?.checked_add(1);
            let from = after.filter(|after| !after.is_empty()).map_or(Some(0), next);
            let from =
                from.ok_or_else(|| Problem::input("for a topic, `after` is an index, such as \"41\""))?;
            What::TopicEntries(TopicRead { topic, from, limit })
        }
        _ => return Err(Problem::input("`topic` goes with neither `prefix` nor `app`")),
    };
    let read = async {
        let mut pager = service.0.client.agreed_pager().await?;
        Ok((pager.page(what).await?, pager.height()))
    };
    let (v1::Answer { entries, topic_entries, more, next, .. }, height) = in_turn(&service, read).await?;
    let next = topic_entries.last().map_or(next, |last| last.index.to_string().into_bytes());
    let (next, next_hex) = split(more.then_some(next));
    let entries =
        entries.into_iter().map(Entry::from).chain(topic_entries.into_iter().map(Entry::from)).collect();
    Ok(Json(Page { entries, more, next, next_hex, height, guarantee: "agreed" }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QueryRequest {
    /// The name of the contract.
    app: String,
    /// If the request is JSON, write that into the string.
    request: Option<String>,
    request_hex: Option<String>,
}

/// What a call would do.
#[derive(Serialize, ToSchema)]
pub(super) struct Answer {
    /// Whether the call would commit.
    ok: bool,
    /// The contract's output, or the text of the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_hex: Option<String>,
    /// The error code of the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
    /// The call has seen this block or a later one.
    height: u64,
    /// `agreed`: f + 1 members have signed the answer, and it includes every write that was acknowledged
    /// before the request.
    guarantee: &'static str,
}

/// Runs a call of a contract, and discards its writes
#[utoipa::path(post, path = "/query", request_body = QueryRequest, responses(
    (status = 200, description = "What the call would do", body = Answer),
    (status = 404, description = "The members agree that there is no such contract"),
))]
pub(super) async fn query(State(service): State<Service>, body: Text) -> Result<Json<Answer>, Problem> {
    let QueryRequest { app, request, request_hex } = body.parse()?;
    let (contract, request) = (service.0.client.contract(&app), needed("request", request, request_hex)?);
    let AgreedAnswer { height, failure, output, .. } =
        in_turn(&service, contract.agreed_query(request)).await?;
    let ((output, output_hex), code) = (split(output), failure.map(|reason| ErrorCode::from(reason).code()));
    Ok(Json(Answer { ok: failure.is_none(), output, output_hex, code, height, guarantee: "agreed" }))
}

async fn in_turn<T>(service: &Service, read: impl Future<Output = Result<T, Error>>) -> Result<T, Problem> {
    let turn = tokio::time::timeout(TURN_LIMIT, service.0.agreeing.acquire()).await;
    let _turn = turn.map_err(|_| Problem::busy("too many lists and queries are under way"))?;
    read.await.map_err(|error| unread(service, error))
}

/// The problem for a read that has failed. Members of another ledger look like members that do not answer.
fn unread(service: &Service, error: Error) -> Problem {
    match service.0.judge.other_ledger() {
        Some(why) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::WrongLedger, why)
            .fix("after a reopening, restart the proxy with the new genesis"),
        None => error.into(),
    }
}
