//! Finds out from the first rows of a table what separates its cells, whether it has a heading, and
//! which columns hold keys and values. Asks for an option where that is in doubt.

use super::csv::{Row, is_blank};
use super::record::{Record, Span};
use super::source::{Fault, Source, excerpt};
use super::{guesses, listed};
use crate::escape::quoted;
use crate::failure::Result;
use crate::output::may_be_guarded;
use clap::Args;

/// The separators that a file may use without announcing them.
const SEPARATORS: [u8; 4] = *b"\t,;|";
/// In how many rows the heading is looked for.
const FIRST_ROWS: usize = 20;
const CHOOSE: &str = "choose two columns by heading or number: --key-column COLUMN --value-column COLUMN";

/// What the user says about a CSV file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Choices {
    /// CSV column with the keys: its heading, or its number from 1. By default `key`, or the first of two.
    /// With --records, also a field of JSON
    #[arg(long, value_name = "COLUMN", value_parser = column)]
    pub(super) key_column: Option<Column>,
    /// CSV column with the values. By default `value`, or the second of two
    #[arg(long, value_name = "COLUMN", value_parser = column)]
    value_column: Option<Column>,
    /// Character between the cells of CSV, or `tab`. By default it is detected
    #[arg(long, visible_alias = "delimiter", value_name = "CHARACTER", value_parser = separator)]
    pub(super) separator: Option<u8>,
    /// The first row of CSV is a heading, whatever it says, and all other rows are data
    #[arg(long, alias = "header")]
    heading: bool,
    /// All rows of CSV are data
    #[arg(long, alias = "no-header", conflicts_with = "heading")]
    no_heading: bool,
    /// Rows of CSV may lack their last cells, or end with further empty ones
    #[arg(long)]
    pub(super) uneven_rows: bool,
    /// With --records, store the cells of these CSV columns as numbers, and empty ones as null
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', value_parser = column, requires = "records")]
    #[arg(conflicts_with_all = ["value_column", "no_heading", "base64"])]
    pub(super) numbers: Vec<Column>,
    /// Decimal mark of those numbers. By default a point
    #[arg(long, value_name = "MARK", value_parser = decimal, requires = "numbers")]
    #[arg(conflicts_with_all = ["value_column", "no_heading", "base64"])]
    pub(super) decimal: Option<char>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Column {
    /// Counts from 0.
    Number(usize),
    Name(String),
}

impl Column {
    /// Finds this name among `names`, which are those of a `kind` such as "heading". Case counts only if
    /// several match. Fails with the reason.
    pub(super) fn among(&self, names: &[String], kind: &str) -> Result<usize, String> {
        let wanted = match self {
            Self::Name(name) => name.clone(),
            Self::Number(number) => (number + 1).to_string(),
        };
        if let Some(exact) = names.iter().position(|name| *name == wanted) {
            return Ok(exact);
        }
        let (lower, wanted) = (wanted.to_lowercase(), quoted(wanted.as_bytes()));
        match Vec::from_iter((0..names.len()).filter(|at| names[*at].to_lowercase() == lower))[..] {
            [only] => Ok(only),
            [] => Err(format!("it has no {kind} {wanted}, only {}", excerpt(&names.join(", ")))),
            _ => Err(format!("more than one {kind} could be {wanted}")),
        }
    }
}

fn column(text: &str) -> Result<Column, String> {
    match text.parse::<usize>() {
        Ok(0) => Err("the first column has the number 1".to_owned()),
        Ok(number) => Ok(Column::Number(number - 1)),
        Err(_) => Ok(Column::Name(text.trim().to_owned())),
    }
}

fn decimal(text: &str) -> Result<char, String> {
    text.parse()
        .ok()
        .filter(|mark| ['.', ','].contains(mark))
        .ok_or_else(|| "give a point or a comma".to_owned())
}

fn separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | br"\t" => Ok(b'\t'),
        [one] if !b"\"\r\n".contains(one) => Ok(*one),
        _ => Err("give one ASCII character other than a quote, or `tab`".to_owned()),
    }
}

