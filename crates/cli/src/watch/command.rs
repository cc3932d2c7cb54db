//! Runs the user's command for the events of a watch. The command is terminated if the watch ends first.

use super::event::Event;
use crate::escape::shown;
use crate::failure::{Failure, Result};
use crate::guarded::{Rest, code, find_program, guarded, guarded_in_turn};
use crate::output::Output;
use quorate_types::ErrorCode;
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
const TOO_LARGE: &str = "is too long beside the command's other variables and arguments";

/// The command for one event.
pub(super) struct Call<'a> {
    pub(super) output: Output,
    /// The program, followed by its arguments. Not empty.
    pub(super) command: &'a [String],
    /// Whether to pass the value on standard input.
    pub(super) stdin: bool,
    /// Whether to pass the name only in hex.
    pub(super) hex_key: bool,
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
    /// Runs the command once, and fails if it does. With a `turn`, repeats it until it succeeds, and each run
    /// waits for any other that has the lock of that file.
    pub(super) async fn run(self, turn: Option<&Path>) -> Result {
        let (command, mut pause) = (self.command, PAUSES.0);
        if turn.is_none() {
            check(&command[0])?;
        }
        if let Some(why) = misfit(KEY, &self.event.key).filter(|_| !self.hex_key) {
            let fix = format!("add --hex-key, and let the command read {KEY}_HEX");
            return Err(self.not_run(KEY, &format!("the name {why}"), &fix, turn));
        }
        if let Some(why) = misfit(VALUE, &self.event.value).filter(|_| !self.stdin) {
            return Err(self.needs_stdin(why, turn));
        }
        loop {
            let guard = match turn {
                Some(turn) => guarded_in_turn(command, turn),
                None => guarded(command, Rest::Stays),
            };
            let ended = self.attempt(guard).await;
            match ended {
                Ok(status) if status.success() => return Ok(()),
                Ok(status) if turn.is_none() => {
                    return Err(Failure::new(ErrorCode::Io)
                        .what(self.ended(status))
                        .why("if the watch went on, this event would be lost")
                        .fix(self.resume())
                        .fix("to repeat a command until it succeeds, add --cursor FILE; to ignore its failures, let it exit with 0")
                        .exiting(code(status)));
                }
                Ok(status) => {
                    let length = humantime::format_duration(pause);
                    self.output.loud().note(format!("{}; trying again in {length}", self.ended(status)));
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(PAUSES.1);
                }
                Err(error) if error.kind() == ErrorKind::ArgumentListTooLong && !self.stdin => {
                    return Err(self.needs_stdin(TOO_LARGE, turn));
                }
                Err(error) => return Err(Failure::io(Path::new(&command[0]), &error)),
            }
        }
    }

    fn needs_stdin(&self, why: &str, turn: Option<&Path>) -> Failure {
        let fix = "add --stdin, which passes every value on standard input";
        self.not_run(VALUE, &format!("the value {why}"), fix, turn)
    }

    /// A shell would take an unset variable for an empty one, so the command must not run without it.
    fn not_run(&self, variable: &str, why: &str, fix: &str, turn: Option<&Path>) -> Failure {
        let what = format!("{variable} cannot be set for {}, so the command was not run", self.subject());
        let failure = Failure::input(what, why).fix(fix);
        if turn.is_some() { failure } else { failure.fix(self.resume()) }
    }

    fn resume(&self) -> String {
        format!("to continue with this event's block: --from-block {}", self.height)
    }

    fn subject(&self) -> String {
        if self.event.key.is_empty() { format!("block {}", self.height) } else { shown(&self.event.key) }
    }

    fn ended(&self, status: ExitStatus) -> String {
        format!("{} ended with {status} for {}", self.command[0], self.subject())
    }

    async fn attempt(&self, mut guard: tokio::process::Command) -> std::io::Result<ExitStatus> {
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
        match self.hex_key {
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

/// Says why the environment `variable` cannot hold `bytes`. `None` if it can.
fn misfit(variable: &str, bytes: &[u8]) -> Option<&'static str> {
    if bytes.contains(&0) {
        Some("has a zero byte")
    } else if variable.len() + bytes.len() + 2 > MAX_VARIABLE_BYTES {
        Some("is too long for a variable")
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
        assert_eq!(misfit(VALUE, longest.as_bytes()), None);
        let run = |value: &str| std::process::Command::new("true").env(VALUE, value).status();
        assert!(run(&longest).expect("it fits").success());
        let longer = format!("{longest}x");
        assert!(misfit(VALUE, longer.as_bytes()).is_some() && run(&longer).is_err());
        assert!(misfit(VALUE, b"a\0").is_some());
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
