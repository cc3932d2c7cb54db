//! Keeps secret keys out of errors, which end up in logs.

use crate::error::ClientError;
use quorate_crypto::KeyError;
use quorate_types::PublicKey;
use std::io::{Error, ErrorKind};
use std::path::Path;

/// What a secret key has in PEM, in PEM that is in Base64 again, and as PKCS#8 in Base64.
const MARKS: [&str; 4] = ["PRIVATE KEY-----", "LS0tLS1CRUdJTi", "CAQAw", "CAQEw"];

/// Reads a public key of the form `qpk1…`.
///
/// # Errors
/// If the text is not a public key. The error quotes only a name, or what is nearly a public key, because any
/// other text may be a secret one.
pub fn public_key_from_text(text: &str) -> Result<PublicKey, KeyError> {
    quorate_crypto::public_key_from_text(text).map_err(|error| {
        let is_near = text.len() <= 70 && text.trim_start().to_ascii_lowercase().starts_with("qpk1");
        if text.len() < 32 || is_near {
            error
        } else {
            KeyError::NotAPublicKey(format!("<a text of {} bytes>", text.len()))
        }
    })
}

/// Refuses a key that was passed in place of its path, which the error of any file would quote.
pub(crate) fn file(path: &Path) -> Result<&Path, ClientError> {
    if !may_be_secret(path.to_string_lossy().trim()) || path.exists() {
        return Ok(path);
    }
    let advice = Error::new(ErrorKind::NotFound, "pass the path of a file, not its contents");
    Err(ClientError::Io("no such file".to_owned(), advice))
}

fn may_be_secret(text: &str) -> bool {
    let is_hex =
        text.len() >= 64 && text.trim_start_matches("0x").bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_base64 = text.len() >= 44 && text.ends_with('=');
    is_hex || is_base64 || MARKS.iter().any(|mark| text.contains(mark))
}

#[cfg(test)]
mod tests {
    use super::public_key_from_text;
    use crate::Client;

    const BODY: &str = "MC4CAQAwBQYDK2VwBCIEIICBgoOEhYaHiImKi4yNjo+QkZKTlJWWl5iZmpucnZ6f";

    #[test]
    fn no_error_quotes_a_secret_key() {
        let pem = format!("-----BEGIN PRIVATE KEY-----\n{BODY}\n-----END PRIVATE KEY-----\n");
        let (hex, base64) = ("9f".repeat(32), "gIGCg4SFhoeIiYqLjI2Oj5CRkpOUlZaXmJmam5ydnp8=");
        for secret in [pem.as_str(), BODY, hex.as_str(), base64] {
            let errors = [
                format!("{:?}", public_key_from_text(secret).unwrap_err()),
                Client::builder().key_file(secret).unwrap_err().to_string(),
                Client::builder().encrypted_key_file(secret, "x").unwrap_err().to_string(),
                Client::builder().genesis_file(secret).unwrap_err().to_string(),
                Client::builder().tls_identity_file(secret).unwrap_err().to_string(),
            ];
            for error in errors {
                assert!(!error.contains(&secret[30..42]), "{error}");
            }
        }
    }

    #[test]
    fn a_name_and_a_path_are_quoted() {
        assert!(public_key_from_text("bob").unwrap_err().to_string().contains("bob"));
        assert!(Client::builder().key_file("absent.pem").unwrap_err().to_string().contains("absent.pem"));
    }
}
