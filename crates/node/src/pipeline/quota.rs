//! Limits how many transactions per second one client key may submit through this node (C5).
//!
//! Active clients share the capacity of the ledger fairly even without this quota. The quota is
//! optional. Unlike fair sharing, it limits a client even when no other client is submitting
//! transactions.

use governor::clock::{Clock, MonotonicClock};
use governor::state::keyed::HashMapStateStore;
use governor::{Quota, RateLimiter};
use quorate_types::PublicKey;
use std::cell::Cell;
use std::num::NonZeroU32;

/// The limiter removes inactive client keys only when it holds more than this many keys in total.
const MAX_INACTIVE: usize = 10_000;

/// Counts the transactions of each client key. Only transactions with valid signatures count, so a
/// client cannot use up another client's quota by forging the sender.
pub(crate) struct ClientQuota {
    limiter: RateLimiter<PublicKey, HashMapStateStore<PublicKey>, MonotonicClock>,
    /// The number of keys above which the limiter forgets its inactive keys. This cleanup visits
    /// every key, so it must be rare. The threshold grows with the number of active clients. If it
    /// were fixed, the active clients alone could exceed it, and every transaction would trigger a
    /// cleanup.
    most: Cell<usize>,
}

impl ClientQuota {
    /// Allows each key `per_second` transactions per second. A client may send them all in one
    /// burst.
    pub(crate) fn new(per_second: NonZeroU32) -> Self {
        Self::with(Quota::per_second(per_second))
    }

    fn with(quota: Quota) -> Self {
        let limiter = RateLimiter::new(quota, HashMapStateStore::default(), MonotonicClock);
        Self { limiter, most: Cell::new(MAX_INACTIVE) }
    }

    /// Counts one transaction from `sender`. If the transaction exceeds the quota, returns how many
    /// milliseconds `sender` must wait.
    pub(crate) fn exceeded(&self, sender: &PublicKey) -> Option<u32> {
        if self.limiter.len() > self.most.get() {
            self.limiter.retain_recent();
            self.most.set(MAX_INACTIVE.max(2 * self.limiter.len()));
        }
        let early = self.limiter.check_key(sender).err()?;
        let wait = early.wait_time_from(MonotonicClock.now());
        Some(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1))
    }
}

#[cfg(test)]
mod tests;
