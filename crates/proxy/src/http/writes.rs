//! `sign` and `submit`: the two steps of a write.

use super::Service;
use super::body::{Json, Text};
use super::bytes::{join, split};
use super::operations::{Flat, Output, limited};
use super::problem::Problem;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_client::Outcome as Decided;
use quorate_client::Outcome::{Committed, Expired, Failed, Refused, Rejected, Superseded, Unknown};
use quorate_client::{
    Client, ClientError, ErrorCode, Expiry, OperationOutput, Operations, ProvenOutcome, Signature,
    SignedTransaction, Transaction, TransactionId, transaction_id,
};
use quorate_types::{governance, operation};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// Give `operations`, or else `app` and `request`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SignRequest {
    /// Operations of `kv`. All take effect, or none.
    #[serde(default, deserialize_with = "limited")]
    operations: Vec<Flat>,
    /// The name of a contract or an application.
    app: Option<String>,
    /// The request for `app`. If it is JSON, write that into the string.
    request: Option<String>,
    request_hex: Option<String>,
    /// How long the transaction can execute. The default is 60,000, and the minimum 1,000.
    valid_for_ms: Option<u64>,
}

/// A signed transaction. Pass this whole object to `submit`, or only `signed`.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    /// The transaction, in hex. Store it before you submit it, if your program must survive a crash.
    signed: String,
    /// Its id.
    #[serde(skip_serializing_if = "Option::is_none")]
    txid: Option<String>,
    /// The ledger time after which it cannot execute.
    #[serde(skip_serializing_if = "Option::is_none")]
    valid_until_ms: Option<u64>,
    /// Add this for `submit` to leave out of the receipt the handovers that lead to this epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_epoch: Option<u64>,
}

/// The proven, final outcome of a transaction.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Outcome {
    /// `committed`. In an error also `failed`, `expired`, or `superseded` if a cancellation took its number.
    outcome: &'static str,
    txid: String,
    /// The block that proves the outcome.
    height: u64,
    /// The ledger time of that block.
    time_ms: u64,
    /// The transaction's place in the block. Absent after a failure for a missing right, which no block has.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u32>,
    /// What the operations have returned. After a failure, at most what the failing one has found.
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Vec<Output>>,
    /// What a contract or an application has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_hex: Option<String>,
    /// After a failure: the index of the operation that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    operation: Option<u32>,
    /// After a failure: whether the contract only lacked fuel for the moment. Sign the call again after a
    /// pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    busy: Option<bool>,
    /// The text of a file that `verify` and `quorate receipt verify` check.
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<String>,
}

impl Outcome {
    /// Without the receipt.
    pub(super) fn executed(done: &ProvenOutcome) -> Self {
        let (verified, failure, outputs) = (&done.verified, done.failure(), done.outputs_of_kv());
        let (output, output_hex) = split(outputs.is_none().then(|| done.output().to_vec()));
        Self {
            outcome: if failure.is_some() { "failed" } else { "committed" },
            txid: verified.id.to_string(),
            height: verified.height.get(),
            time_ms: verified.time.0,
            index: done.withheld.is_none().then_some(verified.index),
            operation: failure.filter(|_| outputs.is_some()).map(|(_, operation)| operation),
            busy: failure.map(|_| done.is_busy()),
            outputs: outputs.map(|outputs| outputs.into_iter().map(Output::from).collect()),
            output,
            output_hex,
            receipt: None,
        }
    }

    /// Without the proof.
    pub(super) fn expired(expiry: &Expiry) -> Self {
        let (txid, header) =
            (transaction_id(&expiry.transaction.transaction).to_string(), &expiry.state.header);
        Self {
            outcome: "expired",
            txid,
            height: header.height.get(),
            time_ms: header.time.0,
            ..Self::default()
        }
    }
}

