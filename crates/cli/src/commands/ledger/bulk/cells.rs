//! Makes the key of a row, and refuses cells that may not mean what they say. What an import writes
//! stays in the blocks, so only the user can settle such a doubt, with `--verbatim`.

use super::layout::Choices;
use crate::output::{may_be_escaped, may_be_guarded};
use crate::table::{Fault, Row, excerpt};

/// What stands between the parts of a key.
pub(super) const KEY_SEPARATOR: char = '/';

pub(super) struct Cells {
    /// The columns of the key.
    pub(super) keys: Vec<usize>,
    /// The columns that are stored as text, and whether the first row has spaces around that cell.
    texts: Vec<(usize, bool)>,
    key_separator: char,
    is_verbatim: bool,
}

impl Cells {
    pub(super) fn new(first: &Row, keys: Vec<usize>, texts: Vec<usize>, choices: &Choices) -> Self {
        let padded = |column| (column, is_padded(first.text(column)));
        let texts = texts.into_iter().filter(|column| !keys.contains(column)).map(padded);
        Self {
            texts: texts.chain(keys.iter().map(|column| (*column, true))).collect(),
            keys,
            key_separator: choices.key_separator.unwrap_or(KEY_SEPARATOR),
            is_verbatim: choices.verbatim,
        }
    }

    /// Checks the cells of `row`, and returns its key.
    pub(super) fn key(&self, row: &Row) -> Result<String, Fault> {
        if !self.is_verbatim {
            self.check(row)?;
        }
        joined(self.keys.iter().map(|column| row.text(*column)), self.key_separator)
    }

    /// Refuses the last row of a sheet that adds up the others.
    pub(super) fn check_total(&self, row: &Row) -> Result<(), Fault> {
        let label = row.name(self.keys[0]).trim_end_matches(':');
        let labels = ["total", "totals", "subtotal", "grand total", "summe", "gesamt", "totale", "totaal"];
        match !self.is_verbatim && labels.iter().any(|known| label.eq_ignore_ascii_case(known)) {
            true => Err(doubt(label, "looks like the label of a total", "remove the line")),
            false => Ok(()),
        }
    }

    /// Refuses a `value` that a person has typed with a space after the separator.
    pub(super) fn check_indent(&self, value: &str) -> Result<(), Fault> {
        match !self.is_verbatim && value.starts_with(' ') {
            true => Err(doubt(value, "begins with a space", "remove the spaces after the separators")),
            false => Ok(()),
        }
    }

    fn check(&self, row: &Row) -> Result<(), Fault> {
        if row.is_comment() {
            return Err(doubt(row.text(0), "begins like a comment, but CSV has none", "remove the line"));
        }
        for column in &self.keys {
            let cell = row.text(*column);
            if cell.trim().is_empty() {
                let why = format!("its key is empty in column {}", column + 1);
                let or = if self.keys.len() > 1 { "; to allow an empty part, pass --verbatim" } else { "" };
                return Err(Fault::new(why, format!("fill in the cell, or remove the line{or}")));
            }
            if is_rounded(cell.as_bytes()) {
                let why = "looks like a key that a spreadsheet has rounded";
                return Err(doubt(cell, why, "save that column as text"));
            }
        }
        for (column, may_be_padded) in &self.texts {
            let cell = row.text(*column);
            if *may_be_padded && is_padded(cell) {
                return Err(doubt(cell, "begins or ends with a space", "remove the spaces around the cells"));
            }
            if memchr::memchr2(b'\'', b'\\', cell.as_bytes()).is_some()
                && (may_be_guarded(cell) || may_be_escaped(cell))
            {
                let why = "has an apostrophe or an escape that -o csv may have added";
                return Err(doubt(cell, why, "export the data as JSON"));
            }
        }
        Ok(())
    }
}

fn doubt(cell: &str, why: &str, fix: &str) -> Fault {
    let fix = format!("{fix}; or, to store all cells as they are, pass --verbatim");
    Fault::new(format!("the cell {} {why}", excerpt(cell)), fix)
}

fn is_padded(cell: &str) -> bool {
    let is_space =
        |letter: char| letter == '\u{feff}' || (letter.is_whitespace() && !matches!(letter, '\r' | '\n'));
    cell.starts_with(is_space) || cell.ends_with(is_space)
}

/// Whether `cell` is a long number as a spreadsheet shows it, such as `4.00638E+12`.
fn is_rounded(cell: &[u8]) -> bool {
    matches!(cell, [b'1'..=b'9', digits @ .., b'E', b'+', b'0'..=b'9', b'0'..=b'9']
        if digits.iter().all(|byte| byte.is_ascii_digit() || b".,".contains(byte)))
}

/// Joins `parts` to a key. Only the last may contain `separator`, so different parts give different keys.
pub(super) fn joined<'a>(
    parts: impl ExactSizeIterator<Item = &'a str>,
    separator: char,
) -> Result<String, Fault> {
    let (mut key, count) = (String::new(), parts.len());
    for (number, part) in (1..).zip(parts) {
        key.push_str(part);
        if number < count {
            if part.contains(separator) {
                let why =
                    format!("{} contains {separator:?}, which separates the parts of its key", excerpt(part));
                return Err(Fault::new(
                    why,
                    "pass --key-separator with a character that the keys do not contain",
                ));
            }
            key.push(separator);
        }
    }
    Ok(key)
}
