//! Reads lists of clients, either written by hand or exported from a spreadsheet.
//!
//! Each row of such a list grants access. So the reader refuses a row whose meaning is in doubt,
//! and reports every line that it passes over.

use crate::failure::{Failure, Result};
use crate::governance::progress::SkippedLine;
use crate::lookalikes::is_invisible;
use crate::names::word;
use crate::table::{self, Column, Fault, Row, Source, excerpt};
use clap::Args;
use quorate_crypto::public_key_from_text;
use quorate_types::text_file::{self, TextFileError, is_control};
use quorate_types::{NamedKey, PublicKey, limits};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// How many line numbers a note names for each reason.
const MAX_TOLD: usize = 20;
/// How many rows may stand above the first key.
const MAX_TITLES: usize = 100;
/// The prefix of every public key in text form.
const KEY_BEGINS: &str = "qpk1";
/// The headings of the column with the names, the best one first.
const NAMES: [&str; 3] = ["name", "client name", "client"];
/// The words with which `client list` and people mark a key that may not write.
const BARRING: [&str; 8] =
    ["frozen", "removed", "replaced", "revoked", "inactive", "disabled", "blocked", "deleted"];
const FORM: &str = "write a client on each line: NAME,KEY; to leave a line out, begin it with #";

/// What the user says about a list.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub(crate) struct Form {
    /// The rows of the file above its first key are titles and a heading, whatever they say
    #[arg(long, requires = "file", conflicts_with_all = ["name", "public"])]
    heading: bool,
    /// Leave out these columns of the file, by heading or by number from 1. Any other filled column
    /// besides name and key stops the command
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', value_parser = Column::parse)]
    #[arg(requires = "file", conflicts_with_all = ["name", "public"])]
    ignore: Vec<Column>,
}

/// Why a line adds no client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Skipped {
    Title,
    Comment,
    CommentedKey,
    Barred,
}

impl Skipped {
    fn text(self) -> &'static str {
        match self {
            Self::Title => "a title or headings",
            Self::Comment => "a comment",
            Self::CommentedKey => "a key that is commented out",
            Self::Barred => "a key that is marked as frozen, removed or replaced",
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
        by_reason.into_iter().map(note).collect()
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
pub(super) fn read(path: &Path, form: &Form) -> Result<List> {
    parse(Source::open(path)?, form)
}

fn parse(mut source: Source, form: &Form) -> Result<List> {
    source.begin()?;
    let mut reader = Reader { form, name: source.name.clone(), list: List::default() };
    let (above, rows) = reader.rows(&mut source).map_err(|fault| source.bad(fault))?;
    reader.take(&above, &rows)?;
    reader.list.skipped.sort_unstable();
    if reader.list.clients.is_empty() {
        let why = ["it has no line with a key to add".to_owned()].into_iter().chain(reader.list.notes());
        let why = Vec::from_iter(why).join("; ");
        return Err(Failure::input(format!("{} names no client", reader.name), why).fix(FORM));
    }
    Ok(reader.list)
}

/// A row, after the number of its first line.
type Numbered = (usize, Row);

struct Reader<'a> {
    form: &'a Form,
    name: String,
    list: List,
}

impl Reader<'_> {
    fn bad(&self, line: usize, why: impl Into<String>, fix: impl Into<String>) -> Failure {
        Fault::new(why, fix).at(&format!("line {line} of {}", self.name))
    }

