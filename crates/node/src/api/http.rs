//! Serves metrics, health probes and the JSON API over plain HTTP, on the same listener as gRPC.

pub(crate) mod json;
pub(crate) mod paths;

use crate::api::certificate::RenewedTls;
use crate::api::errors::{self, Reason, refuse};
use crate::api::health::why_not_ready;
use crate::api::service::Service;
use crate::api::{auth, delivery, hosts, web};
use crate::config::Origin;
use crate::diagnostics::metrics::text::in_older_format;
use crate::pipeline::shared::Shared;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use json::problem::Problem;
use quorate_pbft::ReplicaStatus;
use quorate_system::wall_ms;
use std::time::{Duration, Instant};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// If the core thread publishes no status for this long, it counts as stuck.
const STUCK_LIMIT: Duration = Duration::from_secs(5);

/// Combines the gRPC and HTTP routes. Pages from `origins` may use gRPC-web.
pub(crate) fn routes(grpc: Router, service: Service, origins: &[Origin]) -> Router {
    let (shared, has_tls) = (service.shared.clone(), service.tls.is_some());
    let probes = OpenApiRouter::new()
        .routes(routes!(metrics))
        .routes(routes!(livez))
        .routes(routes!(readyz))
        .with_state(service.clone());
    let (probes, description) = probes.split_for_parts();
    let router = grpc
        .route_layer(middleware::from_fn(only_grpc))
        .merge(json::routes(service, description))
        .merge(probes)
        .method_not_allowed_fallback(wrong_method)
        .route_layer(middleware::from_fn(delivery::deliver))
        .route_layer(middleware::from_fn_with_state(shared.clone(), auth::check))
        .fallback(unknown_path);
    let router = web::for_origins(paths::tidied(router), origins);
    // With TLS, a browser compares the name with the certificate.
    if has_tls { router } else { router.layer(middleware::from_fn_with_state(shared, hosts::check)) }
}

/// Whether a request is gRPC. A gRPC request must be answered with a gRPC status, even when the
/// request fails.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Refuses plain HTTP requests to the paths of gRPC methods. Without this check, the gRPC server
/// would send a misleading answer: status 200 and no content.
async fn only_grpc(request: Request, next: Next) -> Response {
    if is_grpc(request.headers()) {
        return errors::detailed(next.run(request).await);
    }
    let why = "this path is for gRPC; /v1/openapi.json lists the paths for HTTP";
    Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, why).into_response()
}

async fn unknown_path(request: Request) -> Response {
    let path = request.uri().path();
    if is_grpc(request.headers()) {
        return refuse(Reason::Unsupported, format!("this node has no method {path}")).into_http();
    }
    let what = match path {
        "/" => "this Quorate node serves no web page: to see the ledger in a browser, run `quorate console`"
            .into(),
        path => format!("this node has no path {path}"),
    };
    let why = format!("{what}; /v1/openapi.json lists all paths, and health probes ask /livez or /readyz");
    Problem::new(StatusCode::NOT_FOUND, why).into_response()
}

async fn wrong_method(method: Method, request: Request) -> Problem {
    let why = format!("{} does not take {method}; see the header `allow`", request.uri().path());
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, why)
}

/// Metrics of this node for Prometheus. The answer is in OpenMetrics format if the request accepts
/// that format.
#[utoipa::path(
    get,
    path = "/metrics",
    responses((status = 200, content((String = "text/plain"), (String = "application/openmetrics-text"))))
)]
async fn metrics(State(service): State<Service>, headers: HeaderMap) -> impl IntoResponse {
    let shared = &service.shared;
    let expires_ms = service.tls.as_deref().and_then(RenewedTls::expires_ms);
    shared.metrics.certificate_expires(expires_ms, wall_ms());
    let published = shared.published();
    let members = shared.trust.members();
    let quorum = members.quorums().strong();
    let status = ReplicaStatus { certified: shared.certified(&published.status), ..published.shown() };
    // A standby counts for no quorum. Without its primary, it must not pass for a quorum of one.
    let is_cut_off = shared.is_standby() && published.connected == 1;
    shared.metrics.replica(
        &status,
        if is_cut_off { 0 } else { published.connected },
        quorum,
        members.count(),
    );
    shared.metrics.voting(shared.voting(&published));
    shared.primaries.set_gauges();
    shared.metrics.unreplicated(shared.unreplicated_blocks(&published.status));
    for (peer, member) in members.iter().filter(|(peer, _)| *peer != published.status.me) {
        let rtt = published.rtts.get(&peer).copied();
        shared.metrics.peer(&member.name, &service.network.of(peer), rtt);
        shared.metrics.rivals(&member.name, shared.peer_faults.rivals(peer, Instant::now()).len());
    }
    let text = shared.metrics.encode();
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|kinds| kinds.to_str().ok());
    if accepted.into_iter().any(|kinds| kinds.contains("application/openmetrics-text")) {
        return (
            [(header::CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")],
            text,
        );
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], in_older_format(&text))
}

/// Whether this node is alive. If it is not, a restart may help.
#[utoipa::path(
    get,
    path = "/livez",
    responses((status = 200, body = String, content_type = "text/plain"), (status = 503, body = String, content_type = "text/plain"))
)]
async fn livez(State(service): State<Service>) -> (StatusCode, String) {
    core_moves(&service.shared)
}

/// Whether the core thread still publishes its status.
fn core_moves(shared: &Shared) -> (StatusCode, String) {
    let since = shared.published().at.elapsed();
    if since < STUCK_LIMIT {
        (StatusCode::OK, "ok\n".to_owned())
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, format!("the core thread has published no status for {since:?}\n"))
    }
}

/// Whether this node accepts transactions. If it does not, the answer says why.
#[utoipa::path(
    get,
    path = "/readyz",
    responses((status = 200, body = String, content_type = "text/plain"), (status = 503, body = String, content_type = "text/plain"))
)]
async fn readyz(State(service): State<Service>) -> (StatusCode, String) {
    match why_not_ready(&service.shared) {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}
