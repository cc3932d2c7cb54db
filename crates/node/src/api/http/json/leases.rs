//! Shows who holds a lease.

use super::escaped::Json;
use super::freshness::Freshness;
use super::input::Written;
use super::lists::ListOf;
use super::paging::now;
use super::problem::{self, Path, Problem, Query};
use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::json::Bytes;
use quorate_ledger::KvScan;
use quorate_types::{LedgerTime, StateKey};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

/// A granted lease.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Lease {
    /// The fencing token. It is a decimal number in a string, because it can exceed 2^53.
    fence: String,
    /// The public key of the client that acquired the lease.
    sender: String,
    /// The id, in hex, that tells the holder from other processes with the same key.
    holder: String,
    /// What the holder says about itself.
    about: Bytes,
    /// The ledger time at which the lease ends, unless it is renewed.
    expires_ms: u64,
}

impl From<quorate_types::Lease> for Lease {
    fn from(lease: quorate_types::Lease) -> Self {
        Self {
            fence: lease.fence.to_string(),
            sender: hex::encode(lease.sender.0),
            holder: hex::encode(lease.holder),
            about: lease.about.into(),
            expires_ms: lease.expires.0,
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct NamedLease {
    name: Bytes,
    /// Null if nobody holds the lease.
    lease: Option<Lease>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Leases {
    /// The block whose state this page shows.
    height: u64,
    leases: Vec<NamedLease>,
    /// The path of the next page; null if there are no more leases.
    next: Option<String>,
}

fn held(leaf: &[u8], now: LedgerTime) -> Option<Lease> {
    quorate_types::Lease::from_bytes(leaf).ok().filter(|lease| lease.holds_at(now)).map(Lease::from)
}

/// Who holds a lease. A lease whose end has passed on this replica's clock counts as free.
#[utoipa::path(
    get,
    path = "/v1/leases/{name}",
    params(("name" = String, Path, description = "the name of the lease, percent-encoded; slashes need no encoding"), Written),
    responses((status = 200, body = NamedLease), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn lease(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Path(name): Path<String>,
    Query(asked): Query<Written>,
) -> Result<Response, Problem> {
    let name = asked.encoding.read(name)?;
    access_log::reads(|| json!({ "lock": access_log::text(&name) }));
    reader.needs([Need::key(StateKey::Lease(&name))])?;
    let read = Freshness(asked.read, asked.wait_ms).quickly(&service, |service, state| {
        let leaf = service.or_stop(state.get(&StateKey::Lease(&name)))?;
        let lease = leaf.and_then(|leaf| held(&leaf, now(service, state)));
        Ok(Json(NamedLease { name: name.into(), lease }).into_response())
    });
    read.await
}

/// The leases that are held, in the order of their names.
#[utoipa::path(
    get,
    path = "/v1/leases",
    params(ListOf),
    responses((status = 200, body = Leases), (status = 400, body = Problem, content_type = problem::TYPE), (status = 410, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn leases(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let paging = asked.paging()?;
    access_log::reads(|| json!({ "locks": access_log::text(&paging.prefix) }));
    reader.needs([Need::prefix(StateKey::Lease(&paging.prefix))])?;
    let read = paging.answer(&service, |page| {
        let leases = page.scan(&StateKey::Lease(&[]).to_bytes(), KvScan::BYTES, |page, name, leaf| {
            Ok(held(leaf, page.now)
                .map(|lease| NamedLease { name: name.to_vec().into(), lease: Some(lease) }))
        })?;
        Ok(Leases { height: page.height(), leases, next: page.next("/v1/leases") })
    });
    read.await
}
