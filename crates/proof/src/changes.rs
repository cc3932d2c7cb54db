//! What blocks have done to some keys, topics or contracts: the question, and the rows that answer it (X9).

use quorate_types::effects::{EffectKind, Setter};
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::state::{keeps_writes, namespace, split_namespace};
use quorate_types::{
    FailReason, LedgerTime, PublicKey, StateKey, Transaction, TransactionId, TransactionResult, operation,
};
use std::collections::BTreeMap;

/// Selects rows by their kind and their state key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    /// A set of the constants of this type.
    pub kinds: u8,
    /// Whether `key` is a whole state key, and no prefix.
    pub is_exact: bool,
    /// The state key or prefix. It includes the whole name of an application.
    pub key: Vec<u8>,
}

impl Selector {
    /// [`Event::Set`], [`Event::Deleted`] and [`Event::Appended`].
    pub const WRITES: u8 = 1;
    /// [`Event::Expired`].
    pub const EXPIRIES: u8 = 2;
    /// [`Event::Lifetime`].
    pub const LIFETIMES: u8 = 4;
    /// [`Event::Called`], if the call has committed.
    pub const CALLS: u8 = 8;
    /// [`Event::Called`], if the call has failed.
    pub const FAILED_CALLS: u8 = 16;

    fn of(key: StateKey<'_>, is_exact: bool, of_kv: u8) -> Self {
        let kinds = Self::WRITES | if matches!(key, StateKey::Kv(_)) { of_kv } else { 0 };
        Self { kinds, is_exact, key: key.to_bytes() }
    }

    /// The writes and expiries of all keys that begin with `prefix`.
    pub fn prefix(prefix: StateKey<'_>) -> Self {
        Self::of(prefix, false, Self::EXPIRIES)
    }

    /// The writes and expiries of one key, or the entries of one topic.
    pub fn key(key: StateKey<'_>) -> Self {
        Self::of(key, true, Self::EXPIRIES)
    }

    /// The writes and lifetimes of one key. For a key of `kv`, blocks alone have these.
    pub fn history(key: StateKey<'_>) -> Self {
        Self::of(key, true, Self::LIFETIMES)
    }

    /// The expiries of all keys.
    pub fn expiries() -> Self {
        Self { kinds: Self::EXPIRIES, ..Self::prefix(StateKey::Kv(&[])) }
    }

    /// The calls of a contract, or of an application other than `kv`.
    ///
    /// # Panics
    /// If the name has more than 255 bytes.
    pub fn calls(name: &str, with_failed: bool) -> Self {
        let kinds = Self::CALLS | if with_failed { Self::FAILED_CALLS } else { 0 };
        Self { kinds, is_exact: true, key: namespace(name) }
    }

    /// Whether this selects a row of `kind` with the state key `key`.
    pub fn selects(&self, kind: u8, key: &[u8]) -> bool {
        self.kinds & kind != 0 && if self.is_exact { key == self.key } else { key.starts_with(&self.key) }
    }

    /// Whether this selects writes that no block shows.
    pub fn needs_journaled_writes(&self) -> bool {
        self.kinds & Self::WRITES != 0 && user_name(&self.key).0 != operation::APP
    }

    /// Whether members know all rows that this selects. They keep no changes of the ledger's own records, of leases,
    /// or of the keys of `coord`.
    pub fn is_answerable(&self) -> bool {
        use quorate_types::state::{KV_ENTRY, KV_TOPIC};
        match split_namespace(&self.key) {
            Some((operation::APP, key)) => {
                matches!(key, [KV_ENTRY | KV_TOPIC, ..]) && self.kinds < Self::CALLS
            }
            Some((app, _)) => !app.is_empty() && (keeps_writes(app) || self.kinds & Self::WRITES == 0),
            None => false,
        }
    }
}

/// The application of a state key, and the key, topic or lease that users know.
pub fn user_name(key: &[u8]) -> (&str, &[u8]) {
    match split_namespace(key) {
        Some((operation::APP, [_, name @ ..])) => (operation::APP, name),
        split => split.unwrap_or(("", key)),
    }
}

/// Asks for the rows of the blocks `from` to `to`, or to the anchor if that is lower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// Only the rows that one of these selects.
    pub selectors: Vec<Selector>,
    /// The first block.
    pub from: u64,
    /// How many of that block's selected rows to leave out.
    pub skip: u32,
    /// The last block.
    pub to: u64,
}

impl Changes {
    /// How many selectors one question may have.
    pub const MAX_SELECTORS: usize = 256;

