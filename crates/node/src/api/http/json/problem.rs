//! Error responses in the format of RFC 9457. Users can look up a response's error code with
//! `quorate explain`.

use super::escaped;
use super::shapes::Outcome;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{FromRequest, FromRequestParts};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate_api::{Cause, Reason, v1};
use quorate_proof::AccessToken;
use quorate_types::ErrorCode;
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(super) const TYPE: &str = "application/problem+json";

/// An error: what is wrong, why, and how to fix it.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Problem {
    /// The path at which this node explains `code`. `about:blank` if there is no code.
    r#type: String,
    status: u16,
    /// What is wrong. If `code` is absent, the title is the standard HTTP reason phrase for
    /// `status`.
    title: String,
    detail: String,
    /// The error code. `quorate explain CODE` describes the error.
    code: Option<&'static str>,
    fix: Option<&'static str>,
    /// When to try again, in milliseconds from now.
    retry_after_ms: Option<u32>,
    /// True if the gateway is busy only because the sender has exhausted its budget. Other errors lack
    /// this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    over_budget: Option<bool>,
    /// The answer that the request would have got with `expect=any`. Other errors lack this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    outcome: Option<Box<Outcome>>,
    /// The reason that gRPC gives for the same error, such as `BLOCK_PRUNED`. Other errors lack this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<&'static str>,
    /// The figures of `reason`, such as `first_kept`, as text.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    figures: BTreeMap<String, String>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        let title = status.canonical_reason().unwrap_or("error").to_owned();
        let (r#type, detail) = ("about:blank".to_owned(), detail.into());
        let status = status.as_u16();
        Self {
            r#type,
            status,
            title,
            detail,
            code: None,
            fix: None,
            retry_after_ms: None,
            over_budget: None,
            outcome: None,
            reason: None,
            figures: BTreeMap::new(),
        }
    }

    pub(crate) fn input(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    pub(crate) fn forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, detail)
    }

    /// The request has no valid access token, or the token's key is not allowed to read.
    pub(crate) fn unauthenticated(why: impl Into<String>) -> Self {
        let problem = Self::from(ErrorCode::MayNotRead);
        Self { status: StatusCode::UNAUTHORIZED.as_u16(), detail: why.into(), ..problem }
    }

    /// The reader is registered, but its roles do not allow the request.
    pub(crate) fn lacks_right(why: String) -> Self {
        let fix =
            Some("ask for less, or ask the operators for the right; /v1/rights/KEY shows a key's roles");
        Self { fix, ..Self::unauthenticated(why) }
    }

    #[must_use]
    pub(crate) fn caused_by(self, cause: Cause) -> Self {
        Self { reason: Some(cause.reason.name()), figures: cause.figures, ..self }
    }

    #[must_use]
    pub(super) fn with_cause_of(self, status: &tonic::Status) -> Self {
        Cause::of(status).into_iter().fold(self, Self::caused_by)
    }

    pub(super) fn not_found(detail: impl Into<String>) -> Self {
        Self { detail: detail.into(), ..Self::from(ErrorCode::NotFound) }
    }

    /// A current read has failed.
    pub(super) fn not_current(detail: String) -> Self {
        Self {
            status: StatusCode::SERVICE_UNAVAILABLE.as_u16(),
            detail,
            fix: Some(
                "ask another gateway, or ask again; for this replica's own state, which may be stale, pass read=local",
            ),
            retry_after_ms: Some(1_000),
            ..Self::from(ErrorCode::TooOld)
        }
    }

    /// A transaction did not commit, or has not committed yet.
    pub(super) fn not_committed(outcome: Outcome) -> Self {
        let code = outcome.code.and_then(|code| code.parse().ok()).unwrap_or(ErrorCode::Internal);
        let status = if outcome.is_known() { StatusCode::CONFLICT } else { StatusCode::REQUEST_TIMEOUT };
        let detail = outcome.why.clone().unwrap_or_default();
        Self { status: status.as_u16(), detail, outcome: Some(Box::new(outcome)), ..Self::from(code) }
    }

    /// The gateway refused a transaction.
    pub(super) fn refused(v1::Refused { code, retry_after_ms, over_budget, .. }: v1::Refused) -> Self {
        let code = code.parse().unwrap_or(ErrorCode::Internal);
        let problem =
            Self { retry_after_ms: (retry_after_ms > 0).then_some(retry_after_ms), ..Self::from(code) };
        if !over_budget {
            return problem;
        }
        if retry_after_ms == 0 {
            return Self {
                title: "the sender may not write".to_owned(),
                detail: "the sender's budget is zero".to_owned(),
                fix: Some("ask the operators for a budget; /v1/rights/KEY shows a key's roles"),
                ..Self::from(ErrorCode::LimitExceeded)
            };
        }
        Self {
            detail: "the sender has exhausted its budget".to_owned(),
            fix: Some(
                "send it again later, or ask the operators for a larger budget; /v1/rights/KEY shows the use",
            ),
            over_budget: Some(true),
            ..problem
        }
    }
}

