//! Formats untrusted bytes and text, so that neither a terminal nor a shell acts on them.

use quorate_types::text_file::{self, is_control};
use serde_json::json;

/// Formats `bytes` as one readable line. Plain text is unchanged. Invalid UTF-8 becomes hex with
/// the prefix `0x`. Text with control characters, such as newlines, becomes a JSON string. To avoid
/// ambiguity, text that merely looks like `0x` hex or like a JSON string also becomes a JSON
/// string.
pub(crate) fn shown(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().any(is_control) || looks_encoded(text) => escaped(&json!(text).to_string()),
        Ok(text) => text.to_owned(),
        Err(_) => format!("0x{}", hex::encode(bytes)),
    }
}

/// Formats `bytes` for use within a sentence. Valid UTF-8 becomes a quoted JSON string. Anything
/// else is formatted with [`shown`].
pub(crate) fn quoted(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => escaped(&json!(text).to_string()),
        Err(_) => shown(bytes),
    }
}

/// Whether a reader could mistake `text` for an encoding produced by [`shown`].
pub(crate) fn looks_encoded(text: &str) -> bool {
    let is_hex = |digits: &str| !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    text.strip_prefix("0x").is_some_and(is_hex)
        || text.strip_prefix('"').is_some_and(|rest| rest.contains('\\') || rest.starts_with("0x"))
}

/// Quotes `bytes` as one shell word, for messages that suggest a command. A shell expands the word
/// to exactly `bytes` and executes nothing inside it.
pub(crate) fn shell_word(bytes: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-+:,@%".contains(byte);
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && bytes.iter().all(is_plain) => text.to_owned(),
        Ok(text) if !text.chars().any(is_control) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => {
            let octal: String = bytes.iter().map(|byte| format!("\\{byte:03o}")).collect();
            format!("\"$(printf '{octal}')\"")
        }
    }
}

/// Formats `value` for a terminal. The result contains no characters that could control the
/// terminal.
pub(crate) fn for_terminal(value: &[u8]) -> String {
    let plain = |character: char| matches!(character, '\n' | '\t') || !is_control(character);
    match std::str::from_utf8(value) {
        Ok(text) if text.chars().all(plain) => text.strip_suffix('\n').unwrap_or(text).to_owned(),
        _ => shown(value),
    }
}

/// Escapes terminal control characters in `json`. The result parses to the same value, because such
/// characters occur only inside JSON strings, where escapes are valid.
pub(crate) fn escaped(json: &str) -> String {
    text_file::escaped_json(json)
}

/// Escapes terminal control characters, except newlines and tabs. `text` may contain untrusted
/// input, which must not control the terminal.
pub(crate) fn harmless(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) && !matches!(character, '\n' | '\t') {
            shown.extend(character.escape_unicode());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Formats `text` as a table cell. Escapes newlines and tabs, which would start a new cell.
pub(crate) fn cell(text: &str) -> String {
    harmless(text).replace('\n', "\\n").replace('\t', "\\t")
}

#[cfg(test)]
mod tests {
    use super::{cell, escaped, for_terminal, harmless, shell_word, shown};
    use serde_json::{Value, json};

    #[test]
    fn different_bytes_never_look_the_same() {
        for (bytes, expected) in [
            (&b"paid"[..], "paid"),
            (b"", ""),
            ("Gr\u{fc}\u{df}e \u{1f30d}".as_bytes(), "Gr\u{fc}\u{df}e \u{1f30d}"),
            (b"name: a\nport: 1\n", r#""name: a\nport: 1\n""#),
            (b"\xff\x00", "0xff00"),
            (b"0xff00", r#""0xff00""#),
            (br#""0xff00""#, r#""\"0xff00\"""#),
            (br#""a\nb""#, r#""\"a\\nb\"""#),
            (br#""paid""#, r#""paid""#),
            (br#"{"port": 80}"#, r#"{"port": 80}"#),
            (b"0x", "0x"),
            ("a\u{202e}b\u{9b}".as_bytes(), r#""a\u202eb\u009b""#),
        ] {
            assert_eq!(shown(bytes), expected, "{bytes:?}");
        }
    }

    #[test]
    fn a_shell_reads_a_word_as_its_bytes() {
        for word in [
            &b"order/17"[..],
            b"",
            b"a; touch pwned #",
            b"it's $HOME `id`",
            b"two\nlines",
            b"\xff'\x01",
            "Gr\u{fc}\u{df}e".as_bytes(),
        ] {
            let script = format!("printf %s {}", shell_word(word));
            let read = std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell");
            assert_eq!(read.stdout, word, "{script}");
        }
        assert_eq!(shell_word(b"order/17"), "order/17");
    }

    #[test]
    fn a_terminal_gets_lines_but_no_commands() {
        assert_eq!(for_terminal(b"name: a\nport: 1\n"), "name: a\nport: 1");
        assert_eq!(for_terminal(b"a\x1b[2Kb"), r#""a\u001b[2Kb""#);
        assert_eq!(for_terminal(&[0xff]), "0xff");
    }

    #[test]
    fn text_of_others_stays_in_its_place() {
        assert_eq!(harmless("1:\n\ta\u{1b}[2K\u{9b}\u{202e}"), "1:\n\ta\\u{1b}[2K\\u{9b}\\u{202e}");
        assert_eq!(cell("a\tb\nc\r"), "a\\tb\\nc\\u{d}");
    }

    #[test]
    fn json_keeps_its_meaning_without_characters_that_a_terminal_acts_on() {
        let document = json!({ "value": "a\u{9b}2K\u{202e}\u{7f}\r\n" });
        let text = escaped(&format!("{document:#}"));
        assert!(text.is_ascii(), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).expect("JSON"), document);
    }
}
