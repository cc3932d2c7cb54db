//! Delays the pruning of blocks during a state transfer. After fetching a state, a peer needs the
//! blocks that follow it. If those blocks were pruned during each long transfer, the peer would
//! have to start over again and again.

use quorate_storage::supply::transfer_time;
use quorate_types::Seq;
use std::collections::BTreeMap;
use std::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct BlockHolds {
    /// Maps the height of each served state to a deadline. The blocks above that height are kept
    /// until the deadline.
    until: BTreeMap<Seq, Instant>,
    /// The height of the newest state that this replica has served.
    highest: Seq,
}

impl BlockHolds {
    /// Records that a peer is fetching the state at `height`. `bytes` is the size of the state, and
    /// determines how long the later blocks are kept.
    pub(crate) fn serve(&mut self, height: Seq, bytes: u64, now: Instant) {
        if height > self.highest {
            self.highest = height;
            self.until.insert(height, now + transfer_time(bytes));
        }
    }

    /// Returns the height above which the replica must keep all blocks.
    pub(crate) fn lowest(&mut self, now: Instant) -> Seq {
        self.until.retain(|_, until| *until > now);
        self.until.keys().next().copied().unwrap_or(Seq::MAX)
    }
}

#[cfg(test)]
mod tests;
