//! Reads a request: its query string, its body, and durations as Go writes them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;

use super::Consul;
use super::failure::Failure;

/// The query string of a request to our one datacenter.
pub(super) struct Params(HashMap<String, String>);

impl FromRequestParts<Arc<Consul>> for Params {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, consul: &Arc<Consul>) -> Result<Self, Failure> {
        let Query(pairs) =
            Query::try_from_uri(&parts.uri).map_err(|error| Failure::bad(error.body_text()))?;
        let params = Self(pairs);
        // Ignoring these would merge keys that the client takes for separate.
        let differs = |name, own| params.text(name).is_some_and(|text| !text.is_empty() && text != own);
        let datacenter = consul.datacenter.0.as_str();
        if differs("dc", datacenter) {
            return Err(Failure::internal(format!(
                "No path to datacenter: there is only {datacenter}; to rename it: quorate proxy --datacenter NAME"
            )));
        }
        if differs("ns", "default") || differs("partition", "default") {
            return Err(Failure::missing("namespaces and partitions"));
        }
        Ok(params)
    }
}

impl Params {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Failure> {
        let invalid = |_| Failure::bad(format!("Invalid {name}: give a number from 0 to {}", u64::MAX));
        self.text(name).map(str::parse).transpose().map_err(invalid)
    }

    /// Refuses a request that has more than one of `names`.
    pub(super) fn at_most_one(&self, names: &[&str]) -> Result<(), Failure> {
        if names.iter().filter(|name| self.has(name)).count() > 1 {
            return Err(Failure::bad(format!("Conflicting flags: give only one of {}", names.join(", "))));
        }
        Ok(())
    }
}

/// Reads a body, and stops as soon as it exceeds `limit`.
pub(super) async fn body(body: Body, limit: usize) -> Result<Bytes, Failure> {
    axum::body::to_bytes(body, limit).await.map_err(|_| {
        let text = format!("Request body too large or cut off, max size: {limit} bytes");
        Failure(StatusCode::PAYLOAD_TOO_LARGE, text)
    })
}

/// Reads a duration such as `10.0s` or `1h30m`. It must not be negative.
pub(super) fn duration(text: &str) -> Option<Duration> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(Duration::ZERO);
    }
    let numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut total = 0_u64;
    loop {
        let (number, tail) = rest.split_at(rest.find(|letter| !numeric(letter))?);
        let (unit, tail) = tail.split_at(tail.find(numeric).unwrap_or(tail.len()));
        let nanos: u64 = match unit {
            "ns" => 1,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return None,
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return None;
        }
        let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
        let part =
            fraction.bytes().rev().fold(0, |part, digit| (part + u64::from(digit - b'0') * nanos) / 10);
        total = total.checked_add(whole.checked_mul(nanos)?)?.checked_add(part)?;
        if tail.is_empty() {
            return Some(Duration::from_nanos(total));
        }
        rest = tail;
    }
}