    /// Whether a selector selects a row of `kind` with the state key `key`.
    pub fn selects(&self, kind: u8, key: &[u8]) -> bool {
        self.selectors.iter().any(|selector| selector.selects(kind, key))
    }

    /// The `next` of a page after which the rows go on in the block `from`, after `skip` rows.
    pub fn next_at(from: u64, skip: u32) -> Vec<u8> {
        Writer::untagged().u64(from).u32(skip).finish()
    }

    /// The question that goes on at a page's `next`. `None` unless that is a later position.
    pub fn after(&self, next: &[u8]) -> Option<Self> {
        let (from, skip) = next.split_first_chunk()?;
        let (from, skip) = (u64::from_be_bytes(*from), u32::from_be_bytes(skip.try_into().ok()?));
        ((from, skip) > (self.from, self.skip)).then(|| Self { from, skip, ..self.clone() })
    }

    pub(crate) fn write<'w>(&self, writer: &'w mut Writer) -> &'w mut Writer {
        writer.u64(self.from).u32(self.skip).u64(self.to).count(self.selectors.len());
        self.selectors
            .iter()
            .fold(writer, |writer, one| writer.u8(one.kinds).u8(one.is_exact.into()).long(&one.key))
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let (from, skip, to) = (reader.u64()?, reader.u32()?, reader.u64()?);
        let selectors = (0..reader.count(Self::MAX_SELECTORS, "selectors")?).map(|_| {
            let kinds = Some(reader.u8()?).filter(|kinds| *kinds < 2 * Selector::FAILED_CALLS);
            let kinds = kinds.ok_or(LayoutError::Invalid("kind of row"))?;
            Ok(Selector { kinds, is_exact: flag(reader)?, key: reader.long()?.to_vec() })
        });
        Ok(Self { selectors: selectors.collect::<Result<_, LayoutError>>()?, from, skip, to })
    }
}

pub(crate) fn flag(reader: &mut Reader<'_>) -> Result<bool, LayoutError> {
    reader.u8()?.try_into().map_err(|_| LayoutError::Invalid("flag"))
}

/// One thing that a block has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The state key. For a call, that is the prefix of the contract's keys. See [`Row::name`].
    pub key: Vec<u8>,
    /// The height of the block.
    pub height: u64,
    /// The time of the block.
    pub time: LedgerTime,
    /// The transaction. Only an expiry has none.
    pub by: Option<By>,
    /// What has happened.
    pub event: Event,
}

/// The transaction of a [`Row`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct By {
    /// Its zero-based position in the block.
    pub index: u32,
    /// Its id.
    pub id: TransactionId,
    /// The key that has signed it.
    pub sender: PublicKey,
}

/// The kinds of [`Row`]. Of a transaction's writes to one key, only the last has a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The key got a value.
    Set {
        /// The operation. For a contract's key, always [`Setter::Put`].
        setter: Setter,
        /// Whether a key of `kv` was absent before the transaction.
        created: bool,
        /// The value.
        value: Vec<u8>,
    },
    /// The key was deleted.
    Deleted {
        /// Whether a key of `kv` was absent before the transaction.
        created: bool,
    },
    /// The topic got an entry.
    Appended {
        /// The entry's zero-based position in the topic.
        index: u64,
        /// The entry.
        entry: Vec<u8>,
    },
    /// The contract was called.
    Called {
        /// Why the call failed. `None` if it committed.
        failure: Option<FailReason>,
        /// The request.
        payload: Vec<u8>,
        /// The output, or the text of the failure.
        output: Vec<u8>,
    },
    /// The key will expire at this time, unless a transaction changes it before.
    Lifetime(LedgerTime),
    /// The key expired before the block's first transaction.
    Expired,
}

impl Event {
    /// The constant of [`Selector`] that selects this event.
    pub const fn kind(&self) -> u8 {
        match self {
            Self::Set { .. } | Self::Deleted { .. } | Self::Appended { .. } => Selector::WRITES,
            Self::Called { failure: None, .. } => Selector::CALLS,
            Self::Called { .. } => Selector::FAILED_CALLS,
            Self::Lifetime(_) => Selector::LIFETIMES,
            Self::Expired => Selector::EXPIRIES,
        }
    }

    /// The write of a contract that leaves `value`.
    pub fn of_contract(value: Option<Vec<u8>>) -> Self {
        let created = false;
        value.map_or(Self::Deleted { created }, |value| Self::Set { setter: Setter::Put, created, value })
    }

    /// The new value or entry.
    pub fn into_value(self) -> Option<Vec<u8>> {
        match self {
            Self::Set { value, .. } | Self::Appended { entry: value, .. } => Some(value),
            _ => None,
        }
    }
}

