//! Fails a query for which SQLite has rounded an integer.
//!
//! SQLite turns an integer of 2^63 or more into a floating-point number, and a cast cuts it down to the largest integer.

use crate::cell::Cell;
use crate::error::{Error, Result};
use crate::tokens::has_any;
use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::Value;
use std::sync::{Arc, OnceLock};

/// From here on, a floating-point number may lack the last digits of an integer.
const INEXACT: f64 = 9_007_199_254_740_992.0;

pub(super) struct Rounding {
    may_cut: bool,
    /// The first field that was too large to compute with.
    field: Arc<OnceLock<String>>,
}

fn is_too_large(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<i64>().is_err()
}

fn too_large(number: &str) -> Error {
    Error::Rounded(format!("SQLite would round {number}, since its integers end at {}", i64::MAX))
}

/// Whether `text` has a number of 16 to 20 digits, as SQLite writes it after rounding.
fn has_rounded(text: &str) -> bool {
    text.match_indices("e+1").any(|(at, _)| {
        let is_digit = |sign: char| sign.is_ascii_digit();
        text[..at].trim_end_matches(is_digit).ends_with('.')
            && text[at + 3..]
                .strip_prefix(['5', '6', '7', '8', '9'])
                .is_some_and(|rest| !rest.starts_with(is_digit))
    })
}

impl Rounding {
    /// `words` are those of the query, and of the user's views in it.
    pub(super) fn watch(connection: &Connection, words: &[String]) -> Result<Self> {
        for (at, word) in words.iter().enumerate().skip(1) {
            let is_fraction = words[at - 1] == "." || words.get(at + 1).is_some_and(|next| next == ".");
            let number = if words[at - 1] == "-" { format!("-{word}") } else { word.clone() };
            if !is_fraction && is_too_large(&number) {
                return Err(too_large(&number));
            }
        }
        let field = Arc::new(OnceLock::<String>::new());
        // A difference or a remainder is small, so the answer would not show that its operands were rounded.
        if has_any(words, &["-", "%"]) {
            let (plain, noted) = (Connection::open_in_memory()?, Arc::clone(&field));
            let flags = FunctionFlags::SQLITE_UTF8
                | FunctionFlags::SQLITE_DETERMINISTIC
                | FunctionFlags::SQLITE_INNOCUOUS;
            connection.create_scalar_function("->>", 2, flags, move |context| {
                let arguments = [context.get::<Value>(0)?, context.get::<Value>(1)?];
                let ask = |query: &str| -> rusqlite::Result<Value> {
                    plain
                        .prepare_cached(query)?
                        .query_row(rusqlite::params_from_iter(&arguments), |row| row.get(0))
                };
                let value = ask("select ?1 ->> ?2")?;
                if matches!(value, Value::Real(number) if number.abs() >= INEXACT)
                    && let Value::Text(digits) = ask("select ?1 -> ?2")?
                    && is_too_large(&digits)
                {
                    noted.get_or_init(|| digits);
                }
                Ok(value)
            })?;
        }
        Ok(Self { may_cut: has_any(words, &["cast", "printf", "format"]), field })
    }

    /// Fails if the rows so far may be the wrong ones.
    pub(super) fn check(&self) -> Result {
        self.field.get().map_or(Ok(()), |number| Err(too_large(number)))
    }

    /// `is_stored` says that the `column` of the answer is one of a table.
    pub(super) fn check_cell(&self, cell: &Cell, column: &str, is_stored: bool) -> Result {
        let is_rounded = match cell {
            Cell::Number(text) => text.parse::<f64>().is_ok_and(|number| number.abs() >= INEXACT),
            _ if is_stored => false,
            Cell::Int(number) => self.may_cut && [i64::MIN, i64::MAX].contains(number),
            Cell::Text(text) => has_rounded(text) || (self.may_cut && text.contains("9223372036854775807")),
            _ => false,
        };
        if is_rounded {
            return Err(Error::Rounded(format!(
                "the column {column} has a number too large for SQLite to keep exact"
            )));
        }
        Ok(())
    }
}
