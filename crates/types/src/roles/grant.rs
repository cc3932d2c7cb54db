//! Rights on ranges of state keys (A11).

use crate::layout::{LayoutError, Reader, Writer};

/// What a grant allows, or what an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Rights {
    /// To read.
    Read,
    /// To write, without reading.
    Write,
    /// To read and to write.
    ReadWrite,
}

impl Rights {
    /// Whether these rights include reading.
    pub const fn reads(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    /// Whether these rights include writing.
    pub const fn writes(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }

    /// Whether these rights include all of `other`.
    pub const fn include(self, other: Self) -> bool {
        self.code() & other.code() == other.code()
    }

    const fn code(self) -> u8 {
        match self {
            Self::Read => 1,
            Self::Write => 2,
            Self::ReadWrite => 3,
        }
    }
}

/// The keys that are `from` or greater, and less than `to`. Keys compare as bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct KeyRange {
    /// The first key of the range.
    pub from: Vec<u8>,
    /// The first key after the range, or `None` if the range has no end.
    pub to: Option<Vec<u8>>,
}

impl KeyRange {
    /// All keys.
    pub const ALL: Self = Self { from: Vec::new(), to: None };

    /// Only `key`.
    pub fn key(key: &[u8]) -> Self {
        Self { from: key.to_vec(), to: Some([key, &[0]].concat()) }
    }

    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        let last = prefix.iter().rposition(|byte| *byte != u8::MAX);
        Self { from: prefix.to_vec(), to: last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat()) }
    }

    /// The same keys, each behind the byte `kind`. That is how `kv` stores keys, topics and leases:
    /// see [`crate::state::KV_ENTRY`].
    #[must_use]
    pub fn behind(&self, kind: u8) -> Self {
        let behind = |bound: &[u8]| [&[kind], bound].concat();
        Self { from: behind(&self.from), to: self.to.as_deref().map(behind).or(Self::prefix(&[kind]).to) }
    }

    /// The reverse of [`KeyRange::behind`]. `None` unless all keys begin with the same byte.
    pub fn split_kind(&self) -> Option<(u8, Self)> {
        let (kind, from) = self.from.split_first()?;
        let to = match self.to.as_deref() {
            to if to == Self::prefix(&[*kind]).to.as_deref() => None,
            to => Some(to?.strip_prefix(&[*kind])?.to_vec()),
        };
        Some((*kind, Self { from: from.to_vec(), to }))
    }

    /// Whether the range has no key.
    pub fn is_empty(&self) -> bool {
        self.to.as_ref().is_some_and(|to| *to <= self.from)
    }

    /// Whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.to.as_deref().is_none_or(|to| key < to)
    }

    /// Whether `other` lies within this range.
    pub fn covers(&self, other: &Self) -> bool {
        self.from <= other.from && self.ends_no_earlier_than(other)
    }

    /// Whether this range reaches at least as far as `other`.
    pub fn ends_no_earlier_than(&self, other: &Self) -> bool {
        self.to.as_ref().is_none_or(|to| other.to.as_ref().is_some_and(|other| other <= to))
    }
}

/// Rights on a range of one application's state keys. The keys are those that the application
/// itself uses, without its namespace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Grant {
    /// The application. `None` stands for all, future ones included, and needs [`KeyRange::ALL`].
    pub app: Option<String>,
    /// The keys.
    pub range: KeyRange,
    /// What the grant allows.
    pub rights: Rights,
}

impl Grant {
    /// The only grant of the role `default` until operators change that role.
    pub const EVERYTHING: Self = Self { app: None, range: KeyRange::ALL, rights: Rights::ReadWrite };
    /// What a reader of whole blocks needs on a private ledger (A14).
    pub const READ_EVERYTHING: Self = Self { app: None, range: KeyRange::ALL, rights: Rights::Read };

    /// Whether this grant allows all that `other` allows.
    pub fn covers(&self, other: &Self) -> bool {
        (self.app.is_none() || self.app == other.app)
            && self.rights.include(other.rights)
            && self.range.covers(&other.range)
    }

    /// Encodes the grant (docs/reference/formats.md).
    ///
    /// # Panics
    /// If the application's name or a bound is longer than 65,535 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        self.write(&mut writer);
        writer.finish()
    }

    /// Decodes a grant.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let grant = Self::read(&mut reader)?;
        reader.end()?;
        Ok(grant)
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        write_optional(writer, self.app.as_deref().map(str::as_bytes));
        write_optional(writer.u8(self.rights.code()).short(&self.range.from), self.range.to.as_deref());
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let app = read_optional(reader)?.map(String::from_utf8).transpose();
        let app = app.map_err(|_| LayoutError::Invalid("text"))?;
        let rights = match reader.u8()? {
            1 => Rights::Read,
            2 => Rights::Write,
            3 => Rights::ReadWrite,
            _ => return Err(LayoutError::Invalid("rights")),
        };
        let range = KeyRange { from: reader.short()?.to_vec(), to: read_optional(reader)? };
        Ok(Self { app, range, rights })
    }
}

fn write_optional(writer: &mut Writer, bytes: Option<&[u8]>) {
    match bytes {
        None => writer.u8(0),
        Some(bytes) => writer.u8(1).short(bytes),
    };
}

fn read_optional(reader: &mut Reader<'_>) -> Result<Option<Vec<u8>>, LayoutError> {
    Ok(if crate::access::flag(reader)? { Some(reader.short()?.to_vec()) } else { None })
}