    /// Reads the rows above the first key, and the others. That key shows what separates the cells.
    fn rows(&mut self, source: &mut Source) -> Result<(Vec<Numbered>, Vec<Numbered>), Fault> {
        let mut separators = table::separators(source, None);
        let (mut above, mut rows) = (Vec::new(), Vec::new());
        while let Some(end) = source.line_at(0)? {
            if source.bytes_read > text_file::MAX_BYTES || above.len() > MAX_TITLES * separators.len() {
                let large = TextFileError::TooLarge { most: text_file::MAX_BYTES }.to_string();
                let why =
                    if rows.is_empty() { "no line up to here has a public key".to_owned() } else { large };
                return Err(Fault::new(why, "check that this is the right file"));
            }
            let line = usize::try_from(source.line).unwrap_or(usize::MAX);
            let text = String::from_utf8_lossy(&source.rest()[..end.end]).into_owned();
            let readings = table::readings(source, 0, &separators);
            if is_comment(&text) {
                let longest = readings.unwrap_or_default().iter().map(|row| (row.next, row.lines)).max();
                let (next, lines) = longest.unwrap_or((end.next, 1));
                if mentions_key(&String::from_utf8_lossy(&source.rest()[end.next..next])) {
                    return Err(Fault::new(
                        "it is a comment, but its quotes enclose a later line with a key",
                        FORM,
                    ));
                }
                let why = if mentions_key(&text) { Skipped::CommentedKey } else { Skipped::Comment };
                self.list.skipped.push((line, why));
                source.consume(next, lines);
                continue;
            }
            let mut readings = readings?;
            // A wrong separator can isolate a key in a remark, but not the first key.
            let has_key = |row: &Row| {
                let first = row.filled().find(|column| mentions_key(row.text(*column)));
                first.is_some_and(|column| is_key(cell(row, column)))
            };
            let found = match rows.is_empty() {
                true => readings
                    .iter()
                    .enumerate()
                    .filter(|(_, row)| has_key(row))
                    .max_by_key(|(_, row)| row.cells.len() > 1)
                    .map(|(at, _)| at),
                false => Some(0),
            };
            let (next, lines) =
                readings.iter().map(|row| (row.next, row.lines)).max().unwrap_or((end.next, 1));
            if readings.iter().any(|row| row.filled().all(|column| cell(row, column).is_empty())) {
                source.consume(next, lines);
            } else if let Some(found) = found {
                let row = readings.swap_remove(found);
                source.consume(row.next, row.lines);
                separators = vec![row.separator];
                above.retain(|(_, title): &Numbered| title.separator == row.separator);
                rows.push((line, row));
            } else if mentions_key(&String::from_utf8_lossy(&source.rest()[..next])) {
                let fix = "separate the columns by commas, semicolons or tabs";
                return Err(Fault::new("its key has no column of its own", fix));
            } else {
                above.extend(readings.into_iter().map(|row| (line, row)));
                source.consume(next, lines);
            }
        }
        Ok((above, rows))
    }

