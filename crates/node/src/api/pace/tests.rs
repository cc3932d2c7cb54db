use super::{INITIAL_IN_FLIGHT, INITIAL_IN_FLIGHT_BYTES, MAX_INVALID, Pace, REFUSAL_PAUSE, USELESS_PAUSE};
use quorate_engine::{Answer, Refusal};
use quorate_types::ErrorCode;
use std::time::Duration;
use tokio::time::Instant;

fn refused(code: ErrorCode) -> Answer {
    Answer::Refused(Refusal::new(code, 0))
}

/// The time between `from` and the end of the pause.
fn pause(pace: &Pace, from: Instant) -> Duration {
    pace.paused_until().map(|until| until - from).unwrap_or_default()
}

#[test]
fn each_useless_transaction_extends_the_pause() {
    let (start, mut pace) = (Instant::now(), Pace::new());
    assert!(pace.allows(INITIAL_IN_FLIGHT - 1));
    assert!(!pace.allows(INITIAL_IN_FLIGHT), "the limit rises only after executed transactions");
    for _ in 0..100 {
        pace.answered(&refused(ErrorCode::NumberOutsideWindow), 0);
    }
    assert!(!pace.allows(0));
    assert!(pause(&pace, start) >= USELESS_PAUSE * 100);
    pace.resume();
    assert!(pace.allows(0));
}

#[test]
fn refusals_that_are_not_the_clients_fault_make_no_pause() {
    let mut pace = Pace::new();
    for _ in 0..100 {
        pace.answered(&refused(ErrorCode::NotReady), 0);
    }
    assert!(pace.allows(0));
    // Many refusals at the same moment must cause one pause, not a pause for each refusal.
    let start = Instant::now();
    for _ in 0..100 {
        pace.answered(&refused(ErrorCode::Busy), 0);
    }
    assert!(pause(&pace, start) < REFUSAL_PAUSE + start.elapsed() + REFUSAL_PAUSE);
}

#[test]
fn a_stream_with_too_many_invalid_signatures_ends() {
    let mut pace = Pace::new();
    for _ in 1..MAX_INVALID {
        pace.answered(&refused(ErrorCode::BadSignature), 0);
        assert_eq!(pace.too_many_invalid(), None);
    }
    pace.answered(&refused(ErrorCode::BadSignature), 0);
    assert_eq!(pace.too_many_invalid(), Some(MAX_INVALID));
}

#[test]
fn the_pauses_for_invalid_signatures_add_up() {
    let (start, mut pace) = (Instant::now(), Pace::new());
    for _ in 0..10 {
        pace.answered(&refused(ErrorCode::BadSignature), 0);
    }
    assert!(pause(&pace, start) >= REFUSAL_PAUSE * 10);
    pace.resume();
    assert!(pace.allows(0) && !pace.allows(1), "the stream may send only one transaction at a time");
}

#[test]
fn busy_halves_the_bytes_in_flight_but_leaves_room_for_one_transaction() {
    const HUGE_BYTES: usize = 2 * INITIAL_IN_FLIGHT_BYTES;
    let mut pace = Pace { max_bytes_in_flight: 4 * HUGE_BYTES, ..Pace::new() };
    for expected in [4, 1, 1] {
        let mut in_flight = 0;
        while pace.allows(in_flight) {
            pace.submitted(HUGE_BYTES);
            in_flight += 1;
        }
        assert_eq!(in_flight, expected);
        (0..in_flight).for_each(|_| pace.answered(&refused(ErrorCode::Busy), HUGE_BYTES));
        pace.resume();
    }
}

#[test]
fn an_exhausted_budget_pauses_for_each_attempt_and_keeps_the_bytes_in_flight() {
    let (start, most) = (Instant::now(), 4 * INITIAL_IN_FLIGHT_BYTES);
    let mut pace = Pace { max_bytes_in_flight: most, ..Pace::new() };
    let over_budget = Answer::Refused(Refusal { over_budget: true, ..Refusal::new(ErrorCode::Busy, 1_000) });
    (0..1_000).for_each(|_| pace.answered(&over_budget, 0));
    assert!(pause(&pace, start) >= USELESS_PAUSE * 1_000);
    assert_eq!(pace.max_bytes_in_flight, most);
}
