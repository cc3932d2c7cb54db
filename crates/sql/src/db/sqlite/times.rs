//! Finds comparisons of times that SQLite would answer wrongly.
//!
//! To SQLite, the column `time` is text. So a constant that is compared with it must be written like it,
//! or like its beginning. An offset, a number, or the null for a time that `datetime` cannot read, selects
//! other rows without an error.

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::types::Value;
use std::ops::Range;

const FORM: &[u8] = b"0000-00-00 00:00:00.000";
const DAY_BYTES: usize = 10;
const SECOND_BYTES: usize = 19;
const ORDERS: [&str; 4] = ["<", "<=", ">", ">="];
const EQUALITIES: [&str; 4] = ["=", "==", "<>", "!="];

/// Names the first such constant in `query`.
pub(super) fn warning(query: &str) -> rusqlite::Result<Option<String>> {
    // Without tables, only a constant has a value.
    let empty = Connection::open_in_memory()?;
    empty.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
    let value = |term: &str| empty.query_row(&format!("select ({term})"), [], |row| row.get::<_, Value>(0));
    for (column, other, is_order) in comparisons(query) {
        let is_time = is_time(column);
        // `time` may have got another name. The times in a field have their own form.
        let may_be_time = is_order && !column.contains("->") && !column.contains("json");
        let misleads = (is_time || may_be_time)
            && match value(other) {
                Ok(Value::Text(text)) => {
                    !is_in_form(&text) && (is_time || text.get(..DAY_BYTES).is_some_and(is_in_form))
                }
                Ok(_) => is_time,
                Err(_) => false,
            };
        if misleads {
            return Ok(Some(format!(
                "SQLite compares times as text, and {other} gives no text like that of the column time: write \
                 datetime('2027-01-15T18:00+01:00') or datetime('now', '-1 day')"
            )));
        }
    }
    Ok(None)
}

/// Whether `text` is a beginning of [`FORM`] that ends with a whole field.
fn is_in_form(text: &str) -> bool {
    let fits = |(byte, form): (u8, &u8)| if *form == b'0' { byte.is_ascii_digit() } else { byte == *form };
    (1..=FORM.len()).contains(&text.len())
        && text.bytes().zip(FORM).all(fits)
        && (text.len() > SECOND_BYTES || FORM[text.len()] != b'0')
}

/// Whether `term` is the column `time`, or has its form.
fn is_time(term: &str) -> bool {
    let term = term.to_lowercase().replace(['"', '`', '[', ']'], "");
    let argument = match term.split_once('(') {
        Some(("min" | "max" | "date" | "datetime", rest)) => rest.strip_suffix(')').unwrap_or(rest),
        _ => term.as_str(),
    };
    argument == "time" || argument.ends_with(".time")
}

