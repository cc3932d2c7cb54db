//! `quorate history`: who wrote a key or a topic, and when.

mod document;

use crate::archive::{Predecessor, is_archive, or_way};
use crate::checks::{application, has_keys, has_past};
use crate::commands::ledger::app::key_from;
use crate::commands::ledger::receipt::{collect, save};
use crate::commands::ledger::tx::is_pruned;
use crate::context::Context;
use crate::escape::{quoted, shell_word};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::outcome::{look_up, with_progress};
use crate::output::{Format, List, Output, time};
use crate::safe_files;
use crate::schema::Schema;
use clap::Args;
use document::{HISTORY, WriteDocument, Writes};
use quorate_api::json::{Bytes, revision};
use quorate_client::{
    Client, ClientError, ErrorCode, KeyHistory, Outcome, PastWrite, StateKey, TopicHistory,
};
use quorate_types::operation;
use quorate_types::text_file::is_control;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::io::IsTerminal;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Args)]
pub(crate) struct History {
    /// Key
    #[arg(value_name = "KEY", required_unless_present = "topic", conflicts_with = "topic")]
    pub(crate) name: Option<OsString>,
    /// Show who appended the entries of this topic
    #[arg(long)]
    pub(crate) topic: Option<OsString>,
    /// KEY is a key of this contract or custom application
    #[arg(long, value_name = "NAME", conflicts_with = "topic")]
    pub(crate) app: Option<String>,
    /// KEY is written in hex, with two digits for each byte
    #[arg(long, requires = "app", conflicts_with = "topic")]
    pub(crate) hex: bool,
    /// Do not search blocks below this height
    #[arg(long, value_name = "HEIGHT", conflicts_with = "topic")]
    pub(crate) down_to: Option<u64>,
    #[command(flatten)]
    pub(crate) range: Range,
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Range {
    /// Largest number of writes to show; by default 20 on a terminal, and otherwise all
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// With `current`, the list begins with the newest write, and a quorum must answer. With `proven`, one
    /// replica suffices, but the list may lack the newest writes
    #[arg(long, value_parser = ["current", "proven"], default_value = "current")]
    pub(crate) consistency: String,
    /// Show only writes before this revision (such as 17.3) or block height. For a topic, give an
    /// entry index instead
    #[arg(long, value_name = "WRITE")]
    pub(crate) before: Option<Place>,
    /// Save the receipt of each write in this directory; `receipt verify` checks it
    #[arg(long, value_name = "DIR")]
    pub(crate) receipts: Option<PathBuf>,
    /// Let a quorum of members sign that these are all writes, and write that to this file; `receipt verify` checks it
    #[arg(long, value_name = "FILE", conflicts_with_all = ["limit", "before", "consistency"])]
    pub(crate) receipt: Option<PathBuf>,
}

/// A revision, a height or the index of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) number: u64,
    /// The position of the transaction in the block.
    pub(crate) index: Option<u32>,
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (number, index) = text.split_once('.').map_or((text, None), |(height, at)| (height, Some(at)));
        let refused = |_| format!("{text:?} is neither a number nor a revision such as 17.3");
        let index = index.map(str::parse).transpose().map_err(refused)?;
        Ok(Self { number: number.parse().map_err(refused)?, index })
    }
}

/// The timeout for fetching the receipt of a past write. The gateway needs this time to find the
/// certificate of an old block.
const RECEIPT_WAIT: Duration = Duration::from_secs(2);
/// Once the search for the writes of a key has taken this long, the command names a quicker way.
const NOTE_AFTER: Duration = Duration::from_secs(5);
/// If the search would go on for more blocks than this below the write that has created the key, the command
/// says how to end it there.
const MANY_BLOCKS: u64 = 100;
const TERMINAL_LIMIT: u32 = 20;
const COLUMNS: [&str; 6] = ["WRITE", "TIME", "HOW", "NAME", "KEY", "VALUE"];
/// The widths of the columns on a terminal. They are fixed, because each write is printed as soon as it
/// is found.
const WIDTHS: [usize; 6] = [10, 24, 13, 10, 62, 0];

