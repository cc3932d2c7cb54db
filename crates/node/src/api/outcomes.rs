//! Outcomes of transactions, with the receipts that prove them.

use crate::api::access_log;
use crate::api::service::{Service, with_blocks};
use crate::api::submit::MAX_WAIT;
use quorate_api::{receipt_to, v1};
use quorate_crypto::{HashedTransaction, MerkleTree};
use quorate_engine::{Answer, receipt};
use quorate_proof::Receipt;
use quorate_storage::StoredBlock;
use quorate_types::{BlockCertificate, ErrorCode, Header, Seq, TransactionId};
use serde_json::json;
use std::time::Duration;
use tonic::Status;

/// The shortest time that `GetOutcome` waits for a certificate, in milliseconds.
const MIN_OUTCOME_WAIT_MS: u32 = 50;

pub(crate) fn refused(txid: TransactionId, code: ErrorCode, retry_after_ms: u32) -> v1::Outcome {
    let refused = v1::Refused { code: code.code().to_owned(), retry_after_ms };
    v1::Outcome { txid: txid.0.to_vec(), result: Some(v1::outcome::Result::Refused(refused)) }
}

pub(crate) fn unknown(txid: TransactionId, why: &str) -> v1::Outcome {
    let unknown = v1::Unknown { why: why.to_owned() };
    v1::Outcome { txid: txid.0.to_vec(), result: Some(v1::outcome::Result::Unknown(unknown)) }
}

pub(crate) fn answered(txid: TransactionId, answer: &Answer) -> v1::Outcome {
    let result = match answer {
        Answer::Outcome(outcome) => v1::outcome::Result::Receipt(receipt_to(&receipt(outcome))),
        Answer::Superseded(outcome) => v1::outcome::Result::Superseded(receipt_to(&receipt(outcome))),
        Answer::Refused(refusal) => return refused(txid, refusal.code, refusal.retry_after_ms),
    };
    v1::Outcome { txid: txid.0.to_vec(), result: Some(result) }
}

/// The receipt of a transaction in a stored block.
fn stored_receipt(
    stored: &StoredBlock,
    index: u32,
    (links, certificate): (Vec<Header>, BlockCertificate),
) -> Option<Receipt> {
    let batch = stored.block.batch.as_ref()?;
    let transaction = batch.transactions.get(index as usize)?.clone();
    let result = stored.results.get(index as usize)?.clone();
    let hashed: Vec<HashedTransaction> =
        batch.transactions.iter().cloned().map(HashedTransaction::new).collect();
    let leaves = hashed.iter().map(|hashed| [&hashed.id().0[..], &hashed.signed().signature.0[..]].concat());
    let transactions = MerkleTree::new(leaves);
    let results = MerkleTree::new(
        hashed.iter().zip(&stored.results).map(|(hashed, result)| result.leaf_bytes(&hashed.id())),
    );
    Some(Receipt {
        transaction,
        transaction_path: transactions.path(index)?,
        result,
        result_path: results.path(index)?,
        header: stored.block.header.clone(),
        links,
        handovers: Vec::new(),
        certificate,
    })
}

impl Service {
    pub(crate) async fn get_outcome(&self, request: v1::GetOutcomeRequest) -> Result<v1::Outcome, Status> {
        let id = request.txid[..].try_into().map(TransactionId);
        let id = id.map_err(|_| Status::invalid_argument("txid must have 32 bytes"))?;
        access_log::reads(|| json!({ "transaction": id.to_string() }));
        let place = self.look_up(|found| found.transaction(&id))?;
        if let Some((height, index)) = place {
            if let Some(receipt) = self.receipt_at(height, index)? {
                let result = Some(v1::outcome::Result::Receipt(receipt_to(&receipt)));
                return Ok(v1::Outcome { txid: request.txid, result });
            }
            if self.is_pruned(height) {
                return Ok(refused(id, ErrorCode::Pruned, 0));
            }
        }
        let wait_ms = request.wait_ms.max(MIN_OUTCOME_WAIT_MS);
        let wait = Duration::from_millis(u64::from(wait_ms)).min(MAX_WAIT);
        let mut outcome = self.wait_for(id, wait).await;
        // The transaction is not in the index. Either the transaction is still pending, or it is in
        // a pruned block, which the index does not cover. The node cannot tell which. So the
        // outcome stays unknown, and its text mentions pruning as a possible cause.
        if let Some(v1::outcome::Result::Unknown(unknown)) = &mut outcome.result
            && place.is_none()
            && self.is_pruned(Seq::new(1))
        {
            unknown.why += &format!(", or this replica has removed its block ({})", ErrorCode::Pruned.code());
        }
        Ok(outcome)
    }

    /// Whether the block at `height` is too old for this replica: the replica has pruned the block,
    /// or skipped it in a state transfer.
    pub(crate) fn is_pruned(&self, height: Seq) -> bool {
        with_blocks(&self.shared, |blocks| Ok(blocks.first())).is_ok_and(|first| height < first)
    }

    /// The receipt of a transaction, if this replica has the block and a certificate that proves
    /// the block.
    pub(crate) fn receipt_at(&self, height: Seq, index: u32) -> Result<Option<Receipt>, Status> {
        let most_links = self.shared.trust.genesis().parameters.most_links();
        let stored = with_blocks(&self.shared, |blocks| blocks.block(height))?;
        let proof = with_blocks(&self.shared, |blocks| blocks.proof(height, most_links))?;
        Ok(stored.zip(proof).and_then(|(stored, proof)| stored_receipt(&stored, index, proof)))
    }
}
