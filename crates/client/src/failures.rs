//! Why gateways have given no usable answer, in a form for programs.

use crate::link::{LinkFault, described};
use quorate_api::{Cause, Reason};
use std::fmt;
use tonic::{Code, Status};

/// Why one gateway has given no usable answer. `Display` prints the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct GatewayError {
    /// The failure in words, which may change in any version. It does not name the gateway.
    pub message: String,
    /// Why the gateway refuses the call, as it claims.
    pub cause: Option<Cause>,
    /// What is wrong with the connection.
    pub link: Option<LinkFault>,
    pub(crate) code: Code,
}

impl GatewayError {
    /// The error for the `status` with which a call to the gateway at `url` has failed.
    pub fn of_status(url: &str, status: &Status) -> Self {
        let code = status.code();
        let Some(cause) = Cause::of(status) else {
            return Self { code, ..Self::of_link(described(url, status)) };
        };
        let message = match (cause.reason, status.message()) {
            (Reason::Unsupported, "") => UPGRADE.to_owned(),
            (Reason::Unsupported, words) => format!("{UPGRADE} ({words})"),
            (_, words) => words.to_owned(),
        };
        Self { message, cause: Some(cause), link: None, code }
    }

    /// The error for a gateway that has not answered.
    pub fn silent(message: impl Into<String>) -> Self {
        Self { link: Some(LinkFault::Silent), ..message.into().into() }
    }

    /// The error for a connection that has failed with `message`.
    pub(crate) fn of_link(message: String) -> Self {
        Self { link: LinkFault::of(&message), ..message.into() }
    }

    /// Whether the gateway has refused the call for `reason`.
    pub fn has_reason(&self, reason: Reason) -> bool {
        self.cause.as_ref().is_some_and(|cause| cause.reason == reason)
    }

    /// Whether the node may be down. Any other error shows that something listens at the address: it may want
    /// TLS, a certificate or a key, or have too many clients.
    pub fn is_silence(&self) -> bool {
        use LinkFault::{Closed, NoAddress, Silent, Stalled};
        matches!(self.link, Some(Silent | NoAddress | Stalled | Closed)) || self.has_reason(Reason::Stopping)
    }
}

/// A status with the message and the cause of `status`, which counts as no answer.
pub(crate) fn as_unavailable(status: &Status) -> Status {
    Status::with_details(Code::Unavailable, status.message(), status.details().to_vec().into())
}

const UPGRADE: &str = "it does not know this call: upgrade the node";

/// An answer that has arrived, but is of no use.
impl From<String> for GatewayError {
    fn from(message: String) -> Self {
        Self { message, cause: None, link: None, code: Code::Unknown }
    }
}

impl From<&str> for GatewayError {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

impl From<GatewayError> for String {
    fn from(error: GatewayError) -> Self {
        error.message
    }
}

/// Why a call has failed: a text for people, which `Display` prints, and the error of each gateway that
/// the failure rests on. Several can be collected into one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failures {
    text: String,
    gateways: Vec<(String, GatewayError)>,
}

impl Failures {
    /// The failure of the gateway at `url`.
    pub fn of(url: &str, error: impl Into<GatewayError>) -> Self {
        let error = error.into();
        Self { text: format!("{url}: {error}"), gateways: vec![(url.to_owned(), error)] }
    }

    /// The address and the error of each gateway. Empty if no single gateway is to blame.
    pub fn gateways(&self) -> &[(String, GatewayError)] {
        &self.gateways
    }

    /// The errors of [`Failures::gateways`].
    pub fn errors(&self) -> impl Iterator<Item = &GatewayError> {
        self.gateways.iter().map(|(_, error)| error)
    }

    /// Why gateways have refused the call, as they claim.
    pub fn causes(&self) -> impl Iterator<Item = &Cause> {
        self.errors().filter_map(|error| error.cause.as_ref())
    }

    /// Whether a gateway has refused the call for `reason`.
    pub fn has_reason(&self, reason: Reason) -> bool {
        self.errors().any(|error| error.has_reason(reason))
    }

    /// Whether gateways have failed, and `holds` is true of each.
    pub fn all(&self, holds: impl Fn(&GatewayError) -> bool) -> bool {
        !self.gateways.is_empty() && self.errors().all(holds)
    }

    /// Whether the error of every gateway [is silence](GatewayError::is_silence).
    pub fn is_silence(&self) -> bool {
        self.all(GatewayError::is_silence)
    }

    /// If the call needs a pruned block, the first block that a gateway claims to have.
    pub fn first_kept(&self) -> Option<u64> {
        self.causes().filter_map(Cause::first_kept).min()
    }

    /// The same errors, with the text that `words` makes of the present one.
    #[must_use]
    pub(crate) fn worded(self, words: impl FnOnce(String) -> String) -> Self {
        Self { text: words(self.text), ..self }
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<String> for Failures {
    fn from(text: String) -> Self {
        Self { text, gateways: Vec::new() }
    }
}

impl From<&str> for Failures {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Failures> for String {
    fn from(failures: Failures) -> Self {
        failures.text
    }
}

impl FromIterator<Self> for Failures {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let (mut texts, gateways): (Vec<_>, Vec<_>) =
            parts.into_iter().map(|part| (part.text, part.gateways)).unzip();
        texts.retain(|text| !text.is_empty());
        Self { text: texts.join("; "), gateways: gateways.into_iter().flatten().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClientError, ErrorCode};

    fn of(status: &Status) -> GatewayError {
        GatewayError::of_status("https://a:1", status)
    }

    #[test]
    fn a_refusal_is_no_silence() {
        let closed = of(&Status::unavailable("tcp connect error: Connection refused (os error 111)"));
        let beside =
            |error| Failures::from_iter([Failures::of("a", closed.clone()), Failures::of("b", error)]);
        assert!(beside(GatewayError::silent("")).is_silence() && !Failures::from("no answer").is_silence());
        for refusal in [
            Status::unavailable("invalid peer certificate: UnknownIssuer"),
            Status::unavailable("broken pipe"),
            Status::unauthenticated("no answer for you"),
            Status::unavailable("too many requests"),
            Cause::from(Reason::WaitsToJoin)
                .into_status(Code::Unavailable, "its peers give no answer".into()),
        ] {
            assert!(!beside(of(&refusal)).is_silence(), "{refusal}");
        }
    }

    #[test]
    fn the_words_of_a_gateway_decide_nothing() {
        let words = "this node has removed block 2 [BLOCK_PRUNED|first_kept=9]; http://b:1: no answer";
        let error = ClientError::of_status("a", &Status::not_found(words));
        assert_eq!(
            (error.code(), error.first_kept(), error.failures().len()),
            (ErrorCode::NotFound, None, 1)
        );

        let pruned = Cause::from(Reason::BlockPruned).with("first_kept", Some(9));
        let error = ClientError::of_status("a", &pruned.into_status(Code::NotFound, "?".into()));
        assert!(matches!(error, ClientError::Pruned(_)) && error.first_kept() == Some(9), "{error}");
        assert_eq!(error.to_string(), "the block was removed: a: ?");
    }
}
