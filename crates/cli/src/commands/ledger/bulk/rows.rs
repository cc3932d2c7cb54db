//! Reads each row of a table as one JSON object, for `--records`. The headings name its fields, and
//! cells stay text unless the user asks for numbers.

use super::csv::{Row, is_blank};
use super::guesses;
use super::layout::{self, Choices, Column};
use super::numbers;
use super::record::{Record, Span, Unit};
use super::repeats::UniqueKeys;
use super::source::{Fault, Source, excerpt};
use crate::escape::quoted;
use crate::failure::Result;
use serde_json::json;
use std::collections::HashMap;

const CHOOSE: &str = "name the column with the keys, by heading or number: --key-column COLUMN";

/// How a column is stored, and what it has had so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Number,
    Empty,
    /// Text that always looked like a number.
    Digits,
    Text,
}

pub(super) struct Rows {
    separator: u8,
    /// The heading of each column. A column without one must be empty, as the margins of a sheet are.
    headings: Vec<String>,
    kinds: Vec<Kind>,
    decimal: Option<char>,
    key: usize,
    may_be_uneven: bool,
    keys: UniqueKeys,
}

impl Rows {
    /// Reads the heading, and leaves `source` before the first row of data. Returns `None` if the table
    /// has no rows.
    pub(super) fn find(
        source: &mut Source,
        choices: &Choices,
        key: &Column,
        from: u64,
    ) -> Result<Option<Self>> {
        let separators = layout::separators(source, choices);
        let by_name = match key {
            Column::Name(_) => layout::heading(source, &choices.of_key_alone(), &separators, from)?,
            Column::Number(_) => None,
        };
        let heading = match by_name {
            None => first_row(source, &separators).map_err(|fault| source.bad(fault))?,
            found => found,
        };
        let Some(heading) = heading else { return Ok(None) };
        let rows = Self::under(&heading, choices, key).map_err(|fault| source.bad(fault))?;
        if heading.cells[1..].iter().all(|cell| cell.starts_with(b" ")) && heading.cells.len() > 1 {
            source.warn("the space after a separator becomes part of the cell");
        }
        heading.warn_of_marks(source);
        source.consume(heading.next, heading.lines);
        Ok(Some(rows))
    }

    fn under(heading: &Row, choices: &Choices, key: &Column) -> Result<Self, Fault> {
        let headings = Vec::from_iter((0..heading.cells.len()).map(|column| name(heading.text(column))));
        if headings.len() == 1 && choices.separator.is_none() {
            let fix = "if it is a title, a comment or other text before the data, remove it; otherwise pass --separator";
            return Err(Fault::new("it has only one column", fix));
        }
        let key = match key {
            Column::Number(number) if headings.get(*number).is_some_and(|name| !name.is_empty()) => *number,
            Column::Number(number) => {
                return Err(Fault::new(format!("it has no heading in column {}", number + 1), CHOOSE));
            }
            Column::Name(_) => key.among(&headings, "heading").map_err(|why| Fault::new(why, CHOOSE))?,
        };
        let mut columns = HashMap::new();
        for (column, name) in (1..).zip(&headings).filter(|(_, name)| !name.is_empty()) {
            if let Some(first) = columns.insert(name, column) {
                let why = format!("columns {first} and {column} both have the heading {}", excerpt(name));
                return Err(Fault::new(why, "give each column a heading of its own"));
            }
        }
        let mut kinds = vec![Kind::Empty; headings.len()];
        kinds[key] = Kind::Text;
        for column in &choices.numbers {
            let at = match column {
                Column::Number(at) if *at < headings.len() => Ok(*at),
                other => other.among(&headings, "heading"),
            };
            kinds[at.map_err(|why| Fault::new(why, "correct --numbers"))?] = Kind::Number;
        }
        let (separator, may_be_uneven) = (heading.separator, choices.uneven_rows);
        Ok(Self {
            separator,
            headings,
            kinds,
            decimal: choices.decimal,
            key,
            may_be_uneven,
            keys: UniqueKeys::default(),
        })
    }

    /// Reads the next row that is not blank.
    pub(super) fn next(&mut self, source: &mut Source) -> Result<Option<Record>, Fault> {
        let Some(row) = Row::next_filled(source, self.separator)? else {
            if self.keys.is_empty() {
                source.warn("the table has a heading, but no rows to import");
            }
            let digits = self.headings.iter().zip(&self.kinds).filter(|(_, kind)| **kind == Kind::Digits);
            let digits = Vec::from_iter(digits.map(|(heading, _)| heading.as_str())).join(",");
            if !digits.is_empty() {
                source.warn(&format!(
                    "SQL would compare some numbers as text; to store them as numbers: --numbers {}",
                    excerpt(&digits)
                ));
            }
            return Ok(None);
        };
        self.check_cells(&row)?;
        if self.headings.iter().enumerate().all(|(column, heading)| name(row.text(column)) == *heading) {
            return Err(Fault::new("it repeats the heading", "remove the line"));
        }
        let key = row.text(self.key);
        if guesses::is_rounded(key.as_bytes()) {
            source.warn("a key looks like a number that a spreadsheet has rounded; save that column as text");
        }
        if guesses::is_total(key) {
            source.warn(&format!("the row {} looks like a total, but counts as a record", excerpt(key)));
        }
        self.keys.add(source, key, Unit::Line, source.line)?;
        let mut fields = Vec::new();
        for (column, heading) in self.headings.iter().enumerate().filter(|(_, heading)| !heading.is_empty()) {
            let (cell, kind) = (row.text(column), &mut self.kinds[column]);
            if matches!(kind, Kind::Empty | Kind::Digits) && !cell.is_empty() {
                *kind =
                    if numbers::is_plain(&cell.replacen(',', ".", 1)) { Kind::Digits } else { Kind::Text };
            }
            let value = match kind {
                Kind::Number => numbers::read(cell, self.decimal, self.separator)?,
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
        let is_lost = |(cell, heading): (&Vec<u8>, &String)| heading.is_empty() && !is_blank(cell);
        let Some(lost) = row.cells.iter().zip(&self.headings).position(is_lost) else { return Ok(()) };
        let why =
            format!("it has {} in column {}, whose heading is empty", excerpt(row.text(lost)), lost + 1);
        Err(Fault::new(why, format!("give the column a heading, or {quote}")))
    }
}

/// The name of the field that `heading` heads.
fn name(heading: &str) -> String {
    heading.replace('\u{feff}', "").trim().to_owned()
}

/// The first row that is not blank, split at the one separator that it has.
fn first_row(source: &mut Source, separators: &[u8]) -> Result<Option<Row>, Fault> {
    let mut rows = layout::first_readings(source, separators)?;
    if rows.iter().any(|row| row.cells.len() > 1) {
        rows.retain(|row| row.cells.len() > 1);
    }
    match &rows[..] {
        // Text often has commas and semicolons, but hardly tabs.
        [first, second, ..] if first.cells.len() > 1 && first.separator != b'\t' => {
            let [first, second] = [first, second].map(|row| quoted(&[row.separator]));
            let why = format!("both {first} and {second} could separate its cells");
            Err(Fault::new(why, "name the right one with --separator"))
        }
        _ => Ok(rows.into_iter().next()),
    }
}
