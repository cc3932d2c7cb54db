//! What the command line and the HTTP APIs of a node and a proxy print alike.

use quorate_types::FailReason;
use serde::Serialize;
use utoipa::ToSchema;

/// A byte string, shown as text if it is valid UTF-8 and as hex if it is not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Bytes {
    Text(String),
    Hex { hex: String },
}

impl Bytes {
    /// Copies `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        bytes.to_vec().into()
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        String::from_utf8(bytes)
            .map_or_else(|error| Self::Hex { hex: hex::encode(error.as_bytes()) }, Self::Text)
    }
}

/// Names the transaction with the number `index` in the block at `height`.
pub fn revision(height: u64, index: u32) -> String {
    format!("{height}.{index}")
}

/// Why a transaction has failed, in words.
pub fn fail_text(reason: FailReason) -> &'static str {
    match reason {
        FailReason::Malformed => "malformed operations",
        FailReason::CasMismatch => "compare-and-set did not match",
        FailReason::KeyExists => "key exists",
        FailReason::LimitExceeded => "limit exceeded",
        FailReason::Application => "refused by the application",
        FailReason::LeaseHeld => "another client has the lease",
        FailReason::LeaseLost => "the lease has ended",
    }
}
