//! `quorate topic watch`: finds the new entries of a topic.

use super::documents::{TOPIC_WATCH, WatchedEntry};
use crate::checks::{has_keys, named};
use crate::commands::ledger::sealing::{Checks, Item, WatchOpen};
use crate::context::Context;
use crate::escape::{shell_word, shown};
use crate::failure::Result;
use crate::key_names::KeyNames;
use crate::output::Output;
use crate::schema::Hash;
use crate::watch::{Event, Feed, Place, Watch, senders};
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::Name;
use quorate_client::{Appended, VerifiedBlock};

/// With `raw`, prints only the entries.
pub(super) async fn follow(
    context: &Context,
    topic: &[u8],
    watch: &Watch,
    open: &WatchOpen,
    raw: bool,
) -> Result {
    named("topic", topic)?;
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let mut checks = Checks::new(context, &client, open, raw)?;
    let mut feed = Feed::open(context, &client, watch, format!("topic watch {}", shell_word(topic))).await?;
    let mut blocks = client.blocks(feed.height());
    let (mut names, name) = (KeyNames::default(), Name::topic(topic));
    loop {
        let block = feed.wait(async || blocks.next().await).await?;
        let (height, mut found) = (block.header.height.get(), Vec::new());
        for entry in block.appended().into_iter().filter(|entry| entry.topic == topic) {
            let made_by = block.transactions.iter().find(|(id, ..)| *id == entry.id);
            let sender = made_by.map(|(_, signed, _)| signed.transaction.sender);
            let item = checks.item(&mut feed, (&name, &entry.entry[..]), (height, sender)).await?;
            found.push((entry, item));
        }
        if !found.is_empty() && context.output.shows_names() {
            names.add(&client, senders(&block)).await;
        }
        let mut events = Vec::new();
        for (number, (entry, item)) in (0..).zip(found) {
            let mut event = event(context.output, (&block, Place::Number(number)), (entry, &item), &names);
            event.line.take_if(|_| raw);
            events.push(event);
        }
        if !feed.deliver(height, events).await? {
            return Ok(());
        }
    }
}

fn event(
    output: Output,
    (block, place): (&VerifiedBlock, Place),
    (entry, item): (Appended, &Item),
    names: &KeyNames,
) -> Event {
    let made_by = (0..).zip(&block.transactions).find(|(_, (id, ..))| *id == entry.id);
    let sender = made_by.map(|(_, (_, signed, _))| signed.transaction.sender);
    let document = TOPIC_WATCH.of(&WatchedEntry {
        topic: Bytes::of(&entry.topic),
        index: entry.place,
        entry: item.content(),
        txid: Hash::of(entry.id),
        height: block.header.height.get(),
        sealing: item.sealing(),
        sender: sender.map(|sender| names.sender(&sender)),
    });
    let by = item.end_of_line(names) + &names.end_of_line(output, sender.as_ref());
    Event {
        place,
        document,
        line: Some(format!("{}\t{}{by}", entry.place, shown(item.bytes()))),
        kind: item.event("append"),
        key: entry.topic,
        value: item.bytes().to_vec(),
        revision: made_by.map(|(index, _)| revision(block.header.height.get(), index)),
        index: Some(entry.place),
    }
}
