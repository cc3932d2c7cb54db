//! Calls and queries a contract, and watches its calls.

use super::documents::{Answer, CONTRACT_CALL, CONTRACT_QUERY, CONTRACT_WATCH, Source, WatchedCall};
use crate::commands::ledger::receipt::save;
use crate::commands::ledger::tx::dry;
use crate::context::Context;
use crate::escape::{for_terminal, shown};
use crate::failure::{Failure, Result};
use crate::governance::contracts::{check_name, existing, missing};
use crate::key_names::KeyNames;
use crate::outcome::{Committed, Write, line, settled, with_progress, with_sender};
use crate::pages::{Consistency, note_agreed};
use crate::schema::{ALL_UNPROVEN, Hash, Written};
use crate::values;
use crate::watch::{Event, Feed, Place, Source as WatchSource, Watch};
use clap::Args;
use quorate_api::json::{Bytes, revision};
use quorate_client::{BlockRows, Call, ClientError, Outcome, QueryAnswer, Reason, Selector};
use quorate_types::contracts::{self, BUSY_OUTPUT, DEAF_OUTPUT, MISSING_OUTPUT, PAUSED_OUTPUT, RULES};
use quorate_types::roles::NO_CALL_OUTPUT;
use quorate_types::{FailReason, rules, text_file};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Instant;

#[derive(Clone, Debug, Args)]
pub(crate) struct Request {
    /// Name of the contract
    name: String,
    /// The request: JSON for a contract that uses the SDK
    #[arg(required_unless_present = "file", allow_hyphen_values = true)]
    payload: Option<OsString>,
    /// File that holds the request; - for stdin. JSON is sent as UTF-8, anything else byte for byte
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    file: Option<PathBuf>,
    /// Send the request and write the output byte for byte
    #[arg(long)]
    raw: bool,
}

impl Request {
    fn payload(&self) -> Result<Vec<u8>> {
        check_name(&self.name)?;
        let given = values::given(self.payload.clone(), self.file.as_deref())?;
        let is_json = |text: &String| serde_json::from_str::<IgnoredAny>(text).is_ok();
        let saved =
            (self.file.is_some() && !self.raw).then(|| text_file::from_bytes(given.clone()).ok()).flatten();
        let payload = saved.filter(is_json).map_or(given, String::into_bytes);
        if !contracts::is_payload(&payload) {
            return Err(Failure::input(
                "the request begins with a zero byte",
                "such a payload could pass for operations of kv",
            )
            .fix("let the contract's requests begin with another byte"));
        }
        Ok(payload)
    }

    /// The output alone goes to stdout, so that a pipe gets the contract's JSON.
    fn print(&self, context: &Context, document: &Value, output: &[u8]) {
        if self.raw {
            context.output.bytes_of(document, output)
        } else {
            context.output.data(document, || for_terminal(output))
        }
    }
}

pub(super) async fn call(context: &Context, request: Request, dry_run: bool, write: &Write) -> Result {
    let (name, payload) = (&request.name, request.payload()?);
    let client = context.client(Some(write.valid_for)).await?;
    if dry_run {
        return dry(context, &client, &client.sign_payload(name, payload)?);
    }
    crate::fences::check(&client).await?;
    let start = Instant::now();
    let outcome = with_progress(context, client.contract(name).call(payload)).await?;
    let took = start.elapsed();
    let failed = match &outcome {
        Outcome::Failed(done) if done.denial().is_none() => {
            done.failure().map(|(reason, _)| (reason, done.clone()))
        }
        _ => None,
    };
    let committed = match (settled(write.receipt.as_deref(), outcome), failed) {
        (Ok(done), _) => Committed { done, took },
        (Err(_), Some((FailReason::Malformed, _))) => return Err(missing(name)),
        (Err(failure), Some((reason, done))) => {
            let place = format!("decided in block {} index {}", done.verified.height, done.verified.index);
            return Err(explained(failure, name, (reason, done.output()), &place));
        }
        (Err(failure), None) => return Err(with_sender(&client, failure).await),
    };
    if !context.output.is_json() {
        context.output.note(line(&committed));
    }
    request.print(context, &CONTRACT_CALL.of(&Written::of(&committed.done)), committed.done.output());
    Ok(())
}

pub(super) async fn query(
    context: &Context,
    request: Request,
    consistency: &Consistency,
    receipt: Option<&Path>,
) -> Result {
    consistency.allows(receipt)?;
    let (name, payload) = (&request.name, request.payload()?);
    let client = context.client(None).await?;
    let (contract, is_local) = (client.contract(name), consistency.is_local());
    let answer = match receipt {
        Some(path) => match contract.query_for_file(payload).await {
            Ok((answer, statement)) => Ok(save(&statement, path).map(|()| answer)?),
            Err(error) => Err(error),
        },
        None if is_local => contract.query_local(0, payload).await,
        None => contract.query(payload).await,
    };
    let QueryAnswer { endpoint, height, failure, output, fuel, .. } =
        answer.map_err(|error| match error {
            ClientError::NotFound(_) => missing(name),
            ClientError::MayNotRead(_) if error.because(Reason::MissingRight).is_none() => Failure::from(
                error,
            )
            .what("only a registered key may query a contract of a private ledger")
            .why("your key is unknown, frozen or replaced")
            .only_fix(
                "pass another key with --key FILE, or let an operator run: quorate client add NAME KEY",
            ),
            _ => consistency.failure(error),
        })?;
    if let Some(reason) = failure {
        let (failure, source) = match Failure::new(reason.into()) {
            failure if is_local => (failure.unproven(), format!("according to {endpoint}")),
            failure => (failure, "f + 1 members agree".to_owned()),
        };
        return Err(explained(failure, name, (reason, &output), &source));
    }
    let source = if let Some(fuel) = fuel {
        context.output.note("one gateway's answer, without a proof");
        Source::Local { endpoint, fuel, unproven: ALL_UNPROVEN }
    } else {
        note_agreed(context, height);
        Source::Agreed
    };
    let document = CONTRACT_QUERY.of(&Answer { output: Bytes::of(&output), height, source });
    request.print(context, &document, &output);
    Ok(())
}

