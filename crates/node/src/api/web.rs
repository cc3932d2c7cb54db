//! Decides how gRPC may arrive: over HTTP/2, or as gRPC-web from the pages that `api.origins` names.
//!
//! The translation of gRPC-web wraps all routes, including the check of access tokens, which writes
//! trailers. So a translated call meets the same limits and the same budget as any other.

use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::config::Origin;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use tonic::codegen::Service;
use tonic_web::GrpcWebLayer;

/// The binary form of gRPC-web. The text form would copy each answer outside the budget.
const BINARY_TYPES: [&str; 2] = ["application/grpc-web+proto", "application/grpc-web"];
/// How the paths of gRPC methods begin.
const SERVICES: [&str; 2] = ["/quorate.v1.Ledger/", "/grpc."];
/// What a browser learns when it asks before a call (a preflight).
const PERMISSIONS: [(HeaderName, &str); 3] = [
    (header::ACCESS_CONTROL_ALLOW_METHODS, "POST"),
    (
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        "authorization, content-type, grpc-timeout, x-grpc-web, x-user-agent",
    ),
    (header::ACCESS_CONTROL_MAX_AGE, "600"),
];
/// A call that fails at once has its status in these headers.
const EXPOSED: &str = "grpc-status, grpc-message, grpc-status-details-bin";

#[derive(Clone)]
struct Web {
    origins: Arc<[Origin]>,
    translated: Router,
}

/// Wraps `router` so that it refuses gRPC over HTTP/1, and serves gRPC-web if there are `origins`.
pub(crate) fn for_origins(router: Router, origins: &[Origin]) -> Router {
    let web = Web { origins: origins.into(), translated: router.clone().layer(GrpcWebLayer::new()) };
    router.layer(middleware::from_fn_with_state(web, admit))
}

/// Whether `request` is a browser's question whether it may call a gRPC method.
pub(crate) fn is_preflight(request: &Request) -> bool {
    request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
        && SERVICES.iter().any(|service| request.uri().path().starts_with(service))
}

fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get(header::CONTENT_TYPE).map_or(&[], HeaderValue::as_bytes)
}

async fn admit(State(web): State<Web>, request: Request, next: Next) -> Response {
    if is_preflight(&request) || content_type(request.headers()).starts_with(b"application/grpc-web") {
        return web.answer(request).await;
    }
    // Without TLS, a web page can send only HTTP/1. No gRPC library does.
    if is_grpc(request.headers()) && request.version() != Version::HTTP_2 {
        let why = "gRPC needs HTTP/2: use a gRPC library, and let any proxy speak HTTP/2 to this node";
        return Problem::new(StatusCode::HTTP_VERSION_NOT_SUPPORTED, why).into_response();
    }
    next.run(request).await
}

impl Web {
    async fn answer(self, request: Request) -> Response {
        if self.origins.is_empty() {
            let why = "this node takes no gRPC-web: its operator must list the page's origin in api.origins";
            return Problem::forbidden(why).into_response();
        }
        // A browser names the origin in every such request. Other programs could name any.
        let origin = request.headers().get(header::ORIGIN).cloned();
        if origin.as_ref().is_some_and(|origin| self.origins.iter().all(|known| origin != known.as_str())) {
            return Problem::forbidden("api.origins of this node does not list the page's origin")
                .into_response();
        }
        let mut response = match is_preflight(&request) {
            true => (StatusCode::NO_CONTENT, PERMISSIONS).into_response(),
            false => self.call(request).await,
        };
        let headers = response.headers_mut();
        headers.append(header::VARY, HeaderValue::from_static("origin"));
        if let Some(origin) = origin {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED));
        }
        response
    }

    async fn call(mut self, mut request: Request) -> Response {
        if !BINARY_TYPES.iter().any(|kind| kind.as_bytes() == content_type(request.headers())) {
            let why = "this node takes only binary gRPC-web: send application/grpc-web+proto";
            return Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, why).into_response();
        }
        // With this header, a client could ask for an answer in the text form.
        request.headers_mut().remove(header::ACCEPT);
        // A router is always ready.
        self.translated.call(request).await.into_response()
    }
}
