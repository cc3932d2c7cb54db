//! Keeps secret keys out of errors, which end up in logs. People pass a key where its path or its public half belongs.

use std::path::Path;

/// How the first and the last line of a secret key in PEM end.
pub const PEM_MARK: &str = "PRIVATE KEY-----";
/// What a secret key has in PEM, in PEM that is in Base64 again, and as PKCS#8 in Base64.
const MARKS: [&str; 4] = [PEM_MARK, "LS0tLS1CRUdJTi", "CAQAw", "CAQEw"];

/// How an error names the file at `path`, which may be the text of a key by mistake.
pub fn file_name(path: &Path) -> String {
    let name = path.display().to_string();
    let text = name.trim();
    let is_hex =
        text.len() >= 64 && text.trim_start_matches("0x").bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_base64 = text.len() >= 44 && text.ends_with('=');
    if (is_hex || is_base64 || MARKS.iter().any(|mark| text.contains(mark))) && !path.exists() {
        return "<the contents of a file, in place of its path>".to_owned();
    }
    name
}

/// How an error quotes a `text` that is no public key. Only a name, or what is nearly such a key, cannot be secret.
pub(crate) fn quotable(text: &str) -> String {
    let is_near = text.len() <= 70 && text.trim_start().to_ascii_lowercase().starts_with("qpk1");
    if text.len() < 32 || is_near { text.to_owned() } else { format!("<a text of {} bytes>", text.len()) }
}

/// Cuts the body of each secret key in PEM from `message`, also where its line ends are escaped.
pub fn without_secrets(message: &str) -> String {
    let is_digit = |character: char| character.is_ascii_alphanumeric() || "+/=".contains(character);
    let mut parts = message.split(PEM_MARK);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |before, part| {
        let rest = part.trim_start_matches(|c: char| is_digit(c) || c.is_whitespace() || c == '\\');
        // The last backslash may escape a quote.
        let body = part[..part.len() - rest.len()].trim_end_matches('\\');
        match body.split(|character| !is_digit(character)).any(|word| word.len() >= 32) {
            true => format!("{before}{PEM_MARK}…{}", &part[body.len()..]),
            false => format!("{before}{PEM_MARK}{part}"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::without_secrets;
    use crate::{Ed25519Signer, public_key_from_text};

    const BODY: &str = "MC4CAQAwBQYDK2VwBCIEIICBgoOEhYaHiImKi4yNjo+QkZKTlJWWl5iZmpucnZ6f";

    fn pem() -> String {
        format!("-----BEGIN PRIVATE KEY-----\n{BODY}\n-----END PRIVATE KEY-----\n")
    }

    fn errors(text: &str) -> [String; 2] {
        [public_key_from_text(text).unwrap_err(), Ed25519Signer::read_file(text.as_ref(), None).unwrap_err()]
            .map(|error| format!("{error} {error:?}"))
    }

    #[test]
    fn errors_quote_a_name_but_no_secret_key() {
        for secret in [&pem(), BODY, &"9f".repeat(32), "gIGCg4SFhoeIiYqLjI2Oj5CRkpOUlZaXmJmam5ydnp8="] {
            assert!(errors(secret).iter().all(|error| !error.contains(&secret[30..42])), "{secret}");
        }
        assert!(errors("absent.pem").iter().all(|error| error.contains("absent.pem")));
    }

    #[test]
    fn a_message_loses_only_the_body_of_a_key() {
        let cut = "-----BEGIN PRIVATE KEY-----…-----END PRIVATE KEY-----";
        assert_eq!(without_secrets(&format!("{}: no such file", pem())), format!("{cut}\n: no such file"));
        assert_eq!(without_secrets(&format!("{:?}", pem())), format!("\"{cut}\\n\""));
        let advice = "the file must begin with -----BEGIN PRIVATE KEY----- on a line of its own";
        assert_eq!(without_secrets(advice), advice);
    }
}
