//! `quorate kv delete --prefix`, and the help for a user who names a prefix where a key is expected.

use super::documents::{DeletedPrefix, KV_DELETE_PREFIX};
use crate::checks::has_keys;
use crate::commands::ledger::bulk::failure_of;
use crate::context::Context;
use crate::escape::{quoted, shell_word};
use crate::failure::{Failure, Result};
use crate::pages::or_local;
use crate::progress::Progress;
use clap::Args;
use quorate_api::json::Bytes;
use quorate_client::v1::read_local_request::{KvScan, Query};
use quorate_client::{Client, ErrorCode};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

/// How long a command looks for keys that only improve a message.
const HINT_WAIT: Duration = Duration::from_secs(2);
const FOR_ONE_KEY: [&str; 3] = ["name", "fence", "receipt"];

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Removal {
    /// Remove all keys with this prefix, many in each transaction. That is not atomic
    #[arg(long, conflicts_with_all = FOR_ONE_KEY)]
    prefix: Option<OsString>,
    /// With --prefix, count the keys and remove nothing
    #[arg(long, requires = "prefix", conflicts_with_all = FOR_ONE_KEY)]
    dry_run: bool,
    /// With --prefix, who lists the keys. By default f + 1 members, so that none can hide a key
    #[arg(long, value_parser = ["agreed", "local"], requires = "prefix", conflicts_with_all = FOR_ONE_KEY)]
    consistency: Option<String>,
}

/// Removes every key with the prefix that was set before the command began.
pub(super) async fn delete(context: &Context, asked: &Removal, valid_for: Duration) -> Result {
    let prefix = asked.prefix.as_deref().unwrap_or_default().as_bytes();
    if prefix.is_empty() {
        return Err(Failure::new(ErrorCode::Usage)
            .what("an empty --prefix would remove every key of the ledger")
            .why("perhaps it came from a variable that is not set")
            .fix("name what the keys begin with"));
    }
    let client = context.client((!asked.dry_run).then_some(valid_for)).await?;
    has_keys(&client).await?;
    let (start, progress) = (Instant::now(), Progress::count(context.output, "keys"));
    let mut done =
        DeletedPrefix { prefix: Bytes::of(prefix), dry_run: asked.dry_run, count: 0, last_height: None };
    let removed = remove(&client, asked, prefix, &mut done, &progress).await;
    progress.finish();
    let count = format!("{} {}", done.count, if done.count == 1 { "key" } else { "keys" });
    if let Err(failure) = removed {
        let what = format!("stopped after {count}: {}", failure.headline());
        let failure = failure.with_default_fix().what(what);
        return Err(match failure.code {
            ErrorCode::TooOld => or_local(failure),
            _ => failure.fix("then run this command again: it goes on with the remaining keys"),
        });
    }
    if done.count == 0
        && prefix.ends_with(b"*")
        && let Some(stem) = of_other_keys(&client, prefix).await
    {
        return Err(not_a_key(prefix, stem));
    }
    context.output.data(&KV_DELETE_PREFIX.of(&done), || {
        if asked.dry_run {
            return format!("found  {count}  nothing is removed");
        }
        let block = done.last_height.map(|height| format!("  last block {height}")).unwrap_or_default();
        format!("removed  {count}{block}  {} ms", start.elapsed().as_millis())
    });
    Ok(())
}

/// Lists a page of keys, and removes them, until the list ends or a removal fails.
async fn remove(
    client: &Client,
    asked: &Removal,
    prefix: &[u8],
    done: &mut DeletedPrefix,
    progress: &Progress,
) -> Result {
    let keys = client.kv().keys(prefix).without_values();
    let mut pages = if asked.consistency.as_deref() == Some("local") { keys.local() } else { keys };
    let writer = (!asked.dry_run).then(|| client.writer());
    while let Some(entries) = pages.next().await? {
        let Some(writer) = &writer else {
            done.count += entries.len() as u64;
            continue;
        };
        let mut first_error = None;
        for write in Vec::from_iter(entries.into_iter().map(|entry| writer.delete(entry.key))) {
            match write.await {
                Ok(written) => {
                    done.count += u64::from(written.existed() == Some(true));
                    done.last_height = done.last_height.max(Some(written.height().get()));
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        if let Some(error) = first_error {
            return Err(failure_of(&error, Some(client)).await);
        }
        progress.at(done.count);
    }
    Ok(())
}

/// If no key is called `name`, but some begin with it, returns their prefix. That lacks a final `*`. The
/// answer is one gateway's word, so it only serves messages.
pub(super) async fn of_other_keys<'a>(client: &Client, name: &'a [u8]) -> Option<&'a [u8]> {
    let stem = name.strip_suffix(b"*").unwrap_or(name);
    let scan = KvScan { prefix: stem.to_vec(), after: None, limit: 1, without_values: true };
    let read = tokio::time::timeout(HINT_WAIT, client.read_local(Query::KvScan(scan))).await.ok()?.ok()?;
    read.answer.entries.first().filter(|first| !stem.is_empty() && first.key != name).map(|_| stem)
}

/// The failure of a removal of `name`, which was meant for the keys that begin with `stem`.
fn not_a_key(name: &[u8], stem: &[u8]) -> Failure {
    Failure::new(ErrorCode::NotFound)
        .what(format!("nothing is removed: {} matches no key", quoted(name)))
        .why(format!("it is taken letter for letter, but there are keys that begin with {}", quoted(stem)))
        .fix(format!("to remove all of them: quorate kv delete --prefix={}", shell_word(stem)))
        .unproven()
}

/// Tells the user that the removal of the key `name` has found nothing. Fails if a prefix was meant.
pub(super) async fn explain_absent(context: &Context, client: &Client, name: &[u8]) -> Result {
    let others = match of_other_keys(client, name).await {
        Some(stem) if matches!(name, [.., b'/' | b':' | b'.' | b'-' | b'_' | b'*']) => {
            return Err(not_a_key(name, stem));
        }
        // Removing `job/1` twice is no mistake, even if `job/10` exists.
        Some(_) => "; other keys begin with it, and only --prefix removes those",
        None => "",
    };
    context.output.note(format!("the key {} was not set, so nothing is removed{others}", quoted(name)));
    Ok(())
}
