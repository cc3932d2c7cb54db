//! The JSON endpoints that list and query contracts. A call is a transaction, for `/v1/tx`.

use super::escaped::Json;
use super::freshness::Freshness;
use super::input::Fresh;
use super::problem::{self, Path, Problem, Query};
use crate::api::access_log;
use crate::api::auth::Reader;
use crate::api::service::Service;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate_api::json::{Bytes, fail_text};
use quorate_api::v1;
use quorate_types::FailReason;
use quorate_types::contracts::ContractRecord;
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Contracts {
    /// The block whose state this answer shows.
    height: u64,
    contracts: Vec<Contract>,
}

#[derive(Serialize, ToSchema)]
struct Contract {
    name: String,
    /// The SHA-256 of the module.
    hash: String,
    /// The length of the module.
    bytes: u32,
    /// The block that deployed the module.
    deployed: u64,
    paused: bool,
}

/// The contracts, sorted by name.
#[utoipa::path(
    get,
    path = "/v1/contracts",
    params(Fresh),
    responses((status = 200, body = Contracts), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn contracts(
    State(service): State<Service>,
    Query(asked): Query<Fresh>,
) -> Result<Response, Problem> {
    access_log::reads(|| json!({ "access": "contracts" }));
    let read = Freshness(asked.read, asked.wait_ms).records(&service, |service| {
        service.check_readable()?;
        let state = service.shared.state.read();
        let contract = |name: String| {
            let ContractRecord { paused, deployed, module } = state.contract(&name)?;
            Some(Contract {
                name,
                hash: module.hash.to_string(),
                bytes: module.bytes,
                deployed: deployed.get(),
                paused,
            })
        };
        let contracts = state.applications().into_iter().filter_map(contract).collect();
        let (height, time) = (state.height().get(), state.time());
        drop(state);
        Ok((height, time.0, Json(Contracts { height, contracts }).into_response()))
    });
    read.await
}

#[derive(Serialize, ToSchema)]
pub(super) struct ContractAnswer {
    /// The block whose state the call has seen.
    height: u64,
    /// Whether the call would commit.
    ok: bool,
    /// Why it would fail; null if it would commit.
    reason: Option<&'static str>,
    output: Bytes,
    fuel: u64,
}

/// Runs a call of a contract on this replica's state, and discards its writes. The body is the payload.
/// The call's sender is the key of the access token, or 32 zeros without one. A private ledger demands a
/// token, and the right to call the contract or to read all its keys.
#[utoipa::path(
    post,
    path = "/v1/query/{contract}",
    params(("contract" = String, Path, description = "the name of the contract", pattern = "^[a-z][a-z0-9-]{0,31}$"), Fresh),
    request_body(content = String, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = ContractAnswer, description = "what the call would do, even if it would fail"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 401, body = Problem, content_type = problem::TYPE, description = "the access token is invalid, or a private ledger has got none"),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "the ledger has no such contract"),
        (status = 413, body = Problem, content_type = problem::TYPE, description = "the payload is larger than any transaction"),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn query(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(name): Path<String>,
    Query(asked): Query<Fresh>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    // An invalid token must not make it the query of another sender.
    if headers.contains_key(header::AUTHORIZATION) {
        reader.key()?;
    }
    let most = service.shared.trust.genesis().parameters.max_transaction_bytes as usize;
    let too_large =
        |_| Problem::new(StatusCode::PAYLOAD_TOO_LARGE, format!("a payload may have at most {most} bytes"));
    let read = async {
        let payload = axum::body::to_bytes(body, most).await.map_err(too_large)?.into();
        let v1::ContractAnswer { height, block_time_ms, reason, output, fuel } =
            service.query_contract(&reader, v1::QueryContractRequest { name, payload, at_least: 0 }).await?;
        let reason = u8::try_from(reason).ok().and_then(FailReason::from_code).map(fail_text);
        let answer = ContractAnswer { height, ok: reason.is_none(), reason, output: output.into(), fuel };
        service.slowly(move |_| Ok((height, block_time_ms, Json(answer).into_response()))).await
    };
    Freshness(asked.read, asked.wait_ms).around(&service, read).await
}
