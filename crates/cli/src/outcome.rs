//! Submits transactions and reports their outcomes, for all commands that write.

use crate::checks::named;
use crate::context::Context;
use crate::denial;
use crate::escape::{quoted, shell_word, shown};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::options::{duration, fence};
use crate::output::{time, to_stderr};
use crate::safe_files;
use clap::Args;
use quorate_client::{
    Client, ClientError, ErrorCode, Operation, OperationOutput, Operations, Outcome, ProvenOutcome,
};
use quorate_crypto::public_key_to_text;
use quorate_system::wall_ms;
use quorate_types::{FailReason, SignedTransaction, TransactionId, VoidReason};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Args)]
pub(crate) struct Write {
    /// How long the transaction stays valid, measured by the ledger's clock
    #[arg(long, value_parser = duration, default_value = "60s", value_name = "TIME")]
    pub(crate) valid_for: Duration,
    /// Write the proof of the answer, such as a receipt, to this file; `receipt verify` checks it
    #[arg(long, value_name = "FILE")]
    pub(crate) receipt: Option<PathBuf>,
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Fence {
    /// Fail unless the lock NAME is still held with this fencing token. Under `quorate lock`, that lock is
    /// checked without this option
    #[arg(long, value_name = "NAME:TOKEN", value_parser = fence)]
    fence: Option<(String, u64)>,
}

impl Fence {
    /// Puts the check of the fencing token, if there is one, before `operations`.
    pub(crate) fn before(self, operations: impl IntoIterator<Item = Operation>) -> Result<Operations> {
        if let Some((name, _)) = &self.fence {
            named("name of the lock", name.as_bytes())?;
        }
        let guard = self.fence.map(|(name, fence)| Operation::Guard { name: name.into_bytes(), fence });
        Ok(Operations(guard.into_iter().chain(operations).collect()))
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Expect {
    /// Outcomes for which the exit code is 0: with `any`, also that of a transaction that had no effect
    #[arg(long, value_name = "OUTCOME", value_parser = ["committed", "any"], default_value = "committed")]
    expect: String,
}

impl Expect {
    pub(crate) fn is_any(&self) -> bool {
        self.expect == "any"
    }
}

/// A committed transaction, and how long it took.
pub(crate) struct Committed {
    pub(crate) done: ProvenOutcome,
    pub(crate) took: Duration,
}

/// Signs and submits operations, and waits for their outcome. Writes the receipt if `--receipt`
/// names a file. Fails unless the outcome is `Committed`.
pub(crate) async fn write_with(
    context: &Context,
    client: &Client,
    write: &Write,
    operations: Operations,
) -> Result<Committed> {
    let start = Instant::now();
    let outcome = with_progress(context, client.execute(&operations)).await?;
    let took = start.elapsed();
    let only_reads =
        operations.0.iter().all(|one| matches!(one, Operation::Get { .. } | Operation::Holds { .. }));
    if let (Outcome::Unknown { id, why }, true) = (&outcome, only_reads) {
        return Err(Failure::new(ErrorCode::Unknown)
            .what("the read has no answer yet")
            .txid(id)
            .why(why)
            .fix("read again")
            .fix("read what one replica has, without a proof: --consistency local"));
    }
    match settled(write.receipt.as_deref(), outcome) {
        Ok(done) => Ok(Committed { done, took }),
        Err(failure) => Err(with_sender(client, failure).await),
    }
}

/// If `failure` says that the sender is not registered, adds the sender's key to the message. Also
/// adds the sender's name if the key was registered in the past. Returns other failures unchanged.
pub(crate) async fn with_sender(client: &Client, failure: Failure) -> Failure {
    let Some(sender) = client.public_key().filter(|_| failure.code == ErrorCode::Unregistered) else {
        return failure;
    };
    let names = KeyNames::of(client, [sender]).await;
    let failure = failure.what(format!("the sender is not registered: {}", names.beside(&sender)));
    if names.get(&sender).is_none() {
        return failure;
    }
    failure
        .why("an operator has frozen or removed this client, or the client has replaced this key")
        .fix(format!("see what the key may do: quorate client show {}", public_key_to_text(&sender)))
}

/// Writes the proof of `outcome` to `path`, whatever the outcome is. Returns a failure if the
/// transaction did not commit, or if the proof could not be written.
pub(crate) fn settled(path: Option<&Path>, outcome: Outcome) -> Result<ProvenOutcome> {
    let saved = save_proof(path, &outcome);
    match (committed(outcome), saved) {
        (Err(failure), Err(lost)) => {
            Err(failure.fix(format!("the proof of this outcome was not saved: {}", lost.sentence())))
        }
        (Ok(_), Err(lost)) => Err(lost),
        (done, Ok(())) => done,
    }
}

/// Writes the proof of `outcome` to `path`. Does nothing if `path` is `None` or `outcome` has no
/// proof.
pub(crate) fn save_proof(path: Option<&Path>, outcome: &Outcome) -> Result {
    let (Some(path), Some(text)) = (path, outcome.to_file()) else { return Ok(()) };
    // Whoever checked this receipt would read "valid  committed", and take that for the outcome.
    if let Outcome::Superseded(done) = outcome
        && done.receipt.transaction.transaction.operations().is_some_and(|operations| operations.0.is_empty())
    {
        let id = done.verified.id;
        return Err(Failure::new(ErrorCode::Superseded).txid(id).what("only an empty transaction has a receipt").why(
            format!("it took the number, and this command saves its receipt: quorate tx status {id} --receipt FILE"),
        ));
    }
    safe_files::write(path, text).map_err(|error| match outcome {
        Outcome::Committed(done) => {
            let id = done.verified.id;
            Failure::new(ErrorCode::Io)
                .what(format!("the receipt cannot be written to {}: {error}", path.display()))
                .txid(id)
                .why("only the receipt is missing: the transaction has committed")
                .fix(format!("get the receipt: quorate tx status {id} --receipt FILE"))
        }
        _ => Failure::io(path, &error),
    })
}

/// Awaits `work`. On a terminal, prints a progress note after 0.3 s and another after 3 s.
pub(crate) async fn with_progress<T>(
    context: &Context,
    work: impl Future<Output = Result<T, impl Into<Failure>>>,
) -> Result<T> {
    use std::io::IsTerminal;
    tokio::pin!(work);
    if context.output.quiet || !std::io::stderr().is_terminal() {
        return work.await.map_err(Into::into);
    }
    for (after, text) in [
        (300, "waiting for a certificate..."),
        (2_700, "still waiting; to look for the reason, run: quorate why"),
    ] {
        tokio::select! {
            done = &mut work => return done.map_err(Into::into),
            () = tokio::time::sleep(Duration::from_millis(after)) => to_stderr(text),
        }
    }
    work.await.map_err(Into::into)
}

/// Asks for the outcome of the transaction `id`, and waits for it for `wait`. If it may be in a block that is
/// on its way, waits for that block until the timeout, and then fails.
pub(crate) async fn look_up(
    context: &Context,
    client: &Client,
    id: TransactionId,
    wait: Duration,
) -> Result<Outcome> {
    let (mut outcome, left) = (client.outcome(id, wait).await?, context.global.timeout.saturating_sub(wait));
    if outcome.is_unknown_for(ErrorCode::NotReady) && !left.is_zero() {
        outcome = client.outcome(id, left).await?;
    }
    match &outcome {
        Outcome::Unknown { why, .. } if outcome.is_unknown_for(ErrorCode::NotReady) => {
            Err(Failure::new(ErrorCode::NotReady).txid(id).why(why.clone()).on_its_way().what(format!(
                "transaction {id} may be in a block that has not reached the replicas that answered"
            )))
        }
        _ => Ok(outcome),
    }
}

/// Returns the proven outcome if the transaction committed. Turns every other outcome into a
/// failure.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn committed(outcome: Outcome) -> Result<ProvenOutcome> {
    if let Some(failure) = denial::of(&outcome) {
        return Err(failure);
    }
    let code = outcome.code();
    match outcome {
        Outcome::Committed(done) => Ok(*done),
        Outcome::Failed(done) => Err(failed(&done, code.unwrap_or(ErrorCode::NotApplied))),
        Outcome::Superseded(done) => Err(Failure::new(ErrorCode::Superseded)
            .txid(done.verified.id)
            .why(format!(
                "transaction {} in block {} has already used the same number in this session",
                done.verified.id, done.verified.height
            ))
            .fix(format!("quorate tx show {}", done.verified.id))),
        Outcome::Expired(expiry) => Err(Failure::new(ErrorCode::Expired)
            .what("expired: the transaction was not executed, and never will be")
            .txid(quorate_crypto::transaction_id(&expiry.transaction.transaction))
            .why(format!(
                "the transaction was valid until {}, and at block {} ({}) its session number was still \
                 unused",
                time(expiry.transaction.transaction.valid_until.0),
                expiry.state.header.height,
                time(expiry.state.header.time.0)
            ))),
        Outcome::Rejected { id, code } => Err(Failure::new(code).txid(id)),
        Outcome::Refused { id, code, gateways } => Err(Failure::new(code).txid(id).why(format!(
            "{}, according to {}",
            code.text().why,
            gateways.join(", ")
        ))),
        Outcome::Unknown { id, why } => Err(Failure::new(ErrorCode::Unknown)
            .what("unknown: no certificate came in time, and the transaction may still commit")
            .txid(id)
            .why(why)
            .fix(format!("send the same transaction again, and wait: quorate tx status {id} --wait"))
            .fix(
                "until the outcome is known, do not repeat the command, since that would send a second \
                 transaction",
            )),
        _ => unreachable!("every outcome that the client reports is explained here"),
    }
}

fn failed(done: &ProvenOutcome, code: ErrorCode) -> Failure {
    let operations = done.transaction().operations().unwrap_or_default();
    let number = done.failure().map_or(0, |(_, operation)| operation as usize);
    let operation = operations.0.get(number);
    let place = denial::place_of(done);
    let found = match done.outputs().into_iter().next() {
        Some(OperationOutput::Value(Some(found))) => format!("the ledger has {}", quoted(&found.value)),
        Some(OperationOutput::Value(None)) => "the key is not set".to_owned(),
        Some(OperationOutput::Lease(None)) => "no process holds it now".to_owned(),
        Some(OperationOutput::Lease(Some(lease))) => {
            format!("{} holds it now, with fence {}", shown(&lease.about), lease.fence)
        }
        _ => "the ledger has another value".to_owned(),
    };
    let failure = Failure::new(code).txid(done.verified.id);
    match operation {
        Some(Operation::Cas { key, expected, .. }) => {
            let expected = expected.as_ref().map_or_else(|| "nothing".to_owned(), |value| quoted(value));
            failure
                .what(format!("compare-and-set on {} did not match", quoted(key)))
                .why(format!("expected {expected}, but {found} (decided {place})"))
                .fix(format!("read the new value and decide again: quorate kv get {}", shell_word(key)))
        }
        Some(Operation::Guard { name, fence }) => failure
            .what(format!("the lock {} is no longer held with fence {fence}", quoted(name)))
            .why(format!("{found} (decided {place})")),
        Some(Operation::PutIfAbsent { key, .. }) => failure
            .what(format!("the key {} is already set", quoted(key)))
            .why(format!("{found} (decided {place})")),
        None if done.failure().is_some_and(|(reason, _)| reason == FailReason::Application) => {
            failure.why(format!("{} (decided {place})", shown(done.output())))
        }
        _ => failure.why(format!("{} (operation {number}, decided {place})", code.text().why)),
    }
}

/// Formats the one-line summary of a committed write.
pub(crate) fn line(committed: &Committed) -> String {
    let verified = &committed.done.verified;
    format!(
        "committed  block {} index {}  {} ms  tx {}",
        verified.height,
        verified.index,
        committed.took.as_millis(),
        verified.id
    )
}

pub(crate) fn void_text(reason: VoidReason) -> &'static str {
    match reason {
        VoidReason::Unregistered => "sender not registered",
        VoidReason::Expired => "expired",
        VoidReason::ValidTooLong => "valid for too long",
        VoidReason::NumberBelowWindow => "number below the session's window",
        VoidReason::NumberAboveWindow => "number above the session's window",
        VoidReason::NumberUsed => "number used",
        VoidReason::TooManySessions => "too many sessions",
    }
}

pub(crate) fn txid(text: &str) -> Result<TransactionId> {
    text.parse().map_err(|_| {
        Failure::input(format!("{text:?} is not a transaction id"), "an id has 64 hex digits")
            .fix("give the whole id, as the command that wrote has printed it")
    })
}

/// A signed transaction in hex: the signed bytes, then the signature.
pub(crate) fn to_hex(signed: &SignedTransaction) -> String {
    hex::encode([&signed.transaction.signed_bytes()[..], &signed.signature.0[..]].concat())
}

/// Sends `signed`, perhaps not for the first time, and waits for the outcome. The ledger executes the
/// transaction at most once.
///
/// A proof of expiry needs a block after the transaction's deadline, and an idle ledger makes none. So
/// if the user wants a proof and the deadline has passed, an empty transaction makes that block first.
pub(crate) async fn submit_signed(
    context: &Context,
    client: &Client,
    signed: SignedTransaction,
    wants_proof: bool,
) -> Result<Outcome> {
    let submitted = async {
        if wants_proof
            && signed.transaction.valid_until.0 < wall_ms()
            && matches!(client.expiry(&signed).await, Err(ClientError::TooOld(_)))
        {
            // If this fails, the submission below reports why.
            let _ = client.execute(&Operations::default()).await;
        }
        client.submit(signed).await
    };
    with_progress(context, submitted).await
}
