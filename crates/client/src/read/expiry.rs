//! The proof that a transaction expired without being executed (C3).

use super::proven::read_state;
use crate::error::ClientError;
use crate::gateways::{Pool, wall_ms};
use quorate_api::v1;
use quorate_proof::Expiry;
use quorate_types::SignedTransaction;

/// How long a gateway may wait for a block whose time is after `valid_until`, in milliseconds. A
/// busy ledger produces such a block within this time.
const BLOCK_WAIT_MS: u32 = 200;

/// Fetches and checks a proof that the transaction `signed` expired without being executed. The
/// proof is the state of the transaction's session, as of a block whose time is after the
/// transaction's `valid_until`.
pub(crate) async fn read_expiry(pool: &Pool, signed: &SignedTransaction) -> Result<Expiry, ClientError> {
    let transaction = &signed.transaction;
    let request = v1::ProveStateRequest {
        keys: vec![Expiry::key_of(transaction)],
        at_least: 0,
        not_before_ms: transaction.valid_until.0.saturating_add(1),
        wait_ms: BLOCK_WAIT_MS,
        asked_ms: wall_ms(),
    };
    let read = read_state(pool, &request).await?;
    let trust = pool.root();
    let handovers = trust.handovers_to(read.state.certificate.epoch);
    let expiry = Expiry { transaction: signed.clone(), state: read.state, handovers };
    // `read_state` has verified that the state is authentic. Now check that it shows the
    // transaction as expired. A failure here is therefore no sign of a lying gateway.
    expiry.verify_without_certificate(&trust).map_err(ClientError::NotExpired)?;
    Ok(expiry)
}
