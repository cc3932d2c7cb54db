//! Reads lists of clients, either written by hand or exported from a spreadsheet.
//!
//! Each row of such a list grants access. So the reader refuses a row whose meaning is in doubt,
//! and reports every line that it passes over.

mod headings;
mod records;

use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::governance::progress::SkippedLine;
use crate::names::word;
use crate::text_files;
use headings::{Headings, find_by_order};
use quorate_crypto::public_key_from_text;
use quorate_types::text_file::{self, TextFileError, is_control};
use quorate_types::{NamedKey, PublicKey, limits};
use records::{KEY_BEGINS, Record, SEPARATORS, comment, key_in, may_be_comment, mentions_key, unpadded};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// How many line numbers a note names for each reason.
const MAX_TOLD: usize = 20;
/// How `client list` begins the state of a key that may not write, or not for long.
const BARRED: [&str; 3] = ["frozen since block ", "removed in block ", "replaced in block "];
/// The words with which people mark such a key.
const BARRING: [&str; 8] =
    ["frozen", "removed", "replaced", "revoked", "inactive", "disabled", "blocked", "deleted"];

/// Why a line, or a part of it, adds no client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Skipped {
    Title,
    Comment,
    CommentedKey,
    Barred,
    KeyInRemark,
}

impl Skipped {
    fn text(self) -> &'static str {
        match self {
            Self::Title => "a title or headings",
            Self::Comment => "a comment",
            Self::CommentedKey => "a key that is commented out",
            Self::Barred => "a key that is marked as frozen, removed or replaced",
            Self::KeyInRemark => "a further key in a remark",
        }
    }
}

/// The clients to add.
#[derive(Debug, Default)]
pub(super) struct List {
    pub(super) clients: Vec<NamedKey>,
    /// The line of each key, if the clients come from a file.
    lines: BTreeMap<PublicKey, usize>,
    skipped: Vec<(usize, Skipped)>,
    /// The headings of columns that have no effect, such as "role" or "expires".
    unused: BTreeSet<String>,
}

impl List {
    pub(super) fn of(clients: Vec<NamedKey>) -> Self {
        Self { clients, ..Self::default() }
    }

    pub(super) fn is_from_file(&self) -> bool {
        !self.lines.is_empty()
    }

    /// The name of `client`, and its line if it has one.
    pub(super) fn told(&self, client: &NamedKey) -> String {
        let line = self.lines.get(&client.key).map(|line| format!(" (line {line})"));
        format!("{}{}", word(&client.name), line.unwrap_or_default())
    }

    /// Says what was skipped, with one note for each reason.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut by_reason = BTreeMap::<Skipped, Vec<usize>>::new();
        self.skipped.iter().for_each(|(line, why)| by_reason.entry(*why).or_default().push(*line));
        let note = |(why, lines): (Skipped, Vec<usize>)| {
            let noun = if lines.len() == 1 { "line" } else { "lines" };
            format!("skipped {}: {noun} {}", why.text(), some_of(lines.iter().map(usize::to_string)))
        };
        let unused = Vec::from_iter(self.unused.iter().cloned()).join(", ");
        let unused = (!unused.is_empty()).then(|| format!("these columns have no effect: {unused}"));
        by_reason.into_iter().map(note).chain(unused).collect()
    }

    /// Everything that was skipped, for a JSON document.
    pub(super) fn skipped_lines(&self) -> Vec<SkippedLine> {
        self.skipped.iter().map(|&(line, why)| SkippedLine { line, why: why.text() }).collect()
    }
}

/// Lists the first of `items`, and counts the others.
pub(super) fn some_of(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(MAX_TOLD);
    let told = items.take(MAX_TOLD).collect::<Vec<_>>().join(", ");
    if more == 0 { told } else { format!("{told} and {more} more, which -o json lists") }
}

