//! Delays the pruning of blocks while a peer or a proxy fetches a state from this replica. Afterwards,
//! it needs the blocks that follow that state. If those blocks were pruned during each long
//! transfer, it would have to start over again and again.

use quorate_storage::supply::Hold;
use quorate_types::Seq;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(crate) struct BlockHolds {
    /// By the height of each state that peers are fetching, with the time at which the hold began.
    holds: BTreeMap<Seq, (Hold, Instant)>,
    /// The height of the newest state that this replica has served.
    highest: Seq,
}

impl BlockHolds {
    /// Records that a peer is fetching the state at `height`. The blocks above that height are then
    /// kept for as long as the transfer may take, which depends on the state's size in `bytes`.
    pub(crate) fn serve(&mut self, height: Seq, bytes: u64, now: Instant) {
        if height > self.highest {
            self.highest = height;
            self.holds.insert(height, (Hold::new(bytes, Duration::ZERO), now));
        }
        self.holds.values_mut().for_each(|(hold, since)| hold.prolong(now - *since));
    }

    /// Returns the height above which the replica must keep all blocks.
    pub(crate) fn lowest(&mut self, now: Instant) -> Seq {
        self.holds.retain(|_, (hold, since)| hold.lasts(now - *since));
        self.holds.keys().next().copied().unwrap_or(Seq::MAX)
    }
}

#[cfg(test)]
mod tests;
