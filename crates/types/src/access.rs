//! Access control (`docs/internals/protocol.md`, section A). Defines the transaction payloads that change
//! clients and operators, and the leaves of the state tree that record those changes. The ledger's
//! built-in application executes the payloads.
//!
//! A ledger accepts these payloads only under rules version 3 or later.

use crate::bytes::{LedgerId, PublicKey, Signature};
use crate::genesis::{NamedKey, RegistryMode};
use crate::ids::Seq;
use crate::layout::{LayoutError, Reader, Writer};
use crate::limits;
use crate::time::LedgerTime;
use std::collections::BTreeMap;

/// The tag byte that starts the payload of an operator's proposal. It differs from the tags of
/// [`crate::Governance`] and [`crate::Raise`], so a decoder can tell these payloads apart.
pub(crate) const PROPOSE: u8 = 6;
/// The tag byte that starts the payload of a key rotation request.
const ROTATE: u8 = 7;

/// The maximum number of changes that the decoder accepts in one list. The rules set a stricter
/// limit, [`crate::rules::AccessRules::max_changes`].
///
/// If a list exceeds `MAX_CHANGES` or contains an unknown kind of change, replicas record the
/// transaction as malformed. All replicas must record the same result. So a future release that
/// decodes longer lists or new kinds must still record them as malformed, until the ledger moves to
/// newer rules.
pub(crate) const MAX_CHANGES: usize = 10_000;

/// A request from an operator or a client to change access rights.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AccessRequest {
    /// An operator proposes changes and thereby approves them. The ledger applies either all of the
    /// changes or none. The transaction's id becomes the proposal's id. Operators use that id to
    /// approve or withdraw the proposal; see [`crate::Governance::Approve`].
    Propose {
        /// The changes, in order.
        changes: Vec<AccessChange>,
    },
    /// A client replaces its own key. The client signs this transaction with the old key.
    Rotate {
        /// The client's new key.
        new: PublicKey,
        /// The new key's signature on [`rotation_bytes`]. It proves that the client holds the new
        /// key.
        proof: Signature,
        /// If true, the old key expires in the block that executes the rotation. If false, the old
        /// key expires an hour later.
        at_once: bool,
    },
}

/// One change to access rights or to another ledger setting. A change may identify a client by any
/// of the client's keys. The change then applies to all of that client's keys, past and present.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AccessChange {
    /// Adds a client, which can then send transactions.
    AddClient(NamedKey),
    /// Removes a client. None of its keys can ever send transactions again.
    RemoveClient(PublicKey),
    /// Freezes a client. It cannot send transactions until an operator unfreezes it.
    FreezeClient(PublicKey),
    /// Unfreezes a client, which can then send transactions again.
    UnfreezeClient(PublicKey),
    /// Adds an operator.
    AddOperator {
        /// The operator's name and key.
        operator: NamedKey,
        /// Set if the new key is a spare key for a person who is already an operator. The field
        /// then holds one of that person's existing keys. A person's approval counts once, even if
        /// they approve with several keys.
        spare_of: Option<PublicKey>,
    },
    /// Removes an operator.
    RemoveOperator(PublicKey),
    /// Sets how many operators must approve a change.
    SetApprovals(u16),
    /// Sets who may send transactions and who may read the ledger.
    SetRegistry(RegistryMode),
    /// Changes the addresses of a member. A field that is `None` leaves that address unchanged.
    SetMemberAddress {
        /// The member's name.
        member: String,
        /// The `host:port` of the QUIC endpoint. Peers identify the member by its transport key,
        /// not by this address.
        peer: Option<String>,
        /// The URL of the client API. Clients need not trust the server at this URL.
        api: Option<String>,
    },
    /// Sets how long replicas wait for a primary (V6); see [`ViewTimeouts`].
    SetViewTimeouts {
        /// The initial view timeout, in milliseconds.
        first_ms: u64,
        /// The upper limit for the view timeout, in milliseconds.
        longest_ms: u64,
    },
    /// Ends the lease with this name. Any client can then acquire the lease.
    EndLease(Vec<u8>),
}

/// The state leaf that records how long replicas wait for a primary before they start a view change
/// (V6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ViewTimeouts {
    /// The initial view timeout, in milliseconds. Replicas double the timeout when a view change
    /// fails.
    pub first_ms: u64,
    /// The upper limit for the view timeout, in milliseconds.
    pub longest_ms: u64,
}

/// The state leaf that records the history and status of a client key. If a key has no `KeyRecord`,
/// it has never been replaced, frozen or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The client's first key. It identifies the client.
    pub first: PublicKey,
    /// The client's newest key. This field is up to date only in the record of the client's first
    /// key. In the records of the client's other keys, it may be stale.
    pub newest: PublicKey,
    /// The key that this key replaced, if any.
    pub previous: Option<PublicKey>,
    /// The height of the last block that changed the status of this key.
    pub changed: Seq,
    /// The ledger time at which this key replaced another one.
    pub since: LedgerTime,
    /// The ledger time at which this key expires. Set only once the key has been replaced.
    pub ends: Option<LedgerTime>,
    /// Whether an operator has frozen the client, which then cannot send transactions.
    pub frozen: bool,
    /// Whether the client was removed.
    pub removed: bool,
    /// The client's name; empty if the client was never registered. The record has its own copy of
    /// the name, because the ledger removes the key's other leaves when the key expires.
    pub name: String,
}

