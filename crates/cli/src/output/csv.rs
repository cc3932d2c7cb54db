//! Writes rows as CSV (RFC 4180), so that no spreadsheet takes a cell for a formula.
//!
//! An apostrophe goes before whatever could begin a formula. A spreadsheet that splits at semicolons
//! or tabs does not see our quotes, so for it a cell also begins after each of these signs and after
//! each line break.

use crate::escape::harmless;

/// The signs that begin a formula, with their full-width and small forms.
const FORMULA_SIGNS: &str = "=+-@\u{ff1d}\u{ff0b}\u{ff0d}\u{ff20}\u{fe66}\u{fe62}\u{fe63}\u{fe6b}";
const OTHER_SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];

/// One row, with its line break.
pub(super) fn row(cells: &[impl AsRef<str>], is_terminal: bool) -> String {
    // Unless it is split at commas, a row such as `-5,1+A1` is one formula. Quotes make it none.
    let has_sign = cells.first().is_some_and(|first| first.as_ref().starts_with(['-', '+']));
    let cell = |(column, text): (usize, &str)| {
        let text = guarded(&printable(text, is_terminal));
        // An empty line is no row, and Excel takes a file that begins with ID for another format.
        let misleads = (cells.len() == 1 && text.is_empty()) || (column == 0 && text.starts_with("ID"));
        let has_separator = text.contains(OTHER_SEPARATORS) || text.contains([',', '"']);
        match misleads || has_separator || (has_sign && column > 0) {
            true => format!("\"{}\"", text.replace('"', "\"\"")),
            false => text,
        }
    };
    Vec::from_iter(cells.iter().map(AsRef::as_ref).enumerate().map(cell)).join(",") + "\r\n"
}

/// Whether `cell` may have an apostrophe that [`row`] has added.
pub(crate) fn may_be_guarded(cell: &str) -> bool {
    cell.starts_with("'\t")
        || cell.starts_with("'\r")
        || cell
            .split(OTHER_SEPARATORS)
            .filter_map(|part| part.strip_prefix('\''))
            .any(|part| is_formula(part, true))
}

/// Whether `cell` may have the escape of a control character that [`row`] has written.
pub(crate) fn may_be_escaped(cell: &str) -> bool {
    let escaped = |rest: &str| char::from_u32(u32::from_str_radix(rest.split_once('}')?.0, 16).ok()?);
    cell.split("\\u{").skip(1).filter_map(escaped).any(char::is_control)
}

/// Escapes control characters. A file keeps its carriage returns, and its marks of writing direction.
fn printable(text: &str, is_terminal: bool) -> String {
    if is_terminal {
        return harmless(&text.replace("\r\n", "\n"));
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !OTHER_SEPARATORS.contains(&character) {
            shown.extend(character.escape_unicode());
        } else {
            shown.push(character);
        }
    }
    shown
}

fn guarded(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for (at, part) in text.split_inclusive(OTHER_SEPARATORS).enumerate() {
        let is_first = at == 0;
        if is_formula(part.trim_end_matches(OTHER_SEPARATORS), !is_first)
            || (is_first && part.starts_with(['\t', '\r']))
        {
            safe.push('\'');
        }
        safe += part;
    }
    safe
}

/// `skips_quotes` is for a part within a cell, whose quotes a spreadsheet may remove.
fn is_formula(text: &str, skips_quotes: bool) -> bool {
    let is_blank = |character: char| {
        character.is_whitespace()
            || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
            || (skips_quotes && character == '"')
    };
    text.trim_start_matches(is_blank).starts_with(|first| FORMULA_SIGNS.contains(first)) && !is_number(text)
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte)) && text.parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::{may_be_guarded, row};

    #[test]
    fn a_cell_keeps_its_text_and_is_no_formula() {
        for (cell, expected) in [
            ("007", "007"),
            ("-5", "-5"),
            ("-1.5e3", "-1.5e3"),
            ("a-b=c", "a-b=c"),
            ("a,\"b\"\r\nc", "\"a,\"\"b\"\"\r\nc\""),
            ("a;-5", "\"a;-5\""),
            ("=1+1", "'=1+1"),
            ("-1+1", "'-1+1"),
            ("-inf", "'-inf"),
            ("+A1", "'+A1"),
            (" \u{a0}@SUM(A1)", "' \u{a0}@SUM(A1)"),
            ("\u{ff1d}1", "'\u{ff1d}1"),
            ("\tx", "\"'\tx\""),
            ("\r=1", "\"'\r'=1\""),
            ("a;=1\t +A1\n@b", "\"a;'=1\t' +A1\n'@b\""),
            ("a;\"=1", "\"a;'\"\"=1\""),
            ("\u{1b}[2K\u{9b}", "\\u{1b}[2K\\u{9b}"),
        ] {
            assert_eq!(row(&["k", cell], false), format!("k,{expected}\r\n"), "{cell:?}");
            assert_eq!(may_be_guarded(expected.trim_matches('"')), expected.contains('\''), "{cell:?}");
        }
        assert_eq!(row(&["-5", "1+A1"], false), "-5,\"1+A1\"\r\n");
        assert_eq!(row(&[""], false), "\"\"\r\n");
        assert_eq!(row(&["a\r\nb\rc\u{202e}"], true), "\"a\nb\\u{d}c\\u{202e}\"\r\n");
    }
}
