//! `get` and `query`.

use super::Service;
use super::body::{Json, Text};
use super::bytes::{needed, split};
use super::problem::Problem;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_api::json::revision;
use quorate_client::{ClientError, ErrorCode, QueryAnswer, StateKey, StateProof};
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
        read => read.map_err(|error| unread(&service, error))?,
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

pub(super) fn check_leaf(service: &Service, app: &str, name: &[u8]) -> Result<(), Problem> {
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

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QueryRequest {
    /// The name of the contract.
    app: String,
    /// If the request is JSON, write that into the string.
    request: Option<String>,
    request_hex: Option<String>,
    /// With `local`, the proxy takes one gateway's word. That needs no quorum, but may be old or false.
    consistency: Option<String>,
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
    /// The block whose state the call has seen.
    height: u64,
    /// `agreed`: f + 1 members have signed the answer, and it includes every write that was acknowledged
    /// before the request. Otherwise `local`.
    guarantee: &'static str,
    /// Only with `local`: `*`, since nothing is proven.
    #[serde(skip_serializing_if = "Option::is_none")]
    unproven: Option<Vec<&'static str>>,
}

/// Runs a call of a contract, and discards its writes
#[utoipa::path(post, path = "/query", request_body = QueryRequest, responses(
    (status = 200, description = "What the call would do", body = Answer),
    (status = 404, description = "The members agree that there is no such contract"),
))]
pub(super) async fn query(State(service): State<Service>, body: Text) -> Result<Json<Answer>, Problem> {
    let QueryRequest { app, request, request_hex, consistency } = body.parse()?;
    let (contract, request) = (service.0.client.contract(&app), needed("request", request, request_hex)?);
    let is_local = is_local(consistency.as_deref())?;
    let read = async {
        if is_local { contract.query_local(0, request).await } else { contract.query(request).await }
    };
    let QueryAnswer { height, failure, output, .. } = in_turn(&service, read).await?;
    let ((output, output_hex), code) = (split(output), failure.map(|reason| ErrorCode::from(reason).code()));
    let (guarantee, unproven) = (if is_local { "local" } else { "agreed" }, unproven(is_local));
    Ok(Json(Answer { ok: failure.is_none(), output, output_hex, code, height, guarantee, unproven }))
}

/// Checks the field `consistency`.
pub(super) fn is_local(consistency: Option<&str>) -> Result<bool, Problem> {
    match consistency {
        None | Some("agreed" | "current") => Ok(false),
        Some("local") => Ok(true),
        Some(_) => Err(Problem::input("`consistency` must be `local`, or absent")),
    }
}

pub(super) fn unproven(is_local: bool) -> Option<Vec<&'static str>> {
    is_local.then(|| vec!["*"])
}

/// Runs a list or a query.
pub(super) async fn in_turn<T>(
    service: &Service,
    read: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, Problem> {
    let turn = tokio::time::timeout(TURN_LIMIT, service.0.agreeing.acquire()).await;
    let _turn = turn.map_err(|_| Problem::busy("too many lists and queries are under way"))?;
    read.await.map_err(|error| match error.code() {
        ErrorCode::TooOld if service.0.judge.other_ledger().is_none() => Problem::from(error)
            .fix(r#"send the same request again; to take one gateway's word, add "consistency":"local""#),
        _ => unread(service, error),
    })
}

/// The problem for a read that has failed. Members of another ledger look like members that do not answer.
fn unread(service: &Service, error: ClientError) -> Problem {
    match service.0.judge.other_ledger() {
        Some(why) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::WrongLedger, why)
            .fix("after a reopening, restart the proxy with the new genesis"),
        None => error.into(),
    }
}
