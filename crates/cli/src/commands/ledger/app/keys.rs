//! `quorate app keys`: lists the keys of an application or a contract, with proven values.

use super::documents::{APP_KEYS, KeysHead, Pair};
use super::{key_from, other_than_kv};
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::Result;
use crate::pages::{Lister, Listing, Next, Pages, Prefix, Source, tail};
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::v1::question::What;
use quorate_client::v1::read_list_request::AppScan;
use quorate_client::{AppEntry, Client, v1};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

#[derive(Clone, Debug, Args)]
pub(crate) struct Keys {
    #[command(flatten)]
    prefix: Prefix,
    /// Application or contract; by default, the application of the genesis
    #[arg(long, value_name = "NAME")]
    app: Option<String>,
    /// List only keys that come after this one, in byte order
    #[arg(long, value_name = "KEY")]
    after: Option<OsString>,
    /// List at most this many keys; without this option, all are listed
    #[arg(long)]
    limit: Option<u32>,
    /// PREFIX and --after are written in hex, with two digits for each byte
    #[arg(long)]
    hex: bool,
    /// What the answer guarantees
    ///
    /// `current`: each entry is proven, but a gateway could leave one out.
    ///
    /// `agreed`: f + 1 members have signed each page, so no entry is missing.
    #[arg(long, value_parser = ["current", "agreed"], default_value = "current")]
    consistency: String,
}

const COLUMNS: &[&str] = &["KEY", "VALUE"];

pub(super) async fn run(
    context: &Context,
    Keys { prefix, app, after, limit, hex, consistency }: Keys,
) -> Result {
    let prefix = key_from(prefix.into_vec(), hex, "prefix")?;
    let after = after.map(|after| key_from(after.into_vec(), hex, "key of --after")).transpose()?;
    let client = context.client(None).await?;
    let app = other_than_kv(&client, app, &prefix, "quorate kv list PREFIX").await?;
    if consistency == "agreed" {
        return agreed(context, &client, AppScan { app, prefix, after, limit: 0 }, limit, hex).await;
    }
    let mut keys = client.app_keys(&app, prefix.clone());
    if let Some(after) = after {
        keys = keys.after(after);
    }
    let mut page = keys.next().await?;
    let height = keys.heights().first;
    context.output.note(format!("each entry is proven at block {height}; a gateway could leave one out"));
    let source = Source { height, consistency: "current", current: true, unproven: Some(keys.unproven()) };
    let mut list =
        Listing::new(context.output, &APP_KEYS, &KeysHead { application: app.clone(), source }, COLUMNS);
    let document = |entry: &AppEntry| Pair::of(&entry.key, &entry.value);
    let row = |entry: &AppEntry| vec![context.output.cell(&entry.key), context.output.cell(&entry.value)];
    let (mut left, mut last) = (limit.map_or(usize::MAX, |limit| limit as usize), None);
    let more = loop {
        let entries = page.unwrap_or_default();
        let wanted = &entries[..entries.len().min(left)];
        list.page(wanted, document, row);
        (left, last) = (left - wanted.len(), wanted.last().map(|entry| entry.key.clone()).or(last));
        if entries.is_empty() || wanted.len() < entries.len() {
            break !entries.is_empty();
        }
        page = keys.next().await?;
    };
    let next = last.filter(|_| more).map(|last| next_after(&last, &prefix, hex));
    list.end(&tail(context, keys.heights(), "--after", next));
    Ok(())
}

async fn agreed(
    context: &Context,
    client: &Client,
    scan: AppScan,
    limit: Option<u32>,
    is_hex: bool,
) -> Result {
    let page = |last: Option<&v1::KvEntry>, limit| {
        let after = last.map(|last| last.key.clone()).or_else(|| scan.after.clone());
        What::App(AppScan { after, limit, ..scan.clone() })
    };
    let lister = Lister::new(client, true).await?;
    let mut pages = Pages::begin(lister, limit, page, Lister::page, |answer| &mut answer.entries).await?;
    let head =
        KeysHead { application: scan.app.clone(), source: pages.pager.source(context, &pages.endpoint) };
    let mut list = Listing::new(context.output, &APP_KEYS, &head, COLUMNS);
    let row = |entry: &v1::KvEntry| vec![context.output.cell(&entry.key), context.output.cell(&entry.value)];
    while let Some(entries) = pages.next().await? {
        list.page(&entries, |entry| Pair::of(&entry.key, &entry.value), row);
    }
    let last = pages.last.filter(|_| pages.more);
    let next = last.map(|last| next_after(&last.key, &scan.prefix, is_hex));
    list.end(&pages.pager.tail(context, next));
    Ok(())
}

/// What must follow `--after` for the list to go on after `last`, as JSON and as text.
fn next_after(last: &[u8], prefix: &[u8], is_hex: bool) -> (Next, String) {
    let text = match hex::encode(last) {
        digits if is_hex => digits,
        // No argument can hold a zero byte.
        _ if !last.contains(&0) => shell_word(last),
        digits if prefix.is_empty() => format!("{digits} --hex"),
        digits => format!("{digits} --hex, and write the prefix as {}", hex::encode(prefix)),
    };
    (Next::After(Bytes::of(last)), text)
}
