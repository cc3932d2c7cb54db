//! Keys and leaves of the certified state.
//!
//! `quorate-ledger` writes these leaves. Their layouts are in this crate, since clients need them
//! to verify proofs of the state.

use crate::bytes::{Digest, PublicKey, TransactionId};
use crate::ids::{Epoch, Number, SessionId};
use crate::layout::{LayoutError, Reader, Writer};
use crate::time::LedgerTime;
use crate::{coord, governance, limits, operation};
use bincode::{Decode, Encode};

/// The byte that marks a key-value entry in the `kv` namespace.
pub const KV_ENTRY: u8 = 1;
/// The byte that marks a topic in the `kv` namespace.
pub const KV_TOPIC: u8 = 2;
/// The byte that marks a lease in the `kv` namespace.
pub const KV_LEASE: u8 = 3;
/// The byte that marks an expiry entry in the `kv` namespace. An expiry entry schedules the removal
/// of a key. The time follows this byte in the entry's state key, so the entries sort by time.
pub const KV_EXPIRY: u8 = 4;
/// In the `kv` namespace, the one-byte key of the leaf that records how far the scan for expired
/// leases has come. Each write operation advances that scan by a few leases.
pub const KV_LEASE_REVIEW: u8 = 5;

/// A key of the certified state. Every encoded key begins with a namespace, which is a
/// length-prefixed application name. The ledger's own namespace uses the empty name, which no
/// application can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum StateKey<'a> {
    /// A registered client, identified by its key. The leaf is the client's human-readable name.
    Client(PublicKey),
    /// An operator, identified by its key (G0). The leaf is the operator's human-readable name.
    Operator(PublicKey),
    /// A session, identified by its sender and id (C1). The leaf is a [`SessionLeaf`].
    Session(PublicKey, SessionId),
    /// How many sessions a sender has. The leaf is a `u32`, and is absent if the count is zero.
    SessionCount(PublicKey),
    /// A scheduled review of a session. At the given ledger time, the ledger checks whether the
    /// session has been idle for too long. The leaf is empty.
    Review(LedgerTime, PublicKey, SessionId),
    /// The members of an epoch (G); the leaf is a [`crate::governance::MemberSet`].
    MemberSet(Epoch),
    /// A proposed membership change (G0); the leaf is a [`crate::governance::Pending`].
    Proposal(TransactionId),
    /// Limits how often a member can replace its data directory (L2). The field is the member's
    /// vote key. The leaf is a `u64`: the ledger time at which the member regains its full
    /// allowance of [`crate::RuleSet::recoveries_in_a_row`] replacements.
    Recovery(PublicKey),
    /// The rules version of the named application, or of the ledger itself if the name is empty.
    /// The leaf is a `u32`, and is absent for version 1.
    RulesVersion(&'a str),
    /// Limits how fast a sender can open extra sessions, that is, sessions beyond the number that
    /// `sessions-per-client` allows. The leaf is a `u64`: the ledger time at which the sender
    /// regains its full allowance of [`crate::rules::ExtraSessions::burst`] extra sessions.
    ExtraSessions(PublicKey),
    /// The history and status of a client key (protocol section A). The leaf is a
    /// [`crate::KeyRecord`].
    KeyRecord(PublicKey),
    /// A proposal to change which clients and operators are registered (protocol section A). The
    /// leaf is a [`crate::roles::PendingChanges`].
    AccessProposal(TransactionId),
    /// Records that a client's old key, which a new key has replaced, expires at the given ledger
    /// time. The leaf is empty.
    KeyEnd(LedgerTime, PublicKey),
    /// The owner and status of an operator key (protocol section A). The leaf is a
    /// [`crate::OperatorRecord`].
    OperatorRecord(PublicKey),
    /// How many operators must approve a change. The leaf is a `u16`. If the leaf is absent, the
    /// value in the genesis applies.
    Approvals,
    /// Who may send transactions and who may read the ledger. The leaf is a one-byte
    /// [`crate::RegistryMode`]. If the leaf is absent, the mode in the genesis applies.
    Registry,
    /// How long replicas wait for a primary (V6). The leaf is a [`crate::ViewTimeouts`]. If the
    /// leaf is absent, the timeouts in the genesis apply.
    ViewTimeouts,
    /// An index of the [`StateKey::AccessProposal`]s that one operator has made. The field is the
    /// operator's key, or its first key if it has several. The leaf lists the ids of all the
    /// operator's open proposals, and may still list some that have ended.
    OwnProposals(PublicKey),
    /// A key of the built-in application; the leaf is a [`operation::StoredValue`].
    Kv(&'a [u8]),
    /// A log topic of the built-in application; the leaf is a [`TopicLeaf`].
    Topic(&'a [u8]),
    /// A lease of the built-in application, identified by its name. The leaf is a [`crate::Lease`].
    Lease(&'a [u8]),
    /// A key in the named application's namespace. The application defines the leaf.
    Of(&'a str, &'a [u8]),
}

/// One part of a state transfer (T2). The sender cuts the state tree at some depth, and each of the
/// 2^depth subtrees is a part.
///
/// A subtree with a single leaf has the same hash wherever it is in the tree. From that hash alone,
/// the receiver could not check that the leaf is in the right part. [`StatePart::One`] therefore
/// carries the leaf's key hash and value hash instead, and the receiver derives the leaf's position
/// from the key hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum StatePart {
    /// A subtree without leaves.
    Empty,
    /// A subtree with exactly one leaf.
    One {
        /// The hash of the leaf's key.
        key_hash: Digest,
        /// The hash of the leaf's value.
        value_hash: Digest,
    },
    /// The hash of a subtree with several leaves.
    Many(Digest),
}

/// The prefix of every key in the namespace of `application`. The empty name stands for the
/// ledger's own namespace.
///
/// # Panics
/// If `application` is longer than 255 bytes, which [`limits::MAX_APP_BYTES`] rules out for valid
/// names.
pub fn namespace(application: &str) -> Vec<u8> {
    let len = u8::try_from(application.len()).expect("an application's name must have at most 255 bytes");
    Writer::untagged().u8(len).fixed(application.as_bytes()).finish()
}

/// Splits a state key into the name of its application and the key within that [`namespace`].
pub fn split_namespace(key: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = key.split_first()?;
    let (application, rest) = rest.split_at_checked(usize::from(*length))?;
    Some((str::from_utf8(application).ok()?, rest))
}

/// Whether nodes keep the writes of `application` in their journals. Blocks show those of the built-in ones.
pub fn keeps_writes(application: &str) -> bool {
    ![operation::APP, coord::APP, governance::APP].contains(&application)
}

/// The application and the key that users know for the key of a `leaf`. `None` for a leaf that is no such key, such as
/// a lease or a topic's length.
pub fn user_key(leaf: &[u8]) -> Option<(&str, &[u8])> {
    let (app, key) = split_namespace(leaf)?;
    let key = match app {
        "" | governance::APP => return None,
        operation::APP => key.strip_prefix(&[KV_ENTRY])?,
        coord::APP => key.strip_prefix(&[coord::ENTRY])?,
        _ => key,
    };
    Some((app, key))
}

impl StateKey<'_> {
    /// The prefix of all the ledger's own keys.
    pub const OWN: [u8; 1] = [0];
    /// The prefix of all `Client` keys.
    pub const CLIENTS: [u8; 2] = [0, 1];
    /// The prefix of all `Operator` keys.
    pub const OPERATORS: [u8; 2] = [0, 2];
    /// The prefix of all `Session` keys.
    pub const SESSIONS: [u8; 2] = [0, 3];
    /// The prefix of all `SessionCount` keys.
    pub const SESSION_COUNTS: [u8; 2] = [0, 4];
    /// The prefix of all `Review` keys.
    pub const REVIEWS: [u8; 2] = [0, 5];

    /// The prefix of all `MemberSet` keys.
    pub const MEMBER_SETS: [u8; 2] = [0, 6];
    /// The prefix of all `Proposal` keys.
    pub const PROPOSALS: [u8; 2] = [0, 7];
    /// The prefix of all `Recovery` keys.
    pub const RECOVERIES: [u8; 2] = [0, 8];
    /// The prefix of all `RulesVersion` keys.
    pub const RULES_VERSIONS: [u8; 2] = [0, 9];
    /// The prefix of all `ExtraSessions` keys.
    pub const EXTRA_SESSIONS: [u8; 2] = [0, 10];
    /// The prefix of all `KeyRecord` keys.
    pub const KEY_RECORDS: [u8; 2] = [0, 11];
    /// The prefix of all `AccessProposal` keys.
    pub const ACCESS_PROPOSALS: [u8; 2] = [0, 12];
    /// The prefix of all `KeyEnd` keys.
    pub const KEY_ENDS: [u8; 2] = [0, 13];
    /// The prefix of all `OperatorRecord` keys.
    pub const OPERATOR_RECORDS: [u8; 2] = [0, 14];
    /// The key prefix for the settings that operators can change.
    pub const SETTINGS: [u8; 2] = [0, 15];
    /// The prefix of all `OwnProposals` keys.
    pub const OWN_PROPOSALS: [u8; 2] = [0, 16];

    /// Whether `key` is in the ledger's own namespace. The ledger's own keys sort before all
    /// application keys.
    pub fn is_own(key: &[u8]) -> bool {
        key.starts_with(&Self::OWN)
    }

    /// Encodes the key. The hash of the encoding is the key's position in the state tree.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        match self {
            Self::Client(key) => writer.fixed(&Self::CLIENTS).fixed(&key.0),
            Self::Operator(key) => writer.fixed(&Self::OPERATORS).fixed(&key.0),
            Self::Session(sender, session) => {
                writer.fixed(&Self::SESSIONS).fixed(&sender.0).u64(session.get())
            }
            Self::SessionCount(sender) => writer.fixed(&Self::SESSION_COUNTS).fixed(&sender.0),
            Self::Review(due, sender, session) => {
                writer.fixed(&Self::REVIEWS).u64(due.0).fixed(&sender.0).u64(session.get())
            }
            Self::MemberSet(epoch) => writer.fixed(&Self::MEMBER_SETS).u64(epoch.get()),
            Self::Proposal(id) => writer.fixed(&Self::PROPOSALS).fixed(&id.0),
            Self::Recovery(vote) => writer.fixed(&Self::RECOVERIES).fixed(&vote.0),
            Self::RulesVersion(application) => {
                writer.fixed(&Self::RULES_VERSIONS).fixed(application.as_bytes())
            }
            Self::ExtraSessions(sender) => writer.fixed(&Self::EXTRA_SESSIONS).fixed(&sender.0),
            Self::KeyRecord(key) => writer.fixed(&Self::KEY_RECORDS).fixed(&key.0),
            Self::AccessProposal(id) => writer.fixed(&Self::ACCESS_PROPOSALS).fixed(&id.0),
            Self::KeyEnd(ends, key) => writer.fixed(&Self::KEY_ENDS).u64(ends.0).fixed(&key.0),
            Self::OperatorRecord(key) => writer.fixed(&Self::OPERATOR_RECORDS).fixed(&key.0),
            Self::Approvals => writer.fixed(&Self::SETTINGS).u8(1),
            Self::Registry => writer.fixed(&Self::SETTINGS).u8(2),
            Self::ViewTimeouts => writer.fixed(&Self::SETTINGS).u8(3),
            Self::OwnProposals(person) => writer.fixed(&Self::OWN_PROPOSALS).fixed(&person.0),
            Self::Kv(key) => writer.fixed(&namespace(operation::APP)).u8(KV_ENTRY).fixed(key),
            Self::Topic(topic) => writer.fixed(&namespace(operation::APP)).u8(KV_TOPIC).fixed(topic),
            Self::Of(application, key) => writer.fixed(&namespace(application)).fixed(key),
            Self::Lease(name) => writer.fixed(&namespace(operation::APP)).u8(KV_LEASE).fixed(name),
        };
        writer.finish()
    }

    /// Decodes a `KeyEnd` key into the expiry time and the replaced public key.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn key_end_from_bytes(bytes: &[u8]) -> Result<(LedgerTime, PublicKey), LayoutError> {
        let mut reader = Reader::new(bytes);
        if reader.array()? != Self::KEY_ENDS {
            return Err(LayoutError::Invalid("end of a key"));
        }
        let end = (LedgerTime(reader.u64()?), PublicKey(reader.array()?));
        reader.end()?;
        Ok(end)
    }

    /// Decodes a `Review` key into the review time, the sender and the session id.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn review_from_bytes(bytes: &[u8]) -> Result<(LedgerTime, PublicKey, SessionId), LayoutError> {
        let mut reader = Reader::new(bytes);
        if reader.array()? != Self::REVIEWS {
            return Err(LayoutError::Invalid("review key"));
        }
        let review = (LedgerTime(reader.u64()?), PublicKey(reader.array()?), SessionId::new(reader.u64()?));
        reader.end()?;
        Ok(review)
    }
}

