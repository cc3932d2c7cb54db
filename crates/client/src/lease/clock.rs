//! Measures elapsed time, including time that the machine spends suspended. The clock of
//! [`Instant`] stands still during a suspension, but ledger time does not.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How often [`suspension`] checks whether the machine has been suspended.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The client ignores suspensions of the machine until they add up to this duration. The threshold
/// filters out measurement noise. The client detects a suspension by comparing two clocks, but
/// cannot read both at the same instant. The delay between the two readings looks like a short
/// suspension.
const SHORTEST_SUSPENSION: Duration = Duration::from_millis(50);

/// A point in time, together with the total time that the machine had spent suspended by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    at: Instant,
    suspended: Duration,
}

impl Moment {
    pub(super) fn now() -> Self {
        Self { at: Instant::now(), suspended: suspended() }
    }

    /// Returns the `Instant` at which `period` will have passed since `self`. The clock of
    /// `Instant` stops while the machine is suspended, so this function subtracts the time spent
    /// suspended since `self`. A call after a suspension therefore returns an earlier `Instant`.
    pub(super) fn after(self, period: Duration) -> Instant {
        self.after_with(period, suspended())
    }

    fn after_with(self, period: Duration, suspended: Duration) -> Instant {
        self.at + period.saturating_sub(suspended.saturating_sub(self.suspended))
    }
}

/// Waits until this machine resumes from its next suspension.
pub(super) async fn suspension() {
    suspension_by(suspended).await;
}

async fn suspension_by(suspended: impl Fn() -> Duration) {
    let before = suspended();
    while suspended().saturating_sub(before) < SHORTEST_SUSPENSION {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The total time that this machine has spent suspended. This function filters out the
/// noise of the clock readings, so the result changes only after a suspension.
fn suspended() -> Duration {
    static KNOWN: Mutex<Duration> = Mutex::new(Duration::ZERO);
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    *known = without_noise(*known, quorate_system::suspended());
    *known
}

/// Chooses between the total suspended time that is already `known` and a new `reading` of it. An
/// increase of less than [`SHORTEST_SUSPENSION`] counts as noise and is ignored.
fn without_noise(known: Duration, reading: Duration) -> Duration {
    if reading.saturating_sub(known) < SHORTEST_SUSPENSION { known } else { reading }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_period_also_passes_while_the_machine_is_suspended() {
        let seconds = Duration::from_secs;
        let start = Moment { at: Instant::now(), suspended: seconds(100) };
        for (suspended, left) in [(100, 12), (105, 7), (112, 0), (500, 0)] {
            assert_eq!(start.after_with(seconds(12), seconds(suspended)), start.at + seconds(left));
        }
    }

    #[test]
    fn the_end_of_a_period_stays_the_same_while_the_machine_runs() {
        let start = Moment::now();
        let until = start.after(Duration::from_secs(12));
        assert!((0..10_000).all(|_| start.after(Duration::from_secs(12)) == until));
        let (known, noise) = (Duration::from_secs(7), Duration::from_millis(49));
        assert_eq!(without_noise(known, known + noise), known);
        assert_eq!(without_noise(known, known.saturating_sub(noise)), known);
        assert_eq!(without_noise(known, 2 * known), 2 * known);
    }

    #[tokio::test]
    async fn a_suspension_is_noticed() {
        let readings = Cell::new(0);
        suspension_by(|| {
            readings.set(readings.get() + 1);
            Duration::from_secs(if readings.get() < 3 { 7 } else { 60 })
        })
        .await;
        assert_eq!(readings.get(), 3);
    }
}