/// Both sides of each comparison, in both orders, and whether it asks which is greater.
fn comparisons(query: &str) -> Vec<(&str, &str, bool)> {
    let mut found = Vec::new();
    for level in levels(query) {
        let terms = level.terms.into_iter().map(|term| &query[term]);
        let terms = Vec::from_iter(terms.filter(|term| !term.eq_ignore_ascii_case("not")));
        for at in 0..terms.len() {
            match terms[at..] {
                [left, sign, right, ..] if ORDERS.contains(&sign) || EQUALITIES.contains(&sign) => {
                    let is_order = ORDERS.contains(&sign);
                    found.extend([(left, right, is_order), (right, left, is_order)]);
                }
                [left, word, low, _, high, ..] if word.eq_ignore_ascii_case("between") => {
                    found.extend([(left, low, true), (left, high, true)]);
                }
                _ => {}
            }
        }
    }
    found
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Token {
    #[default]
    Separator,
    /// A word, a string or a closing parenthesis.
    Operand,
    /// Any other sign, which joins its neighbours.
    Sign,
}

/// The query, or what stands between two parentheses.
#[derive(Default)]
struct Level {
    /// Keywords, separators, and the expressions between them.
    terms: Vec<Range<usize>>,
    last: Token,
}

impl Level {
    fn add(&mut self, token: Token, place: Range<usize>) {
        let last = std::mem::replace(&mut self.last, token);
        let joins = matches!(
            (last, token),
            (Token::Sign, Token::Sign | Token::Operand) | (Token::Operand, Token::Sign)
        );
        match self.terms.last_mut() {
            Some(term) if joins => term.end = place.end,
            _ => self.terms.push(place),
        }
    }
}

fn levels(query: &str) -> Vec<Level> {
    let (mut level, mut outer, mut done) = (Level::default(), Vec::new(), Vec::new());
    let mut end = 0;
    while end < query.len() {
        let start = end;
        end += token_length(&query[start..]);
        match &query[start..end] {
            text if text.trim().is_empty() || text.starts_with("--") || text.starts_with("/*") => {}
            "(" => {
                level.add(Token::Sign, start..end);
                outer.push(std::mem::take(&mut level));
            }
            ")" => {
                done.push(std::mem::replace(&mut level, outer.pop().unwrap_or_default()));
                level.add(Token::Operand, start..end);
            }
            text if [",", ";"].contains(&text) || ORDERS.contains(&text) || EQUALITIES.contains(&text) => {
                level.add(Token::Separator, start..end);
            }
            text if text.starts_with(is_in_word) || text.starts_with(['\'', '"', '`', '[']) => {
                level.add(Token::Operand, start..end);
            }
            _ => level.add(Token::Sign, start..end),
        }
    }
    done.push(level);
    done
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

fn token_length(rest: &str) -> usize {
    let up_to =
        |from: usize, end: &str| rest[from..].find(end).map_or(rest.len(), |at| from + at + end.len());
    match rest.as_bytes() {
        [b'-', b'-', ..] => up_to(2, "\n"),
        [b'/', b'*', ..] => up_to(2, "*/"),
        [b'\'' | b'"' | b'`', ..] => up_to(1, &rest[..1]),
        [b'[', ..] => up_to(1, "]"),
        [b'-', b'>', b'>', ..] => 3,
        [b'-', b'>', ..] | [b'<' | b'>' | b'=' | b'!', b'<' | b'>' | b'=', ..] => 2,
        _ => rest.find(|character: char| !is_in_word(character)).unwrap_or(rest.len()).max(1),
    }
}

#[cfg(test)]
mod tests {
    fn warns(condition: &str) -> bool {
        super::warning(&format!("select 'é' from changes c where {condition} order by seq"))
            .unwrap()
            .is_some()
    }

    #[test]
    fn a_constant_in_another_form_than_the_column_gets_a_warning() {
        for condition in [
            "time < '2027-01-02 22:00+01:00'",
            "time>='2027-01-02T22:00'",
            "'2027-1-2' < c.\"TIME\"",
            "time = 'today'",
            "time > 1800000000",
            "time > current_date - 1",
            "time > cast('2027-01-02' as date)",
            "time > datetime('2027-01-02 22:00+01')",
            "key = 'a' -- it's\n and (time not between '2027-01-01' and '02/01/2027')",
            "(select 1 from changes having max(time) > '2027-01-02 9:00')",
            "shipped > '2027-01-02T22:00Z'",
        ] {
            assert!(warns(condition), "{condition}");
        }
        for condition in [
            "time >= current_date and time < '2027-01-02 22:00:01.5'",
            "time between '2027-01' and '2027-01-02 22:00'",
            "time > datetime('2027-01-02T22:00+01:00', '-1 day')",
            "time > \"other\" and time < (select max(time) from blocks)",
            "strftime('%H', time) = '14' and unixepoch(time) > 1800000000",
            "json->>'time' > '2027-01-02T22:00Z' and key = '2027-01-02T22:00Z'",
            "value = 'time > 5' /* time > 5 */ and height > 5",
        ] {
            assert!(!warns(condition), "{condition}");
        }
    }
}
