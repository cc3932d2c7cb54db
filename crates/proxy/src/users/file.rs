//! The file of users: their names, the hashes of their passwords, and the secret behind their tokens.

use quorate_types::text_file::line_at;
use quorate_types::text_file::{self, TextFileError};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use subtle::ConstantTimeEq;

/// Begins each hash, and names scrypt's costs: log N, r and p. They take 16 MiB.
const SCHEME: &str = "scrypt:14:8:1:";
const SALT_BYTES: usize = 16;
const MAX_NAME_BYTES: usize = 128;
const MAX_PASSWORD_BYTES: usize = 1024;
const HEADING: &str = "# The users of `quorate proxy`, written by `quorate password`. Whoever reads this file can \
                       log in.\n";

/// Why a file of users cannot be read or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UsersError {
    /// The file cannot be read as text.
    #[error(transparent)]
    Unreadable(#[from] TextFileError),
    /// Other users of the machine have access to the file, which has this mode.
    #[error("it has the mode {0:04o}, and whoever reads it can log in")]
    Exposed(u32),
    /// The file has other contents. The text says what is wrong.
    #[error("it is no file of users: {0}")]
    Malformed(String),
    /// The name is not allowed.
    #[error("a name has 1 to {MAX_NAME_BYTES} letters, digits or signs of ASCII, without spaces and colons")]
    BadName,
    /// The password is not allowed.
    #[error("a password has 1 to {MAX_PASSWORD_BYTES} bytes")]
    BadPassword,
}

/// A salt, and what scrypt makes of it and a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Hash {
    salt: [u8; SALT_BYTES],
    pub(super) value: [u8; 32],
}

impl Hash {
    fn of(password: &str, salt: [u8; SALT_BYTES]) -> Self {
        let (costs, mut value) = (scrypt::Params::new(14, 8, 1).expect("the costs are valid"), [0; 32]);
        scrypt::scrypt(password.as_bytes(), &salt, &costs, &mut value).expect("the length is valid");
        Self { salt, value }
    }

    /// Takes tens of milliseconds.
    pub(super) fn is_of(&self, password: &str) -> bool {
        Self::of(password, self.salt).value.ct_eq(&self.value).into()
    }

    fn parse(text: &str) -> Option<Self> {
        let (salt, value) = text.strip_prefix(SCHEME)?.split_once(':')?;
        Some(Self { salt: from_hex(salt)?, value: from_hex(value)? })
    }

    fn text(&self) -> String {
        format!("{SCHEME}{}:{}", hex::encode(self.salt), hex::encode(self.value))
    }
}

fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    hex::decode(text).ok()?.try_into().ok()
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system must give random bytes");
    bytes
}

/// A token carries the name in a header, and `etcdctl --user` ends it at a colon.
fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Written {
    secret: String,
    users: BTreeMap<String, String>,
}

/// The contents of a file of users.
#[derive(Clone, PartialEq, Eq)]
pub struct UsersFile {
    pub(super) secret: [u8; 32],
    pub(super) users: BTreeMap<String, Hash>,
}

impl UsersFile {
    /// Has a new secret, and no users.
    pub fn generate() -> Self {
        Self { secret: random(), users: BTreeMap::new() }
    }

    /// Reads the file at `path`.
    ///
    /// # Errors
    /// If it is missing, malformed, or less private than a key file must be.
    pub fn read(path: &Path) -> Result<Self, UsersError> {
        let file = Self::parse(&text_file::read(path, text_file::MAX_BYTES)?)?;
        let metadata = path.metadata().map_err(TextFileError::Io)?;
        let mode = metadata.mode() & 0o777;
        // Kubernetes and systemd hand secrets over as files of root that a group may read.
        let is_private = mode & 0o077 == 0 || (metadata.uid() == 0 && mode & 0o337 == 0);
        if is_private { Ok(file) } else { Err(UsersError::Exposed(mode)) }
    }

    fn parse(text: &str) -> Result<Self, UsersError> {
        // The whole error would quote the line, which may be the secret.
        let written: Written = toml::from_str(text).map_err(|error| {
            UsersError::Malformed(format!("line {}: {}", line_at(text, error.span()), error.message()))
        })?;
        let secret = from_hex(&written.secret)
            .ok_or_else(|| UsersError::Malformed("the secret must have 64 hex digits".to_owned()))?;
        let users = written.users.into_iter().map(|(name, hash)| match Hash::parse(&hash) {
            Some(hash) if is_name(&name) => Ok((name, hash)),
            Some(_) => Err(UsersError::Malformed(format!("{name:?}: {}", UsersError::BadName))),
            None => Err(UsersError::Malformed(format!("{name:?} has no hash that begins with {SCHEME}"))),
        });
        Ok(Self { secret, users: users.collect::<Result<_, _>>()? })
    }

    /// The text of the file.
    pub fn to_toml(&self) -> String {
        let users = self.users.iter().map(|(name, hash)| (name.clone(), hash.text())).collect();
        let written = toml::to_string(&Written { secret: hex::encode(self.secret), users });
        HEADING.to_owned() + &written.expect("TOML has strings and tables")
    }

    /// The names of the users, in order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Adds a user, or replaces the password. Either way, the user's earlier tokens stop working.
    ///
    /// # Errors
    /// If the name or the password is not allowed.
    pub fn set(&mut self, name: &str, password: &str) -> Result<(), UsersError> {
        if !is_name(name) {
            return Err(UsersError::BadName);
        }
        if !(1..=MAX_PASSWORD_BYTES).contains(&password.len()) {
            return Err(UsersError::BadPassword);
        }
        self.users.insert(name.to_owned(), Hash::of(password, random()));
        Ok(())
    }

    /// Returns whether there was such a user.
    pub fn remove(&mut self, name: &str) -> bool {
        self.users.remove(name).is_some()
    }
}
