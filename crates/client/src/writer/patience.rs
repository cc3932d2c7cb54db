//! Keeps a writer's transactions from timing out only because they wait for each other.
//!
//! A rate limit or a slow link lets few transactions through in a second. The last of those that
//! left together then needs longer than the timeout, although the ledger works.

use super::ledger::{Ledger, Sent};
use crate::error::ClientError;
use crate::submit::Outcome;
use quorate_types::{LedgerTime, SignedTransaction};
use std::sync::atomic::{AtomicU64, Ordering};

/// How many more timeouts a transaction may wait. By default, it has expired after these.
const FURTHER_TIMEOUTS: usize = 5;

/// A ledger that sends a transaction's bytes again if others were executed while it timed out.
pub(super) struct Patient<L> {
    ledger: L,
    /// How many transactions have a receipt.
    executed: AtomicU64,
}

impl<L: Ledger> Patient<L> {
    pub(super) fn new(ledger: L) -> Self {
        Self { ledger, executed: AtomicU64::new(0) }
    }
}

impl<L: Ledger> Ledger for Patient<L> {
    async fn execute(&self, payload: &[u8]) -> Result<Sent, ClientError> {
        let mut seen = self.executed.load(Ordering::Relaxed);
        let (signed, mut outcome) = self.ledger.execute(payload).await?;
        for _ in 0..FURTHER_TIMEOUTS {
            let before = std::mem::replace(&mut seen, self.executed.load(Ordering::Relaxed));
            if seen == before || !matches!(outcome, Outcome::Unknown { .. }) {
                break;
            }
            // A refusal says nothing about the first attempt, so the outcome stays unknown.
            outcome = self.ledger.resend(&signed).await.ok().filter(Outcome::is_final).unwrap_or(outcome);
        }
        self.executed.fetch_add(outcome.done().is_some().into(), Ordering::Relaxed);
        Ok((signed, outcome))
    }

    async fn resend(&self, signed: &SignedTransaction) -> Result<Outcome, ClientError> {
        self.ledger.resend(signed).await
    }

    async fn cancel(&self, signed: &SignedTransaction) -> Result<Outcome, ClientError> {
        self.ledger.cancel(signed).await
    }

    fn time(&self) -> LedgerTime {
        self.ledger.time()
    }
}
