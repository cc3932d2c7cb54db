//! The errors with which the console answers.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;

/// An error, with what happened, why, and how to fix it.
#[derive(Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    texts: [String; 3],
}

impl Problem {
    pub(crate) fn new(status: StatusCode, what: &str, why: impl Into<String>, fix: &str) -> Self {
        Self { status, texts: [what.to_owned(), why.into(), fix.to_owned()] }
    }
}

pub(crate) fn wrong_method() -> Problem {
    let fix = "use GET for files and questions, and POST for calls and controls";
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "wrong HTTP method", "this path does not take it", fix)
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let [what, why, fix] = self.texts;
        (self.status, Json(json!({ "error": what, "why": why, "fix": fix }))).into_response()
    }
}
