//! Judges whether a table without a known heading can be read in more than one way. What an import
//! writes stays in the blocks, so the user settles each such doubt first.

use super::csv::Row;

/// Words that name a column more often than they are data.
const HEADING_WORDS: &str =
    "id name code setting property parameter field item label val data content text description amount price";
/// Further words that head a column of values, although they make good keys.
const VALUE_HEADINGS: &str =
    "name description amount price status state count quantity qty total type role email";
/// What heads the last row of a sheet if that adds up the others.
const TOTALS: &str = "total totals subtotal sum summe gesamt totale totaal";
const SWITCHES: &str = "true false yes no on off";
const REDIS_COMMANDS: &str = "SET SETEX SETNX MSET HSET HMSET SADD LPUSH RPUSH ZADD";
const MAX_HEADING_CHARS: usize = 40;

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

/// How a cell that could head a column is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Lower,
    Capitalised,
    /// Also any script that has no capitals.
    Upper,
}

/// Returns `None` for what heads no column, such as a number, an id, a path or an address.
fn style(cell: &str) -> Option<Style> {
    let first = cell.split_whitespace().next().filter(|word| word.starts_with(char::is_alphabetic))?;
    if cell.chars().count() > MAX_HEADING_CHARS
        || first.contains(|letter: char| letter.is_ascii_digit() || ":@=".contains(letter))
        || is_among(SWITCHES, &cell.to_lowercase())
    {
        return None;
    }
    match first.starts_with(char::is_lowercase) {
        true => (!first.contains(['.', '/'])).then_some(Style::Lower),
        false if first.contains(char::is_lowercase) => Some(Style::Capitalised),
        false => Some(Style::Upper),
    }
}

/// Whether the `first` row may be a heading, given some `later` rows and the columns that count.
pub(super) fn may_be_heading(first: &Row, later: &[Row], key: usize, value: usize) -> bool {
    let names = first.names();
    let is_word = |name: &String| {
        let stem = name.trim_end_matches(|letter: char| letter.is_ascii_digit() || " _".contains(letter));
        name.is_empty() || is_among(HEADING_WORDS, name) || is_among("col column field", stem)
    };
    if names.iter().all(is_word) || names.iter().any(|name| name == "key" || name == "value") {
        return true;
    }
    let (Some(of_key), Some(of_value)) = (style(first.text(key)), style(first.text(value))) else {
        return false;
    };
    if later.iter().any(|row| row.text(value) == first.text(value)) {
        return false;
    }
    let stands_out = |column, own| later.iter().all(|row| style(row.text(column)) != Some(own));
    (of_key == of_value && of_key != Style::Lower)
        || is_among(VALUE_HEADINGS, &names[value])
        || (!later.is_empty() && stands_out(key, of_key))
        || (later.len() > 1 && stands_out(value, of_value))
}

/// Whether the `first` row may be a comment, or a title that a spreadsheet has padded with empty cells.
pub(super) fn may_be_title(first: &Row, later: &[Row]) -> bool {
    let is_prose = style(first.text(0)) == Some(Style::Capitalised) || first.text(0).contains(' ');
    first.is_comment() || (is_prose && first.width() == 1 && later.iter().any(|row| row.width() > 1))
}

/// Says why the separator of the `first` row may be a part of a value in some other format.
pub(super) fn other_format(first: &Row, later: &[Row]) -> Option<String> {
    let start = first.text(0);
    if start.matches(['[', '{', '(']).count() > start.matches([']', '}', ')']).count() {
        return Some("that cuts through a pair of brackets".to_owned());
    }
    if start.split_once(' ').is_some_and(|(word, _)| is_among(REDIS_COMMANDS, word)) {
        return Some("it looks like a command of Redis".to_owned());
    }
    let is_rival = |sign: &&str| {
        // Keys in base64 end with `=`.
        let has = |row: &Row| row.text(0).trim_end_matches('=').contains(*sign);
        let is_usual = ["|", "=", ": "].contains(sign) || (*sign == " " && first.text(1).starts_with(' '));
        let fits_all = later.iter().all(|row| has(row) || row.cells.len() == 1 || row.is_comment());
        let fits_better = later.iter().any(|row| has(row) && row.cells.len() == 1);
        has(first) && fits_all && (fits_better || (is_usual && first.separator != b'\t'))
    };
    let rival = ["|", "=", ": ", ":", ",", ";", " "].into_iter().find(is_rival)?;
    Some(format!("the key may end at {rival:?}"))
}

/// Whether `key` may be the label of a row with sums, such as `Grand total:`.
pub(super) fn is_total(key: &str) -> bool {
    let label = key.trim().trim_end_matches(':').to_lowercase();
    is_among(TOTALS, label.trim_start_matches("grand "))
}

/// Whether `cell` is a long number as a spreadsheet shows it, such as `4.00638E+12`.
pub(super) fn is_rounded(cell: &[u8]) -> bool {
    matches!(cell, [b'1'..=b'9', digits @ .., b'E', b'+', b'0'..=b'9', b'0'..=b'9']
        if digits.iter().all(|byte| byte.is_ascii_digit() || b".,".contains(byte)))
}
