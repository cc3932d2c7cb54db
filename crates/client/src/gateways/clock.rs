//! Tracks the ledger's time, and corrects the local clock using the gateways' clocks.

use crate::error::ClientError;
use quorate_system::wall_ms;
use quorate_types::LedgerTime;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

/// The largest clock offset that the client ignores. The offset is the difference between the local
/// clock and the median of the gateways' clocks. The client corrects for larger offsets.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 60_000;
/// The client refuses to connect if its clock differs from the gateways' clocks by more than this.
const CLOCK_LIMIT_MS: u64 = 600_000;

/// How this machine's clock compares with the gateways' clocks.
#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// How far the median of the gateways' clocks is ahead of the local clock; negative if it is
    /// behind. A difference of up to `CLOCK_TOLERANCE_MS` is stored as 0.
    pub(crate) ahead_ms: i64,
    /// Whether at least a quorum of gateways reported their clocks. With fewer reports, lying
    /// gateways could control the median.
    pub(crate) from_quorum: bool,
    /// The offset for signing. It begins as `ahead_ms`, and follows [`Clock::set_signing_ahead`].
    signing_ahead_ms: AtomicI64,
    /// The latest ledger time that the client knows, in milliseconds. It never decreases.
    ledger_ms: AtomicU64,
}

impl Clock {
    /// Compares this machine's clock with the median of the gateways' clocks.
    pub(crate) fn measure(gateways: impl Iterator<Item = u64>, quorum: usize) -> Result<Self, ClientError> {
        let mut clocks: Vec<u64> = gateways.collect();
        clocks.sort_unstable();
        let from_quorum = clocks.len() >= quorum;
        let Some(median) = clocks.get(clocks.len() / 2) else {
            return Ok(Self { from_quorum, ..Self::default() });
        };
        let own = wall_ms();
        let ahead_ms = match median.abs_diff(own) {
            ..=CLOCK_TOLERANCE_MS => 0,
            apart if apart > CLOCK_LIMIT_MS => return Err(ClientError::Clock(apart / 1_000)),
            apart => {
                let apart = i64::try_from(apart).unwrap_or(0);
                if *median > own { apart } else { -apart }
            }
        };
        Ok(Self { ahead_ms, from_quorum, signing_ahead_ms: ahead_ms.into(), ledger_ms: AtomicU64::default() })
    }

    /// Signs by a time that is `ahead_ms` ahead of the local clock, within the limit. Returns the offset.
    pub(crate) fn set_signing_ahead(&self, ahead_ms: i64) -> i64 {
        let limit = CLOCK_LIMIT_MS.cast_signed();
        let ahead_ms = ahead_ms.clamp(-limit, limit);
        self.signing_ahead_ms.store(ahead_ms, Ordering::Relaxed);
        ahead_ms
    }

    /// Records `time`, the ledger time that the gateways report, but only if it is ahead of the
    /// local clock. The ledger can be ahead if, for example, the members' clocks were set back.
    ///
    /// Ignoring an earlier `time` has one drawback. Suppose that the gateways' clocks are behind
    /// the ledger's time. The client corrects its clock to match theirs, and so may sign a
    /// transaction that has already expired. Recording `time` would have prevented this. The client
    /// still recovers: it learns the ledger's time from the proof that the transaction has expired.
    pub(crate) fn observe_reported(&self, time: LedgerTime) {
        if time.0 > wall_ms() {
            self.observe_ledger(time);
        }
    }

    /// Records `time` if it is the latest ledger time seen so far.
    pub(crate) fn observe_ledger(&self, time: LedgerTime) {
        self.ledger_ms.fetch_max(time.0, Ordering::Relaxed);
    }

    /// Returns the start of a new transaction's validity period. This is the later of two times:
    /// the local time, corrected to match the gateways' clocks, and the ledger's time. The ledger's
    /// time is later if the clocks of the members were set back.
    ///
    /// This method corrects the local time even if fewer than a quorum of gateways reported their
    /// clocks. That is safe, because a wrong correction affects only the validity period.
    pub(crate) fn signing_ms(&self) -> u64 {
        let ledger_ms = self.ledger_ms.load(Ordering::Relaxed);
        wall_ms().saturating_add_signed(self.signing_ahead_ms.load(Ordering::Relaxed)).max(ledger_ms)
    }

    /// Returns the current time in a way that lying gateways cannot influence (N11, X2). If at
    /// least a quorum of gateways reported their clocks, the result is this machine's time,
    /// corrected by the measured offset. Otherwise it is this machine's time, uncorrected.
    pub(crate) fn trusted_ms(&self) -> u64 {
        wall_ms().saturating_add_signed(if self.from_quorum { self.ahead_ms } else { 0 })
    }
}

/// Estimates the ledger's time from the times that gateways report. Returns the (f + 1)-th highest
/// report, where f is `faults`. At least one of the f + 1 highest reports is honest, so lying
/// gateways cannot inflate the result. If at most f gateways answered, returns the lowest reported
/// time.
pub(crate) fn ledger_time(reported: impl Iterator<Item = u64>, faults: usize) -> LedgerTime {
    let mut times: Vec<u64> = reported.collect();
    times.sort_unstable_by(|a, b| b.cmp(a));
    LedgerTime(times.get(faults).or(times.last()).copied().unwrap_or(0))
}

#[cfg(test)]
mod tests;
