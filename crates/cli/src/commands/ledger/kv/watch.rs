//! `quorate kv watch`: prints each change to the watched keys, and can run a command for each
//! change.

use crate::archive::or_way;
use crate::checks::has_keys;
use crate::context::Context;
use crate::escape::shown;
use crate::failure::{Failure, Result};
use crate::guarded::{Rest, find_program, guarded};
use crate::key_names::KeyNames;
use crate::outcome::revision;
use crate::output::bytes;
use crate::watch::{Watch, after_outages, first_height};
use quorate_client::{Change, PublicKey};
use serde_json::json;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use tokio::io::AsyncWriteExt;

/// The environment variable that passes the new value to the command.
const VALUE: &str = "QUORATE_WATCH_VALUE";
/// The maximum size of an environment variable on Linux. The size includes the name, the `=`, the
/// value and a zero byte.
const MAX_VARIABLE_BYTES: usize = 128 * 1024;

/// What `kv watch` does with each change.
#[derive(Clone, Copy)]
pub(super) struct Form<'a> {
    /// Print only the new values, byte for byte.
    pub(super) raw: bool,
    /// Whether to pass the value to the command on standard input.
    pub(super) stdin: bool,
    /// The program to run for each change, followed by its arguments. Empty if the user gave none.
    pub(super) command: &'a [String],
}

/// Watches the key `name` or, if `name` is `None`, all keys that begin with `prefix`.
pub(super) async fn follow(
    context: &Context,
    watch: Watch,
    (name, prefix): (Option<&[u8]>, &[u8]),
    form: Form<'_>,
) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let from = first_height(&client, watch).await?;
    let mut changes = client.kv().watch(name.unwrap_or(prefix), from);
    let gap = or_way(&client, after_outages(context, async || changes.expiry_gap().await).await).await?;
    let complete_from = gap.as_ref().map_or(Some(from.max(1)), |gap| gap.complete_from);
    // Without a first block, the user has asked for nothing that happened while the watch was starting.
    let gap = gap.filter(|_| watch.from.is_some() || complete_from.is_none());
    if let Some(gap) = &gap {
        context.output.loud().note(format!("warning: {gap}. To see which keys still exist: quorate kv list"));
    }
    let mut names = KeyNames::default();
    loop {
        let (height, change) =
            or_way(&client, after_outages(context, async || changes.next().await).await).await?;
        if name.is_some_and(|name| change.key != name) {
            continue;
        }
        let sender = changes.sender();
        if context.output.shows_names() {
            names.add(&client, sender).await;
        }
        show(context, form.raw, (height, &change), (sender, &names), (gap.is_some(), complete_from));
        if !form.command.is_empty() {
            run_for(context, form, height, &change).await?;
        }
        if watch.once {
            return Ok(());
        }
    }
}

fn event_of(change: &Change) -> &'static str {
    match &change.value {
        Some(_) => "put",
        None if change.is_expiry() => "expire",
        None => "delete",
    }
}

/// Returns the revision that `change` created. A revision identifies the transaction that wrote a
/// key. A key expires without a transaction, so the result for an expiry is `None`.
fn revision_of(height: u64, change: &Change) -> Option<String> {
    (!change.is_expiry()).then(|| revision(height, change.index))
}

fn show(
    context: &Context,
    raw: bool,
    (height, change): (u64, &Change),
    (sender, names): (Option<PublicKey>, &KeyNames),
    (may_miss_expiries, expiries_complete_from): (bool, Option<u64>),
) {
    let mut document = json!({
        "schema": "quorate.kv.watch.v1",
        "event": event_of(change),
        "key": bytes(&change.key),
        "value": change.value.as_deref().map(bytes),
        "revision": revision_of(height, change),
        "height": height,
        "txid": (!change.is_expiry()).then(|| change.id.to_string()),
        "expiries_complete_from": expiries_complete_from, "may_miss_expiries": may_miss_expiries,
    });
    if let Some(sender) = &sender {
        names.add_sender(&mut document, sender);
    }
    if raw {
        context.output.bytes_of(&document, change.value.as_deref().unwrap_or_default());
        return;
    }
    context.output.event(&document, || {
        let revision = revision_of(height, change).unwrap_or_else(|| "-".to_owned());
        let value = change.value.as_deref().map(shown).unwrap_or_default();
        let by = names.end_of_line(context.output, sender.as_ref());
        format!("{revision}\t{}\t{}\t{value}{by}", event_of(change), shown(&change.key))
    });
}

