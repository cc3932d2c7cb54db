use super::*;
use std::io::{Error, ErrorKind};

/// The client repeats a request if an open connection broke. It must not repeat the request if it
/// could not connect at all, for example because the gateway's machine is off. A second attempt
/// would fail too, and would waste another second.
#[test]
fn a_request_is_repeated_only_if_its_connection_was_open() {
    let broke = |kind: ErrorKind| connection_broke(&tonic::Status::from_error(Box::new(Error::from(kind))));
    assert!(broke(ErrorKind::ConnectionReset) && broke(ErrorKind::BrokenPipe));
    assert!(!broke(ErrorKind::ConnectionRefused) && !broke(ErrorKind::TimedOut));
    assert!(!connection_broke(&tonic::Status::unavailable("the gateway itself answered")));
}