/// The state leaf that records the owner and status of an operator key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorRecord {
    /// Identifies the person who owns this operator key. A person can have several keys, and is
    /// identified by the first of them.
    pub person: PublicKey,
    /// The height of the block that removed the operator, if any.
    pub left: Option<Seq>,
    /// The operator's name.
    pub name: String,
}

/// The approvals that count (A4): one for each person, and none by a key that is not an operator's now.
///
/// `person_of` returns the person who owns a current operator's key, and `None` for any other key.
/// The result maps each person who has approved to the first of `approvals` that counts for them.
pub fn counted_approvals(
    approvals: &[PublicKey],
    person_of: impl Fn(&PublicKey) -> Option<PublicKey>,
) -> BTreeMap<PublicKey, PublicKey> {
    let mut counted = BTreeMap::new();
    for key in approvals {
        if let Some(person) = person_of(key) {
            counted.entry(person).or_insert(*key);
        }
    }
    counted
}

/// The domain tag of [`rotation_bytes`].
pub const ROTATION_TAG: &str = "quorate/rotation/v1";

/// The bytes that a client signs with its new key: tag ‖ ledger ‖ old key ‖ new key.
pub fn rotation_bytes(ledger: &LedgerId, old: &PublicKey, new: &PublicKey) -> Vec<u8> {
    Writer::tagged(ROTATION_TAG).fixed(&ledger.0).fixed(&old.0).fixed(&new.0).finish()
}

pub(crate) fn read_text(reader: &mut Reader<'_>) -> Result<String, LayoutError> {
    let text = std::str::from_utf8(reader.short()?).map_err(|_| LayoutError::Invalid("text"))?;
    Ok(text.to_owned())
}

fn read_named(reader: &mut Reader<'_>) -> Result<NamedKey, LayoutError> {
    Ok(NamedKey { name: read_text(reader)?, key: PublicKey(reader.array()?) })
}

fn write_named(writer: &mut Writer, named: &NamedKey) {
    writer.short(named.name.as_bytes()).fixed(&named.key.0);
}

fn write_key(writer: &mut Writer, key: Option<&PublicKey>) {
    match key {
        None => writer.u8(0),
        Some(key) => writer.u8(1).fixed(&key.0),
    };
}

pub(crate) fn flag(reader: &mut Reader<'_>) -> Result<bool, LayoutError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(LayoutError::Invalid("option")),
    }
}

fn read_key(reader: &mut Reader<'_>) -> Result<Option<PublicKey>, LayoutError> {
    Ok(if flag(reader)? { Some(PublicKey(reader.array()?)) } else { None })
}

fn write_address(writer: &mut Writer, address: Option<&String>) {
    match address {
        None => writer.u8(0),
        Some(address) => writer.u8(1).short(address.as_bytes()),
    };
}

fn read_address(reader: &mut Reader<'_>) -> Result<Option<String>, LayoutError> {
    Ok(if flag(reader)? { Some(read_text(reader)?) } else { None })
}

impl ViewTimeouts {
    /// Whether these timeouts are in the ranges that the protocol allows.
    pub fn are_allowed(self) -> bool {
        self.first_ms >= 1
            && self.longest_ms >= self.first_ms.saturating_mul(2)
            && self.longest_ms <= limits::MAX_VIEW_TIMEOUT_MS
    }

    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(self) -> Vec<u8> {
        Writer::untagged().u64(self.first_ms).u64(self.longest_ms).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let timeouts = Self { first_ms: reader.u64()?, longest_ms: reader.u64()? };
        reader.end()?;
        Ok(timeouts)
    }
}

