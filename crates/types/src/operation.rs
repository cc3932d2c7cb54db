//! The payload of the built-in application `kv`: a list of operations. Either all of them take
//! effect, or none.

use crate::layout::{LayoutError, Reader, Writer};
use crate::lease::{Holder, Lease};
use crate::{LedgerTime, limits};

/// The name of the built-in application.
pub const APP: &str = "kv";

/// The kind byte of the trial operation, which sets a key to [`TRIAL_VALUE`]. The operation exists
/// only in the trial rules, an extra rules version for testing upgrades.
#[cfg(feature = "trial-rules")]
pub const TRIAL_KIND: u8 = 12;
/// The value written by the trial operation ([`TRIAL_KIND`]), which exists only to test upgrades.
#[cfg(feature = "trial-rules")]
pub const TRIAL_VALUE: &[u8] = b"set by the trial operation";
/// Lets upgrade tests send the trial operation ([`TRIAL_KIND`]). If the key of a `Put` starts with
/// this prefix, the encoder writes the trial operation in place of the `Put`.
#[cfg(feature = "trial-rules")]
pub const TRIAL_PREFIX: &[u8] = b"trial:";

/// One operation. Keys and values may be any bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Sets a key.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The new value.
        value: Vec<u8>,
    },
    /// Removes a key. This succeeds even if the key is absent.
    Delete {
        /// The key.
        key: Vec<u8>,
    },
    /// Reads a key. The read sees what earlier operations of the same transaction have written.
    Get {
        /// The key.
        key: Vec<u8>,
    },
    /// Sets a key if it has the expected value. Otherwise the transaction fails.
    Cas {
        /// The key.
        key: Vec<u8>,
        /// The expected value. `None` means that the key must be absent.
        expected: Option<Vec<u8>>,
        /// The new value.
        value: Vec<u8>,
    },
    /// Sets a key if it is absent. Otherwise the transaction fails.
    PutIfAbsent {
        /// The key.
        key: Vec<u8>,
        /// The new value.
        value: Vec<u8>,
    },
    /// Appends an entry to a log topic. The output is the entry's index.
    Append {
        /// The topic.
        topic: Vec<u8>,
        /// The new entry.
        entry: Vec<u8>,
    },
    /// Grants the lease `name` to `holder`, starting at the current block. Renews the lease if
    /// `holder` already has it. The transaction fails if someone else holds the lease.
    Acquire {
        /// The name of the lease.
        name: Vec<u8>,
        /// The holder.
        holder: Holder,
        /// The duration, in milliseconds of ledger time.
        lasts_ms: u64,
        /// A human-readable description of the lease holder, supplied by the holder.
        about: Vec<u8>,
    },
    /// Ends the lease `name`. If `holder` does not hold it, the operation succeeds and changes
    /// nothing.
    Release {
        /// The name of the lease.
        name: Vec<u8>,
        /// The holder.
        holder: Holder,
    },
    /// Fails the transaction unless the lease `name` is still valid and has the fencing token
    /// `fence`. A holder adds this operation to a transaction so that the other operations take
    /// effect only if it still holds the lease.
    Guard {
        /// The name of the lease.
        name: Vec<u8>,
        /// The fencing token.
        fence: u64,
    },
    /// Reads the lease called `name`, if anyone currently holds it.
    Holds {
        /// The name of the lease.
        name: Vec<u8>,
    },
    /// Makes `key` expire after `lasts_ms`. Setting the key again in the meantime cancels the
    /// expiry.
    Expire {
        /// The key.
        key: Vec<u8>,
        /// The key's time to live, in milliseconds of ledger time from the current block.
        lasts_ms: u64,
    },
}

/// The operations of one transaction. If the list is empty, the transaction uses up its transaction
/// number and does nothing else. `quorate tx cancel` sends such a transaction (C3).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Operations(pub Vec<Operation>);

