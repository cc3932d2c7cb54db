//! `quorate tx`: submits, looks up and cancels transactions.

mod documents;

pub(super) use documents::Contents;

use crate::archive::{if_sealed, or_way, with_way};
use crate::bundles;
use crate::checks::has_keys;
use crate::commands::ledger::bench::{self, Bench};
use crate::context::Context;
use crate::escape::{quoted, shown};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::outcome::{
    Committed, Expect, Write, committed, line, look_up, save_proof, settled, submit_signed, to_hex, txid,
    void_text, with_progress, with_sender,
};
use crate::output::time;
use crate::schema::{Hash, Schema, Time, Written};
use crate::transaction_file;
use crate::values;
use clap::Subcommand;
use documents::{DryRun, Shown, Status, TX_CANCEL, TX_DRY_RUN, TX_SHOW, TX_STATUS, TX_SUBMIT};
use quorate_api::json::fail_text;
use quorate_client::{Client, ErrorCode, Operation, OperationOutput, Operations, Outcome, ProvenOutcome};
use quorate_types::{Number, SessionId, SignedTransaction, Transaction, TransactionResult};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Tx {
    /// Submit operations as one transaction: either all take effect or none
    #[command(
        after_help = "Example file: {\"operations\":[{\"put\":{\"key\":\"a\",\"value\":\"1\"}}]}\nFor the \
                      full format, run: quorate schema transaction"
    )]
    Submit {
        /// JSON file with the operations; - for stdin
        #[arg(long, value_name = "FILE", required_unless_present_any = ["hex", "payload", "payload_file"])]
        file: Option<PathBuf>,
        /// Payload for the ledger's application
        #[arg(long, value_name = "TEXT", conflicts_with_all = ["file", "hex"], allow_hyphen_values = true)]
        payload: Option<OsString>,
        /// File that holds the payload, byte for byte; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "hex", "payload"])]
        payload_file: Option<PathBuf>,
        /// Signed transaction in hex, as --dry-run prints it; - for stdin
        #[arg(long, conflicts_with = "file")]
        hex: Option<String>,
        /// Write only what the transaction returns, byte for byte: the application's output, or the
        /// values that `get` operations read
        #[arg(long, conflicts_with = "dry_run")]
        raw: bool,
        /// Sign and print the transaction without sending it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        write: Write,
    },
    /// Look up the outcome of a transaction
    ///
    /// If the transaction has failed, the exit code is that of the command that sent it.
    Status {
        /// Transaction id (64 hex digits)
        txid: String,
        /// Wait up to --timeout for the outcome. If this machine signed the transaction and still
        /// has a copy, also resend it
        #[arg(long)]
        wait: bool,
        /// Write the receipt to this file
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
        #[command(flatten)]
        expect: Expect,
    },
    /// Show a transaction, its result and its place in the ledger
    Show {
        /// Transaction id (64 hex digits)
        txid: String,
    },
    /// Prevent a transaction from taking effect
    ///
    /// The command submits an empty transaction with the same session and number as the original.
    /// The ledger executes whichever of the two it orders first. If the original comes first, the
    /// command fails and reports the original's block.
    Cancel {
        /// The transaction to cancel: its SESSION and NUMBER, or its id if this machine submitted
        /// it
        #[arg(required = true, num_args = 1..=2)]
        target: Vec<String>,
    },
    /// Measure throughput and latency, from signing to verified receipt
    Bench(Bench),
}

pub(crate) async fn run(context: &Context, command: Tx) -> Result {
    match command {
        Tx::Submit { file, payload, payload_file, hex, raw, dry_run, write } => {
            let content = match (hex, payload, payload_file) {
                (Some(text), ..) => Content::Signed(Box::new(from_hex(&text)?)),
                (None, Some(payload), _) => Content::Payload(payload.into_vec()),
                (None, None, Some(path)) => Content::Payload(values::read(&path)?),
                (None, None, None) => {
                    let text = values::read_text(file.as_deref().unwrap_or(Path::new("-")))?;
                    Content::Operations(transaction_file::parse(&text)?)
                }
            };
            submit(context, content, raw, dry_run, &write).await
        }
        Tx::Status { txid: id, wait, receipt, expect } => {
            status(context, &id, wait, receipt.as_deref(), &expect).await
        }
        Tx::Show { txid: id } => show(context, &id).await,
        Tx::Cancel { target } => cancel(context, &target).await,
        Tx::Bench(options) => bench::run(context, &options).await,
    }
}

/// What `tx submit` sends.
enum Content {
    Signed(Box<SignedTransaction>),
    Payload(Vec<u8>),
    Operations(Operations),
}

