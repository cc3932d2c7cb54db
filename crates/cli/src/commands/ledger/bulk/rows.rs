//! Reads each row of a table as one JSON object, for `--records`. The headings name its fields, and
//! cells stay text unless the user asks for numbers.

use super::cells::Cells;
use super::layout::Choices;
use super::numbers::{self, Number};
use super::record::{Record, Span, Unit};
use super::repeats::UniqueKeys;
use crate::escape::quoted;
use crate::failure::Result;
use crate::table::{self, Fault, Row, Source, excerpt};
use serde_json::json;
use std::collections::HashMap;

const CHOOSE: &str = "name the column with the keys, by heading or number: --key-column COLUMN";

/// How a column is stored, and what it has had so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Number,
    Empty,
    /// Text that `--numbers` would accept, and that looks like no code.
    Digits,
    Text,
}

pub(super) struct Rows {
    separator: u8,
    /// The heading of each column. A column without one must be empty, as the margins of a sheet are.
    headings: Vec<String>,
    kinds: Vec<Kind>,
    decimal: Option<char>,
    cells: Cells,
    may_be_uneven: bool,
    keys: UniqueKeys,
}

impl Rows {
    /// Reads the heading, and leaves `source` before the first row of data. Returns `None` if the table
    /// has no rows.
    pub(super) fn find(source: &mut Source, choices: &Choices, from: u64) -> Result<Option<Self>> {
        let (separators, names) = (table::separators(source, choices.separator), choices.names());
        let is_heading = |row: &Row| names.iter().all(|name| row.has(name));
        let by_name = match names.is_empty() {
            true => None,
            false => table::heading(source, &separators, is_heading, from, choices.heading)?,
        };
        let heading = match by_name {
            None => table::first_row(source, &separators).map_err(|fault| source.bad(fault))?,
            found => found,
        };
        let Some(heading) = heading else { return Ok(None) };
        let rows = Self::under(&heading, choices).map_err(|fault| source.bad(fault))?;
        source.consume(heading.next, heading.lines);
        Ok(Some(rows))
    }

    fn under(heading: &Row, choices: &Choices) -> Result<Self, Fault> {
        let headings = heading.names();
        if headings.len() == 1 && choices.separator.is_none() {
            let fix = "if it is a title, a comment or other text before the data, remove it; otherwise pass --separator";
            return Err(Fault::new("it has only one column", fix));
        }
        let mut columns = HashMap::new();
        for (column, name) in (1..).zip(&headings).filter(|(_, name)| !name.is_empty()) {
            if let Some(first) = columns.insert(name, column) {
                let why = format!("columns {first} and {column} both have the heading {}", excerpt(name));
                return Err(Fault::new(why, "give each column a heading of its own"));
            }
        }
        let mut kinds = vec![Kind::Empty; headings.len()];
        let mut keys = Vec::new();
        for column in &choices.key_column {
            let key = column.under(&headings).map_err(|why| Fault::new(why, CHOOSE))?;
            if headings[key].is_empty() {
                return Err(Fault::new(format!("it has no heading in column {}", key + 1), CHOOSE));
            }
            kinds[key] = Kind::Text;
            keys.push(key);
        }
        for column in &choices.numbers {
            kinds[column.under(&headings).map_err(|why| Fault::new(why, "correct --numbers"))?] =
                Kind::Number;
        }
        let texts = (0..headings.len()).filter(|at| kinds[*at] != Kind::Number && !headings[*at].is_empty());
        let cells = Cells::new(heading, keys, texts.collect(), choices);
        let (separator, may_be_uneven) = (heading.separator, choices.uneven_rows);
        Ok(Self {
            separator,
            headings,
            kinds,
            decimal: choices.decimal,
            cells,
            may_be_uneven,
            keys: UniqueKeys::default(),
        })
    }

    /// Reads the next row that is not blank.
    pub(super) fn next(&mut self, source: &mut Source) -> Result<Option<Record>, Fault> {
        let Some(row) = Row::next_filled(source, self.separator)? else {
            let digits = Vec::from_iter((0..self.kinds.len()).filter(|at| self.kinds[*at] == Kind::Digits));
            if !digits.is_empty() {
                let columns = table::selection(&self.headings, &digits);
                source
                    .notes
                    .push(format!("cells are stored as text; to store numbers, add: --numbers {columns}"));
            }
            return Ok(None);
        };
        self.check_cells(&row)?;
        if self.headings.iter().enumerate().all(|(column, heading)| row.name(column) == heading) {
            return Err(Fault::new("it repeats the heading", "remove the line"));
        }
        self.cells.check_total(&row)?;
        let key = self.cells.key(&row)?;
        self.keys.add(&key, Unit::Line, source.line)?;
        let mut fields = Vec::new();
        for (column, heading) in self.headings.iter().enumerate().filter(|(_, heading)| !heading.is_empty()) {
            let (cell, kind) = (row.text(column), &mut self.kinds[column]);
            let number = || numbers::read(cell, self.decimal, self.separator);
            if matches!(kind, Kind::Empty | Kind::Digits) {
                *kind = match number() {
                    Ok(Number::Missing) => *kind,
                    Ok(Number::Json { may_be_code: false, .. }) => Kind::Digits,
                    _ => Kind::Text,
                };
            }
            let value = match kind {
                Kind::Number => match number().map_err(|why| why.fault(cell, heading))? {
                    Number::Missing => "null".to_owned(),
                    Number::Json { json, .. } => json,
                },
                _ => json!(cell).to_string(),
            };
            fields.push(format!("{}:{value}", json!(heading)));
        }
        let value = format!("{{{}}}", fields.join(",")).into_bytes();
        let span = Span { first: source.line, last: source.line + row.lines - 1 };
        source.consume(row.next, row.lines);
        Ok(Some(Record { span, key: key.into(), value, expires_ms: None }))
    }

    /// Refuses a row whose cells may stand in the wrong columns, or would be lost.
    fn check_cells(&self, row: &Row) -> Result<(), Fault> {
        let (has, columns, separator) = (row.cells.len(), self.headings.len(), quoted(&[self.separator]));
        let quote = format!("put a cell that contains {separator} between quotes");
        if row.width() > columns || (has != columns && !self.may_be_uneven) {
            let fix = match has < columns {
                true => format!(
                    "put {separator} between the cells; if only the last ones are missing, pass --uneven-rows"
                ),
                false if row.width() > columns => quote,
                false => format!("{quote}; if the row only ends with empty cells, pass --uneven-rows"),
            };
            let cells = if has == 1 { "cell" } else { "cells" };
            return Err(Fault::new(
                format!("it has {has} {cells}, but the table has {columns} columns"),
                fix,
            ));
        }
        let Some(lost) = row.filled().find(|column| self.headings[*column].is_empty()) else { return Ok(()) };
        let why =
            format!("it has {} in column {}, whose heading is empty", excerpt(row.text(lost)), lost + 1);
        Err(Fault::new(why, format!("give the column a heading, or {quote}")))
    }
}
