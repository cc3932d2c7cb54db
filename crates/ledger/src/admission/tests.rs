use super::*;
use crate::built_in_applications;
use crate::testing::{EVICT, Ledger, VALIDITY, WINDOW, batch, genesis};
use proptest::prelude::*;
use quorate_crypto::sha256;
use quorate_types::{NamedKey, TransactionResult};

fn admission(ledger: &Ledger, place: (u8, u64, u64), valid_until: u64, wall: u64) -> Admission {
    let signed = ledger.valid_until(place, valid_until, vec![]);
    ledger.machine.state().admission_control().check(&signed.transaction, Wall(wall))
}

#[test]
fn c1_admission_predicts_every_void_reason() {
    let mut ledger = Ledger::new();
    for session in 0..3 {
        ledger.run((1, session, 0), vec![]);
    }
    ledger.run((1, 0, 2), vec![]);
    let time = ledger.time();
    let of = |place| admission(&ledger, place, time, time);
    assert_eq!(of((1, 0, 1)), Admission::Ok);
    assert_eq!(of((1, 0, 0)), Admission::BelowLow);
    assert_eq!(of((1, 0, 2)), Admission::AlreadyUsed);
    assert_eq!(of((1, 0, WINDOW + 1)), Admission::AboveWindow);
    assert_eq!(of((1, 3, 0)), Admission::TooManySessions);
    assert_eq!(of((77, 0, 0)), Admission::Unregistered);
    assert_eq!(of((10, 0, 0)), Admission::Ok, "an operator");
    for refused in [Admission::BelowLow, Admission::AlreadyUsed, Admission::AboveWindow] {
        assert!(refused.error_code().is_some());
    }
    assert_eq!(Admission::Ok.error_code(), None);
}

#[test]
fn c1_admission_reads_the_later_of_ledger_time_and_wall_clock() {
    let ledger = Ledger::new();
    let time = ledger.time();
    let of = |valid_until, wall| admission(&ledger, (1, 0, 0), valid_until, wall);
    assert_eq!(of(time - 1, 0), Admission::Expired);
    assert_eq!(of(time, 0), Admission::Ok);
    assert_eq!(of(time, time + 1), Admission::Expired);
    assert_eq!(of(time + VALIDITY, 0), Admission::Ok);
    assert_eq!(of(time + VALIDITY + 1, 0), Admission::ValidTooLong);
    assert_eq!(of(time + VALIDITY + 1, time + 1), Admission::Ok);
}

/// A sender has the maximum number of sessions, but they are old enough to be evicted. The gateway
/// must admit a transaction that opens another session. The reason is that the ledger evicts
/// sessions only when it executes a block, and an idle ledger makes no blocks. If the gateway
/// refused the transaction, the old sessions would stay, and the sender could never open a new one.
#[test]
fn c1_a_full_sender_is_admitted_when_the_next_block_evicts() {
    let mut ledger = Ledger::new();
    for session in 0..3 {
        ledger.run((1, session, 0), vec![]);
    }
    let idle = ledger.time() + EVICT;
    assert_eq!(admission(&ledger, (1, 9, 0), idle, idle - 1), Admission::TooManySessions);
    assert_eq!(admission(&ledger, (1, 9, 0), idle, idle), Admission::Ok);
    let signed = ledger.valid_until((1, 9, 0), idle, vec![]);
    assert!(ledger.block(idle, vec![signed]).results[0].is_outcome());
}

#[test]
fn c2_a_number_is_refused_if_an_eviction_could_put_it_above_the_window() {
    let mut ledger = Ledger::new();
    ledger.run((1, 0, 0), vec![]);
    let idle = ledger.time() + EVICT;
    let of = |number, valid_until| admission(&ledger, (1, 0, number), valid_until, idle - 2);
    assert_eq!([of(WINDOW, idle - 1), of(WINDOW - 1, idle)], [Admission::Ok; 2]);
    assert_eq!(of(WINDOW, idle), Admission::AboveWindow);
}

/// Measures the shortest time to admit a transaction, and the shortest time to recheck the
/// transaction during execution. The ledger has `clients` additional clients.
#[allow(clippy::disallowed_types, reason = "the test measures, admission does not")]
fn shortest_checks(clients: u32) -> [std::time::Duration; 2] {
    const CHECKS: usize = 500;
    let further = |number: u32| {
        let key = PublicKey(sha256(&number.to_be_bytes()).0);
        NamedKey { name: format!("client {number}"), key }
    };
    let mut genesis = genesis();
    genesis.clients.extend((0..clients).map(further));
    let mut ledger = Ledger::of(genesis, built_in_applications());
    let (time, control) = (ledger.time(), ledger.machine.state().admission_control());
    let signed = ledger.transaction((1, 0, 0), vec![]);
    let expired = batch(time, vec![ledger.valid_until((1, 0, 0), time - 1, vec![]); CHECKS]);
    let mut shortest = [std::time::Duration::MAX; 2];
    for _ in 0..10 {
        let start = std::time::Instant::now();
        for _ in 0..CHECKS {
            assert_eq!(control.check(&signed.transaction, Wall(0)), Admission::Ok);
        }
        let admitted = start.elapsed();
        let next = ledger.machine.height().next();
        let start = std::time::Instant::now();
        let block = ledger.machine.execute(next, Some(expired.clone()));
        let checked = start.elapsed();
        let void = TransactionResult::Void { reason: VoidReason::Expired };
        assert!(block.results.iter().all(|result| *result == void));
        shortest = [shortest[0].min(admitted), shortest[1].min(checked)];
    }
    shortest
}

/// Compares the time to admit a transaction on ledgers with 100 and with 20,000 clients. If
/// admission scanned all clients, the larger ledger would be about 200 times slower. The test
/// allows it to be 5 times slower, in case the machine is busy.
#[test]
fn many_clients_do_not_slow_admission_down() {
    let (few, many) = (shortest_checks(100), shortest_checks(20_000));
    assert!(many[0] < 5 * few[0] && many[1] < 5 * few[1], "{few:?} {many:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn admission_agrees_with_a_block_made_at_once(
        places in prop::collection::vec((1u8..3, 0u64..4, 0u64..20), 1..30),
    ) {
        let mut ledger = Ledger::new();
        let mut control = ledger.machine.state().admission_control();
        for place in places {
            let signed = ledger.valid_until(place, ledger.time(), vec![]);
            let predicted = control.check(&signed.transaction, Wall(0));
            let block = ledger.block(ledger.time(), vec![signed]);
            let result = &block.results[0];
            prop_assert_eq!(predicted == Admission::Ok, result.is_outcome(), "{:?} {:?}", predicted, result);
            control.executed(&block);
            // These empty blocks advance ledger time, so the ledger eventually evicts idle
            // sessions.
            control.executed(&ledger.block(ledger.time() + EVICT / 8, vec![]));
            let current = ledger.machine.state().admission_control();
            prop_assert_eq!((control.time, &control.leaves), (current.time, &current.leaves));
        }
    }
}
