//! Writes JSON that is safe to print on a terminal. Clients choose keys, values and names, and
//! people read the answers with `curl`. JSON itself escapes only the control characters below
//! U+0020.

use axum::http::header;
use axum::response::{IntoResponse, Response};
use quorate_types::text_file::is_control;
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};
use std::io::{self, Write};

/// An answer like `axum::Json`, which also escapes every character for which [`is_control`] holds.
pub(super) struct Json<T>(pub(super) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], to_bytes(&self.0)).into_response()
    }
}

pub(super) fn to_bytes(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(&mut bytes, value);
    bytes
}

pub(super) fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    let written = value.serialize(&mut Serializer::with_formatter(bytes, Escaping));
    written.expect("an answer must have a JSON form");
}

struct Escaping;

impl Formatter for Escaping {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        let mut written = 0;
        if !fragment.is_ascii() || fragment.contains('\x7f') {
            for (at, control) in fragment.char_indices().filter(|(_, character)| is_control(*character)) {
                writer.write_all(&fragment.as_bytes()[written..at])?;
                write!(writer, "\\u{:04x}", u32::from(control))?;
                written = at + control.len_utf8();
            }
        }
        writer.write_all(&fragment.as_bytes()[written..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::text_file::escaped_json;

    #[test]
    fn the_same_characters_are_escaped_as_on_the_command_line() {
        for text in [String::from_iter('\0'..'\u{3000}'), "only\x7f".to_owned(), "plain".to_owned()] {
            let value = serde_json::json!({ &text: [&text] });
            let written = String::from_utf8(to_bytes(&value)).unwrap();
            assert_eq!(written, escaped_json(&value.to_string()));
            assert_eq!(serde_json::from_str::<serde_json::Value>(&written).unwrap(), value);
        }
    }
}