    fn take(&mut self, above: &[Numbered], rows: &[Numbered]) -> Result {
        let Some((first_line, first)) = rows.first() else { return Ok(()) };
        let named = Vec::from_iter(self.form.ignore.iter().filter_map(Column::name));
        let is_known = |row: &Row| {
            let has_key = row.names().iter().any(|name| name.to_lowercase().contains("key"));
            (has_key && NAMES.iter().any(|name| row.has(name)))
                || (!named.is_empty() && named.iter().all(|name| row.has(name)))
        };
        let known = above.iter().position(|(_, row)| is_known(row));
        if let Some((line, _)) = known.and_then(|at| above.get(at + 1)) {
            return Err(self.bad(
                *line,
                format!("it has no public key (a key begins with {KEY_BEGINS})"),
                FORM,
            ));
        }
        self.list.skipped.extend(above.iter().map(|(line, _)| (*line, Skipped::Title)));
        let heading = above.last().map(|(_, row)| row).filter(|row| row.filled().count() > 1);
        let width = rows.iter().map(|(_, row)| row.cells.len()).max().unwrap_or_default();
        let headings = heading.map_or_else(|| vec![String::new(); width], Row::names);
        let ignored = self.form.ignore.iter().map(|column| column.under(&headings));
        let ignored = ignored.collect::<Result<Vec<_>, _>>();
        let ignored = ignored.map_err(|why| self.bad(*first_line, why, "correct --ignore"))?;
        let headed = |names: &[&str]| {
            let is =
                |name: &str, at: &usize| headings[*at].eq_ignore_ascii_case(name) && !ignored.contains(at);
            names.iter().find_map(|name| (0..headings.len()).find(|at| is(name, at)))
        };
        let key = headed(&["key", "public key"])
            .or_else(|| first.filled().find(|at| is_key(cell(first, *at)) && !ignored.contains(at)))
            .ok_or_else(|| {
                self.bad(*first_line, "its key is in a column that is ignored", "correct --ignore")
            })?;
        let headed_name = headed(&NAMES).filter(|name| *name != key);

        let (mut clients, mut others) = (Vec::new(), BTreeSet::new());
        for (line, row) in rows {
            if let Some(why) = skipped(row, headed_name, heading) {
                self.list.skipped.push((*line, why));
                continue;
            }
            if !is_key(cell(row, key)) {
                let why =
                    format!("it has no public key in column {} (a key begins with {KEY_BEGINS})", key + 1);
                return Err(self.bad(
                    *line,
                    why,
                    format!("put a name that contains the separator in quotes; {FORM}"),
                ));
            }
            let says_more = |at: &usize| {
                let is_state = headings
                    .get(*at)
                    .is_some_and(|name| ["state", "status"].contains(&&*name.to_lowercase()));
                *at != key
                    && !ignored.contains(at)
                    && !(is_state && cell(row, *at).eq_ignore_ascii_case("active"))
            };
            others.extend(row.filled().filter(|at| !cell(row, *at).is_empty()).filter(says_more));
            clients.push((*line, row));
        }
        let Some((line, _)) = clients.first() else { return Ok(()) };
        // Of several columns, this one is only proposed, and a running number would be a poor name.
        let has_words = |at: &&usize| cell(first, **at).contains(char::is_alphabetic);
        let name = headed_name.or(others.iter().find(has_words).or(others.first()).copied());
        let name = name.ok_or_else(|| self.bad(*line, "the name of the client is missing", FORM))?;
        let length = heading.unwrap_or(first).cells.len();
        for (line, row) in &clients {
            // The cells up to the key are in place, since the key is.
            if row.width() > headings.len() || (name > key && length > 2 && row.cells.len() != length) {
                let why = format!("it has {} cells, but the table has {length} columns", row.cells.len());
                return Err(self.bad(
                    *line,
                    why,
                    "write empty cells too, and put a cell that contains the separator in quotes",
                ));
            }
        }
        let others = Vec::from_iter(others.into_iter().filter(|at| *at != name));
        if !others.is_empty() {
            return Err(self.further(&clients, &headings, name, &others));
        }
        if let Some((line, row)) = above.last().filter(|_| known.is_none() && !self.form.heading) {
            let why =
                format!("it has no public key, and is no heading such as name,key: it reads {}", row.told());
            return Err(self.bad(
                *line,
                why,
                "if it is a heading or a title, pass --heading; if it is a client, add its key",
            ));
        }
        for (line, row) in clients {
            self.add(line, row, name, key).map_err(|why| self.bad(line, why, FORM))?;
        }
        Ok(())
    }

    /// The failure of a list with `others` columns besides those of the `name` and the key.
    fn further(
        &self,
        clients: &[(usize, &Row)],
        headings: &[String],
        name: usize,
        others: &[usize],
    ) -> Failure {
        let told = |at: &usize| {
            let cells = BTreeSet::from_iter(
                clients.iter().map(|(_, row)| cell(row, *at)).filter(|cell| !cell.is_empty()),
            );
            let some = Vec::from_iter(cells.into_iter().take(3).map(excerpt)).join(", ");
            format!("column {} has {some}", table::selection(headings, &[*at]))
        };
        let why = format!(
            "further columns may say who shall write, or hold the names: {}",
            Vec::from_iter(others.iter().take(MAX_TOLD).map(told)).join("; ")
        );
        Failure::input(format!("{} has more than names and keys", self.name), why)
            .fix(format!(
                "to add the clients whatever these columns say, with names such as {}, pass --ignore {}",
                excerpt(cell(clients[0].1, name)),
                table::selection(headings, others)
            ))
            .fix("if the names are in another column, pass --ignore with all columns but that one and the key's")
    }