/// Reads a file that lists one client per row. `docs/operate/access.md` describes its forms.
pub(super) fn read(path: &Path) -> Result<List> {
    let text = text_files::read_at_most(path, text_file::MAX_BYTES).map_err(|error| {
        let failure = text_files::refused(path, &error);
        match error {
            TextFileError::Io(_) | TextFileError::TooLarge { .. } => failure,
            // The file does not say which code page it has, and a wrong guess would misspell a name
            // for ever.
            TextFileError::Encoding { line, .. } => Failure::input(
                format!("{} is not saved as UTF-8", path.display()),
                format!("line {line} has a letter in another encoding, as Excel's plain \"CSV\" writes it"),
            )
            .fix("in the spreadsheet, choose Save As, and the type \"CSV UTF-8\"")
            .fix(format!(
                "or convert it, here from Western Europe's encoding: iconv -f WINDOWS-1252 -t UTF-8 {} > utf8.csv",
                shell_word(path.as_os_str().as_encoded_bytes())
            )),
            _ => Failure::input(format!("{} cannot be read", path.display()), error.to_string()).fix(
                "in the spreadsheet, save the list as \"CSV UTF-8\"; a workbook such as .xlsx cannot be read",
            ),
        }
    })?;
    parse(&text).map_err(|(line, why)| match line {
        0 => Failure::input(format!("{} names no client", path.display()), why)
            .fix("write a client on each line: NAME,KEY"),
        line => Failure::input(format!("line {line} of {} is not a valid client entry", path.display()), why)
            .fix("write a client on each line: NAME,KEY; with more columns, begin with the headings: name,key,remark")
            .fix("to leave a line out, begin it with #"),
    })
}

/// Parses the clients in `text`. On error, returns the first bad line's number and a description of
/// the problem. Line number 0 means that the error concerns the whole text.
fn parse(text: &str) -> Result<List, (usize, String)> {
    // An editor that took the file for Windows-1252 has turned its byte-order mark into letters.
    let text = text.replace("ï»¿", "").replace("\r\n", "\n").replace('\r', "\n");
    let mut reader = Reader { separators: SEPARATORS.to_vec(), line: 1, ..Reader::default() };
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let bytes = reader.take(rest).map_err(|why| (reader.line, why))?;
        reader.line += rest[..bytes].matches('\n').count() + 1;
        rest = rest.get(bytes + 1..).unwrap_or_default();
    }
    if reader.list.clients.is_empty() {
        let why = ["it has no line with a key to add".to_owned()].into_iter().chain(reader.list.notes());
        return Err((0, why.collect::<Vec<_>>().join("; ")));
    }
    Ok(reader.list)
}

#[derive(Default)]
struct Reader {
    list: List,
    /// The number of the line on which the present record begins.
    line: usize,
    /// The separators to try. A list that was put together from several files may mix them.
    separators: Vec<char>,
    headings: Option<Headings>,
    /// Whether a row with a key was read.
    has_rows: bool,
    /// The line of the first row with more than two columns, and the columns of its name and key.
    first_wide: Option<(usize, (usize, usize))>,
}

impl Reader {
    fn skip(&mut self, why: Skipped) {
        self.list.skipped.push((self.line, why));
    }

    /// Reads the record at the start of `text`, and returns its length.
    fn take(&mut self, text: &str) -> Result<usize, String> {
        let line = text.split('\n').next().unwrap_or_default();
        let start = unpadded(line, &self.separators);
        if let Some(remark) = comment(start) {
            return self.take_comment(text, line, remark);
        }
        if start.starts_with("/*") || start.starts_with("<!--") {
            return Err("it begins a comment that may span several lines".to_owned());
        }
        if let Some(separator) = announced(start).filter(|_| !self.has_rows) {
            self.separators = vec![separator];
            return Ok(line.len());
        }
        if let Some(row) = listed(line) {
            self.take_row(&row, Ok((0, 1)))?;
            return Ok(line.len());
        }
        let mut records: Vec<Record> = self.records(text).collect();
        let is_whole = records.len() == self.separators.len();
        // A wrong separator can isolate a key in a remark, so prefer that of the headings, and then
        // the one that isolates the first key.
        let own = self.headings.as_ref().map(|headings| headings.record.separator);
        let key_before = |row: &Record| {
            row.keys().next().map(|key| row.cells[..key].iter().any(|cell| mentions_key(cell)))
        };
        let rows = records.iter().filter(|row| row.keys().next().is_some());
        if let Some(row) = rows.min_by_key(|row| (Some(row.separator) != own, key_before(row))) {
            let columns = match self.headings.as_ref().filter(|_| Some(row.separator) == own) {
                Some(headings) => headings.find(row),
                None => find_by_order(row),
            };
            self.take_row(row, columns)?;
            return Ok(row.bytes);
        }
        records.sort_by_key(|record| (record.bytes, record.filled().count()));
        let record = records.pop().filter(|record| is_whole || record.bytes > line.len());
        let record = record.ok_or("a quote is not closed")?;
        let bytes = record.bytes;
        self.take_keyless(record, &text[..bytes])?;
        Ok(bytes)
    }

