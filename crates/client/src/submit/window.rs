//! Keeps a client's transactions within their session's window. A session numbers its transactions,
//! and the ledger accepts only numbers close to the lowest number that it has not used yet (C1).
//! This range of numbers is the window.
//!
//! A transaction in flight has not used its number yet, so the window cannot move past that number.
//! Gateways refuse numbers beyond the window. The client therefore holds each later transaction
//! back until its number fits in the window.
//!
//! A number stays unused if, for example, its transaction is signed but never sent. The window
//! cannot move past that gap, so the session is blocked permanently. The client then needs a new
//! session. It can safely move a transaction to the new session only if it has never sent that
//! transaction: if it has, the ledger might execute both copies. So the client must check for a
//! blocked session before it sends.

use quorate_types::{Number, Transaction, TransactionNonce};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// How many idle transaction numbers the client remembers. A number is idle if the client has
/// signed a transaction with it, but that transaction is neither in flight nor known to be
/// executed. An idle number can leave a gap that blocks its session (see
/// [`SessionWindow::is_blocked`]). Beyond this limit, the client forgets all idle numbers, and can
/// then detect such a gap only by asking the ledger.
const MAX_IDLE: usize = 4_096;

/// The nonces of the transactions that this client has signed. A nonce is removed once the client
/// knows that the ledger has used it.
#[derive(Debug, Default)]
struct Taken {
    /// The transactions that are being submitted.
    in_flight: BTreeSet<TransactionNonce>,
    /// The nonces of signed transactions that are not being submitted now. Each such transaction
    /// was never sent, or has no known outcome.
    idle: BTreeSet<TransactionNonce>,
    /// The transaction that was submitted last.
    latest: Option<TransactionNonce>,
}

/// Tracks the nonces of this client's unfinished transactions. The client uses them to avoid
/// sending a number that is too far ahead of an unused number in the same session.
#[derive(Debug, Default)]
pub(crate) struct SessionWindow {
    taken: Mutex<Taken>,
    /// Notified when a session's lowest-numbered transaction leaves the in-flight set.
    moved: Notify,
}

/// A transaction in flight. When this value is dropped, the transaction no longer counts as in
/// flight.
#[derive(Debug)]
pub(crate) struct InFlight<'a> {
    window: &'a SessionWindow,
    /// The transaction's nonce. `None` if an earlier transaction with the same nonce was already in
    /// flight. Only that earlier transaction then counts as in flight.
    nonce: Option<TransactionNonce>,
    /// Whether a receipt proves that the number was used.
    used: AtomicBool,
}

/// Returns the lowest number that `numbers` holds for `nonce`'s session, or `nonce.number` if that
/// is lower.
fn lowest(numbers: &BTreeSet<TransactionNonce>, nonce: TransactionNonce) -> Number {
    let first = TransactionNonce { number: Number::ZERO, ..nonce };
    numbers.range(first..nonce).next().map_or(nonce.number, |lowest| lowest.number)
}

impl SessionWindow {
    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a transaction as in flight.
    pub(crate) fn enter(&self, transaction: &Transaction) -> InFlight<'_> {
        let nonce = transaction.nonce();
        let mut taken = self.lock();
        taken.idle.remove(&nonce);
        taken.latest = Some(nonce);
        let is_first = taken.in_flight.insert(nonce);
        InFlight { window: self, nonce: is_first.then_some(nonce), used: AtomicBool::new(false) }
    }

    /// Records that the client has signed a transaction with `nonce`. If the caller never sends the
    /// transaction, this record lets [`Self::is_blocked`] detect the gap in the session's numbers.
    pub(crate) fn take(&self, nonce: TransactionNonce) {
        self.lock().set_idle(nonce);
    }

    /// Stops tracking `nonce`, because the ledger has used its number.
    pub(crate) fn forget(&self, nonce: &TransactionNonce) {
        self.lock().idle.remove(nonce);
    }

    /// Returns the lowest in-flight number in `nonce`'s session. `nonce` itself counts as in
    /// flight.
    pub(crate) fn lowest_in_flight(&self, nonce: TransactionNonce) -> Number {
        lowest(&self.lock().in_flight, nonce)
    }

    /// Whether the ledger would refuse `nonce` because of a gap in the session. A gap is an unused
    /// number that is not in flight. The ledger refuses every number that is at least `width` above
    /// a gap.
    pub(crate) fn is_blocked(&self, nonce: TransactionNonce, width: u32) -> bool {
        nonce.number.above(lowest(&self.lock().idle, nonce)) >= u64::from(width)
    }

    /// Like [`Self::is_blocked`], but the client must have submitted a later number than the gap. A program
    /// that signs ahead, or that submits elsewhere, has no gap, and must not use up sessions.
    pub(crate) fn has_skipped(&self, nonce: TransactionNonce, width: u32) -> bool {
        let taken = self.lock();
        let gap = TransactionNonce { number: lowest(&taken.idle, nonce), ..nonce };
        nonce.number.above(gap.number) >= u64::from(width)
            && taken.latest.is_some_and(|latest| gap < latest && latest < nonce)
    }
}

impl Taken {
    fn set_idle(&mut self, nonce: TransactionNonce) {
        if self.idle.len() == MAX_IDLE {
            self.idle.clear();
        }
        self.idle.insert(nonce);
    }
}

impl InFlight<'_> {
    /// Waits until this transaction fits in the window, which spans `width` numbers starting at the
    /// lowest number in flight.
    pub(crate) async fn fits(&self, width: u32) {
        let Some(nonce) = self.nonce else { return };
        loop {
            let moved = self.window.moved.notified();
            let first = lowest(&self.window.lock().in_flight, nonce);
            if nonce.number.above(first) < u64::from(width) {
                return;
            }
            moved.await;
        }
    }

    /// Marks the transaction's number as used. Call this method only after verifying a receipt for
    /// that number.
    pub(crate) fn set_used(&self) {
        self.used.store(true, Ordering::Relaxed);
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let Some(nonce) = self.nonce else { return };
        let mut taken = self.window.lock();
        let was_lowest = lowest(&taken.in_flight, nonce) == nonce.number;
        taken.in_flight.remove(&nonce);
        if !self.used.load(Ordering::Relaxed) {
            taken.set_idle(nonce);
        }
        if was_lowest {
            self.window.moved.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests;
