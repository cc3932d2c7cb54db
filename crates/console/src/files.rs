//! The files of the page and of the SDK, which `build.rs` lists.

use crate::problem::{Problem, wrong_method};
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

/// The path, the media type and the text of each file.
const FILES: &[(&str, &str, &str)] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

pub(crate) async fn serve(method: Method, uri: Uri) -> Result<Response, Problem> {
    let path = if uri.path() == "/" { "/index.html" } else { uri.path() };
    let (_, kind, text) = FILES.iter().find(|(name, ..)| *name == path).ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "not found", "the console has nothing at this path", "begin at /")
    })?;
    if ![Method::GET, Method::HEAD].contains(&method) {
        return Err(wrong_method());
    }
    Ok(([(header::CONTENT_TYPE, *kind)], *text).into_response())
}