/// The output of one operation in a committed transaction. A failed transaction has at most one
/// output: if an operation failed because it found an unexpected value or lease, the output holds
/// what it found.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum OperationOutput {
    /// The output of `Put`, `Delete`, `Cas`, `PutIfAbsent`, `Expire`, `Release` and `Guard`.
    Done {
        /// Whether the key was present before the operation. For `Release`: whether the given
        /// holder had the lease. For `Guard`: always true.
        existed: bool,
    },
    /// The value that a `Get` found; `None` if the key is absent.
    Value(Option<StoredValue>),
    /// The output of `Append`.
    Appended {
        /// The zero-based index of the new entry.
        index: u64,
    },
    /// The output of `Acquire` and `Holds`: the current lease, or `None` if nobody holds it.
    Lease(Option<Lease>),
}

/// A key's value and its revision. The revision identifies the last transaction that set the key,
/// by block height and index in the block.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StoredValue {
    /// The value.
    pub value: Vec<u8>,
    /// The height of the block in which the key was last set.
    pub height: u64,
    /// The transaction's index in the block.
    pub index: u32,
    /// The ledger time at which the key expires. From this time on the key counts as absent, even
    /// if the state still has its leaf. Transaction outputs omit this field.
    pub expires: Option<LedgerTime>,
}

impl Operations {
    /// Encodes the payload as count ‖ operations. Each operation is a kind byte followed by its
    /// fields (docs/reference/formats.md).
    ///
    /// # Panics
    /// If a key or topic is longer than 65,535 bytes.
    pub fn to_payload(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.count(self.0.len());
        for operation in &self.0 {
            match operation {
                #[cfg(feature = "trial-rules")]
                Operation::Put { key, .. } if key.starts_with(TRIAL_PREFIX) => {
                    writer.u8(TRIAL_KIND).short(key)
                }
                Operation::Put { key, value } => writer.u8(1).short(key).long(value),
                Operation::Delete { key } => writer.u8(2).short(key),
                Operation::Get { key } => writer.u8(3).short(key),
                Operation::Cas { key, expected: Some(expected), value } => {
                    writer.u8(4).short(key).u8(1).long(expected).long(value)
                }
                Operation::Cas { key, expected: None, value } => writer.u8(4).short(key).u8(0).long(value),
                Operation::PutIfAbsent { key, value } => writer.u8(5).short(key).long(value),
                Operation::Append { topic, entry } => writer.u8(6).short(topic).long(entry),
                Operation::Acquire { name, holder, lasts_ms, about } => {
                    writer.u8(7).short(name).fixed(holder).u64(*lasts_ms).short(about)
                }
                Operation::Release { name, holder } => writer.u8(8).short(name).fixed(holder),
                Operation::Guard { name, fence } => writer.u8(9).short(name).u64(*fence),
                Operation::Holds { name } => writer.u8(10).short(name),
                Operation::Expire { key, lasts_ms } => writer.u8(11).short(key).u64(*lasts_ms),
            };
        }
        writer.finish()
    }

    /// Reads a payload. Malformed bytes cause an error and never a panic. This function does not
    /// check the lengths of keys and names; the application does so when it executes the
    /// operations.
    ///
    /// # Errors
    /// If the bytes are not exactly one list of at most [`limits::MAX_OPERATIONS`] operations.
    pub fn from_payload(bytes: &[u8]) -> Result<Self, LayoutError> {
        Self::from_payload_with_kind(bytes).map(|(operations, _)| operations)
    }

    /// Like [`Operations::from_payload`], but also returns the highest kind byte among the
    /// operations. The caller can compare that byte with [`crate::RuleSet::last_operation_kind`] to
    /// see whether a version of the rules allows all the operations.
    ///
    /// # Errors
    /// Returns the same errors as [`Operations::from_payload`].
    pub fn from_payload_with_kind(bytes: &[u8]) -> Result<(Self, u8), LayoutError> {
        let mut reader = Reader::new(bytes);
        let count = reader.count(limits::MAX_OPERATIONS, "operation count")?;
        let (mut operations, mut highest) = (Vec::new(), 0);
        for _ in 0..count {
            let kind = reader.u8()?;
            highest = highest.max(kind);
            operations.push(Self::read_one(kind, &mut reader)?);
        }
        reader.end()?;
        Ok((Self(operations), highest))
    }

