use super::*;

const NOW_MS: u64 = 1_800_000_000_000;
const TWO_HOURS_MS: u64 = 7_200_000;

fn status(wall_ms: u64, ledger_time_ms: u64) -> v1::Status {
    v1::Status { wall_ms, ledger_time_ms, ..v1::Status::default() }
}

fn compare(statuses: &[v1::Status]) -> Clocks {
    Clocks::compare(statuses.iter(), &Parameters::default(), Duration::from_millis(20))
}

#[test]
fn a_ledger_whose_time_is_ahead_of_all_clocks_is_reported() {
    let clocks = compare(&vec![status(NOW_MS, NOW_MS + TWO_HOURS_MS); 4]);
    assert_eq!(clocks.ledger_ahead_ms, Some(TWO_HOURS_MS));
    let text = clocks.ledger_text().unwrap();
    assert!(text.starts_with("the ledger's time is 2h ahead of the replicas' clocks"), "{text}");
}

#[test]
fn one_slow_clock_does_not_make_the_ledger_look_ahead() {
    let right = || status(NOW_MS, NOW_MS + 400);
    let statuses = [right(), status(NOW_MS - TWO_HOURS_MS, NOW_MS), right(), right()];
    assert_eq!(compare(&statuses).ledger_ahead_ms, None);
    assert_eq!(compare(&[]), Clocks::default());
}

/// Builds one status per replica. The clock of replica `i` is `ahead_ms[i]` milliseconds fast.
fn reports(ahead_ms: &[i64]) -> Vec<v1::Status> {
    let report = |(member, ahead): (u32, &i64)| v1::Status {
        node: format!("node{member}"),
        member,
        ..status(NOW_MS.saturating_add_signed(*ahead), NOW_MS)
    };
    (0..).zip(ahead_ms).map(report).collect()
}

#[test]
fn the_replica_whose_clock_is_wrong_is_named() {
    let texts = |ahead_ms: &[i64]| -> Vec<String> {
        compare(&reports(ahead_ms)).wrong.iter().map(WrongClock::text).collect()
    };
    assert_eq!(texts(&[0, 0, 300_000, -10]), ["the clock of node2 is 5m ahead of the others"]);
    assert_eq!(texts(&[-2_000, 0, 0]), ["the clock of node0 is 2s behind the others"]);
    assert!(texts(&[0, 400, 0, -100]).is_empty(), "clocks may differ by max-clock-skew");
    assert!(texts(&[0, 300_000]).is_empty(), "either of the two may be right");
}

#[test]
fn replicas_that_answer_late_do_not_seem_to_have_wrong_clocks() {
    let statuses = reports(&[0, 0, 0, 1_900]);
    let clocks = Clocks::compare(statuses.iter(), &Parameters::default(), Duration::from_secs(2));
    assert!(clocks.wrong.is_empty());
}

#[test]
fn a_difference_is_shown_in_the_units_that_matter() {
    assert_eq!([700, 9_999, 65_432].map(span), ["700ms", "9s 999ms", "1m 5s"]);
}
