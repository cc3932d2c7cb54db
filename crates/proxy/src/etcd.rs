//! The protocol of etcd 3.6.

mod auth;
mod checks;
mod cluster;
pub mod copy;
mod deleting;
mod election;
mod errors;
mod json;
mod kv;
mod lease;
mod lock;
mod moving;
mod pb;
mod queue;
mod range;
mod streams;
mod txn;
mod watch;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::{from_fn_with_state, map_request};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use quorate_types::coord::Revision;
use quorate_types::roles::KeyRange;
use tonic::Status;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;

use self::errors::status;
use crate::{Error, Item, Store, Users};

/// The term in every header. The proxy hides the ledger's view changes.
const TERM: u64 = 2;

/// The id by which every proxy calls itself and the leader.
const MEMBER_ID: u64 = 1;

/// Requests may be compressed. The limit on a message then also holds for its unpacked size.
const GZIP: CompressionEncoding = CompressionEncoding::Gzip;

/// The settings of [`router_with`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Settings {
    /// If set, clients must log in.
    pub users: Option<Users>,
    /// The URLs of all proxies, for `MemberList`. Without any, it names the one that the client dialled.
    pub advertised: Vec<String>,
    /// Whether `DeleteRange` deletes in steps what is too much for one transaction. Other clients can then
    /// see a part of the keys gone, and a failure can leave the rest.
    pub splits_deletes: bool,
}

/// Serves etcd's gRPC services, their JSON form and `/version`. gRPC needs a listener that accepts
/// HTTP/2.
pub fn router(store: Store) -> Router {
    router_with(store, Settings::default(), Router::new())
}

/// Like [`router`], and also serves `more`. With users, every route needs a token, except the few that
/// clients ask before they log in. Routes that are merged in later are not guarded.
pub fn router_with(store: Store, settings: Settings, more: Router) -> Router {
    let kv = kv::service(store.clone(), settings.splits_deletes).accept_compressed(GZIP);
    let cluster = cluster::Cluster { store: store.clone(), advertised: settings.advertised.into() };
    let maintenance = cluster.maintenance().accept_compressed(GZIP);
    let auth = auth::service(store.clone(), settings.users.clone()).accept_compressed(GZIP);
    let mut router = Router::new()
        .route_service("/etcdserverpb.Auth/Authenticate", auth.clone())
        .route_service("/etcdserverpb.Auth/AuthStatus", auth)
        .route_service("/etcdserverpb.Cluster/MemberList", cluster.members().accept_compressed(GZIP))
        .route_service("/etcdserverpb.Maintenance/Status", maintenance.clone())
        .route_service("/etcdserverpb.Maintenance/Alarm", maintenance.clone())
        .route_service("/etcdserverpb.Maintenance/Defragment", maintenance)
        .route_service("/etcdserverpb.Watch/Watch", watch::service(store.clone()).accept_compressed(GZIP))
        .route_service("/etcdserverpb.Lease/{method}", lease::service(store.clone()).accept_compressed(GZIP))
        .route_service("/v3lockpb.Lock/{method}", lock::service(store.clone()).accept_compressed(GZIP))
        .route_service(
            "/v3electionpb.Election/{method}",
            election::service(store.clone()).accept_compressed(GZIP),
        )
        .merge(moving::routes(store.clone()))
        .route("/version", get(cluster::version));
    for method in ["Range", "Put", "DeleteRange", "Txn", "Compact"] {
        router = router.route_service(&format!("/etcdserverpb.KV/{method}"), kv.clone());
    }
    let all = router.clone().merge(json::routes(&store, router)).merge(more);
    let all = all.fallback(missing).layer(map_request(name_host));
    match settings.users {
        Some(users) => all.layer(from_fn_with_state(users, auth::guard)),
        None => all,
    }
}

/// With `users`, lets `routes` demand one of etcd's tokens, on whichever port they are served.
pub(crate) fn guarded(routes: Router, users: Option<Users>) -> Router {
    match users {
        Some(users) => routes.route_layer(from_fn_with_state(users, auth::guard)),
        None => routes,
    }
}

/// The paths of etcd's methods, in gRPC and in JSON. The router shows many of them only as wildcards.
pub fn method_paths() -> Vec<String> {
    let mut paths = Vec::from_iter(json::paths());
    for service in json::descriptors().services() {
        paths.extend(service.methods().map(|method| format!("/{}/{}", service.full_name(), method.name())));
    }
    paths
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Answers every path that has no route.
async fn missing(request: Request) -> Response {
    if is_grpc(request.headers()) {
        return errors::unimplemented(request.uri().path()).into_http::<Body>();
    }
    let text = "This port speaks etcd's API v3: gRPC, JSON under /v3/, and /version.\n";
    (StatusCode::NOT_FOUND, text).into_response()
}

/// HTTP/2 has the dialled address in the URI, which gRPC services do not see. Copies it to `Host`.
async fn name_host(mut request: Request) -> Request {
    if let Some(Ok(host)) = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str())) {
        request.headers_mut().insert(HOST, host);
    }
    request
}

/// The header of an answer at `revision`.
fn header(store: &Store, revision: Revision) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader {
        cluster_id: store.cluster_id(),
        member_id: MEMBER_ID,
        revision,
        raft_term: TERM,
    })
}

fn key_value(item: &Item) -> pb::KeyValue {
    pb::KeyValue {
        key: item.key.to_vec(),
        create_revision: item.created,
        mod_revision: item.modified,
        version: item.version,
        value: item.value.to_vec(),
        lease: item.lease,
    }
}

/// Reads etcd's notation: no end means only `key`, and a single zero byte means all keys from `key` on.
fn key_range(key: &[u8], range_end: &[u8]) -> KeyRange {
    match range_end {
        [] => KeyRange::key(key),
        [0] => KeyRange { from: key.to_vec(), to: None },
        // An end before the start leaves the range empty.
        end => KeyRange { from: key.to_vec(), to: Some(end.max(key).to_vec()) },
    }
}

/// The longest gRPC message that the proxy reads. It lies above the limit for writes, so that most
/// oversize writes get etcd's "request is too large", as they do from etcd.
fn max_message_bytes(store: &Store) -> usize {
    store.max_staged_bytes().saturating_add(256 << 10).max(2 << 20)
}

/// Refuses at once if the client asked for a leader and the ledger has no quorum.
fn require_leader(store: &Store, metadata: &MetadataMap) -> Result<(), Status> {
    let required = metadata.get("hasleader").is_some_and(|value| value == "true");
    if required && !*store.quorum().borrow() { Err(status(Error::NoQuorum)) } else { Ok(()) }
}

#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod router_tests;
#[cfg(test)]
mod tests;
