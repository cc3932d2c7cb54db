//! Writes log lines to stderr, either as human-readable text or as JSON.

use crate::config::{FileConfig, LogFormat};
use nix::poll::{PollFd, PollFlags, poll};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// How many log lines could not be written.
static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// How many log lines this process could not write.
pub(crate) fn lost_lines() -> u64 {
    LOST_LINES.load(Ordering::Relaxed)
}

/// Writes log lines. If a line cannot be written, for example because the disk is full, the writer
/// counts the line as lost and reports success. If the writer returned an error, `tracing` would
/// print that error with `eprintln!`, and `eprintln!` panics when stderr is not writable.
struct Lossy<'c, W> {
    to: W,
    lost: &'c AtomicU64,
}

impl<W: Write> Write for Lossy<'_, W> {
    /// `tracing` passes one whole line in each call, so each failed call counts as one lost line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.to.write_all(line).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// How long the logger waits for stderr to become writable when the reader is slow.
const PATIENCE_MS: u8 = 50;
/// If `poll` reports that a pipe is ready, the pipe accepts this many bytes without blocking.
const PIPE_BYTES: usize = 4_096;
/// Whether the last line was lost because the reader of stderr had stalled. If so, the logger does
/// not wait for stderr again: it writes the next line only if stderr is ready at once.
static IS_STUCK: AtomicBool = AtomicBool::new(false);

/// Writes log lines to stderr without blocking indefinitely. The replica must keep running even if
/// nothing reads stderr, for example because Ctrl-S has paused the terminal or the logging service
/// hangs.
struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let patience_ms = if IS_STUCK.load(Ordering::Relaxed) { 0 } else { PATIENCE_MS };
        let written = write_if_ready(io::stderr().lock(), line, patience_ms);
        let is_stuck = written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        IS_STUCK.store(is_stuck, Ordering::Relaxed);
        written.map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes `line`. Fails if `to` does not become writable within `patience_ms`.
fn write_if_ready(mut to: impl Write + AsFd, line: &[u8], patience_ms: u8) -> io::Result<()> {
    for part in line.chunks(PIPE_BYTES) {
        let mut ready = [PollFd::new(to.as_fd(), PollFlags::POLLOUT)];
        if poll(&mut ready, patience_ms)? == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        to.write_all(part)?;
    }
    Ok(())
}

/// Makes the writers of log lines. Under systemd, they tell the journal each line's priority.
pub struct Prioritised<F> {
    stderr: F,
    is_journal: bool,
}

impl<F> Prioritised<F> {
    /// `stderr` must return a writer to the standard error stream.
    pub fn new(stderr: F) -> Self {
        Self { stderr, is_journal: quorate_system::is_journal(io::stderr()) }
    }
}

/// Writes whole lines, each behind the priority of `level`, if there is one.
pub struct Lines<W> {
    to: W,
    level: Option<Level>,
}

impl<W: Write, F: Fn() -> W> MakeWriter<'_> for Prioritised<F> {
    type Writer = Lines<W>;

    fn make_writer(&self) -> Lines<W> {
        Lines { to: (self.stderr)(), level: None }
    }

    fn make_writer_for(&self, about: &Metadata<'_>) -> Lines<W> {
        Lines { to: (self.stderr)(), level: self.is_journal.then(|| *about.level()) }
    }
}

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        match self.level {
            None => self.to.write_all(lines)?,
            Some(level) => {
                self.to.write_all(for_journal(level, &String::from_utf8_lossy(lines)).as_bytes())?
            }
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Begins each of the `lines` with the syslog priority of `level`, which systemd's journal takes off again.
pub fn for_journal(level: Level, lines: &str) -> String {
    let priority = match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    };
    lines.split_inclusive('\n').flat_map(|line| [priority, line]).collect()
}

/// Returns the log level that `word` names. Also accepts common synonyms that `tracing` does not
/// know, such as `verbose`.
fn level(word: &str) -> Option<&'static str> {
    Some(match word.to_ascii_lowercase().as_str() {
        "0" | "off" | "none" => "off",
        "1" | "error" | "fatal" | "critical" => "error",
        "2" | "warn" | "warning" => "warn",
        "3" | "info" | "information" | "notice" => "info",
        "4" | "debug" | "verbose" => "debug",
        "5" | "trace" => "trace",
        _ => return None,
    })
}

/// Translates `text`, the value of `log.level`, into filter directives for `tracing`. Rejects a
/// misspelled or unknown level, because `tracing` would take the word for a module name and
/// suppress the logs of all real modules. If `text` sets no overall level and only lists modules,
/// the unlisted modules log at level `warn`.
fn directives(text: &str) -> Result<String, String> {
    let unknown = |word: &str| {
        format!("{word:?} is not a log level. The levels are off, error, warn, info, debug and trace")
    };
    let parts: Vec<&str> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    let has_level = parts.iter().any(|part| level(part).is_some());
    let has_module = parts.iter().any(|part| part.contains('='));
    let default = if parts.is_empty() { Some("info") } else { (!has_level).then_some("warn") };
    let mut found: Vec<String> = default.into_iter().map(str::to_owned).collect();
    for part in parts {
        let is_span = part.contains(['[', ']', '{', '}']);
        let is_module = has_level || has_module || part.starts_with("quorate") || part.contains("::");
        found.push(match (part.split_once('='), level(part)) {
            _ if is_span => part.to_owned(),
            (Some((module, word)), _) => format!("{module}={}", level(word).ok_or_else(|| unknown(word))?),
            (None, Some(level)) => level.to_owned(),
            (None, None) if is_module => part.to_owned(),
            (None, None) => return Err(unknown(part)),
        });
    }
    Ok(found.join(","))
}

fn filter(config: &FileConfig) -> Result<tracing_subscriber::EnvFilter, String> {
    tracing_subscriber::EnvFilter::try_new(directives(&config.log.level)?).map_err(|error| error.to_string())
}

/// Checks `log.level`.
///
/// # Errors
/// If it is malformed.
pub fn check_log_level(config: &FileConfig) -> Result<(), String> {
    filter(config).map(drop)
}

/// Sets up logging to stderr according to `config`.
///
/// # Errors
/// If `log.level` is malformed, or logging is set up already.
pub fn init_logging(config: &FileConfig, terminal: bool) -> Result<(), String> {
    init_logging_with_colour(config, terminal, terminal)
}

/// Like [`init_logging`], but the format `pretty` has colour only if `colour` is true.
///
/// # Errors
/// As [`init_logging`].
pub fn init_logging_with_colour(config: &FileConfig, terminal: bool, colour: bool) -> Result<(), String> {
    let filter = filter(config)?;
    let json = match config.log.format {
        LogFormat::Json => true,
        LogFormat::Pretty => false,
        LogFormat::Auto => !terminal,
    };
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Prioritised::new(|| Lossy { to: Stderr, lost: &LOST_LINES }));
    let result = if json {
        builder.json().flatten_event(true).try_init()
    } else {
        builder.with_ansi(colour).with_target(false).try_init()
    };
    result.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
