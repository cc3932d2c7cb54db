//! `quorate app keys`: lists the keys of an application or a contract, with proven values.

use super::{key_from, other_than_kv};
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::Result;
use crate::output::{List, bytes};
use crate::pages::{Prefix, end};
use clap::Args;
use quorate_client::AppEntry;
use serde_json::json;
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
}

pub(super) async fn run(context: &Context, Keys { prefix, app, after, limit, hex }: Keys) -> Result {
    let prefix = key_from(prefix.into_vec(), hex, "prefix")?;
    let after = after.map(|after| key_from(after.into_vec(), hex, "key of --after")).transpose()?;
    let client = context.client(None).await?;
    let app = other_than_kv(&client, app, "quorate kv list PREFIX").await?;
    let mut keys = client.app_keys(&app, prefix.clone());
    if let Some(after) = after {
        keys = keys.after(after);
    }
    let mut page = keys.next().await?;
    let height = keys.heights().first;
    context.output.note(format!("each entry is proven at block {height}; a gateway could leave one out"));
    let head = json!({
        "schema": "quorate.app.keys.v1", "application": app, "height": height, "consistency": "current",
        "current": true, "unproven": keys.unproven(),
    });
    let mut list = List::new(context.output, head, "entries", &["KEY", "VALUE"]);
    let document = |entry: &AppEntry| json!({ "key": bytes(&entry.key), "value": bytes(&entry.value) });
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
    let next = last.filter(|_| more).map(|last| (bytes(&last), after_text(&last, &prefix, hex)));
    end(context, (Some(list), keys.heights()), "--after", next);
    Ok(())
}

/// What must follow `--after` for the list to go on after `last`.
fn after_text(last: &[u8], prefix: &[u8], is_hex: bool) -> String {
    match hex::encode(last) {
        digits if is_hex => digits,
        // No argument can hold a zero byte.
        _ if !last.contains(&0) => shell_word(last),
        digits if prefix.is_empty() => format!("{digits} --hex"),
        digits => format!("{digits} --hex, and write the prefix as {}", hex::encode(prefix)),
    }
}
