//! Authorizes requests to a private ledger, which only registered keys may read, and only as far as
//! their roles allow (A14).

pub(crate) mod need;
mod routes;

pub(crate) use need::Need;
pub(crate) use routes::{Demand, is_public};

use crate::api::access_log;
use crate::api::delivery::BLOCK_STREAMS;
use crate::api::errors::{self, Reason};
use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use http_body::{Body as _, Frame};
use http_body_util::StreamBody;
use quorate_api::Cause;
use quorate_ledger::State as LedgerState;
use quorate_proof::AccessToken;
use quorate_types::roles::{DEFAULT, Grant};
use quorate_types::{KeyRecord, PublicKey, RegistryMode, StateKey};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Poll, Waker};
use std::time::Duration;

/// How often a node checks that the client of a waiting call or a stream may still read the ledger.
const REGISTRY_CHECK: Duration = Duration::from_millis(500);

/// Why a caller may not read.
#[derive(Clone, Debug)]
pub(crate) enum Denied {
    /// The caller has no valid token of a registered key.
    Token(String),
    /// The caller's roles lack a right.
    Right(Need),
}

impl Denied {
    fn cause(&self) -> Cause {
        match self {
            Self::Token(_) => Reason::NotRegistered.into(),
            Self::Right(need) => need.cause(),
        }
    }

    fn why(&self) -> String {
        match self {
            Self::Token(why) => why.clone(),
            Self::Right(need) => need.refusal(),
        }
    }
}

impl From<Denied> for tonic::Status {
    fn from(denied: Denied) -> Self {
        errors::may_not_read(denied.cause(), &denied.why())
    }
}

impl From<Denied> for Problem {
    fn from(denied: Denied) -> Self {
        let cause = denied.cause();
        let problem = match denied {
            Denied::Token(why) => Self::unauthenticated(why),
            Denied::Right(need) => Self::lacks_right(need.refusal()),
        };
        problem.caused_by(cause)
    }
}

/// The caller of a route that is not public. Handlers find it among the request's extensions.
#[derive(Clone)]
pub(crate) struct Reader(Arc<Call>);

struct Call {
    shared: Arc<Shared>,
    /// The request's header with the token.
    header: Option<HeaderValue>,
    /// The key of the caller's valid token, and when that token expires. Unset until it is needed.
    token: OnceLock<(PublicKey, u64)>,
    /// The rights that the call needs. `None` until its handler has named them.
    needs: Mutex<Option<Vec<Need>>>,
}

impl Reader {
    /// Names all rights that the call needs. They are checked now, while the call waits, and before
    /// its answer leaves.
    pub(crate) fn needs(&self, needs: impl IntoIterator<Item = Need>) -> Result<(), Denied> {
        *lock(&self.0.needs) = Some(needs.into_iter().collect());
        self.check()
    }

    /// Whether the caller may read everything.
    pub(crate) fn reads_everything(&self) -> bool {
        let state = self.0.shared.state.read();
        !is_private(&state) || self.0.token.get().is_some_and(|(key, _)| state.reads_everything(key))
    }

    pub(crate) fn has_token(&self) -> bool {
        self.0.header.is_some()
    }

    /// The caller's key, which must be registered. This needs a token even if the ledger is not private.
    pub(crate) fn key(&self) -> Result<PublicKey, Denied> {
        if let Some((key, _)) = self.0.token.get() {
            return Ok(*key);
        }
        let shared = &self.0.shared;
        let verified = verify(shared, self.0.header.as_ref()).map_err(Denied::Token)?;
        let (key, _) = *self.0.token.get_or_init(|| verified);
        access_log::reader(key, || access_log::name_of(&shared.state.read(), &key));
        Ok(key)
    }

    /// Like [`Reader::check`], but first verifies the token if that is due. The token is verified once,
    /// as soon as the ledger is private.
    fn admit(&self) -> Result<(), Denied> {
        if self.0.token.get().is_none() && is_private(&self.0.shared.state.read()) {
            self.key()?;
        }
        self.check()
    }