impl History {
    fn app(&self) -> &str {
        self.app.as_deref().unwrap_or(operation::APP)
    }
}

enum Source {
    Key(KeyHistory),
    Topic(TopicHistory),
}

impl Source {
    async fn next(&mut self) -> Result<Option<PastWrite>, ClientError> {
        match self {
            Self::Key(history) => history.next().await,
            Self::Topic(history) => history.next().await,
        }
    }

    /// The point from which the history is complete: a block height for a key, or an entry index
    /// for a topic.
    fn complete_from(&self) -> u64 {
        match self {
            Self::Key(history) => history.complete_from(),
            Self::Topic(history) => history.complete_from(),
        }
    }

    fn stale_at(&self) -> Option<u64> {
        match self {
            Self::Key(history) => history.stale_at(),
            Self::Topic(history) => history.stale_at(),
        }
    }

    /// Returns the reason if the listing lacks older writes because no reachable gateway
    /// still has their blocks. Returns `None` if the listing is complete.
    fn gap(&self, down_to: Option<u64>) -> Option<String> {
        let first = self.complete_from();
        match self {
            Self::Key(_) if first <= down_to.unwrap_or(1) => None,
            Self::Key(_) => Some(format!(
                "the list is complete from block {first} on: the gateways keep no record of older writes"
            )),
            Self::Topic(_) if first == 0 => None,
            Self::Topic(_) => Some(format!(
                "the list is complete from entry {first} on: no reachable gateway still has the blocks \
                 with older entries"
            )),
        }
    }
}

