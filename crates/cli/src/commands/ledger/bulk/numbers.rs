//! Decides what a number is, both for `--numbers` and for the advice to pass it. A number keeps its digits.

use crate::table::{Fault, excerpt};

/// How spreadsheets, R, pandas and databases write a missing number.
const MISSING: [&str; 8] = ["", "NA", "N/A", "#N/A", "NaN", "NULL", "None", "\\N"];
/// What may stand between groups of three digits, besides the mark that is not the decimal one.
const GROUP_MARKS: [char; 6] = [' ', '\u{a0}', '\u{2009}', '\u{202f}', '\'', '\u{2019}'];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Number {
    Missing,
    /// `may_be_code` is for spellings that ids and telephone numbers have too, such as `007` or `+49 301`.
    Json {
        json: String,
        may_be_code: bool,
    },
}

/// Why a cell is no number.
pub(super) enum NoNumber {
    /// It is one with a decimal comma, which the user has not named.
    Comma,
    /// Its mark may be a decimal one, or separate thousands.
    Ambiguous,
    Text,
}

impl NoNumber {
    pub(super) fn fault(&self, cell: &str, heading: &str) -> Fault {
        let (why, fix) = match self {
            Self::Comma => {
                ("is no number with a decimal point", "if its comma is a decimal mark, pass --decimal ,")
            }
            Self::Ambiguous => (
                "has a decimal mark or a separator of thousands",
                "name the decimal mark of the file: --decimal . or --decimal ,",
            ),
            Self::Text => ("is not a number", "write only the number, or empty the cell for null"),
        };
        Fault::new(
            format!("the cell {} in column {} {why}", excerpt(cell), excerpt(heading)),
            format!("{fix}; to keep the column as text, leave it out of --numbers"),
        )
    }
}

/// Reads `cell`. `decimal` is the mark that the user has named. `separator` is that of the cells.
pub(super) fn read(cell: &str, decimal: Option<char>, separator: u8) -> Result<Number, NoNumber> {
    let cell = cell.trim();
    if MISSING.iter().any(|word| cell.eq_ignore_ascii_case(word)) {
        return Ok(Number::Missing);
    }
    if decimal.is_some() || !cell.contains(['.', ',']) {
        return with_mark(cell, decimal.unwrap_or('.')).ok_or(NoNumber::Text);
    }
    match (with_mark(cell, '.'), with_mark(cell, ',')) {
        (Some(number), None) => Ok(number),
        // Where commas separate the cells, a point is a decimal mark.
        (Some(number), Some(_)) if separator == b',' && !cell.contains(',') => Ok(number),
        (Some(_), Some(_)) => Err(NoNumber::Ambiguous),
        (None, Some(_)) => Err(NoNumber::Comma),
        (None, None) => Err(NoNumber::Text),
    }
}

fn with_mark(cell: &str, mark: char) -> Option<Number> {
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let sign = if cell.starts_with(['-', '\u{2212}']) { "-" } else { "" };
    let unsigned = cell.strip_prefix(['-', '\u{2212}', '+']).unwrap_or(cell);
    let (mantissa, exponent) = unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
    if let Some(power) = exponent.get(1..).map(|power| power.strip_prefix(['+', '-']).unwrap_or(power))
        && (power.is_empty() || !are_digits(power))
    {
        return None;
    }
    let (whole, fraction) = mantissa.split_once(mark).unwrap_or((mantissa, ""));
    if (whole.is_empty() && fraction.is_empty()) || !are_digits(fraction) {
        return None;
    }
    let group = whole.chars().find(|letter| !letter.is_ascii_digit());
    if let Some(group) = group {
        let mut groups = whole.split(group);
        let first = groups.next()?;
        let is_grouped = (GROUP_MARKS.contains(&group) || ['.', ','].contains(&group))
            && (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && groups.all(|digits| digits.len() == 3 && are_digits(digits));
        is_grouped.then_some(())?;
    }
    let mut json = sign.to_owned();
    json.extend(whole.trim_start_matches('0').chars().filter(char::is_ascii_digit));
    if json.len() == sign.len() {
        json.push('0');
    }
    json.extend([if fraction.is_empty() { "" } else { "." }, fraction, exponent]);
    let may_be_code = group.is_some() || cell.starts_with('+') || (whole.len() > 1 && whole.starts_with('0'));
    Some(Number::Json { json, may_be_code })
}
