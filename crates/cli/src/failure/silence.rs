//! Tells a gateway that does not answer from one that turns the client away. Only the first may be
//! down.

/// What the client says if it cannot open a connection, or waits in vain.
const SILENCE: [&str; 7] = [
    "tcp connect error",
    "dns error",
    "no answer",
    "timed out",
    "deadline has elapsed",
    "Timeout expired",
    "this node is stopping",
];

/// What the client says if a connection ends without an answer. A port forwarder, such as Docker's,
/// accepts connections for a node that is down, and closes them.
const CLOSED: [&str; 3] = ["connection closed", "connection reset", "broken pipe"];

/// Whether a gateway in `why` has closed the connection, and nothing points to TLS as the cause.
pub(crate) fn was_closed(why: &str) -> bool {
    let is_closed = |one: &str| CLOSED.iter().any(|words| one.to_lowercase().contains(words));
    why.split("; http").any(|one| is_closed(one) && super::tls_fix(one).is_none())
}

/// Whether `why`, the error of one or several gateways, says that nothing answered. Any other error
/// shows that something listens at the address: it may want TLS, a certificate or a key, or have too
/// many clients.
pub(crate) fn is_silence(why: &str) -> bool {
    why.split("; http").all(|one| was_closed(one) || SILENCE.iter().any(|words| one.contains(words)))
}

#[cfg(test)]
mod tests {
    use super::is_silence;

    #[test]
    fn a_refusal_is_no_silence() {
        let closed = "http://a:1: tcp connect error: Connection refused (os error 111)";
        assert!(is_silence(closed) && is_silence(&format!("{closed}; http://b:1: no answer within 2s")));
        for refusal in [
            "invalid peer certificate: UnknownIssuer",
            "the gateway ended the connection; it may demand a client certificate (broken pipe)",
            "only registered clients may read this ledger: the request has no access token",
            "too many requests",
        ] {
            assert!(!is_silence(refusal) && !is_silence(&format!("{closed}; https://b:1: {refusal}")));
        }
    }
}
