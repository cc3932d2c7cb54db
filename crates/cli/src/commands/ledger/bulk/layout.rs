//! Reads keys and values from two columns of a table. A heading with `key` and `value` names them, or
//! the user does.

use super::cells::Cells;
use super::record::{Record, Span};
use crate::escape::quoted;
use crate::failure::{Failure, Result};
use crate::table::{self, Column, FIRST_ROWS, Fault, Row, Source, excerpt};
use clap::Args;

const CHOOSE: &str = "name two columns by their headings: --key-column COLUMN --value-column COLUMN; with \
                      their numbers, add --heading or --no-heading";
/// The options that conflict with `--records`, and so with the options that require it.
pub(super) const NOT_FOR_RECORDS: [&str; 5] =
    ["value_column", "no_heading", "base64", "ignore", "allow_repeats"];
pub(super) const LIST_AS_JSON: &str =
    "export the keys as JSON, and import that: quorate -o json kv list > FILE";

/// What the user says about a CSV file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Choices {
    /// CSV column with the keys: its heading, or its number from 1. By default `key`, or the first of two.
    /// With --records, also a field of JSON. Repeat it for a key of several columns
    #[arg(long, value_name = "COLUMN", value_parser = Column::parse)]
    pub(super) key_column: Vec<Column>,
    /// Character between the columns of a key. By default a slash
    #[arg(long, value_name = "CHARACTER", requires = "key_column")]
    pub(super) key_separator: Option<char>,
    /// CSV column with the values; further columns are then left out. By default `value`, or the second of two
    #[arg(long, value_name = "COLUMN", value_parser = Column::parse)]
    value_column: Option<Column>,
    /// Character between the cells of CSV, or `tab`. By default the one that fits the first rows
    #[arg(long, visible_alias = "delimiter", value_name = "CHARACTER", value_parser = separator)]
    pub(super) separator: Option<u8>,
    /// The first row of CSV is a heading, whatever it says
    #[arg(long, alias = "header")]
    pub(super) heading: bool,
    /// All rows of CSV are data
    #[arg(long, alias = "no-header", conflicts_with = "heading")]
    no_heading: bool,
    /// Rows of CSV may lack their last cells, or end with further empty ones
    #[arg(long)]
    pub(super) uneven_rows: bool,
    /// Store cells of CSV as they are, even if they look like padding, a comment, a total or an escape
    #[arg(long)]
    pub(super) verbatim: bool,
    /// With --records, store the cells of these CSV columns as numbers, and empty ones or NA as null
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', value_parser = Column::parse, requires = "records")]
    #[arg(conflicts_with_all = NOT_FOR_RECORDS)]
    pub(super) numbers: Vec<Column>,
    /// Decimal mark of those numbers. By default a point
    #[arg(long, value_name = "MARK", value_parser = decimal, requires = "numbers")]
    #[arg(conflicts_with_all = NOT_FOR_RECORDS)]
    pub(super) decimal: Option<char>,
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
    /// Whether they say anything that applies only to CSV, even with `--records`.
    pub(super) fn describe_rows(&self) -> bool {
        self.separator.is_some()
            || self.heading
            || self.uneven_rows
            || self.verbatim
            || !self.numbers.is_empty()
    }

    /// The headings by which the user has named columns.
    pub(super) fn names(&self) -> Vec<&str> {
        self.key_column.iter().chain(&self.value_column).filter_map(Column::name).collect()
    }

    /// The headings that mark a row as the heading.
    fn marks(&self) -> Vec<&str> {
        match (self.names(), self.key_column.is_empty(), self.value_column.is_none()) {
            (names, ..) if !names.is_empty() => names,
            (_, true, false) => vec!["key"],
            (_, false, true) => vec!["value"],
            _ => vec!["key", "value"],
        }
    }
}

/// Where a CSV file has its keys and values.
pub(super) struct Layout {
    separator: u8,
    cells: Cells,
    value: usize,
    /// The number of columns in use. A longer row probably has a separator within a cell.
    width: usize,
    /// The number of cells that each row must have. With two columns, none can take another's place,
    /// so there may be further empty ones.
    length: Option<usize>,
    /// The columns of keys and values, with their headings. Empty if the table has none.
    headings: Vec<(usize, String)>,
}

/// Refuses the table of `kv list`. An import of it would make keys with a lifetime permanent.
fn refuse_list(row: &Row, choices: &Choices) -> Result<(), Fault> {
    let words = row.names().join(" ").to_lowercase();
    let words = Vec::from_iter(words.split_whitespace());
    let why = "it is the table of kv list, which does not say when keys expire";
    match words[..] {
        ["key", "revision"] if choices.value_column.is_none() => {
            Err(Fault::new("the list has no values", LIST_AS_JSON))
        }
        ["key", "revision", "value"] if row.separator == b'\t' || row.cells.len() == 1 => {
            Err(Fault::new(why, LIST_AS_JSON))
        }
        ["key", "revision", "value"] if !choices.verbatim => Err(Fault::new(
            why,
            format!("{LIST_AS_JSON}; or, to store the cells as they are and for good, pass --verbatim"),
        )),
        _ => Ok(()),
    }
}

