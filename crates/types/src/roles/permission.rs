//! Grants in the words of the command line, and the rights that the operations of `kv` need (A13).

use super::{Grant, KeyRange, Rights};
use crate::coord;
use crate::operation::{self, Operation};
use crate::state::{KV_ENTRY, KV_LEASE, KV_TOPIC};
use std::fmt;

/// What a [`Permission`] allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Verb {
    /// To read. In `kv`: the keys, topics and leases in the range.
    Read,
    /// To read and write. In `kv`: the keys in the range.
    Write,
    /// To write the topics in a range of `kv`, without reading them.
    Append,
    /// To read and write the leases in a range of `kv`.
    Lock,
    /// To write a whole application, without reading it.
    Call,
}

impl Verb {
    /// All verbs.
    pub const ALL: &[Self] = &[Self::Read, Self::Write, Self::Append, Self::Lock, Self::Call];

    /// The verb as people type it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Append => "append",
            Self::Lock => "lock",
            Self::Call => "call",
        }
    }

    const fn rights(self) -> Rights {
        match self {
            Self::Read => Rights::Read,
            Self::Write | Self::Lock => Rights::ReadWrite,
            Self::Append | Self::Call => Rights::Write,
        }
    }

    /// The first bytes of the state keys that the verb concerns in `kv`.
    const fn kinds(self) -> &'static [u8] {
        match self {
            Self::Read => &[KV_ENTRY, KV_TOPIC, KV_LEASE],
            Self::Write => &[KV_ENTRY],
            Self::Append => &[KV_TOPIC],
            Self::Lock => &[KV_LEASE],
            Self::Call => &[],
        }
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One to three grants as people state them, such as `write acme/*`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Permission {
    /// The application, or `None` for all.
    pub app: Option<String>,
    /// What is allowed.
    pub verb: Verb,
    /// In `kv`, a range of keys, topics or leases as clients name them. In `coord`, a range of users'
    /// keys. Elsewhere, a range of state keys. `None` stands for the whole application.
    pub range: Option<KeyRange>,
}

impl Permission {
    /// The grants that make up this permission. `None` if verb, application and range do not fit
    /// together: `append` and `lock` need a range of `kv`, `call` takes no range, and a range needs
    /// an application.
    pub fn grants(&self) -> Option<Vec<Grant>> {
        let grant = |range| Grant { app: self.app.clone(), range, rights: self.verb.rights() };
        match (self.verb, self.app.as_deref(), &self.range) {
            (Verb::Read | Verb::Write | Verb::Call, _, None) => Some(vec![grant(KeyRange::ALL)]),
            (Verb::Call, ..) | (_, None, _) | (_, _, None) => None,
            (verb, Some(operation::APP), Some(range)) => {
                Some(verb.kinds().iter().map(|kind| grant(range.behind(*kind))).collect())
            }
            (Verb::Read | Verb::Write, Some(coord::APP), Some(range)) => {
                Some(vec![grant(range.behind(coord::ENTRY))])
            }
            (Verb::Read | Verb::Write, _, Some(range)) => Some(vec![grant(range.clone())]),
            (Verb::Append | Verb::Lock, ..) => None,
        }
    }

    /// States `grants` as permissions, sorted. Also returns the grants that are part of none, which
    /// only a program can have proposed.
    pub fn of(grants: &[Grant]) -> (Vec<Self>, Vec<Grant>) {
        let mut left: std::collections::BTreeSet<&Grant> = grants.iter().collect();
        let mut permissions = Vec::new();
        for grant in grants {
            let range = match grant.app.as_deref() {
                _ if grant.range == KeyRange::ALL => None,
                Some(operation::APP | coord::APP) => grant.range.split_kind().map(|(_, range)| range),
                _ => Some(grant.range.clone()),
            };
            for verb in Verb::ALL {
                let permission = Self { app: grant.app.clone(), verb: *verb, range: range.clone() };
                let parts = permission.grants().unwrap_or_default();
                if parts.contains(grant) && parts.iter().all(|part| left.contains(part)) {
                    left.retain(|grant| !parts.contains(grant));
                    permissions.push(permission);
                }
            }
        }
        permissions.sort();
        (permissions, left.into_iter().cloned().collect())
    }
}