impl Choices {
    fn columns(&self) -> [(Option<&Column>, &'static str); 2] {
        [(self.key_column.as_ref(), "key"), (self.value_column.as_ref(), "value")]
    }

    /// The choices by which the name of the key's column alone marks the heading.
    pub(super) fn of_key_alone(&self) -> Self {
        Self { value_column: self.key_column.clone(), ..self.clone() }
    }

    /// Whether they say anything that applies only to CSV, even with `--records`.
    pub(super) fn describe_rows(&self) -> bool {
        self.separator.is_some() || self.heading || self.uneven_rows || !self.numbers.is_empty()
    }

    /// Whether `row` has the names that mark a heading.
    fn is_heading(&self, row: &Row) -> bool {
        let names = row.names();
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let by_number = self.columns().map(|(chosen, _)| matches!(chosen, Some(Column::Number(_))));
        self.columns().iter().all(|(chosen, default)| match chosen {
            Some(Column::Name(name)) => has(&name.to_lowercase()),
            Some(Column::Number(_)) if by_number != [true; 2] => true,
            _ => has(default),
        })
    }
}

/// The form of a table.
pub(super) enum Table {
    /// The text of `kv list`.
    Listed,
    Csv(Layout),
}

/// Where a CSV file has its keys and values.
pub(super) struct Layout {
    separator: u8,
    key: usize,
    value: usize,
    /// The number of columns in use. A longer row probably has a separator within a cell.
    width: usize,
    /// The number of cells that each row must have. With two columns, none can take another's place,
    /// so there may be further empty ones.
    cells: Option<usize>,
    /// The cells in the columns of keys and values that would make a later row a heading.
    heading: Option<[Vec<u8>; 2]>,
    /// Whether a spreadsheet may have made this file from the text of `kv list`.
    may_have_escapes: bool,
}

/// Reads the start of a table, and leaves `source` before its first row of data. Lines before `from`
/// may be bad. Returns `None` if the table has no rows.
pub(super) fn find(source: &mut Source, choices: &Choices, is_csv: bool, from: u64) -> Result<Option<Table>> {
    let separators = separators(source, choices);
    if !choices.no_heading
        && let Some(row) = heading(source, choices, &separators, from)?
    {
        if !is_csv && source.rest()[..row.next].trim_ascii() == listed::HEADING {
            return Ok(Some(Table::Listed));
        }
        let layout = Layout::of(&row, true, choices).map_err(|fault| source.bad(fault))?;
        if [layout.key, layout.value]
            .iter()
            .filter_map(|at| row.cells.get(*at))
            .any(|name| name.trim_ascii() != name)
        {
            source.notes.push("warning: the heading has spaces around its names; such spaces in other rows become part of keys and values".to_owned());
        }
        layout.pass_heading(source, &row);
        let may_have_escapes = !is_csv && row.names().iter().any(|name| name == "revision");
        return Ok(Some(Table::Csv(Layout { may_have_escapes, ..layout })));
    }
    let mut found = by_first_row(source, choices, &separators, from);
    if found.is_err() && source.line < from && !choices.heading {
        source.skip_to(from)?;
        found = by_first_row(source, choices, &separators, from);
    }
    Ok(found.map_err(|fault| source.bad(fault))?.map(Table::Csv))
}

/// The separators that the table may use.
pub(super) fn separators(source: &mut Source, choices: &Choices) -> Vec<u8> {
    let announced = announced(source);
    choices.separator.or(announced).map_or(SEPARATORS.to_vec(), |one| vec![one])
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
fn readings(source: &mut Source, offset: usize, separators: &[u8]) -> Result<Vec<Row>, Fault> {
    let (mut rows, mut fault) = (Vec::new(), None);
    for separator in separators {
        match Row::at(source, offset, *separator) {
            Ok(row) => rows.extend(row),
            Err(found) => fault = Some(found),
        }
    }
    fault.filter(|_| rows.is_empty()).map_or(Ok(rows), Err)
}

/// Consumes blank rows, and returns the [`readings`] of the row after them. Empty at the end of the input.
pub(super) fn first_readings(source: &mut Source, separators: &[u8]) -> Result<Vec<Row>, Fault> {
    loop {
        let rows = readings(source, 0, separators)?;
        let Some(blank) = rows.iter().find(|row| row.width() == 0) else { return Ok(rows) };
        source.consume(blank.next, blank.lines);
    }
}

/// Looks for a heading in the first rows, and consumes the titles above it. Once a row may be data,
/// does not wait for a pipe to bring more.
pub(super) fn heading(
    source: &mut Source,
    choices: &Choices,
    separators: &[u8],
    from: u64,
) -> Result<Option<Row>> {
    let (mut offset, mut line, mut may_wait) = (0, source.line, true);
    let (mut title, mut data) = (None, None);
    for _ in 0..FIRST_ROWS {
        if !may_wait && (choices.heading || !source.has_line_at(offset)) {
            break;
        }
        let mut rows = readings(source, offset, separators).unwrap_or_default();
        if let Some(found) = rows.iter().position(|row| choices.is_heading(row)) {
            if let Some(data) = data {
                let why = format!("it looks like data, but line {line} looks like the heading");
                let fix = match choices.key_column.is_some() && choices.key_column == choices.value_column {
                    true => format!("to skip the rows above the heading, pass --from-line {line}"),
                    false => format!(
                        "if all rows are data, pass --no-heading; to skip those above the heading, --from-line {line}"
                    ),
                };
                return Err(Fault::new(why, fix).at(&format!("line {data} of {}", source.name)));
            }
            if title.is_some() {
                source.notes.push(format!("line {line} is the heading; the lines above it are skipped"));
            }
            source.consume(offset, line - source.line);
            let row = rows.swap_remove(found);
            return Ok(Some(Row { next: row.next - offset, ..row }));
        }
        let filled = |row: &Row| row.cells.iter().filter(|cell| !is_blank(cell)).count();
        let Some(row) = rows.iter().max_by_key(|row| filled(row)) else { break };
        if line >= from && rows.iter().all(|row| filled(row) > 0) {
            title = Some(line);
            if filled(row) > 1 && !row.cells[0].starts_with(b"# ") {
                (data, may_wait) = (data.or(title), false);
            }
        }
        (offset, line) = (row.next, line + row.lines);
    }
    Ok(None)
}

/// The layout of a table in which no row has the names of a heading.
fn by_first_row(
    source: &mut Source,
    choices: &Choices,
    separators: &[u8],
    from: u64,
) -> Result<Option<Layout>, Fault> {
    let mut rows = first_readings(source, separators)?;
    if rows.is_empty() {
        return Ok(None);
    }
    if listed::is_terminal_heading(&rows[0].cells[0]) {
        return Err(Fault::new(
            "it is the table that kv list draws on a terminal, in which spaces are ambiguous",
            "redirect the list instead of copying it: quorate -o json kv list > FILE",
        ));
    }
    rows.retain(|row| row.cells.len() > 1);
    // The first quote of a row most likely opens a cell, and so follows the separator.
    let first_line = source.line_at(0)?.map_or(&[][..], |line| &source.rest()[..line.end]);
    let before_quote = memchr::memchr(b'"', first_line).and_then(|at| first_line[..at].last());
    if let Some(separator) = before_quote.filter(|byte| separators.contains(byte)).copied() {
        rows = Vec::from_iter(Row::at(source, 0, separator)?);
    }
    // Text often has commas and semicolons, but hardly tabs. A bar counts only if nothing else does.
    let row = match &rows[..] {
        [] => {
            // A faulty quote explains more than the one column that the other separators find.
            separators.iter().try_for_each(|separator| Row::at(source, 0, *separator).map(drop))?;
            let fix = "write a key and a value on each line, such as `colour,blue`, or pass --separator";
            return Err(Fault::new("it has only one column", fix));
        }
        [first, second, ..] if first.separator == b',' && second.separator == b';' => {
            let why = "both a comma and a semicolon could separate its cells";
            return Err(Fault::new(why, "pass --separator , or --separator ';'"));
        }
        [first, ..] => first,
    };
    // Only a heading can have the names that the user has given, so look there for the missing one.
    let has_names = choices.columns().iter().any(|(chosen, _)| matches!(chosen, Some(Column::Name(_))));
    if has_names && !choices.no_heading {
        Layout::of(row, true, choices)?;
    }
    let layout = Layout::of(row, choices.heading, choices)?;
    if choices.heading {
        layout.pass_heading(source, row);
        return Ok(Some(layout));
    }
    let later = later_rows(source, row);
    if guesses::may_be_title(row, &later) && !choices.no_heading {
        let fix =
            format!("to skip it, pass --from-line {}; if it is data, --no-heading", source.line + row.lines);
        return Err(Fault::new("it looks like a title or a comment", fix));
    }
    let [key, value] = [layout.key, layout.value].map(|column| excerpt(row.text(column)));
    let (line, effect) = (source.line, format!("would set the key {key} to {value}"));
    let is_guess = separators.len() > 1 && !source.rest().starts_with(b"\"");
    if let Some(why) = guesses::other_format(row, &later).filter(|_| is_guess)
        && (source.ask)(&format!("Line {line} {effect}, but {why}. Read the file in this way?")) != Some(true)
    {
        let own = if row.separator == b'\t' {
            "tab".to_owned()
        } else {
            format!("'{}'", char::from(row.separator))
        };
        let fix = format!(
            "if that is right, pass --separator {own}; otherwise name the true separator, or convert the file to CSV"
        );
        return Err(Fault::new(format!("it {effect}, but {why}"), fix));
    }
    if later.iter().chain([row]).all(|row| row.text(layout.value).starts_with(' ')) {
        source.warn("the space after a separator becomes part of the value");
    }
    if choices.no_heading || line < from {
        return Ok(Some(layout));
    }
    if !guesses::may_be_heading(row, &later, layout.key, layout.value) {
        source.notes.push(format!("line {line} counts as data; if it is a heading, pass --heading"));
        return Ok(Some(layout));
    }
    let heading =
        (source.ask)(&format!("Line {line} has {key} and {value}. Is it a heading?")).ok_or_else(|| {
            let skip =
                if from > 1 { format!("--from-line {}", line + row.lines) } else { "--heading".to_owned() };
            let fix = format!("pass {skip} if it is a heading, or --no-heading if it is data");
            Fault::new(format!("it may be a heading; as data, it {effect}"), fix)
        })?;
    by_first_row(
        source,
        &Choices { heading, no_heading: !heading, ..choices.clone() },
        &[row.separator],
        from,
    )
}

/// Some rows after the `first`, as far as they have arrived.
fn later_rows(source: &mut Source, first: &Row) -> Vec<Row> {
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

impl Layout {
    /// Consumes the `heading`, and names the columns that are not imported.
    fn pass_heading(&self, source: &mut Source, heading: &Row) {
        let others = (0..heading.width()).filter(|column| ![self.key, self.value].contains(column));
        source
            .leave_out("columns", others.map(|column| heading.text(column)).filter(|name| !name.is_empty()));
        source.consume(heading.next, heading.lines);
    }

    fn of(row: &Row, is_heading: bool, choices: &Choices) -> Result<Self, Fault> {
        let names = row.names();
        if names == ["key", "revision"] && choices.value_column.is_none() {
            return Err(listed::no_values());
        }
        let find = |side: usize| {
            let (chosen, default) = choices.columns()[side];
            let wanted = match chosen {
                Some(Column::Number(number)) if *number < names.len() => return Ok(*number),
                Some(Column::Number(number)) => {
                    return Err(Fault::new(format!("it has no column {}", number + 1), CHOOSE));
                }
                Some(Column::Name(name)) => name.to_lowercase(),
                None => default.to_owned(),
            };
            let named: Vec<_> = (0..names.len()).filter(|at| is_heading && names[*at] == wanted).collect();
            let why = match named[..] {
                [only] => return Ok(only),
                [] if chosen.is_none() && row.width() <= 2 => return Ok(side),
                [] if listed::is_row(&row.cells) => {
                    let fix = format!("if it is from kv list, pass --format list; otherwise {CHOOSE}");
                    return Err(Fault::new("it has three columns, and there is no heading", fix));
                }
                [] => format!(
                    "none of its {} columns has the heading {}; it reads {}",
                    row.width(),
                    quoted(wanted.as_bytes()),
                    excerpt(&names.join(", "))
                ),
                _ => format!("several columns have the heading {}", quoted(wanted.as_bytes())),
            };
            Err(Fault::new(why, CHOOSE))
        };
        let (key, value) = (find(0)?, find(1)?);
        if key == value && (choices.key_column.is_none() || choices.value_column.is_none()) {
            return Err(Fault::new(format!("column {} would hold both keys and values", key + 1), CHOOSE));
        }
        let heading = match is_heading {
            true => [key, value].map(|at| row.cells.get(at).cloned().unwrap_or_default()),
            false => [b"key".to_vec(), b"value".to_vec()],
        };
        let is_chosen = choices.key_column.is_some() || choices.value_column.is_some();
        let width = if is_chosen { row.cells.len() } else { row.width().max(2) };
        let cells = (width > 2 && !choices.uneven_rows).then_some(row.cells.len());
        let heading = Some(heading).filter(|_| !choices.heading && !choices.no_heading);
        Ok(Self { separator: row.separator, key, value, width, cells, heading, may_have_escapes: false })
    }

    /// Refuses a row whose cells may stand in the wrong columns.
    fn check_cells(&self, row: &Row) -> Result<(), Fault> {
        let has = row.cells.len();
        let fits = has > self.key.max(self.value) && row.width() <= self.width;
        let width = match self.cells.filter(|cells| *cells != has) {
            None if fits => return Ok(()),
            cells => cells.unwrap_or(self.width),
        };
        let separator = quoted(&[self.separator]);
        let mut fix = match has < width {
            true => format!("put {separator} between the cells, also before an empty one"),
            false => format!("put a cell that contains {separator} between quotes"),
        };
        if fits {
            fix += &format!("; if its value is {}, pass --uneven-rows", excerpt(row.text(self.value)));
        }
        let cells = if has == 1 { "cell" } else { "cells" };
        Err(Fault::new(format!("it has {has} {cells}, but the table has {width} columns"), fix))
    }

    /// Reads the next row that is not blank.
    pub(super) fn next(&self, source: &mut Source) -> Result<Option<Record>, Fault> {
        let Some(mut row) = Row::next_filled(source, self.separator)? else { return Ok(None) };
        self.check_cells(&row)?;
        if guesses::is_rounded(&row.cells[self.key]) {
            source.warn("a key looks like a number that a spreadsheet has rounded; save that column as text");
        }
        if row.is_comment() {
            source.warn("a row begins like a comment, but counts as data");
        }
        let (key, value) = (row.cells[self.key].clone(), std::mem::take(&mut row.cells[self.value]));
        let is = |cell: &[u8], name| {
            cell.strip_prefix("\u{feff}".as_bytes()).unwrap_or(cell).eq_ignore_ascii_case(name)
        };
        if self.heading.as_ref().is_some_and(|[of_key, of_value]| is(&key, of_key) && is(&value, of_value)) {
            let fix = "remove the line; if it is data, say whether the first row is a heading: --heading or --no-heading";
            return Err(Fault::new("it looks like a heading", fix));
        }
        if self.may_have_escapes && (listed::is_encoded(&key) || listed::is_encoded(&value)) {
            let fix =
                "import the text as kv list wrote it; or, to take the cells as they are, pass --format csv";
            return Err(Fault::new("it may have an escape of kv list, but the file is CSV", fix));
        }
        if self.may_have_escapes
            && [&key, &value].iter().any(|cell| may_be_guarded(&String::from_utf8_lossy(cell)))
        {
            let fix =
                "import the output of kv list -o json; or, to take the cells as they are, pass --format csv";
            return Err(Fault::new("it may have an apostrophe that -o csv has put before a formula", fix));
        }
        let span = Span { first: source.line, last: source.line + row.lines - 1 };
        source.consume(row.next, row.lines);
        Ok(Some(Record { span, key, value, expires_ms: None }))
    }
}
