//! Keeps the blocks above a state that a peer fetches. The peer needs these blocks next. If they
//! were pruned during a long transfer, the peer would fetch one state after another.

use quorate_storage::supply::transfer_time;
use quorate_types::Seq;
use std::collections::BTreeMap;
use std::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct BlockHolds {
    /// The end of the hold for each served state.
    until: BTreeMap<Seq, Instant>,
    /// The highest state that has had a hold.
    highest: Seq,
}

impl BlockHolds {
    /// Notes that this replica serves the state after block `height`, which has `bytes`.
    pub(crate) fn serve(&mut self, height: Seq, bytes: u64, now: Instant) {
        if height > self.highest {
            self.highest = height;
            self.until.insert(height, now + transfer_time(bytes));
        }
    }

    /// The replica must keep all blocks above this height.
    pub(crate) fn lowest(&mut self, now: Instant) -> Seq {
        self.until.retain(|_, until| *until > now);
        self.until.keys().next().copied().unwrap_or(Seq::MAX)
    }
}

#[cfg(test)]
mod tests;
