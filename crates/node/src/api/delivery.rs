//! Carries the bodies of requests and answers. A request's body must arrive in time, and an answer
//! must fit into the node's [budget](super::budget).

use crate::api::budget::{Account, Call};
use crate::api::errors::{Reason, refuse};
use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::pipeline::channel::lock;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::{BodyExt, StreamBody};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// How long the node waits for a request's body. Each `BODY_BYTES_PER_SECOND` that arrive add a
/// second.
const BODY_LIMIT: Duration = Duration::from_secs(10);
const BODY_BYTES_PER_SECOND: u64 = 32 << 10;
/// The routes limit each message to less than this, but gRPC would skip any number of further ones.
const MAX_BODY_BYTES: usize = 4 << 20;
/// A single answer of up to this size takes no room in the budget: its call costs as much.
const FREE_BYTES: usize = 4 << 10;
/// Answers go to the connection in pieces of this size, which shows how fast the client reads.
const PIECE_BYTES: usize = 64 << 10;

/// The methods whose request is a stream.
const STREAMED_REQUESTS: [&str; 3] = [
    "/quorate.v1.Ledger/SubmitStream",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];
/// The routes that stream new blocks for as long as the client listens. They count each block
/// against the budget themselves.
pub(crate) const BLOCK_STREAMS: [&str; 2] = ["/v1/events", "/quorate.v1.Ledger/Subscribe"];
const HEALTH_STREAM: &str = "/grpc.health.v1.Health/Watch";

/// A body that replaces the one that the gRPC library has made, if a response carries it as an
/// extension. The library's encoder keeps a buffer as large as the largest message for as long as a
/// stream lasts, and the budget could not count that buffer.
#[derive(Clone)]
pub(crate) struct Encoded(Arc<Mutex<Body>>);

impl Encoded {
    pub(crate) fn new(body: Body) -> Self {
        Self(Arc::new(Mutex::new(body)))
    }

    fn put_in_place(mut response: Response) -> Response {
        if let Some(Self(body)) = response.extensions_mut().remove() {
            *response.body_mut() = std::mem::take(&mut *lock(&body));
        }
        response
    }
}

/// Appends `message` to `bytes` as a message of a gRPC stream: a zero for "not compressed", the
/// length, and the message.
pub(crate) fn append_message(bytes: &mut Vec<u8>, message: &impl prost::Message) {
    let length = message.encoded_len();
    bytes.reserve(5 + length);
    bytes.push(0);
    bytes.extend(u32::try_from(length).expect("a message must be below 4 GiB").to_be_bytes());
    message.encode(bytes).expect("a vector must have room for any message");
}

/// Middleware that makes `request` a [`Call`] on its connection, and tracks how fast the client
/// reads the answer.
pub(crate) async fn track(State(account): State<Arc<Account>>, request: Request, next: Next) -> Response {
    let call = Call::new(account);
    let response = call.clone().scope(next.run(request)).await;
    response.map(|body| Body::new(Pieces { body, rest: Bytes::new(), call }))
}

