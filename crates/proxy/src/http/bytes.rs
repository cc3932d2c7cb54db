//! Bytes in flat JSON: the field `NAME` has them as text, or else `NAME_hex` in hex.

use super::problem::Problem;

/// The two fields for `bytes`. Text is preferred.
pub(super) fn split(bytes: impl Into<Option<Vec<u8>>>) -> (Option<String>, Option<String>) {
    match bytes.into().map(String::from_utf8) {
        Some(Ok(text)) => (Some(text), None),
        Some(Err(other)) => (None, Some(hex::encode(other.as_bytes()))),
        None => (None, None),
    }
}

/// The bytes in the field `name` or its twin. `None` if both are absent.
pub(super) fn join(
    name: &str,
    text: Option<String>,
    digits: Option<String>,
) -> Result<Option<Vec<u8>>, Problem> {
    match (text, digits) {
        (Some(_), Some(_)) => Err(Problem::input(format!("give `{name}` or `{name}_hex`, but not both"))),
        (None, Some(digits)) => hex::decode(digits).map(Some).map_err(|error| {
            Problem::input(format!("`{name}_hex` needs two hex digits for each byte: {error}"))
        }),
        (text, None) => Ok(text.map(String::into_bytes)),
    }
}

/// Like [`join`], for a field that must be given.
pub(super) fn needed(name: &str, text: Option<String>, digits: Option<String>) -> Result<Vec<u8>, Problem> {
    join(name, text, digits)?.ok_or_else(|| Problem::input(format!("the field `{name}` is missing")))
}
