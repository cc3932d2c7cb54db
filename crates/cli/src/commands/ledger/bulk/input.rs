//! Chooses the reader for an input, and returns its records.

use super::entry::Base64;
use super::json::{self, Entries};
use super::layout::{Choices, LIST_AS_JSON, Layout, NOT_FOR_RECORDS};
use super::objects::Objects;
use super::record::{Record, Span, Unit};
use super::rows::Rows;
use crate::failure::{Failure, Result};
use crate::table::{Column, Fault, Source};
use clap::{Args, ValueEnum, value_parser};
use quorate_types::ErrorCode;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Rows of cells, as spreadsheets save them
    #[value(alias = "tsv")]
    Csv,
    /// The JSON of `kv list`, an array of its entries, or one entry on each line
    #[value(alias = "jsonl")]
    Json,
    /// Refused, with the advice to export JSON
    #[value(hide = true)]
    List,
}

/// How `kv import` reads its input.
#[derive(Clone, Debug, Args)]
pub(super) struct Reading {
    /// Store each whole row of CSV, or each object of JSON, as a JSON value under the key in --key-column
    ///
    /// The headings name the fields, and cells stay text unless --numbers names them. The command checks the whole input first.
    /// If a record is bad or a key repeats, it writes nothing.
    #[arg(long, requires = "key_column", conflicts_with_all = NOT_FOR_RECORDS)]
    pub(super) records: bool,
    /// Leave out these columns of CSV, or fields of JSON. Any other one besides key and value stops the import
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', value_parser = Column::parse)]
    ignore: Vec<Column>,
    /// Let a key occur more than once, and keep its last value
    #[arg(long)]
    pub(super) allow_repeats: bool,
    /// Put this text before each key
    #[arg(long, value_name = "TEXT")]
    prefix: Option<OsString>,
    /// Format of the input. By default it is detected
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Skip the lines before line N; the first line is 1. A heading still counts
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    from_line: Option<u64>,
    /// In JSON, skip the entries before entry N; the first entry is 1
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..), conflicts_with = "from_line")]
    from_entry: Option<u64>,
    /// What the JSON has in base64. By default nothing, but the export of another store raises a question
    #[arg(long, value_enum, value_name = "WHAT")]
    base64: Option<Base64>,
    #[command(flatten)]
    csv: Choices,
}

/// What an input holds.
pub(super) enum Content {
    Keys(Reading),
    /// Entries of `topic`, one on each line, of which the first to append is on line `from`.
    Lines {
        topic: Vec<u8>,
        from: u64,
        is_verbatim: bool,
    },
}

impl Content {
    /// The first line or entry that the user wants.
    pub(super) fn from(&self) -> u64 {
        match self {
            Self::Keys(reading) => reading.from_line.or(reading.from_entry).unwrap_or(1),
            Self::Lines { from, .. } => *from,
        }
    }
}

enum Reader {
    Empty,
    Table(Layout),
    Json(Entries),
    Rows(Rows),
    Objects(Objects),
    Lines(Vec<u8>),
}

impl Reader {
    fn unit(&self) -> Unit {
        if matches!(self, Self::Json(_) | Self::Objects(_)) { Unit::Entry } else { Unit::Line }
    }
}

pub(super) struct Input {
    pub(super) source: Source,
    reader: Reader,
    prefix: Vec<u8>,
    from: u64,
    /// Whether a warning has named a record whose fields SQL cannot read.
    has_hidden_fields: bool,
}

impl Input {
    /// Reads as much of `source` as it takes to know its format.
    pub(super) fn begin(mut source: Source, content: Content) -> Result<Self> {
        source.begin()?;
        let (from, mut prefix) = (content.from(), Vec::new());
        let reader = match content {
            Content::Keys(reading) => {
                prefix = reading.prefix.clone().unwrap_or_default().into_vec();
                reader_of_keys(&mut source, &reading, from)?
            }
            Content::Lines { topic, is_verbatim, .. } => {
                // Lines then have the numbers that `wc`, `sed` and `tail` give them.
                source.ends_at_return = false;
                if from == 1 && !is_verbatim {
                    settle_lines(&mut source).map_err(|fault| source.bad(fault))?;
                }
                Reader::Lines(topic)
            }
        };
        if reader.unit() == Unit::Line {
            source.skip_to(from)?;
        }
        Ok(Self { source, reader, prefix, from, has_hidden_fields: false })
    }

    pub(super) fn unit(&self) -> Unit {
        self.reader.unit()
    }

    pub(super) fn next(&mut self) -> Result<Option<Record>> {
        let mut found = self.read()?;
        // An empty key is refused, and a prefix must not hide it.
        if let Some(record) =
            found.as_mut().filter(|record| !record.key.is_empty() && !self.prefix.is_empty())
        {
            record.key = [&self.prefix[..], &record.key].concat();
        }
        if !self.has_hidden_fields
            && let Some(record) = &found
            && let Some(why) = quorate_sql::why_no_fields(&record.value)
        {
            self.has_hidden_fields = true;
            let place = self.unit().range(record.span);
            self.source.warn(&format!(
                "SQL will find no field of {place}, whose JSON has {why}; later records are not checked for this"
            ));
        }
        Ok(found)
    }

