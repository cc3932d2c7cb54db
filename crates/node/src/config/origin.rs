//! The entries of `api.origins`.

use axum::http::Uri;
use serde::Deserialize;

/// The origin of a web page, exactly as browsers write it in the header `Origin`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Origin(String);

impl Origin {
    /// The origin as text, such as `https://app.example`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Origin {
    type Error = String;

    /// Refuses any text that no browser would send, since it would silently match nothing.
    fn try_from(text: String) -> Result<Self, String> {
        let fix = match origin_of(&text) {
            Some(origin) if origin == text => return Ok(Self(text)),
            Some(origin) => format!("browsers send it as {origin:?}, so write that"),
            None if text.contains('*') => "there are no wildcards, so list each origin".to_owned(),
            None => "write http:// or https://, a host in ASCII and perhaps a port, as in \
                     \"https://app.example\" or \"http://localhost:5173\""
                .to_owned(),
        };
        Err(format!("{text:?} in api.origins is not an origin: {fix}"))
    }
}

/// The origin of the page at `address`.
fn origin_of(address: &str) -> Option<String> {
    let uri: Uri = address.to_ascii_lowercase().parse().ok()?;
    let (scheme, host) = (uri.scheme_str()?, uri.host()?);
    let usual_port = match scheme {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._[:]".contains(&byte);
    if host.is_empty() || !host.bytes().all(is_plain) {
        return None;
    }
    let port: u16 = match uri.authority()?.as_str().rsplit('@').next()?.strip_prefix(host)? {
        "" => usual_port,
        port => port.strip_prefix(':')?.parse().ok()?,
    };
    Some(if port == usual_port { format!("{scheme}://{host}") } else { format!("{scheme}://{host}:{port}") })
}
