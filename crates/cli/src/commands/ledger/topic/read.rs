//! `quorate topic read`: lists the entries of a topic, with or without a proof.

use super::documents::{ReadEntry, ReadHead, TOPIC_READ};
use crate::commands::ledger::sealing::{Item, Opening, does_not_open};
use crate::context::Context;
use crate::escape::{quoted, shown};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::output::{Format, Output};
use crate::pages::{Listing, Next, Source, Tail, local, note_rest};
use crate::schema::Unproven;
use quorate_api::json::Bytes;
use quorate_client::sealed::{Authors, Name, SealError, Written};
use quorate_client::v1::read_local_request::{Query, TopicRead};
use quorate_client::{Client, ClientError, ErrorCode, Guarantee, LocalRead, PublicKey, TopicLeaf, v1};
use serde_json::Value;
use std::time::{Duration, Instant};

const RETRY_DELAY: Duration = Duration::from_millis(50);
static COLUMNS: [&str; 4] = ["INDEX", "BLOCK", "ENTRY", "BY"];
static OPENED_COLUMNS: [&str; 5] = ["INDEX", "BLOCK", "ENTRY", "SEAL", "BY"];
/// The fields of an entry that only its receipt or block can prove.
const AUTHOR_FIELDS: Unproven = &["txid", "height", "sender", "sender_name"];

/// What the user has asked for.
pub(super) struct Read<'c> {
    pub(super) context: &'c Context,
    pub(super) client: Client,
    pub(super) opening: Opening,
    pub(super) topic: Vec<u8>,
    pub(super) since: TopicLeaf,
    pub(super) from: u64,
    pub(super) limit: Option<u32>,
    pub(super) raw: bool,
    /// Whether a proven read must prove the authors too.
    pub(super) authors: bool,
}

/// What the command has printed so far.
struct Printed {
    /// `None` if the output is raw.
    list: Option<Listing<'static, ReadEntry, Tail>>,
    names: Option<KeyNames>,
    sealers: Authors,
    /// Whether the entries are proven.
    is_proven: bool,
    /// The entries that raw output has left out, although they are not just for other readers.
    faults: Vec<(u64, SealError)>,
    /// The index after the last entry.
    next: u64,
}

