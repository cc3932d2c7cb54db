//! Reads and writes JSON bodies. A request is limited in its size and its time, and all requests together in
//! their memory.

use super::Service;
use super::problem::Problem;
use axum::extract::{FromRequest, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use http_body::Body;
use quorate_client::ErrorCode;
use quorate_types::{limits, text_file};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Fits the largest transaction, even if each of its bytes is written as `\u0000`.
pub(super) const MAX_BYTES: usize = 8 * limits::MAX_TRANSACTION_BYTES as usize;
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// The text of a request of at most `MOST` bytes. It counts as the proxy's memory until it is dropped.
pub(super) struct Text<const MOST: usize = MAX_BYTES> {
    pub(super) text: String,
    _room: Option<OwnedSemaphorePermit>,
}

impl<const MOST: usize> Text<MOST> {
    /// The requests are flat and refuse unknown fields, so nesting fails at its first bracket.
    pub(super) fn parse<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        // Serde would take the items of a list for the fields.
        if !self.text.trim_start().starts_with('{') {
            return Err(Problem::input("the body must be a JSON object"));
        }
        serde_json::from_str(&self.text).map_err(|error| {
            let problem = Problem::input(error.to_string());
            match error.is_data() && error.to_string().contains("expected a string") {
                true => problem.fix("write the field as a string, even if it holds JSON or a number"),
                false => problem,
            }
        })
    }
}

impl<const MOST: usize> FromRequest<Service> for Text<MOST> {
    type Rejection = Problem;

    async fn from_request(request: Request, service: &Service) -> Result<Self, Problem> {
        // A web page cannot send this type without the server's consent.
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or_default();
        if !kind.trim().eq_ignore_ascii_case("application/json") {
            let why = "send the header `Content-Type: application/json`";
            return Err(Problem::plain(StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
        }
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            return Err(Problem::input("this route takes its fields in the body, and none in the URL"));
        }
        let too_large = || {
            let why = format!("the body of this request may have at most {MOST} bytes");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, why)
                .titled("the request is too large")
        };
        let (mut bytes, mut room) = (Vec::new(), None::<OwnedSemaphorePermit>);
        let read = async {
            let body = request.into_body();
            if body.size_hint().lower() > MOST as u64 {
                return Err(too_large());
            }
            let mut pieces = body.into_data_stream();
            while let Some(piece) = pieces.next().await {
                let piece = piece.map_err(|error| Problem::input(format!("the body is cut off: {error}")))?;
                let size = u32::try_from(piece.len()).ok().filter(|_| bytes.len() + piece.len() <= MOST);
                let more = service.0.bodies.clone().try_acquire_many_owned(size.ok_or_else(too_large)?);
                let more = more.map_err(|_| Problem::busy("it holds too many bytes of other requests"))?;
                match &mut room {
                    Some(room) => room.merge(more),
                    None => room = Some(more),
                }
                bytes.extend_from_slice(&piece);
            }
            Ok(())
        };
        let late = |_| {
            Problem::plain(StatusCode::REQUEST_TIMEOUT, format!("the body took more than {TIME_LIMIT:?}"))
        };
        tokio::time::timeout(TIME_LIMIT, read).await.map_err(late)??;
        // The body may be a file, as Windows has saved it.
        let text = text_file::from_bytes(bytes).map_err(|error| {
            Problem::input(format!("the body is not text: {error}"))
                .fix("send UTF-8, and put other bytes into the fields that end with `_hex`")
        })?;
        Ok(Self { text, _room: room })
    }
}

/// An answer.
pub(super) struct Json<T>(pub(super) T);

/// `answer` on one line, and safe to print on a terminal.
pub(super) fn to_text(answer: &impl Serialize) -> String {
    let text = serde_json::to_string(answer).expect("an answer must have a JSON form");
    if text.is_ascii() && !text.contains('\x7f') { text } else { text_file::escaped_json(&text) }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], to_text(&self.0) + "\n").into_response()
    }
}
