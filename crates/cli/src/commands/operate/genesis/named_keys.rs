//! Reads the options `--client` and `--operator` of `quorate genesis new`.

use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::key_files;
use crate::names::word;
use quorate_crypto::public_key_from_text;
use quorate_types::{ErrorCode, NamedKey, PublicKey};
use std::collections::BTreeSet;
use std::path::Path;

/// Reads each of `texts` as `[NAME=]KEY`. A key without a name is called `kind` followed by its
/// index, such as `client0`.
pub(in crate::commands::operate) fn read(kind: &str, texts: &[String]) -> Result<Vec<NamedKey>> {
    let mut seen = BTreeSet::new();
    let named = |(index, text): (usize, &String)| {
        let (name, key) = split(text);
        let key = key_or_file(key)?;
        if !seen.insert(key) {
            return Err(Failure::input(
                format!("the key of --{kind} {} is given twice", word(text.trim())),
                "each key belongs to one owner",
            )
            .fix("leave one of them out"));
        }
        Ok(NamedKey { name: name.map_or_else(|| format!("{kind}{index}"), str::to_owned), key })
    };
    texts.iter().enumerate().map(named).collect()
}

/// Splits `[NAME=]KEY`. Both a name and the path of a file may contain `=`.
fn split(text: &str) -> (Option<&str>, &str) {
    let is_key = |key: &str| public_key_from_text(key.trim()).is_ok() || Path::new(key).exists();
    if is_key(text) {
        return (None, text);
    }
    let mut splits = text.match_indices('=').map(|(at, _)| (&text[..at], &text[at + 1..]));
    let found = splits.find(|(_, key)| is_key(key)).or_else(|| text.split_once('='));
    found.map_or((None, text), |(name, key)| (Some(name.trim()), key))
}

fn key_or_file(text: &str) -> Result<PublicKey> {
    let failure = Failure::new(ErrorCode::BadKey);
    match public_key_from_text(text.trim()) {
        Ok(key) => Ok(key),
        // Whoever assembles a genesis should not collect the private keys of others.
        Err(_) if Path::new(text).exists() => key_files::read_public(Path::new(text))?.ok_or_else(|| {
            failure
                .what(format!("{} is not a public key", word(text)))
                .why("it is the name of a file with a private key, which should stay with its owner")
                .fix(format!("print the public key: quorate key show {}", shell_word(text.as_bytes())))
        }),
        Err(error) => Err(failure
            .what(error.to_string())
            .why("a letter is missing or wrong, and no file has this name")
            .fix("write NAME=KEY, with the whole line that quorate key show FILE prints, or a file with that line")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};

    #[test]
    fn a_key_may_have_a_name_and_may_be_in_a_file() {
        let key = Ed25519Signer::from_seed(&[1; 32]).public_key();
        let text = public_key_to_text(&key);
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a=b.pub").display().to_string();
        std::fs::write(&file, format!("\u{feff}{text}\r\n")).unwrap();
        for (given, name) in [
            (text.clone(), "client0"),
            (file.clone(), "client0"),
            (format!("shop={text}\n"), "shop"),
            (format!("The shop = {text}"), "The shop"),
            (format!("shop={file}"), "shop"),
            (format!("cn=shop={file}"), "cn=shop"),
        ] {
            assert_eq!(read("client", &[given]).unwrap(), [NamedKey { name: name.to_owned(), key }]);
        }
        for (given, cause) in [
            (vec![text.clone(), format!("shop={file}")], "is given twice"),
            (vec![text[1..].to_owned()], "missing or wrong"),
            (vec!["shop=missing.pub".to_owned()], "no file has this name"),
        ] {
            let refused = read("client", &given).unwrap_err().sentence();
            assert!(refused.contains(cause), "{refused}");
        }
    }
}
