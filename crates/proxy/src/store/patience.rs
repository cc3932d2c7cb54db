//! Decides when the stream of blocks is too slow, so that one gateway cannot delay the mirror.

use std::time::Duration;
use tokio::time::Instant;

/// How long the stream may take to reach a block that is known to exist.
const LIMIT: Duration = Duration::from_millis(250);
/// Doubling stops here.
const MAX_LIMIT: Duration = Duration::from_secs(16);
/// How long a doubled limit lasts.
const DOUBLED_FOR: Duration = Duration::from_secs(60);
/// The extra time for each further block of a catch-up, and for how many blocks at most.
const PER_BLOCK: Duration = Duration::from_millis(2);
const MAX_BLOCKS: u32 = 1_000;

pub(super) struct Patience {
    gateways: usize,
    /// The height that the stream must reach, and by when.
    goal: Option<(u64, Instant)>,
    /// How many gateways in a row have missed the limit.
    misses: usize,
    /// A longer limit, and when it ends.
    doubled: Option<(Duration, Instant)>,
}

impl Patience {
    pub(super) fn new(gateways: usize) -> Self {
        Self { gateways, goal: None, misses: 0, doubled: None }
    }

    /// When to leave the gateway, if the stream is at `applied` and the block `proven` exists.
    pub(super) fn deadline(&mut self, applied: u64, proven: u64, now: Instant) -> Option<Instant> {
        if self.goal.is_some_and(|(height, _)| applied >= height) {
            (self.goal, self.misses) = (None, 0);
        }
        if self.goal.is_none() && proven > applied {
            let further = u32::try_from(proven - applied - 1).unwrap_or(u32::MAX).min(MAX_BLOCKS);
            let height = applied + 1 + u64::from(further);
            self.goal = Some((height, now + self.limit(now) + PER_BLOCK * further));
        }
        self.goal.map(|(_, deadline)| deadline)
    }

    /// Does not count `time`, which the proxy has spent on its own work, against the gateway.
    pub(super) fn excuse(&mut self, time: Duration) {
        if let Some((_, deadline)) = &mut self.goal {
            *deadline += time;
        }
    }

    /// Notes that the deadline has passed. If it has for all gateways, the link is slow.
    pub(super) fn miss(&mut self, now: Instant) {
        (self.goal, self.misses) = (None, self.misses + 1);
        if self.misses >= self.gateways {
            self.doubled = Some(((2 * self.limit(now)).min(MAX_LIMIT), now + DOUBLED_FOR));
            self.misses = 0;
        }
    }

    fn limit(&self, now: Instant) -> Duration {
        self.doubled.filter(|(_, end)| now < *end).map_or(LIMIT, |(limit, _)| limit)
    }
}

#[cfg(test)]
mod tests {
    use super::{DOUBLED_FOR, Instant, LIMIT, PER_BLOCK, Patience};

    #[test]
    fn dripping_blocks_do_not_move_the_deadline() {
        let (mut patience, now) = (Patience::new(4), Instant::now());
        assert_eq!(patience.deadline(5, 5, now), None);
        let deadline = Some(now + LIMIT + 2 * PER_BLOCK);
        assert_eq!(patience.deadline(5, 8, now), deadline);
        assert_eq!(patience.deadline(7, 20, now + LIMIT), deadline);
        assert_eq!(patience.deadline(20, 20, now + LIMIT), None);
    }

    #[test]
    fn the_limit_doubles_for_a_minute_once_all_gateways_have_missed_it() {
        let (mut patience, now) = (Patience::new(2), Instant::now());
        for _ in 0..2 {
            assert_eq!(patience.deadline(0, 1, now), Some(now + LIMIT));
            patience.miss(now);
        }
        assert_eq!(patience.deadline(0, 1, now), Some(now + 2 * LIMIT));
        let later = now + DOUBLED_FOR;
        assert_eq!(patience.deadline(1, 2, later), Some(later + LIMIT));
    }
}