/// Whether `row` has too few cells to be a heading. Programs leave the first column without a name.
fn may_be_title(row: &Row) -> bool {
    row.filled().count() < 2 && (row.cells.len(), row.width()) != (2, 2)
}

/// The failure of a table whose `first` row may be a title, a heading or data.
fn unsettled(
    source: &mut Source,
    separators: &[u8],
    (first, from): (Row, u64),
    choices: &Choices,
) -> Failure {
    let (line, told, is_split) = (source.line, first.told(), first.cells.len() > 1);
    let mut row = first;
    for _ in 0..FIRST_ROWS {
        if !may_be_title(&row) && !row.is_comment() {
            let at = source.line;
            let mut why =
                format!("no heading names the columns key and value; this row reads {}", row.told());
            let fix = if at == line && from == 1 {
                why.extend(
                    table::later_rows(source, &row)
                        .first()
                        .map(|next| format!(", and the next {}", next.told())),
                );
                "if it is a heading, pass --heading; if it is data, --no-heading; if it is a title, name the \
                 headings below it: --key-column COLUMN --value-column COLUMN"
                    .to_owned()
            } else {
                let mut fix = format!(
                    "if it is a heading, pass {}; if it is data, --no-heading --from-line {at}",
                    under(&row, at)
                );
                if at != line {
                    why += &format!(", and line {line} may be a title");
                    fix += if is_split { "; if every row is data, --no-heading" } else { "" };
                }
                fix + if choices.heading { " in place of --heading" } else { "" }
            };
            return source.bad(Fault::new(why, fix));
        }
        source.consume(row.next, row.lines);
        let Ok(Some(next)) = table::first_row(source, separators) else { break };
        row = next;
    }
    let fault = match is_split {
        true => Fault::new(format!("it is no heading: it reads {told}"), "if it is data, pass --no-heading"),
        false => one_column(),
    };
    fault.at(&format!("line {line} of {}", source.name))
}

/// The options that import the rows below a `heading` in line `at`, whatever titles stand above it.
fn under(heading: &Row, at: u64) -> String {
    let (names, columns) = (heading.names(), Vec::from_iter(heading.filled()));
    let named = Vec::from_iter(columns.iter().map(|column| table::selection(&names, &[*column])));
    match &named[..] {
        // Only a name finds the heading, and only in the first rows.
        [key, value] if at <= FIRST_ROWS as u64 && named.iter().any(|one| one.parse::<usize>().is_err()) => {
            format!("--key-column {key} --value-column {value}")
        }
        [_, _, _, ..] => "--key-column COLUMN --value-column COLUMN".to_owned(),
        _ => format!("--no-heading --from-line {}", at + heading.lines),
    }
}

fn one_column() -> Fault {
    let fix = "write a key and a value on each line, such as `colour,blue`, or pass --separator";
    Fault::new("it has only one column", fix)
}

impl Layout {
    /// Reads the start of a table, and leaves `source` before its first row of data. Lines before `from`
    /// may be bad. Returns `None` if the table has no rows.
    pub(super) fn find(
        source: &mut Source,
        choices: &Choices,
        ignored: &[Column],
        from: u64,
    ) -> Result<Option<Self>> {
        let (separators, marks) = (table::separators(source, choices.separator), choices.marks());
        let is_heading = |row: &Row| marks.iter().all(|name| row.has(name));
        // A row with one mark may be data, but one with both is the heading, even below the user's.
        let is_first = choices.heading && marks.len() == 1;
        let known = match choices.no_heading {
            true => None,
            false => table::heading(source, &separators, is_heading, from, is_first)?,
        };
        let is_named = known.is_some() || !choices.names().is_empty();
        let has_heading = !choices.no_heading && (is_named || choices.heading);
        if !has_heading {
            source.skip_to(from)?;
        }
        let row = match known {
            None => table::first_row(source, &separators).map_err(|fault| source.bad(fault))?,
            known => known,
        };
        let Some(row) = row else { return Ok(None) };
        refuse_list(&row, choices).map_err(|fault| source.bad(fault))?;
        let is_settled = is_named || choices.no_heading;
        if !is_settled && (may_be_title(&row) || (row.is_comment() && !has_heading)) {
            return Err(unsettled(source, &separators, (row, from), choices));
        }
        let layout = Self::of(&row, has_heading, choices, ignored).map_err(|fault| source.bad(fault))?;
        if has_heading {
            source.consume(row.next, row.lines);
        } else if !is_settled {
            return Err(unsettled(source, &separators, (row, from), choices));
        } else if from > 1
            && let Some(length) = layout.length
            && let Some(next) =
                table::later_rows(source, &row).first().filter(|next| next.cells.len() != length)
        {
            // This may be the bad row at which an import has stopped, and must not set the standard.
            let why = format!("it has {length} cells, but the next row has {}", next.cells.len());
            return Err(source.bad(Fault::new(why, "correct the row whose cells have moved")));
        }
        Ok(Some(layout))
    }

