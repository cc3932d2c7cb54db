//! Reads private keys in PKCS#8 PEM. If a file has no such key, the error says what is wrong with
//! the file.

use super::{ENCRYPTED_LABEL, KeyError};
use ed25519_dalek::pkcs8::{KeypairBytes, PublicKeyBytes};
use pkcs8::der::{ErrorKind, Tag};
use pkcs8::{
    DecodePrivateKey, DecodePublicKey, EncryptedPrivateKeyInfoRef, Error, PrivateKeyInfoRef, SecretDocument,
};
use zeroize::Zeroizing;

const LABEL: &str = "PRIVATE KEY";
/// The number of Base64 digits in a line of PEM.
const LINE: usize = 64;

/// Reads the first private key in `text`.
pub(super) fn read(text: &str, name: &str, passphrase: Option<&str>) -> Result<KeypairBytes, KeyError> {
    KeypairBytes::from_pkcs8_der(&private_der_in(text, name, passphrase)?).map_err(|error| match error {
        Error::PublicKey(_) => KeyError::OtherAlgorithm(name.to_owned()),
        _ => KeyError::Damaged(name.to_owned()),
    })
}

/// The DER of the first private key in `text`, whatever its algorithm, and decrypted if need be. Errors call the
/// file `name`.
///
/// # Errors
/// If the text has no key in PKCS#8, or the passphrase is missing or wrong.
pub fn private_der_in(
    text: &str,
    name: &str,
    passphrase: Option<&str>,
) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    let (label, digits) = find(text, LABEL).ok_or_else(|| KeyError::NotAKeyFile(name.to_owned()))?;
    if label != LABEL && label != ENCRYPTED_LABEL {
        return Err(KeyError::OtherFormat(name.to_owned(), label.to_owned()));
    }
    let damaged = || KeyError::Damaged(name.to_owned());
    let strict = strict(label, digits.ok_or_else(damaged)?);
    let (_, document) = SecretDocument::from_pem(&strict).map_err(|_| damaged())?;
    if label == LABEL {
        return Ok(document.to_bytes());
    }
    let passphrase = passphrase.ok_or_else(|| KeyError::Encrypted(name.to_owned()))?;
    let encrypted =
        EncryptedPrivateKeyInfoRef::try_from(document.as_bytes()).map_err(|error| match error {
            Error::Asn1(error) if names_unknown_method(error.kind()) => {
                KeyError::OtherEncryption(name.to_owned())
            }
            _ => damaged(),
        })?;
    match decrypt(&encrypted, passphrase, name) {
        // If a passphrase file begins with a byte-order mark, OpenSSL treats the mark as part of
        // the passphrase. If OpenSSL encrypted this key with such a file, the real passphrase
        // includes the mark. So retry with the mark prepended.
        Err(KeyError::WrongPassphrase(_)) if !passphrase.is_empty() => {
            decrypt(&encrypted, &Zeroizing::new(format!("\u{feff}{passphrase}")), name)
        }
        Err(KeyError::WrongPassphrase(_)) => Err(KeyError::EmptyPassphrase(name.to_owned())),
        read => read,
    }
}

fn names_unknown_method(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::OidUnknown { .. } | ErrorKind::Value { tag: Tag::ObjectIdentifier })
}

fn decrypt(
    encrypted: &EncryptedPrivateKeyInfoRef<'_>,
    passphrase: &str,
    name: &str,
) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    use pkcs8::pkcs5::Error as Cause;
    let wrong = || KeyError::WrongPassphrase(name.to_owned());
    let plain = encrypted.decrypt(passphrase).map_err(|error| match error {
        Error::EncryptedPrivateKey(Cause::DecryptFailed) => wrong(),
        Error::EncryptedPrivateKey(_) => KeyError::OtherEncryption(name.to_owned()),
        _ => wrong(),
    })?;
    // Check that the result parses as a key. About one time in 256, decryption with a wrong
    // passphrase appears to succeed but yields random bytes.
    PrivateKeyInfoRef::try_from(plain.as_bytes()).map_err(|_| wrong())?;
    Ok(plain.to_bytes())
}

/// Reads the first public key in `text`, if it is one of Ed25519.
pub(super) fn read_public(text: &str) -> Option<PublicKeyBytes> {
    let (label, digits) = find(text, "PUBLIC KEY")?;
    PublicKeyBytes::from_public_key_pem(&strict(label, digits?)).ok()
}

/// The DER of the first key in `text` whose PEM label ends with `kind`, whatever its algorithm.
pub fn der_in(text: &str, kind: &str) -> Option<Zeroizing<Vec<u8>>> {
    let (label, digits) = find(text, kind)?;
    let (_, document) = SecretDocument::from_pem(&strict(label, digits?)).ok()?;
    Some(document.to_bytes())
}

/// Finds the first key in `text` whose label ends with `kind`. Returns the key's PEM label, and the body between the
/// BEGIN and END lines. The body is `None` if the END line is missing.
fn find<'t>(text: &'t str, kind: &str) -> Option<(&'t str, Option<&'t str>)> {
    text.split("-----BEGIN ").skip(1).find_map(|block| {
        let (label, rest) = block.split_once("-----")?;
        let digits = rest.split_once("-----END ").map(|(digits, _)| digits);
        label.ends_with(kind).then_some((label, digits))
    })
}

/// Rebuilds a PEM document from `label` and the Base64 `digits`. The result has lines of equal
/// length and no stray whitespace, as the strict parser requires.
fn strict(label: &str, digits: &str) -> Zeroizing<String> {
    // Reserve enough capacity up front, because a reallocation would leave a copy of the key in
    // memory.
    let mut text = Zeroizing::new(String::with_capacity(2 * (digits.len() + label.len()) + LINE));
    text.push_str("-----BEGIN ");
    text.push_str(label);
    text.push_str("-----");
    for (place, digit) in digits.chars().filter(|digit| !digit.is_whitespace()).enumerate() {
        if place % LINE == 0 {
            text.push('\n');
        }
        text.push(digit);
    }
    text.push_str("\n-----END ");
    text.push_str(label);
    text.push_str("-----\n");
    text
}
