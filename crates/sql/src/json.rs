//! Decides which values a database may parse as JSON.
//!
//! Any client chooses these bytes, and none may stop a follower. PostgreSQL refuses `\u0000`, lone
//! surrogates, huge numbers and deep nesting, and prints large exponents digit by digit. Of two equal
//! names it keeps the last, and SQLite the first.

use serde::de::IgnoredAny;
use std::borrow::Cow;
use std::collections::HashSet;

const MAX_DEPTH: usize = 100;
const MAX_NUMBER_BYTES: usize = 100;
const MAX_EXPONENT_DIGITS: usize = 2;

/// Whether `text` is JSON that both databases accept, and read alike.
pub(crate) fn is_portable(text: &str) -> bool {
    is_json(text) && keeps_limits(text).is_ok()
}

/// If `value` is an object or an array of JSON, and yet its column `json` stays null: the reason, as
/// what the value has.
pub fn why_no_fields(value: &[u8]) -> Option<&'static str> {
    if !matches!(value.trim_ascii_start(), [b'{' | b'[', ..]) {
        return None;
    }
    keeps_limits(str::from_utf8(value).ok().filter(|text| is_json(text))?).err()
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// `rest` must be valid JSON.
fn keeps_limits(mut rest: &str) -> Result<(), &'static str> {
    // The names in each open object or array.
    let mut open: Vec<HashSet<Cow<'_, str>>> = Vec::new();
    while let Some(first) = rest.bytes().next() {
        let mut length = 1;
        match first {
            b'{' | b'[' if open.len() == MAX_DEPTH => return Err("more than 100 levels"),
            b'{' | b'[' => open.push(HashSet::new()),
            b'}' | b']' => drop(open.pop()),
            b'"' => {
                while rest.as_bytes()[length] != b'"' {
                    length += if rest.as_bytes()[length] == b'\\' { 2 } else { 1 };
                }
                length += 1;
                let string = unquoted(&rest[..length]).ok_or("an escape for zero or for half a character")?;
                let is_name = rest[length..].trim_start().starts_with(':');
                if is_name && open.last_mut().is_some_and(|names| !names.insert(string)) {
                    return Err("a name twice in one object");
                }
            }
            b'-' | b'0'..=b'9' => {
                length = rest.bytes().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
                let exponent = rest[..length].split_once(['e', 'E']).map_or("", |(_, exponent)| exponent);
                if length > MAX_NUMBER_BYTES {
                    return Err("a number of more than 100 characters");
                }
                if exponent.trim_start_matches(['+', '-']).len() > MAX_EXPONENT_DIGITS {
                    return Err("an exponent of more than two digits");
                }
            }
            _ => {}
        }
        rest = &rest[length..];
    }
    Ok(())
}

/// `None` if the string has an escape for zero, or for half a character.
fn unquoted(string: &str) -> Option<Cow<'_, str>> {
    if !string.contains('\\') {
        return Some(string[1..string.len() - 1].into());
    }
    serde_json::from_str::<String>(string).ok().filter(|text| !text.contains('\0')).map(Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::is_portable;

    #[test]
    fn json_is_parsed_only_within_the_limits() {
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        let good = [
            r#"{"a":{"a":"a"},"é":["a","a"]}"#,
            r#""\ud83d\ude00\\u0000\"""#,
            " -1.5E+99 ",
            "true",
            "\"1e999\"",
        ];
        for text in good.map(String::from).into_iter().chain([nested(100), "9".repeat(100)]) {
            assert!(is_portable(&text), "{text}");
        }
        let bad = [
            r#"{"a":1,"a":2}"#,
            r#"{"a" :[{}],"\u0061":2}"#,
            r#""\u0000""#,
            r#""\ud800""#,
            r#"{"\udc00":1}"#,
        ];
        let malformed =
            ["1e100", "[1e-100]", "", "007", "{a:1}", "[1,]", "1 2", "\"a\nb\"", "\u{feff}1", "NaN"];
        for text in bad.into_iter().chain(malformed).map(String::from).chain([nested(101), "9".repeat(101)]) {
            assert!(!is_portable(&text), "{text}");
        }
        assert!(!is_portable(&nested(100_000)));
    }
}