    /// The record at the start of `text`, as each of the separators splits it.
    fn records(&self, text: &str) -> impl Iterator<Item = Record> {
        self.separators.iter().filter_map(move |separator| Record::at(text, *separator))
    }

    fn take_comment(&mut self, text: &str, line: &str, remark: &str) -> Result<usize, String> {
        let bytes = self.records(text).map(|record| record.bytes).max().unwrap_or(line.len());
        if mentions_key(&text[line.len()..bytes]) {
            return Err("it is a comment, but its quotes enclose a later line with a key".to_owned());
        }
        if mentions_key(line) {
            self.skip(Skipped::CommentedKey);
            return Ok(bytes);
        }
        // Headings may be commented out, or begin with a column called #.
        if !self.has_rows && !self.headings.as_ref().is_some_and(Headings::are_certain) {
            let is_column = remark.trim_start_matches(['"', ' ']).starts_with(&self.separators[..]);
            let records = self.records(if is_column { line } else { remark });
            let found = records.filter_map(Headings::of).find(Headings::are_certain);
            self.headings = found.or(self.headings.take());
        }
        self.skip(Skipped::Comment);
        Ok(bytes)
    }

    /// Takes a record that has no key in a cell of its own. `text` is that record's text.
    fn take_keyless(&mut self, record: Record, text: &str) -> Result<(), String> {
        if unpadded(text, &self.separators).is_empty() {
            return Ok(());
        }
        if mentions_key(text) {
            return Err(
                "its key has no column of its own; separate the columns by commas, semicolons or tabs"
                    .to_owned(),
            );
        }
        let is_repeated = self.headings.as_ref().is_some_and(|first| first.record.cells == record.cells);
        let has_mistyped_key = record
            .cells
            .iter()
            .any(|cell| cell.len() > 40 && cell.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        // Among the rows, this may be a client whose key is missing, or a title such as "former
        // clients" that changes the meaning of the rows below.
        let is_certain = |headings: &Option<Headings>| headings.as_ref().is_some_and(Headings::are_certain);
        let headings = Headings::of(record);
        let is_late = self.has_rows || (is_certain(&self.headings) && !is_certain(&headings));
        if has_mistyped_key || (is_late && !is_repeated) {
            return Err(format!("it has no public key (a key begins with {KEY_BEGINS})"));
        }
        self.headings = headings.or(self.headings.take());
        self.skip(Skipped::Title);
        Ok(())
    }

    /// Takes a `row` with a key. `columns` are those of its name and its key.
    fn take_row(&mut self, row: &Record, columns: Result<(usize, usize), String>) -> Result<(), String> {
        self.has_rows = true;
        let (name, key) = columns?;
        let is_mark = |cell: &String| comment(cell).is_some_and(str::is_empty);
        if comment(row.cell(name)).is_some() || row.cells[..key].iter().any(is_mark) {
            self.skip(Skipped::CommentedKey);
            return Ok(());
        }
        let mut remarks = row.filled().filter(|column| ![name, key].contains(column));
        let after_key = row.cell(key).split_once(' ').map_or("", |(_, remark)| remark);
        if is_barred(after_key) || remarks.any(|column| is_barred(row.cell(column))) {
            self.skip(Skipped::Barred);
            return Ok(());
        }
        if row.filled().take(1).chain([name]).any(|column| may_be_comment(row.cell(column))) {
            return Err("it begins like a comment; add a client with such a name by itself".to_owned());
        }
        let is_words = |remark: &str| !remark.starts_with(|letter: char| letter.is_ascii_digit());
        if row.cells[..key].iter().any(|cell| comment(cell).is_some_and(is_words)) {
            return Err("a column before its key begins like a comment".to_owned());
        }
        if let Some(headings) = &self.headings {
            headings.check_state(row, [name, key])?;
            self.list.unused.extend(headings.unused(row, [name, key]));
        }
        if row.cells.len() > 2 {
            let (line, columns) = *self.first_wide.get_or_insert((self.line, (name, key)));
            if columns != (name, key) {
                return Err(format!("its name and key are in other columns than those of line {line}"));
            }
        }
        let (name, text) = (row.cell(name), key_in(row.cell(key)).unwrap_or_default());
        if mentions_key(name) {
            return Err("its name contains a key".to_owned());
        }
        check_name(name)?;
        let key = public_key_from_text(text).map_err(|error| error.to_string())?;
        if let Some(other) = self.list.lines.insert(key, self.line) {
            return Err(format!("line {other} has the same key"));
        }
        if row.cells.iter().any(|cell| mentions_key(cell.strip_prefix(text).unwrap_or(cell))) {
            self.skip(Skipped::KeyInRemark);
        }
        self.list.clients.push(NamedKey { name: name.to_owned(), key });
        Ok(())
    }
}

/// The separator that a line such as `sep=;` announces.
fn announced(line: &str) -> Option<char> {
    let (start, rest) = line.split_at_checked("sep=".len())?;
    let separator =
        rest.chars().next().filter(|letter| !"\"#/".contains(*letter) && !letter.is_alphanumeric())?;
    (start.eq_ignore_ascii_case("sep=") && unpadded(rest, &[separator, ',', ';']).is_empty())
        .then_some(separator)
}

/// Whether `cell` is a mark such as "Revoked", "# removed in May" or "blocked 2026-03-01". A remark
/// such as "frozen foods" is none.
fn is_barred(cell: &str) -> bool {
    let mut words = cell.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    let is_when = |word: &str| {
        word.starts_with(|letter: char| letter.is_ascii_digit())
            || ["in", "on", "since", "by"].contains(&word)
    };
    words.next().is_some_and(|first| BARRING.iter().any(|word| first.eq_ignore_ascii_case(word)))
        && words.next().is_none_or(is_when)
}

/// Reads a line that `client list` has printed, to a pipe or to a terminal. Its names are quoted as
/// in JSON, and its states contain commas.
fn listed(line: &str) -> Option<Record> {
    let (name, rest) = line.split_at(line.rfind(KEY_BEGINS)?);
    let (key, state) = rest.split_once([' ', '\t'])?;
    let (name, state) = (name.strip_suffix([' ', '\t'])?.trim(), state.trim());
    let is_state = state == "active" || BARRED.iter().any(|start| state.starts_with(start));
    let name = if word(name) == name { name.to_owned() } else { serde_json::from_str(name).ok()? };
    let cells = vec![name, key_in(key)?.to_owned(), state.to_owned()];
    is_state.then_some(Record { separator: '\t', width: cells.len(), cells, bytes: line.len() })
}

/// Checks the name of a new client or operator. The ledger checks names too, but it would refuse
/// the whole proposed change without saying which name is bad.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        Err("the name is empty".to_owned())
    } else if name.len() > limits::MAX_NAME_BYTES {
        Err(format!("the name {} has more than {} bytes", word(name), limits::MAX_NAME_BYTES))
    } else if name.chars().any(is_control) {
        Err(format!("the name {} has characters that hide or reorder other text", word(name)))
    } else {
        Ok(())
    }
}

/// Each client of a list has a line, and a key of its own.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(text: &str) {
    let Ok(list) = parse(text) else { return };
    assert_eq!(list.clients.len(), list.lines.len());
    assert!(list.clients.iter().all(|client| list.lines.contains_key(&client.key)));
}

#[cfg(test)]
mod tests;
