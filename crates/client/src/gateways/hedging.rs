//! Hedged requests: how long the client waits for one gateway before it also asks the next one.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// How many response times are remembered.
const SAMPLE_COUNT: usize = 64;
/// The client uses `INITIAL_DELAY` until it has this many samples.
const MIN_SAMPLE_COUNT: usize = 8;
const INITIAL_DELAY: Duration = Duration::from_millis(200);
const MIN_DELAY: Duration = Duration::from_millis(5);
const MAX_DELAY: Duration = Duration::from_secs(1);

/// Once enough gateways have answered, the client waits a little longer for stragglers. It
/// multiplies the time elapsed so far by this factor, and clamps the result between
/// `MIN_STRAGGLER_WAIT` and `MAX_STRAGGLER_WAIT`.
const STRAGGLER_FACTOR: u32 = 4;
const MIN_STRAGGLER_WAIT: Duration = Duration::from_millis(20);
const MAX_STRAGGLER_WAIT: Duration = Duration::from_millis(500);

/// How long to wait for stragglers, given that enough gateways answered within `took`.
pub(crate) fn straggler_wait(took: Duration) -> Duration {
    (took * STRAGGLER_FACTOR).clamp(MIN_STRAGGLER_WAIT, MAX_STRAGGLER_WAIT)
}

/// Derives the delay before a hedged request from the gateways' recent response times. If the first
/// gateway has not answered within the 95th percentile of these times, the client also asks a
/// second one. The client thus sends about 5 % more requests. In return, a caller does not have to
/// wait for a slow gateway.
#[derive(Debug, Default)]
pub(crate) struct HedgeDelay {
    recent: Mutex<VecDeque<Duration>>,
    least: Duration,
}

impl HedgeDelay {
    pub(crate) fn at_least(least: Duration) -> Self {
        Self { least, ..Self::default() }
    }

    /// Records how long a gateway took to give a valid answer.
    pub(crate) fn record(&self, time: Duration) {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.len() == SAMPLE_COUNT {
            recent.pop_front();
        }
        recent.push_back(time);
    }

    /// How long the client waits for one gateway's answer before it also asks the next gateway.
    pub(crate) fn get(&self) -> Duration {
        let mut recent: Vec<Duration> =
            self.recent.lock().unwrap_or_else(PoisonError::into_inner).iter().copied().collect();
        if recent.len() < MIN_SAMPLE_COUNT {
            return INITIAL_DELAY.max(self.least);
        }
        recent.sort_unstable();
        recent[recent.len() * 19 / 20].clamp(MIN_DELAY.max(self.least), MAX_DELAY)
    }
}

#[cfg(test)]
mod tests;