pub(crate) async fn run(context: &Context, mut asked: History) -> Result {
    if let Some(name) = asked.name.take() {
        asked.name = Some(OsString::from_vec(key_from(name.into_vec(), asked.hex, "key")?));
    }
    let client = context.client(None).await?;
    match asked.app.clone() {
        None => has_keys(&client).await?,
        named => has_past(&application(&client, named).await?)?,
    }
    if let Some(path) = &asked.range.receipt {
        // The list ends where the file does.
        asked.range.before =
            Some(Place { number: save_statement(context, &client, &asked, path).await?, index: None });
    }
    let (subject, mut source) = source(&client, &asked)?;
    if let Some(directory) = &asked.range.receipts {
        std::fs::create_dir_all(directory).map_err(|error| Failure::io(directory, &error))?;
    }
    let (mut names, mut documents, mut last) = (KeyNames::default(), Vec::new(), None);
    let (mut is_over, mut has_named_creation) = (false, false);
    let mut patience = (asked.topic.is_none() && asked.app.is_none()).then_some(NOTE_AFTER);
    let is_export = matches!(context.output.format, Format::Csv | Format::Records);
    let mut export = is_export.then(|| List::new(context.output, Value::Null, "writes", &COLUMNS));
    let limit = asked.range.limit.or(std::io::stdout().is_terminal().then_some(TERMINAL_LIMIT));
    let (limit, mut count) = (limit.map_or(u64::MAX, u64::from), 0);
    while count < limit {
        let next = with_note(context, &mut patience, &subject, source.next()).await;
        let next = next.map_err(|error| stopped(error, last.as_ref(), &subject));
        let next = or_way(&client, next).await?;
        if count == 0 && asked.range.consistency == "current" {
            need_newest(&client, &source).await?;
        }
        let Some(write) = next else {
            is_over = true;
            break;
        };
        names.add(&client, [write.sender]).await;
        let receipt = match &asked.range.receipts {
            Some(directory) => Some(save_receipt(context, &client, &write, directory).await?),
            None => None,
        };
        let document = WriteDocument::of(&write, names.sender(&write.sender), receipt);
        let row = |write: &PastWrite| cells(context.output, write, &names);
        if let Some(list) = &mut export {
            list.page(std::slice::from_ref(&write), |_| json!(document), |write| row(write).into());
        } else if !context.output.is_json() {
            let is_aligned = context.output.format == Format::Table && std::io::stdout().is_terminal();
            if last.is_none() {
                context.output.event(&Value::Null, || line(COLUMNS.map(str::to_owned), is_aligned));
            }
            context.output.event(&Value::Null, || line(row(&write), is_aligned));
        }
        documents.extend(context.output.is_json().then_some(document));
        count += 1;
        let goes_far = count < limit && write.height.saturating_sub(asked.down_to.unwrap_or(1)) > MANY_BLOCKS;
        if write.created && goes_far && !has_named_creation {
            has_named_creation = true;
            context.output.note(format!(
                "write {} has created the key. The search goes on for an earlier key of this name; to end it \
                 here, add: --down-to {}",
                place(&write),
                write.height
            ));
        }
        last = Some(write);
    }
    let gap = source.gap(asked.down_to).filter(|_| is_over);
    let predecessor = if gap.is_some() { Predecessor::of(&client).await } else { None };
    // The search of a key begins at its last write, which may lie far below the opening.
    let opening = predecessor.map(Predecessor::opening).filter(|opening| {
        matches!(source, Source::Key(_)) && source.complete_from().saturating_sub(1) <= *opening
    });
    if count == 0 && gap.is_none() {
        let subject = quoted(&subject);
        context.output.note(format!("the ledger has no write of {subject} in the range that was searched"));
    }
    let next = last.as_ref().filter(|_| !is_over).map(place);
    if let Some(next) = &next {
        // Nobody has asked for the limit of a terminal, so --quiet does not hide it.
        let output = if asked.range.limit.is_some() { context.output } else { context.output.loud() };
        output.note(format!("to see earlier writes, if there are any, add: --before {next}"));
    }
    let lack = gap.map(|gap| {
        let why = opening.map_or(gap, |opening| {
            format!("the list is complete from the opening on, which is block {opening}: older writes are in another ledger")
        });
        let mut failure = Failure::new(ErrorCode::Pruned).what("the history may lack older writes").why(why);
        if opening.is_none() {
            failure = failure.fix("ask a replica that keeps all blocks: --endpoint URL");
        }
        if let Some(old) = predecessor {
            failure = failure.fix(old.way());
        }
        match source {
            Source::Key(_) => failure.fix(format!("or ask only for these: --down-to {}", source.complete_from())),
            Source::Topic(_) if count > 0 => failure.fix(format!("or ask only for these: --limit {count}")),
            Source::Topic(_) => failure,
        }
    });
    if let Some(list) = export {
        list.end(&Value::Null);
    } else if context.output.is_json() {
        let document = HISTORY.of(&Writes {
            key: asked.topic.is_none().then(|| Bytes::of(&subject)),
            topic: asked.topic.is_some().then(|| Bytes::of(&subject)),
            writes: documents,
            complete_from: source.complete_from(),
            next,
            current: source.stale_at().is_none(),
        });
        context.output.data(&document, String::new);
    }
    lack.map_or(Ok(()), Err)
}

/// Saves the whole history. Returns the block, or the index of the entry, that follows it.
async fn save_statement(context: &Context, client: &Client, asked: &History, path: &Path) -> Result<u64> {
    let name = asked.topic.clone().or(asked.name.clone()).unwrap_or_default().into_vec();
    let key =
        if asked.app() == operation::APP { StateKey::Kv(&name) } else { StateKey::Of(asked.app(), &name) };
    let statement = match asked.topic {
        Some(_) => with_progress(context, client.topic_statement(&name, 0)).await,
        None => {
            collect(context, "--down-to", client.history_statement(key, asked.down_to.unwrap_or(1))).await
        }
    };
    let statement = statement.map_err(|failure| match failure.code {
        ErrorCode::Pruned | ErrorCode::LimitExceeded if asked.topic.is_none() => {
            failure.fix("or save only the later writes: --down-to HEIGHT")
        }
        _ => failure,
    })?;
    save(&statement, path)?;
    let stated =
        statement.stated().map_err(|why| Failure::new(ErrorCode::AnswerInvalid).why(why.to_string()))?;
    Ok(if asked.topic.is_some() { stated.rows.len() as u64 } else { stated.height + 1 })
}

