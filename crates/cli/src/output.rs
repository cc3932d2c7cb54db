//! Writes data to stdout and human-readable notes to stderr. The JSON format includes everything
//! that the other formats show.

mod csv;
mod list;

use crate::colour::{self, Color, Line, Tone};
use crate::escape::{cell, escaped, for_terminal, harmless, shown};
use crate::failure::Failure;
use clap::ValueEnum;
use quorate_crypto::discretion::without_secrets;
use quorate_types::ErrorCode;
use serde_json::Value;
use std::io::{BufRead, IsTerminal, Read, Write};
use tracing::Level;

pub(crate) use csv::{may_be_escaped, may_be_guarded};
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
    /// JSON with each row of a table on its own line. Like jsonl for a command without a table.
    Records,
    /// A table as CSV, in which no cell runs as a formula. Only for commands that print a table.
    Csv,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    pub(crate) format: Format,
    pub(crate) quiet: bool,
    pub(crate) color: Color,
}

impl Output {
    pub(crate) fn is_json(self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl | Format::Records)
    }

    /// Whether to print the author of each change. Authors appear only in JSON, in CSV and on a terminal.
    /// Redirected text omits them, because a script that reads the text may expect a fixed set of
    /// columns.
    pub(crate) fn shows_names(self) -> bool {
        self.is_json() || self.format == Format::Csv || std::io::stdout().is_terminal()
    }

    /// The cell of a table that shows `bytes`. CSV has its own way to quote text.
    pub(crate) fn cell(self, bytes: &[u8]) -> String {
        match std::str::from_utf8(bytes) {
            Ok(text) if self.format == Format::Csv => text.to_owned(),
            _ => shown(bytes),
        }
    }

    /// Writes `document` to stdout if the format is JSON. In other formats, writes the string that
    /// the closure `text` returns.
    pub(crate) fn data(self, document: &Value, text: impl FnOnce() -> String) {
        let text = match self.format {
            Format::Json => escaped(&format!("{document:#}")),
            Format::Jsonl | Format::Records => escaped(&document.to_string()),
            Format::Table | Format::Plain | Format::Csv => harmless(&text()),
        };
        self.bytes_of(document, format!("{text}\n").as_bytes());
    }

    /// Like [`Output::data`], for the results of checks. A line's label, such as `PASS`, is coloured.
    pub(crate) fn checks(self, document: &Value, text: impl FnOnce() -> String) {
        if !self.colours_stdout() {
            return self.data(document, text);
        }
        self.bytes_of(document, (colour::labels(&harmless(&text())) + "\n").as_bytes());
    }

    /// Like [`Output::data`], for text in several tones.
    pub(crate) fn lines(self, document: &Value, lines: &[Line]) {
        let text =
            |is_coloured| lines.iter().map(|line| line.text(is_coloured)).collect::<Vec<_>>().join("\n");
        if !self.colours_stdout() {
            return self.data(document, || text(false));
        }
        self.bytes_of(document, (text(true) + "\n").as_bytes());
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
            end_without_output(&error, document, self);
        }
    }

    /// Writes a table to stdout, with `columns` as the headings of `rows`. If the format is JSON,
    /// writes `document` instead, whose field `name` has a record for each row.
    pub(crate) fn table(self, document: &Value, name: &str, columns: &[&str], rows: &[Vec<String>]) {
        match self.format {
            Format::Records => self.records(document[name].as_array().into_iter().flatten()),
            Format::Csv => self.csv(Some(columns), rows),
            _ => self.data(document, || self.rows(Some(columns), rows)),
        }
    }

    fn records(self, records: impl Iterator<Item = impl ToString>) {
        let text: String = records.map(|record| escaped(&record.to_string()) + "\n").collect();
        self.bytes_of(&Value::Null, text.as_bytes());
    }

    /// Writes `rows` as CSV. Without `columns`, they continue an earlier table.
    fn csv(self, columns: Option<&[&str]>, rows: &[Vec<String>]) {
        let is_terminal = std::io::stdout().is_terminal();
        let head = columns.map(|columns| csv::row(columns, is_terminal));
        let text: String =
            head.into_iter().chain(rows.iter().map(|row| csv::row(row, is_terminal))).collect();
        self.bytes_of(&Value::Null, text.as_bytes());
    }

    /// Like [`Output::table`], for cells that each have a tone.
    pub(crate) fn toned_table(
        self,
        document: &Value,
        name: &str,
        columns: &[&str],
        rows: &[Vec<(Tone, String)>],
    ) {
        let texts: Vec<Vec<String>> =
            rows.iter().map(|row| row.iter().map(|(_, text)| cell(text)).collect()).collect();
        if !self.colours_stdout() {
            return self.table(document, name, columns, &texts);
        }
        let table = self.rows(Some(columns), &texts);
        let mut lines = table.lines();
        let mut painted = Tone::Strong.paint(lines.next().unwrap_or_default()) + "\n";
        for (line, (row, texts)) in lines.zip(rows.iter().zip(&texts)) {
            let cells = row.iter().zip(texts).map(|((tone, _), text)| (*tone, text.as_str()));
            painted += &(colour::cells(line, cells) + "\n");
        }
        self.bytes_of(document, painted.as_bytes());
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
        self.labelled(Level::ERROR, &failure.text(self.is_json()));
    }

    /// The same output without `--quiet`, for a problem that would otherwise go unnoticed for ever.
    pub(crate) fn loud(self) -> Self {
        Self { quiet: false, ..self }
    }

    /// Writes a note for people to stderr, unless `--quiet` is given. A line's label, such as
    /// `warning:`, is coloured.
    pub(crate) fn note(self, text: impl AsRef<str>) {
        if !self.quiet {
            let level = if text.as_ref().starts_with("warning:") { Level::WARN } else { Level::INFO };
            self.labelled(level, &harmless(text.as_ref()));
        }
    }

    /// Like [`Output::note`], for one line in several tones.
    pub(crate) fn note_line(self, line: &Line) {
        if !self.quiet {
            to_stderr(line.text(self.colours_stderr()));
        }
    }

    fn labelled(self, level: Level, escaped: &str) {
        if quorate_system::is_journal(std::io::stderr()) {
            to_stderr(quorate_node::for_journal(level, escaped))
        } else if self.colours_stderr() {
            to_stderr(colour::labels(escaped))
        } else {
            to_stderr(escaped)
        }
    }

    pub(crate) fn colours_stderr(self) -> bool {
        !self.is_json() && self.color.is_on(std::io::stderr().is_terminal())
    }

    /// The format `plain` is for scripts, so only `--color always` colours it.
    fn colours_stdout(self) -> bool {
        match self.format {
            Format::Table => self.color.is_on(std::io::stdout().is_terminal()),
            Format::Plain => self.color == Color::Always,
            Format::Json | Format::Jsonl | Format::Records | Format::Csv => false,
        }
    }
}