    fn add(&mut self, line: usize, row: &Row, name: usize, key: usize) -> Result<(), String> {
        if row.filled().take(1).chain([name]).any(|column| may_be_comment(cell(row, column))) {
            return Err("it begins like a comment; add a client with such a name by itself".to_owned());
        }
        let (whole, name) = (row.text(name), cell(row, name));
        // `client list` prints odd names as JSON strings.
        if (name.starts_with('"') && !whole.starts_with('"'))
            || (row.separator == b'\t' && name.contains("\\\\"))
        {
            return Err(format!("the quotes or backslashes in {} may not belong to the name", word(name)));
        }
        if mentions_key(name) {
            return Err("its name contains a key".to_owned());
        }
        check_name(name)?;
        let key = public_key_from_text(cell(row, key)).map_err(|error| error.to_string())?;
        if let Some(other) = self.list.lines.insert(key, line) {
            return Err(format!("line {other} has the same key"));
        }
        self.list.clients.push(NamedKey { name: name.to_owned(), key });
        Ok(())
    }
}

/// Why `row` adds no client, if it says so. `name` is the column of the names, if a heading tells it.
fn skipped(row: &Row, name: Option<usize>, heading: Option<&Row>) -> Option<Skipped> {
    if heading.is_some_and(|heading| heading.names() == row.names()) {
        return Some(Skipped::Title);
    }
    let name = name.or_else(|| row.filled().find(|column| !is_key(cell(row, *column))))?;
    if is_comment(cell(row, name)) {
        return Some(Skipped::CommentedKey);
    }
    row.filled().any(|column| column != name && is_barred(cell(row, column))).then_some(Skipped::Barred)
}

/// Whether `letter` shows nothing. The last two ranges belong to the letter before them, as in an emoji.
fn is_blank(letter: char) -> bool {
    letter.is_whitespace()
        || (is_invisible(letter) && !matches!(letter, '\u{fe00}'..='\u{fe0f}' | '\u{e0000}'..='\u{e0fff}'))
}

/// The text of a cell. An editor that took the file for Windows-1252 has made letters of its byte-order mark.
fn cell(row: &Row, column: usize) -> &str {
    row.text(column).trim_start_matches("ï»¿").trim_matches(is_blank)
}

/// Whether `text` begins with `#` or `//`, after the empty cells and quotes that a spreadsheet adds.
fn is_comment(text: &str) -> bool {
    let text = text
        .trim_start_matches("ï»¿")
        .trim_start_matches(|sign| is_blank(sign) || ",;|\"'“”„‘’".contains(sign));
    text.starts_with(['#', '＃']) || text.starts_with("//")
}

/// Whether `text` begins like a comment of some other language.
fn may_be_comment(text: &str) -> bool {
    let signs = text.split(char::is_alphanumeric).next().unwrap_or_default();
    signs.contains(['#', '＃', '♯', '/'])
        || signs.starts_with(|first| ";-–—%\\*<>!'‘’~:=".contains(first))
        || text.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("rem "))
}

/// Whether `cell` is a public key, right or mistyped.
fn is_key(cell: &str) -> bool {
    cell.get(..KEY_BEGINS.len()).is_some_and(|start| start.eq_ignore_ascii_case(KEY_BEGINS))
        && cell.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// Whether a key is anywhere in `text`. A mere mention, such as "qpk1...", is none.
fn mentions_key(text: &str) -> bool {
    text.as_bytes().windows(KEY_BEGINS.len() + 8).any(|some| {
        let (start, rest) = some.split_at(KEY_BEGINS.len());
        start.eq_ignore_ascii_case(KEY_BEGINS.as_bytes()) && rest.iter().all(u8::is_ascii_alphanumeric)
    })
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
    let source = Source::new(String::new(), Some(0), Box::new(std::io::Cursor::new(text.to_owned())));
    let Ok(list) = parse(source, &Form { heading: true, ignore: Vec::new() }) else { return };
    assert_eq!(list.clients.len(), list.lines.len());
    assert!(list.clients.iter().all(|client| list.lines.contains_key(&client.key)));
}

#[cfg(test)]
mod tests;
