//! Outcomes of transactions, with the receipts that prove them.

use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::blocks::unless_given_up;
use crate::api::errors::{Reason, refuse, stopping, wrong_index};
use crate::api::service::{Service, with_blocks};
use crate::api::submit::MAX_WAIT;
use crate::pipeline::channel::lock;
use quorate_api::{receipt_to, receipt_with_id_to, v1};
use quorate_crypto::transaction_id;
use quorate_engine::{Answer, Refusal, receipt};
use quorate_proof::Receipt;
use quorate_storage::blocks::Absence;
use quorate_types::{ErrorCode, Seq, TransactionId};
use serde_json::json;
use std::time::Duration;
use tonic::Status;

/// The shortest time that `GetOutcome` waits for a certificate, in milliseconds.
const MIN_OUTCOME_WAIT_MS: u32 = 50;

/// What a replica has of a transaction that is in its index.
pub(crate) enum Found {
    Receipt(Box<Receipt>),
    /// The block is committed, but has no certificate here yet.
    Uncertified,
    Absent(Absence),
}

pub(crate) fn refused(txid: TransactionId, code: ErrorCode, retry_after_ms: u32) -> v1::Outcome {
    refused_with(txid, &Refusal::new(code, retry_after_ms))
}

fn refused_with(txid: TransactionId, refusal: &Refusal) -> v1::Outcome {
    let refused = v1::Refused {
        code: refusal.code.code().to_owned(),
        retry_after_ms: refusal.retry_after_ms,
        over_budget: refusal.over_budget,
        result: refusal.result.as_ref().map(|result| result.leaf_bytes(&txid)).unwrap_or_default(),
    };
    v1::Outcome { txid: txid.0.to_vec(), result: Some(v1::outcome::Result::Refused(refused)) }
}

/// Refuses a transaction that may have executed in a block which this replica lacks.
pub(crate) fn refused_for(txid: TransactionId, absence: Absence) -> v1::Outcome {
    if absence.is_final() {
        refused(txid, ErrorCode::Pruned, 0)
    } else {
        refused(txid, ErrorCode::NotReady, 100)
    }
}

/// Says why this replica lacks the block of a transaction.
fn in_words(absence: Absence) -> String {
    let (words, code) = match absence {
        Absence::Pruned => ("this replica has removed its block", ErrorCode::Pruned),
        Absence::GivenUp => ("this replica has given up its block", ErrorCode::Pruned),
        Absence::OnItsWay => ("this replica has yet to fetch or index its block", ErrorCode::NotReady),
    };
    format!("{words} ({})", code.code())
}

pub(crate) fn unknown(txid: TransactionId, why: &str) -> v1::Outcome {
    let unknown = v1::Unknown { why: why.to_owned() };
    v1::Outcome { txid: txid.0.to_vec(), result: Some(v1::outcome::Result::Unknown(unknown)) }
}

pub(crate) fn answered(txid: TransactionId, answer: &Answer) -> v1::Outcome {
    let result = match answer {
        Answer::Outcome(outcome) => {
            v1::outcome::Result::Receipt(receipt_with_id_to(&receipt(outcome), &txid))
        }
        Answer::Superseded(outcome) => v1::outcome::Result::Superseded(receipt_to(&receipt(outcome))),
        Answer::Refused(refusal) => return refused_with(txid, refusal),
    };
    v1::Outcome { txid: txid.0.to_vec(), result: Some(result) }
}

impl Service {
    /// Only the outcome tells who sent the transaction, so the reader's rights are checked last.
    pub(crate) async fn get_outcome(
        &self,
        reader: &Reader,
        request: v1::GetOutcomeRequest,
    ) -> Result<v1::Outcome, Status> {
        let outcome = self.find_outcome(request).await?;
        reader.needs(Need::of_outcome(&outcome))?;
        Ok(outcome)
    }

