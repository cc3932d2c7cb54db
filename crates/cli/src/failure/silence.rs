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

/// Whether `why`, the error of one or several gateways, says that nothing answered. Any other error
/// shows that something listens at the address: it may want TLS, a certificate or a key, or have too
/// many clients.
pub(crate) fn is_silence(why: &str) -> bool {
    why.split("; http").all(|one| SILENCE.iter().any(|words| one.contains(words)))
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
