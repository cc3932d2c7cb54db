//! The file in which an organisation asks the operators to admit its node, or its node's new keys.
//! The file holds no secret, and a signature covers all of it, so it may travel by any route.

use crate::failure::{Failure, Result};
use crate::names::word;
use crate::text_files;
use quorate_crypto::{
    Claim, Ed25519Signer, Ed25519Verifier, Rule, Signer, Verifier, public_key_from_text, public_key_to_text,
};
use quorate_types::layout::Writer;
use quorate_types::{ErrorCode, Joiner, LedgerId, PublicKey, Signature};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;

const TAG: &str = "quorate/member-request/v1";
const FORMAT: u32 = 1;
/// A request has less than 2 KiB. The limit also keeps each field short enough for [`Writer::short`].
const MAX_BYTES: u64 = 16 * 1024;
const ASK_AGAIN: &str = "ask for the output of quorate member request again, as an attached file";

/// A request whose signatures hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) joiner: Joiner,
    /// For a rotation, the member's present vote key, which has signed the request.
    pub(super) replaces: Option<PublicKey>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    format: u32,
    ledger: String,
    name: String,
    peer: String,
    api: String,
    vote: String,
    transport: String,
    store: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
    vote_proof: String,
    transport_proof: String,
    signature: String,
}

/// What the signature of a request covers. The two proofs of a [`Joiner`] leave out the addresses.
fn signed_bytes(ledger: &LedgerId, joiner: &Joiner) -> Vec<u8> {
    let mut writer = Writer::tagged(TAG);
    writer.long(&joiner.signed_bytes(ledger));
    writer.short(joiner.peer.as_bytes()).short(joiner.api.as_bytes()).finish()
}

/// Writes a request. `signer` is the vote key of `joiner`, or for a rotation the present vote key.
pub(super) fn to_text(ledger: &LedgerId, joiner: &Joiner, signer: &Ed25519Signer) -> String {
    let replaces = Some(signer.public_key()).filter(|key| *key != joiner.vote);
    let file = File {
        format: FORMAT,
        ledger: ledger.to_string(),
        name: joiner.name.clone(),
        peer: joiner.peer.clone(),
        api: joiner.api.clone(),
        vote: public_key_to_text(&joiner.vote),
        transport: public_key_to_text(&joiner.transport),
        store: joiner.store.to_string(),
        replaces: replaces.as_ref().map(public_key_to_text),
        vote_proof: joiner.vote_proof.to_string(),
        transport_proof: joiner.transport_proof.to_string(),
        signature: signer.sign(&signed_bytes(ledger, joiner)).to_string(),
    };
    let command = if replaces.is_some() { "rotate" } else { "add" };
    let fields = toml::to_string(&file).expect("a request must have a TOML form");
    format!("# An operator proposes this request with: quorate member {command} FILE\n{}", fields.trim_end())
}

/// Reads the request at `path`, which must be for `ledger`.
pub(super) fn read(path: &Path, ledger: &LedgerId) -> Result<Request> {
    let text =
        text_files::read_at_most(path, MAX_BYTES).map_err(|error| text_files::refused(path, &error))?;
    from_text(&text, &path.display().to_string(), ledger)
}

fn from_text(text: &str, name: &str, ledger: &LedgerId) -> Result<Request> {
    let unreadable =
        |why: String| Failure::input(format!("{name} is not a member's request"), why).fix(ASK_AGAIN);
    let file = toml::from_str(text).or_else(|error| toml::from_str(&as_written(text)).map_err(|_| error));
    let file: File = file.map_err(|error| unreadable(other_file(text, &error)))?;
    if file.format != FORMAT {
        return Err(Failure::input(
            format!("{name} has format {}", file.format),
            format!("this program reads only format {FORMAT}"),
        )
        .fix("use the release that wrote the request"));
    }
    let (of_ledger, request, signature) = decode(file).map_err(unreadable)?;
    if of_ledger != *ledger {
        return Err(Failure::input(
            format!("{name} is a request to another ledger"),
            format!("it names the ledger {of_ledger}, but this is {ledger}"),
        )
        .fix("send the applicant this ledger's genesis.toml; its node then needs a new data directory"));
    }
    let Request { joiner, replaces } = &request;
    let claim = |key, bytes, signature| Claim::new(key, bytes, signature, Rule::Strict);
    let claims = [
        claim(joiner.vote, joiner.signed_bytes(ledger), joiner.vote_proof),
        claim(joiner.transport, joiner.signed_bytes(ledger), joiner.transport_proof),
        claim(replaces.unwrap_or(joiner.vote), signed_bytes(ledger, joiner), signature),
    ];
    if Ed25519Verifier.verify(&claims) != [true; 3] {
        return Err(Failure::new(ErrorCode::BadKey)
            .what(format!("{name} was changed after it was signed"))
            .why("a signature in the request does not verify")
            .fix("for another name or address, the applicant runs quorate member request again"));
    }
    Ok(request)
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
fn other_file(text: &str, error: &toml::de::Error) -> String {
    if text.trim().is_empty() {
        "the file is empty, so the command that should write it has failed".to_owned()
    } else if text.contains("PRIVATE KEY") {
        "the file holds a private key, which must not leave its owner".to_owned()
    } else if text.contains("vote_proof") {
        "it is a member.toml, which serves only for a genesis".to_owned()
    } else {
        let line = error
            .span()
            .and_then(|span| text.get(..span.start))
            .map_or(1, |before| before.split('\n').count());
        format!("line {line}: {}", error.message())
    }
}

fn decode(file: File) -> Result<(LedgerId, Request, Signature), String> {
    fn parsed<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, String> {
        text.parse().map_err(|error| format!("{field} cannot be read: {error}"))
    }
    let key = |field: &str, text: &str| {
        public_key_from_text(text).map_err(|_| format!("{field} is not a public key: {}", word(text)))
    };
    let joiner = Joiner {
        vote: key("vote", &file.vote)?,
        transport: key("transport", &file.transport)?,
        store: parsed("store", &file.store)?,
        vote_proof: parsed("vote-proof", &file.vote_proof)?,
        transport_proof: parsed("transport-proof", &file.transport_proof)?,
        name: file.name,
        peer: file.peer,
        api: file.api,
    };
    let replaces = file.replaces.map(|text| key("replaces", &text)).transpose()?;
    Ok((parsed("ledger", &file.ledger)?, Request { joiner, replaces }, parsed("signature", &file.signature)?))
}

/// Nobody finds valid signatures by chance.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(text: &str) {
    from_text(text, "file", &LedgerId([0x11; 32])).expect_err("the request is forged");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::operate::member::joining::joiner;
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
            let read = from_text(&to_text(&LEDGER, &eve(), &signer), "file", &LEDGER).unwrap();
            assert_eq!(read, Request { joiner: eve(), replaces });
        }
    }

    #[test]
    fn a_request_is_read_as_people_paste_it() {
        let text = to_text(&LEDGER, &eve(), &key(1));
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
        let text = to_text(&LEDGER, &eve(), &key(9));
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
        let text = to_text(&LEDGER, &eve(), &key(1));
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
