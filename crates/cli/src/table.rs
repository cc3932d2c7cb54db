//! Reads tables as spreadsheets and editors save them, for `kv import` and `client add --file`.
//!
//! Nothing here guesses: a heading that the caller knows names the columns, or the user does.

mod csv;
mod source;

pub(crate) use csv::Row;
#[cfg(test)]
pub(crate) use source::MAX_RECORD_BYTES;
pub(crate) use source::{Fault, Source, excerpt, not_utf8, open_file, text};

use crate::escape::{quoted, shell_word};
use crate::failure::Result;

/// The separators that a file may use without announcing them.
const SEPARATORS: [u8; 4] = *b"\t,;|";
/// How many rows are looked at to find the heading or the separator.
pub(crate) const FIRST_ROWS: usize = 20;

/// A column, as the user names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    /// Counts from 0.
    Number(usize),
    Name(String),
}

impl Column {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match text.parse::<usize>() {
            Ok(0) => Err("the first column has the number 1".to_owned()),
            Ok(number) => Ok(Self::Number(number - 1)),
            Err(_) => Ok(Self::Name(text.trim().to_owned())),
        }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Name(name) => Some(name),
            Self::Number(_) => None,
        }
    }

    /// Finds this column among `headings`. A number beyond them may be a heading, such as 2024.
    pub(crate) fn under(&self, headings: &[String]) -> Result<usize, String> {
        match self {
            Self::Number(number) if *number < headings.len() => Ok(*number),
            Self::Number(number) => {
                self.among(headings, "heading").map_err(|_| format!("it has no column {}", number + 1))
            }
            Self::Name(_) => self.among(headings, "heading"),
        }
    }

    /// Finds this name among `names`, which are those of a `kind` such as "field". Case counts only if
    /// several match. Fails with the reason.
    pub(crate) fn among(&self, names: &[String], kind: &str) -> Result<usize, String> {
        let wanted = match self {
            Self::Name(name) => name.clone(),
            Self::Number(number) => (number + 1).to_string(),
        };
        let mut found = Vec::from_iter((0..names.len()).filter(|at| names[*at] == wanted));
        if found.is_empty() {
            let lower = wanted.to_lowercase();
            found.extend((0..names.len()).filter(|at| names[*at].to_lowercase() == lower));
        }
        match found[..] {
            [only] => Ok(only),
            [] => Err(format!("it has no {kind} {}, only {}", excerpt(&wanted), excerpt(&names.join(", ")))),
            _ => Err(format!("more than one {kind} could be {}", excerpt(&wanted))),
        }
    }
}

/// The value for an option such as `--ignore` that selects exactly `columns`, as a word for the shell.
pub(crate) fn selection(headings: &[String], columns: &[usize]) -> String {
    let one = |at: &usize| {
        let name = headings.get(*at).map_or("", String::as_str);
        let is_plain =
            name.starts_with(char::is_alphabetic) && name.len() <= 64 && !name.contains([',', '\n']);
        match is_plain && Column::Name(name.to_owned()).under(headings) == Ok(*at) {
            true => name.to_owned(),
            false => (at + 1).to_string(),
        }
    };
    shell_word(Vec::from_iter(columns.iter().map(one)).join(",").as_bytes())
}

/// The separators that the table may use, unless the user has `chosen` one.
pub(crate) fn separators(source: &mut Source, chosen: Option<u8>) -> Vec<u8> {
    let announced = announced(source);
    chosen.or(announced).map_or(SEPARATORS.to_vec(), |one| vec![one])
}

/// Consumes a first line such as `sep=;`, and returns its separator.
fn announced(source: &mut Source) -> Option<u8> {
    let line = source.line_at(0).ok()??;
    let first = &source.rest()[..line.end];
    let first = first.strip_prefix(b"\"").unwrap_or(first);
    let (start, [separator, after @ ..]) = first.split_at_checked(4)? else { return None };
    let separator = *separator;
    if !start.eq_ignore_ascii_case(b"sep=") || !after.iter().all(|byte| [b'"', separator].contains(byte)) {
        return None;
    }
    source.consume(line.next, 1);
    Some(separator)
}

