//! Runs the user's command for the events of a watch. The command is terminated if the watch ends first.

use super::event::Event;
use crate::escape::shown;
use crate::failure::{Failure, Result};
use crate::guarded::{Rest, find_program, guarded, guarded_in_turn};
use crate::output::Output;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const KEY: &str = "QUORATE_WATCH_KEY";
/// The environment variable that passes the new value to the command.
const VALUE: &str = "QUORATE_WATCH_VALUE";
/// The maximum size of an environment variable on Linux. The size includes the name, the `=`, the
/// value and a zero byte.
const MAX_VARIABLE_BYTES: usize = 128 * 1024;
/// The first and the longest pause before a command is repeated.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
/// Even if each variable fits, all variables and arguments together can exceed the kernel's limit.
const TOO_LARGE: &str = "the combined size of the command's environment variables and arguments is too large";
const STDIN_HELPS: &str =
    "with --stdin, the command reads values of any size and content from its standard input";

/// The command for one event.
pub(super) struct Call<'a> {
    pub(super) output: Output,
    /// The program, followed by its arguments. Not empty.
    pub(super) command: &'a [String],
    /// Whether to pass the value on standard input.
    pub(super) stdin: bool,
    pub(super) event: &'a Event,
    pub(super) height: u64,
    pub(super) id: &'a str,
}

/// Fails unless `program` exists.
pub(super) fn check(program: &str) -> Result {
    find_program(program)
        .map(drop)
        .ok_or_else(|| Failure::io(Path::new(program), &ErrorKind::NotFound.into()))
}

impl Call<'_> {
    /// Runs the command once, and notes a failure. Skips an event that cannot be passed to the command,
    /// because a restarted watch would only fail on it again.
    pub(super) async fn once(&self) -> Result {
        let (program, event) = (&self.command[0], self.event);
        let skip = |why: &str| {
            let helps = !self.stdin && misfit(&event.key, &[]).is_none();
            let advice = if helps { format!("; {STDIN_HELPS}") } else { String::new() };
            self.output.note(format!("the command does not run for {}: {why}{advice}", self.subject()));
        };
        if let Some(why) = misfit(&event.key, self.value_in_variable()) {
            skip(why);
            return Ok(());
        }
        check(program)?;
        match self.run(guarded(self.command, Rest::Stays)).await {
            Ok(status) if status.success() => {}
            Ok(status) => self.output.note(self.ended(status)),
            Err(error) if error.kind() == ErrorKind::ArgumentListTooLong => skip(TOO_LARGE),
            Err(error) => return Err(Failure::io(Path::new(program), &error)),
        }
        Ok(())
    }

    /// Repeats the command until it succeeds. Each run waits for any other that has the lock of `turn`.
    pub(super) async fn until_success(&self, turn: &Path) -> Result {
        let (program, mut pause) = (&self.command[0], PAUSES.0);
        let refused = |why: &str| {
            let what = format!("the command cannot run for {} in block {}", self.subject(), self.height);
            Failure::input(what, why).fix(format!("the cursor stays before this event; {STDIN_HELPS}"))
        };
        if let Some(why) = misfit(&[], self.value_in_variable()) {
            return Err(refused(why));
        }
        loop {
            match self.run(guarded_in_turn(self.command, turn)).await {
                Ok(status) if status.success() => return Ok(()),
                Ok(status) => {
                    let pause = humantime::format_duration(pause);
                    self.output.loud().note(format!("{}; trying again in {pause}", self.ended(status)));
                }
                Err(error) if error.kind() == ErrorKind::ArgumentListTooLong => {
                    return Err(refused(TOO_LARGE));
                }
                Err(error) => return Err(Failure::io(Path::new(program), &error)),
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }

    fn subject(&self) -> String {
        if self.event.key.is_empty() { format!("block {}", self.height) } else { shown(&self.event.key) }
    }

    fn ended(&self, status: ExitStatus) -> String {
        format!("{} ended with {status} for {}", self.command[0], self.subject())
    }

    fn value_in_variable(&self) -> &[u8] {
        if self.stdin { &[] } else { &self.event.value }
    }

    async fn run(&self, mut guard: tokio::process::Command) -> std::io::Result<ExitStatus> {
        let Event { kind, key, value, revision, index, .. } = self.event;
        let sealed =
            |field: &str| self.event.document["sealed"][field].as_str().unwrap_or_default().to_owned();
        guard
            .env("QUORATE_WATCH_EVENT", kind)
            .env("QUORATE_WATCH_ID", self.id)
            .env("QUORATE_WATCH_AUTHOR", sealed("author"))
            .env("QUORATE_WATCH_AUTHOR_STATE", sealed("author_state"))
            .env("QUORATE_WATCH_KEY_HEX", hex::encode(key))
            .env("QUORATE_WATCH_HEIGHT", self.height.to_string())
            .env("QUORATE_WATCH_REV", revision.as_deref().unwrap_or_default())
            .env("QUORATE_WATCH_INDEX", index.map(|index| index.to_string()).unwrap_or_default());
        match key.contains(&0) {
            true => guard.env_remove(KEY),
            false => guard.env(KEY, OsStr::from_bytes(key)),
        };
        if self.stdin {
            with_input(guard.env_remove(VALUE), value).await
        } else {
            guard.env(VALUE, OsStr::from_bytes(value)).status().await
        }
    }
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
    #[cfg_attr(not(target_os = "linux"), ignore = "other systems limit only the sum of all variables")]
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
