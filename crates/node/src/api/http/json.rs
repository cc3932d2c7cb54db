//! The ledger as JSON, for clients without an SDK. Each route corresponds to a gRPC method, and
//! `/v1/openapi.json` describes all routes.

mod access;
mod apps;
mod blocks;
mod changes;
mod contracts;
mod description;
mod escaped;
mod freshness;
mod input;
mod leases;
mod lists;
mod members;
mod outputs;
mod paging;
pub(crate) mod problem;
mod proofs;
mod roles;
mod shapes;

use crate::api::auth::Reader;
use crate::api::service::Service;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use escaped::Json;
use input::{Expected, NoParameters, Wait};
use problem::{Json as JsonBody, Path, Problem, Query};
use prost::Message;
use quorate_api::v1;
use quorate_types::{ErrorCode, Signature, Transaction};
use shapes::{Explained, Outcome, Standing, Submitted};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// Encoding a larger outcome as JSON is a slow read. Smaller ones must not wait behind readers.
const LARGE_OUTCOME_BYTES: usize = 64 << 10;

#[derive(OpenApi)]
#[openapi(info(
    title = "Quorate",
    description = "The API of one replica of a ledger. Two kinds of answers have a proof. The outcome of a transaction includes a receipt, which `quorate receipt verify` checks against the genesis file. `/v1/proof` returns the value of a key with a proof. All other answers have no proof, so the client must take this replica's word for them. Errors are problem documents (RFC 9457)."
))]
struct Description;

/// Returns the routes under `/v1`, including one that serves the OpenAPI document. `others`
/// describes the routes outside `/v1` and is merged into that document.
pub(crate) fn routes(service: Service, others: utoipa::openapi::OpenApi) -> Router {
    let (router, mut description) = OpenApiRouter::with_openapi(Description::openapi())
        .routes(routes!(status))
        .routes(routes!(genesis))
        .routes(routes!(lists::kv_get))
        .routes(routes!(lists::kv_list))
        .routes(routes!(lists::topic))
        .routes(routes!(lists::topics))
        .routes(routes!(apps::app_get))
        .routes(routes!(apps::app_list))
        .routes(routes!(leases::lease))
        .routes(routes!(leases::leases))
        .routes(routes!(members::members))
        .routes(routes!(proofs::proof))
        .routes(routes!(access::clients))
        .routes(routes!(access::client))
        .routes(routes!(access::operators))
        .routes(routes!(roles::applications))
        .routes(routes!(contracts::contracts))
        .routes(routes!(contracts::query))
        .routes(routes!(roles::list))
        .routes(routes!(roles::role))
        .routes(routes!(roles::rights))
        .routes(routes!(blocks::block))
        .routes(routes!(submit))
        .routes(routes!(outcome))
        .routes(routes!(blocks::events))
        .routes(routes!(error))
        .with_state(service)
        .split_for_parts();
    description.merge(others);
    description::complete(&mut description);
    let description = description.to_pretty_json().expect("the description must have a JSON form");
    let json = [(header::CONTENT_TYPE, "application/json")];
    router.route("/v1/openapi.json", axum::routing::get(move || async move { (json, description) }))
}

/// The status of this replica.
#[utoipa::path(
    get,
    path = "/v1/status",
    responses((status = 200, body = Standing), (status = 400, body = Problem, content_type = problem::TYPE))
)]
async fn status(State(service): State<Service>, _: Query<NoParameters>) -> Json<Standing> {
    Json(service.status(&service.shared.published()).into())
}

/// The genesis file. Before you trust it, run `quorate genesis hash FILE` and compare the result
/// with a hash from a trusted source.
#[utoipa::path(
    get,
    path = "/v1/genesis",
    responses((status = 200, body = String, content_type = "text/plain"), (status = 400, body = Problem, content_type = problem::TYPE))
)]
async fn genesis(State(service): State<Service>, _: Query<NoParameters>) -> String {
    service.shared.genesis_text.to_string()
}

/// Explains an error code, like `quorate explain CODE`.
#[utoipa::path(
    get,
    path = "/v1/errors/{code}",
    params(("code" = String, Path, pattern = "^Q[0-9]{4}$")),
    responses((status = 200, body = Explained), (status = 400, body = Problem, content_type = problem::TYPE), (status = 404, body = Problem, content_type = problem::TYPE))
)]
async fn error(Path(code): Path<String>, _: Query<NoParameters>) -> Result<Json<Explained>, Problem> {
    let code: ErrorCode = code.parse().map_err(|()| ErrorCode::NotFound)?;
    Ok(Json(code.into()))
}

