//! `quorate app keys`: lists the keys of an application or a contract, with their values.

use super::documents::{APP_KEYS, KeysHead, Pair};
use super::{key_from, other_than_kv};
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::Result;
use crate::pages::{Listing, Pages, Part, Prefix};
use clap::Args;
use quorate_client::AppEntry;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

#[derive(Clone, Debug, Args)]
pub(crate) struct Keys {
    #[command(flatten)]
    prefix: Prefix,
    /// Application or contract; by default, the application of the genesis
    #[arg(long, value_name = "NAME")]
    app: Option<String>,
    /// PREFIX and --after are written in hex, with two digits for each byte
    #[arg(long)]
    hex: bool,
    #[command(flatten)]
    part: Part,
}

pub(super) async fn run(context: &Context, Keys { prefix, app, hex, mut part }: Keys) -> Result {
    let prefix = key_from(prefix.into_vec(), hex, "prefix")?;
    if let Some(after) = part.after.take() {
        part.after = Some(OsString::from_vec(key_from(after.into_vec(), hex, "key of --after")?));
    }
    let client = context.client(None).await?;
    let application = other_than_kv(&client, app, &prefix, "quorate kv list PREFIX").await?;
    let keys = client.app_keys(&application, prefix.clone());
    let (mut pages, source) = Pages::begin(context, keys, part, |entry| &entry.key).await?;
    let mut list =
        Listing::new(context.output, &APP_KEYS, &KeysHead { application, source }, &["KEY", "VALUE"]);
    let row = |entry: &AppEntry| vec![context.output.cell(&entry.key), context.output.cell(&entry.value)];
    while let Some(entries) = pages.next().await? {
        list.page(&entries, |entry| Pair::of(&entry.key, &entry.value), row);
    }
    pages.end_with(context, list, |last| spelled(last, &prefix, hex));
    Ok(())
}

/// The value of `--after` with which the list goes on after `last`, and what else the command then needs.
fn spelled(last: &[u8], prefix: &[u8], is_hex: bool) -> (String, String) {
    match hex::encode(last) {
        digits if is_hex => (digits, String::new()),
        // No argument can hold a zero byte.
        _ if !last.contains(&0) => (shell_word(last), String::new()),
        digits if prefix.is_empty() => (digits, " --hex".to_owned()),
        digits => (digits, format!(" --hex, and write the prefix as {}", hex::encode(prefix))),
    }
}
