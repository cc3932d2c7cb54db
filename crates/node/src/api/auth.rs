//! Authorizes requests to a private ledger, which only registered keys may read.

use crate::api::access_log;
use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::pipeline::shared::{Shared, wall_millis};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::{FutureExt, StreamExt};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use quorate_proof::AccessToken;
use quorate_types::{ErrorCode, PublicKey, RegistryMode};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Routes that need no access token, since they reveal nothing of the ledger's content. Even the
/// routes that submit transactions reveal nothing: they tell an unregistered sender only that it is
/// not registered.
const PUBLIC_ROUTES: [&str; 12] = [
    "/livez",
    "/readyz",
    "/metrics",
    "/v1/status",
    "/v1/openapi.json",
    "/v1/tx",
    "/quorate.v1.Ledger/SubmitStream",
    "/quorate.v1.Ledger/SubmitAndWait",
    "/quorate.v1.Ledger/GetMark",
    "/quorate.v1.Ledger/GetStatus",
    "/quorate.v1.Ledger/GetHandovers",
    "/quorate.v1.Ledger/GetMembers",
];
/// Routes that stream new blocks for as long as the client listens. The node ends such a stream
/// when the access token of the request expires. The client then asks again with a new token.
const ENDLESS_ROUTES: [&str; 2] = ["/v1/events", "/quorate.v1.Ledger/Subscribe"];
/// How often a node checks that a client which is streaming blocks may still read the ledger.
const REGISTRY_CHECK: Duration = Duration::from_millis(500);
/// Path prefixes of further routes that need no access token: the gRPC services for health and
/// reflection, and the explanations of error codes.
const PUBLIC_BEGINNINGS: [&str; 2] = ["/grpc.", "/v1/errors/"];

/// Forwards `request` to `next` if the route is public or the caller has read access. Refuses any
/// other request, and gives the reason.
pub(crate) async fn check(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if is_public(path) {
        return next.run(request).await;
    }
    let (is_endless, is_grpc) = (ENDLESS_ROUTES.contains(&path), is_grpc(request.headers()));
    if !is_private(&shared) {
        let response = next.run(request).await;
        // Anyone may read now, but the ledger may become private while a client is still streaming
        // blocks. So wrap the stream's body to end it at that moment. An error response needs no
        // wrapper, because it ends by itself.
        return match is_endless && response.status().is_success() {
            true => response.map(|body| end_after(body, became_private(shared), is_grpc)),
            false => response,
        };
    }
    match may_read(&shared, request.headers()) {
        Ok((key, left)) if is_endless => {
            access_log::reader(key, || access_log::name_of(&shared.state.read(), &key));
            let end = lost_right(shared, key, left);
            next.run(request).await.map(|body| end_after(body, end, is_grpc))
        }
        Ok((key, _)) => {
            access_log::reader(key, || access_log::name_of(&shared.state.read(), &key));
            next.run(request).await
        }
        Err(why) => {
            access_log::refused(&why);
            if is_grpc { refusal(&why).into_http() } else { Problem::unauthenticated(why).into_response() }
        }
    }
}

/// Whether `path` is public. A public path reveals nothing of the ledger's content, so it needs no
/// access token.
pub(crate) fn is_public(path: &str) -> bool {
    PUBLIC_ROUTES.contains(&path) || PUBLIC_BEGINNINGS.iter().any(|beginning| path.starts_with(beginning))
}

fn refusal(why: &str) -> tonic::Status {
    tonic::Status::unauthenticated(format!("{}: {why}", ErrorCode::MayNotRead.text().what))
}

fn is_private(shared: &Shared) -> bool {
    shared.state.read().registry_mode() == RegistryMode::Private
}

/// Polls until the ledger becomes private. The caller then ends a stream that began without an
/// access token. Returns the error message for that stream's client.
async fn became_private(shared: Arc<Shared>) -> &'static str {
    while !is_private(&shared) {
        tokio::time::sleep(REGISTRY_CHECK).await;
    }
    "the ledger has become private; ask again with an access token"
}

/// Completes when the reader's token expires, or shortly after the ledger removes or freezes `key`.
/// Returns the reason why the reader lost access.
async fn lost_right(shared: Arc<Shared>, key: PublicKey, left: Duration) -> &'static str {
    let removed = async {
        while shared.state.read().is_registered(&key) {
            tokio::time::sleep(REGISTRY_CHECK).await;
        }
    };
    match tokio::time::timeout(left, removed).await {
        Ok(()) => "the ledger has removed or frozen this key",
        Err(_) => "the access token has expired; ask again with a new one",
    }
}

/// Wraps `body` so that the stream ends when the future `end` completes. The future's output says
/// why the stream ended. For a gRPC client, this text is sent in the response's trailers.
fn end_after(body: Body, end: impl Future<Output = &'static str> + Send + 'static, is_grpc: bool) -> Body {
    let (ended, mut why) = oneshot::channel();
    // Ignore a failed `send`, which only means that the client has disconnected.
    let end = end.map(|reason| ended.send(reason).is_ok());
    let frames = BodyStream::new(body).take_until(Box::pin(end));
    let trailers = async move {
        let mut trailers = HeaderMap::new();
        let reason = why.try_recv().ok().filter(|_| is_grpc)?;
        refusal(reason).add_header(&mut trailers).is_ok().then_some(Ok(trailers))
    };
    Body::new(StreamBody::new(frames).with_trailers(trailers))
}

/// Returns the key of a request's access token, and how long the token is still valid.
///
/// # Errors
/// If the request is not authorized to read. The error message gives the reason.
fn may_read(shared: &Shared, headers: &HeaderMap) -> Result<(PublicKey, Duration), String> {
    let value = headers.get(header::AUTHORIZATION).ok_or("the request has no access token")?;
    let value = value.to_str().map_err(|_| "the access token is not text")?;
    let token = AccessToken::from_header(value).map_err(|error| error.to_string())?;
    let now = wall_millis();
    token.verify(&shared.trust.ledger(), now).map_err(|error| error.to_string())?;
    // Look up the key in the latest executed state, so that a removed key loses its access at once.
    if !shared.state.read().is_registered(&token.key) {
        return Err(format!(
            "the ledger has not registered the key {}",
            quorate_crypto::public_key_to_text(&token.key)
        ));
    }
    Ok((token.key, Duration::from_millis(token.until_ms.saturating_sub(now))))
}

#[cfg(test)]
mod tests;
