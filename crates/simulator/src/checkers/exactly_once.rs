//! Properties S3 and S4: every executed transaction was submitted and signed by its client, and
//! each transaction number of a session has at most one outcome (C1).

use super::Violation;
use quorate_crypto::{Claim, Rule, Verifier};
use quorate_ledger::ExecutedBlock;
use quorate_test_signer::TestVerifier;
use quorate_types::{TransactionId, TransactionNonce};
use std::collections::BTreeMap;
use std::time::Duration;

/// Checks that the ledger executes at most one transaction for each (sender, session, number).
/// `taken` records which transaction was executed for each such triple.
#[derive(Debug, Default)]
pub(crate) struct ExactlyOnce {
    taken: BTreeMap<TransactionNonce, TransactionId>,
}

impl ExactlyOnce {
    /// Checks the transactions of a block that the replicas have agreed on.
    pub(crate) fn block(
        &mut self,
        block: &ExecutedBlock,
        submitted: &BTreeMap<TransactionId, Duration>,
    ) -> Result<(), Violation> {
        for (id, signed, result) in block.transactions() {
            let height = block.header.height;
            if !submitted.contains_key(&id) {
                return Err(Violation {
                    property: "S3 validity",
                    what: format!("{id} in block {height}: no client submitted it"),
                });
            }
            let transaction = &signed.transaction;
            let message = transaction.signed_bytes();
            let claim = Claim::new(transaction.sender, message, signed.signature, Rule::Zip215);
            if TestVerifier.verify(&[claim]) != [true] {
                let what = format!("{id} in block {height}: its sender did not sign it");
                return Err(Violation { property: "S3 validity", what });
            }
            if result.is_outcome()
                && let Some(earlier) = self.taken.insert(transaction.nonce(), id)
            {
                let what = format!(
                    "number {} has two outcomes: one for {earlier}, and in block {height} one for {id}",
                    transaction.number
                );
                return Err(Violation { property: "S4 exactly once", what });
            }
        }
        Ok(())
    }
}
