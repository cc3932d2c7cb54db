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
use crate::pages::{Consistency, Lister, Listing, Pages, Prefix, next_after};
use crate::schema::{Schema, Written};
use crate::watch::{EventId, Watch};
use clap::Subcommand;
use documents::{ListedTopic, TOPIC_APPEND, TOPIC_LIST, TOPIC_READ, TOPIC_WATCH};
use quorate_api::json::Bytes;
use quorate_client::sealed::Name;
use quorate_client::v1::question::What;
use quorate_client::v1::read_local_request::TopicPage;
use quorate_client::{Guarantee, Operation, OperationOutput, TopicLeaf, v1};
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
    /// The list is the topic as of one block. By default, one replica reports it without a proof.
    Read {
        /// Name of the topic
        topic: OsString,
        /// Start at the entry with this index
        #[arg(long = "from-index", visible_alias = "from", value_name = "INDEX", default_value_t = 0)]
        from: u64,
        /// What the answer guarantees
        ///
        /// `local`: the entries come from a single replica and have no proof.
        ///
        /// `proven`: blocks that a quorum signed prove the entries, their authors, and that none is
        /// missing. There may be newer blocks. If an author cannot be proven, the entry says so.
        ///
        /// `current`: like `proven`, and includes everything that was committed before the read
        /// began. A quorum of replicas must answer.
        #[arg(long, value_parser = ["local", "proven", "current"], default_value = "local")]
        consistency: String,
        /// List only the entries after an earlier proven list, which has printed this leaf. A proof
        /// without receipts then needs no older entries
        #[arg(long, value_name = "LEAF", value_parser = read::leaf_from_text)]
        since: Option<TopicLeaf>,
        /// Do not insist on proofs of the entries' authors, blocks and transactions. This is much
        /// quicker for a whole topic in which each entry has a transaction of its own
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
    /// The command verifies a proof for each entry, and never skips an entry.
    Watch {
        /// Name of the topic
        #[arg(required_unless_present = "command")]
        topic: Option<OsString>,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        open: WatchOpen,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// List topics
    ///
    /// By default, one replica reports them without a proof. The list is the state after one block. If the replica cannot hold that state until the list
    /// ends, the command warns, and the JSON field `snapshot` is false.
    List {
        #[command(flatten)]
        prefix: Prefix,
        /// List only topics that come after this one, in byte order
        #[arg(long, value_name = "TOPIC")]
        after: Option<OsString>,
        /// List at most this many topics; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
        #[command(flatten)]
        consistency: Consistency,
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
                    .fix("add --consistency current, or use --from-index"));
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
                authors: !(raw || no_authors),
            };
            let done = match consistency.as_str() {
                "proven" => read.proven(Guarantee::Proven).await,
                "current" => read.proven(Guarantee::Current).await,
                _ => read.local().await,
            };
            let Err(failure) = done else { return Ok(()) };
            Err(with_old_entries(&read.client, failure).await)
        }
        Topic::History { topic, range } => {
            history::run(context, History { name: None, topic: Some(topic), down_to: None, range }).await
        }
        Topic::List { prefix, after, limit, consistency } => {
            list(context, prefix.into_vec(), after.map(OsString::into_vec), limit, &consistency).await
        }
        Topic::Watch { topic, mut watch, open, raw } => {
            watch::follow(context, &watch.name(topic, "topic")?.into_vec(), &watch, &open, raw).await
        }
    }
}

async fn list(
    context: &Context,
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    limit: Option<u32>,
    consistency: &Consistency,
) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    // To a node, an empty `after` means the start of the list.
    let skips_empty = after.as_ref().is_some_and(Vec::is_empty);
    let after = after.unwrap_or_default();
    let page = |last: Option<&v1::TopicInfo>, limit| {
        let after = last.map_or_else(|| after.clone(), |last| last.topic.clone());
        TopicPage { prefix: prefix.clone(), after, limit }
    };
    let ask = async |lister: &mut Lister, asked: TopicPage| {
        let mut read = lister.page(What::Topics(asked)).await?;
        read.answer.topics.retain(|topic| !(skips_empty && topic.topic.is_empty()));
        Ok(read)
    };
    let lister = Lister::new(&client, consistency.is_agreed()).await?;
    let mut pages = Pages::begin(lister, limit, page, ask, |answer| &mut answer.topics).await?;
    let head = pages.pager.source(context, &pages.endpoint);
    let document = |topic: &v1::TopicInfo| ListedTopic {
        topic: Bytes::of(&topic.topic),
        length: topic.length,
        running_hash: hex::encode(&topic.hash),
    };
    let mut list = Listing::new(context.output, &TOPIC_LIST, &head, &["TOPIC", "ENTRIES"]);
    while let Some(topics) = pages.next().await? {
        list.page(&topics, document, |topic| {
            vec![context.output.cell(&topic.topic), topic.length.to_string()]
        });
    }
    let next = pages.last.filter(|_| pages.more).map(|last| next_after(&last.topic));
    list.end(&pages.pager.tail(context, next));
    Ok(())
}

pub(super) const DOCUMENTS: &[Schema] =
    &[TOPIC_APPEND.schema(), TOPIC_LIST.schema(), TOPIC_READ.schema(), TOPIC_WATCH.schema_with::<EventId>()];
