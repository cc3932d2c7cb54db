use super::*;

const TWO_HOURS_MS: u64 = 7_200_000;

/// In this test, the ledger's time is two hours ahead of the local clock. The client must then
/// compute each transaction's expiry from the ledger's time. Otherwise the ledger would refuse
/// every transaction as already expired.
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

/// The client has one gateway, whose clock is two minutes slow. At first the client computes expiry
/// times from that slow clock, although its own clock is right. Once a transaction expires, the
/// proof of expiry reveals the ledger's real time, and the client uses that time instead.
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
fn a_later_offset_moves_only_the_time_of_signing_and_within_the_limit() {
    let (clock, before) = (Clock::default(), wall_ms());
    assert_eq!(clock.set_signing_ahead(i64::MAX), 600_000);
    assert!(clock.signing_ms() >= before + 600_000);
    assert!(clock.trusted_ms() <= wall_ms());
}

#[test]
fn a_lying_gateway_cannot_move_the_ledgers_time() {
    assert_eq!(ledger_time([10, u64::MAX, 12, 3].into_iter(), 1), LedgerTime(12));
    assert_eq!(ledger_time([10].into_iter(), 1), LedgerTime(10));
    assert_eq!(ledger_time([].into_iter(), 1), LedgerTime(0));
}
