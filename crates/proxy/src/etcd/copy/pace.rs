//! How much one call loads into a proxy. Too little wastes round trips. Too much times out on slow
//! links, and then each repetition only adds to the jam.

use std::time::Duration;

/// About the bundles that a proxy keeps in flight.
pub(super) const MAX_BYTES: usize = 768 << 10;
const FIRST_BYTES: usize = 32 << 10;
const MIN_BYTES: usize = 8 << 10;
/// A write times out after 7 s, and renewals of leases wait behind a load that is on its way.
const QUICK: Duration = Duration::from_millis(1_500);
const SLOW: Duration = Duration::from_secs(3);

pub(super) struct Pace(usize);

impl Default for Pace {
    fn default() -> Self {
        Self(FIRST_BYTES)
    }
}

impl Pace {
    pub(super) fn bytes(&self) -> usize {
        self.0
    }

    /// A call was answered after `time`. Unless it `is_whole`, the ledger has spent blocks on a part
    /// that must be sent again.
    pub(super) fn answered(&mut self, time: Duration, is_whole: bool) {
        let next = if time > SLOW || !is_whole {
            self.0 / 2
        } else if time < QUICK {
            self.0 + self.0 / 2
        } else {
            self.0
        };
        self.0 = next.clamp(MIN_BYTES, MAX_BYTES);
    }

    pub(super) fn failed(&mut self) {
        self.0 = MIN_BYTES.max(self.0 / 8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_fill_a_link_without_timing_out() {
        let mut pace = Pace::default();
        for (bytes_per_ms, least) in [(100_000, MAX_BYTES), (20, 16 << 10), (200, 200 << 10)] {
            let mut timeouts = 0;
            for _ in 0..20 {
                match Duration::from_millis(400 + (pace.bytes() / bytes_per_ms) as u64) {
                    time if time.as_secs() < 7 => pace.answered(time, true),
                    _ => {
                        timeouts += 1;
                        pace.failed();
                    }
                }
            }
            assert!(timeouts <= 1 && pace.bytes() >= least, "{bytes_per_ms}: {timeouts}, {}", pace.bytes());
        }
    }
}