impl AccessChange {
    pub(crate) fn write(&self, writer: &mut Writer) {
        match self {
            Self::AddClient(client) => write_named(writer.u8(1), client),
            Self::RemoveClient(key) => drop(writer.u8(2).fixed(&key.0)),
            Self::FreezeClient(key) => drop(writer.u8(3).fixed(&key.0)),
            Self::UnfreezeClient(key) => drop(writer.u8(4).fixed(&key.0)),
            Self::AddOperator { operator, spare_of } => {
                write_named(writer.u8(5), operator);
                write_key(writer, spare_of.as_ref());
            }
            Self::RemoveOperator(key) => drop(writer.u8(6).fixed(&key.0)),
            Self::SetApprovals(approvals) => drop(writer.u8(7).u16(*approvals)),
            Self::SetRegistry(mode) => drop(writer.u8(8).u8(mode.to_byte())),
            Self::SetMemberAddress { member, peer, api } => {
                writer.u8(9).short(member.as_bytes());
                write_address(writer, peer.as_ref());
                write_address(writer, api.as_ref());
            }
            Self::SetViewTimeouts { first_ms, longest_ms } => {
                writer.u8(10).u64(*first_ms).u64(*longest_ms);
            }
            Self::EndLease(name) => drop(writer.u8(11).short(name)),
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        Ok(match reader.u8()? {
            1 => Self::AddClient(read_named(reader)?),
            2 => Self::RemoveClient(PublicKey(reader.array()?)),
            3 => Self::FreezeClient(PublicKey(reader.array()?)),
            4 => Self::UnfreezeClient(PublicKey(reader.array()?)),
            5 => Self::AddOperator { operator: read_named(reader)?, spare_of: read_key(reader)? },
            6 => Self::RemoveOperator(PublicKey(reader.array()?)),
            7 => Self::SetApprovals(reader.u16()?),
            8 => {
                let mode = RegistryMode::from_byte(reader.u8()?);
                Self::SetRegistry(mode.ok_or(LayoutError::Invalid("registry mode"))?)
            }
            9 => Self::SetMemberAddress {
                member: read_text(reader)?,
                peer: read_address(reader)?,
                api: read_address(reader)?,
            },
            10 => Self::SetViewTimeouts { first_ms: reader.u64()?, longest_ms: reader.u64()? },
            11 => Self::EndLease(reader.short()?.to_vec()),
            _ => return Err(LayoutError::Invalid("kind of change")),
        })
    }
}

fn write_changes(writer: &mut Writer, changes: &[AccessChange]) {
    writer.count(changes.len());
    for change in changes {
        change.write(writer);
    }
}

fn read_changes(reader: &mut Reader<'_>) -> Result<Vec<AccessChange>, LayoutError> {
    let count = reader.count(MAX_CHANGES, "changes")?;
    (0..count).map(|_| AccessChange::read(reader)).collect()
}

impl AccessRequest {
    /// Encodes this request as a transaction payload.
    pub fn to_payload(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        match self {
            Self::Propose { changes } => write_changes(writer.u8(PROPOSE), changes),
            Self::Rotate { new, proof, at_once } => {
                writer.u8(ROTATE).fixed(&new.0).fixed(&proof.0).u8(u8::from(*at_once));
            }
        }
        writer.finish()
    }

    /// Decodes a transaction payload.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_payload(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let asked = match reader.u8()? {
            PROPOSE => Self::Propose { changes: read_changes(&mut reader)? },
            ROTATE => Self::Rotate {
                new: PublicKey(reader.array()?),
                proof: Signature(reader.array()?),
                at_once: flag(&mut reader)?,
            },
            _ => return Err(LayoutError::Invalid("kind of request")),
        };
        reader.end()?;
        Ok(asked)
    }
}

impl KeyRecord {
    /// Creates the record for a client's first key, assuming that `key` has never been replaced,
    /// frozen or removed. The caller fills in the client's name.
    pub fn of_first(key: PublicKey) -> Self {
        Self {
            first: key,
            newest: key,
            previous: None,
            changed: Seq::ZERO,
            since: LedgerTime(0),
            ends: None,
            frozen: false,
            removed: false,
            name: String::new(),
        }
    }

    /// Whether the key may send transactions at ledger time `time`. Assumes that the key is
    /// registered.
    pub fn may_send_at(&self, time: LedgerTime) -> bool {
        !self.frozen && !self.removed && self.ends.is_none_or(|ends| time < ends)
    }

    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.fixed(&self.first.0).fixed(&self.newest.0);
        write_key(&mut writer, self.previous.as_ref());
        writer.u64(self.changed.get()).u64(self.since.0);
        match self.ends {
            None => writer.u8(0),
            Some(ends) => writer.u8(1).u64(ends.0),
        };
        writer.u8(u8::from(self.frozen)).u8(u8::from(self.removed)).short(self.name.as_bytes()).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let record = Self {
            first: PublicKey(reader.array()?),
            newest: PublicKey(reader.array()?),
            previous: read_key(&mut reader)?,
            changed: Seq::new(reader.u64()?),
            since: LedgerTime(reader.u64()?),
            ends: if flag(&mut reader)? { Some(LedgerTime(reader.u64()?)) } else { None },
            frozen: flag(&mut reader)?,
            removed: flag(&mut reader)?,
            name: read_text(&mut reader)?,
        };
        reader.end()?;
        Ok(record)
    }
}

impl OperatorRecord {
    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.fixed(&self.person.0);
        match self.left {
            None => writer.u8(0),
            Some(left) => writer.u8(1).u64(left.get()),
        };
        writer.short(self.name.as_bytes()).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let person = PublicKey(reader.array()?);
        let left = if flag(&mut reader)? { Some(Seq::new(reader.u64()?)) } else { None };
        let name = read_text(&mut reader)?;
        reader.end()?;
        Ok(Self { person, left, name })
    }
}

#[cfg(test)]
mod tests;
