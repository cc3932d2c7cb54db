//! Blind puts: puts that do not read the value that they replace.
//!
//! A put needs the old value only to report whether its key existed. Looking that up would cost an
//! extra walk through the state tree, which finds the old value anyway when it applies the block's
//! writes. So a blind put skips the lookup, and provisionally reports "did not exist". The state
//! machine corrects this output after the writes are applied, and before it hashes the results.

use super::entry::live_length;
use crate::namespace::BlindPut;
use quorate_state::Outline;
use quorate_types::{LedgerTime, TransactionResult};
use std::collections::BTreeMap;

/// The puts in one block that did not read the value that they replaced. Each key has at most one,
/// because a put can be blind only if the block has not changed its key yet.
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

    /// If a blind put wrote `key`, corrects that put's `existed` flag in `results`. `old` outlines the
    /// key's value before the block, and `time` is the block's time. A value that has expired by
    /// then counts as absent.
    pub(crate) fn correct(
        &self,
        results: &mut [TransactionResult],
        time: LedgerTime,
        key: &[u8],
        old: Outline,
    ) {
        if let Some((index, offset)) = self.flags.get(key)
            && let TransactionResult::Committed { output } = &mut results[*index]
        {
            output[*offset] = live_length(&old, time).is_some().into();
        }
    }
}

#[cfg(test)]
mod tests;
