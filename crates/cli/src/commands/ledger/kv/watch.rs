//! `quorate kv watch`: finds the changes to the watched keys.

use super::documents::{Changed, KV_WATCH};
use super::prefix::of_other_keys;
use crate::checks::has_keys;
use crate::commands::ledger::sealing::{Checks, Item, WatchOpen};
use crate::context::Context;
use crate::escape::{shell_word, shown};
use crate::failure::Result;
use crate::key_names::KeyNames;
use crate::output::Output;
use crate::schema::Hash;
use crate::watch::{Event, Feed, Place, Watch};
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::Name;
use quorate_client::{BlockChanges, Change, PublicKey};

/// Watches the key `name` or, if `name` is `None`, all keys that begin with `prefix`. With `raw`, prints
/// only the new values.
pub(super) async fn follow(
    context: &Context,
    watch: &Watch,
    (name, prefix): (Option<&[u8]>, &[u8]),
    open: &WatchOpen,
    raw: bool,
) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let mut checks = Checks::new(context, &client, open, raw)?;
    let subject = match name {
        Some(name) => format!("kv watch {}", shell_word(name)),
        None => format!("kv watch --prefix {}", shell_word(prefix)),
    };
    let mut feed = Feed::open(context, &client, watch, subject).await?;
    if let Some(name) = name
        && let Some(stem) = of_other_keys(&client, name).await
    {
        let all = format!("quorate kv watch --prefix={}", shell_word(stem));
        context
            .output
            .note(format!("this watches one key, which is not set; for those that begin with it: {all}"));
    }
    let from = feed.height();
    let mut changes = client.kv().watch(name.unwrap_or(prefix), from);
    let gap = feed.wait(async || changes.expiry_gap().await).await?;
    let complete_from = gap.as_ref().map_or(Some(from), |gap| gap.complete_from);
    // Without a first block, the user has asked for nothing that happened while the watch was starting.
    let gap = gap.filter(|_| feed.has_chosen_start || complete_from.is_none());
    if let Some(gap) = &gap {
        context.output.loud().note(format!("warning: {gap}. To see which keys still exist: quorate kv list"));
    }
    let mut names = KeyNames::default();
    loop {
        let BlockChanges { height, changes: mut found, .. } =
            feed.wait(async || changes.next_block().await).await?;
        found.retain(|(change, _)| name.is_none_or(|name| change.key == name));
        if context.output.shows_names() {
            names.add(&client, found.iter().filter_map(|(_, sender)| *sender)).await;
        }
        let (mut events, mut writes) = (Vec::new(), 0);
        for (change, sender) in found {
            let name = Name::key(&change.key[..]);
            let item = match &change.value {
                Some(stored) => Some(checks.item(&mut feed, (&name, &stored[..]), (height, sender)).await?),
                None => None,
            };
            let place =
                if change.is_expiry() { Place::Expiry(change.key.clone()) } else { Place::Number(writes) };
            writes += u64::from(!change.is_expiry());
            let expiries = (complete_from, gap.is_some());
            let mut event =
                event(context.output, (height, place), (change, item), (sender, &names), expiries);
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
    (height, place): (u64, Place),
    (change, item): (Change, Option<Item>),
    (sender, names): (Option<PublicKey>, &KeyNames),
    (expiries_complete_from, may_miss_expiries): (Option<u64>, bool),
) -> Event {
    let kind = match &item {
        Some(item) => item.event("put"),
        None if change.is_expiry() => "expire",
        None => "delete",
    };
    // A revision names the transaction that wrote a key, and a key expires without one.
    let revision = (!change.is_expiry()).then(|| revision(height, change.index));
    let document = KV_WATCH.of(&Changed {
        event: kind,
        key: Bytes::of(&change.key),
        value: item.as_ref().and_then(Item::content),
        revision: revision.clone(),
        height,
        txid: (!change.is_expiry()).then(|| Hash::of(change.id)),
        expiries_complete_from,
        may_miss_expiries,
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
