//! Makes untrusted names safe to show in text output.

use crate::escape::shown;
use crate::failure::{Failure, Result};
use quorate_types::genesis::check_new_name;
use quorate_types::text_file::is_control;
use serde_json::json;

/// Formats a name or address as one word. Adds quotes if `text` contains white space or unusual
/// punctuation. The quotes separate the name from the surrounding message.
pub(crate) fn word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_.:/+@[]%".contains(letter);
    // These characters take no room, or look like spaces although they are letters.
    let hides = |letter: char| {
        matches!(
            letter,
            '\u{ad}'
                | '\u{115f}'
                | '\u{1160}'
                | '\u{200b}'
                | '\u{2060}'
                | '\u{3164}'
                | '\u{feff}'
                | '\u{ffa0}'
        )
    };
    if text.chars().any(hides) {
        format!("\"{}\"", text.escape_default())
    } else if text.is_empty() || text.chars().all(is_plain) {
        text.to_owned()
    } else if text.chars().any(is_control) {
        shown(text.as_bytes())
    } else {
        json!(text).to_string()
    }
}

/// Checks that others can read and type the name that the user chooses for a new ledger or member.
/// The check matters because the ledger keeps the name permanently.
pub(crate) fn check_new(name: &str) -> Result {
    check_new_name(name).map_err(|error| {
        Failure::input(error.to_string(), "other members must be able to read and type the name")
            .fix("choose another name")
    })
}

/// Formats `names` on one line.
pub(crate) fn words<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(word).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::{word, words};

    #[test]
    fn a_name_cannot_pass_for_other_text() {
        for (name, expected) in [
            ("alice", "alice"),
            ("Zoë-1", "Zoë-1"),
            ("10.0.0.1:7238", "10.0.0.1:7238"),
            ("Alice & Co", r#""Alice & Co""#),
            ("dave\u{1b}[2K\rclients  1", r#""dave\u001b[2K\rclients  1""#),
            ("a\u{202e}b", r#""a\u202eb""#),
        ] {
            assert_eq!(word(name), expected);
        }
        assert_eq!(words(["alice", "bob, carol"]), r#"alice, "bob, carol""#);
    }
}
