//! Bounds on time that only `.ci/full timing` enforces, because a slow or busy machine may miss them.

use std::time::Duration;

/// Whether the machine is known to be quiet, so that tests may judge speed.
#[allow(clippy::disallowed_methods, reason = "only tests read the environment")]
pub fn is_timed() -> bool {
    std::env::var("QUORATE_TIMED").is_ok_and(|value| value == "1")
}

/// Prints how long `what` took. With `QUORATE_TIMED=1`, panics unless that is below `bound`.
#[track_caller]
pub fn within(bound: Duration, took: Duration, what: &str) {
    println!("{what}: {took:?} of {bound:?}");
    assert!(took < bound || !is_timed(), "{what} took {took:?}, and may take {bound:?}");
}
