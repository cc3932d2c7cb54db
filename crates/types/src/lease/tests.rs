use super::holds_for;
use crate::time::LedgerTime;
use std::time::Duration;

/// Checks how long a holder may use its lease, counted from when it sent the request. The table
/// assumes a `max_clock_skew` of 0.5 s, which gives two limits. First, ledger time can run up to 2
/// s (four times the skew) ahead of real time, so the holder must stop at least 2 s before the
/// requested duration has passed. Second, the holder must stop at least 1 s (twice the skew) before
/// its own wall clock reaches the expiry time that the ledger granted.
#[test]
fn n11_a_holder_stops_before_another_can_get_the_lease() {
    const ASKED_MS: u64 = 1_000_000;
    for (what, lasts_ms, expires_in_ms, holds_ms) in [
        ("the block has the time of the request", 10_000, 10_000, 8_000),
        ("the block is a second late", 10_000, 11_000, 8_000),
        ("the block's time is a second early", 10_000, 9_000, 8_000),
        ("a second and a millisecond early", 10_000, 8_999, 7_999),
        ("two seconds early", 10_000, 8_000, 7_000),
        ("five seconds early", 10_000, 5_000, 4_000),
        ("so early that nothing is left", 10_000, 1_000, 0),
        ("so early that the lease ended before its grant", 10_000, 0, 0),
        ("a fifth of a long lease is more than four times the clock skew", 60_000, 60_000, 48_000),
        ("a long lease, 15 seconds early", 60_000, 45_000, 44_000),
        ("a lease too short to be of use", 2_000, 2_000, 0),
    ] {
        let expires = LedgerTime(ASKED_MS + expires_in_ms);
        let lasts = Duration::from_millis(lasts_ms);
        let holds = holds_for(lasts, LedgerTime(ASKED_MS), expires, Duration::from_millis(500));
        assert_eq!(holds, Duration::from_millis(holds_ms), "{what}");
    }
    let before = holds_for(Duration::from_secs(10), LedgerTime(9_000), LedgerTime(8_000), Duration::ZERO);
    assert_eq!(before, Duration::ZERO, "the clock of the holder is far ahead");
}
