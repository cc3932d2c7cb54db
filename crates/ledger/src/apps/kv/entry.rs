//! The value of a key, which is read only if an operation compares or returns it.

use crate::namespace::Namespace;
use quorate_state::{Glimpse, Outline, Tail};
use quorate_types::LedgerTime;
use quorate_types::operation::StoredValue;

/// How many bytes come before the value in [`StoredValue::to_bytes`]: height, index and length.
const HEAD_BYTES: usize = 8 + 4 + 4;

/// The length of the value in the leaf with this `outline`. `None` if the value has expired at
/// `time`, or if [`StoredValue::from_bytes`] would refuse the leaf.
pub(super) fn live_length(outline: &Outline, time: LedgerTime) -> Option<usize> {
    let length = usize::try_from(u32::from_be_bytes(*outline.head.last_chunk()?)).ok()?;
    match outline.length.checked_sub(HEAD_BYTES)?.checked_sub(length)? {
        0 => Some(length),
        8 if time.0 < u64::from_be_bytes(outline.tail) => Some(length),
        _ => None,
    }
}

/// All that [`StoredValue::from_bytes`] would find in the leaf with this `outline`, except the value.
/// `None` where [`live_length`] is.
pub(crate) fn without_value(outline: &Outline, time: LedgerTime) -> Option<StoredValue> {
    let has_expiry = outline.length > HEAD_BYTES + live_length(outline, time)?;
    let (height, rest) = outline.head.split_first_chunk()?;
    Some(StoredValue {
        value: Vec::new(),
        height: u64::from_be_bytes(*height),
        index: u32::from_be_bytes(*rest.first_chunk()?),
        expires: has_expiry.then(|| LedgerTime(u64::from_be_bytes(outline.tail))),
    })
}

/// A key that is present, as it was at one point of a transaction.
pub(super) struct Entry {
    /// The key of the leaf.
    key: Vec<u8>,
    glimpse: Glimpse,
    /// The length of the value.
    pub(super) length: usize,
}

impl Entry {
    /// Looks up the leaf `key`. A value that has expired at `time` is ignored, even if its leaf is
    /// still in the state.
    pub(super) fn find(state: &Namespace<'_>, key: Vec<u8>, time: LedgerTime) -> Option<Self> {
        let glimpse = state.glimpse(&key)?;
        Some(Self { length: live_length(&glimpse.outline, time)?, key, glimpse })
    }

    pub(super) fn has_value(&self, state: &Namespace<'_>, value: &[u8]) -> bool {
        self.length == value.len()
            && state.value_of(&self.key, &self.glimpse)[HEAD_BYTES..][..self.length] == *value
    }

    /// Reads the value. The result omits the expiry time, because outputs never include it.
    pub(super) fn read(&self, state: &Namespace<'_>) -> Option<StoredValue> {
        StoredValue::from_bytes(&state.value_of(&self.key, &self.glimpse)[..HEAD_BYTES + self.length]).ok()
    }

    pub(super) fn expire_at(&self, state: &mut Namespace<'_>, time: LedgerTime) {
        state.set_tail(&self.key, Tail { kept: HEAD_BYTES + self.length, bytes: time.0.to_be_bytes() });
    }
}