/// The row at `offset`, as each of `separators` splits it. Fails if it is no row with any of them.
pub(crate) fn readings(source: &mut Source, offset: usize, separators: &[u8]) -> Result<Vec<Row>, Fault> {
    let (mut rows, mut fault) = (Vec::new(), None);
    for separator in separators {
        match Row::at(source, offset, *separator) {
            Ok(row) => rows.extend(row),
            Err(found) => fault = Some(found),
        }
    }
    fault.filter(|_| rows.is_empty()).map_or(Ok(rows), Err)
}

/// Looks in the first rows for one that `is_heading`, and consumes the titles above it. A title has one
/// cell, or stands before line `from`. With `is_first`, the search ends at a row that is no title.
pub(crate) fn heading(
    source: &mut Source,
    separators: &[u8],
    is_heading: impl Fn(&Row) -> bool,
    from: u64,
    is_first: bool,
) -> Result<Option<Row>> {
    let (mut offset, mut line) = (0, source.line);
    let (mut title, mut data) = (None, None);
    for _ in 0..FIRST_ROWS {
        if data.is_some() && (is_first || !source.has_line_at(offset)) {
            break;
        }
        let mut rows = readings(source, offset, separators).unwrap_or_default();
        if let Some(found) = rows.iter().position(|row| row.filled().count() > 1 && is_heading(row)) {
            if let Some(data) = data {
                let why = format!("it has several cells, but line {line} looks like the heading");
                let fix = format!("to skip the rows above the heading, pass --from-line {line}");
                return Err(Fault::new(why, fix).at(&format!("line {data} of {}", source.name)));
            }
            if title.is_some() {
                source.notes.push(format!("line {line} is the heading; the lines above it are skipped"));
            }
            source.consume(offset, line - source.line);
            let row = rows.swap_remove(found);
            return Ok(Some(Row { next: row.next - offset, ..row }));
        }
        let Some(row) = rows.iter().max_by_key(|row| row.filled().count()) else { break };
        if line >= from && rows.iter().all(|row| row.width() > 0) {
            title = Some(line);
            if row.filled().count() > 1 && !row.is_comment() {
                data = data.or(title);
            }
        }
        (offset, line) = (row.next, line + row.lines);
    }
    Ok(None)
}

/// Consumes blank rows, and returns the next row, split at the one separator that fits the table.
pub(crate) fn first_row(source: &mut Source, separators: &[u8]) -> Result<Option<Row>, Fault> {
    let mut rows = loop {
        let rows = readings(source, 0, separators)?;
        let Some(blank) = rows.iter().find(|row| row.width() == 0) else { break rows };
        source.consume(blank.next, blank.lines);
    };
    // The first quote opens a cell if it follows a separator. But between tabs, text often has no quoting.
    let line = source.line_at(0)?.map_or(&[][..], |line| &source.rest()[..line.end]);
    if let Some([start @ .., last]) = memchr::memchr(b'"', line).map(|at| &line[..at])
        && separators.contains(last)
        && (*last == b'\t' || !start.contains(&b'\t'))
    {
        let separator = *last;
        return Row::at(source, 0, separator);
    }
    if rows.iter().all(|row| row.cells.len() == 1) {
        return Ok(rows.pop());
    }
    rows.retain(|row| row.cells.len() > 1);
    if let [first, second, ..] = &rows[..] {
        let [first, second] = [first.separator, second.separator];
        rows.retain(|row| later_rows(source, row).iter().all(|later| later.cells.len() == row.cells.len()));
        // Text often has commas and semicolons, but hardly tabs.
        if rows.len() != 1 && rows.first().is_none_or(|row| row.separator != b'\t') {
            let why = format!("both {} and {} could separate its cells", quoted(&[first]), quoted(&[second]));
            let word = |sign| if sign == b'\t' { "tab".to_owned() } else { shell_word(&[sign]) };
            return Err(Fault::new(
                why,
                format!("pass --separator {} or --separator {}", word(first), word(second)),
            ));
        }
    }
    Ok(rows.into_iter().next())
}

/// Some rows after the `first`, as far as they have arrived.
pub(crate) fn later_rows(source: &mut Source, first: &Row) -> Vec<Row> {
    let (mut rows, mut offset) = (Vec::new(), first.next);
    while rows.len() < FIRST_ROWS
        && source.has_line_at(offset)
        && let Ok(Some(row)) = Row::at(source, offset, first.separator)
    {
        offset = row.next;
        rows.push(row);
    }
    rows.retain(|row| row.width() > 0);
    rows
}
