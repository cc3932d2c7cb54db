//! Consul's errors: a status and a line of text. Clients match on how some texts begin.

use std::fmt::Display;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_types::coord::Code;

use crate::Error;

#[derive(Debug)]
pub(super) struct Failure(pub(super) StatusCode, pub(super) String);

impl Failure {
    pub(super) fn bad(text: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, text.into())
    }

    /// Status 500, which Consul also gives for some mistakes of the client.
    pub(super) fn internal(text: impl Into<String>) -> Self {
        Self(StatusCode::INTERNAL_SERVER_ERROR, text.into())
    }

    pub(super) fn missing(what: impl Display) -> Self {
        let text = format!("quorate proxy does not support {what}: it serves Consul's keys and sessions");
        Self(StatusCode::NOT_IMPLEMENTED, text)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (status, lead) = match error {
            Error::Refused(Code::Denied) | Error::ReadOnly | Error::NoBudget => {
                (StatusCode::FORBIDDEN, "Permission denied: ")
            }
            Error::TooLarge | Error::NeedsUpgrade => (StatusCode::PAYLOAD_TOO_LARGE, ""),
            Error::Busy | Error::OverBudget => (StatusCode::TOO_MANY_REQUESTS, ""),
            Error::NoQuorum => (StatusCode::INTERNAL_SERVER_ERROR, "No cluster leader: "),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, ""),
        };
        Self(status, format!("{lead}{error}"))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1).into_response()
    }
}
