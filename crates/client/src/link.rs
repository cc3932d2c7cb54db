//! Says why a gateway gave no answer.

use std::error::Error;

/// The words in every error for a gateway that stays silent.
pub(crate) const NO_ANSWER: &str = "no answer";

/// The words in every error for a gateway whose name the client could not look up.
pub(crate) const NO_ADDRESS: &str = "dns error";

/// The error of a client without TLS whose gateway answers with TLS.
pub(crate) const USES_TLS: &str = "it answers with a TLS alert";

/// Describes why a request to the gateway at `url` failed. The text includes the errors that caused
/// `status`, because the status message alone does not say why a connection broke.
pub(crate) fn described(url: &str, status: &tonic::Status) -> String {
    if status.source().is_some_and(|cause| cause.is::<tonic::Status>()) {
        // The connection has described this failure already.
        return status.message().to_owned();
    }
    let mut texts = vec![status.message().to_owned()];
    let mut cause = status.source();
    while let Some(error) = cause {
        let text = error.to_string();
        if !texts.iter().any(|known| known.contains(&text)) {
            texts.push(text);
        }
        cause = error.source();
    }
    if texts.len() > 1 {
        texts.retain(|text| text != "transport error");
    }
    explained(url, texts.join(": "))
}

/// Puts an explanation before `text`, an error of a connection to `url`, if it needs one.
pub(crate) fn explained(url: &str, text: String) -> String {
    let hint = hint(url.starts_with("https://"), &text).and_then(LinkFault::hint);
    match hint {
        Some(hint) if HINTS.iter().all(|(_, given)| !text.starts_with(given)) => format!("{hint} ({text})"),
        _ => text,
    }
}

/// What is wrong with the connection to a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkFault {
    /// Nothing answers.
    Silent,
    /// The gateway's name could not be looked up.
    NoAddress,
    /// The connection is open, but a call gets no answer.
    Stalled,
    /// The connection ends without an answer, as when a port forwarder's node is down.
    Closed,
    /// The client does not trust the authority of the gateway's certificate.
    Untrusted,
    /// The gateway's certificate is for another host.
    OtherHost,
    /// The gateway's certificate has expired.
    Expired,
    /// The gateway's certificate is not valid yet.
    NotYetValid,
    /// The gateway presents the certificate of an authority.
    Authority,
    /// The gateway demands a client certificate.
    NoIdentity,
    /// The gateway ends the connection, perhaps for lack of a client certificate.
    PerhapsNoIdentity,
    /// The client's certificate has expired, or is not valid yet.
    IdentityExpired,
    /// The gateway refuses the client's certificate for another reason.
    IdentityRefused,
    /// Only the gateway uses TLS.
    NeedsTls,
    /// Only the client uses TLS.
    NoTls,
    /// A list among the trusted certificates revokes the gateway's certificate.
    Revoked,
    /// The gateway knows the client's certificate as revoked.
    IdentityRevoked,
}

/// What the client puts before an obscure error of a library.
const HINTS: [(LinkFault, &str); 8] = [
    (LinkFault::IdentityRevoked, "the gateway refuses the client certificate, which is revoked"),
    (LinkFault::Authority, "the gateway's certificate is marked as that of an authority"),
    (
        LinkFault::IdentityExpired,
        "the gateway refuses the client certificate, which has expired or is not valid yet",
    ),
    (LinkFault::IdentityRefused, "the gateway refuses the client certificate"),
    (LinkFault::NoIdentity, "the gateway demands a client certificate"),
    (LinkFault::PerhapsNoIdentity, "the gateway ended the connection; it may demand a client certificate"),
    (LinkFault::NeedsTls, "the gateway may use TLS: write https://"),
    (LinkFault::NoTls, "the gateway does not use TLS: write http://"),
];

/// The errors of libraries and of the system that need no hint, in lower case.
const PLAIN: [(LinkFault, &str); 16] = [
    (LinkFault::Revoked, "peer certificate: revoked"),
    (LinkFault::Untrusted, "peer certificate: unknownissuer"),
    (LinkFault::Untrusted, "peer certificate: badsignature"),
    (LinkFault::OtherHost, "not valid for name"),
    (LinkFault::Expired, "certificate expired"),
    (LinkFault::NotYetValid, "certificate not valid yet"),
    (LinkFault::Closed, "connection closed"),
    (LinkFault::Closed, "connection reset"),
    (LinkFault::Closed, "broken pipe"),
    // Windows translates the texts of an abort and a reset.
    (LinkFault::Closed, "os error 10053"),
    (LinkFault::Closed, "os error 10054"),
    (LinkFault::Silent, "tcp connect error"),
    (LinkFault::NoAddress, NO_ADDRESS),
    (LinkFault::Silent, "timed out"),
    (LinkFault::Silent, "deadline has elapsed"),
    (LinkFault::Silent, "timeout expired"),
];

impl LinkFault {
    /// Classifies the `error` of one connection. The libraries below the client give it only as a text.
    pub(crate) fn of(error: &str) -> Option<Self> {
        if error == NO_ANSWER {
            return Some(Self::Stalled);
        }
        let (lower, hinted) =
            (error.to_lowercase(), HINTS.into_iter().find(|(_, hint)| error.contains(hint)));
        let found = hinted.or_else(|| PLAIN.into_iter().find(|(_, words)| lower.contains(words)));
        found.map(|(fault, _)| fault).or(error.contains(NO_ANSWER).then_some(Self::Silent))
    }

    fn hint(self) -> Option<&'static str> {
        HINTS.into_iter().find(|(fault, _)| *fault == self).map(|(_, hint)| hint)
    }
}

/// Interprets an error of the TLS library. `None` if the error needs no explanation.
fn hint(has_tls: bool, text: &str) -> Option<LinkFault> {
    let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let mismatches = ["alert: ProtocolVersion", "alert: NoApplicationProtocol", "alert: HandshakeFailure"];
    match has_tls {
        true if says(&["InvalidContentType"]) => Some(LinkFault::NoTls),
        true if says(&["CertificateRequired"]) => Some(LinkFault::NoIdentity),
        true if says(&["alert: CertificateExpired"]) => Some(LinkFault::IdentityExpired),
        true if says(&["alert: CertificateRevoked"]) => Some(LinkFault::IdentityRevoked),
        true if says(&mismatches) => None,
        true if says(&["CaUsedAsEndEntity"]) => Some(LinkFault::Authority),
        true if says(&["received fatal alert"]) => Some(LinkFault::IdentityRefused),
        // The gateway sends its reason in a TLS alert, but the connection can close before the
        // client has read the alert. So this hint can only guess the reason.
        true if says(&["broken pipe", "reset", "canceled", "os error 10053", "os error 10054"]) => {
            Some(LinkFault::PerhapsNoIdentity)
        }
        false if says(&[USES_TLS, "frame with invalid size"]) => Some(LinkFault::NeedsTls),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::described;

    #[test]
    fn errors_of_the_tls_library_are_explained() {
        let of = |text: &str| described("https://a:1", &tonic::Status::unavailable(text));
        let authority = of("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))");
        assert!(authority.starts_with("the gateway's certificate is marked"), "{authority}");
        assert!(of("received fatal alert: CertificateRequired").contains("demands a client certificate"));
        assert!(of("stream closed because of a broken pipe").contains("may demand a client certificate"));
        assert_eq!(of("tcp connect error"), "tcp connect error");
        let plain = tonic::Status::unavailable("connection error detected: frame with invalid size");
        assert!(described("http://a:1", &plain).contains("write https://"));
    }
}