    async fn find_outcome(&self, request: v1::GetOutcomeRequest) -> Result<v1::Outcome, Status> {
        let id = request.txid[..].try_into().map(TransactionId);
        let id = id.map_err(|_| refuse(Reason::BadRequest, "txid must have 32 bytes"))?;
        access_log::reads(|| json!({ "transaction": id.to_string() }));
        // A gap may close after the lookup, so ask before it too.
        let look_up =
            move |service: &Self| Ok::<_, Status>((service.why_unindexed()?, service.stored_outcome(id)?));
        let (before, (height, stored)) = self.slowly(look_up).await?;
        if let Some(outcome) = stored {
            return Ok(outcome);
        }
        let wait_ms = request.wait_ms.max(MIN_OUTCOME_WAIT_MS);
        let wait = Duration::from_millis(u64::from(wait_ms)).min(MAX_WAIT);
        let mut outcome = self.wait_for(id, wait).await;
        // The transaction is not in the index. Either the transaction is still pending, or it is in
        // a block that the index does not cover. The node cannot tell which. So the outcome stays
        // unknown, and its text mentions the possible cause.
        if let Some(v1::outcome::Result::Unknown(unknown)) = &mut outcome.result
            && height.is_none()
            && let Some(absence) = self.slowly(Self::why_unindexed).await.ok().flatten().max(before)
        {
            unknown.why += &format!(", or {}", in_words(absence));
        }
        Ok(outcome)
    }

    /// Why the index may lack a transaction that has executed.
    pub(crate) fn why_unindexed(&self) -> Result<Option<Absence>, Status> {
        self.shared.absence_from_index().map_err(|_| stopping())
    }

    /// The height of the block that has the transaction `id`, and the outcome if the stored blocks
    /// tell it.
    fn stored_outcome(&self, id: TransactionId) -> Result<(Option<Seq>, Option<v1::Outcome>), Status> {
        let Some((height, index)) = self.look_up(|found| found.transaction(&id))? else {
            return Ok((None, None));
        };
        let outcome = match self.receipt_at(height, index)? {
            Found::Receipt(receipt) if transaction_id(&receipt.transaction.transaction) != id => {
                return Err(wrong_index());
            }
            Found::Receipt(receipt) => {
                let result = Some(v1::outcome::Result::Receipt(receipt_to(&receipt)));
                Some(v1::Outcome { txid: id.0.to_vec(), result })
            }
            Found::Uncertified => None,
            Found::Absent(absence) if absence.is_final() => Some(refused_for(id, absence)),
            Found::Absent(absence) => Some(unknown(id, &in_words(absence))),
        };
        Ok((Some(height), outcome))
    }

    /// Looks for the receipt of the transaction that the index has at this place. This is a slow read.
    pub(crate) fn receipt_at(&self, height: Seq, index: u32) -> Result<Found, Status> {
        let read = self.read_receipt(height, index);
        let is_damaged = read.is_err();
        Ok(match unless_given_up(&self.shared, height, read)? {
            Some(receipt) => Found::Receipt(Box::new(receipt)),
            None if is_damaged || height < self.first_block()? => {
                self.shared.absence(height).map_err(|_| stopping())?.map_or(Found::Uncertified, Found::Absent)
            }
            None => Found::Uncertified,
        })
    }

    /// The receipt of a transaction, if this replica has the block and a certificate that proves
    /// the block.
    fn read_receipt(&self, height: Seq, index: u32) -> Result<Option<Receipt>, Status> {
        let most_links = self.shared.trust.genesis().parameters.most_links();
        let proven = with_blocks(&self.shared, |blocks| blocks.proven_header(height, most_links))?;
        let Some(proven) = proven else { return Ok(None) };
        lock(&self.reading.receipts).make(
            proven,
            index,
            || with_blocks(&self.shared, |blocks| blocks.batch(height)),
            || {
                with_blocks(&self.shared, |blocks| {
                    Ok(blocks.block(height)?.map(|stored| (stored.block, stored.results)))
                })
            },
        )
    }
}
