//! Turns away everybody but the console's own page. Any web page and any user of this machine can
//! reach a loopback port, and the console can read a private ledger and kill replicas.

use crate::problem::Problem;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use quorate_api::server::Host;
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// The headers of every answer. Trusted types without a policy make `innerHTML` throw.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; trusted-types 'none'; \
         require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
];

pub(crate) async fn check(State(secret): State<Arc<str>>, request: Request, next: Next) -> Response {
    let mut response = match refusal(request.uri().path(), request.headers(), &secret) {
        None => next.run(request).await,
        Some(why) => {
            let fix = "open the whole address that `quorate console` or `quorate dev` has printed";
            Problem::new(StatusCode::FORBIDDEN, "the console refuses this request", why, fix).into_response()
        }
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn refusal(path: &str, headers: &HeaderMap, secret: &str) -> Option<&'static str> {
    let only = |name: &str| match Vec::from_iter(headers.get_all(name))[..] {
        [value] => value.to_str().ok(),
        _ => None,
    };
    let Some(host) = only("host").filter(|host| Host::of(host) == Host::ThisMachine) else {
        return Some("its Host is neither localhost nor a loopback address");
    };
    if headers.contains_key("origin") && only("origin") != Some(&format!("http://{host}")) {
        return Some("it comes from a page of another origin");
    }
    let has_secret = only("x-quorate-secret").unwrap_or_default().as_bytes().ct_eq(secret.as_bytes());
    (path.starts_with("/api") && !bool::from(has_secret))
        .then_some("its secret is missing or wrong; each start of the console has a new one")
}
