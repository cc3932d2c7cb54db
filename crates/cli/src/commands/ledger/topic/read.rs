//! `quorate topic read`: lists the entries of a topic, with or without a proof.

use crate::context::Context;
use crate::escape::{quoted, shown};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::output::{List, bytes};
use crate::pages::{Pages, end, source};
use quorate_client::v1::read_local_request::{Query, TopicRead};
use quorate_client::{Client, ClientError, ErrorCode, Guarantee, ListHeights, Pager, PublicKey, v1};
use serde_json::{Value, json};

const SCHEMA: &str = "quorate.topic.read.v1";

/// What the user has asked for.
pub(super) struct Read<'c> {
    pub(super) context: &'c Context,
    pub(super) client: Client,
    pub(super) topic: Vec<u8>,
    pub(super) from: u64,
    pub(super) limit: Option<u32>,
    pub(super) raw: bool,
}

/// What the command has printed so far.
struct Printed {
    /// `None` if the output is raw.
    list: Option<List<'static>>,
    names: Option<KeyNames>,
    /// The index after the last entry.
    next: u64,
}

impl Read<'_> {
    pub(super) async fn local(&self) -> Result {
        let page = |last: Option<&v1::TopicEntry>, limit| {
            let from = last.map_or(self.from, |last| last.index + 1);
            Query::TopicRead(TopicRead { topic: self.topic.clone(), from, limit })
        };
        // If a gateway has pruned the blocks that hold the entries, the pager tries another gateway.
        let advice = "begin at a later entry: --from-index INDEX; or ask a replica that keeps all blocks";
        let ask = async |pager: &mut Pager, query| {
            pager.page(query).await.map_err(|error| self.incomplete(error, advice))
        };
        let pager = self.client.pager().await;
        let mut pages =
            Pages::begin(pager, self.limit, page, ask, |answer| &mut answer.topic_entries).await?;
        let mut printed = self.begin(source(self.context, SCHEMA, &pages.endpoint, &pages.pager));
        while let Some(entries) = pages.next().await? {
            self.print(&mut printed, &entries).await;
        }
        self.end(printed, pages.pager.heights(), pages.more);
        Ok(())
    }

    pub(super) async fn proven(&self, guarantee: Guarantee) -> Result {
        let advice = "ask a replica that keeps all blocks; or prove the later entries one by one: quorate \
                      topic history TOPIC";
        let pages = self.client.topic(&self.topic[..]).proven_pages(self.from, guarantee).await;
        let mut pages = pages.map_err(|error| self.incomplete(error, advice))?;
        let (height, is_current) = (pages.height(), guarantee == Guarantee::Current);
        self.context.output.note(format!(
            "the state at block {height} proves the entries and their order, but not their blocks and authors"
        ));
        let consistency = if is_current { "current" } else { "proven" };
        let mut printed = self.begin(
            json!({ "schema": SCHEMA, "height": height, "consistency": consistency, "current": is_current }),
        );
        let end = self.limit.map_or(u64::MAX, |limit| self.from.saturating_add(limit.into()));
        while printed.next < end
            && let Some(entries) = pages.next().await.map_err(|error| self.incomplete(error, advice))?
        {
            let entries = entries.into_iter().filter(|entry| entry.index < end).map(|entry| v1::TopicEntry {
                index: entry.index,
                entry: entry.entry,
                txid: entry.id.0.to_vec(),
                height: entry.height,
                sender: entry.sender.map(|sender| sender.0.to_vec()).unwrap_or_default(),
            });
            self.print(&mut printed, &entries.collect::<Vec<_>>()).await;
        }
        // An empty table still has its headings.
        self.print(&mut printed, &[]).await;
        let more = printed.next < pages.topic_length();
        self.end(printed, ListHeights::at(height), more);
        Ok(())
    }

    fn incomplete(&self, error: ClientError, advice: &str) -> Failure {
        match error {
            ClientError::NotFound(why) if error.is_pruned() => Failure::new(ErrorCode::Pruned)
                .what(format!("no replica that was asked has all entries of {}", shown(&self.topic)))
                .why(why)
                .fix(advice),
            // The state has the topic, so the gateways have failed or lied.
            ClientError::NotFound(why) => ClientError::Unreachable(why).into(),
            other => other.into(),
        }
    }

    fn begin(&self, mut head: Value) -> Printed {
        let output = self.context.output;
        head["topic"] = bytes(&self.topic);
        let names = output.shows_names().then(KeyNames::default);
        let columns = &["INDEX", "BLOCK", "ENTRY", "BY"][..if names.is_some() { 4 } else { 3 }];
        let list = (!self.raw).then(|| List::new(output, head, "entries", columns));
        Printed { list, names, next: self.from }
    }

    async fn print(&self, printed: &mut Printed, entries: &[v1::TopicEntry]) {
        printed.next = entries.last().map_or(printed.next, |last| last.index + 1);
        let Some(list) = &mut printed.list else {
            entries.iter().for_each(|entry| self.context.output.bytes_of(&Value::Null, &entry.entry));
            return;
        };
        if let Some(names) = &mut printed.names {
            names.add(&self.client, entries.iter().filter_map(sender)).await;
        }
        let names = printed.names.as_ref();
        list.page(entries, |entry| entry_document(entry, names), |entry| entry_row(entry, names));
    }

    fn end(&self, Printed { list, next, .. }: Printed, heights: ListHeights, more: bool) {
        end(self.context, (list, heights), "--from-index", more.then(|| (json!(next), next.to_string())));
        if next == self.from && !more {
            let topic = quoted(&self.topic);
            self.context.output.note(format!("the topic {topic} has no entries from index {next} on"));
        }
    }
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