/// Signs a transaction, and sends nothing
///
/// Nothing changes on the ledger until `submit` gets the answer.
#[utoipa::path(post, path = "/sign", request_body = SignRequest, responses(
    (status = 200, description = "The signed transaction", body = Signed),
))]
pub(super) async fn sign(State(service): State<Service>, body: Text) -> Result<Json<Signed>, Problem> {
    let SignRequest { operations, app, request, request_hex, valid_for_ms } = body.parse()?;
    let (sessions, valid_for) = (&service.0.sessions, valid_for_ms.map(Duration::from_millis));
    let SignedTransaction { transaction, signature } =
        match (operations.is_empty(), app.as_deref(), join("request", request, request_hex)?) {
            (false, None | Some(operation::APP), None) => {
                let read =
                    |(at, flat): (usize, Flat)| flat.read().map_err(|problem| problem.at_operation(at));
                let operations = operations.into_iter().enumerate().map(read).collect::<Result<_, _>>()?;
                sessions.sign(&Operations(operations), valid_for).await?
            }
            (_, Some(governance::APP), _) => {
                return Err(Problem::input(
                    "the proxy signs no changes of members, clients, roles or contracts",
                )
                .fix("use the command line, with an operator's key"));
            }
            (true, Some(app), Some(request)) if !["", operation::APP].contains(&app) => {
                sessions.sign_payload(app, request, valid_for).await?
            }
            _ => {
                return Err(Problem::input(
                    "give `operations` for kv, or else `app` and `request` for a contract",
                ));
            }
        };
    Ok(Json(Signed {
        signed: hex::encode([&transaction.signed_bytes()[..], &signature.0].concat()),
        txid: Some(transaction_id(&transaction).to_string()),
        valid_until_ms: Some(transaction.valid_until.0),
        from_epoch: None,
    }))
}

/// Submits a signed transaction, and waits for its proven outcome
///
/// The ledger executes the same bytes at most once, through whichever proxy. So repeat this request, and not
/// `sign`, until the status is 200 or 409.
#[utoipa::path(post, path = "/submit", request_body = Signed, responses(
    (status = 200, description = "The transaction has committed", body = Outcome),
    (status = 409, description = "The transaction had no effect, and never will. `outcome` has the proof, unless the key lacks a right"),
    (status = 422, description = "The transaction is refused. With `may_still_commit`, do not sign it again"),
    (status = 503, description = "The outcome is not known yet: send the same bytes again"),
))]
pub(super) async fn submit(State(service): State<Service>, body: Text) -> Result<Json<Outcome>, Problem> {
    let wrong = |problem: Problem| problem.fix("call `sign` first, and send its answer");
    let Signed { signed, txid, from_epoch, .. } = body.parse().map_err(wrong)?;
    let signed = decoded(signed.trim()).ok_or_else(|| {
        Problem::input("`signed` is not a transaction")
            .fix("send the field `signed` as `sign` has returned it")
    })?;
    let id = transaction_id(&signed.transaction);
    if txid.is_some_and(|txid| !txid.eq_ignore_ascii_case(&id.to_string())) {
        return Err(Problem::input(format!(
            "`txid` belongs to another transaction than `signed`, which is {id}"
        )));
    }
    // The client goes on sending if its caller leaves, so the request must count as memory until the timeout.
    let decided = tokio::spawn(async move { (decide(&service.0.client, signed).await, body).0 });
    let outcome = decided.await.map_err(|_| Problem::busy("it is stopping"))??;
    let receipt = outcome.to_file_from(from_epoch.unwrap_or(0));
    match &outcome {
        Committed(done) => Ok(Json(Outcome { receipt, ..Outcome::executed(done) })),
        _ => Err(not_committed(&outcome, id, receipt)),
    }
}

