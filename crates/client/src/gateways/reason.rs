//! Says why a gateway gave no answer.

use std::error::Error;

/// The error of a client without TLS whose gateway answers with TLS.
pub(super) const USES_TLS: &str = "it answers with a TLS alert";

/// Describes why a request to the gateway at `url` failed. The text includes the errors that caused
/// `status`, because the status message alone does not say why a connection broke.
pub(crate) fn reason(url: &str, status: &tonic::Status) -> String {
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
pub(super) fn explained(url: &str, text: String) -> String {
    match hint(url.starts_with("https://"), &text) {
        Some(hint) if !text.starts_with("the gateway") => format!("{hint} ({text})"),
        _ => text,
    }
}

/// Explains an error of the TLS library. `None` if the error needs no explanation.
fn hint(has_tls: bool, text: &str) -> Option<&'static str> {
    let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
    match has_tls {
        true if says(&["InvalidContentType"]) => Some("the gateway does not use TLS: write http://"),
        true if says(&["CertificateRequired"]) => Some("the gateway demands a client certificate"),
        true if says(&["alert: CertificateExpired"]) => {
            Some("the gateway refuses the client certificate, which has expired or is not valid yet")
        }
        true if says(&[
            "alert: ProtocolVersion",
            "alert: NoApplicationProtocol",
            "alert: HandshakeFailure",
        ]) =>
        {
            None
        }
        true if says(&["CaUsedAsEndEntity"]) => {
            Some("the gateway's certificate is marked as that of an authority")
        }
        true if says(&["received fatal alert"]) => Some("the gateway refuses the client certificate"),
        // The gateway sends its reason in a TLS alert, but the connection can close before the
        // client has read the alert. So this hint can only guess the reason.
        true if says(&["broken pipe", "reset", "canceled"]) => {
            Some("the gateway ended the connection; it may demand a client certificate")
        }
        false if says(&[USES_TLS, "frame with invalid size"]) => {
            Some("the gateway may use TLS: write https://")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::reason;

    #[test]
    fn errors_of_the_tls_library_are_explained() {
        let of = |text: &str| reason("https://a:1", &tonic::Status::unavailable(text));
        let authority = of("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))");
        assert!(authority.starts_with("the gateway's certificate is marked"), "{authority}");
        assert!(of("received fatal alert: CertificateRequired").contains("demands a client certificate"));
        assert!(of("stream closed because of a broken pipe").contains("may demand a client certificate"));
        assert_eq!(of("tcp connect error"), "tcp connect error");
        let plain = tonic::Status::unavailable("connection error detected: frame with invalid size");
        assert!(reason("http://a:1", &plain).contains("write https://"));
    }
}
