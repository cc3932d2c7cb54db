//! The keys and leaves of the state that record applications, roles and their use.

use super::{Budget, DEFAULT, Grant};
use crate::bytes::PublicKey;
use crate::layout::{LayoutError, Reader, Writer};

/// The leaf of [`RoleKey::Application`] if the name stands for the built-in application of that name.
pub const BUILT_IN: &[u8] = &[1];

/// More keys of the ledger's own namespace, beside those of [`crate::StateKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoleKey<'a> {
    /// An application that operators have added (A10). The leaf is [`BUILT_IN`], or a
    /// [`crate::contracts::ContractRecord`].
    Application(&'a str),
    /// A role that operators have changed or given. The leaf is a [`RoleRecord`].
    Role(&'a str),
    /// A grant of the named role. The leaf is empty.
    Grant(&'a str, &'a Grant),
    /// The roles of the client with this first key. The leaf is a [`RoleNames`], and is absent if
    /// the client has only the role `default`.
    Roles(PublicKey),
    /// What the client with this first key has added through applications. The leaf is a
    /// [`super::Usage`].
    Usage(PublicKey),
    /// The same for the client's transactions for `members`, which have a budget of their own.
    MembersUsage(PublicKey),
    /// A built-in application that operators have upgraded (A19). The leaf is the highest first byte
    /// that its payloads may have.
    Upgrade(&'a str),
}

impl RoleKey<'_> {
    /// The prefix of all `Application` keys.
    pub const APPLICATIONS: [u8; 2] = [0, 17];
    /// The prefix of all `Role` keys.
    pub const ROLES: [u8; 2] = [0, 18];
    /// The prefix of all `Grant` keys.
    pub const GRANTS: [u8; 2] = [0, 19];
    /// The prefix of all `Roles` keys.
    pub const CLIENT_ROLES: [u8; 2] = [0, 20];
    /// The prefix of all `Usage` keys.
    pub const USAGES: [u8; 2] = [0, 21];
    /// The prefix of all `MembersUsage` keys.
    pub const MEMBERS_USAGES: [u8; 2] = [0, 22];
    /// The prefix of all `Upgrade` keys.
    pub const UPGRADES: [u8; 2] = [0, 27];

    /// Encodes the key. Without the first byte, the result is a key for `StateKey::Of("", …)`.
    ///
    /// # Panics
    /// If a name or bound of a `Grant` key is longer than 65,535 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Application(name) => [&Self::APPLICATIONS, name.as_bytes()].concat(),
            Self::Role(name) => [&Self::ROLES, name.as_bytes()].concat(),
            Self::Grant(role, grant) => [Self::grants_of(role), grant.to_bytes()].concat(),
            Self::Roles(client) => [&Self::CLIENT_ROLES[..], &client.0].concat(),
            Self::Usage(client) => [&Self::USAGES[..], &client.0].concat(),
            Self::MembersUsage(client) => [&Self::MEMBERS_USAGES[..], &client.0].concat(),
            Self::Upgrade(name) => [&Self::UPGRADES, name.as_bytes()].concat(),
        }
    }

    /// The prefix of the `Grant` keys of `role`. [`Grant::to_bytes`] follows it.
    ///
    /// # Panics
    /// If `role` is longer than 65,535 bytes.
    pub fn grants_of(role: &str) -> Vec<u8> {
        Writer::untagged().fixed(&Self::GRANTS).short(role.as_bytes()).finish()
    }

    /// The name of the role that the encoded `Role` or `Grant` key belongs to.
    pub fn role_in(key: &[u8]) -> Option<&str> {
        let of_grant = || Reader::new(key.strip_prefix(&Self::GRANTS)?).short().ok();
        std::str::from_utf8(key.strip_prefix(&Self::ROLES).or_else(of_grant)?).ok()
    }
}

/// The state leaf of a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleRecord {
    /// The role's budget.
    pub budget: Budget,
    /// How many grants the role has. With this number, a client can prove that it has them all.
    pub grants: u16,
}

impl RoleRecord {
    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(self) -> Vec<u8> {
        Writer::untagged().u64(self.budget.0).u16(self.grants).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let record = Self { budget: Budget(reader.u64()?), grants: reader.u16()? };
        reader.end()?;
        Ok(record)
    }
}

/// A role with all its grants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Role {
    /// The name.
    pub name: String,
    /// The budget. A client has the largest budget among its roles.
    pub budget: Budget,
    /// The grants.
    pub grants: Vec<Grant>,
}

impl Role {
    /// A role with the given parts.
    pub fn new(name: impl Into<String>, budget: Budget, grants: Vec<Grant>) -> Self {
        Self { name: name.into(), budget, grants }
    }

    /// The role `name` as long as it has no leaf.
    pub fn unchanged(name: &str) -> Self {
        match name {
            DEFAULT => Self::new(name, Budget::UNLIMITED, vec![Grant::EVERYTHING]),
            _ => Self::new(name, Budget(0), Vec::new()),
        }
    }
}

/// The state leaf that lists a client's roles: sorted, each behind its length, without `default`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleNames(pub Vec<String>);

impl RoleNames {
    /// Encodes this value as a leaf of the state.
    ///
    /// # Panics
    /// If a name is longer than 65,535 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        Self::leaf_of(self.0.iter().map(String::as_str))
    }

    /// Like [`RoleNames::to_bytes`], for borrowed names.
    pub fn leaf_of<'a>(names: impl Iterator<Item = &'a str>) -> Vec<u8> {
        names.fold(&mut Writer::untagged(), |writer, name| writer.short(name.as_bytes())).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, or a name is not text.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let (mut reader, mut names) = (Reader::new(bytes), Vec::new());
        while !reader.is_at_end() {
            names.push(crate::access::read_text(&mut reader)?);
        }
        Ok(Self(names))
    }

    /// The names in a leaf that is known to be well-formed, without copying them.
    pub fn in_leaf(leaf: &[u8]) -> impl Iterator<Item = &str> {
        let mut reader = Reader::new(leaf);
        std::iter::from_fn(move || std::str::from_utf8(reader.short().ok()?).ok())
    }
}