/// The state keys and events that a block shows for one transaction, in order. `time` is the block's.
pub fn events_of(
    transaction: &Transaction,
    result: &TransactionResult,
    time: LedgerTime,
) -> Vec<(Vec<u8>, Event)> {
    if transaction.app != operation::APP {
        let (failure, output) = match result {
            TransactionResult::Committed { output } => (None, output.clone()),
            TransactionResult::Failed { reason, output, .. } => (Some(*reason), output.clone()),
            TransactionResult::Void { .. } => return Vec::new(),
        };
        let payload = transaction.payload.clone();
        return vec![(namespace(&transaction.app), Event::Called { failure, payload, output })];
    }
    // Whether each key existed before the first of several writes.
    let mut existed = BTreeMap::new();
    let events = transaction.effects(result).into_iter().filter_map(|effect| {
        if !effect.stands {
            if effect.is_write() {
                existed.entry(effect.name).or_insert(effect.existed);
            }
            return None;
        }
        let created = !*existed.get(&effect.name).unwrap_or(&effect.existed);
        let event = match effect.kind {
            EffectKind::Set(setter, value) => Event::Set { setter, created, value },
            EffectKind::Deleted => Event::Deleted { created },
            EffectKind::GivenExpiry(lasts_ms) => Event::Lifetime(time.plus_millis(lasts_ms)),
            EffectKind::Appended { index, entry } => {
                return Some((StateKey::Topic(&effect.name).to_bytes(), Event::Appended { index, entry }));
            }
            _ => return None,
        };
        Some((StateKey::Kv(&effect.name).to_bytes(), event))
    });
    events.collect()
}

impl Row {
    /// The key or the topic, as users know it. Empty for a call.
    pub fn name(&self) -> &[u8] {
        user_name(&self.key).1
    }

    /// Appends the row to the rows of a page, and returns its length.
    pub fn write(&self, rows: &mut Writer) -> usize {
        let mut leaf = Writer::untagged();
        leaf.u64(self.height).u64(self.time.0);
        if let Some(By { index, id, sender }) = &self.by {
            leaf.u32(*index).fixed(&id.0).fixed(&sender.0);
        }
        let leaf = match &self.event {
            Event::Set { setter, created, value } => {
                let kind =
                    SETTERS.into_iter().zip(1..).find(|(one, _)| one == setter).map_or(1, |(_, kind)| kind);
                leaf.u8(kind).u8((*created).into()).long(value)
            }
            Event::Deleted { created } => leaf.u8(4).u8((*created).into()),
            Event::Appended { index, entry } => leaf.u8(5).u64(*index).long(entry),
            Event::Called { failure, payload, output } => {
                leaf.u8(6).u8(failure.map_or(0, FailReason::code)).long(payload).long(output)
            }
            Event::Lifetime(expires) => leaf.u8(7).u64(expires.0),
            Event::Expired => &mut leaf,
        }
        .finish();
        rows.long(&self.key).long(&leaf);
        8 + self.key.len() + leaf.len()
    }

    /// Decodes a key and a leaf of a page.
    ///
    /// # Errors
    /// If they are no row.
    pub fn read((key, leaf): (&[u8], &[u8])) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(leaf);
        let (key, height, time) = (key.to_vec(), reader.u64()?, LedgerTime(reader.u64()?));
        if reader.is_at_end() {
            return Ok(Self { key, height, time, by: None, event: Event::Expired });
        }
        let by = By {
            index: reader.u32()?,
            id: TransactionId(reader.array()?),
            sender: PublicKey(reader.array()?),
        };
        let event = match reader.u8()? {
            kind @ 1..=3 => Event::Set {
                setter: SETTERS[usize::from(kind) - 1],
                created: flag(&mut reader)?,
                value: reader.long()?.to_vec(),
            },
            4 => Event::Deleted { created: flag(&mut reader)? },
            5 => Event::Appended { index: reader.u64()?, entry: reader.long()?.to_vec() },
            6 => Event::Called {
                failure: crate::page::Call::failure(reader.u8()?),
                payload: reader.long()?.to_vec(),
                output: reader.long()?.to_vec(),
            },
            7 => Event::Lifetime(LedgerTime(reader.u64()?)),
            _ => return Err(LayoutError::Invalid("kind of row")),
        };
        reader.end().map(|()| Self { key, height, time, by: Some(by), event })
    }
}

const SETTERS: [Setter; 3] = [Setter::Put, Setter::PutIfAbsent, Setter::Cas];

#[cfg(test)]
mod tests;
