//! Detects when syncing the log to disk is slow. Slow syncs delay every commit.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The first words of the alarm about a slow disk.
const SLOW_DISK: &str = "the disk is slow";
/// A sync is slow if it takes longer than this. If half of the last [`SYNCS`] syncs were slow, the
/// node raises an alarm.
const LIMIT: Duration = Duration::from_millis(100);
/// How many recent syncs are checked for slowness.
const SYNCS: usize = 32;

/// Whether each of the last syncs of the log was slow.
#[derive(Debug, Default)]
pub(crate) struct LastSyncs(Mutex<VecDeque<bool>>);

impl LastSyncs {
    pub(crate) fn add(&self, took: Duration) {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.push_back(took > LIMIT);
        if last.len() > SYNCS {
            last.pop_front();
        }
    }

    /// Returns a warning for the operator if the disk is slow.
    pub(crate) fn alarm(&self) -> Option<String> {
        let last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let slow = last.iter().filter(|slow| **slow).count();
        (2 * slow >= SYNCS).then(|| {
            let limit = LIMIT.as_millis();
            format!("{SLOW_DISK}: {slow} of the last {SYNCS} syncs of the log took more than {limit} ms")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_while_half_of_the_last_syncs_are() {
        let (syncs, slow, fast) = (LastSyncs::default(), LIMIT * 2, LIMIT / 2);
        (0..15).for_each(|_| syncs.add(slow));
        assert_eq!(syncs.alarm(), None);
        syncs.add(slow);
        assert!(syncs.alarm().unwrap().starts_with("the disk is slow: 16 of the last 32 syncs"));
        (0..17).for_each(|_| syncs.add(fast));
        assert_eq!(syncs.alarm(), None);
    }
}