    fn read_one(kind: u8, reader: &mut Reader<'_>) -> Result<Operation, LayoutError> {
        Ok(match kind {
            1 => Operation::Put { key: reader.short()?.to_vec(), value: reader.long()?.to_vec() },
            2 => Operation::Delete { key: reader.short()?.to_vec() },
            3 => Operation::Get { key: reader.short()?.to_vec() },
            4 => {
                let key = reader.short()?.to_vec();
                let expected = match reader.u8()? {
                    0 => None,
                    1 => Some(reader.long()?.to_vec()),
                    _ => return Err(LayoutError::Invalid("cas expectation")),
                };
                Operation::Cas { key, expected, value: reader.long()?.to_vec() }
            }
            5 => Operation::PutIfAbsent { key: reader.short()?.to_vec(), value: reader.long()?.to_vec() },
            6 => Operation::Append { topic: reader.short()?.to_vec(), entry: reader.long()?.to_vec() },
            7 => Operation::Acquire {
                name: reader.short()?.to_vec(),
                holder: reader.array()?,
                lasts_ms: reader.u64()?,
                about: reader.short()?.to_vec(),
            },
            8 => Operation::Release { name: reader.short()?.to_vec(), holder: reader.array()? },
            9 => Operation::Guard { name: reader.short()?.to_vec(), fence: reader.u64()? },
            10 => Operation::Holds { name: reader.short()?.to_vec() },
            11 => Operation::Expire { key: reader.short()?.to_vec(), lasts_ms: reader.u64()? },
            #[cfg(feature = "trial-rules")]
            TRIAL_KIND => Operation::Put { key: reader.short()?.to_vec(), value: TRIAL_VALUE.to_vec() },
            _ => return Err(LayoutError::Invalid("operation kind")),
        })
    }
}

impl StoredValue {
    /// Whether the key is present at `time`.
    pub fn holds_at(&self, time: LedgerTime) -> bool {
        self.expires.is_none_or(|expires| time < expires)
    }

    /// The bytes of a kv leaf in the state: height ‖ index ‖ value ‖ expires. The field `expires`
    /// is there only if the key expires.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.u64(self.height).u32(self.index).long(&self.value);
        if let Some(expires) = self.expires {
            writer.u64(expires.0);
        }
        writer.finish()
    }

    /// Decodes a kv leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let (height, index, value) = (reader.u64()?, reader.u32()?, reader.long()?.to_vec());
        let expires = if reader.is_at_end() { None } else { Some(LedgerTime(reader.u64()?)) };
        reader.end()?;
        let stored = Self { value, height, index, expires };
        Ok(stored)
    }
}

impl OperationOutput {
    /// Encodes the outputs of a transaction's operations: their number, followed by each output.
    pub fn list_to_bytes(outputs: &[OperationOutput]) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.count(outputs.len());
        for output in outputs {
            match output {
                Self::Done { existed } => writer.u8(0).u8(u8::from(*existed)),
                Self::Value(None) => writer.u8(1),
                Self::Value(Some(stored)) => {
                    writer.u8(2).u64(stored.height).u32(stored.index).long(&stored.value)
                }
                Self::Appended { index } => writer.u8(3).u64(*index),
                Self::Lease(None) => writer.u8(4),
                Self::Lease(Some(lease)) => lease.write_to(writer.u8(5)),
            };
        }
        writer.finish()
    }

    /// Reads the outputs of a transaction.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn list_from_bytes(bytes: &[u8]) -> Result<Vec<OperationOutput>, LayoutError> {
        let mut reader = Reader::new(bytes);
        let count = reader.count(limits::MAX_OPERATIONS, "output count")?;
        let mut outputs = Vec::new();
        for _ in 0..count {
            outputs.push(match reader.u8()? {
                0 => Self::Done {
                    existed: match reader.u8()? {
                        0 => false,
                        1 => true,
                        _ => return Err(LayoutError::Invalid("output flag")),
                    },
                },
                1 => Self::Value(None),
                2 => Self::Value(Some(StoredValue {
                    height: reader.u64()?,
                    index: reader.u32()?,
                    value: reader.long()?.to_vec(),
                    expires: None,
                })),
                3 => Self::Appended { index: reader.u64()? },
                4 => Self::Lease(None),
                5 => Self::Lease(Some(Lease::read_from(&mut reader)?)),
                _ => return Err(LayoutError::Invalid("output kind")),
            });
        }
        reader.end()?;
        Ok(outputs)
    }
}
