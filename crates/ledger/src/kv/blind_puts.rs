//! Blind puts: puts that do not read the value that they replace.
//!
//! The output of a put says whether its key existed, and nothing else depends on the old value. The
//! tree finds the old value anyway when it applies the block. So a put first reports "did not
//! exist", and the machine corrects the output before it hashes the results. A blind put thus walks
//! the tree once instead of twice.

use quorate_types::operation::StoredValue;
use quorate_types::{LedgerTime, TransactionResult};
use std::collections::BTreeMap;

/// The full key of a blind put, and the offset of the put's `existed` flag within the transaction's
/// output.
pub(crate) type BlindPut = (Vec<u8>, usize);

/// The blind puts of a block. Only the first change of a key in a block can be blind.
#[derive(Debug, Default)]
pub(crate) struct BlindPuts {
    /// For each key: the index of the transaction that wrote it, and the offset of the put's
    /// `existed` flag.
    flags: BTreeMap<Vec<u8>, (usize, usize)>,
}

impl BlindPuts {
    /// Adds the puts of the committed transaction at `index`.
    pub(crate) fn add(&mut self, index: usize, puts: Vec<BlindPut>) {
        self.flags.extend(puts.into_iter().map(|(key, offset)| (key, (index, offset))));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.flags.is_empty()
    }

    /// Corrects the flag `existed` in `results` if `key` had a blind put. `old` is the key's value
    /// before the block, and `time` is the block's time.
    pub(crate) fn correct(
        &self,
        results: &mut [TransactionResult],
        time: LedgerTime,
        key: &[u8],
        old: &[u8],
    ) {
        if let Some((index, offset)) = self.flags.get(key)
            && let TransactionResult::Committed { output } = &mut results[*index]
        {
            output[*offset] = StoredValue::from_bytes(old).is_ok_and(|stored| stored.holds_at(time)).into();
        }
    }
}

#[cfg(test)]
mod tests;
