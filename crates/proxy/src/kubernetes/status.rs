//! `Status` objects. Clients tell errors apart by their `reason`.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_types::coord::Code;
use serde_json::{Value, json};

use crate::Error;

const GROUP: &str = "coordination.k8s.io";

/// A failure.
#[derive(Debug)]
pub(super) struct Status {
    code: StatusCode,
    reason: &'static str,
    message: String,
    /// The Lease that it is about.
    name: Option<String>,
}

impl Status {
    pub(super) fn new(code: StatusCode, reason: &'static str, message: impl Into<String>) -> Self {
        Self { code, reason, message: message.into(), name: None }
    }

    fn about(code: StatusCode, reason: &'static str, name: &str, what: &str) -> Self {
        Self { code, reason, message: format!("leases.{GROUP} {name:?} {what}"), name: Some(name.to_owned()) }
    }

    pub(super) fn not_found(name: &str) -> Self {
        Self::about(StatusCode::NOT_FOUND, "NotFound", name, "not found")
    }

    pub(super) fn already_exists(name: &str) -> Self {
        Self::about(StatusCode::CONFLICT, "AlreadyExists", name, "already exists")
    }

    pub(super) fn conflict(name: &str, why: &str) -> Self {
        Self::about(StatusCode::CONFLICT, "Conflict", name, &format!("was not changed: {why}"))
    }

    pub(super) fn invalid(name: &str, why: &str) -> Self {
        Self::about(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", name, &format!("is invalid: {why}"))
    }

    pub(super) fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "BadRequest", message)
    }

    pub(super) fn internal(message: String) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message)
    }

    pub(super) fn too_large(limit: usize) -> Self {
        let message = format!("the body is too large or cut off: the limit is {limit} bytes");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge", message)
    }

    pub(super) fn missing(code: StatusCode, reason: &'static str, what: &str) -> Self {
        let served = "it serves get, create, update and delete of Leases";
        Self::new(code, reason, format!("quorate proxy does not support {what}: {served}"))
    }

    pub(super) fn no_dry_run() -> Self {
        Self::missing(StatusCode::BAD_REQUEST, "BadRequest", "dryRun")
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, reason) = match error {
            Error::Refused(Code::Denied) | Error::ReadOnly | Error::NoBudget => {
                (StatusCode::FORBIDDEN, "Forbidden")
            }
            Error::TooLarge | Error::NeedsUpgrade => (StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge"),
            Error::Busy | Error::OverBudget => (StatusCode::TOO_MANY_REQUESTS, "TooManyRequests"),
            Error::Timeout => (StatusCode::GATEWAY_TIMEOUT, "Timeout"),
            Error::NoQuorum | Error::Stopped => (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "InternalError"),
        };
        Self::new(code, reason, error.to_string())
    }
}

impl IntoResponse for Status {
    fn into_response(self) -> Response {
        let mut json = object("Failure", self.name.as_deref());
        json["code"] = self.code.as_u16().into();
        json["reason"] = self.reason.into();
        json["message"] = self.message.into();
        (self.code, Json(json)).into_response()
    }
}

/// The answer to a deletion.
pub(super) fn deleted(name: &str, uid: &str) -> Value {
    let mut json = object("Success", Some(name));
    json["details"]["uid"] = uid.into();
    json
}

fn object(status: &str, name: Option<&str>) -> Value {
    let mut json = json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": status });
    if let Some(name) = name {
        json["details"] = json!({ "name": name, "group": GROUP, "kind": "leases" });
    }
    json
}
