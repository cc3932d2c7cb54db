//! Accepts paths the way people write them, with unescaped slashes in keys or with a trailing
//! slash. Refuses URLs that are probably mistakes, such as one that ends where a key should follow.

use super::is_grpc;
use super::json::problem::Problem;
use axum::Router;
use axum::extract::Request;
use axum::http::Uri;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use std::borrow::Cow;

/// The path prefixes that must be followed by a key or a name.
const BEFORE_NAMES: [&str; 6] =
    ["/v1/kv/", "/v1/proof/", "/v1/topics/", "/v1/leases/", "/v1/app/", "/v1/roles/"];

/// Wraps `router` so that each request path is first rewritten to the form that the routes expect.
pub(super) fn tidied(router: Router) -> Router {
    Router::new().fallback_service(router).layer(middleware::from_fn(tidy))
}

async fn tidy(mut request: Request, next: Next) -> Response {
    if is_grpc(request.headers()) {
        return next.run(request).await;
    }
    match tidy_uri(request.uri()) {
        Ok(None) => {}
        Ok(Some(uri)) => *request.uri_mut() = uri,
        Err(why) => return Problem::input(why).into_response(),
    }
    next.run(request).await
}

/// Rewrites `uri` to the form that the router expects. `None` if `uri` has that form already.
///
/// # Errors
/// Returns a message that explains why `uri` is invalid.
fn tidy_uri(uri: &Uri) -> Result<Option<Uri>, String> {
    check_encoding(uri.path())?;
    check_encoding(uri.query().unwrap_or_default())?;
    let Cow::Owned(path) = tidy_path(uri.path())? else { return Ok(None) };
    let text = uri.query().map_or_else(|| path.clone(), |query| format!("{path}?{query}"));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(text.parse().map_err(|_| "the path cannot be read")?);
    Uri::from_parts(parts).map(Some).map_err(|_| "the address cannot be read".to_owned())
}

fn tidy_path(path: &str) -> Result<Cow<'_, str>, String> {
    let named = BEFORE_NAMES.iter().find_map(|before| Some((before, path.strip_prefix(before)?)));
    if let Some((before, name)) = named {
        return match name {
            "" => Err(format!("no name follows {before}: is a variable of your script empty?")),
            name if name.contains('/') => Ok(format!("{before}{}", name.replace('/', "%2F")).into()),
            _ => Ok(path.into()),
        };
    }
    match path.trim_end_matches('/') {
        "" => Ok(path.into()),
        short if short.len() < path.len() => Ok(short.to_owned().into()),
        _ => Ok(path.into()),
    }
}

/// Checks that a part of a URL decodes to UTF-8 text.
fn check_encoding(part: &str) -> Result<(), String> {
    let mut decoded = Vec::with_capacity(part.len());
    let mut rest = part.as_bytes();
    while let [first, after @ ..] = rest {
        rest = after;
        let mut byte = [*first];
        if *first == b'%' {
            let digits = after.get(..2).unwrap_or_default();
            hex::decode_to_slice(digits, &mut byte).map_err(
                |_| "two hex digits must follow each % in the address: write %25 for the character itself",
            )?;
            rest = &after[2..];
        }
        decoded.extend(byte);
    }
    std::str::from_utf8(&decoded).map(|_| ()).map_err(|_| {
        "the address has bytes that are not UTF-8 text: write such keys in hex, and add encoding=hex"
            .to_owned()
    })
}

/// Percent-encodes bytes for a URL.
pub(super) fn escaped(bytes: &[u8]) -> String {
    let one = |byte: &u8| match byte {
        b'-' | b'.' | b'_' | b'~' => char::from(*byte).to_string(),
        byte if byte.is_ascii_alphanumeric() => char::from(*byte).to_string(),
        byte => format!("%{byte:02X}"),
    };
    bytes.iter().map(one).collect()
}

#[cfg(test)]
mod tests;
