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
    serde_json::from_str::<IgnoredAny>(text).is_ok() && keeps_limits(text).is_some()
}

/// `rest` must be valid JSON.
fn keeps_limits(mut rest: &str) -> Option<()> {
    // The names in each open object or array.
    let mut open: Vec<HashSet<Cow<'_, str>>> = Vec::new();
    while let Some(first) = rest.bytes().next() {
        let mut length = 1;
        match first {
            b'{' | b'[' if open.len() == MAX_DEPTH => return None,
            b'{' | b'[' => open.push(HashSet::new()),
            b'}' | b']' => drop(open.pop()),
            b'"' => {
                while rest.as_bytes()[length] != b'"' {
                    length += if rest.as_bytes()[length] == b'\\' { 2 } else { 1 };
                }
                length += 1;
                let string = unquoted(&rest[..length])?;
                if rest[length..].trim_start().starts_with(':') && !open.last_mut()?.insert(string) {
                    return None;
                }
            }
            b'-' | b'0'..=b'9' => {
                length = rest.bytes().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
                let exponent = rest[..length].split_once(['e', 'E']).map_or("", |(_, exponent)| exponent);
                if length > MAX_NUMBER_BYTES
                    || exponent.trim_start_matches(['+', '-']).len() > MAX_EXPONENT_DIGITS
                {
                    return None;
                }
            }
            _ => {}
        }
        rest = &rest[length..];
    }
    Some(())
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
