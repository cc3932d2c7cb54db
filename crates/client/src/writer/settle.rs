//! Settles a transaction whose outcome is unknown, or that gateways have refused.
//!
//! Such a transaction can still commit, and would then overtake any later write to its keys. It is
//! settled once a proof shows that it has been executed or never will be.

use super::ledger::Ledger;
use super::results::WriteError;
use crate::submit::{NotCommitted, Outcome};
use quorate_types::{Operations, SignedTransaction};
use std::sync::Arc;

/// A transaction that may still commit, although its callers have their answer.
#[derive(Clone, Debug)]
pub(super) struct Doubt {
    pub(super) signed: Arc<SignedTransaction>,
    /// Whether the callers were told of a refusal. The writer then does not send it again.
    pub(super) refused: bool,
}

/// Makes one attempt to settle `doubt`.
pub(super) async fn settle(
    ledger: &impl Ledger,
    Doubt { signed, refused }: &Doubt,
) -> Result<(), WriteError> {
    let valid_until = signed.transaction.valid_until;
    if ledger.time() > valid_until {
        // No block after one with a later time can execute the transaction. This proof needs no
        // particular transaction number, so it also works if the session is blocked or forgotten.
        let (_, outcome) = ledger.execute(&Operations::default().to_payload()).await?;
        if proof_time(outcome)? > valid_until {
            return Ok(());
        }
    }
    let outcome = if *refused { ledger.cancel(signed).await } else { ledger.resend(signed).await };
    let outcome = outcome?;
    // A receipt shows that the number is used. A proof of expiry must be late enough: if the clock
    // was set back, a cancellation expires before the transaction that it should cancel.
    if outcome.done().is_some() || outcome.ledger_time().is_some_and(|time| time > valid_until) {
        return Ok(());
    }
    Err(NotCommitted::new(outcome).into())
}

/// The time of the block that proves `outcome`, or an error if no block does.
fn proof_time(outcome: Outcome) -> Result<quorate_types::LedgerTime, WriteError> {
    outcome.ledger_time().ok_or_else(|| NotCommitted::new(outcome).into())
}
