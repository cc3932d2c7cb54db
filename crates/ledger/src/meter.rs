//! Counts what each transaction costs, so that gateways can weigh its sender (C6).
//!
//! The count depends only on the transaction and the state, and not on caches or clocks. No result, header or leaf
//! depends on it, so the prices may change without a version of the rules.

use std::cell::Cell;

/// The prices are nanoseconds of an optimised build.
const LOOKUP: u64 = 2_000;
const CHANGE: u64 = 6_000;
const READ_BYTE: u64 = 1;
/// A byte that is hashed and stored.
const STORED_BYTE: u64 = 4;
const FUEL: u64 = 1;
const CHECKED_BYTE: u64 = 100;

#[derive(Debug, Default)]
pub(crate) struct Meter(Cell<u64>);

impl Meter {
    fn add(&self, count: u64, price: u64) {
        self.0.set(self.0.get().saturating_add(count.saturating_mul(price)));
    }

    /// A lookup of `key`, or one step of a scan.
    pub(crate) fn look_up(&self, key: &[u8]) {
        self.add(1, LOOKUP);
        self.read(key.len());
    }

    pub(crate) fn read(&self, bytes: usize) {
        self.add(bytes as u64, READ_BYTE);
    }

    /// A leaf that is removed, or written with `bytes`.
    pub(crate) fn change(&self, bytes: usize) {
        self.add(1, CHANGE);
        self.store(bytes);
    }

    pub(crate) fn store(&self, bytes: usize) {
        self.add(bytes as u64, STORED_BYTE);
    }

    pub(crate) fn burn(&self, fuel: u64) {
        self.add(fuel, FUEL);
    }

    /// The validation of a contract's code.
    pub(crate) fn check(&self, bytes: u64) {
        self.add(bytes, CHECKED_BYTE);
    }

    /// Returns the microseconds so far, and begins anew.
    pub(crate) fn take(&self) -> u32 {
        u32::try_from(self.0.take() / 1_000).unwrap_or(u32::MAX)
    }
}