async fn submit(context: &Context, content: Content, raw: bool, dry_run: bool, write: &Write) -> Result {
    let client = context.client(Some(write.valid_for)).await?;
    let can_carry_guards = match &content {
        Content::Signed(_) => false,
        Content::Payload(_) => client.trust().genesis().app == quorate_types::operation::APP,
        Content::Operations(_) => true,
    };
    if !can_carry_guards && !dry_run {
        crate::fences::check(&client).await?;
    }
    let signed = match content {
        Content::Signed(signed) => *signed,
        Content::Payload(payload) => {
            let trust = client.trust();
            client.sign_payload(&trust.genesis().app, payload)?
        }
        Content::Operations(operations) => {
            has_keys(&client).await?;
            client.sign(&operations)?
        }
    };
    if dry_run {
        return dry(context, &client, &signed);
    }
    let start = Instant::now();
    let outcome = submit_signed(context, &client, signed, write.receipt.is_some()).await?;
    let took = start.elapsed();
    let done = match settled(write.receipt.as_deref(), outcome) {
        Ok(done) => done,
        Err(failure) => return Err(with_sender(&client, failure).await),
    };
    let committed = Committed { done, took };
    let document = TX_SUBMIT.of(&Written::of(&committed.done));
    if raw {
        context.output.note(line(&committed));
        context.output.bytes_of(&document, &returned(&committed.done));
        return Ok(());
    }
    context.output.data(&document, || {
        let (done, line) = (&committed.done, line(&committed));
        if done.outputs_of_kv().is_some() {
            return std::iter::once(line).chain(values_read(done)).collect::<Vec<_>>().join("\n");
        }
        if done.output().is_empty() { line } else { format!("{line}\n{}", shown(done.output())) }
    });
    Ok(())
}

/// The bytes that a transaction returns: the output of its application, or the values that its
/// `get` operations read.
fn returned(done: &ProvenOutcome) -> Vec<u8> {
    let Some(outputs) = done.outputs_of_kv() else { return done.output().to_vec() };
    let values = outputs.into_iter().filter_map(|output| match output {
        OperationOutput::Value(found) => Some(found?.value),
        _ => None,
    });
    values.collect::<Vec<_>>().concat()
}

/// Formats the result of each `get` operation as one line.
fn values_read(done: &ProvenOutcome) -> Vec<String> {
    let operations = done.receipt.transaction.transaction.operations().unwrap_or_default().0;
    operations
        .iter()
        .zip(done.outputs())
        .filter_map(|(operation, output)| value_read(operation, &output))
        .collect()
}

fn value_read(operation: &Operation, output: &OperationOutput) -> Option<String> {
    match output {
        OperationOutput::Value(Some(found)) => {
            Some(format!("{} = {}", operation_text(operation), shown(&found.value)))
        }
        OperationOutput::Value(None) => Some(format!("{}: not set", operation_text(operation))),
        _ => None,
    }
}

/// Reads a signed transaction from its hex digits, or from standard input if `text` is `-`.
fn from_hex(text: &str) -> Result<SignedTransaction> {
    let text = if text == "-" { &values::read_text(Path::new(text))? } else { text };
    let refused = |why: String| {
        Failure::input("--hex is not a signed transaction", why)
            .fix("create one: quorate tx submit --dry-run")
    };
    let bytes = hex::decode(text.trim()).map_err(|error| refused(error.to_string()))?;
    let split = bytes
        .len()
        .checked_sub(64)
        .ok_or_else(|| refused("the text is shorter than a signature".to_owned()))?;
    let (signed, signature) = bytes.split_at(split);
    let transaction = Transaction::from_signed_bytes(signed).map_err(|error| refused(error.to_string()))?;
    let signature = quorate_types::Signature(signature.try_into().expect("64 bytes were split off"));
    Ok(SignedTransaction { transaction, signature })
}

pub(super) fn dry(context: &Context, client: &Client, signed: &SignedTransaction) -> Result {
    if let Some(code) = client.static_fault(signed) {
        return Err(Failure::new(code));
    }
    let transaction = &signed.transaction;
    let document = TX_DRY_RUN.of(&DryRun {
        txid: Hash::of(quorate_crypto::transaction_id(transaction)),
        session: transaction.session.get().to_string(),
        number: transaction.number.get(),
        valid_until: Time::of(transaction.valid_until.0),
        hex: to_hex(signed),
    });
    context.output.data(&document, || to_hex(signed));
    Ok(())
}

