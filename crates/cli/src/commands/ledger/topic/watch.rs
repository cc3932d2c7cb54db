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
use crate::watch::{Event, Feed, Place, Source, Watch};
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::Name;
use quorate_client::{BlockRows, By, Event as Did, Selector, StateKey};

/// With `raw`, prints only the entries.
pub(super) async fn follow(
    context: &Context,
    topic: &[u8],
    (watch, source): (&Watch, &Source),
    open: &WatchOpen,
    raw: bool,
) -> Result {
    named("topic", topic)?;
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let mut checks = Checks::new(context, &client, open, raw)?;
    let mut feed = Feed::open(context, &client, watch, format!("topic watch {}", shell_word(topic))).await?;
    let mut entries = source.open(&client, Selector::key(StateKey::Topic(topic)), &feed);
    let (mut names, name) = (KeyNames::default(), Name::topic(topic));
    loop {
        let BlockRows { height, rows, .. } = feed.wait(async || entries.next().await).await?;
        if context.output.shows_names() {
            names.add(&client, rows.iter().filter_map(|row| Some(row.by?.sender))).await;
        }
        let mut events = Vec::new();
        for (number, row) in (0..).zip(rows) {
            let (Some(by), Did::Appended { index, entry }) = (row.by, row.event) else { continue };
            let item = checks.item(&mut feed, (&name, &entry), (height, Some(by.sender))).await?;
            let mut event =
                event(context.output, (height, by, Place::Number(number)), (topic, index, &item), &names);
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
    (height, by, place): (u64, By, Place),
    (topic, index, item): (&[u8], u64, &Item),
    names: &KeyNames,
) -> Event {
    let document = TOPIC_WATCH.of(&WatchedEntry {
        topic: Bytes::of(topic),
        index,
        entry: item.content(),
        txid: Hash::of(by.id),
        height,
        sealing: item.sealing(),
        sender: Some(names.sender(&by.sender)),
    });
    let author = item.end_of_line(names) + &names.end_of_line(output, Some(&by.sender));
    Event {
        place,
        document,
        line: Some(format!("{index}\t{}{author}", shown(item.bytes()))),
        kind: item.event("append"),
        key: topic.to_vec(),
        value: item.bytes().to_vec(),
        revision: Some(revision(height, by.index)),
        index: Some(index),
    }
}
