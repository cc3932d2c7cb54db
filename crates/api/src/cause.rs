//! Why a call has failed, in a form for programs. A node sends it in the details of a gRPC status, as a
//! `google.rpc.ErrorInfo`.

mod reason;

pub use reason::Reason;

use prost::Message;
use std::collections::BTreeMap;
use tonic::{Code, Status};

const DOMAIN: &str = "quorate";
const ERROR_INFO: &str = "type.googleapis.com/google.rpc.ErrorInfo";
/// Longer details count as none.
const MAX_DETAILS_BYTES: usize = 8 * 1024;

/// `google.rpc.Status`
#[derive(Message)]
struct Details {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`
#[derive(Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `google.rpc.ErrorInfo`
#[derive(Message)]
struct ErrorInfo {
    #[prost(string, tag = "1")]
    reason: String,
    #[prost(string, tag = "2")]
    domain: String,
    #[prost(btree_map = "string, string", tag = "3")]
    metadata: BTreeMap<String, String>,
}

impl ErrorInfo {
    fn of(status: &Status) -> Option<Self> {
        let bytes = Some(status.details()).filter(|bytes| bytes.len() <= MAX_DETAILS_BYTES)?;
        let infos = Details::decode(bytes).ok()?.details.into_iter().filter(|any| any.type_url == ERROR_INFO);
        infos.filter_map(|any| Self::decode(&any.value[..]).ok()).find(|info| info.domain == DOMAIN)
    }
}

/// Why a gateway has refused a call. This is only the gateway's word.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause {
    /// The kind of refusal.
    pub reason: Reason,
    /// What the gateway adds, by the names that [`Reason`] lists. Numbers are decimal.
    pub figures: BTreeMap<String, String>,
}

impl From<Reason> for Cause {
    fn from(reason: Reason) -> Self {
        Self { reason, figures: BTreeMap::new() }
    }
}

impl Cause {
    /// The cause of a gateway's error. `None` if the connection has failed, or the reason is unknown.
    pub fn of(status: &Status) -> Option<Self> {
        let Some(ErrorInfo { reason, metadata: mut figures, .. }) = ErrorInfo::of(status) else {
            return of_bare_code(status.code()).map(Self::from);
        };
        figures.remove("code");
        Some(Self { reason: Reason::named(&reason)?, figures })
    }

    /// Adds the figure `name`, if it has a value.
    #[must_use]
    pub fn with(mut self, name: &str, value: Option<impl ToString>) -> Self {
        self.figures.extend(value.map(|value| (name.to_owned(), value.to_string())));
        self
    }

    /// The figure `name`.
    pub fn figure(&self, name: &str) -> Option<&str> {
        self.figures.get(name).map(String::as_str)
    }

    /// The first block that the gateway still has, if the call needed an older one.
    pub fn first_kept(&self) -> Option<u64> {
        self.figure("first_kept")?.parse().ok()
    }

    /// A status that has this cause in its details.
    pub fn into_status(self, code: Code, message: String) -> Status {
        let Self { reason, figures: mut metadata } = self;
        metadata.insert("code".to_owned(), reason.code().to_string());
        let info = ErrorInfo { reason: reason.name().to_owned(), domain: DOMAIN.to_owned(), metadata };
        let any = Any { type_url: ERROR_INFO.to_owned(), value: info.encode_to_vec() };
        let details = Details { code: code.into(), message: message.clone(), details: vec![any] };
        Status::with_details(code, message, details.encode_to_vec().into())
    }
}

/// What a status without details means, as a load balancer may send it. Most codes have several reasons.
fn of_bare_code(code: Code) -> Option<Reason> {
    match code {
        Code::Unauthenticated => Some(Reason::NotRegistered),
        Code::Unimplemented => Some(Reason::Unsupported),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