/// Returns why `key` and `value` cannot be passed in environment variables, or `None` if they can.
fn misfit(key: &[u8], value: &[u8]) -> Option<&'static str> {
    if key.contains(&0) {
        Some("its key has a zero byte, which no environment variable can hold")
    } else if value.contains(&0) {
        Some("its value has a zero byte, which no environment variable can hold")
    } else if VALUE.len() + value.len() + 2 > MAX_VARIABLE_BYTES {
        Some("its value is too long for an environment variable")
    } else {
        None
    }
}

/// Runs the user's command for `change`, and waits for the command to exit. The command is
/// terminated if this process exits first. If the change cannot be passed to the command, for
/// example because its value is too long, this function prints a note and skips the change. It does
/// not return an error, because a restarted `kv watch` would then fail on the same change again.
async fn run_for(context: &Context, form: Form<'_>, height: u64, change: &Change) -> Result {
    let Some(program) = form.command.first() else { return Ok(()) };
    let value = change.value.as_deref().unwrap_or_default();
    let skip = |why: &str| {
        let advice = match form.stdin || misfit(&change.key, &[]).is_some() {
            true => "",
            false => {
                "; with --stdin, the command reads values of any size and content from its standard input"
            }
        };
        context.output.note(format!("the command does not run for {}: {why}{advice}", shown(&change.key)));
    };
    if let Some(why) = misfit(&change.key, if form.stdin { &[] } else { value }) {
        skip(why);
        return Ok(());
    }
    if find_program(program).is_none() {
        return Err(Failure::io(Path::new(program), &ErrorKind::NotFound.into()));
    }
    let mut command = guarded(form.command, Rest::Stays);
    command
        .env("QUORATE_WATCH_EVENT", event_of(change))
        .env("QUORATE_WATCH_KEY", OsStr::from_bytes(&change.key))
        .env("QUORATE_WATCH_HEIGHT", height.to_string())
        .env("QUORATE_WATCH_REV", revision_of(height, change).unwrap_or_default());
    let ended = if form.stdin {
        with_input(command.env_remove(VALUE), value).await
    } else {
        command.env(VALUE, OsStr::from_bytes(value)).status().await
    };
    match ended {
        Ok(status) if status.success() => {}
        Ok(status) => {
            context.output.note(format!("{program} ended with {status} for {}", shown(&change.key)))
        }
        // Even if each variable fits, all variables and arguments together can exceed the kernel's
        // limit.
        Err(error) if error.kind() == ErrorKind::ArgumentListTooLong => {
            skip("the combined size of the command's environment variables and arguments is too large")
        }
        Err(error) => return Err(Failure::io(Path::new(program), &error)),
    }
    Ok(())
}

/// Runs `command` with `input` on its standard input. The command need not read the input.
async fn with_input(command: &mut tokio::process::Command, input: &[u8]) -> std::io::Result<ExitStatus> {
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    let pipe = child.stdin.take();
    let write = async {
        if let Some(mut pipe) = pipe {
            // Ignore an error: it only means that the command has closed its input.
            let _ = pipe.write_all(input).await;
        }
        std::future::pending::<Infallible>().await
    };
    tokio::select! {
        status = child.wait() => status,
        never = write => match never {},
    }
}

#[cfg(test)]
mod tests {
    use super::{MAX_VARIABLE_BYTES, VALUE, misfit, with_input};

    #[test]
    fn a_variable_has_the_size_that_the_system_takes() {
        let longest = "x".repeat(MAX_VARIABLE_BYTES - VALUE.len() - 2);
        assert_eq!(misfit(b"a", longest.as_bytes()), None);
        let run = |value: &str| std::process::Command::new("true").env(VALUE, value).status();
        assert!(run(&longest).expect("it fits").success());
        let longer = format!("{longest}x");
        assert!(misfit(b"a", longer.as_bytes()).is_some() && run(&longer).is_err());
        assert!(misfit(b"a\0", b"").is_some() && misfit(b"a", b"\0").is_some());
    }

    #[tokio::test]
    async fn a_command_gets_a_large_value_and_need_not_read_it() {
        let value = vec![0; 300_000];
        let shell = |script: &str| {
            let mut command = tokio::process::Command::new("sh");
            command.args(["-c", script]);
            command
        };
        let counts = with_input(&mut shell("test $(wc -c) = 300000"), &value).await.expect("it runs");
        assert!(counts.success());
        assert!(with_input(&mut shell("exit 0"), &value).await.expect("it runs").success());
    }
}
