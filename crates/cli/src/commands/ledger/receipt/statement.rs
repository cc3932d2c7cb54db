//! Saves and prints statements: the pages that members have signed for a list, a query, a history or a past value.

use crate::context::Context;
use crate::escape::quoted;
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::outcome::with_progress;
use crate::output::time;
use crate::safe_files;
use crate::schema::{Hash, Time};
use quorate_api::json::{Bytes, revision};
use quorate_client::{Client, ClientError, Moment, StateKey, Stated, StatedRow, Statement};
use quorate_crypto::public_key_to_text;
use quorate_types::{ErrorCode, operation};
use serde::Serialize;
use std::path::Path;
use utoipa::ToSchema;

pub(crate) fn save(statement: &Statement, path: &Path) -> Result {
    safe_files::write(path, statement.to_json()).map_err(|error| Failure::io(path, &error))
}

/// Awaits a statement that begins at the block which `option` names. A wrong block must not pass for an absent key.
pub(crate) async fn collect(
    context: &Context,
    option: &str,
    statement: impl Future<Output = Result<Statement, ClientError>>,
) -> Result<Statement> {
    let found = async {
        match statement.await {
            Err(ClientError::NotFound(why)) => Ok(Err(why)),
            found => found.map(Ok),
        }
    };
    with_progress(context, found).await?.map_err(|why| {
        Failure::input(format!("{option} names no block of this ledger"), why.to_string())
            .fix("see its blocks: quorate block list")
    })
}

/// What members state about a key at a past moment.
pub(crate) struct PastValue {
    pub(crate) stated: Stated,
    /// How many members have signed each page.
    pub(crate) signers: usize,
}

impl PastValue {
    /// Reads it, and saves the statement in `receipt`.
    pub(crate) async fn read(
        context: &Context,
        client: &Client,
        (key, moment): (StateKey<'_>, Moment),
        receipt: Option<&Path>,
    ) -> Result<Self> {
        let statement = collect(context, "--at", client.value_at(key, moment, receipt.is_some())).await;
        let statement = statement.map_err(|failure| match failure.code {
            ErrorCode::Pruned => {
                failure.only_fix("name a later block; or ask an SQL copy: quorate sql query --at")
            }
            ErrorCode::TooOld => failure.only_fix("see which replicas answer: quorate status"),
            _ => failure,
        })?;
        receipt.map_or(Ok(()), |path| save(&statement, path))?;
        let stated =
            statement.stated().map_err(|why| Failure::new(ErrorCode::AnswerInvalid).why(why.to_string()))?;
        let signers = statement.answers[0].pages[0].votes.len();
        context.output.note(format!(
            "stated by {signers} members for block {} ({})",
            stated.height,
            time(stated.time.0)
        ));
        Ok(Self { stated, signers })
    }

    /// Why the key counts as absent.
    pub(crate) fn why_absent(&self) -> String {
        format!("{} members state that it was absent after block {}", self.signers, self.stated.height)
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct StatedDocument {
    /// Always `statement`: members have signed this with their transport keys, and it has no Merkle proof.
    proof: &'static str,
    /// One of: keys, topics, leases, entries, query, history, value.
    kind: &'static str,
    application: String,
    /// The prefix of a list, the topic, the request of a query, or the key.
    name: Bytes,
    height: u64,
    block_time: Time,
    /// The name at which a list begins, if it leaves out earlier ones.
    #[schema(required)]
    from: Option<Bytes>,
    /// The name with which a list goes on, if it has ended at a limit.
    #[schema(required)]
    rest: Option<Bytes>,
    /// The first block of a history, or the index of the first entry.
    #[schema(required)]
    first: Option<u64>,
    /// For a value: the time of the next block.
    #[schema(required)]
    until: Option<Time>,
    /// All rows within these bounds. A key that was absent has none.
    rows: Vec<StatedRowDocument>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct StatedRowDocument {
    name: Bytes,
    #[schema(required)]
    value: Option<Bytes>,
    /// One of: put, put-if-absent, cas, delete, lifetime, append, committed, failed.
    #[schema(required)]
    event: Option<&'static str>,
    #[schema(required)]
    height: Option<u64>,
    #[schema(required)]
    index: Option<u32>,
    #[schema(required)]
    time: Option<Time>,
    #[schema(required)]
    txid: Option<Hash>,
    #[schema(required)]
    sender: Option<String>,
    #[schema(required)]
    expires: Option<Time>,
}

impl StatedDocument {
    pub(super) fn of(stated: &Stated) -> Self {
        let row = |row: &StatedRow| StatedRowDocument {
            name: Bytes::of(&row.name),
            value: row.value.as_deref().map(Bytes::of),
            event: row.event,
            height: row.height,
            index: row.index,
            time: row.time.map(|at| Time::of(at.0)),
            txid: row.id.map(Hash::of),
            sender: row.sender.as_ref().map(public_key_to_text),
            expires: row.expires.map(|at| Time::of(at.0)),
        };
        Self {
            proof: "statement",
            kind: stated.kind,
            application: stated.app.clone(),
            name: Bytes::of(&stated.name),
            height: stated.height,
            block_time: Time::of(stated.time.0),
            from: stated.from.as_deref().map(Bytes::of),
            rest: stated.rest.as_deref().map(Bytes::of),
            first: stated.first,
            until: stated.until.map(|at| Time::of(at.0)),
            rows: stated.rows.iter().map(row).collect(),
        }
    }
}

/// What is stated, with all its bounds, and then each row on a line.
pub(super) fn text(stated: &Stated) -> String {
    let Stated { kind, app, name, height, from, rest, first, until, rows, .. } = stated;
    let (name, count, first) = (quoted(name), rows.len(), first.unwrap_or(0));
    let of = if app == operation::APP { String::new() } else { format!(" of {}", word(app)) };
    let mut text = match *kind {
        "value" => format!("key {name}{of} {}", if rows.is_empty() { "absent" } else { "set" }),
        "history" => format!("all changes ({count}) of the key {name}{of} from block {first} on"),
        "entries" => format!("all entries ({count}) of the topic {name} from entry {first} on"),
        "query" => format!("the answer{of} to {name}"),
        _ => format!("all {kind} ({count}){of} that begin with {name}"),
    };
    text.extend(from.iter().map(|from| format!(", but only from {} on", quoted(from))));
    text.extend(rest.iter().map(|rest| format!(", but only before {}", quoted(rest))));
    text += &format!("  at block {height}  {}", time(stated.time.0));
    text.extend(
        until.iter().map(|until| format!("\n  until    {}, the time of the next block", time(until.0))),
    );
    text.extend(rows.iter().map(|row| format!("\n  row      {}", row_text(row))));
    text
}

fn row_text(row: &StatedRow) -> String {
    let parts = [
        row.height.map(|height| row.index.map_or(height.to_string(), |index| revision(height, index))),
        row.time.map(|at| time(at.0)),
        row.event.map(str::to_owned),
        row.event.is_none().then(|| quoted(&row.name)),
        row.value.as_deref().map(|value| format!("= {}", quoted(value))),
        row.expires.map(|at| format!("until {}", time(at.0))),
        row.sender.map(|sender| format!("by {}", public_key_to_text(&sender))),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(" ")
}
