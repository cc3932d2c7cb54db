use super::*;

const TWO_HOURS_MS: u64 = 7_200_000;

/// The ledger's time is two hours ahead of the local clock. If validity periods started at the
/// local time, the ledger would refuse every transaction as expired.
#[test]
fn validity_counts_from_the_ledgers_time_if_that_is_later() {
    let clock = Clock::measure([wall_ms(); 4].into_iter(), 3).unwrap();
    let ledger_ms = wall_ms() + TWO_HOURS_MS;
    clock.observe_ledger(LedgerTime(ledger_ms));
    clock.observe_ledger(LedgerTime(1));
    assert_eq!(clock.signing_ms(), ledger_ms);
    assert!(clock.trusted_ms() < ledger_ms, "leases and block ages still use the local clock");
}

#[test]
fn validity_counts_from_the_clock_if_the_ledger_is_idle() {
    let (clock, before) = (Clock::default(), wall_ms());
    clock.observe_ledger(LedgerTime(before - TWO_HOURS_MS));
    assert!(clock.signing_ms() >= before);
}

/// The local clock is right, but the only gateway's clock is two minutes slow. The client computes
/// validity periods from the slow clock, until a proof of expiry shows the ledger's time.
#[test]
fn a_gateways_clock_counts_until_a_transaction_has_expired() {
    const MINUTES_MS: u64 = 120_000;
    let clock = Clock::measure([wall_ms() - MINUTES_MS].into_iter(), 3).unwrap();
    let ledger = LedgerTime(wall_ms());
    clock.observe_reported(ledger);
    assert!(clock.signing_ms() < ledger.0 - MINUTES_MS / 2);
    clock.observe_ledger(ledger);
    assert_eq!(clock.signing_ms(), ledger.0);
}

#[test]
fn a_lying_gateway_cannot_move_the_ledgers_time() {
    assert_eq!(ledger_time([10, u64::MAX, 12, 3].into_iter(), 1), LedgerTime(12));
    assert_eq!(ledger_time([10].into_iter(), 1), LedgerTime(10));
    assert_eq!(ledger_time([].into_iter(), 1), LedgerTime(0));
}
