//! Computes how long `quorate elect --restart` waits before it rejoins the election. Without a
//! delay, a command that fails at once would restart in a tight loop, and each restart would add an
//! election's writes to the ledger.

use std::time::Duration;

/// A command that ran for at least this long restarts without a pause.
const LONG_RUN: Duration = Duration::from_secs(10);
/// The pause before a restart if the command failed after running for less than [`LONG_RUN`]. The
/// pause doubles each time that this happens again in a row.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The current backoff delay.
#[derive(Debug, Default)]
pub(super) struct Restarts(Duration);

impl Restarts {
    /// Returns how long to pause before restarting the command. `ran` is the duration of the last
    /// run. A successful run causes no backoff, however short it was. After a success, the pause
    /// only ensures that consecutive runs start at least [`FIRST_PAUSE`] apart.
    pub(super) fn pause_after(&mut self, ran: Duration, succeeded: bool) -> Duration {
        self.0 = match succeeded || ran >= LONG_RUN {
            true => Duration::ZERO,
            false => (self.0 * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE),
        };
        if succeeded { FIRST_PAUSE.saturating_sub(ran) } else { self.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_a_run_lasts() {
        let mut restarts = Restarts::default();
        let mut pauses = |ran: Duration, count: usize| -> Vec<u128> {
            (0..count).map(|_| restarts.pause_after(ran, false).as_millis()).collect()
        };
        let short = Duration::from_millis(10);
        assert_eq!(pauses(short, 9), [500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]);
        assert_eq!(pauses(LONG_RUN, 2), [0, 0]);
        assert_eq!(pauses(short, 2), [500, 1_000]);
        let mut after_success = |ran| restarts.pause_after(Duration::from_millis(ran), true).as_millis();
        assert_eq!([10, 400, 5_000].map(&mut after_success), [490, 100, 0]);
        assert_eq!(restarts.pause_after(short, false), FIRST_PAUSE);
    }
}