/// Submits a signed transaction in the format that `quorate -o json tx submit --dry-run` prints.
/// Submitting the same transaction again is always safe.
#[utoipa::path(
    post,
    path = "/v1/tx",
    params(Wait),
    request_body = Submitted,
    responses(
        (status = 200, body = Outcome, description = "the transaction has committed: its outputs and its receipt. With `expect=any`, also a failure"),
        (status = 202, body = Outcome, description = "with `expect=any`, no outcome within `wait_ms`: send the same bytes again, or ask at `location`"),
        (status = 400, body = Problem, content_type = problem::TYPE, description = "the bytes are not a transaction"),
        (status = 409, body = Problem, content_type = problem::TYPE, description = "the transaction failed; `outcome` has the receipt, unless the sender lacks a right"),
        (status = 413, body = Problem, content_type = problem::TYPE, description = "the request is larger than any transaction"),
        (status = 415, body = Problem, content_type = problem::TYPE),
        (status = 422, body = Problem, content_type = problem::TYPE, description = "the ledger refuses the transaction"),
        (status = 503, body = Problem, content_type = problem::TYPE, description = "this replica is busy or not ready, or the sender has exhausted its budget"),
        (status = 408, body = Problem, content_type = problem::TYPE, description = "no outcome within `wait_ms`: the transaction may still commit")
    )
)]
async fn submit(
    State(service): State<Service>,
    Query(wait): Query<Wait>,
    JsonBody(body): JsonBody<Submitted>,
) -> Result<Response, Problem> {
    let malformed = || Problem::from(ErrorCode::MalformedTransaction);
    let bytes = hex::decode(body.hex.trim()).map_err(|_| malformed())?;
    let split = bytes.len().checked_sub(Signature::LEN).ok_or_else(malformed)?;
    let (signed, signature) = bytes.split_at(split);
    let transaction = Transaction::from_signed_bytes(signed).map_err(|_| malformed())?;
    let signature = Signature(signature.try_into().map_err(|_| malformed())?);
    let signed = quorate_types::SignedTransaction { transaction, signature };
    let request =
        v1::SubmitAndWaitRequest { tx: Some(quorate_api::transaction_to(&signed)), wait_ms: wait.wait_ms() };
    let answer = service.submit_and_wait(request).await;
    response(&service, answer, Some(signed.transaction), wait).await
}

/// The outcome of a transaction, with the receipt that proves it.
#[utoipa::path(
    get,
    path = "/v1/tx/{txid}",
    params(("txid" = String, Path, pattern = "^[0-9a-fA-F]{64}$"), Wait),
    responses(
        (status = 200, body = Outcome),
        (status = 202, body = Outcome, description = "with `expect=any`, no certified block has the transaction yet"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 409, body = Problem, content_type = problem::TYPE, description = "the transaction failed; `outcome` has the receipt, unless the sender lacks a right"),
        (status = 422, body = Problem, content_type = problem::TYPE, description = "this replica has removed the block"),
        (status = 503, body = Problem, content_type = problem::TYPE),
        (status = 408, body = Problem, content_type = problem::TYPE, description = "no certified block has the transaction yet")
    )
)]
async fn outcome(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(txid): Path<String>,
    Query(wait): Query<Wait>,
) -> Result<Response, Problem> {
    let txid = hex::decode(&txid).map_err(|_| Problem::input("a transaction id has 64 hex digits"))?;
    let request = v1::GetOutcomeRequest { txid, wait_ms: wait.wait_ms() };
    let answer = service.get_outcome(&reader, request).await?;
    response(&service, answer, None, wait).await
}

async fn response(
    service: &Service,
    answer: v1::Outcome,
    sent: Option<Transaction>,
    wait: Wait,
) -> Result<Response, Problem> {
    let is_large = answer.encoded_len() > LARGE_OUTCOME_BYTES;
    let encode = move |service: &Service| {
        let outcome = Outcome::of(answer, sent.as_ref(), &service.shared.trust, wait.from_epoch)?;
        let place = [(header::LOCATION, wait.location(&outcome.txid))];
        Ok(if wait.expect == Expected::Committed && outcome.code.is_some() {
            (place, Problem::not_committed(outcome)).into_response()
        } else if outcome.is_known() {
            Json(outcome).into_response()
        } else {
            (StatusCode::ACCEPTED, place, Json(outcome)).into_response()
        })
    };
    if is_large { service.slowly(encode).await } else { encode(service) }
}