/// Fails if `source` may begin before the newest write. An archive has no quorum, but no later writes either.
async fn need_newest(client: &Client, source: &Source) -> Result {
    let Some(height) = source.stale_at() else { return Ok(()) };
    if is_archive(client).await {
        return Ok(());
    }
    Err(Failure::new(ErrorCode::TooOld)
        .what(format!("the history could lack writes after block {height}"))
        .why("no quorum of members has answered")
        .fix("see which replicas answer: quorate status; name more gateways with --endpoint")
        .fix("or accept a list that may be out of date: --consistency proven"))
}

/// Awaits `next`, and takes the time from `patience`. When that runs out, tells the user of quicker ways.
async fn with_note<T>(
    context: &Context,
    patience: &mut Option<Duration>,
    key: &[u8],
    next: impl Future<Output = T>,
) -> T {
    tokio::pin!(next);
    if let Some(left) = patience.take() {
        let start = Instant::now();
        if let Ok(found) = tokio::time::timeout(left, &mut next).await {
            *patience = Some(left.saturating_sub(start.elapsed()));
            return found;
        }
        context.output.note(format!(
            "searching older blocks; to search fewer of them: --down-to HEIGHT. If you keep an SQL copy, ask \
             its index:\n  quorate sql query {}\nA new copy first executes every block, which takes longer \
             than this search. quorate sql follow --from-checkpoint skips that, but lacks the older writes",
            sql_for(key)
        ));
    }
    next.await
}

/// The query for the history of `key`, as one word for a shell.
fn sql_for(key: &[u8]) -> String {
    let text = std::str::from_utf8(key).ok().filter(|text| !text.chars().any(is_control));
    let key = text.unwrap_or("KEY").replace('\'', "''");
    let query = format!(
        "select height, pos, value from history where app = 'kv' and key = '{key}' order by seq desc"
    );
    if key.contains(['"', '$', '`', '\\', '!']) {
        shell_word(query.as_bytes())
    } else {
        format!("\"{query}\"")
    }
}

/// Returns the name of the key or topic in `asked`, and a reader for its history.
fn source(client: &Client, asked: &History) -> Result<(Vec<u8>, Source)> {
    if let Some(topic) = &asked.topic {
        let topic = topic.clone().into_vec();
        let mut history = client.topic(&topic[..]).history();
        if let Some(before) = asked.range.before {
            if before.index.is_some() {
                return Err(Failure::input(
                    "--before names a revision",
                    "the entries of a topic have an index instead",
                )
                .fix("give the index of an entry, such as --before 17"));
            }
            history = history.before(before.number);
        }
        return Ok((topic, Source::Topic(history)));
    }
    let key = asked.name.clone().unwrap_or_default().into_vec();
    let mut history = client.app_history(asked.app(), &key[..]);
    if let Some(before) = asked.range.before {
        history = history.before(before.number, before.index);
    }
    if let Some(height) = asked.down_to {
        history = history.down_to(height);
    }
    Ok((key, Source::Key(history)))
}

/// Returns the `--before` value that selects the writes older than `write`.
fn place(write: &PastWrite) -> String {
    match (write.entry, write.index) {
        (Some(entry), _) => entry.to_string(),
        (None, Some(index)) => revision(write.height, index),
        (None, None) => write.height.to_string(),
    }
}

fn line(cells: [String; 6], is_aligned: bool) -> String {
    if !is_aligned {
        return cells.join("\t");
    }
    let padded: Vec<_> = cells.iter().zip(WIDTHS).map(|(cell, width)| format!("{cell:<width$}")).collect();
    padded.join("  ")
}

