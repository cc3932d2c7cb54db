//! Leases. A lease reserves a name for one holder until a given ledger time. Each grant has a
//! fencing token, a number that is higher than that of the previous grant. A resource that the
//! lease protects remembers the highest token that it has seen, and rejects lower tokens. The
//! resource thus rejects former holders without using a clock.

use crate::bytes::PublicKey;
use crate::layout::{LayoutError, Reader, Writer};
use crate::time::LedgerTime;
use std::time::Duration;

/// Ledger time can run ahead of real time by up to `MARGIN_SKEWS * max_clock_skew` (N11).
const MARGIN_SKEWS: u32 = 4;

/// The safety margin of a lease: the holder must stop working this long before the lease ends
/// (N11). The holder times the lease on its own clock, starting when it sent its request. If the
/// holder stops in time, no other client can acquire the lease while the holder still works. This
/// guarantee assumes that clocks differ by at most `max_clock_skew` and run at about the same rate.
pub fn margin(lasts: Duration, max_clock_skew: Duration) -> Duration {
    (max_clock_skew * MARGIN_SKEWS).max(lasts / 5)
}

/// How long a holder may use its lease (N11). The holder measures the time on its own clock,
/// starting when it sent the request. Usually the result is the requested duration `lasts` minus
/// the [`margin`]. However, a lying primary can make the lease expire early by backdating the block
/// that grants it. The result is therefore capped at `expires - asked - 2 * max_clock_skew`. Here,
/// `expires` is the expiry time that the ledger granted, and `asked` is the holder's wall-clock
/// time when it sent the request.
pub fn holds_for(
    lasts: Duration,
    asked: LedgerTime,
    expires: LedgerTime,
    max_clock_skew: Duration,
) -> Duration {
    let clocks_differ = max_clock_skew * 2;
    let kept = Duration::from_millis(expires.0.saturating_sub(asked.0)).saturating_sub(clocks_differ);
    lasts.saturating_sub(margin(lasts, max_clock_skew)).min(kept)
}

/// The random id of a lease holder. It distinguishes processes that sign with the same key.
pub type Holder = [u8; 16];

/// A granted lease, as the state stores it under [`crate::StateKey::Lease`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Lease {
    /// The fencing token. It identifies the transaction that acquired the lease, by block height
    /// and index: see [`Lease::fence_at`]. Renewing the lease does not change the token.
    pub fence: u64,
    /// The client key that acquired the lease.
    pub sender: PublicKey,
    /// The holder.
    pub holder: Holder,
    /// The ledger time at which the lease expires. The lease is valid only before that time.
    pub expires: LedgerTime,
    /// The holder's human-readable description of itself.
    pub about: Vec<u8>,
}

impl Lease {
    /// The fencing token for a lease granted by transaction `index` of block `height`. The low 20
    /// bits hold `index`, and the higher bits hold `height`. A block has fewer than 2^20
    /// transactions, so later transactions always get higher tokens.
    pub fn fence_at(height: u64, index: u32) -> u64 {
        height << 20 | u64::from(index)
    }

    /// Whether the lease is still valid at `time`.
    pub fn holds_at(&self, time: LedgerTime) -> bool {
        time < self.expires
    }

    pub(crate) fn write_to<'w>(&self, writer: &'w mut Writer) -> &'w mut Writer {
        writer
            .u64(self.fence)
            .fixed(&self.sender.0)
            .fixed(&self.holder)
            .u64(self.expires.0)
            .short(&self.about)
    }

    pub(crate) fn read_from(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        Ok(Self {
            fence: reader.u64()?,
            sender: PublicKey(reader.array()?),
            holder: reader.array()?,
            expires: LedgerTime(reader.u64()?),
            about: reader.short()?.to_vec(),
        })
    }

    /// Encodes the lease as the state stores it:
    /// `fence ‖ sender ‖ holder ‖ expires ‖ short(about)`, where `short` adds a 16-bit length
    /// prefix.
    ///
    /// # Panics
    /// If `about` is longer than 65,535 bytes, which [`crate::limits::MAX_ABOUT_BYTES`] rules out
    /// for valid leases.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        self.write_to(&mut writer);
        writer.finish()
    }

    /// Decodes a lease from the bytes that the state stores.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let lease = Self::read_from(&mut reader)?;
        reader.end()?;
        Ok(lease)
    }
}

#[cfg(test)]
mod tests;
