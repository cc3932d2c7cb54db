//! Reads blocks for peers in turn (T1). A read locks the block store, so peers together get only a part of the
//! time, however often they ask.

use crate::pipeline::shared::Shared;
use quorate_engine::Event;
use quorate_storage::state::is_damage;
use quorate_storage::steps::{self, PeerBlocks};
use quorate_types::{ReplicaId, Seq};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// After each read, reading rests for this many times as long.
const REST: u32 = 3;
/// A disk that has stalled once must not keep peers waiting.
const LONGEST_REST: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct BlockReads {
    /// The newest request of each peer.
    waiting: VecDeque<(ReplicaId, Seq)>,
    rests_until: Option<Instant>,
}

impl BlockReads {
    pub(super) fn ask(&mut self, to: ReplicaId, from: Seq) {
        match self.waiting.iter_mut().find(|(peer, _)| *peer == to) {
            Some(known) => known.1 = from,
            None => self.waiting.push_back((to, from)),
        }
    }

    /// The time until the next read, if one waits.
    pub(super) fn pause(&self, now: Instant) -> Option<Duration> {
        self.waiting.front()?;
        Some(self.rests_until.map_or(Duration::ZERO, |end| end.saturating_duration_since(now)))
    }

    /// Calls `read` for the next request, if that is due.
    pub(super) fn serve(&mut self, clock: impl Fn() -> Instant, read: impl FnOnce(ReplicaId, Seq)) {
        let start = clock();
        if self.pause(start) == Some(Duration::ZERO)
            && let Some((to, from)) = self.waiting.pop_front()
        {
            read(to, from);
            let end = clock();
            self.rests_until = Some(end + ((end - start) * REST).min(LONGEST_REST));
        }
    }
}

/// Reads certified blocks for a peer.
pub(super) fn read(shared: &Shared, to: ReplicaId, from: Seq) -> Option<Event> {
    let parameters = &shared.trust.genesis().parameters;
    let read = shared.with_blocks(|blocks| steps::blocks_for_peer(blocks, from, parameters)).ok()?;
    match read {
        Ok(PeerBlocks::Gone { first }) => Some(Event::BlocksGone { to, first }),
        Ok(PeerBlocks::Blocks(blocks)) => Some(Event::BlocksRead { to, blocks }),
        Err(error) => {
            tracing::error!(event = "block_read_failed", %error, "cannot read blocks");
            // The peer then asks the others. If f + 1 lack the block, it fetches a state (T1).
            is_damage(&error).then(|| Event::BlocksGone { to, first: from.next() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_flood_gets_a_quarter_of_the_time_and_delays_another_peer_by_one_read() {
        let (start, ms) = (Instant::now(), Cell::new(0));
        let (mut reads, mut served) = (BlockReads::default(), Vec::new());
        while ms.get() < 200 {
            (0..5).for_each(|_| reads.ask(ReplicaId::new(3), Seq::new(ms.get())));
            if ms.get() == 50 {
                reads.ask(ReplicaId::new(1), Seq::new(7));
            }
            let clock = || start + Duration::from_millis(ms.get());
            reads.serve(clock, |to, from| served.push((to.get(), from.get(), ms.replace(ms.get() + 9))));
            ms.set(ms.get() + 1);
        }
        assert_eq!(served, [(3, 0, 0), (3, 36, 36), (3, 72, 72), (1, 7, 108), (3, 144, 144), (3, 180, 180)]);
    }
}
