//! Submits governance calls, such as a proposal to change the members. The caller chooses the key
//! that signs them.

use crate::client::Place;
use quorate_api::v1::{GetStatusRequest, SubmitAndWaitRequest, ledger_client::LedgerClient, outcome};
use quorate_api::{receipt_from, transaction_to};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Governance, Ready, Seq, Signature, StoreId, TransactionResult, governance};
use tonic::transport::Channel;

/// The time limit for an answer.
const ANSWER_TIMEOUT_MS: u32 = 10_000;

/// The result of a governance call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallResult {
    /// The ledger executed the call successfully.
    Done,
    /// A gateway or the ledger refused the call.
    Refused,
    /// Either no answer arrived, or the answer does not say whether the ledger accepted the call.
    Unknown,
}

/// A client session that sends governance calls to one gateway.
pub(crate) struct GovernanceCaller {
    pub(crate) place: Place,
    endpoint: String,
    session: u64,
    number: u64,
}

impl GovernanceCaller {
    pub(crate) fn new(place: Place, endpoint: String, session: u64) -> Self {
        Self { place, endpoint, session, number: 0 }
    }

    async fn api(&self) -> Option<LedgerClient<Channel>> {
        LedgerClient::connect(format!("http://{}", self.endpoint)).await.ok()
    }

    /// The height of the last block that the gateway has executed.
    pub(crate) async fn height(&self) -> Option<Seq> {
        let status = self.api().await?.get_status(GetStatusRequest {}).await.ok()?;
        Some(Seq::new(status.into_inner().executed))
    }

    /// Builds a READY statement and signs it with the vote key `vote`. The statement claims that
    /// the data directory with the id `store` has caught up to the gateway's height.
    pub(crate) async fn ready(&self, vote: &Ed25519Signer, store: StoreId) -> Option<Ready> {
        let unsigned = Signature([0; 64]);
        let ready =
            Ready { vote: vote.public_key(), store, height: self.height().await?, signature: unsigned };
        Some(Ready { signature: vote.sign(&ready.signed_bytes(&self.place.ledger())), ..ready })
    }

    /// Submits a governance call, and waits for its result.
    pub(crate) async fn ask(&mut self, asked: &Governance) -> CallResult {
        let signed = self.place.sign(self.session, self.number, governance::APP, asked.to_payload());
        let request = SubmitAndWaitRequest { tx: Some(transaction_to(&signed)), wait_ms: ANSWER_TIMEOUT_MS };
        let Some(mut api) = self.api().await else { return CallResult::Unknown };
        let Ok(answer) = api.submit_and_wait(request).await else { return CallResult::Unknown };
        match answer.into_inner().result {
            Some(outcome::Result::Receipt(receipt)) => {
                self.number += 1;
                let done = receipt_from(receipt)
                    .is_ok_and(|receipt| matches!(receipt.result, TransactionResult::Committed { .. }));
                if done { CallResult::Done } else { CallResult::Refused }
            }
            Some(outcome::Result::Superseded(_)) => {
                self.number += 1;
                CallResult::Unknown
            }
            // Count only final refusals. A refusal with a retry delay only means that the gateway
            // is busy. It does not say whether the call is valid.
            Some(outcome::Result::Refused(refused)) if refused.retry_after_ms == 0 => CallResult::Refused,
            _ => CallResult::Unknown,
        }
    }
}