/// Whether a transaction number has been used in a session (C1). A client may only use numbers in
/// the session's window, a range that begins at the lowest unused number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberState {
    /// The number is below `SessionLeaf::low`, and so has been used.
    BelowLow,
    /// The number is in the session's window, and a transaction has used it.
    Used,
    /// The number is in the session's window and unused.
    Unused,
    /// The number is above the session's window, so the client cannot use it yet.
    AboveWindow,
}

/// The state leaf for a client's session (C1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionLeaf {
    /// The lowest unused transaction number.
    pub low: Number,
    /// The time of the last block that executed a transaction from this session.
    pub last_activity: LedgerTime,
    /// A bitmap of used transaction numbers, starting at `low`. Number `low + i` is used if bit
    /// `i % 8` of byte `i / 8` is set; bit 0 is the lowest. The last byte is never zero.
    pub used: Vec<u8>,
}

impl SessionLeaf {
    /// Tells whether the session has used the transaction number `number`. `window` is the genesis
    /// parameter `session_window`: how many numbers, starting at `low`, the client may use.
    pub fn state_of(&self, number: Number, window: u32) -> NumberState {
        if number < self.low {
            return NumberState::BelowLow;
        }
        let offset = number.above(self.low);
        if offset >= u64::from(window) {
            return NumberState::AboveWindow;
        }
        let byte = usize::try_from(offset / 8).ok().and_then(|at| self.used.get(at)).copied().unwrap_or(0);
        if byte >> (offset % 8) & 1 == 1 { NumberState::Used } else { NumberState::Unused }
    }

