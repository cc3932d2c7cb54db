//! What a writer needs from its client. Tests put a model of the ledger in the client's place.

use crate::client::Client;
use crate::error::ClientError;
use crate::submit::Outcome;
use quorate_types::{LedgerTime, SignedTransaction, operation};
use std::sync::Arc;

/// The last transaction that was signed for a payload, and its outcome.
pub(super) type Sent = (Arc<SignedTransaction>, Outcome);

pub(super) trait Ledger: Send + Sync {
    /// Like [`Client::execute_payload`]. After an error, the payload can never be executed.
    fn execute(&self, payload: &[u8]) -> impl Future<Output = Result<Sent, ClientError>> + Send;

    /// Submits the same bytes again.
    fn resend(&self, signed: &SignedTransaction)
    -> impl Future<Output = Result<Outcome, ClientError>> + Send;

    /// Submits an empty transaction with the number of `signed`.
    fn cancel(&self, signed: &SignedTransaction)
    -> impl Future<Output = Result<Outcome, ClientError>> + Send;

    /// An estimate of the ledger's time. No guarantee depends on it.
    fn time(&self) -> LedgerTime;
}

impl Ledger for Client {
    async fn execute(&self, payload: &[u8]) -> Result<Sent, ClientError> {
        let (signed, outcome) = self.sign_and_submit(operation::APP, payload).await?;
        let outcome = outcome.unwrap_or_else(|error| Outcome::Unknown {
            id: quorate_crypto::transaction_id(&signed.transaction),
            why: error.to_string(),
        });
        Ok((signed, outcome))
    }

    async fn resend(&self, signed: &SignedTransaction) -> Result<Outcome, ClientError> {
        self.submit(signed.clone()).await
    }

    async fn cancel(&self, signed: &SignedTransaction) -> Result<Outcome, ClientError> {
        Client::cancel(self, signed.transaction.session, signed.transaction.number).await
    }

    fn time(&self) -> LedgerTime {
        self.signing_time()
    }
}