fn cells(output: Output, write: &PastWrite, names: &KeyNames) -> [String; 6] {
    let name = match names.get(&write.sender) {
        name if output.format == Format::Csv => name.unwrap_or_default().to_owned(),
        name => name.map_or_else(|| "-".to_owned(), crate::names::word),
    };
    let key = quorate_crypto::public_key_to_text(&write.sender);
    let value = write.value.as_deref().map(|value| output.cell(value)).unwrap_or_default();
    [place(write), time(write.time.0), write.kind.to_string(), name, key, value]
}

/// Saves the receipt for `write` in `directory`, and returns the path of the file.
async fn save_receipt(
    context: &Context,
    client: &Client,
    write: &PastWrite,
    directory: &Path,
) -> Result<String> {
    let missing = |outcome: Outcome| {
        Failure::new(if is_pruned(&outcome) { ErrorCode::Pruned } else { ErrorCode::NotFound })
            .what(format!("no gateway has the receipt of transaction {}", write.id))
            .why(outcome.to_string())
            .fix("ask a replica that keeps all blocks: --endpoint URL")
    };
    let done = match look_up(context, client, write.id, RECEIPT_WAIT).await? {
        Outcome::Committed(done) => done,
        other => return Err(missing(other)),
    };
    let path = directory.join(format!("{}.json", revision(done.verified.height.get(), done.verified.index)));
    safe_files::write(&path, done.receipt.to_json()).map_err(|error| Failure::io(&path, &error))?;
    Ok(path.display().to_string())
}

/// Builds the error for a history listing that stopped early. The error tells the user how to
/// continue from `last`, the last write shown.
fn stopped(error: ClientError, last: Option<&PastWrite>, subject: &[u8]) -> Failure {
    let failure = Failure::from(error);
    match last {
        Some(last) => {
            let option = if last.entry.is_some() { "--topic " } else { "" };
            let subject = shell_word(subject);
            failure.fix(format!("then continue: quorate history {option}{subject} --before {}", place(last)))
        }
        None => failure,
    }
}

pub(super) const DOCUMENTS: &[Schema] = &[HISTORY.schema()];

#[cfg(test)]
mod tests {
    use super::{COLUMNS, Place, line, sql_for};

    #[test]
    fn a_shell_and_then_sql_read_the_key_of_the_suggested_query() {
        for (key, literal) in
            [("order/17", "'order/17'"), ("it's $HOME \"`id`\"", "'it''s $HOME \"`id`\"'"), ("a\0", "'KEY'")]
        {
            let script = format!("printf %s {}", sql_for(key.as_bytes()));
            let read = std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout;
            assert!(read.ends_with(format!("key = {literal} order by seq desc").as_bytes()), "{script}");
        }
    }

    #[test]
    fn columns_are_aligned_for_a_terminal_and_separated_by_tabs_otherwise() {
        let row = ["17.3", "2026-12-26T11:41:21.001Z", "put-if-absent", "shop", &"k".repeat(62), "VALUE"];
        let [head, row] = [COLUMNS, row].map(|cells| line(cells.map(str::to_owned), true));
        assert!(head.find("VALUE") == row.find("VALUE") && !row.contains('\t'), "{head}\n{row}");
        assert_eq!(line(COLUMNS.map(str::to_owned), false), COLUMNS.join("\t"));
    }

    #[test]
    fn a_place_is_a_revision_or_a_number() {
        assert_eq!("17.3".parse(), Ok(Place { number: 17, index: Some(3) }));
        assert_eq!("17".parse(), Ok(Place { number: 17, index: None }));
        for wrong in ["", "17.", ".3", "17.3.1", "-1", "x", "99999999999999999999"] {
            assert!(wrong.parse::<Place>().is_err(), "{wrong:?}");
        }
    }
}
