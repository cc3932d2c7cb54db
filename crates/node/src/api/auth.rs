//! Authorizes requests to a private ledger, which only registered keys may read.

use crate::api::access_log;
use crate::api::delivery::BLOCK_STREAMS;
use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::pipeline::channel::lock;
use crate::pipeline::shared::{Shared, wall_millis};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use http_body::{Body as _, Frame};
use http_body_util::StreamBody;
use quorate_proof::AccessToken;
use quorate_types::{ErrorCode, KeyRecord, PublicKey, RegistryMode, StateKey};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

/// Routes that need no access token. The routes that submit transactions tell an unregistered sender
/// only that it is not registered. However, they return the receipt of a registered sender's
/// transaction to anyone who resends its signed bytes.
const PUBLIC_ROUTES: [&str; 13] = [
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
    "/quorate.v1.Ledger/GetReady",
];
/// How often a node checks that the client of a waiting call or a stream may still read the ledger.
const REGISTRY_CHECK: Duration = Duration::from_millis(500);
/// Path prefixes of further routes that need no access token: the gRPC services for health and
/// reflection, and the explanations of error codes.
const PUBLIC_BEGINNINGS: [&str; 2] = ["/grpc.", "/v1/errors/"];

/// The key of a valid access token, and when that token expires.
type Reader = (PublicKey, u64);

/// Forwards `request` to `next` if the route is public or the caller has read access. Refuses any
/// other request, and gives the reason. A call can take long, and the client chooses how long. So
/// the right is checked again while the call waits, and before its answer leaves.
pub(crate) async fn check(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if is_public(path) {
        return next.run(request).await;
    }
    let (is_stream, is_grpc) = (BLOCK_STREAMS.contains(&path), is_grpc(request.headers()));
    let (token, mut reader) = (request.headers().get(header::AUTHORIZATION).cloned(), None);
    let mut may_read = || {
        // The token is verified once, as soon as the ledger is private.
        if reader.is_none() && is_private(&shared) {
            let (key, _) = *reader.insert(verify(&shared, token.as_ref())?);
            access_log::reader(key, || access_log::name_of(&shared.state.read(), &key));
            return Ok(());
        }
        lost_right(&shared, reader).map_or(Ok(()), |why| Err(why.to_owned()))
    };
    let answered = async {
        may_read()?;
        let mut answer = pin!(next.run(request));
        loop {
            let response = tokio::time::timeout(REGISTRY_CHECK, &mut answer).await;
            may_read()?;
            if let Ok(response) = response {
                return Ok::<_, String>(response);
            }
        }
    };
    match answered.await {
        // An error needs no watching, because it ends by itself.
        Ok(response) if is_stream && response.status().is_success() && !response.body().is_end_stream() => {
            response.map(|body| end_when(body, move || lost_right(&shared, reader), is_grpc))
        }
        Ok(response) => response,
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

/// Says why a client may not read any more, or returns `None` if it may. `reader` is `None` if the
/// client needed no token so far.
fn lost_right(shared: &Shared, reader: Option<Reader>) -> Option<&'static str> {
    let state = shared.state.read();
    match reader {
        _ if state.registry_mode() != RegistryMode::Private => None,
        None => Some("the ledger has become private; ask again with an access token"),
        Some((key, _)) if !state.is_registered(&key) => Some("the ledger has removed or frozen this key"),
        Some((_, until_ms)) => {
            (wall_millis() >= until_ms).then_some("the access token has expired; ask again with a new one")
        }
    }
}

/// The body of a stream, which a task can end while the client is not reading.
struct Watched {
    /// The body, or why it was ended. `Err(None)` once the client has been told.
    body: Result<Body, Option<&'static str>>,
    reader: Option<Waker>,
}

/// Wraps `body` so that the stream ends once `lost` gives a reason. For a gRPC client, the reason is
/// sent in the response's trailers. `lost` is asked before each message. A task asks it too, and
/// drops `body` with all that it holds, because nobody polls a stream whose client does not read.
fn end_when(
    body: Body,
    lost: impl Fn() -> Option<&'static str> + Clone + Send + 'static,
    is_grpc: bool,
) -> Body {
    let watched = Arc::new(Mutex::new(Watched { body: Ok(body), reader: None }));
    let (weak, is_lost) = (Arc::downgrade(&watched), lost.clone());
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(REGISTRY_CHECK).await;
            let Some(watched) = weak.upgrade() else { return };
            let Some(why) = is_lost() else { continue };
            let mut watched = lock(&watched);
            if watched.body.is_ok() {
                watched.body = Err(Some(why));
            }
            return watched.reader.take().into_iter().for_each(Waker::wake);
        }
    });
    let frames = stream::poll_fn(move |context| {
        let mut watched = lock(&watched);
        if let Ok(body) = &mut watched.body {
            let Poll::Ready(frame) = Pin::new(body).poll_frame(context) else {
                watched.reader = Some(context.waker().clone());
                return Poll::Pending;
            };
            let is_data = matches!(&frame, Some(Ok(frame)) if frame.is_data());
            match lost().filter(|_| is_data) {
                Some(why) => watched.body = Err(Some(why)),
                None => return Poll::Ready(frame),
            }
        }
        let why = watched.body.as_mut().err().and_then(Option::take).filter(|_| is_grpc);
        let mut trailers = HeaderMap::new();
        let is_told = why.is_some_and(|why| refusal(why).add_header(&mut trailers).is_ok());
        Poll::Ready(is_told.then(|| Ok(Frame::trailers(trailers))))
    });
    Body::new(StreamBody::new(frames))
}

/// Verifies the header `token` of a request.
///
/// # Errors
/// If the request is not authorized to read. The error message gives the reason.
fn verify(shared: &Shared, token: Option<&HeaderValue>) -> Result<Reader, String> {
    let value = token.ok_or("the request has no access token")?;
    let value = value.to_str().map_err(|_| "the access token is not text")?;
    let token = AccessToken::from_header(value).map_err(|error| error.to_string())?;
    token.verify(&shared.trust.ledger(), wall_millis()).map_err(|error| error.to_string())?;
    // Look up the key in the latest executed state, so that a removed key loses its access at once.
    let state = shared.state.read();
    if !state.is_registered(&token.key) {
        let record =
            state.get(&StateKey::KeyRecord(token.key)).and_then(|leaf| KeyRecord::from_bytes(leaf).ok());
        let key = quorate_crypto::public_key_to_text(&token.key);
        return Err(match record {
            Some(record) if record.removed => {
                format!("an operator has removed the client with the key {key}")
            }
            Some(record) if record.ends.is_some_and(|ends| ends <= state.time()) => {
                format!("the client has replaced the key {key}")
            }
            Some(record) if record.frozen => format!("an operator has frozen the client with the key {key}"),
            _ => format!("the ledger has not registered the key {key}"),
        });
    }
    Ok((token.key, token.until_ms))
}

#[cfg(test)]
mod tests;
