//! Collects the latencies and outcomes that the clients of a benchmark measure.

use hdrhistogram::Histogram;
use quorate_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The place of a successful write in its transaction.
pub(super) enum Done {
    /// The first or only write of a transaction, or a read.
    First,
    Follower,
}

/// The measurements of all clients together.
#[derive(Debug)]
pub(super) struct Measured {
    /// Latencies in microseconds. In an open-loop benchmark, which sends at a fixed rate, a latency
    /// is measured from the scheduled send time, even if the transaction was sent late.
    pub(super) latencies: Mutex<Histogram<u64>>,
    pub(super) committed: AtomicU64,
    /// How many of the committed writes followed another write in their transaction.
    followers: AtomicU64,
    others: Mutex<BTreeMap<Option<ErrorCode>, u64>>,
    pub(super) from: Instant,
    pub(super) until: Instant,
}

impl Measured {
    /// Measures for `duration`, beginning after `warmup`.
    pub(super) fn new(warmup: Duration, duration: Duration) -> Self {
        let from = Instant::now() + warmup;
        Self {
            latencies: Mutex::new(
                Histogram::new_with_bounds(1, 600_000_000, 3)
                    .expect("the histogram must accept these bounds"),
            ),
            committed: AtomicU64::new(0),
            followers: AtomicU64::new(0),
            others: Mutex::default(),
            from,
            until: from + duration,
        }
    }

    /// Number of transactions that did not commit, by reason.
    pub(super) fn others(&self) -> MutexGuard<'_, BTreeMap<Option<ErrorCode>, u64>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Number of transactions that committed. With a writer, `committed` counts writes, of which
    /// several share a transaction.
    pub(super) fn transactions(&self) -> u64 {
        let committed = self.committed.load(Ordering::Relaxed);
        // The first write of the only transaction may belong to the warm-up.
        committed.saturating_sub(self.followers.load(Ordering::Relaxed)).max(committed.min(1))
    }

    /// Records a transaction that was scheduled for `due` and has just finished. Counts only what
    /// finishes between `self.from` and `self.until`. Behind a long backlog, all of that was due earlier.
    pub(super) fn record(&self, due: Instant, done: Result<Done, Option<ErrorCode>>) {
        let now = Instant::now();
        if now < self.from || now > self.until {
            return;
        }
        match done {
            Err(code) => {
                *self.others().entry(code).or_default() += 1;
                return;
            }
            Ok(Done::First) => {}
            Ok(Done::Follower) => _ = self.followers.fetch_add(1, Ordering::Relaxed),
        }
        self.committed.fetch_add(1, Ordering::Relaxed);
        let micros = u64::try_from((now - due).as_micros()).unwrap_or(u64::MAX);
        let mut latencies = self.latencies.lock().unwrap_or_else(PoisonError::into_inner);
        latencies.saturating_record(micros);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_counts_if_it_finishes_after_the_warm_up() {
        let (due, hour) = (Instant::now(), Duration::from_secs(3_600));
        let counted = [Duration::ZERO, hour].map(|warmup| {
            let measured = Measured::new(warmup, hour);
            measured.record(due, Ok(Done::First));
            measured.transactions()
        });
        assert_eq!(counted, [1, 0]);
    }
}
