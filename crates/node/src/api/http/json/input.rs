//! Parameters that several routes take. Each route refuses unknown parameters, since ignoring them
//! could give the client an answer that it did not ask for.

use super::freshness::Read;
use super::problem::Problem;
use crate::api::http::paths::escaped;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

/// How long a request waits if it depends on waiting but names no time. The command line waits as
/// long.
pub(super) const DEFAULT_WAIT_MS: u32 = 10_000;

/// For routes that take no parameters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NoParameters {}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Wait {
    /// How long to wait for the outcome, in milliseconds, up to 300,000. The default is 10,000. With
    /// `expect=any` it is 0, and the answer to a new transaction is normally 202.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    wait_ms: Option<u32>,
    /// With `committed`, the default, any other outcome is an HTTP error: 409 if the transaction failed,
    /// and 408 if its outcome is unknown. With `any`, these are 200 and 202, so read the field `outcome`.
    #[serde(default)]
    #[param(inline)]
    pub(super) expect: Expected,
    /// Leaves out of the receipt the handovers that lead to this epoch. `quorate receipt verify` then
    /// takes them from a whole proof, with `--handovers FILE`.
    #[serde(default)]
    pub(super) from_epoch: u64,
}

impl Wait {
    pub(super) fn wait_ms(&self) -> u32 {
        self.wait_ms.unwrap_or(if self.expect == Expected::Any { 0 } else { DEFAULT_WAIT_MS })
    }

    /// The address at which to ask for the outcome of `txid` in the same way.
    pub(super) fn location(&self, txid: &str) -> String {
        let expect = (self.expect == Expected::Any).then(|| "expect=any".to_owned());
        let epoch = (self.from_epoch > 0).then(|| format!("from_epoch={}", self.from_epoch));
        let query = Vec::from_iter(expect.into_iter().chain(epoch)).join("&");
        format!("/v1/tx/{txid}{}{query}", if query.is_empty() { "" } else { "?" })
    }
}

/// The value of the `expect` parameter: the outcomes that count as a success.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Expected {
    #[default]
    Committed,
    Any,
}

/// How keys and topics, which may contain arbitrary bytes, are encoded in a URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Encoding {
    /// As text, percent-encoded.
    #[default]
    Text,
    /// In hex digits.
    Hex,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Written {
    /// The encoding of the key or name in the URL.
    #[serde(default)]
    #[param(inline)]
    pub(super) encoding: Encoding,
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    pub(super) read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    pub(super) wait_ms: Option<u32>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Fresh {
    /// With `current`, the default, the answer includes every write that was acknowledged before the
    /// request, or has status 503. `local` needs no quorum, but may be stale.
    #[serde(default)]
    #[param(inline)]
    pub(super) read: Read,
    /// How long a current read may take, in milliseconds: at most 30,000, and 10,000 if 0 or
    /// absent.
    #[serde(default)]
    #[param(value_type = i64, minimum = 0, maximum = 4294967295_u32)]
    pub(super) wait_ms: Option<u32>,
}

impl Encoding {
    /// Decodes a key or a topic from the URL.
    pub(super) fn read(self, text: String) -> Result<Vec<u8>, Problem> {
        match self {
            Self::Text => Ok(text.into_bytes()),
            Self::Hex => hex::decode(&text)
                .map_err(|_| Problem::input("with encoding=hex, write two hex digits per byte")),
        }
    }

    /// An encoding that can represent `bytes`.
    fn of(bytes: &[u8]) -> Self {
        if std::str::from_utf8(bytes).is_ok() { Self::Text } else { Self::Hex }
    }

    fn write(self, bytes: &[u8]) -> String {
        match self {
            Self::Text => escaped(bytes),
            Self::Hex => hex::encode(bytes),
        }
    }
}

/// The path and query of a list's first page.
pub(super) fn first_page(path: &str, prefix: &[u8], limit: u32) -> String {
    let (address, encoding) = (format!("{path}?limit={limit}"), Encoding::of(prefix));
    match encoding {
        _ if prefix.is_empty() => address,
        Encoding::Text => format!("{address}&prefix={}", encoding.write(prefix)),
        Encoding::Hex => format!("{address}&prefix={}&encoding=hex", encoding.write(prefix)),
    }
}

/// The path and query of the next page of a topic's entries.
pub(super) fn next_entries(topic: &[u8], from: u64, limit: u32) -> String {
    let encoding = Encoding::of(topic);
    let end = if encoding == Encoding::Hex { "&encoding=hex" } else { "" };
    format!("/v1/topics/{}?from={from}&limit={limit}{end}", encoding.write(topic))
}

#[cfg(test)]
mod tests;
