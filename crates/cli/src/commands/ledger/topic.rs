//! `quorate topic`: appends to, reads and watches replicated logs.

use crate::checks::{has_keys, named};
use crate::context::Context;
use crate::escape::{quoted, shell_word, shown};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::outcome::{Write, document, line, write};
use crate::output::{List, bytes};
use crate::pages::{Pages, end};
use crate::schema::{Document, LIST, SENDER, WRITTEN};
use crate::values;
use crate::watch::{Watch, blocks};
use clap::Subcommand;
use quorate_client::v1::read_local_request::{Query, TopicList, TopicPage, TopicRead};
use quorate_client::{
    Appended, Client, ClientError, ErrorCode, LocalRead, Operation, OperationOutput, Operations, PublicKey,
    VerifiedBlock, v1,
};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Topic {
    /// Append an entry, and print its index
    Append {
        /// Name of the topic
        topic: OsString,
        /// The entry
        #[arg(required_unless_present = "file", allow_hyphen_values = true)]
        entry: Option<OsString>,
        /// File that holds the entry, byte for byte; - for stdin
        #[arg(long, conflicts_with = "entry")]
        file: Option<PathBuf>,
        #[command(flatten)]
        write: Write,
    },
    /// List entries in order, as one replica reports them, without a proof
    Read {
        /// Name of the topic
        topic: OsString,
        /// Start at the entry with this index
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// List at most this many entries; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// Print entries as they are committed
    ///
    /// The command verifies a proof for each entry, and never skips an entry.
    Watch {
        /// Name of the topic
        topic: OsString,
        #[command(flatten)]
        watch: Watch,
        /// Write only the entries, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// List topics, as one replica reports them, without a proof
    List {
        /// List only topics with this prefix
        #[arg(default_value = "")]
        prefix: OsString,
        /// List only topics that come after this one, in byte order
        #[arg(long, value_name = "TOPIC")]
        after: Option<OsString>,
        /// List at most this many topics; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
    },
}

/// Older node versions return at most this many topics.
const FIRST_TOPICS: u32 = 1_000;

pub(crate) async fn run(context: &Context, command: Topic) -> Result {
    match command {
        Topic::Append { topic, entry, file, write: how } => {
            let topic = topic.into_vec();
            named("topic", &topic)?;
            let entry = values::given(entry, file.as_deref())?;
            let operation = Operation::Append { topic, entry };
            let committed = write(context, &how, Operations(vec![operation])).await?;
            let index = committed.done.outputs().into_iter().find_map(|output| match output {
                OperationOutput::Appended { index } => Some(index),
                _ => None,
            });
            context.output.data(&document("quorate.topic.append.v1", &committed.done), || {
                format!("{}  entry {}", line(&committed), index.unwrap_or_default())
            });
            Ok(())
        }
        Topic::Read { topic, from, limit, raw } => read(context, topic.into_vec(), from, limit, raw).await,
        Topic::List { prefix, after, limit } => {
            list(context, prefix.into_vec(), after.map(OsString::into_vec), limit).await
        }
        Topic::Watch { topic, watch, raw } => follow(context, &topic.into_vec(), watch, raw).await,
    }
}

async fn follow(context: &Context, topic: &[u8], watch: Watch, raw: bool) -> Result {
    named("topic", topic)?;
    let of_topic = |block: &VerifiedBlock| -> Vec<Appended> {
        block.appended().into_iter().filter(|appended| appended.topic == topic).collect()
    };
    let client = context.client(None).await?;
    has_keys(&client)?;
    blocks(context, &client, watch, of_topic, |block, entry, names| {
        let mut document = json!({
            "schema": "quorate.topic.watch.v1", "topic": bytes(topic), "index": entry.place,
            "entry": bytes(&entry.entry), "txid": entry.id.to_string(), "height": block.header.height.get(),
        });
        let sender = block.transactions.iter().find(|(id, ..)| *id == entry.id);
        let sender = sender.map(|(_, signed, _)| signed.transaction.sender);
        if let Some(sender) = &sender {
            names.add_sender(&mut document, sender);
        }
        if raw {
            context.output.bytes_of(&document, &entry.entry);
        } else {
            let by = names.end_of_line(context.output, sender.as_ref());
            context.output.event(&document, || format!("{}\t{}{by}", entry.place, shown(&entry.entry)));
        }
    })
    .await
}

/// Builds the error for a failed read of `topic`. A `NotFound` error means that the replicas have
/// pruned some of the entries, and is reported as `Pruned`.
fn incomplete(topic: &[u8], error: ClientError) -> Failure {
    match error {
        ClientError::NotFound(why) => Failure::new(ErrorCode::Pruned)
            .what(format!("no replica that was asked has all entries of {}", shown(topic)))
            .why(why)
            .fix("begin at a later entry: --from INDEX; or ask a replica that keeps all blocks"),
        other => other.into(),
    }
}

async fn read(context: &Context, topic: Vec<u8>, from: u64, limit: Option<u32>, raw: bool) -> Result {
    let client = context.client(None).await?;
    has_keys(&client)?;
    let page = |last: Option<&v1::TopicEntry>, limit| {
        let from = last.map_or(from, |last| last.index + 1);
        Query::TopicRead(TopicRead { topic: topic.clone(), from, limit })
    };
    // If a gateway has pruned the blocks that hold the entries, `read_local` tries another gateway.
    let ask = async |query| client.read_local(query).await.map_err(|error| incomplete(&topic, error));
    let mut pages = Pages::begin(limit, page, ask, |answer| &mut answer.topic_entries).await?;
    note(context, &pages.endpoint, pages.height);
    let head = json!({
        "schema": "quorate.topic.read.v1", "topic": bytes(&topic), "height": pages.height,
        "consistency": "local",
    });
    let mut names = context.output.shows_names().then(KeyNames::default);
    let columns = &["INDEX", "BLOCK", "ENTRY", "BY"][..if names.is_some() { 4 } else { 3 }];
    let mut list = (!raw).then(|| List::new(context.output, head, "entries", columns));
    while let Some(entries) = pages.next().await? {
        let Some(list) = &mut list else {
            entries.iter().for_each(|entry| context.output.bytes_of(&Value::Null, &entry.entry));
            continue;
        };
        if let Some(names) = &mut names {
            names.add(&client, entries.iter().filter_map(sender)).await;
        }
        let names = names.as_ref();
        list.page(&entries, |entry| entry_document(entry, names), |entry| entry_row(entry, names));
    }
    let next = pages.last.as_ref().map_or(from, |last| last.index + 1);
    end(context, list, "--from", pages.more.then(|| (json!(next), next.to_string())));
    if pages.last.is_none() && !pages.more {
        context.output.note(format!("the topic {} has no entries from index {from} on", quoted(&topic)));
    }
    Ok(())
}

/// The author of an entry. `None` if the node runs an older version of Quorate, which does not
/// report authors.
fn sender(entry: &v1::TopicEntry) -> Option<PublicKey> {
    entry.sender[..].try_into().ok().map(PublicKey)
}

fn entry_document(entry: &v1::TopicEntry, names: Option<&KeyNames>) -> Value {
    let mut document = json!({
        "index": entry.index, "entry": bytes(&entry.entry), "txid": hex::encode(&entry.txid),
        "height": entry.height,
    });
    if let Some((names, sender)) = names.zip(sender(entry)) {
        names.add_sender(&mut document, &sender);
    }
    document
}

fn entry_row(entry: &v1::TopicEntry, names: Option<&KeyNames>) -> Vec<String> {
    let mut row = vec![entry.index.to_string(), entry.height.to_string(), shown(&entry.entry)];
    row.extend(names.zip(sender(entry)).map(|(names, sender)| names.author(&sender)));
    row
}

/// Reads a page of topics from a node that runs an older release. That node can list only the first
/// `FIRST_TOPICS` topics.
async fn first_topics(client: &Client, asked: TopicPage) -> Result<LocalRead> {
    let TopicPage { prefix, after, .. } = asked;
    let list = TopicList { prefix, limit: FIRST_TOPICS };
    let mut read = client.read_local(Query::TopicList(list)).await?;
    let topics = &mut read.answer.topics;
    let is_full = topics.len() >= FIRST_TOPICS as usize;
    topics.retain(|topic| after.is_empty() || topic.topic > after);
    if is_full && topics.is_empty() {
        let why = format!("{}: its version lists only the first {FIRST_TOPICS} topics", read.endpoint);
        return Err(ClientError::Unreachable(why).into());
    }
    Ok(read)
}

async fn list(context: &Context, prefix: Vec<u8>, after: Option<Vec<u8>>, limit: Option<u32>) -> Result {
    let client = context.client(None).await?;
    has_keys(&client)?;
    // To a node, an empty `after` means the start of the list.
    let skips_empty = after.as_ref().is_some_and(Vec::is_empty);
    let after = after.unwrap_or_default();
    let page = |last: Option<&v1::TopicInfo>, limit| {
        let after = last.map_or_else(|| after.clone(), |last| last.topic.clone());
        Query::TopicPage(TopicPage { prefix: prefix.clone(), after, limit })
    };
    let ask = async |query: Query| {
        let mut read = match (client.read_local(query.clone()).await, query) {
            (Err(ClientError::Unreachable(_)), Query::TopicPage(asked)) => {
                first_topics(&client, asked).await?
            }
            (read, _) => read?,
        };
        read.answer.topics.retain(|topic| !(skips_empty && topic.topic.is_empty()));
        Ok(read)
    };
    let mut pages = Pages::begin(limit, page, ask, |answer| &mut answer.topics).await?;
    note(context, &pages.endpoint, pages.height);
    let document = |topic: &v1::TopicInfo| {
        json!({
            "topic": bytes(&topic.topic), "length": topic.length, "running_hash": hex::encode(&topic.hash),
        })
    };
    let head = json!({ "schema": "quorate.topic.list.v1", "height": pages.height, "consistency": "local" });
    let mut list = List::new(context.output, head, "topics", &["TOPIC", "ENTRIES"]);
    while let Some(topics) = pages.next().await? {
        list.page(&topics, document, |topic| vec![shown(&topic.topic), topic.length.to_string()]);
    }
    let next = pages.last.filter(|_| pages.more).map(|last| (bytes(&last.topic), shell_word(&last.topic)));
    end(context, Some(list), "--after", next);
    Ok(())
}

fn note(context: &Context, endpoint: &str, height: u64) {
    context.output.note(format!(
        "local: state of {endpoint} at block {height}; not proven, and perhaps not current. An entry is \
         proven by the receipt of its transaction"
    ));
}

pub(super) const DOCUMENTS: &[Document] = &[
    ("topic.append", WRITTEN, &[]),
    ("topic.list", LIST, &[("topics", "objects")]),
    (
        "topic.watch",
        &[
            ("topic", "bytes"),
            ("index", "integer"),
            ("entry", "bytes"),
            ("txid", "hash"),
            ("height", "integer"),
        ],
        SENDER,
    ),
    ("topic.read", LIST, &[("topic", "bytes"), ("entries", "objects")]),
];