async fn status(context: &Context, id: &str, wait: bool, receipt: Option<&Path>, expect: &Expect) -> Result {
    let id = txid(id)?;
    let client = context.client(None).await?;
    let timeout = if wait { context.global.timeout } else { Duration::ZERO };
    let kept = client.session().pending().and_then(|pending| pending.find(&id));
    let outcome = match kept {
        Some(signed) if wait => submit_signed(context, &client, signed, receipt.is_some()).await?,
        _ => with_progress(context, look_up(context, &client, id, timeout)).await?,
    };
    save_proof(receipt, &outcome)?;
    if let Outcome::Committed(done) | Outcome::Failed(done) = &outcome {
        let sender = done.receipt.transaction.transaction.sender;
        let names = KeyNames::of(&client, [sender]).await;
        let found = TX_STATUS.of(&Status { written: Written::of(done), sender: names.sender(&sender) });
        context.output.data(&found, || {
            let verified = &done.verified;
            let word = match done.failure() {
                None => "committed".to_owned(),
                Some((reason, _)) => format!("failed ({})", fail_text(reason)),
            };
            let place = match done.withheld {
                Some(_) => "at the gateways".to_owned(),
                None => format!("block {} index {}", verified.height, verified.index),
            };
            format!("{word}  {place}  {}\nsender  {}", time(verified.time.0), names.beside(&sender))
        });
    }
    match outcome {
        Outcome::Failed(_) if expect.is_any() => Ok(()),
        outcome => {
            let is_unknown = matches!(outcome, Outcome::Unknown { .. });
            let found = match committed(outcome) {
                Err(failure) if is_unknown => Err(if_sealed(&client, id, failure).await),
                found => found,
            };
            or_way(&client, found).await.map(|_| ())
        }
    }
}

async fn show(context: &Context, id: &str) -> Result {
    let id = txid(id)?;
    let client = context.client(None).await?;
    let outcome = look_up(context, &client, id, Duration::ZERO).await?;
    let Some(done) = outcome.done() else {
        if is_pruned(&outcome) {
            let failure = Failure::new(ErrorCode::Pruned)
                .what(format!("no replica that answers has transaction {id}"))
                .why("they lack old blocks, so either its block was removed, or it has not been executed")
                .fix("ask a replica that keeps all blocks: --endpoint URL")
                .fix(format!("if it was sent just now, wait for it: quorate tx status {id} --wait"));
            // The transaction's own block was pruned if the outcome says so for certain.
            let is_unknown = matches!(outcome, Outcome::Unknown { .. });
            let failure = if is_unknown { if_sealed(&client, id, failure).await } else { failure };
            return Err(with_way(&client, failure).await);
        }
        let failure = Failure::new(ErrorCode::NotFound)
            .what(format!("transaction {id} has no known outcome"))
            .why("the gateway has no certified block with this transaction")
            .fix(format!("wait for it: quorate tx status {id} --wait"));
        return Err(if_sealed(&client, id, failure).await);
    };
    let transaction = &done.receipt.transaction.transaction;
    let names = KeyNames::of(&client, [transaction.sender]).await;
    let document = TX_SHOW.of(&Shown {
        written: Written::of(done),
        sender: names.sender(&transaction.sender),
        session: transaction.session.get().to_string(),
        number: transaction.number.get(),
        valid_until: Time::of(transaction.valid_until.0),
        contents: Contents::of(transaction, &done.verified.result),
    });
    context.output.data(&document, || text(done, &names));
    Ok(())
}

/// Whether the gateways know no outcome, and say that they have pruned the block, or may have.
pub(crate) fn is_pruned(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Unknown { .. } => outcome.is_unknown_for(ErrorCode::Pruned),
        other => other.code() == Some(ErrorCode::Pruned),
    }
}

/// One line for each operation of `kv`, for each request of a bundle, or for any other call.
pub(super) fn operation_texts(
    transaction: &Transaction,
    result: &TransactionResult,
) -> std::vec::IntoIter<String> {
    let (output, failed) = match result {
        TransactionResult::Committed { output } => (&output[..], None),
        TransactionResult::Failed { output, operation, .. } => (&output[..], Some(*operation)),
        TransactionResult::Void { .. } => (&[][..], None),
    };
    let mut texts =
        Vec::from_iter(bundles::requests(transaction, result).iter().map(bundles::Described::text));
    if let Some(operations) = transaction.operations() {
        let outputs = OperationOutput::list_from_bytes(output).ok().filter(|_| failed.is_none());
        let mut outputs = outputs.into_iter().flatten();
        for (at, operation) in (0..).zip(&operations.0) {
            let read = outputs.next().and_then(|output| value_read(operation, &output));
            let text = read.unwrap_or_else(|| operation_text(operation));
            texts.push(if failed == Some(at) { format!("failed here: {text}") } else { text });
        }
    } else if texts.is_empty() {
        let told = |data: &[u8]| match std::str::from_utf8(data) {
            Ok(text) if !text.contains('\0') => quoted(data),
            _ => format!("{} bytes (see -o json of tx show or receipt show)", data.len()),
        };
        let returned =
            if output.is_empty() { String::new() } else { format!(", which returned {}", told(output)) };
        texts.push(format!(
            "call {} with {}{returned}",
            quoted(transaction.app.as_bytes()),
            told(&transaction.payload)
        ));
    }
    texts.into_iter()
}