    /// Encodes the leaf as `low` ‖ `last_activity` ‖ `used`. A two-byte length precedes `used`.
    ///
    /// # Panics
    /// If the bitmap is longer than 65,535 bytes. The largest session window needs only 128 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        Writer::untagged().u64(self.low.get()).u64(self.last_activity.0).short(&self.used).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is not a canonical encoding, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let leaf = Self {
            low: Number::new(reader.u64()?),
            last_activity: LedgerTime(reader.u64()?),
            used: reader.short()?.to_vec(),
        };
        reader.end()?;
        let most = limits::MAX_SESSION_WINDOW.div_ceil(8) as usize;
        let first_is_used = leaf.used.first().is_some_and(|byte| byte & 1 == 1);
        if leaf.used.len() > most || leaf.used.last() == Some(&0) || first_is_used {
            return Err(LayoutError::Invalid("session bitmap"));
        }
        Ok(leaf)
    }
}

/// The state leaf for a log topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicLeaf {
    /// The number of entries.
    pub length: u64,
    /// A hash that covers all entries; zero if there are none. When an entry is appended, the hash
    /// of [`TopicLeaf::entry_bytes`] becomes the new running hash.
    pub running_hash: Digest,
}

impl TopicLeaf {
    /// The domain tag of the running hash.
    pub const TAG: &'static str = "quorate/topic/v1";
    /// A topic without entries.
    pub const EMPTY: Self = Self { length: 0, running_hash: Digest::ZERO };

    /// The bytes to hash when appending an entry: tag ‖ previous running hash ‖ index ‖
    /// `entry_hash`. Their hash becomes the new running hash.
    pub fn entry_bytes(&self, entry_hash: &Digest) -> Vec<u8> {
        Writer::tagged(Self::TAG).fixed(&self.running_hash.0).u64(self.length).fixed(&entry_hash.0).finish()
    }

    /// The bytes of the leaf: length ‖ running hash.
    pub fn to_bytes(&self) -> Vec<u8> {
        Writer::untagged().u64(self.length).fixed(&self.running_hash.0).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let leaf = Self { length: reader.u64()?, running_hash: Digest(reader.array()?) };
        reader.end()?;
        Ok(leaf)
    }
}

#[cfg(test)]
mod tests;