/// Middleware that limits the wait for the request's body, and fits the answer into the budget. If
/// there is no room, it drops the answer, waits, and handles the request again. That is safe: all
/// routes only read, or submit a transaction, which the ledger executes at most once.
pub(crate) async fn deliver(request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if STREAMED_REQUESTS.contains(&path) {
        return Encoded::put_in_place(next.run(request).await);
    }
    let (is_stream, is_grpc) =
        (BLOCK_STREAMS.contains(&path) || path == HEALTH_STREAM, is_grpc(request.headers()));
    let (head, body) = request.into_parts();
    let received = Arc::new(Mutex::new(Received::default()));
    let body = Body::new(Arriving { body, received: received.clone(), begun: Instant::now(), timer: None });
    let mut response = next.clone().run(Request::from_parts(head.clone(), body)).await;
    let Received { bytes, failure } = std::mem::take(&mut *lock(&received));
    if let Some(failure) = failure {
        return failure.response(is_grpc);
    }
    response = Encoded::put_in_place(response);
    if is_stream {
        return response;
    }
    let (asked, mut room) = (Bytes::from(bytes), None);
    loop {
        let (answer, body) = response.into_parts();
        if body.is_end_stream() || body.size_hint().upper().is_some_and(|size| size <= FREE_BYTES as u64) {
            return Response::from_parts(answer, body);
        }
        let Ok(whole) = body.collect().await else {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        };
        let (trailers, data) = (whole.trailers().cloned(), whole.to_bytes());
        let admitted =
            if data.len() <= FREE_BYTES { Ok(data) } else { Call::current().admit(data, room.take()) };
        match (admitted, trailers) {
            (Ok(data), None) => return Response::from_parts(answer, data.into()),
            (Ok(data), Some(trailers)) => {
                let frames = [Frame::data(data), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
                return Response::from_parts(answer, Body::new(StreamBody::new(stream::iter(frames))));
            }
            (Err(size), _) => room = Some(Call::current().room(size).await),
        }
        response = next.clone().run(Request::from_parts(head.clone(), asked.clone().into())).await;
    }
}

/// What has arrived of a request's body.
#[derive(Default)]
struct Received {
    bytes: Vec<u8>,
    failure: Option<BodyFailure>,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum BodyFailure {
    #[error("the body of the request did not arrive in time: send it right after the headers")]
    Late,
    #[error("the body of the request is larger than any that this node takes")]
    TooLarge,
}

impl BodyFailure {
    fn response(self, is_grpc: bool) -> Response {
        let (reason, status) = match self {
            Self::Late => (Reason::LateRequest, StatusCode::REQUEST_TIMEOUT),
            Self::TooLarge => (Reason::TooLarge, StatusCode::PAYLOAD_TOO_LARGE),
        };
        match is_grpc {
            true => refuse(reason, self.to_string()).into_http(),
            false => Problem::new(status, self.to_string()).caused_by(reason.into()).into_response(),
        }
    }
}

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// The body of a request. It keeps a copy of what arrives, and fails if the rest takes too long.
struct Arriving {
    body: Body,
    received: Arc<Mutex<Received>>,
    begun: Instant,
    timer: Option<Pin<Box<Sleep>>>,
}

impl http_body::Body for Arriving {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        let mut received = lock(&this.received);
        let failure = match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => {
                received.bytes.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                if received.bytes.len() <= MAX_BODY_BYTES {
                    return Poll::Ready(Some(Ok(frame)));
                }
                BodyFailure::TooLarge
            }
            Poll::Pending => {
                let earned = Duration::from_secs(received.bytes.len() as u64 / BODY_BYTES_PER_SECOND);
                let due = this.begun + BODY_LIMIT + earned;
                let timer = this.timer.get_or_insert_with(|| Box::pin(sleep_until(due)));
                timer.as_mut().reset(due);
                ready!(timer.as_mut().poll(context));
                BodyFailure::Late
            }
            end => return end,
        };
        received.failure = Some(failure);
        Poll::Ready(Some(Err(axum::Error::new(failure))))
    }
}

/// The body of an answer, cut into pieces.
struct Pieces {
    body: Body,
    rest: Bytes,
    call: Arc<Call>,
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        if this.rest.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_frame(context)?).map(Frame::into_data) {
                Some(Ok(data)) => this.rest = data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }
        // Even an empty remainder could keep the whole answer in memory, so leave none behind.
        let piece = match this.rest.len() > PIECE_BYTES {
            true => this.rest.split_to(PIECE_BYTES),
            false => std::mem::take(&mut this.rest),
        };
        this.call.has_read(piece.len());
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map_or_else(SizeHint::new, |size| SizeHint::with_exact(size + self.rest.len() as u64))
    }
}
