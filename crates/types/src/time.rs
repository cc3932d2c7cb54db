//! Timestamp types. The protocol and the ledger read no clock: their callers pass the time in.
//! Timers use the monotonic clock and batches use the wall clock. Each clock has its own type, so
//! the two cannot be mixed up.

use bincode::{Decode, Encode};
use std::time::Duration;

/// A moment on the monotonic clock, in microseconds since an arbitrary origin. The origin differs
/// between processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Monotonic(pub u64);

/// A moment on the wall clock, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Wall(pub u64);

/// Ledger time: the time of a block, in milliseconds since the Unix epoch (N11).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct LedgerTime(pub u64);

/// Simultaneous readings of the monotonic clock and the wall clock. The caller of the protocol core
/// supplies them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Now {
    /// The monotonic clock.
    pub monotonic: Monotonic,
    /// The wall clock.
    pub wall: Wall,
}

impl Monotonic {
    /// Adds `duration` to this moment. Saturates on overflow.
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }

    /// The time from `earlier` to `self`; zero if `earlier` is later.
    pub fn since(self, earlier: Monotonic) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl LedgerTime {
    /// Adds `milliseconds` to this moment. Saturates on overflow.
    #[must_use]
    pub fn plus_millis(self, milliseconds: u64) -> Self {
        Self(self.0.saturating_add(milliseconds))
    }

    /// Subtracts `milliseconds` from this moment. Saturates at zero.
    #[must_use]
    pub fn minus_millis(self, milliseconds: u64) -> Self {
        Self(self.0.saturating_sub(milliseconds))
    }
}

/// A duration in milliseconds, saturating at `u64::MAX`.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
