//! Writes data to stdout and human-readable notes to stderr. The JSON format includes everything
//! that the other formats show.

mod list;

use crate::escape::{cell, escaped, for_terminal, harmless};
use crate::failure::Failure;
use clap::ValueEnum;
use quorate_types::ErrorCode;
use serde_json::{Value, json};
use std::io::{IsTerminal, Write};

pub(crate) use list::List;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A table on a terminal, tab-separated text otherwise.
    Table,
    /// Tab-separated text.
    Plain,
    /// One JSON document.
    Json,
    /// JSON documents, one on each line.
    Jsonl,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    Auto,
    Always,
    Never,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    pub(crate) format: Format,
    pub(crate) quiet: bool,
    pub(crate) color: Color,
}

impl Output {
    pub(crate) fn is_json(self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl)
    }

    /// Whether to print the author of each change. Authors appear only in JSON and on a terminal.
    /// Redirected text omits them, because a script that reads the text may expect a fixed set of
    /// columns.
    pub(crate) fn shows_names(self) -> bool {
        self.is_json() || std::io::stdout().is_terminal()
    }

    /// Writes `document` to stdout if the format is JSON. In other formats, writes the string that
    /// the closure `text` returns.
    pub(crate) fn data(self, document: &Value, text: impl FnOnce() -> String) {
        let text = match self.format {
            Format::Json => escaped(&format!("{document:#}")),
            Format::Jsonl => escaped(&document.to_string()),
            Format::Table | Format::Plain => harmless(&text()),
        };
        self.bytes_of(document, format!("{text}\n").as_bytes());
    }

    /// Writes one event to stdout, for a streaming command such as `kv watch`. If the format is
    /// JSON, writes `document` on one line. In other formats, writes the string that the closure
    /// `text` returns.
    pub(crate) fn event(self, document: &Value, text: impl FnOnce() -> String) {
        let text = if self.is_json() { escaped(&document.to_string()) } else { harmless(&text()) };
        self.bytes_of(document, format!("{text}\n").as_bytes());
    }

    /// Writes a single value to stdout. If the format is JSON, writes `document`. In other formats,
    /// writes `value` byte for byte. On a terminal, a newline follows the value, and unprintable
    /// values are encoded with [`crate::escape::shown`].
    pub(crate) fn value(self, document: &Value, value: &[u8]) {
        if self.is_json() || std::io::stdout().is_terminal() {
            self.data(document, || for_terminal(value));
        } else {
            self.bytes_of(document, value);
        }
    }

    /// Writes `bytes` to stdout unchanged, whatever the format. `document` is the JSON form of the
    /// same answer. If the write fails, the error message includes the transaction id from
    /// `document`.
    pub(crate) fn bytes_of(self, document: &Value, bytes: &[u8]) {
        if let Err(error) = to_stdout(bytes) {
            end_without_output(&error, document, self.is_json());
        }
    }

    /// Writes a table to stdout, with `columns` as the headings of `rows`. If the format is JSON,
    /// writes `document` instead.
    pub(crate) fn table(self, document: &Value, columns: &[&str], rows: &[Vec<String>]) {
        self.data(document, || self.rows(Some(columns), rows));
    }

    /// Formats `rows` as a table. If `columns` is `None`, omits the headings, so that the rows
    /// continue an earlier table.
    fn rows(self, columns: Option<&[&str]>, rows: &[Vec<String>]) -> String {
        let rows = rows.iter().map(|row| row.iter().map(|text| cell(text)).collect::<Vec<_>>());
        if self.format == Format::Table && std::io::stdout().is_terminal() {
            let mut table = comfy_table::Table::new();
            if let Some(columns) = columns {
                table.set_header(columns.iter().copied());
            }
            return table.load_style(comfy_table::presets::NOTHING).add_rows(rows).to_string();
        }
        let head = columns.map(|columns| columns.join("\t"));
        head.into_iter().chain(rows.map(|row| row.join("\t"))).collect::<Vec<_>>().join("\n")
    }

    /// Writes `failure` to stderr, even if `--quiet` is given.
    pub(crate) fn report(self, failure: &Failure) {
        to_stderr(failure.text(self.is_json()));
    }

    /// Writes a note for people to stderr, unless `--quiet` is given.
    pub(crate) fn note(self, text: impl AsRef<str>) {
        if !self.quiet {
            to_stderr(harmless(text.as_ref()));
        }
    }

    /// Writes a note to stderr in two parts. The first part, `bold`, is highlighted; the second,
    /// `rest`, is plain.
    pub(crate) fn headline(self, bold: &str, rest: &str) {
        if !self.quiet {
            to_stderr(format_args!("{}{rest}", self.strong(bold)));
        }
    }

    /// Makes `text` bold if stderr is a terminal or the user asks for highlighting.
    fn strong(self, text: &str) -> String {
        let wanted = match self.color {
            Color::Always => true,
            Color::Never => false,
            Color::Auto => {
                // An empty variable counts as not set.
                let set = |name| std::env::var_os(name).filter(|value| !value.is_empty());
                let forced = set("CLICOLOR_FORCE").is_some_and(|value| value != "0");
                forced || (set("NO_COLOR").is_none() && std::io::stderr().is_terminal())
            }
        };
        if wanted { format!("\x1b[1m{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// Writes a line to stdout. If that fails, the program ends.
pub(crate) fn line(text: &str) {
    all(format!("{text}\n").as_bytes());
}

/// Writes bytes to stdout. If that fails, the program ends.
pub(crate) fn all(bytes: &[u8]) {
    if let Err(error) = to_stdout(bytes) {
        end_without_output(&error, &Value::Null, false);
    }
}

fn to_stdout(bytes: &[u8]) -> std::io::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(bytes)?;
    stdout.flush()
}

/// Exits after a failed write to stdout. A full disk is reported as an error. A broken pipe is not
/// an error, because readers such as `head` close the pipe early.
fn end_without_output(error: &std::io::Error, document: &Value, as_json: bool) -> ! {
    if error.kind() == std::io::ErrorKind::BrokenPipe {
        std::process::exit(0);
    }
    let failure = lost_output(error, document);
    to_stderr(failure.text(as_json));
    std::process::exit(i32::from(failure.exit()))
}

/// Returns the failure to report when a command cannot write its answer, `document`.
fn lost_output(error: &std::io::Error, document: &Value) -> Failure {
    let failure = Failure::new(ErrorCode::Io).what(format!("the output cannot be written: {error}"));
    match (document["outcome"].as_str(), document["txid"].as_str()) {
        (Some("committed"), Some(id)) => failure
            .txid(id)
            .why("only the output is lost: the transaction has committed")
            .fix(format!("see its result: quorate tx show {id}")),
        _ => failure
            .why("the file or device behind standard output accepts no more data")
            .fix("free space, or write to another place"),
    }
}

/// Prints `message`, a help text or usage error from clap, and exits.
pub(crate) fn end_with(message: &clap::Error) -> ! {
    match message.print() {
        Err(error) if !message.use_stderr() => end_without_output(&error, &Value::Null, false),
        _ => std::process::exit(message.exit_code()),
    }
}

/// Writes a line to stderr, ignoring errors. If stderr goes to a full disk, the command must keep
/// running, because it may be holding a lock.
pub(crate) fn to_stderr(text: impl std::fmt::Display) {
    let _ = std::io::stderr().write_all(format!("{text}\n").as_bytes());
}

/// Converts `bytes` to JSON. Valid UTF-8 becomes a string, and anything else becomes an object that
/// holds the bytes in hex.
pub(crate) fn bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "hex": hex::encode(bytes) }),
    }
}

/// Shortens a hash to its first eight and last four digits.
pub(crate) fn short(hash: &str) -> String {
    match (hash.get(..8), hash.get(hash.len().saturating_sub(4)..)) {
        (Some(head), Some(tail)) if hash.len() > 16 => format!("{head}...{tail}"),
        _ => hash.to_owned(),
    }
}

/// Formats a time as an RFC 3339 timestamp in UTC, with millisecond precision.
pub(crate) fn time(milliseconds: u64) -> String {
    quorate_proof::genesis_file::time_text(quorate_types::LedgerTime(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::lost_output;
    use serde_json::{Value, json};

    #[test]
    fn a_lost_answer_says_what_became_of_the_transaction() {
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        assert!(lost_output(&full, &Value::Null).sentence().contains("cannot be written"));
        let document = json!({ "outcome": "committed", "txid": "ab" });
        assert!(lost_output(&full, &document).sentence().contains("has committed"));
    }
}
