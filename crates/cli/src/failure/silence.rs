//! Tells a gateway that does not answer from one that turns the client away. Only the first may be
//! down.

use quorate_client::{LinkFault, NO_ADDRESS, NO_ANSWER};

/// Whether the name of no gateway in `why` could be looked up. That says nothing about the nodes.
pub(crate) fn lacks_addresses(why: &str) -> bool {
    why.matches(NO_ADDRESS).count() == LinkFault::all_in(why).count()
}

/// Whether a gateway in `why` has closed the connection, and nothing points to TLS as the cause.
pub(crate) fn was_closed(why: &str) -> bool {
    LinkFault::all_in(why).any(|fault| fault == Some(LinkFault::Closed))
}

/// Whether `why`, the error of one or several gateways, says that nothing answered. Any other error
/// shows that something listens at the address: it may want TLS, a certificate or a key, or have too
/// many clients.
pub(crate) fn is_silence(why: &str) -> bool {
    LinkFault::all_in(why).all(|fault| matches!(fault, Some(LinkFault::Silent | LinkFault::Closed)))
}

/// Whether `why` says that a call got no answer on an open connection.
pub(super) fn has_stalled(why: &str) -> bool {
    why.split("; ").any(|one| one.split_once(": ").is_some_and(|(_, error)| error == NO_ANSWER))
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
            "its peers give no answer [WAITS_TO_JOIN]",
        ] {
            assert!(!is_silence(refusal) && !is_silence(&format!("{closed}; https://b:1: {refusal}")));
        }
    }
}
