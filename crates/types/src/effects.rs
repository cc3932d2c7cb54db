//! What a transaction of `kv` has done to keys and topics. Every reader of blocks and receipts asks this module, so
//! that all of them tell the same story.

mod expiries;

pub use expiries::Expiries;

use crate::operation::{self, Operation, OperationOutput, Operations, StoredValue};
use crate::{LedgerTime, Transaction, TransactionResult};
use std::collections::BTreeMap;

/// What one operation has done to a key or a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Effect {
    /// The operation's index in its transaction.
    pub operation: u32,
    /// The key, or the topic of an append.
    pub name: Vec<u8>,
    /// What has happened to it.
    pub kind: EffectKind,
    /// Whether the ledger has changed by it. False for a read, for the deletion of an absent key, and for whatever a
    /// later operation of the transaction has overridden.
    pub stands: bool,
    /// For a write or an expiry: whether the key existed just before the operation. False for other kinds.
    pub existed: bool,
}

/// The kinds of [`Effect`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EffectKind {
    /// The key was read, and had this value.
    Read(Option<StoredValue>),
    /// The key got this value, and lost its expiry.
    Set(Setter, Vec<u8>),
    /// The key was deleted.
    Deleted,
    /// The key now expires this many milliseconds after the block's time.
    GivenExpiry(u64),
    /// The topic got an entry.
    Appended {
        /// The entry's place in the topic, from 0.
        index: u64,
        /// The entry.
        entry: Vec<u8>,
    },
}

/// The operation that has set a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Setter {
    /// [`Operation::Put`].
    Put,
    /// [`Operation::PutIfAbsent`].
    PutIfAbsent,
    /// [`Operation::Cas`].
    Cas,
}

impl Effect {
    /// `None` for an operation on a lease, and for the expiry of an absent key.
    fn of(index: u32, operation: Operation, output: OperationOutput) -> Option<Self> {
        let existed = output == OperationOutput::Done { existed: true };
        let (name, kind, stands) = match (operation, output) {
            (Operation::Get { key }, OperationOutput::Value(found)) => (key, EffectKind::Read(found), false),
            (Operation::Put { key, value }, _) => (key, EffectKind::Set(Setter::Put, value), true),
            (Operation::PutIfAbsent { key, value }, _) => {
                (key, EffectKind::Set(Setter::PutIfAbsent, value), true)
            }
            (Operation::Cas { key, value, .. }, _) => (key, EffectKind::Set(Setter::Cas, value), true),
            (Operation::Delete { key }, _) => (key, EffectKind::Deleted, existed),
            (Operation::Expire { key, lasts_ms }, _) if existed => {
                (key, EffectKind::GivenExpiry(lasts_ms), true)
            }
            (Operation::Append { topic, entry }, OperationOutput::Appended { index }) => {
                (topic, EffectKind::Appended { index, entry }, true)
            }
            _ => return None,
        };
        Some(Self { operation: index, name, kind, stands, existed })
    }

    /// Whether the operation sets or deletes its key.
    pub const fn is_write(&self) -> bool {
        matches!(self.kind, EffectKind::Set(..) | EffectKind::Deleted)
    }

    /// The key and its new value, if this is a write that stands. The value is `None` for a deletion.
    pub fn into_change(self) -> Option<(Vec<u8>, Option<Vec<u8>>)> {
        match self.kind {
            EffectKind::Set(_, value) if self.stands => Some((self.name, Some(value))),
            EffectKind::Deleted if self.stands => Some((self.name, None)),
            _ => None,
        }
    }

    /// The key, and when it expires after this effect in a block with `time`. `None` if the effect leaves that alone.
    pub fn into_lifetime(self, time: LedgerTime) -> Option<(Vec<u8>, Option<LedgerTime>)> {
        match self.kind {
            EffectKind::GivenExpiry(lasts_ms) => Some((self.name, Some(time.plus_millis(lasts_ms)))),
            _ => self.is_write().then_some((self.name, None)),
        }
    }

    /// The topic, the entry's index and the entry, if this is an append.
    pub fn into_entry(self) -> Option<(Vec<u8>, u64, Vec<u8>)> {
        let EffectKind::Appended { index, entry } = self.kind else { return None };
        Some((self.name, index, entry))
    }
}

/// The effects of a transaction, in the order of its operations. There are none unless it has committed and `app` is
/// `kv`, even if its payload looks like operations.
pub fn effects(app: &str, payload: &[u8], result: &TransactionResult) -> Vec<Effect> {
    let (operation::APP, TransactionResult::Committed { output }) = (app, result) else { return Vec::new() };
    let operations = Operations::from_payload(payload).unwrap_or_default().0;
    let applied = operations.into_iter().zip(OperationOutput::list_from_bytes(output).unwrap_or_default());
    let mut effects = Vec::from_iter(
        (0..).zip(applied).filter_map(|(at, (operation, output))| Effect::of(at, operation, output)),
    );
    // For each key that a later operation has changed: whether that was a write, and not just an expiry.
    let mut later = BTreeMap::<&[u8], bool>::new();
    for effect in effects.iter_mut().rev().filter(|effect| effect.stands) {
        let is_write = effect.is_write();
        if is_write || matches!(effect.kind, EffectKind::GivenExpiry(_)) {
            effect.stands = later.get(&effect.name[..]).is_none_or(|was_write| is_write && !was_write);
            *later.entry(&effect.name).or_default() |= is_write;
        }
    }
    effects
}

impl Transaction {
    /// The [`effects`] of this transaction, which has ended with `result`.
    pub fn effects(&self, result: &TransactionResult) -> Vec<Effect> {
        effects(&self.app, &self.payload, result)
    }
}
