use super::*;
use quorate_types::{LedgerId, LedgerTime, PublicKey, SessionId};
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

fn transaction(session: u64, number: u64) -> Transaction {
    Transaction {
        ledger: LedgerId([0; 32]),
        sender: PublicKey([0; 32]),
        session: SessionId::new(session),
        number: Number::new(number),
        valid_until: LedgerTime(0),
        app: "kv".to_owned(),
        payload: Vec::new(),
    }
}

fn is_ready(future: std::pin::Pin<&mut impl Future<Output = ()>>) -> bool {
    future.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
}

#[test]
fn c1_a_transaction_above_the_window_waits_for_the_lowest_in_flight() {
    let window = SessionWindow::default();
    let slow = window.enter(&transaction(1, 5));
    let last = window.enter(&transaction(1, 8));
    let above = window.enter(&transaction(1, 9));
    let other_session = window.enter(&transaction(2, 9));
    for inside in [&slow, &last, &other_session] {
        assert!(is_ready(pin!(inside.fits(4))), "{inside:?}");
    }
    let mut waits = pin!(above.fits(4));
    assert!(!is_ready(waits.as_mut()));
    drop(last);
    assert!(!is_ready(waits.as_mut()), "number 5 is still in flight");
    drop(slow);
    assert!(is_ready(waits.as_mut()));
}

#[test]
fn a_transaction_submitted_twice_stays_until_the_first_submission_ends() {
    let window = SessionWindow::default();
    let first = window.enter(&transaction(1, 0));
    let again = window.enter(&transaction(1, 0));
    assert!(is_ready(pin!(again.fits(1))));
    drop(again);
    let next = window.enter(&transaction(1, 1));
    assert!(!is_ready(pin!(next.fits(1))));
    drop(first);
    assert!(is_ready(pin!(next.fits(1))));
}

/// If a session skips a number, the ledger refuses all numbers far above the skipped one. The
/// client must notice that a transaction's number is too high before sending the transaction. An
/// unsent transaction cannot execute, so the client can safely sign it again in a new session.
#[test]
fn a_number_that_was_never_sent_blocks_its_session() {
    let window = SessionWindow::default();
    let nonce = |number| transaction(1, number).nonce();
    window.take(nonce(0));
    assert!(!window.is_blocked(nonce(3), 4) && window.is_blocked(nonce(4), 4));
    assert!(!window.is_blocked(transaction(2, 4).nonce(), 4), "another session");
    let sent = window.enter(&transaction(1, 0));
    assert!(!window.is_blocked(nonce(4), 4), "number 0 is in flight, so it will be used");
    drop(sent);
    assert!(window.is_blocked(nonce(4), 4), "number 0 has no outcome");
    let sent = window.enter(&transaction(1, 0));
    sent.set_used();
    drop(sent);
    assert!(!window.is_blocked(nonce(4), 4), "number 0 was used");
    window.take(nonce(1));
    window.forget(&nonce(1));
    assert!(!window.is_blocked(nonce(9), 4), "the client has learned that number 1 was used");
}

#[test]
fn only_a_number_that_was_passed_over_makes_signing_begin_a_new_session() {
    let (window, nonce) = (SessionWindow::default(), |number| transaction(1, number).nonce());
    (0..4).for_each(|number| window.take(nonce(number)));
    assert!(!window.has_skipped(nonce(4), 4), "the program may be signing ahead");
    window.enter(&transaction(1, 0)).set_used();
    window.enter(&transaction(2, 3)).set_used();
    assert!(!window.has_skipped(nonce(5), 4), "it submits in order");
    window.enter(&transaction(1, 2)).set_used();
    assert!(!window.has_skipped(nonce(4), 4) && window.has_skipped(nonce(5), 4));
}
