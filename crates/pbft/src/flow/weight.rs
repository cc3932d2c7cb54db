//! What a request costs the links and the execution, estimated from the request alone (C6).

use quorate_types::layout::Reader;
use quorate_types::{Batch, Parameters, SignedTransaction, coord, operation};
use std::ops::{Add, AddAssign, SubAssign};
use std::time::Duration;

/// The estimated execution time of any transaction without its operations, in microseconds. So even empty
/// transactions fill a window.
const TRANSACTION_MICROS: u64 = 100;
/// The estimated execution time of one operation, in microseconds. So a transaction weighs more the more
/// operations it has.
const OPERATION_MICROS: u64 = 20;
/// The most operations that an estimate counts. The count comes from the payload, which nobody has checked
/// yet.
const MAX_OPERATIONS: usize = 1_024;
/// A bundle of `coord` counts as one operation for this many bytes, since its work is at most proportional to
/// its length (A18).
const UNIT_BYTES: usize = 64;
/// The estimated execution time of a call to a contract or any other application, in microseconds. It is
/// fixed, because the payload does not show the work.
const CALL_MICROS: u64 = 1_250;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Weight {
    pub(crate) bytes: usize,
    /// Microseconds of execution. The windows follow the real throughput, so only the proportions matter.
    pub(crate) work: u64,
}

impl Weight {
    /// The weight that may always be under way: 64 KiB, and 25 ms of execution. Backups rely on this value
    /// and on the estimates above when they judge a primary (V12), so all are part of the protocol.
    pub(crate) const MIN_WINDOW: Self = Self { bytes: 64 << 10, work: 25_000 };
    /// The most that a window can grow to: 4 MiB, and 1 s of execution. This bounds the queue that the
    /// primary must keep for each member.
    pub(crate) const MAX_WINDOW: Self = Self { bytes: 4 << 20, work: 1_000_000 };

    pub(crate) fn of(signed: &SignedTransaction) -> Self {
        let payload = &signed.transaction.payload;
        let operations = |count: usize| OPERATION_MICROS * count.min(MAX_OPERATIONS) as u64;
        let work = match signed.transaction.app.as_str() {
            operation::APP => operations(Reader::new(payload).u32().map_or(0, |count| count as usize)),
            coord::APP => operations(payload.len() / UNIT_BYTES),
            _ => CALL_MICROS,
        };
        Self { bytes: signed.size(), work: TRANSACTION_MICROS + work }
    }

    /// The least weight of a request. It is higher if blocks hold few transactions, so that a minimum window
    /// of requests still fits into `depth` blocks.
    pub(crate) fn of_place(parameters: &Parameters) -> Self {
        let places = u64::from(parameters.block_max_transactions).saturating_mul(parameters.depth);
        Self { bytes: 0, work: TRANSACTION_MICROS.max(Self::MIN_WINDOW.work / places.max(1)) }
    }

    pub(crate) fn of_batch(batch: &Batch) -> Self {
        batch.transactions.iter().map(Self::of).fold(Self::default(), Add::add)
    }

    /// Whether both measures are below those of `limit`.
    pub(crate) fn is_below(self, limit: Self) -> bool {
        self.bytes < limit.bytes && self.work < limit.work
    }

    /// Both measures as one number: the work, or the bytes converted to work if that is more. The conversion
    /// uses the ratio of the minimum window.
    pub(crate) fn cost(self) -> u64 {
        self.work.max(self.bytes as u64 * Self::MIN_WINDOW.work / Self::MIN_WINDOW.bytes as u64)
    }

    /// The most batches that other requests of the same total cost can fill.
    pub(crate) fn batches(self, parameters: &Parameters) -> u64 {
        let by_count = u64::from(parameters.block_max_transactions) * Self::of_place(parameters).work;
        let by_bytes = Self { bytes: parameters.block_max_bytes as usize / 2, work: 0 }.cost();
        self.cost().div_ceil(by_count.min(by_bytes).clamp(1, Self::MIN_WINDOW.work))
    }

    /// By how much each measure exceeds that of `other`.
    pub(crate) fn above(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_sub(other.bytes), work: self.work.saturating_sub(other.work) }
    }

    /// Keeps each measure between the minimum and the maximum window.
    pub(crate) fn bounded(self) -> Self {
        let (least, most) = (Self::MIN_WINDOW, Self::MAX_WINDOW);
        Self {
            bytes: self.bytes.clamp(least.bytes, most.bytes),
            work: self.work.clamp(least.work, most.work),
        }
    }

    pub(crate) fn percent(self, percent: u8) -> Self {
        Self { bytes: self.bytes / 100 * usize::from(percent), work: self.work / 100 * u64::from(percent) }
    }
}

impl Add for Weight {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, work: self.work + other.work }
    }
}

impl AddAssign for Weight {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl SubAssign for Weight {
    fn sub_assign(&mut self, other: Self) {
        *self = Self { bytes: self.bytes - other.bytes, work: self.work - other.work };
    }
}

/// V10: how long `bytes` may take to cross a link. That is one view timeout for each 128 KiB, and at
/// most two.
pub(crate) fn crossing_time(bytes: usize, timeout: Duration) -> Duration {
    timeout * u32::try_from(bytes / 2_048).map_or(128, |parts| parts.min(128)) / 64
}
