//! How many bytes a client may add to the ledger per day (A15).

use crate::bytes::PublicKey;
use crate::layout::{LayoutError, Reader, Writer};
use crate::time::LedgerTime;

/// A day, in milliseconds.
pub const DAY_MS: u64 = 86_400_000;

/// Bytes per day of ledger time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Budget(pub u64);

impl Budget {
    /// No limit. The ledger does not count what such a client adds.
    pub const UNLIMITED: Self = Self(u64::MAX);

    /// The bytes per day, or `None` if there is no limit.
    pub fn limit(self) -> Option<u64> {
        (self != Self::UNLIMITED).then_some(self.0)
    }

    fn as_sum(self) -> u128 {
        u128::from(self.0) * u128::from(DAY_MS)
    }
}

/// The state leaf that records what a client with a limited budget has added. The sum drains by one
/// budget per day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The ledger time of the last charge.
    pub time: LedgerTime,
    /// The bytes at that time, multiplied by [`DAY_MS`], so that draining rounds nothing.
    pub sum: u128,
}

impl Usage {
    /// What is left at `time`. An earlier time than the last charge drains nothing.
    #[must_use]
    pub fn drained(self, budget: Budget, time: LedgerTime) -> Self {
        let drained = u128::from(budget.0) * u128::from(time.0.saturating_sub(self.time.0));
        Self { time: self.time.max(time), sum: self.sum.saturating_sub(drained) }
    }

    /// Adds `bytes`.
    pub fn charge(&mut self, bytes: u64) {
        self.sum = self.sum.saturating_add(Budget(bytes).as_sum());
    }

    /// Whether the sum is at or above `budget`.
    pub fn exhausts(self, budget: Budget) -> bool {
        self.sum >= budget.as_sum()
    }

    /// How many milliseconds pass until the sum is below `budget`. `None` if the budget is zero.
    pub fn wait_ms(self, budget: Budget) -> Option<u64> {
        let Some(excess) = self.sum.checked_sub(budget.as_sum()) else { return Some(0) };
        Some(u64::try_from(excess.checked_div(budget.0.into())?.saturating_add(1)).unwrap_or(u64::MAX))
    }

    /// The sum in bytes, rounded down.
    pub fn bytes(self) -> u64 {
        u64::try_from(self.sum / u128::from(DAY_MS)).unwrap_or(u64::MAX)
    }

    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(self) -> Vec<u8> {
        Writer::untagged().u64(self.time.0).fixed(&self.sum.to_be_bytes()).finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let usage = Self { time: LedgerTime(reader.u64()?), sum: u128::from_be_bytes(reader.array()?) };
        reader.end()?;
        Ok(usage)
    }
}

/// A client's limited budget, and its use at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// The client's first key. All its keys share the budget.
    pub client: PublicKey,
    /// The largest budget among the client's roles.
    pub budget: Budget,
    /// What the client has used.
    pub usage: Usage,
}

impl Allowance {
    /// Whether the ledger fails the client's transactions without running them.
    pub fn is_exhausted(&self) -> bool {
        self.usage.exhausts(self.budget)
    }
}