async fn decide(client: &Client, signed: SignedTransaction) -> Result<Decided, ClientError> {
    let outcome = client.submit(signed.clone()).await?;
    // Checking the signature of every transaction would take a fifth of the proxy's time.
    if let Some(code) = (!outcome.is_final()).then(|| client.static_fault(&signed)).flatten() {
        return Ok(Rejected { id: transaction_id(&signed.transaction), code });
    }
    // Gateways may refuse for ever, as they do for a revoked key. Then only the expiry makes that final.
    let is_over = quorate_system::wall_ms() > signed.transaction.valid_until.0;
    if is_over
        && matches!(outcome, Refused { .. })
        && let Ok(expiry) = client.expiry(&signed).await
    {
        return Ok(Expired(Box::new(expiry)));
    }
    Ok(outcome)
}

fn not_committed(outcome: &Decided, id: TransactionId, receipt: Option<String>) -> Problem {
    const FIND_OUT: &str =
        "it may have committed earlier: find that out from your data, before you sign again";
    #[deny(clippy::wildcard_enum_match_arm)]
    let (status, proven) = match outcome {
        Committed(done) | Failed(done) => (StatusCode::CONFLICT, Some(Outcome::executed(done))),
        Expired(expiry) => (StatusCode::CONFLICT, Some(Outcome::expired(expiry))),
        Superseded(other) => {
            let (txid, height, time_ms) =
                (id.to_string(), other.verified.height.get(), other.verified.time.0);
            (
                StatusCode::CONFLICT,
                Some(Outcome { outcome: "superseded", txid, height, time_ms, ..Outcome::default() }),
            )
        }
        Rejected { .. } | Refused { .. } => (StatusCode::UNPROCESSABLE_ENTITY, None),
        Unknown { .. } => (StatusCode::SERVICE_UNAVAILABLE, None),
        _ => unreachable!("every outcome that the client reports has its status here"),
    };
    let code = outcome.code().unwrap_or(ErrorCode::Internal);
    let problem = Problem::new(status, code, format!("the transaction {outcome}"));
    let mut problem = match (outcome, code, outcome.denial()) {
        (Expired(_) | Superseded(_), ..) => {
            problem.fix("it had no effect, so you may sign the same request again")
        }
        (Failed(done), ..) if done.is_busy() => {
            problem.fix("it had no effect: sign the call again after a pause")
        }
        (Failed(done), ErrorCode::MalformedOperations, _) if done.outputs_of_kv().is_none() => problem
            .titled("the ledger has no such contract or application, or it cannot read the request")
            .fix("check `app` and `request`; to list the contracts: quorate contract list"),
        (Failed(done), ErrorCode::CasMismatch, _) if done.outputs() == [OperationOutput::Value(None)] => {
            problem.fix("the key is absent; to set it in that case, leave out `expect`")
        }
        (Unknown { .. }, ..) => problem.fix("send the same bytes again, to this proxy or another"),
        (.., Some(denial)) => problem.titled(denial.to_string()).fix(denial.fix()),
        (_, ErrorCode::BadSignature, _) => {
            problem.fix(format!("submit the undamaged bytes; if they are lost, {FIND_OUT}"))
        }
        (_, ErrorCode::ForAnotherLedger, _) => {
            problem.fix(format!("submit it to the proxy of its own ledger; if that was reopened, {FIND_OUT}"))
        }
        (Refused { .. }, ErrorCode::Expired | ErrorCode::Pruned | ErrorCode::NumberUsed, _) => {
            problem.fix(FIND_OUT)
        }
        (Refused { .. }, ..) => {
            problem.fix("submit the same bytes again, until the cause is gone or they have expired")
        }
        _ => problem,
    };
    // The undamaged bytes, or these on their own ledger, may have committed.
    problem.0.may_still_commit = Some(proven.is_none() && code != ErrorCode::TooLarge);
    problem.0.outcome = proven.map(|proven| Outcome { receipt, ..proven });
    problem
}

fn decoded(digits: &str) -> Option<SignedTransaction> {
    let bytes = hex::decode(digits).ok()?;
    let (signed, signature) = bytes.split_last_chunk()?;
    Some(SignedTransaction {
        transaction: Transaction::from_signed_bytes(signed).ok()?,
        signature: Signature(*signature),
    })
}