/// Says why a call of the contract `name` has failed. `source` says who has found that.
fn explained(failure: Failure, name: &str, (reason, output): (FailReason, &[u8]), source: &str) -> Failure {
    let unreached = [MISSING_OUTPUT, NO_CALL_OUTPUT, PAUSED_OUTPUT, DEAF_OUTPUT];
    let (name, text) =
        named_in(output).filter(|(_, text)| unreached.contains(text)).unwrap_or((name, output));
    let (what, fix) = match (reason, text) {
        (FailReason::LimitExceeded, BUSY_OUTPUT) => (
            "has no fuel or no room for a heavy call at present",
            format!(
                "try again with a longer --timeout; a call within {} units of fuel and {} KiB of output always runs",
                RULES.guaranteed_fuel,
                rules::newest().min_output_bytes >> 10
            ),
        ),
        (FailReason::LimitExceeded, _) => (
            "has exceeded a limit",
            "do less in one call; for the limits, see docs/reference/contracts.md".to_owned(),
        ),
        (_, PAUSED_OUTPUT) => {
            ("takes no calls", format!("an operator can resume it: quorate contract resume {name}"))
        }
        (_, NO_CALL_OUTPUT) => (
            "takes no calls from this key",
            format!("an operator can grant the right: quorate role allow ROLE call --app {name}"),
        ),
        (_, MISSING_OUTPUT) => ("does not exist", "list the contracts: quorate contract list".to_owned()),
        (_, DEAF_OUTPUT) => {
            ("takes no messages", "upgrade it to a module that does; in Rust, write contract!(handle, receive)".to_owned())
        }
        // These two texts are the SDK's.
        _ if output.starts_with(b"bad request: ") => (
            "cannot read the request",
            r#"write one of the contract's requests in JSON, such as '{"NAME":{}}', or read it with --file FILE"#.to_owned(),
        ),
        _ if output.starts_with(b"this needs the role ") => (
            "has refused the call",
            "an operator can give the role: quorate role give ROLE CLIENT".to_owned(),
        ),
        _ => (
            "has refused the call",
            match named_in(output) {
                Some((other, _)) => format!("the call has changed nothing; if {other} is a contract, its source says which messages it accepts"),
                None => "the call has changed nothing; the contract's source says what it accepts".to_owned(),
            },
        ),
    };
    failure.what(format!("the contract {name} {what}")).why(format!("{} ({source})", shown(output))).fix(fix)
}

/// The name with which `output` begins, and the rest. A failed message names its receiver so, but a contract's own
/// text may begin with a word and a colon too.
fn named_in(output: &[u8]) -> Option<(&str, &[u8])> {
    let (name, text) = str::from_utf8(output).ok()?.split_once(": ")?;
    (contracts::check_name(name).is_ok() && !["panic", "trap"].contains(&name))
        .then_some((name, text.as_bytes()))
}

pub(super) async fn watch(
    context: &Context,
    name: &str,
    with_failed: bool,
    (watch, source): (&Watch, &WatchSource),
) -> Result {
    let client = context.client(None).await?;
    let module = client.access().module(&existing(client.access(), name).await?.module).await?;
    if module.is_ok_and(|wasm| quorate_sandbox::check(&wasm).is_ok_and(|module| module.takes_messages())) {
        context.output.note(format!("{name} also takes messages from other contracts; to see what they write: quorate app watch --app {name}"));
    }
    let subject = format!("contract watch {name}{}", if with_failed { " --failed" } else { "" });
    let mut feed = Feed::open(context, &client, watch, subject).await?;
    let (mut calls, mut names) =
        (source.open(&client, Selector::calls(name, with_failed), &feed), KeyNames::default());
    loop {
        let BlockRows { height, rows, .. } = feed.wait(async || calls.next().await).await?;
        let found = Vec::from_iter(rows.into_iter().filter_map(Call::of));
        if context.output.shows_names() {
            names.add(&client, found.iter().map(|call| call.sender)).await;
        }
        let event = |(number, Call { index, id, sender, payload, failure, output, .. })| {
            let outcome = if failure.is_some() { "failed" } else { "committed" };
            let document = CONTRACT_WATCH.of(&WatchedCall {
                txid: Hash::of(id),
                height,
                index,
                outcome,
                payload: Bytes::of(&payload),
                output: Bytes::of(&output),
                sender: names.sender(&sender),
            });
            let (by, revision) = (names.end_of_line(context.output, Some(&sender)), revision(height, index));
            let line = Some(format!("{revision}\t{outcome}\t{}\t{}{by}", shown(&payload), shown(&output)));
            let (place, key) = (Place::Number(number), name.into());
            Event {
                place,
                document,
                line,
                kind: outcome,
                key,
                value: payload,
                revision: Some(revision),
                index: None,
            }
        };
        if !feed.deliver(height, (0..).zip(found).map(event).collect()).await? {
            return Ok(());
        }
    }
}