pub(super) fn result_text(result: &TransactionResult) -> String {
    match result {
        TransactionResult::Committed { .. } => "committed".to_owned(),
        TransactionResult::Failed { reason, .. } => format!("failed: {}", fail_text(*reason)),
        TransactionResult::Void { reason } => format!("void: {}", void_text(*reason)),
    }
}

fn text(done: &ProvenOutcome, names: &KeyNames) -> String {
    let transaction = &done.receipt.transaction.transaction;
    let verified = &done.verified;
    let outcome = result_text(&verified.result);
    let mut lines = vec![
        format!("txid         {}", verified.id),
        format!("outcome      {outcome}"),
        format!("block        {} index {}  {}", verified.height, verified.index, time(verified.time.0)),
        format!("sender       {}", names.beside(&transaction.sender)),
        format!("session      {} number {}", transaction.session, transaction.number),
        format!("valid until  {}", time(transaction.valid_until.0)),
        format!("signed by    {} members", verified.signers.len()),
    ];
    lines.extend(operation_texts(transaction, &verified.result).map(|text| format!("operation    {text}")));
    lines.join("\n")
}

pub(crate) fn operation_text(operation: &Operation) -> String {
    match operation {
        Operation::Put { key, value } => format!("put {} = {}", shown(key), shown(value)),
        Operation::PutIfAbsent { key, value } => format!("put-if-absent {} = {}", shown(key), shown(value)),
        Operation::Get { key } => format!("get {}", shown(key)),
        Operation::Delete { key } => format!("delete {}", shown(key)),
        Operation::Cas { key, expected, value } => {
            let expected = expected.as_deref().map_or_else(|| "nothing".to_owned(), shown);
            format!("cas {}: {expected} -> {}", shown(key), shown(value))
        }
        Operation::Append { topic, entry } => format!("append to {}: {}", shown(topic), shown(entry)),
        Operation::Acquire { name, lasts_ms, about, .. } => {
            format!("acquire {} for {lasts_ms} ms: {}", shown(name), shown(about))
        }
        Operation::Release { name, .. } => format!("release {}", shown(name)),
        Operation::Guard { name, fence } => format!("guard {} with fence {fence}", shown(name)),
        Operation::Holds { name } => format!("who holds {}", shown(name)),
        Operation::Expire { key, lasts_ms } => format!("expire {} after {lasts_ms} ms", shown(key)),
    }
}

/// Cancels a transaction by its session and number. If `target` is a transaction id, reads the
/// session and number from this machine's copy of the transaction. Cancelling by id fails if this
/// machine has no copy.
async fn cancel(context: &Context, target: &[String]) -> Result {
    let client = context.client(None).await?;
    let (session, number) = match target {
        [session, number] => {
            let parse = |text: &String| {
                text.parse::<u64>().map_err(|error| {
                    Failure::input(format!("{text:?} is not a number"), error.to_string())
                        .fix("give two numbers: quorate tx cancel SESSION NUMBER")
                })
            };
            (SessionId::new(parse(session)?), Number::new(parse(number)?))
        }
        [id] => {
            let id = txid(id)?;
            let kept = client.session().pending().and_then(|pending| pending.find(&id)).ok_or_else(|| {
                Failure::new(ErrorCode::NotFound)
                    .what(format!("this machine does not have transaction {id}"))
                    .why("only the machine that signed a transaction keeps a copy, and only until the outcome is known")
                    .fix("give its session and number instead: quorate tx cancel SESSION NUMBER")
            })?;
            (kept.transaction.session, kept.transaction.number)
        }
        _ => return Err(Failure::new(ErrorCode::Usage)),
    };
    let start = Instant::now();
    let outcome = with_progress(context, client.cancel(session, number)).await?;
    let committed = Committed { done: committed(outcome)?, took: start.elapsed() };
    context.output.data(&TX_CANCEL.of(&Written::of(&committed.done)), || {
        format!(
            "cancelled  session {session} number {number}: no other transaction can use this number\n{}",
            line(&committed)
        )
    });
    Ok(())
}

pub(super) const DOCUMENTS: &[Schema] = &[
    TX_CANCEL.schema(),
    TX_DRY_RUN.schema(),
    TX_SHOW.schema(),
    TX_STATUS.schema(),
    TX_SUBMIT.schema(),
    transaction_file::SCHEMA,
];
