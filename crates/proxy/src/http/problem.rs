//! Errors, as the documents of RFC 9457 that nodes send too.

use super::writes::Outcome;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate_client::{ClientError, Error, ErrorCode, Reason, SignError};
use quorate_crypto::discretion::without_secrets;
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const TYPE: &str = "application/problem+json";

/// An error: what is wrong, why, and how to fix it.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Problem)]
pub(super) struct Details {
    /// The path at which a node explains `code`. `about:blank` if there is no code.
    r#type: String,
    status: u16,
    title: String,
    detail: String,
    /// The error code. `quorate explain CODE` describes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<String>,
    /// When to try again, in milliseconds from now.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u32>,
    /// Only from `submit`: whether the transaction may have taken effect, or still can. If so, signing it
    /// again could apply it twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) may_still_commit: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) outcome: Option<Outcome>,
    /// If a block was pruned, the first one that a gateway claims to have.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_kept: Option<u64>,
}

/// Boxed, since every `Result` has room for one.
#[derive(Debug, Serialize)]
pub(super) struct Problem(pub(super) Box<Details>);

impl Problem {
    /// An error that has no code. All others begin as one, so none quotes a secret key from a request.
    pub(super) fn plain(status: StatusCode, detail: impl Into<String>) -> Self {
        let detail: String = detail.into();
        Self(Box::new(Details {
            r#type: "about:blank".to_owned(),
            status: status.as_u16(),
            title: status.canonical_reason().unwrap_or("error").to_owned(),
            detail: without_secrets(&detail),
            code: None,
            fix: None,
            retry_after_ms: (status == StatusCode::SERVICE_UNAVAILABLE).then_some(1_000),
            may_still_commit: None,
            outcome: None,
            first_kept: None,
        }))
    }

    pub(super) fn new(status: StatusCode, code: ErrorCode, detail: impl Into<String>) -> Self {
        let (mut problem, text) = (Self::plain(status, detail), code.text());
        (problem.0.r#type, problem.0.code) = (format!("/v1/errors/{code}"), Some(text.code));
        problem.titled(text.what).fix(text.fix)
    }

    /// A request that is wrong in itself. `detail` may quote it.
    pub(super) fn input(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::BadInput, beginning(detail.into()))
            .titled("the request is malformed")
            .fix("correct the request; /verified/v1/openapi.json describes all fields")
    }

    /// The proxy itself has no room for the request now.
    pub(super) fn busy(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Busy, detail)
            .titled("the proxy is busy")
            .fix("send the same request again later")
    }

    #[must_use]
    pub(super) fn titled(mut self, title: impl Into<String>) -> Self {
        self.0.title = title.into();
        self
    }

    /// Says which operation of a request is wrong.
    #[must_use]
    pub(super) fn at_operation(mut self, index: usize) -> Self {
        self.0.detail.insert_str(0, &format!("operations[{index}]: "));
        self
    }

    #[must_use]
    pub(super) fn fix(mut self, fix: impl Into<String>) -> Self {
        self.0.fix = Some(fix.into());
        self
    }
}

/// Cuts a text that may quote a request of any length.
pub(super) fn beginning(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(600) {
        text.replace_range(end.., "…");
    }
    text
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        let (code, detail) = (error.code(), error.to_string());
        if let Some(SignError { fault, .. }) = error.sign_error() {
            let status = if code == ErrorCode::TooLarge {
                StatusCode::PAYLOAD_TOO_LARGE
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            };
            return Self::new(status, code, detail).titled("the proxy cannot sign").fix(fault.fix());
        }
        match code {
            ErrorCode::TooLarge => Self::new(StatusCode::PAYLOAD_TOO_LARGE, code, detail),
            ErrorCode::LimitExceeded => Self::new(StatusCode::BAD_REQUEST, code, detail)
                .titled("the request is beyond a limit")
                .fix("stay within the limit that `detail` names"),
            ErrorCode::BadKey => {
                Self::new(StatusCode::FORBIDDEN, code, "the proxy has no key, so it can only read")
                    .fix("start the proxy with --key FILE")
            }
            ErrorCode::MayNotRead => {
                let cause = error.because(Reason::MissingRight);
                let right = cause.as_ref().and_then(|cause| cause.figure("right"));
                let lacked = right.map(|right| format!("the proxy's key lacks the right to {right}"));
                Self::new(StatusCode::FORBIDDEN, code, lacked.unwrap_or(detail))
                    .titled("the proxy's key may not read this")
                    .fix("ask for less, or ask the operators for the right: quorate role allow")
            }
            ErrorCode::WrongLedger => Self::new(StatusCode::SERVICE_UNAVAILABLE, code, detail)
                .fix("after a reopening, restart the proxy with the new genesis"),
            ErrorCode::NotFound => Self::new(StatusCode::NOT_FOUND, code, detail),
            ErrorCode::StateGone => Self::new(StatusCode::GONE, code, detail),
            ErrorCode::Pruned => {
                let mut problem = Self::new(StatusCode::GONE, code, detail)
                    .fix("begin later, or give the proxy a gateway that keeps all blocks");
                problem.0.first_kept = error.first_kept();
                problem
            }
            _ => Self::new(StatusCode::SERVICE_UNAVAILABLE, code, detail)
                .fix("send the same request again; to see which replicas answer: quorate status"),
        }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let unavailable = |code, detail| Self::new(StatusCode::SERVICE_UNAVAILABLE, code, detail);
        let code = error.code();
        match error {
            Error::Client(error) => error.into(),
            Error::SessionsBlocked(_) => unavailable(code, error.to_string())
                .fix("submit what you sign, or sign with a shorter `valid_for_ms`"),
            other => unavailable(code, other.to_string()),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, super::body::Json(&self)).into_response();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(TYPE));
        if let Some(pause) = self.0.retry_after_ms {
            response.headers_mut().insert(header::RETRY_AFTER, pause.div_ceil(1_000).into());
        }
        response
    }
}