impl Read<'_> {
    pub(super) async fn local(&self) -> Result {
        let wanted = self.from.saturating_add(self.limit.map_or(u64::MAX, u64::from));
        let LocalRead { endpoint, answer } = self.local_page(self.from, wanted, 0).await?;
        // Entries never change, so later states have the same ones below this length.
        let length = answer.topics.first().map_or(0, |topic| topic.length);
        let (end, mut entries) = (wanted.min(length), answer.topic_entries);
        // One gateway must not choose the state that shows whether an author is revoked.
        let height = if self.opening.0.is_some() { self.client.current_height().await? } else { 0 };
        let mut printed = self.begin(local(self.context, &endpoint, answer.height), (height, false), None);
        loop {
            entries.retain(|entry| entry.index < end);
            self.print(&mut printed, &entries, false).await?;
            if printed.next >= end {
                return self.end(printed, end < length);
            }
            entries = self.local_page(printed.next, end, length).await?.answer.topic_entries;
        }
    }

    /// Reads the first entries from `from` to `end`. The topic is known to have at least `length` entries.
    async fn local_page(&self, from: u64, end: u64, length: u64) -> Result<LocalRead> {
        // To a node, 0 means as many as possible.
        let limit = u32::try_from(end - from).map_or(0, |limit| limit.max(1));
        let (query, began) = (TopicRead { topic: self.topic.clone(), from, limit }, Instant::now());
        loop {
            let read = self.client.read_local(Query::TopicRead(query.clone())).await;
            let read = read.map_err(|error| self.incomplete(error))?;
            let (entries, counted) = (&read.answer.topic_entries, read.answer.topics.first());
            if !entries.iter().zip(from..u64::MAX).all(|(entry, index)| entry.index == index) {
                return Err(
                    ClientError::bad_answer(read.endpoint, "it sends other entries than requested").into()
                );
            }
            if !entries.is_empty() || from >= length.max(counted.map_or(0, |topic| topic.length)) {
                return Ok(read);
            }
            // A node counts a new entry shortly before it can send it.
            if began.elapsed() > self.context.global.timeout {
                return Err(Failure::new(ErrorCode::NotReady)
                    .why(format!("{} does not have entry {from} yet", read.endpoint))
                    .on_its_way());
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    pub(super) async fn proven(&self, guarantee: Guarantee) -> Result {
        let limit = self.limit.map_or(u64::MAX, u64::from);
        let topic = self.client.topic(&self.topic[..]).since(self.since).limit(limit);
        let topic = if self.authors { topic } else { topic.without_authors() };
        let is_current = guarantee == Guarantee::Current;
        let consistency = if is_current { "current" } else { "proven" };
        let mut pages = match topic.proven_pages(self.from, guarantee).await {
            // No certificate covers the state before the first block.
            Err(ClientError::TooOld(_)) if is_current && self.since == TopicLeaf::EMPTY => {
                if self.client.current_height().await? == 0 {
                    return self.before_first_block().await;
                }
                topic.proven_pages(self.from, guarantee).await
            }
            pages => pages,
        }
        .map_err(|error| self.unproven(error))?;
        let height = pages.height();
        self.context.output.note(format!("{consistency}: the topic as of block {height}"));
        let more = self.from.saturating_add(limit) < pages.topic_length();
        // After a list that ends early, this leaf would skip entries.
        let leaf = (!more).then(|| hex::encode(pages.leaf().to_bytes()));
        let source = Source { height, consistency, unproven: None };
        let (mut printed, mut has_hashed) = (self.begin(source, (height, true), leaf.clone()), false);
        while let Some(entries) = pages.next().await.map_err(|error| self.unproven(error))? {
            let lacks_authors = entries.iter().any(|entry| !entry.unproven().is_empty());
            if lacks_authors && !std::mem::replace(&mut has_hashed, true) && !self.raw {
                self.warn_of_authors(printed.next);
            }
            let entries = entries.into_iter().map(|entry| v1::TopicEntry {
                index: entry.index,
                entry: entry.entry,
                txid: entry.id.0.to_vec(),
                height: entry.height,
                sender: entry.sender.map(|sender| sender.0.to_vec()).unwrap_or_default(),
            });
            self.print(&mut printed, &entries.collect::<Vec<_>>(), lacks_authors).await?;
        }
        // An empty table still has its headings.
        self.print(&mut printed, &[], false).await?;
        self.end(printed, more)?;
        if let Some(leaf) = leaf.filter(|_| has_hashed) {
            self.context.output.note(format!("to prove later entries without these, add: --since {leaf}"));
        }
        Ok(())
    }

    async fn before_first_block(&self) -> Result {
        let source = Source { height: 0, consistency: "current", unproven: None };
        let mut printed = self.begin(source, (0, true), Some(hex::encode(TopicLeaf::EMPTY.to_bytes())));
        self.print(&mut printed, &[], false).await?;
        self.end(printed, false)
    }

    fn warn_of_authors(&self, from: u64) {
        let output = self.context.output;
        if !self.authors {
            return output.note("the entries are proven, but their blocks and authors are a gateway's word");
        }
        output.loud().note(format!(
            "warning: from entry {from} on, blocks and authors may be only a gateway's word: this key may not \
             read the receipts, or the entries are older than a reopening. The entries themselves are proven"
        ));
    }

    fn unproven(&self, error: ClientError) -> Failure {
        if !error.is_pruned() {
            return self.incomplete(error);
        }
        self.incomplete(error).fix(
            "a key that may not read receipts needs all earlier entries too, unless it adds --since LEAF: \
             see docs/concepts/reads-and-proofs.md#topics",
        )
    }

    fn incomplete(&self, error: ClientError) -> Failure {
        match error {
            ClientError::Pruned(_) => Failure::new(ErrorCode::Pruned)
                .what(format!("no replica that was asked has all entries of {}", shown(&self.topic)))
                .why(error.to_string())
                .fix("begin at a later entry: --from-index INDEX; or ask a replica that keeps all blocks"),
            // The state has the topic, so the gateways have failed.
            ClientError::NotFound(why) => ClientError::Unreachable(why).into(),
            other => other.into(),
        }
    }

    fn begin(&self, source: Source, (height, is_proven): (u64, bool), leaf: Option<String>) -> Printed {
        let output = self.context.output;
        let head = ReadHead { topic: Bytes::of(&self.topic), leaf, source };
        let names = output.shows_names().then(KeyNames::default);
        let columns = if self.opening.0.is_some() { &OPENED_COLUMNS[..] } else { &COLUMNS };
        let columns = &columns[..columns.len() - usize::from(names.is_none())];
        let list = (!self.raw).then(|| Listing::new(output, &TOPIC_READ, &head, columns));
        let sealers = self.client.authors().since(height);
        Printed { list, names, sealers, is_proven, faults: Vec::new(), next: self.from }
    }

    async fn print(&self, printed: &mut Printed, page: &[v1::TopicEntry], lacks_authors: bool) -> Result {
        printed.next = page.last().map_or(printed.next, |last| last.index + 1);
        let name = Name::topic(&self.topic[..]);
        let mut entries = Vec::new();
        for entry in page {
            let written = match printed.is_proven && !lacks_authors {
                true => Written::Block { height: entry.height, sender: sender(entry) },
                false => Written::Entry { index: entry.index, height: entry.height },
            };
            entries.push((
                entry,
                self.opening.item(&mut printed.sealers, (&name, &entry.entry[..]), written).await?,
            ));
        }
        let Some(list) = &mut printed.list else {
            for (entry, item) in &entries {
                printed.faults.extend(item.fault().map(|why| (entry.index, why)));
                self.context.output.bytes_of(&Value::Null, item.bytes());
            }
            return Ok(());
        };
        if let Some(names) = &mut printed.names {
            names
                .add(
                    &self.client,
                    entries.iter().flat_map(|(entry, item)| [sender(entry), item.author()]).flatten(),
                )
                .await;
        }
        let names = printed.names.as_ref();
        list.page(
            &entries,
            |(entry, item)| entry_document(entry, item, names, lacks_authors),
            |(entry, item)| entry_row(self.context.output, (entry, item), names, lacks_authors),
        );
        Ok(())
    }

    fn end(&self, Printed { list, next, faults, .. }: Printed, more: bool) -> Result {
        if let Some(list) = list {
            list.end(&Tail::of(more.then_some(Next::From(next))));
        }
        if more {
            note_rest(self.context, &format!("--from-index {next}"));
        }
        if next == self.from && !more {
            let topic = quoted(&self.topic);
            self.context.output.note(format!("the topic {topic} has no entries from index {next} on"));
        }
        let Some((index, why)) = faults.first() else { return Ok(()) };
        let what = format!("the output lacks {} of the entries: entry {index}", faults.len());
        Err(does_not_open(&what, *why).fix("or leave out --raw, which marks each such entry"))
    }
}

/// Parses the value of `--since`.
pub(super) fn leaf_from_text(text: &str) -> Result<TopicLeaf, String> {
    let leaf = hex::decode(text).ok().and_then(|bytes| TopicLeaf::from_bytes(&bytes).ok());
    leaf.ok_or_else(|| "give the 80 hex digits of `leaf` in the JSON of an earlier proven list".to_owned())
}

/// The author of an entry. `None` if the gateway names none.
fn sender(entry: &v1::TopicEntry) -> Option<PublicKey> {
    entry.sender[..].try_into().ok().map(PublicKey)
}

fn entry_document(
    entry: &v1::TopicEntry,
    item: &Item,
    names: Option<&KeyNames>,
    lacks_author: bool,
) -> ReadEntry {
    ReadEntry {
        index: entry.index,
        entry: item.content(),
        txid: hex::encode(&entry.txid),
        height: entry.height,
        sealing: item.sealing(),
        sender: names.zip(sender(entry)).map(|(names, sender)| names.sender(&sender)),
        unproven: lacks_author.then_some(AUTHOR_FIELDS),
    }
}

fn entry_row(
    output: Output,
    (entry, item): (&v1::TopicEntry, &Item),
    names: Option<&KeyNames>,
    lacks_author: bool,
) -> Vec<String> {
    let mut row = vec![entry.index.to_string(), entry.height.to_string(), output.cell(item.bytes())];
    row.extend(item.state(names.unwrap_or(&KeyNames::default())));
    let width = row.len() + 1;
    let mark = if lacks_author { " (unproven)" } else { "" };
    row.extend(names.zip(sender(entry)).map(|(names, sender)| names.author(&sender) + mark));
    if output.format == Format::Csv {
        row.resize(width, String::new());
    }
    row
}
