//! `quorate kv import` and `quorate topic append --lines`: write a stream of records, many in each
//! transaction.

mod cells;
mod documents;
mod entry;
mod feed;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod input;
mod json;
mod layout;
mod numbers;
mod objects;
mod outlet;
mod reader;
mod record;
mod repeats;
mod report;
mod rows;
mod sealer;
mod spool;
#[cfg(test)]
mod tests;
mod twice;

use crate::checks::has_keys;
use crate::commands::ledger::sealing::Seal;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::options::duration;
use crate::output::Output;
use crate::table::Source;
use clap::{Args, value_parser};
pub(super) use documents::DOCUMENTS;
use input::{Content, Reading};
use quorate_types::rules;
use quorate_types::time::millis;
use reader::{Job, Order};
use report::Report;
pub(super) use report::failure_of;
use sealer::Sealer;
use std::path::{Path, PathBuf};
use std::time::Duration;
use twice::Kept;

/// A file of this size is sorted before it is imported. A smaller one fills only a block or two.
const SORTED_FROM_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, Args)]
#[command(mut_arg("detached", |arg| arg.hide(true)))]
pub(crate) struct Import {
    /// File with the keys and values; - for stdin
    file: PathBuf,
    /// Remove each key after TIME, unless the input says when it expires
    #[arg(long, value_name = "TIME", value_parser = duration)]
    ttl: Option<Duration>,
    /// How long each transaction stays valid, measured by the ledger's clock
    #[arg(long, value_parser = duration, default_value = "60s", value_name = "TIME")]
    valid_for: Duration,
    /// Check the input up to its first fault, and write nothing. Needs no running ledger, except with --for
    #[arg(long)]
    dry_run: bool,
    /// Write the keys in the order of the file, and need no temporary copy
    ///
    /// By default, the command first sorts a file of 1 MiB or more into 256 parts, in a temporary
    /// file. The replicas then have about half the work.
    #[arg(long)]
    keep_order: bool,
    /// Skip the keys of the parts before part N, to go on with an import that has stopped early
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=spool::PARTS))]
    #[arg(conflicts_with_all = ["keep_order", "dry_run"])]
    from_part: Option<u64>,
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    seal: Seal,
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Lines {
    /// Append each line of a file as an entry. ENTRY then names the file; without it, or with -, the
    /// lines come from stdin
    ///
    /// The entries keep the order of the lines, and lose their line endings. A line from a slow pipe
    /// is sent at once. If the command stops early, it says which lines are written, and how to go
    /// on without repeating or skipping one.
    #[arg(long, conflicts_with_all = ["fence", "receipt"])]
    pub(super) lines: bool,
    /// With --lines, skip the lines before line N; the first line is 1
    #[arg(long, value_name = "N", requires = "lines", value_parser = value_parser!(u64).range(1..))]
    #[arg(conflicts_with_all = ["fence", "receipt"])]
    from_line: Option<u64>,
    /// With --lines, check the input and write nothing
    // clap would waive the requirement beside an option that conflicts with --lines.
    #[arg(long, requires = "lines", conflicts_with_all = ["fence", "receipt"])]
    dry_run: bool,
    /// With --lines, append the lines even if they look like parts of one document
    #[arg(long, requires = "lines", conflicts_with_all = ["fence", "receipt"])]
    verbatim: bool,
}

pub(super) async fn import(context: &Context, asked: Import) -> Result {
    if asked.ttl.is_some_and(|ttl| !rules::newest().expire_ms.contains(&millis(ttl))) {
        let allowed = "a key can last from 1 ms to ten years";
        return Err(Failure::input("--ttl is out of range", allowed).fix("give another time"));
    }
    let sealer = Sealer::of(context, &asked.seal, asked.valid_for).await?;
    let source = match asked.reading.records && !asked.dry_run {
        true => checked(context, &asked, sealer.clone()).await?,
        false => Source::open(&asked.file)?,
    };
    let is_large = source.size.is_some_and(|size| size >= SORTED_FROM_BYTES);
    let order = match asked.from_part {
        None if asked.keep_order || asked.dry_run || !is_large => Order::OfInput,
        from => Order::Parts { from: from.unwrap_or(1) },
    };
    let job = Job { source, content: Content::Keys(asked.reading), ttl: asked.ttl, order, sealer };
    run(context, job, (!asked.dry_run).then_some(asked.valid_for)).await
}

/// Opens the input of an import that must write nothing if any of its records is bad.
async fn checked(context: &Context, asked: &Import, sealer: Option<Sealer>) -> Result<Source> {
    let ((input, source), content) = (Kept::open(&asked.file)?, Content::Keys(asked.reading.clone()));
    let job = Job { source, content, ttl: asked.ttl, order: Order::OfInput, sealer };
    let [mut trial, mut report] = [true, false].map(|is_dry| Report::new(&job.source, &job.content, is_dry));
    // The import itself gives the same notes.
    let quiet = Context { output: Output { quiet: true, ..context.output }, ..context.clone() };
    feed::check(&quiet, job, &mut trial).await;
    if !trial.is_read {
        report.stop_as(trial);
        report.finish(context, None).await?;
    }
    input.source()
}

pub(super) async fn append(
    context: &Context,
    topic: Vec<u8>,
    file: &Path,
    asked: &Lines,
    seal: &Seal,
    valid_for: Duration,
) -> Result {
    let (what, size, most) = ("the topic's name", topic.len(), rules::newest().max_topic_bytes);
    if size > most {
        return Err(quorate_client::ClientError::TooLarge { what, size, most }.into());
    }
    let content = Content::Lines { topic, from: asked.from_line.unwrap_or(1), is_verbatim: asked.verbatim };
    let sealer = Sealer::of(context, seal, valid_for).await?;
    let job = Job { source: Source::open(file)?, content, ttl: None, order: Order::OfInput, sealer };
    run(context, job, (!asked.dry_run).then_some(valid_for)).await
}

/// Writes the records of `job`. Without `valid_for`, only checks them.
async fn run(context: &Context, job: Job, valid_for: Option<Duration>) -> Result {
    let mut report = Report::new(&job.source, &job.content, valid_for.is_none());
    let Some(valid_for) = valid_for else {
        feed::check(context, job, &mut report).await;
        return report.finish(context, None).await;
    };
    let client = match &job.sealer {
        Some(sealer) => sealer.client.clone(),
        None => context.client(Some(valid_for)).await?,
    };
    has_keys(&client).await?;
    feed::write(context, &client, job, &mut report).await?;
    report.finish(context, Some(&client)).await
}
