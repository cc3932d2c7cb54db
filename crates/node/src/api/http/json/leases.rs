//! Shows who holds a lease.

use super::escaped::Json;
use super::freshness::Freshness;
use super::input::Written;
use super::lists::{ListOf, page_after};
use super::problem::{self, Path, Problem, Query};
use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::lists::{self, LeasePage};
use crate::api::reads::max_entries;
use crate::api::service::Service;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_api::json::Bytes;
use quorate_ledger::Snapshot;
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
    /// Whether `height` differs from that of the list's first page.
    moved: bool,
    leases: Vec<NamedLease>,
    /// The path of the next page; null if there are no more leases.
    next: Option<String>,
}

/// The time by which leases count as ended. No block marks the end of a lease (K6), so the time of
/// an idle ledger would keep a lease for ever.
fn now(service: &Service, state: &Snapshot) -> LedgerTime {
    state.time.max(LedgerTime(service.shared.clock.now_ms()))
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
    responses((status = 200, body = Leases), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn leases(
    State(service): State<Service>,
    Extension(reader): Extension<Reader>,
    Query(asked): Query<ListOf>,
) -> Result<Response, Problem> {
    let (freshness, (prefix, after)) = (asked.freshness(), asked.range()?);
    access_log::reads(|| json!({ "locks": access_log::text(&prefix) }));
    reader.needs([Need::prefix(StateKey::Lease(&prefix))])?;
    let read = freshness.slowly(&service, move |service, state| {
        let page =
            lists::leases(state, &prefix, after.as_deref(), max_entries(asked.limit), now(service, state));
        let (LeasePage { held, next: last }, height) = (service.or_stop(page)?, state.height.get());
        let named =
            |(name, lease): (Vec<u8>, _)| NamedLease { name: name.into(), lease: Some(Lease::from(lease)) };
        let leases = held.into_iter().map(named).collect();
        let paging = freshness.page(asked.first_height, height);
        let next = last.map(|last| paging.next(page_after("/v1/leases", &prefix, &last, asked.limit)));
        Ok(Json(Leases { height, moved: paging.has_moved, leases, next }).into_response())
    });
    read.await
}