    fn of(row: &Row, is_heading: bool, choices: &Choices, ignored: &[Column]) -> Result<Self, Fault> {
        if row.cells.len() == 1 {
            return Err(one_column());
        }
        let names = if is_heading { row.names() } else { vec![String::new(); row.cells.len()] };
        let find = |columns: &[Column], fix: &str| {
            let found = columns.iter().map(|column| column.under(&names).map_err(|why| Fault::new(why, fix)));
            found.collect::<Result<Vec<_>, _>>()
        };
        let (mut keys, mut values) =
            (find(&choices.key_column, CHOOSE)?, find(choices.value_column.as_slice(), CHOOSE)?);
        let taken = [keys.clone(), values.clone(), find(ignored, "correct --ignore")?].concat();
        // The columns of which the user has said nothing. A sheet's margins have no heading.
        let free = Vec::from_iter((0..row.width().max(2)).filter(|column| {
            !taken.contains(column) && (!is_heading || row.width() <= 2 || !names[*column].is_empty())
        }));
        let lacking = usize::from(keys.is_empty()) + usize::from(values.is_empty());
        let default = |name: &str, by_order: Option<&usize>| match by_order {
            _ if is_heading && row.has(name) => find(&[Column::Name(name.to_owned())], CHOOSE),
            Some(column) if free.len() == lacking => Ok(vec![*column]),
            _ => {
                let why = format!(
                    "none of its {} columns has the heading {name}; it reads {}",
                    row.width(),
                    row.told()
                );
                Err(Fault::new(why, CHOOSE))
            }
        };
        if keys.is_empty() {
            keys = default("key", free.first())?;
        }
        if values.is_empty() {
            values = default("value", free.last())?;
        }
        let value = values[0];
        if keys.contains(&value) && lacking > 0 {
            return Err(Fault::new(format!("column {} would hold both keys and values", value + 1), CHOOSE));
        }
        let used = [&keys[..], &values].concat();
        let is_lost =
            |column: &usize| !used.contains(column) && !names[*column].eq_ignore_ascii_case("revision");
        let lost = Vec::from_iter(free.iter().copied().filter(is_lost));
        if !lost.is_empty() && choices.value_column.is_none() {
            let told = Vec::from_iter(lost.iter().map(|column| names[*column].as_str())).join(", ");
            let fix = format!(
                "to leave them out, pass --ignore {}; to store whole rows, --records --key-column COLUMN",
                table::selection(&names, &lost)
            );
            return Err(Fault::new(format!("these columns would be lost: {}", excerpt(&told)), fix));
        }
        let width = if taken.is_empty() { row.width().max(2) } else { row.cells.len() };
        let headings = used.iter().filter(|_| is_heading).map(|column| (*column, names[*column].clone()));
        Ok(Self {
            separator: row.separator,
            headings: headings.collect(),
            cells: Cells::new(row, keys, values, choices),
            value,
            width,
            length: (width > 2 && !choices.uneven_rows).then_some(row.cells.len()),
        })
    }

    /// Refuses a row whose cells may stand in the wrong columns.
    fn check_cells(&self, row: &Row) -> Result<(), Fault> {
        let has = row.cells.len();
        let fits = self.cells.keys.iter().chain([&self.value]).all(|column| has > *column)
            && row.width() <= self.width;
        let width = match self.length.filter(|length| *length != has) {
            None if fits => return Ok(()),
            length => length.unwrap_or(self.width),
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
        let is_same = |(column, name): &(usize, String)| row.name(*column).eq_ignore_ascii_case(name);
        if !self.headings.is_empty() && self.headings.iter().all(is_same) {
            return Err(Fault::new(
                "it repeats the heading",
                "remove the line; if it is data, set that key with kv put",
            ));
        }
        self.cells.check_total(&row)?;
        self.cells.check_indent(row.text(self.value))?;
        let (key, value) = (self.cells.key(&row)?.into_bytes(), std::mem::take(&mut row.cells[self.value]));
        let span = Span { first: source.line, last: source.line + row.lines - 1 };
        source.consume(row.next, row.lines);
        Ok(Some(Record { span, key, value, expires_ms: None }))
    }
}
