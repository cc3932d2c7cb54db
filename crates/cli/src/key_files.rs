//! Reads public keys from the files in which their owners send them.

use crate::failure::{Failure, Result};
use crate::text_files;
use quorate_crypto::{public_key_from_pem, public_key_from_text};
use quorate_types::{ErrorCode, PublicKey};
use std::path::Path;
use zeroize::Zeroizing;

/// The maximum size of a file that holds a single key.
const MAX_KEY_FILE_BYTES: u64 = 64 * 1024;

/// Reads a file with the output of `quorate key show`, or with a public key that OpenSSL wrote.
/// Returns `None` if the file holds a private key.
pub(crate) fn read_public(path: &Path) -> Result<Option<PublicKey>> {
    let text = text_files::read_at_most(path, MAX_KEY_FILE_BYTES);
    let text = Zeroizing::new(text.map_err(|error| text_files::refused(path, &error))?);
    if text.contains("PRIVATE KEY") {
        return Ok(None);
    }
    public_key_in(&text).map(Some).ok_or_else(|| {
        Failure::new(ErrorCode::BadKey)
            .what(format!("{} has no public key", path.display()))
            .why("the file must contain only the text qpk1..., or an Ed25519 key in PEM form")
            .fix("ask the key's owner to run: quorate key show FILE")
    })
}

/// Parses the public key in `text`, which may be in Quorate's format or in OpenSSL's.
fn public_key_in(text: &str) -> Option<PublicKey> {
    public_key_from_text(text.trim()).ok().or_else(|| public_key_from_pem(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};

    #[test]
    fn a_file_has_a_key_as_text_or_as_openssl_writes_it() {
        let key = Ed25519Signer::from_seed(&[1; 32]).public_key();
        let pem = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAiojj3XQJ8ZX9UtstPLpdcspnCb8dlBIb83SIAbQPb1w=\n-----END PUBLIC KEY-----\n";
        for text in [pem.to_owned(), format!("{}\n", public_key_to_text(&key))] {
            assert_eq!(public_key_in(&text), Some(key), "{text}");
        }
        assert_eq!(public_key_in("vote = \"qpk1\""), None);
        assert_eq!(public_key_in(&pem.replace("MCow", "MCox")), None);
    }
}