    /// Checks the caller's rights in the latest executed state.
    fn check(&self) -> Result<(), Denied> {
        let state = self.0.shared.state.read();
        let why = match self.0.token.get() {
            _ if !is_private(&state) => return Ok(()),
            None => "the ledger has become private; ask again with an access token",
            Some((key, _)) if !state.is_registered(key) => "the ledger has removed or frozen this key",
            Some((_, until_ms)) if self.0.shared.clock.now_ms() >= *until_ms => {
                "the access token has expired; ask again with a new one"
            }
            Some((key, _)) => {
                let needs = lock(&self.0.needs);
                let lacked = needs.iter().flatten().find(|need| !need.is_met(&state, key));
                return lacked.map_or(Ok(()), |need| Err(Denied::Right(need.clone())));
            }
        };
        Err(Denied::Token(why.to_owned()))
    }
}

/// Forwards `request` to `next` if the route is public or the caller has the rights for it. Refuses
/// any other request, and gives the reason. A call can take long, and the client chooses how long. So
/// the rights are checked again while the call waits, and before its answer leaves.
pub(crate) async fn check(State(shared): State<Arc<Shared>>, mut request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let needs = match Demand::of(path) {
        Demand::Nothing => return next.run(request).await,
        Demand::Registration => Some(Vec::new()),
        Demand::WhatIsAsked => None,
        Demand::Everything => Some(vec![Need::Everything]),
    };
    let (is_stream, is_grpc) = (BLOCK_STREAMS.contains(&path), is_grpc(request.headers()));
    let header = request.headers().get(header::AUTHORIZATION).cloned();
    let reader = Reader(Arc::new(Call { shared, header, token: OnceLock::new(), needs: Mutex::new(needs) }));
    request.extensions_mut().insert(reader.clone());
    let answered = async {
        reader.admit()?;
        let mut answer = pin!(next.run(request));
        loop {
            let response = tokio::time::timeout(REGISTRY_CHECK, &mut answer).await;
            if response.as_ref().is_ok_and(is_success) {
                lock(&reader.0.needs).get_or_insert_with(|| vec![Need::Everything]);
            }
            reader.admit()?;
            if let Ok(response) = response {
                return Ok::<_, Denied>(response);
            }
        }
    };
    match answered.await {
        // An error needs no watching, because it ends by itself.
        Ok(response) if is_stream && response.status().is_success() && !response.body().is_end_stream() => {
            response.map(|body| end_when(body, move || reader.check().err(), is_grpc))
        }
        Ok(response) => response,
        Err(denied) => {
            access_log::refused(&denied.why());
            match is_grpc {
                true => tonic::Status::from(denied).into_http(),
                false => Problem::from(denied).into_response(),
            }
        }
    }
}

/// gRPC has its status in the headers only if the call has failed at once.
fn is_success(response: &Response) -> bool {
    response.status().is_success() && !response.headers().contains_key("grpc-status")
}

pub(crate) fn is_private(state: &LedgerState) -> bool {
    state.registry_mode() == RegistryMode::Private
}

/// Whether some registered keys may lack the right to read a part of the ledger.
pub(crate) fn follows_roles(state: &LedgerState) -> bool {
    is_private(state) && !state.role(DEFAULT).grants.iter().any(|grant| grant.covers(&Grant::READ_EVERYTHING))
}

/// The body of a stream, which a task can end while the client is not reading.
struct Watched {
    /// The body, or why it was ended. `Err(None)` once the client has been told.
    body: Result<Body, Option<Denied>>,
    reader: Option<Waker>,
}

/// Wraps `body` so that the stream ends once `lost` gives a reason. For a gRPC client, the reason is
/// sent in the response's trailers. `lost` is asked before each message. A task asks it too, and
/// drops `body` with all that it holds, because nobody polls a stream whose client does not read.
fn end_when(body: Body, lost: impl Fn() -> Option<Denied> + Clone + Send + 'static, is_grpc: bool) -> Body {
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
        let is_told = why.is_some_and(|why| tonic::Status::from(why).add_header(&mut trailers).is_ok());
        Poll::Ready(is_told.then(|| Ok(Frame::trailers(trailers))))
    });
    Body::new(StreamBody::new(frames))
}

/// Verifies the header `token` of a request. Returns its key, and when it expires.
///
/// # Errors
/// If the request is not authorized to read. The error message gives the reason.
fn verify(shared: &Shared, token: Option<&HeaderValue>) -> Result<(PublicKey, u64), String> {
    let value = token.ok_or("the request has no access token")?;
    let value = value.to_str().map_err(|_| "the access token is not text")?;
    let token = AccessToken::from_header(value).map_err(|error| error.to_string())?;
    token.verify(&shared.trust.ledger(), shared.clock.now_ms()).map_err(|error| error.to_string())?;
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
