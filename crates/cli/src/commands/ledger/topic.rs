//! `quorate topic`: appends to, reads and watches replicated logs.

mod documents;
mod read;
mod watch;

use crate::archive::with_old_entries;
use crate::checks::{has_keys, named};
use crate::commands::ledger::bulk::{self, Lines};
use crate::commands::ledger::history::{self, History, Range};
use crate::commands::ledger::sealing::{Open, Seal, WatchOpen};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::outcome::{Fence, Write, line};
use crate::pages::{Listing, Pages, Part, Prefix, or_local};
use crate::schema::{Schema, Written};
use crate::watch::{EventId, Source, Watch};
use clap::Subcommand;
use clap::builder::PossibleValue;
use documents::{ListedTopic, TOPIC_APPEND, TOPIC_LIST, TOPIC_READ, TOPIC_WATCH};
use quorate_api::json::Bytes;
use quorate_client::sealed::Name;
use quorate_client::{ErrorCode, Guarantee, Operation, OperationOutput, TopicLeaf};
use read::Read;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Topic {
    /// Append an entry and print its index, or append the lines of a file
    Append {
        /// Name of the topic
        topic: OsString,
        /// The entry
        #[arg(required_unless_present_any = ["file", "lines"], allow_hyphen_values = true)]
        entry: Option<OsString>,
        /// File that holds the entry, byte for byte; - for stdin
        #[arg(long, conflicts_with = "entry")]
        file: Option<PathBuf>,
        #[command(flatten)]
        lines: Lines,
        #[command(flatten)]
        seal: Seal,
        #[command(flatten)]
        fence: Fence,
        #[command(flatten)]
        write: Write,
    },
    /// List entries in order
    ///
    /// The list is the topic as of one block. By default, it is proven, and includes everything that was
    /// committed before.
    Read {
        /// Name of the topic
        topic: OsString,
        /// Start at the entry with this index
        #[arg(long = "from-index", visible_alias = "from", value_name = "INDEX", default_value_t = 0)]
        from: u64,
        /// What the answer guarantees
        ///
        /// `current`: members' signatures prove the entries with their authors, and that none is missing. The list
        /// includes everything that was committed before the read began. A quorum of replicas must answer.
        ///
        /// `proven`: one replica is enough, but there may be newer blocks. If no receipt proves an author, the
        /// entry says so.
        ///
        /// `local`: the entries are one replica's word, and may be old or false.
        #[arg(long, default_value = "current", value_parser = [
            PossibleValue::new("current").alias("agreed"), PossibleValue::new("proven"), PossibleValue::new("local")])]
        consistency: String,
        /// List only the entries after an earlier proven list, which has printed this leaf. A proof
        /// without receipts then needs no older entries
        #[arg(long, value_name = "LEAF", value_parser = read::leaf_from_text)]
        since: Option<TopicLeaf>,
        /// Do not insist on proofs of the entries' authors, blocks and transactions. That makes a `proven`
        /// read much quicker if each entry has a transaction of its own
        #[arg(long)]
        no_authors: bool,
        /// List at most this many entries; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
        #[command(flatten)]
        open: Open,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// Print entries as they are committed
    ///
    /// The watch never skips an entry, and needs only the right to read the topic.
    Watch {
        /// Name of the topic
        #[arg(required_unless_present = "command")]
        topic: Option<OsString>,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        open: WatchOpen,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// List topics
    ///
    /// The list is the state after one block. By default, f + 1 members sign it, and it includes everything
    /// that was committed before.
    List {
        #[command(flatten)]
        prefix: Prefix,
        #[command(flatten)]
        part: Part,
    },
    /// List who appended the entries, newest first, as `quorate history --topic` does
    History {
        /// Name of the topic
        topic: OsString,
        #[command(flatten)]
        range: Range,
    },
}

pub(crate) async fn run(context: &Context, command: Topic) -> Result {
    match command {
        Topic::Append { topic, entry, file, lines, seal, fence, write: how } => {
            let topic = topic.into_vec();
            named("topic", &topic)?;
            if lines.lines {
                let file = entry.map(PathBuf::from).or(file).unwrap_or_else(|| "-".into());
                return bulk::append(context, topic, &file, &lines, &seal, how.valid_for).await;
            }
            let entry = (Name::topic(&topic[..]), seal.value(entry, file.as_deref())?);
            let append = |entry| fence.before([Operation::Append { topic, entry }]);
            let committed = seal.write(context, &how, entry, append).await?;
            let index = committed.done.outputs().into_iter().find_map(|output| match output {
                OperationOutput::Appended { index } => Some(index),
                _ => None,
            });
            context.output.data(&TOPIC_APPEND.of(&Written::of(&committed.done)), || {
                format!("{}  entry {}", line(&committed), index.unwrap_or_default())
            });
            Ok(())
        }
        Topic::Read { topic, from, consistency, since, no_authors, limit, open, raw } => {
            if since.is_some() && consistency == "local" {
                return Err(Failure::input("--since needs a proven list", "a local list has no leaf")
                    .fix("leave out --consistency local, or use --from-index"));
            }
            let since = since.unwrap_or(TopicLeaf::EMPTY);
            let client = context.client(None).await?;
            has_keys(&client).await?;
            let read = Read {
                context,
                opening: open.read(context, client.trust().ledger())?,
                client,
                topic: topic.into_vec(),
                since,
                from: from.max(since.length),
                limit,
                raw,
                authors: !(no_authors || raw && consistency == "proven"),
            };
            let done = match consistency.as_str() {
                "proven" => read.proven(Guarantee::Proven).await,
                "local" => read.local().await,
                _ => read.proven(Guarantee::Current).await.map_err(|failure| or_local(or_proven(failure))),
            };
            let Err(failure) = done else { return Ok(()) };
            Err(with_old_entries(&read.client, failure).await)
        }
        Topic::History { topic, range } => {
            history::run(
                context,
                History { name: None, topic: Some(topic), app: None, hex: false, down_to: None, range },
            )
            .await
        }
        Topic::List { prefix, part } => list(context, prefix.into_vec(), part).await,
        Topic::Watch { topic, mut watch, source, open, raw } => {
            watch::follow(context, &watch.name(topic, "topic")?.into_vec(), (&watch, &source), &open, raw)
                .await
        }
    }
}

/// Names the level at which one replica with the entries is enough.
fn or_proven(failure: Failure) -> Failure {
    if failure.code != ErrorCode::TooOld {
        return failure;
    }
    failure.fix("or take one replica's proof, which may be old or lack the authors: --consistency proven")
}

async fn list(context: &Context, prefix: Vec<u8>, part: Part) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let (mut pages, head) = Pages::begin(context, client.topics(prefix), part, |(name, _)| name).await?;
    let document = |(name, leaf): &(Vec<u8>, TopicLeaf)| ListedTopic {
        topic: Bytes::of(name),
        length: leaf.length,
        running_hash: hex::encode(leaf.running_hash.0),
    };
    let mut list = Listing::new(context.output, &TOPIC_LIST, &head, &["TOPIC", "ENTRIES"]);
    while let Some(topics) = pages.next().await? {
        list.page(&topics, document, |(name, leaf)| vec![context.output.cell(name), leaf.length.to_string()]);
    }
    pages.end(context, list);
    Ok(())
}

pub(super) const DOCUMENTS: &[Schema] =
    &[TOPIC_APPEND.schema(), TOPIC_LIST.schema(), TOPIC_READ.schema(), TOPIC_WATCH.schema_with::<EventId>()];
