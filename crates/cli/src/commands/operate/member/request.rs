//! Reads a member's request as people send it, and says what is wrong with another file.

use crate::failure::{Failure, Result};
use crate::names::word;
use crate::text_files;
use quorate_client::governance::{Request, RequestError};
use quorate_types::{ErrorCode, LedgerId};
use std::path::Path;

const ASK_AGAIN: &str = "ask for the output of quorate member request again, as an attached file";

/// Reads the request at `path`, which must be for `ledger`.
pub(super) fn read(path: &Path, ledger: &LedgerId) -> Result<Request> {
    let text = text_files::read_at_most(path, Request::MAX_BYTES)
        .map_err(|error| text_files::refused(path, &error))?;
    from_text(&text, &path.display().to_string(), ledger)
}

fn from_text(text: &str, name: &str, ledger: &LedgerId) -> Result<Request> {
    let unreadable =
        |why: String| Failure::input(format!("{name} is not a member's request"), why).fix(ASK_AGAIN);
    let read = match Request::from_text(text, ledger) {
        Err(first @ RequestError::Syntax { .. }) => match Request::from_text(&as_written(text), ledger) {
            Err(RequestError::Syntax { .. } | RequestError::TooLong) => Err(first),
            second => second,
        },
        first => first,
    };
    read.map_err(|error| match &error {
        RequestError::Format(format) => {
            Failure::input(format!("{name} has format {format}"), error.to_string())
                .fix("use the release that wrote the request")
        }
        RequestError::OtherLedger(other) => Failure::input(
            format!("{name} is a request to another ledger"),
            format!("it names the ledger {other}, but this is {ledger}"),
        )
        .fix("send the applicant this ledger's genesis.toml; its node then needs a new data directory"),
        RequestError::Altered => Failure::new(ErrorCode::BadKey)
            .what(format!("{name} was changed after it was signed"))
            .why(error.to_string())
            .fix("for another name or address, the applicant runs quorate member request again"),
        RequestError::NotAKey { field, text } => {
            unreadable(format!("{field} is not a public key: {}", word(text)))
        }
        RequestError::Syntax { .. } => unreadable(other_file(text, &error)),
        _ => unreadable(error.to_string()),
    })
}

/// Undoes what mail and chat programs do to a pasted request, and unwraps the output of `-o json`.
/// The signature shows whether the result is right.
pub(in crate::commands::operate) fn as_written(text: &str) -> String {
    let document = serde_json::from_str::<serde_json::Value>(text).unwrap_or_default();
    let lines = document["request"].as_str().unwrap_or(text).split(['\r', '\n']);
    let lines = lines.map(|line| line.trim_matches(|letter: char| letter.is_whitespace() || letter == '>'));
    let field = |line: &str| match line.split_once('=') {
        Some((field, value)) => format!("{} = {}\n", field.trim(), value.trim()),
        None => format!("{line}\n"),
    };
    lines.filter(|line| !line.starts_with("```")).map(field).collect()
}

/// Says what `text` is instead of a request.
fn other_file(text: &str, error: &RequestError) -> String {
    if text.trim().is_empty() {
        "the file is empty, so the command that should write it has failed".to_owned()
    } else if text.contains("PRIVATE KEY") {
        "the file holds a private key, which must not leave its owner".to_owned()
    } else if text.contains("vote_proof") {
        "it is a member.toml, which serves only for a genesis".to_owned()
    } else {
        error.to_string()
    }
}

/// Nobody finds valid signatures by chance.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(text: &str) {
    from_text(text, "file", &LedgerId([0x11; 32])).expect_err("the request is forged");
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_client::governance::{Joiner, joiner};
    use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
    use quorate_types::StoreId;

    const LEDGER: LedgerId = LedgerId([7; 32]);

    fn key(seed: u8) -> Ed25519Signer {
        Ed25519Signer::from_seed(&[seed; 32])
    }

    fn eve() -> Joiner {
        let addresses = ("10.0.0.5:7238".to_owned(), "https://eve.example:443".to_owned());
        joiner(&LEDGER, ("eve".to_owned(), StoreId([3; 16])), (&key(1), &key(2)), addresses)
    }

    fn refusal(text: &str) -> String {
        from_text(text, "file", &LEDGER).expect_err(text).sentence()
    }

    #[test]
    fn a_request_says_who_signed_it() {
        for (signer, replaces) in [(key(1), None), (key(9), Some(key(9).public_key()))] {
            let read = from_text(&Request::write(&LEDGER, &eve(), &signer), "file", &LEDGER).unwrap();
            assert_eq!((read.joiner, read.replaces), (eve(), replaces));
        }
    }

    #[test]
    fn a_request_is_read_as_people_paste_it() {
        let text = Request::write(&LEDGER, &eve(), &key(1));
        for pasted in [
            text.replace('\n', "\r"),
            text.replace(" = ", "\u{a0}=\u{a0}"),
            format!("```toml\n{text}\n```\n"),
            format!("> {}", text.replace('\n', "\n> ")),
            serde_json::json!({ "request": text }).to_string(),
        ] {
            assert_eq!(from_text(&pasted, "file", &LEDGER).expect(&pasted).joiner, eve());
        }
    }

    #[test]
    fn no_field_can_be_changed_on_the_way() {
        let text = Request::write(&LEDGER, &eve(), &key(9));
        let public = |seed| public_key_to_text(&key(seed).public_key());
        let changes = [
            ("\"eve\"".to_owned(), "\"mallory\"".to_owned()),
            ("10.0.0.5".to_owned(), "10.0.0.6".to_owned()),
            ("eve.example".to_owned(), "mallory.example".to_owned()),
            ("03".repeat(16), "04".repeat(16)),
            (public(1), public(5)),
            (public(2), public(5)),
            (public(9), public(5)),
            ("replaces = ".to_owned(), "# ".to_owned()),
        ];
        for (old, new) in changes {
            assert!(refusal(&text.replace(&old, &new)).contains("changed after it was signed"), "{old}");
        }
    }

    #[test]
    fn another_file_is_refused_with_the_cause() {
        let text = Request::write(&LEDGER, &eve(), &key(1));
        for (file, cause) in [
            (text.replace(&"07".repeat(32), &"08".repeat(32)), "another ledger"),
            (text.replace("format = 1", "format = 2"), "has format 2"),
            (text.replace("eve.example", "eve\n.example"), "line 7"),
            (text.replace("qpk1", "qpk1q"), "vote is not a public key"),
            (String::new(), "is empty"),
            (key(1).to_pem().to_string(), "private key"),
            ("name = \"eve\"\nvote_proof = \"00\"\n".to_owned(), "member.toml"),
        ] {
            assert!(refusal(&file).contains(cause), "{}", refusal(&file));
        }
    }
}