impl From<ErrorCode> for Problem {
    fn from(code: ErrorCode) -> Self {
        let status = match code {
            ErrorCode::MalformedTransaction => StatusCode::BAD_REQUEST,
            ErrorCode::NotFound | ErrorCode::TooOld => StatusCode::NOT_FOUND,
            ErrorCode::Busy | ErrorCode::NotReady => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        let text = code.text();
        Self {
            r#type: format!("/v1/errors/{}", text.code),
            title: text.what.to_owned(),
            code: Some(text.code),
            fix: Some(text.fix),
            ..Self::new(status, text.why)
        }
    }
}

impl From<tonic::Status> for Problem {
    fn from(status: tonic::Status) -> Self {
        let reason = Cause::of(&status).map(|cause| cause.reason);
        let code = match status.code() {
            _ if reason == Some(Reason::StateGone) => StatusCode::GONE,
            tonic::Code::InvalidArgument => StatusCode::BAD_REQUEST,
            tonic::Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            tonic::Code::NotFound => StatusCode::NOT_FOUND,
            tonic::Code::Unavailable
            | tonic::Code::DataLoss
            | tonic::Code::FailedPrecondition
            | tonic::Code::ResourceExhausted => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let problem = match reason {
            // For the other reasons, the standard advice of their code would mislead.
            Some(
                reason @ (Reason::BlockPruned
                | Reason::EntryPruned
                | Reason::BlockDamaged
                | Reason::NoBlock
                | Reason::StateGone
                | Reason::MissingRight
                | Reason::NotRegistered),
            ) => Self { status: code.as_u16(), detail: status.message().to_owned(), ..reason.code().into() },
            _ => Self::new(code, status.message()),
        };
        problem.with_cause_of(&status)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = escaped::to_bytes(&self);
        let mut response = (status, [(header::CONTENT_TYPE, TYPE)], body).into_response();
        if status == StatusCode::UNAUTHORIZED {
            let scheme = HeaderValue::from_static(AccessToken::SCHEME);
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
        }
        if let Some(pause) = self.retry_after_ms {
            response.headers_mut().insert(header::RETRY_AFTER, pause.div_ceil(1_000).into());
        }
        response
    }
}

impl From<QueryRejection> for Problem {
    fn from(rejection: QueryRejection) -> Self {
        Self::new(rejection.status(), rejection.body_text())
    }
}

impl From<PathRejection> for Problem {
    fn from(rejection: PathRejection) -> Self {
        Self::new(rejection.status(), rejection.body_text())
    }
}

impl From<JsonRejection> for Problem {
    fn from(rejection: JsonRejection) -> Self {
        // axum responds with 422 if the JSON lacks a field. Change that status to 400, because this
        // API reserves 422 for requests that the ledger refuses.
        let status = match rejection.status() {
            StatusCode::UNPROCESSABLE_ENTITY => StatusCode::BAD_REQUEST,
            status => status,
        };
        Self::new(status, rejection.body_text())
    }
}

/// Extracts a JSON request body like `axum::Json`, but reports a failure as a [`Problem`].
#[derive(FromRequest)]
#[from_request(via(axum::Json), rejection(Problem))]
pub(super) struct Json<T>(pub(super) T);

#[derive(FromRequestParts)]
#[from_request(via(axum::extract::Query), rejection(Problem))]
pub(super) struct Query<T>(pub(super) T);

#[derive(FromRequestParts)]
#[from_request(via(axum::extract::Path), rejection(Problem))]
pub(super) struct Path<T>(pub(super) T);