impl KeyRange {
    /// Reads `KEY`, `PREFIX*` or `FROM..TO`. `TO` lies outside the range, and either end may be left
    /// out. `\xNN` stands for any byte, so `\x2a` is a `*` that belongs to the key.
    ///
    /// # Errors
    /// If `text` is none of these, or names no key. The error says why.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let range = match (text.split_once(".."), text.strip_suffix('*')) {
            _ if text.is_empty() => return Err("it is empty; `*` stands for all keys"),
            (Some((_, to)), _) if to.starts_with('.') || to.contains("..") => {
                return Err(r"it is unclear which `..` parts FROM from TO; write a dot of a key as \x2e");
            }
            (Some((from, "")), _) => Self { from: unescape(from)?, to: None },
            (Some((from, to)), _) => Self { from: unescape(from)?, to: Some(unescape(to)?) },
            (None, Some(prefix)) => Self::prefix(&unescape(prefix)?),
            (None, None) => Self::key(&unescape(text)?),
        };
        if range.is_empty() { Err("FROM must come before TO") } else { Ok(range) }
    }
}

fn unescape(text: &str) -> Result<Vec<u8>, &'static str> {
    if text.contains('*') {
        return Err(r"`*` may only end a prefix; write a star of a key as \x2a");
    }
    let mut parts = text.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let digits = part.strip_prefix('x').and_then(|part| part.get(..2));
        let digits = digits.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.ok_or(r"a backslash must begin a byte such as \x00; write it as \x5c")?);
        bytes.extend_from_slice(&part.as_bytes()[3..]);
    }
    Ok(bytes)
}

/// Writes `bound` so that [`unescape`] reads it back, and so that it can hide nothing on a screen.
fn escape(bound: &[u8], beside_dots: bool, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let hex =
        |bytes: &[u8], f: &mut fmt::Formatter<'_>| bytes.iter().try_for_each(|b| write!(f, "\\x{b:02x}"));
    let mut at = 0;
    for chunk in bound.utf8_chunks() {
        for letter in chunk.valid().chars() {
            let end = at + letter.len_utf8();
            let is_plain = match letter {
                '*' | '\\' => false,
                '.' => bound.get(end) != Some(&b'.') && !(beside_dots && (at == 0 || end == bound.len())),
                // The Hangul fillers are letters, but look like spaces.
                '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}' => false,
                _ => letter.is_ascii_graphic() || letter.is_alphanumeric(),
            };
            if is_plain {
                write!(f, "{letter}")?
            } else {
                hex(&bound[at..end], f)?
            }
            at = end;
        }
        hex(chunk.invalid(), f)?;
        at += chunk.invalid().len();
    }
    Ok(())
}

/// The text that [`KeyRange::parse`] reads.
impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::prefix(&self.from) {
            escape(&self.from, false, f)?;
            f.write_str("*")
        } else if *self == Self::key(&self.from) && !self.from.is_empty() {
            escape(&self.from, false, f)
        } else {
            escape(&self.from, true, f)?;
            f.write_str("..")?;
            escape(self.to.as_deref().unwrap_or_default(), true, f)
        }
    }
}

/// The rights that an operation of `kv` needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Need<'a> {
    /// The rights.
    pub rights: Rights,
    /// The first byte of the state key, such as [`KV_ENTRY`].
    pub kind: u8,
    /// The key, topic or lease, which is the rest of the state key.
    pub name: &'a [u8],
    /// The verb with which operators grant these rights.
    pub verb: Verb,
}

impl Operation {
    /// The rights that the sender's roles must have for this operation.
    pub fn need(&self) -> Need<'_> {
        let (rights, kind, name, verb) = match self {
            Self::Put { key, .. } | Self::Delete { key } | Self::Expire { key, .. } => {
                (Rights::Write, KV_ENTRY, key, Verb::Write)
            }
            Self::Cas { key, .. } | Self::PutIfAbsent { key, .. } => {
                (Rights::ReadWrite, KV_ENTRY, key, Verb::Write)
            }
            Self::Get { key } => (Rights::Read, KV_ENTRY, key, Verb::Read),
            Self::Append { topic, .. } => (Rights::Write, KV_TOPIC, topic, Verb::Append),
            Self::Acquire { name, .. } | Self::Release { name, .. } => {
                (Rights::Write, KV_LEASE, name, Verb::Lock)
            }
            Self::Guard { name, .. } | Self::Holds { name } => (Rights::Read, KV_LEASE, name, Verb::Read),
        };
        Need { rights, kind, name, verb }
    }
}

/// For example `write the key "acme/price"`.
impl fmt::Display for Need<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.verb, self.kind) {
            (Verb::Append, _) => "to the topic",
            (_, KV_LEASE) => "the lease",
            _ => "the key",
        };
        write!(f, "{} {what} \"", self.verb)?;
        escape(self.name, false, f)?;
        f.write_str("\"")
    }
}