/// Writes a line to stdout. If that fails, the program ends.
pub(crate) fn line(text: &str) {
    all(format!("{text}\n").as_bytes());
}

/// Writes bytes to stdout. If that fails, the program ends.
pub(crate) fn all(bytes: &[u8]) {
    if let Err(error) = to_stdout(bytes) {
        let output = Output { format: Format::Plain, quiet: false, color: Color::Never };
        end_without_output(&error, &Value::Null, output);
    }
}

fn to_stdout(bytes: &[u8]) -> std::io::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(bytes)?;
    stdout.flush()
}

/// Exits after a failed write to stdout. A full disk is reported as an error. A broken pipe is not
/// an error, because readers such as `head` close the pipe early.
fn end_without_output(error: &std::io::Error, document: &Value, output: Output) -> ! {
    if error.kind() == std::io::ErrorKind::BrokenPipe {
        std::process::exit(0);
    }
    let failure = lost_output(error, document);
    output.report(&failure);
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
pub(crate) fn end_with(message: &clap::Error, color: Color) -> ! {
    let styled = message.render();
    let text = |is_terminal| match color.is_on(is_terminal) {
        true => styled.ansi().to_string(),
        false => styled.to_string(),
    };
    if message.use_stderr() {
        to_stderr(text(std::io::stderr().is_terminal()).trim_end_matches('\n'));
    } else {
        all(text(std::io::stdout().is_terminal()).as_bytes());
    }
    std::process::exit(message.exit_code())
}

/// Writes a line to stderr, ignoring errors. If stderr goes to a full disk, the command must keep
/// running, because it may be holding a lock.
pub(crate) fn to_stderr(text: impl std::fmt::Display) {
    let _ = std::io::stderr().write_all(without_secrets(&format!("{text}\n")).as_bytes());
}

/// Asks a question on the terminal. Returns `None` without one, or without a clear answer.
pub(crate) fn ask(question: &str) -> Option<bool> {
    if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return None;
    }
    to_stderr(format!("{} Type yes or no.", harmless(question)));
    answer()
}

/// Reads yes or no from stdin.
pub(crate) fn answer() -> Option<bool> {
    let mut answer = String::new();
    std::io::stdin().lock().take(64).read_line(&mut answer).ok()?;
    match answer.trim().to_lowercase().as_str() {
        "yes" | "y" => Some(true),
        "no" | "n" => Some(false),
        _ => None,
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
