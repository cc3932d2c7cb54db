//! Reads the cells that `--numbers` names as numbers of JSON, digit for digit.

use super::source::{Fault, excerpt};

/// Whether `text` is a number of JSON. That has no leading zeros, so a code such as 007 is none.
pub(super) fn is_plain(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// The JSON for `cell`. `decimal` is the mark that the user has named. `separator` is that of the cells.
pub(super) fn read(cell: &str, decimal: Option<char>, separator: u8) -> Result<String, Fault> {
    let refused = |why: &str, fix: &str| Err(Fault::new(format!("the cell {} {why}", excerpt(cell)), fix));
    let cell = cell.trim();
    let number =
        if decimal == Some(',') { cell.replace('.', "?").replace(',', ".") } else { cell.to_owned() };
    // Where commas do not separate cells, points often separate thousands.
    let may_be_grouped = cell
        .trim_start_matches('-')
        .split_once('.')
        .is_some_and(|(before, after)| before.len() <= 3 && before != "0" && after.len() == 3);
    if cell.is_empty() {
        Ok("null".to_owned())
    } else if !is_plain(&number) {
        refused(
            "is not a plain number",
            "save it without units and separators of thousands; for 1,5 pass --decimal ,",
        )
    } else if decimal.is_none() && separator != b',' && may_be_grouped {
        refused(
            "may have a separator of thousands",
            "save it without one; for a decimal point, pass --decimal .",
        )
    } else {
        Ok(number)
    }
}