    fn read(&mut self) -> Result<Option<Record>> {
        let source = &mut self.source;
        let found = match &mut self.reader {
            Reader::Empty => Ok(None),
            Reader::Json(entries) => return entries.next(source, self.from),
            Reader::Table(layout) => layout.next(source),
            Reader::Rows(rows) => rows.next(source),
            Reader::Objects(objects) => return objects.next(source, self.from),
            Reader::Lines(topic) => line(source, topic),
        };
        found.map_err(|fault| source.bad(fault))
    }
}

fn reader_of_keys(source: &mut Source, reading: &Reading, from: u64) -> Result<Reader> {
    let misuse =
        |what: &str, why: &str, fix: &str| Err(Failure::new(ErrorCode::Usage).what(what).why(why).fix(fix));
    let has_choices =
        if reading.records { reading.csv.describe_rows() } else { reading.csv != Choices::default() };
    let format = match reading.format {
        Some(Format::List) => {
            let why = "it does not say when keys expire";
            return misuse("the text of kv list cannot be imported", why, LIST_AS_JSON);
        }
        None if reading.records
            && reading.csv.separator.is_none()
            && json::begins(source)
            && !has_cells(source) =>
        {
            Some(Format::Json)
        }
        None if reading.records => Some(Format::Csv),
        Some(Format::Json) if has_choices => {
            return misuse("an option does not fit --format", "it describes CSV", "leave it out");
        }
        None if has_choices
            && reading.csv.separator.is_none()
            && json::begins(source)
            && !has_cells(source) =>
        {
            return misuse(
                "the input is JSON, but an option describes CSV",
                "JSON has no columns to choose: each entry needs the fields `key` and `value`",
                "to store whole objects under one of their fields, pass --records --key-column FIELD; if the file \
                 is CSV, pass --format csv",
            );
        }
        None if has_choices => Some(Format::Csv),
        None => json::begins(source).then_some(Format::Json),
        given => given,
    };
    let reader = match (format, reading.from_line, reading.from_entry) {
        (Some(Format::Json), None, _) if reading.records => Some(Reader::Objects(Objects::new(&reading.csv))),
        (Some(Format::Json), None, _) => {
            Some(Reader::Json(Entries::new(reading.base64, reading.ignore.clone())))
        }
        (Some(Format::Json), ..) => {
            return misuse(
                "--from-line does not apply to JSON",
                "one line may hold many entries",
                "pass --from-entry",
            );
        }
        (.., Some(_)) => {
            return misuse("--from-entry applies only to JSON", "the input is not JSON", "pass --from-line");
        }
        _ if reading.base64.is_some() => {
            return misuse("--base64 applies only to JSON", "the input is not JSON", "leave it out");
        }
        _ if reading.records => Rows::find(source, &reading.csv, from)?.map(Reader::Rows),
        _ => Layout::find(source, &reading.csv, &reading.ignore, from)?.map(Reader::Table),
    };
    Ok(reader.unwrap_or(Reader::Empty))
}

/// Whether the JSON with which the input begins is only the first cell of a row.
fn has_cells(source: &mut Source) -> bool {
    let Ok(Some(line)) = source.line_at(0) else { return false };
    source.rest()[..line.end].windows(2).any(|pair| matches!(pair, [b'}' | b']', b'\t' | b';' | b'|']))
}

/// Asks the user if the first line suggests that the lines are not the entries.
fn settle_lines(source: &mut Source) -> Result<(), Fault> {
    let Some(line) = source.line_at(0)? else { return Ok(()) };
    let first = String::from_utf8_lossy(&source.rest()[..line.end]);
    let (why, way) = if ["{", "[", "[{"].contains(&first.trim()) {
        ("begins a JSON document of several lines", "put each record on one line, as jq -c does")
    } else if first.starts_with("INDEX\tBLOCK\t") || first.contains(r#""schema":"quorate.topic.read.v1""#) {
        (
            "is from topic read, which prints more than the entries",
            "take them from its JSON: jq -r '.entries[].entry'",
        )
    } else {
        return Ok(());
    };
    if (source.ask)(&format!("Line 1 {why}. Append each line as an entry all the same?")) == Some(true) {
        return Ok(());
    }
    Err(Fault::new(format!("it {why}"), format!("{way}; or, to append each line as it is, pass --verbatim")))
}

/// Reads the next line as an entry of `topic`. It may be empty, and need not be text.
fn line(source: &mut Source, topic: &[u8]) -> Result<Option<Record>, Fault> {
    let Some(line) = source.line_at(0)? else { return Ok(None) };
    let (span, value) = (Span::of(source.line), source.rest()[..line.end].to_vec());
    if source.line == 1 && line.end == line.next && value.contains(&b'\r') {
        let why = "the input has carriage returns but no line feed, so all of it would be one entry";
        return Err(Fault::new(why, r"pipe it through: tr '\r' '\n'"));
    }
    source.consume(line.next, 1);
    Ok(Some(Record { span, key: topic.to_vec(), value, expires_ms: None }))
}
