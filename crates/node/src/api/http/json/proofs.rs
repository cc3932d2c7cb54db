//! Serves parts of the state with proofs, as files that `quorate receipt verify` checks.

use super::apps::{check_known, key_of};
use super::freshness::{Freshness, Read};
use super::input::{DEFAULT_WAIT_MS, Encoding};
use super::problem::{self, Path, Problem, Query};
use crate::api::auth::Reader;
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use quorate_api::v1;
use quorate_proof::{ProvenState, StateProof};
use quorate_types::{Epoch, ErrorCode, Handover, StateKey, operation};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Proven {
    /// What the key names: a key of the application (the default), or a lease or topic of `kv`.
    #[serde(default)]
    #[param(inline)]
    of: Kind,
    /// The application that has the key. The default is that of the genesis.
    #[param(nullable = false)]
    app: Option<String>,
    /// The answer must reflect at least this block height.
    #[serde(default)]
    at_least: u64,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    read: Read,
    /// How long to wait for the height `at_least`, or for a current read, in milliseconds: 10,000
    /// by default, and at most 30,000.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
    /// The encoding of the key in the URL.
    #[serde(default)]
    #[param(inline)]
    encoding: Encoding,
    /// Leaves out of the proof the handovers that lead to this epoch. `quorate receipt verify` then
    /// takes them from a whole proof, with `--handovers FILE`.
    #[serde(default)]
    from_epoch: u64,
}

#[derive(Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Key,
    Lease,
    Topic,
}

/// The value of a key after the last certified block, with a proof. If the key is absent, the proof
/// shows its absence. `quorate receipt verify FILE` checks the answer.
#[utoipa::path(
    get,
    path = "/v1/proof/{key}",
    params(("key" = String, Path, description = "the key, percent-encoded"), Proven),
    responses(
        (status = 200, body = Object, content_type = "application/json"),
        (status = 400, body = Problem, content_type = problem::TYPE),
        (status = 404, body = Problem, content_type = problem::TYPE, description = "this replica has not reached `at_least` in time, or knows no application `app`"),
        (status = 503, body = Problem, content_type = problem::TYPE)
    )
)]
pub(super) async fn proof(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(key): Path<String>,
    Query(asked): Query<Proven>,
) -> Result<Response, Problem> {
    let name = asked.encoding.read(key)?;
    check_known(&service, asked.app.as_deref())?;
    let key = match asked.of {
        Kind::Key => key_of(asked.app.as_ref().unwrap_or(&service.shared.trust.genesis().app), &name),
        _ if asked.app.as_ref().is_some_and(|app| app != operation::APP) => {
            return Err(Problem::input("only the application kv has leases and topics: leave out `app`"));
        }
        Kind::Lease => StateKey::Lease(&name),
        Kind::Topic => StateKey::Topic(&name),
    };
    let (key, freshness) = (key.to_bytes(), Freshness(asked.read, asked.wait_ms));
    let keys = vec![key.clone()];
    let file = move |state, handovers| StateProof { key, state, handovers }.to_json();
    answer(&service, &reader, keys, asked.at_least, asked.from_epoch, freshness, file).await
}

/// Answers with the `file` that proves `keys`. It gets their state, and the handovers that a client
/// needs to verify the state's certificate if it knows `from_epoch`.
pub(super) async fn answer(
    service: &Service,
    reader: &Reader,
    keys: Vec<Vec<u8>>,
    at_least: u64,
    from_epoch: u64,
    freshness: Freshness,
    file: impl FnOnce(ProvenState, Vec<Handover>) -> String + Send + 'static,
) -> Result<Response, Problem> {
    // A proven state is certified, so a current read needs nothing more.
    freshness.catch_up(service).await?;
    let wait_ms = freshness.1.unwrap_or(DEFAULT_WAIT_MS);
    let request = v1::ProveStateRequest { keys, at_least, wait_ms, ..v1::ProveStateRequest::default() };
    let state = service.prove_state(reader, request).await.map_err(|status| match status.code() {
        tonic::Code::FailedPrecondition => Problem::from(ErrorCode::TooOld).with_cause_of(&status),
        _ => Problem::from(status),
    })?;
    let state = quorate_api::proven_state_from(state).map_err(|_| ErrorCode::Internal)?;
    let handovers = service.shared.trust.handovers_between(Epoch::new(from_epoch), state.certificate.epoch);
    let mut headers = freshness.consistency("proven");
    headers.insert("quorate-height", state.header.height.get().into());
    let json = [(header::CONTENT_TYPE, "application/json")];
    service.slowly(move |_| Ok((json, headers, file(state, handovers)).into_response())).await
}
