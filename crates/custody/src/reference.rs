//! A key file that holds no secret, but names an agent and one of its keys.

use quorate_crypto::{check_public_key, public_key_from_pem, public_key_to_pem};
use quorate_types::PublicKey;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// The lines `agent: PATH` and `max-bytes: N`, and then a public key in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reference {
    /// The agent's Unix socket. In a file, a relative path begins at the file's folder.
    pub agent: PathBuf,
    /// The longest message that the agent is asked to sign.
    pub max_bytes: usize,
    /// The key.
    pub key: PublicKey,
}

/// What is wrong with a [`Reference`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReferenceError(String);

impl Reference {
    /// A longer message kills the PKCS#11 helper of OpenSSH.
    pub const DEFAULT_MAX_BYTES: usize = 10_000;
    /// From what an empty transaction and a rotation need, to what the largest transaction has.
    pub const MAX_BYTES: RangeInclusive<usize> = 512..=262_080;

    /// Checks the parts of a reference.
    ///
    /// # Errors
    /// If the key is weak, the limit is out of range, or the path does not fit on one line.
    pub fn new(agent: PathBuf, max_bytes: usize, key: PublicKey) -> Result<Self, ReferenceError> {
        let is_line =
            |path: &str| !path.is_empty() && path.trim() == path && !path.contains(char::is_control);
        if !agent.to_str().is_some_and(is_line) {
            return Err(ReferenceError(
                "`agent` must be the path of a socket, as one line of text".to_owned(),
            ));
        }
        if !Self::MAX_BYTES.contains(&max_bytes) {
            let (least, most) = Self::MAX_BYTES.into_inner();
            return Err(ReferenceError(format!("`max-bytes` must be a whole number from {least} to {most}")));
        }
        check_public_key(&key).map_err(|error| ReferenceError(error.to_string()))?;
        Ok(Self { agent, max_bytes, key })
    }

    /// Reads the text of a key file. `None` if no line begins with `agent:`.
    ///
    /// # Errors
    /// If it is a malformed reference. The error quotes no line, since the file could hold a secret.
    pub fn parse(text: &str) -> Result<Option<Self>, ReferenceError> {
        let head =
            text.split("-----BEGIN ").next().unwrap_or_default().replace("\r\n", "\n").replace('\r', "\n");
        let lines = (1..)
            .zip(head.lines().map(str::trim))
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        if !head.lines().any(|line| line.trim_start().starts_with("agent:")) {
            return Ok(None);
        }
        let (mut agent, mut max_bytes) = (None, None);
        for (number, line) in lines {
            let is_new = match line.split_once(':') {
                Some(("agent", path)) => agent.replace(path.trim()).is_none(),
                Some(("max-bytes", bytes)) => max_bytes.replace(bytes.trim().parse().unwrap_or(0)).is_none(),
                _ => false,
            };
            if !is_new {
                let why = format!(
                    "line {number} is wrong: the key may follow only one `agent:` and one `max-bytes:`"
                );
                return Err(ReferenceError(why));
            }
        }
        let key = public_key_from_pem(text).ok_or_else(|| {
            ReferenceError("an Ed25519 public key in PEM must follow the line `agent:`".to_owned())
        })?;
        Self::new(agent.unwrap_or_default().into(), max_bytes.unwrap_or(Self::DEFAULT_MAX_BYTES), key)
            .map(Some)
    }
}

/// The text of the file.
impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "agent: {}\nmax-bytes: {}\n{}",
            self.agent.display(),
            self.max_bytes,
            public_key_to_pem(&self.key)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crypto::{Ed25519Signer, Signer};

    #[test]
    fn a_reference_reads_as_people_edit_it_or_says_what_is_wrong() {
        let secret = Ed25519Signer::from_seed(&[1; 32]);
        let reference = Reference::new("/run/a b:c.sock".into(), 10_000, secret.public_key()).unwrap();
        let text = reference.to_string();
        for same in
            [text.clone(), text.replace('\n', " \r\n\n  "), text.replace("max-bytes: 10000", "# Ann's")]
        {
            assert_eq!(Reference::parse(&same), Ok(Some(reference.clone())), "{same}");
        }
        for other in [secret.to_pem().to_string(), public_key_to_pem(&reference.key), String::new()] {
            assert_eq!(Reference::parse(&other), Ok(None));
        }
        for (wrong, why) in [
            (text.replace("max-bytes", "max_bytes"), "line 2 is wrong"),
            (format!("agent: x\n{text}"), "line 2 is wrong"),
            (text.replace("10000", "10,000"), "from 512 to 262080"),
            (text.replace("/run/a b:c.sock", ""), "path of a socket"),
            (text.replace("MCow", "MCox"), "public key in PEM"),
            (format!("agent: x\n{}", *secret.to_pem()), "public key in PEM"),
        ] {
            assert!(Reference::parse(&wrong).unwrap_err().to_string().contains(why), "{wrong}");
        }
    }
}
