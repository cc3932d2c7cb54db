//! The caller's side of transaction submission. This code runs in the caller's task, limits the
//! number of transactions in flight, and enforces the caller's deadline.

use super::backlog::Backlog;
use super::outcome::Outcome;
use super::task::{Command, Reply, SubmitTask};
use super::window::{InFlight, SessionWindow};
use crate::error::ClientError;
use crate::gateways::Pool;
use quorate_types::{Number, SignedTransaction, Transaction, TransactionId, TransactionNonce, limits};
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

/// Submits transactions through a [`SubmitTask`], which it starts.
#[derive(Debug)]
pub(crate) struct Submitter {
    commands: mpsc::Sender<Command>,
    in_flight: Semaphore,
    window: SessionWindow,
    backlog: Backlog,
}

impl Submitter {
    pub(crate) fn start(pool: &Pool) -> Self {
        Self {
            commands: SubmitTask::start(pool),
            in_flight: Semaphore::new(limits::SUBMITS_IN_FLIGHT),
            window: SessionWindow::default(),
            backlog: Backlog::default(),
        }
    }

    /// Records that the client has signed a transaction with `nonce`. The caller might never send
    /// that transaction, which would leave its number unused in the session. The record lets the
    /// client detect such a gap.
    pub(crate) fn take(&self, nonce: TransactionNonce) {
        self.window.take(nonce);
    }

    /// See [`SessionWindow::has_skipped`].
    pub(crate) fn has_skipped(&self, nonce: TransactionNonce, width: u32) -> bool {
        self.window.has_skipped(nonce, width)
    }

    /// Stops tracking `nonce`, because the ledger has used its number.
    pub(crate) fn forget(&self, nonce: &TransactionNonce) {
        self.window.forget(nonce);
    }

    /// Returns the lowest in-flight number in `nonce`'s session. `nonce` itself counts as in
    /// flight.
    pub(crate) fn lowest_in_flight(&self, nonce: TransactionNonce) -> Number {
        self.window.lowest_in_flight(nonce)
    }

    /// Counts the number of `transaction` as in flight, for as long as the result lives.
    pub(crate) fn enter(&self, transaction: &Transaction) -> InFlight<'_> {
        self.window.enter(transaction)
    }

    /// Sends a transaction, repeatedly if necessary, until its outcome is proven, gateways refuse
    /// it, or the deadline passes. `window` is how many numbers the ledger accepts in a session,
    /// counted from the lowest unused one. `entry` is what [`Self::enter`] has returned for the number.
    ///
    /// Set `replaceable` if the caller can sign the same operations again with another number. This
    /// function then does not send a transaction whose number the ledger would refuse. Instead, it
    /// returns an outcome for which [`Outcome::is_unsent`] is true.
    pub(crate) async fn submit(
        &self,
        entry: &InFlight<'_>,
        id: TransactionId,
        transaction: Arc<SignedTransaction>,
        (window, replaceable): (u32, bool),
        deadline: Instant,
    ) -> Result<Reply, ClientError> {
        let mut is_held_back = false;
        let outcome = async {
            // Wait until the transaction's number is less than `window` above the session's lowest
            // number in flight. Only then acquire an `in_flight` permit. All sessions share the
            // permits, so holding one during the wait would delay other sessions.
            entry.fits(window).await;
            if replaceable && self.window.is_blocked(transaction.transaction.nonce(), window) {
                return Ok((Outcome::unsent(id), None));
            }
            let _permit = self.in_flight.acquire().await.map_err(|_| ClientError::Closed)?;
            is_held_back = true;
            let _sent = self.backlog.leave(transaction.size(), deadline).await;
            is_held_back = false;
            let (reply, outcome) = oneshot::channel();
            let command = Command::Submit { id, transaction, reply };
            self.commands.send(command).await.map_err(|_| ClientError::Closed)?;
            outcome.await.map_err(|_| ClientError::Closed)
        };
        let outcome = tokio::time::timeout_at(deadline, outcome).await;
        match outcome {
            Ok(outcome) => {
                // `set_used` must run before `entry` is dropped. Dropping `entry` wakes the waiting
                // transactions. Without `set_used`, they would see this transaction's number as
                // unused, and conclude that the session is blocked.
                if matches!(&outcome, Ok((outcome, _)) if outcome.done().is_some()) {
                    entry.set_used();
                }
                outcome
            }
            Err(_) if is_held_back => {
                let why =
                    "the client has held it back, since the ledger is slow with its earlier transactions";
                Ok((Outcome::Unknown { id, why: why.to_owned() }, None))
            }
            Err(_) => {
                let (reply, why) = oneshot::channel();
                self.commands.send(Command::GiveUp { id, reply }).await.map_err(|_| ClientError::Closed)?;
                let why = why.await.map_err(|_| ClientError::Closed)?;
                Ok((Outcome::Unknown { id, why }, None))
            }
        }
    }
}
