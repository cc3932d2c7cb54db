//! `quorate kv watch` and `quorate app watch`: find the changes to the watched keys.

use super::documents::{Changed, KV_WATCH};
use super::prefix::of_other_keys;
use crate::checks::has_keys;
use crate::commands::ledger::sealing::{Checks, Item, WatchOpen};
use crate::context::Context;
use crate::escape::{shell_word, shown};
use crate::failure::Result;
use crate::key_names::KeyNames;
use crate::output::Output;
use crate::schema::{Document, Hash};
use crate::watch::{Event, Feed, Place, Source, Watch};
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::Name;
use quorate_client::{BlockChanges, Change, Changes, Client, PublicKey, Selector, StateKey};

/// Watches the key `name` or, if `name` is `None`, all keys that begin with `prefix`. With `raw`, prints
/// only the new values.
pub(super) async fn follow(
    context: &Context,
    (watch, source): (&Watch, &Source),
    (name, prefix): (Option<&[u8]>, &[u8]),
    open: &WatchOpen,
    raw: bool,
) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let checks = Checks::new(context, &client, open, raw)?;
    let (subject, selector) = match name {
        Some(name) => (format!("kv watch {}", shell_word(name)), Selector::key(StateKey::Kv(name))),
        None => (format!("kv watch --prefix {}", shell_word(prefix)), Selector::prefix(StateKey::Kv(prefix))),
    };
    let feed = Feed::open(context, &client, watch, subject).await?;
    if let Some(name) = name
        && let Some(stem) = of_other_keys(&client, name).await
    {
        let all = format!("quorate kv watch --prefix={}", shell_word(stem));
        context
            .output
            .note(format!("this watches one key, which is not set; for those that begin with it: {all}"));
    }
    if source.is_proven() {
        context.output.note("proven: blocks do not show when a key expires, so this watch reports no expiry");
    }
    let changes = source.open(&client, selector, &feed).into();
    deliver((context, &client), (feed, changes), (&KV_WATCH, Some(checks)), raw).await
}

/// Passes `changes` on as `document`s. Opens their values if there are `checks`.
pub(crate) async fn deliver(
    (context, client): (&Context, &Client),
    (mut feed, mut changes): (Feed<'_>, Changes),
    (document, mut checks): (&Document<Changed>, Option<Checks<'_>>),
    raw: bool,
) -> Result {
    let mut names = KeyNames::default();
    loop {
        let BlockChanges { height, changes: found, .. } =
            feed.wait(async || changes.next_block().await).await?;
        if context.output.shows_names() {
            names.add(client, found.iter().filter_map(|(_, sender)| *sender)).await;
        }
        let (mut events, mut writes) = (Vec::new(), 0);
        for (mut change, sender) in found {
            let item = match (change.value.take(), &mut checks) {
                (Some(stored), Some(checks)) => Some(
                    checks.item(&mut feed, (&Name::key(&change.key[..]), &stored), (height, sender)).await?,
                ),
                (stored, _) => stored.map(Item::Stored),
            };
            let place =
                if change.is_expiry() { Place::Expiry(change.key.clone()) } else { Place::Number(writes) };
            writes += u64::from(!change.is_expiry());
            let mut event =
                event((context.output, document), (height, place), (change, item), (sender, &names));
            event.line.take_if(|_| raw);
            events.push(event);
        }
        if !feed.deliver(height, events).await? {
            return Ok(());
        }
    }
}

fn event(
    (output, document): (Output, &Document<Changed>),
    (height, place): (u64, Place),
    (change, item): (Change, Option<Item>),
    (sender, names): (Option<PublicKey>, &KeyNames),
) -> Event {
    let kind = match &item {
        Some(item) => item.event("put"),
        None if change.is_expiry() => "expire",
        None => "delete",
    };
    // A revision names the transaction that wrote a key, and a key expires without one.
    let revision = (!change.is_expiry()).then(|| revision(height, change.index));
    let document = document.of(&Changed {
        event: kind,
        key: Bytes::of(&change.key),
        value: item.as_ref().and_then(Item::content),
        revision: revision.clone(),
        height,
        txid: (!change.is_expiry()).then(|| Hash::of(change.id)),
        sender: sender.map(|sender| names.sender(&sender)),
        sealing: item.as_ref().map(Item::sealing).unwrap_or_default(),
    });
    let item = item.unwrap_or(Item::Stored(Vec::new()));
    let (key, value) = (change.key, item.bytes().to_vec());
    let by = item.end_of_line(names) + &names.end_of_line(output, sender.as_ref());
    let line =
        format!("{}\t{kind}\t{}\t{}{by}", revision.as_deref().unwrap_or("-"), shown(&key), shown(&value));
    Event { place, document, line: Some(line), kind, key, value, revision, index: None }
}
