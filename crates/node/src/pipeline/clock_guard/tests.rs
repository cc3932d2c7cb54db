use super::*;
use std::sync::LazyLock;

const YEAR: u64 = 365 * 24 * LEAP_MS;
/// The time of the last block.
const LAST: u64 = 50 * YEAR;

fn started() -> Evidence {
    Evidence { ledger_ms: LAST, ..Evidence::default() }
}

/// A clock that shows `ms`, `running_ms` after the start.
fn shows(ms: u64, running_ms: u64) -> Reading {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Reading { ms, at: *START + Duration::from_millis(running_ms) }
}

#[test]
fn p8_a_leap_counts_once_the_standby_has_made_it_too() {
    let mut evidence = started();
    evidence.hear(shows(LAST + 5, 0));
    assert_eq!(evidence.judge(shows(LAST + YEAR, 10)), LAST + 15);
    assert_eq!(evidence.judge(shows(LAST + 2 * YEAR, YEAR)), LAST + YEAR + 5, "silence confirms nothing");
    evidence.hear(shows(LAST + 2 * YEAR - 900, YEAR));
    assert_eq!(evidence.judge(shows(LAST + 2 * YEAR, YEAR)), LAST + 2 * YEAR);
}

#[test]
fn p8_no_standby_moves_the_time_of_a_primary_whose_clock_runs_evenly() {
    for told in [0, LAST, LAST + 9 * YEAR, u64::MAX] {
        let mut evidence = started();
        for idle in [0, YEAR, 2 * YEAR] {
            evidence.hear(shows(told, idle));
            assert_eq!(evidence.judge(shows(LAST + idle + 7, idle + 7)), LAST + idle + 7);
        }
    }
}

#[test]
fn p8_a_leap_stands_until_a_credible_standby_contradicts_it() {
    let (mut evidence, own) = (started(), shows(LAST + YEAR, 0));
    assert_eq!(evidence.judge(own), own.ms);
    evidence.hear(shows(LAST - LEAP_MS, 0));
    assert_eq!(evidence.judge(own), own.ms);
    evidence.hear(shows(LAST, 0));
    assert_eq!(evidence.judge(own), LAST);
    evidence.ledger_ms = own.ms;
    assert_eq!(evidence.judge(own), own.ms, "once a block has the time, nothing is left to protect");
}

#[test]
fn p8_only_a_primary_whose_standby_tells_its_clock_is_held() {
    let told = [&TAG[..], &9_u64.to_be_bytes()].concat();
    let [primary, other] = [true, false].map(|is_primary| ClockGuard::new(is_primary, LedgerTime(1)));
    assert!(!primary.receive(&told[..11]) && !primary.receive(&[&told[..], &[0]].concat()));
    assert!(primary.receive(&told) && other.receive(&told));
    assert!(primary.now_ms() < YEAR && primary.alarm().is_some());
    assert!(other.now_ms() > YEAR && other.alarm().is_none());
}
